package relay

import (
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
)

// However many connections the edges keep busy, the rate holds, edges get equal shares, gossip
// waits briefly, and an edge that labels everything as gossip cannot starve the programs.
func TestPacerSharesTheRate(t *testing.T) {
	for seed := range uint64(12) {
		testutil.Bubble(t, func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 0))
			rate := int64(32<<10) << random.IntN(5)
			greedy := seed%2 == 1 // one more edge sends as much gossip as it can
			p, done := new(pacer), make(chan struct{})
			p.setRate(rate)
			p.tokens, p.held = 0, 0 // the burst is used up
			var senders sync.WaitGroup
			keepSending := func(s *share, c class, sent *atomic.Int64) {
				senders.Go(func() {
					for p.take(s, c, p.turn(), done); !isClosed(done); p.take(s, c, p.turn(), done) {
						sent.Add(int64(p.turn()))
					}
				})
			}

			// Each of 2 to 6 edges keeps 1 to 20 program connections busy.
			sent := make([]atomic.Int64, 2+random.IntN(5))
			greedySent := new(atomic.Int64)
			for i := range sent {
				for s, n := new(share), 1+random.IntN(20); n > 0; n-- {
					keepSending(s, programClass, &sent[i])
				}
			}
			if greedy {
				keepSending(new(share), gossipClass, greedySent)
			}

			// A quiet edge sends a little gossip every second, which must wait for at most three turns.
			const length = 2 * time.Minute
			for began, quiet := time.Now(), new(share); time.Since(began) < length; <-time.After(time.Second) {
				if waited := p.take(quiet, gossipClass, 100, done); waited > 3*time.Second/turnsPerSecond {
					t.Errorf("seed %d: gossip waited for %s", seed, waited)
				}
			}
			close(done)
			senders.Wait()

			// The edges differ by at most two turns.
			var programs int64
			for i := range sent {
				programs += sent[i].Load()
				if max(sent[i].Load()-sent[0].Load(), sent[0].Load()-sent[i].Load()) > 2*int64(p.turn()) {
					t.Errorf("seed %d: edges sent %d and %d bytes, want equal shares", seed, sent[0].Load(), sent[i].Load())
				}
			}
			allowed := float64(rate) * length.Seconds()
			// The total is close to the rate. Programs get one turn after gossipTurns of gossip, so at least a fifth is
			// safe to expect.
			if total := float64(programs + greedySent.Load()); total < 0.97*allowed || total > 1.02*allowed || float64(programs) < total/5 {
				t.Errorf("seed %d: programs sent %d and gossip %d of %.0f bytes", seed, programs, greedySent.Load(), allowed)
			}
		})
	}
}

func isClosed(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// A request that is far too large for the rate is granted as soon as the limit is removed.
func TestLiftingTheRateReleasesWaiters(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		p := new(pacer)
		p.setRate(32 << 10)
		time.AfterFunc(time.Second, func() { p.setRate(0) })
		if waited := p.take(new(share), programClass, 1<<30, nil); waited != time.Second {
			t.Errorf("waited for %s, want 1s", waited)
		}
	})
}
