package patience

import (
	"testing"
	"time"
)

var start = time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC)

func at(second int) time.Time { return start.Add(time.Duration(second) * time.Second) }

// simulate checks a silent connection with open calls once per second after its last byte. Each time, change can
// adjust the facts. It returns the seconds at which the connection is first replaced and ended, with 0 for never. The
// peer answers each probe at once unless Doubted or Deaf is set.
func simulate(change func(second int, f *Facts)) (replaced, ended int) {
	var w Watch
	var answered time.Time
	for second := 1; second <= 100; second++ {
		f := Facts{LastRead: start, Busy: true, Answered: answered, Sole: true}
		change(second, &f)
		a := w.Next(at(second), f)
		if a.Redial && replaced == 0 {
			replaced = second
		}
		if a.End {
			return replaced, second
		}
		if a.Probe && !f.Doubted && !f.Deaf {
			answered = at(second).Add(time.Millisecond)
		}
	}
	return replaced, 0
}

// deadFrom sets the facts for a peer that is suspected from second 2, and declared dead at the second given by verdict.
func deadFrom(verdict, second int, f *Facts) {
	f.Doubted = second >= 2
	f.Awaited = true
	if second >= verdict {
		f.DiedAt = at(verdict)
		f.Vanished = true
	}
}

// Each row describes what happens while a connection is silent, and gives the seconds after which it is replaced and
// ended, with 0 for never. 30 s is Ping plus PingTimeout, 70 s is Limit, and 90 s is ResumeLimit.
func TestWhenASilentConnectionIsReplacedAndEnded(t *testing.T) {
	for _, c := range []struct {
		name            string
		change          func(second int, f *Facts)
		replaced, ended int
	}{
		{"dead without an alternative", func(s int, f *Facts) { deadFrom(4, s, f) }, 4, 70},
		{"dead with an alternative", func(s int, f *Facts) { deadFrom(4, s, f); f.Alternative = true }, 0, 4},
		{"dead with a later alternative", func(s int, f *Facts) { deadFrom(4, s, f); f.Alternative = s >= 11 }, 4, 15},
		{"dead after the caller's removal", func(s int, f *Facts) { deadFrom(4, s, f); f.Removed = true }, 0, 4},
		{"dead relay, with another", func(s int, f *Facts) { deadFrom(4, s, f); f.Detour = s >= 4 }, 0, 4},
		{"left", func(_ int, f *Facts) { f.Left = true; f.Deaf = true }, 0, 30},
		{"unreachable without an alternative", func(_ int, f *Facts) { f.Doubted = true }, 0, 70},
		{"unreachable with an alternative", func(_ int, f *Facts) { f.Doubted = true; f.Alternative = true }, 0, 30},
		{"own link lost", func(_ int, f *Facts) { f.Doubted = true; f.Alternative = true; f.Deaf = true }, 0, 70},
		{"own link lost unnoticed by gossip, and back", func(s int, f *Facts) { f.Deaf = s > 3 && s < 28 }, 29, 90},
		{"outage that has ended", func(s int, f *Facts) { f.Doubted = s < 28; f.Alternative = s >= 27 }, 29, 90},
		{"short outage that broke the connection", func(s int, f *Facts) { f.Doubted = s == 2 }, 4, 30},
		{"only this connection", func(int, *Facts) {}, 23, 30},
		{"only this connection, with new calls", func(_ int, f *Facts) { f.LastCall = at(1) }, 12, 30},
		{"a slow backend on one of several", func(_ int, f *Facts) { f.LastCall = at(1); f.Sole = false }, 23, 30},
		{"no open calls", func(_ int, f *Facts) { f.Busy = false }, 0, 0},
		{"a call after a pause", func(s int, f *Facts) {
			f.Busy = s >= 50
			if f.Busy {
				f.LastCall = at(50)
			}
		}, 53, 60},
	} {
		if replaced, ended := simulate(c.change); replaced != c.replaced || ended != c.ended {
			t.Errorf("%s: replaced after %d s and ended after %d s, want %d and %d", c.name, replaced, ended, c.replaced, c.ended)
		}
	}
}

// A held call gives up just before its deadline or the end of Hold (10 s), whichever comes first.
func TestHoldEndsBeforeTheDeadline(t *testing.T) {
	for _, c := range []struct{ deadline, limit time.Time }{
		{deadline: time.Time{}, limit: at(10)},
		{deadline: at(3), limit: at(3)},
		{deadline: at(60), limit: at(10)},
	} {
		if got := HoldUntil(start, c.deadline); !got.Before(c.limit) || c.limit.Sub(got) > time.Second/2 {
			t.Errorf("with the deadline %s: got %s, want just before %s", c.deadline, got, c.limit)
		}
	}
}
