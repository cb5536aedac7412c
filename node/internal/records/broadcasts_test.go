package records

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

var broadcastStart = time.Unix(1_800_000_000, 0)

// from returns a broadcast that sender numbered with the time at.
func from(sender byte, at time.Time) SignedBroadcast {
	return SignedBroadcast{Broadcast: pki.Broadcast{Sender: pki.Key{sender}, Number: uint64(at.UnixMilli()), Name: "x"}}
}

// deliver passes broadcasts to the table and returns how many were new.
func (t *BroadcastTable) deliver(now time.Time, list ...SignedBroadcast) int {
	news, _ := t.Take(now, list)
	return len(news)
}

// A broadcast is delivered once, even if it arrives again, after a restart, or as a later replay.
func TestBroadcastIsDeliveredOnce(t *testing.T) {
	table := NewBroadcastTable(nil)
	b := from(1, broadcastStart)
	if table.deliver(broadcastStart, b, b) != 1 || table.deliver(broadcastStart.Add(time.Second), b) != 0 {
		t.Error("the broadcast was not delivered exactly once")
	}

	// A restart keeps only the IDs, so the broadcast is stored again but is not new.
	restarted := NewBroadcastTable(table.Heard())
	if news, changed := restarted.Take(broadcastStart.Add(time.Minute), []SignedBroadcast{b}); len(news) > 0 || !changed || restarted.Hash() != table.Hash() {
		t.Error("after a restart, the broadcast was delivered again or not stored for forwarding")
	}

	// The table remembers the BroadcastID at least until the broadcast has expired.
	for age := time.Duration(0); age < time.Hour; age += 30 * time.Second {
		table.Forget(broadcastStart.Add(age))
		table = NewBroadcastTable(table.Heard()) // a restart
		if n := table.deliver(broadcastStart.Add(age), b); n != 0 {
			t.Fatalf("a replay was delivered after %s", age)
		}
	}
	if table.Hash() != 0 || len(table.Heard()) != 0 {
		t.Error("the broadcast is still remembered after an hour")
	}
}

// A broadcast is accepted if its time is less than BroadcastLife in the past and less than pki.Tolerance in the future.
func TestWrongClocks(t *testing.T) {
	// The table maps the broadcast's date, relative to now, to the number that is delivered.
	for ahead, want := range map[time.Duration]int{
		-BroadcastLife: 0, -BroadcastLife + time.Second: 1, 0: 1, pki.Tolerance - time.Second: 1, pki.Tolerance: 0, 1000 * time.Hour: 0,
	} {
		if got := NewBroadcastTable(nil).deliver(broadcastStart, from(1, broadcastStart.Add(ahead))); got != want {
			t.Errorf("broadcast dated %s from now: %d delivered, want %d", ahead, got, want)
		}
	}
	// If a node's clock goes back, its numbers keep increasing, unless members would refuse them as too far in the future.
	table := NewBroadcastTable([]BroadcastID{from(1, broadcastStart).ID()})
	for back, want := range map[time.Duration]time.Time{time.Minute: broadcastStart.Add(time.Millisecond), time.Hour: broadcastStart.Add(-time.Hour)} {
		if n, err := table.Next(broadcastStart.Add(-back), pki.Key{1}); n != uint64(want.UnixMilli()) || err != nil {
			t.Errorf("clock set back by %s: Next = %d, %v; want %d", back, n, err, want.UnixMilli())
		}
	}
}

// A member that floods the table uses only its own quota, so others can still broadcast.
func TestFloodIsLimitedPerSender(t *testing.T) {
	table := NewBroadcastTable(nil)
	// Sender 1 floods the table, and sender 2 is the other member.
	for i := range 1000 {
		table.deliver(broadcastStart, from(1, broadcastStart.Add(time.Duration(i)*time.Millisecond)))
	}
	if len(table.Held()) != MaxBroadcastsOfOne || table.deliver(broadcastStart, from(2, broadcastStart)) != 1 {
		t.Errorf("%d broadcasts are stored, want MaxOfOne and one from another sender", len(table.Held()))
	}
	if _, err := table.Next(broadcastStart, pki.Key{1}); !errors.Is(err, ErrTooManyBroadcasts) || err.Error() != "too many broadcasts in the last ten minutes: try again in 10m0s" {
		t.Errorf("Next beyond the quota: got %v, want ErrFull with the time to wait", err)
	}
	if _, err := table.Next(broadcastStart, pki.Key{2}); err != nil {
		t.Errorf("Next for another member: %v", err)
	}
	table.Forget(broadcastStart.Add(BroadcastLife))
	if _, err := table.Next(broadcastStart.Add(BroadcastLife), pki.Key{1}); err != nil {
		t.Errorf("Next after the flood expired: %v", err)
	}
}

// A full table drops nothing early, because a dropped broadcast could be delivered again.
func TestFullTable(t *testing.T) {
	table := NewBroadcastTable(nil)
	// Each sender uses its whole quota, so only the limit of the table is exceeded.
	for i := range MaxBroadcasts + 100 {
		table.deliver(broadcastStart, from(byte(i/MaxBroadcastsOfOne), broadcastStart.Add(time.Duration(i)*time.Millisecond)))
	}
	// The very first broadcast is still known, so its replay is not delivered.
	if len(table.Held()) != MaxBroadcasts || table.deliver(broadcastStart, from(0, broadcastStart)) != 0 {
		t.Errorf("%d broadcasts are stored, want %d and no replay delivered", len(table.Held()), MaxBroadcasts)
	}
	// Sender 200 has sent nothing, but the table has no capacity for it either.
	if _, err := table.Next(broadcastStart, pki.Key{200}); !errors.Is(err, ErrTooManyBroadcasts) {
		t.Errorf("Next on a full table: got %v, want ErrFull", err)
	}
}

// Two tables converge by pulling from each other, even if that takes several messages.
func TestBroadcastTablesConverge(t *testing.T) {
	a, b := NewBroadcastTable(nil), NewBroadcastTable(nil)
	random := rand.New(rand.NewPCG(1, 2))
	// Each table starts with half of the broadcasts, which is more than one message holds.
	for i := range 200 {
		s := from(byte(i), broadcastStart)
		s.Statement.Payload = make([]byte, pki.MaxBroadcast)
		[]*BroadcastTable{a, b}[i%2].deliver(broadcastStart, s)
	}
	for rounds := 0; a.Hash() != b.Hash(); rounds++ {
		if rounds == 20 {
			t.Fatalf("the tables still differ after 20 rounds, with %d and %d broadcasts", len(a.Held()), len(b.Held()))
		}
		a.Take(broadcastStart, b.Missing(a.Held(), random))
		b.Take(broadcastStart, a.Missing(b.Held(), random))
	}
	if len(a.Held()) != 200 || len(a.Missing(b.Held(), random)) != 0 {
		t.Errorf("%d broadcasts are stored, want 200 and none missing", len(a.Held()))
	}
}

// A node that was away receives broadcasts in any order, and delivers the older one first.
func TestMissedBroadcastsAreDeliveredInOrder(t *testing.T) {
	older, newer := from(1, broadcastStart), from(1, broadcastStart.Add(time.Second))
	if news, _ := NewBroadcastTable(nil).Take(broadcastStart, []SignedBroadcast{newer, older}); len(news) != 2 || news[0].ID() != older.ID() {
		t.Errorf("delivered %v, want both with the older one first", news)
	}
}
