package broadcasts

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

var start = time.Unix(1_800_000_000, 0)

func from(sender byte, at time.Time) Sealed {
	return Sealed{Broadcast: pki.Broadcast{Sender: pki.Key{sender}, Number: uint64(at.UnixMilli()), Name: "x"}}
}

// told is how many of a list are news to the table.
func (t *Table) told(now time.Time, list ...Sealed) int {
	news, _ := t.Take(now, list)
	return len(news)
}

// What was heard once is no news again: not from others, not after a restart, and not when somebody replays it later.
func TestOnce(t *testing.T) {
	table, b := New(nil), from(1, start)
	if table.told(start, b, b) != 1 || table.told(start.Add(time.Second), b) != 0 {
		t.Error("told more or less often than once")
	}
	again := New(table.Heard())
	if news, changed := again.Take(start.Add(time.Minute), []Sealed{b}); len(news) > 0 || !changed || again.Hash() != table.Hash() {
		t.Error("after a restart it is told again, or not passed on")
	}
	for age := time.Duration(0); age < time.Hour; age += 30 * time.Second {
		table.Forget(start.Add(age))
		table = New(table.Heard()) // a restart
		if n := table.told(start.Add(age), b); n != 0 {
			t.Fatalf("told again after %s", age)
		}
	}
	if table.Hash() != 0 || len(table.Heard()) != 0 {
		t.Error("something is left of it")
	}
}

// Clocks may be wrong by five minutes either way.
func TestWrongClocks(t *testing.T) {
	for ahead, want := range map[time.Duration]int{
		-Life: 0, -Life + time.Second: 1, 0: 1, pki.Tolerance - time.Second: 1, pki.Tolerance: 0, 1000 * time.Hour: 0,
	} {
		if got := New(nil).told(start, from(1, start.Add(ahead))); got != want {
			t.Errorf("made %s from now: %d", ahead, got)
		}
	}
	// A node whose clock has gone back tells on under higher numbers, unless members would take these for ones of a time to come.
	table := New([]ID{from(1, start).ID()})
	for back, want := range map[time.Duration]time.Time{time.Minute: start.Add(time.Millisecond), time.Hour: start.Add(-time.Hour)} {
		if n, err := table.Next(start.Add(-back), pki.Key{1}); n != uint64(want.UnixMilli()) || err != nil {
			t.Errorf("set back by %s: number %d, %v", back, n, err)
		}
	}
}

// The attack: a member sends as many as it can. Others have their room.
func TestFloodOfOne(t *testing.T) {
	table := New(nil)
	for i := range 1000 {
		table.told(start, from(1, start.Add(time.Duration(i)*time.Millisecond)))
	}
	if len(table.Held()) != MaxOfOne || table.told(start, from(2, start)) != 1 {
		t.Errorf("%d are held", len(table.Held()))
	}
	if _, err := table.Next(start, pki.Key{1}); !errors.Is(err, ErrFull) || err.Error() != "too many broadcasts in the last ten minutes: try again in 10m0s" {
		t.Errorf("one more: %v", err)
	}
	if _, err := table.Next(start, pki.Key{2}); err != nil {
		t.Errorf("another member: %v", err)
	}
	table.Forget(start.Add(Life))
	if _, err := table.Next(start.Add(Life), pki.Key{1}); err != nil {
		t.Errorf("later: %v", err)
	}
}

// A full table forgets none early: they would come back as news.
func TestFullTable(t *testing.T) {
	table := New(nil)
	for i := range Max + 100 {
		table.told(start, from(byte(i/MaxOfOne), start.Add(time.Duration(i)*time.Millisecond)))
	}
	if len(table.Held()) != Max || table.told(start, from(0, start)) != 0 {
		t.Errorf("%d are held", len(table.Held()))
	}
	if _, err := table.Next(start, pki.Key{200}); !errors.Is(err, ErrFull) {
		t.Errorf("one more: %v", err)
	}
}

// Two tables come to the same by asking each other, however much a message carries.
func TestTablesBecomeAlike(t *testing.T) {
	a, b, random := New(nil), New(nil), rand.New(rand.NewPCG(1, 2))
	for i := range 200 {
		s := from(byte(i), start)
		s.Statement.Payload = make([]byte, pki.MaxBroadcast)
		[]*Table{a, b}[i%2].told(start, s)
	}
	for rounds := 0; a.Hash() != b.Hash(); rounds++ {
		if rounds == 20 {
			t.Fatalf("%d and %d are held", len(a.Held()), len(b.Held()))
		}
		a.Take(start, b.Missing(a.Held(), random))
		b.Take(start, a.Missing(b.Held(), random))
	}
	if len(a.Held()) != 200 || len(a.Missing(b.Held(), random)) != 0 {
		t.Errorf("%d are held", len(a.Held()))
	}
}

// A node that was away gets broadcasts in any order. It tells the older one first.
func TestMissedBroadcastsAreToldInOrder(t *testing.T) {
	older, newer := from(1, start), from(1, start.Add(time.Second))
	if news, _ := New(nil).Take(start, []Sealed{newer, older}); len(news) != 2 || news[0].ID() != older.ID() {
		t.Errorf("told: %v", news)
	}
}
