package sim

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// One node looks up every member by name in each interval, as the proxy port of a metrics scraper does. After a warm-up,
// no lookup fails. From the start, the node finds services promptly, keeps its provider, and declares nobody dead.
// The soak tier has 2,000 members with the default view.
func TestEveryMemberIsLookedUpRepeatedly(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	type size struct {
		members, view, ownView int
		interval, warmUp       time.Duration
	}
	small := size{200, 16, gossip.MaxPinned + 24, 2 * time.Second, 24 * time.Second}
	z := testenv.ByTier(small, small, size{2000, view.MaxServers, view.MaxServers, 15 * time.Second, 5 * time.Minute})
	p := plan(fmt.Sprintf("nodes %d\ntoken\nstart %ds\nlength 1h\nregion a 1\nrtt a a 20ms", z.members, z.members/20))
	p.View = z.view

	testutil.Bubble(t, func(t *testing.T) {
		s := scale{T: t, fleet: newFleet(t, p, *scaleSeed)}
		time.Sleep(p.Join + time.Second)
		targets := s.running()
		provider := s.add(1, lateService)[0]
		scraper := s.addScraper(z.ownView)
		s.until("the scraper knows that its view is partial", time.Minute, func() int {
			if testutil.Must(scraper.Get(t.Context())).Whole {
				return 1
			}
			return 0
		})
		go scraper.finder.Maintain(t.Context(), wire.Lookup{Service: lateService}, func() <-chan struct{} { return nil }, func() {})

		var all sync.WaitGroup
		warmRound := int(z.warmUp / z.interval)
		failed := make([]atomic.Int64, warmRound+2)
		for round := range failed {
			if round == 1 || round == warmRound {
				all.Go(func() { s.findsNewService(scraper, fmt.Sprint("round", round)) })
			}
			for i := range targets {
				all.Go(func() {
					ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second) // as in a proxy port
					defer cancel()
					if _, err := scraper.finder.Find(ctx, wire.Lookup{Peer: targets[i*7919%len(targets)].name}); err != nil {
						failed[round].Add(1)
					}
				})
				time.Sleep(z.interval / time.Duration(len(targets)))
			}
			t.Logf("round %d: %d of %d lookups have failed so far", round, failed[round].Load(), len(targets))
			s.locked(func() {
				if e := scraper.machine.Held(provider.id); e == nil || !e.Pinned {
					t.Errorf("round %d: the provider in use is not pinned", round)
				}
			})
		}
		all.Wait()

		var counts []int64
		for round := range failed {
			counts = append(counts, failed[round].Load())
			if round >= warmRound && counts[round] > 0 {
				t.Errorf("round %d: %d lookups failed, want none after %s", round, counts[round], z.warmUp)
			}
		}
		t.Logf("failed lookups of %d, every %s: %v", len(targets), z.interval, counts)
	})
}

// addScraper starts a node with its own view size. The test fails if that node declares a peer dead.
func (s scale) addScraper(viewSize int) *member {
	var usual int
	s.locked(func() { usual, s.w.plan.View = s.w.plan.View, viewSize })
	scraper := s.add(1)[0]

	s.locked(func() {
		s.w.plan.View = usual
		s.w.observe = func(n *node, e gossip.Effects) {
			s.observe(n, e)
			for _, event := range e.Events {
				if n == scraper.node && event.Kind == gossip.KindDead {
					s.Errorf("the scraper declared %s dead", event.Name)
				}
			}
		}
	})
	return scraper
}

// findsNewService starts the only provider of a service, and checks that m finds it without queueing.
func (s scale) findsNewService(m *member, service string) {
	s.add(1, service)
	time.Sleep(3 * time.Second)

	began := time.Now()
	_, err := m.finder.Find(s.Context(), wire.Lookup{Service: service})
	took := time.Since(began)
	s.Logf("the search for the service %s took %s", service, took)
	if err != nil || took > 2*time.Second {
		s.Errorf("search for the service %s: got %v after %s, want a provider within 2s", service, err, took)
	}
}
