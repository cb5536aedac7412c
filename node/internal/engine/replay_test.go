package engine

import (
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

var start = time.Unix(1_800_000_000, 0)

// No query is accepted twice, whatever the senders' clocks, the order of arrival and the restarts.
// A new query is accepted unless it overlaps a restart.
func TestAtMostOnce(t *testing.T) {
	type sent struct {
		from pki.ID
		query
	}
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 1))
		var disk ReplayMarks
		save := func(m ReplayMarks) error { disk = m; return nil }
		g, now := NewReplayGuard(nil, save), start
		var history []sent
		for i := range 3000 {
			now = now.Add(time.Duration(1+r.IntN(200)) * time.Millisecond)
			sender := r.IntN(3)
			// The three senders' clocks are 4 minutes behind, exact, and 4 minutes ahead.
			skew := time.Duration(sender-1) * 4 * time.Minute
			q := sent{pki.ID{1, byte(sender)}, query{[16]byte{byte(i), byte(i >> 8)}, now.Add(skew).UnixMilli()}}
			if err := g.Accept(now, q.from, q.id, q.time); err != nil {
				t.Fatalf("seed %d: a new query was refused: %v", seed, err)
			}
			history = append(history, q)
			restarted := r.IntN(1000) == 0
			if restarted {
				g = NewReplayGuard(disk, save)
			}
			// Replay the latest query and a random earlier one.
			for _, old := range []sent{q, history[r.IntN(len(history))]} {
				if g.Accept(now, old.from, old.id, old.time) == nil {
					t.Fatalf("seed %d: accepted %v twice", seed, old)
				}
			}
			if restarted {
				// The saved marks reach one lease into the future, so new queries are accepted only after that.
				now = now.Add(lease)
			}
		}
	}
}

// The guard refuses queries that are too old, too far ahead or older than the saved mark, and any that it cannot record.
func TestRefusals(t *testing.T) {
	var diskErr error
	// The saved mark of the zero ID rejects every query that is more than a minute old.
	g := NewReplayGuard(ReplayMarks{{}: start.Add(-time.Minute).UnixMilli()}, func(ReplayMarks) error { return diskErr })
	accept := func(sender int, offset time.Duration) error {
		return g.Accept(start, pki.ID{1, byte(sender), byte(sender >> 8)}, [16]byte{}, start.Add(offset).UnixMilli())
	}
	for offset, want := range map[time.Duration]error{
		-SignedQueryLife - time.Second: ErrExpired, pki.Tolerance + time.Second: ErrExpired, -2 * time.Minute: ErrReplayed,
	} {
		if err := accept(0, offset); !errors.Is(err, want) {
			t.Errorf("sent at %s: got %v, want %v", offset, err, want)
		}
	}
	diskErr = errors.New("disk full")
	if err := accept(0, 0); !errors.Is(err, diskErr) {
		t.Errorf("with a failing disk: got %v, want the disk's error", err)
	}
	diskErr = nil

	// The mark of the zero ID takes one of the MaxReplaySenders places, so the last sender does not fit.
	for sender := range MaxReplaySenders {
		if err := accept(sender, 0); (err != nil) != (sender == MaxReplaySenders-1) {
			t.Fatalf("sender %d: got %v, want an error only for the last sender", sender, err)
		}
	}
}
