package sim

import (
	"cmp"
	"context"
	"errors"
	"flag"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

var (
	scaleNodes = flag.Int("nodes", 0, "number of nodes in the tests of large networks, which then have the default view")
	scaleSeed  = flag.Uint64("seed", 1, "seed of the tests of large networks")
)

const lateService = "shop.Stock"

// TestScale checks that every member is reachable in a network larger than the view (M13, M17). All
// nodes join with one standing token, so the late ones appear in very few views. All times are
// simulated. The figures in docs/reference/performance.md come from this test's log.
//
// The simulation runs the real gossip, query and lookup code, and accounts for handshakes. The members that are looked
// up join last. The log also has the calls per query, the cost of looking for a missing service, and how many views
// list each node. The test takes 3 minutes with -nodes 1000, and 20 minutes with -nodes 10000.
func TestScale(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	// With -nodes, or in the soak tier, the view has its default size. Otherwise both network and view are smaller.
	nodes := cmp.Or(*scaleNodes, testenv.ByTier(0, 0, 1000))
	viewSize := view.MaxServers
	if nodes == 0 {
		nodes, viewSize = 250, smallView
	}
	p := plan(fmt.Sprintf("nodes %d\ntoken\nstart 60s\nlength 1h", nodes))
	p.View = viewSize
	testutil.Bubble(t, func(t *testing.T) {
		s := scale{T: t, fleet: newFleet(t, p, *scaleSeed)}
		time.Sleep(70 * time.Second) // the nodes start within the first 60 s
		late := s.add(3, lateService)
		time.Sleep(20 * time.Second)
		s.idle(late)
		s.queries()
		s.lookups("one node finds a late member by name", 1, wire.Lookup{Peer: late[0].name})
		s.lookups("50 nodes find a late member by ID at once", 50, wire.Lookup{Peer: late[1].id.String()})
		s.lookups("every node finds a late service at once", nodes, wire.Lookup{Service: lateService})
		s.missingService()
		s.revocation(s.add(1)[0])
		s.deaths()
	})
}

// scale holds the steps of TestScale.
type scale struct {
	*testing.T
	*fleet
}

// add starts more nodes, which serve the given services.
func (s scale) add(count int, serves ...string) (added []*member) {
	s.locked(func() {
		for range count {
			n, err := s.w.admit()
			if err != nil {
				s.Fatal(err)
			}
			n.serves = serves
			s.w.start(n)
			added = append(added, s.members[n.id])
		}
	})
	return added
}

// spread returns count running members, evenly spaced from the first to start to the last.
func (s scale) spread(count int) (members []*member) {
	all := s.running()
	for i := range count {
		members = append(members, all[(2*i+1)*len(all)/(2*count)])
	}
	return members
}

// payload returns the gossip bytes per node and second while do runs.
func (s scale) payload(do func()) (perSecond int) {
	began := time.Now()
	s.locked(func() { s.w.beginPhase("measured"); clear(s.inbound) })
	do()
	s.locked(func() {
		perSecond = int(float64(s.w.currentPhase().bytes) / time.Since(began).Seconds() / float64(s.w.running))
	})
	return perSecond
}

// idle checks the gossip payload of the idle network, and logs how evenly nodes appear in views.
func (s scale) idle(late []*member) {
	const period = 20 * time.Second
	maxPayload := 1500
	if s.w.plan.View == smallView {
		maxPayload = 650
	}
	payload := s.payload(func() { time.Sleep(period) })
	listers := map[pki.ID]int{}
	// Count the views that list each node as alive. s.count serves only to visit every running machine.
	s.count(func(m *gossip.Machine) bool {
		for _, e := range m.Entries() {
			if e.State == view.Alive {
				listers[e.ID]++
			}
		}
		return true
	})
	var degrees, callsPerMinute []int
	for _, m := range s.running() {
		s.locked(func() {
			degrees = append(degrees, listers[m.id])
			callsPerMinute = append(callsPerMinute, s.inbound[m.id]*int(time.Minute/period))
		})
	}
	s.Logf("idle: %d B/s per node; views that list a node: %s; inbound calls per minute: %s; %d list %s",
		payload, summarize(degrees), summarize(callsPerMinute), listers[late[0].id], late[0].name)
	if payload >= maxPayload {
		s.Errorf("idle payload is %d B/s per node, want less than %d", payload, maxPayload)
	}
}

func summarize(values []int) string {
	slices.Sort(values)
	return fmt.Sprintf("min %d, median %d, max %d", values[0], values[len(values)/2], values[len(values)-1])
}

// queries runs a query from each of three nodes, and checks that every running node answers. The first query has to
// open every connection.
func (s scale) queries() {
	size := len(s.running())
	for _, m := range s.spread(3) {
		began, callsBefore := time.Now(), s.calls.Load()
		r, err := m.finder.Query(s.Context(), fanout.Query{})
		s.Logf("query from %s: %s, %d answers in %s, %.1f calls per node", m.name, r.Coverage, len(r.Answers),
			time.Since(began).Round(time.Millisecond), float64(s.calls.Load()-callsBefore)/float64(size))
		if err != nil || len(r.Answers) != size {
			s.Errorf("%d of %d answered: %v", len(r.Answers), size, err)
		}
	}
}

// lookups has a number of nodes run the same lookup at once. All must succeed within 3 s.
func (s scale) lookups(what string, callers int, l wire.Lookup) {
	const limit = 3 * time.Second
	var all sync.WaitGroup
	callsBefore := s.calls.Load()
	took := make([]time.Duration, callers)
	errs := make([]error, callers)
	for i, m := range s.spread(callers) {
		all.Go(func() {
			if l.Peer == m.name || l.Peer == m.id.String() {
				return // a node does not look itself up
			}
			began := time.Now()
			_, errs[i] = m.finder.Find(s.Context(), l)
			took[i] = time.Since(began)
		})
	}
	all.Wait()
	slices.Sort(took)
	s.Logf("%s: median %s, slowest %s, %d calls per lookup", what, took[callers/2].Round(time.Millisecond),
		took[callers-1].Round(time.Millisecond), int(s.calls.Load()-callsBefore)/callers)
	errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	if len(errs) > 0 {
		s.Errorf("%s: %d failed, the first with: %v", what, len(errs), errs[0])
	}
	if took[callers-1] > limit {
		s.Errorf("%s: took %s, want at most %s", what, took[callers-1], limit)
	}
}

// missingService has a fifth of the nodes, at most 200, wait for a service that does not exist, and then starts it.
func (s scale) missingService() {
	const period, service = 30 * time.Second, "shop.Missing"
	callers := min(200, s.w.plan.Nodes/5)
	ctx, cancel := context.WithCancel(s.Context())
	var all sync.WaitGroup
	defer all.Wait()
	defer cancel()
	size := float64(len(s.running()))
	callsAtStart := s.calls.Load()
	waiting := s.spread(callers)
	for _, m := range waiting {
		all.Go(func() {
			m.finder.Maintain(ctx, wire.Lookup{Service: service}, func() <-chan struct{} { return nil }, func() {})
		})
	}
	time.Sleep(period)
	callsAtMiddle := s.calls.Load()
	time.Sleep(period)
	firstRate := float64(callsAtMiddle-callsAtStart) / size / period.Seconds()
	steadyRate := float64(s.calls.Load()-callsAtMiddle) / size / period.Seconds()
	s.Logf("%d callers of a missing service: %.1f calls per node and second at first, then %.1f", callers, firstRate, steadyRate)
	// Each node relays three rings at a limited rate, and each caller tries four rings per pause.
	relayed := 3 * gossip.MaxActive / lookup.RelayEvery.Seconds()
	own := 4 * gossip.MaxActive * float64(callers) / size / (lookup.MissPause * 3 / 4).Seconds()
	if steadyRate > relayed+own {
		s.Errorf("%.1f calls per node and second, want at most %.1f", steadyRate, relayed+own)
	}
	provider := s.add(1, service)[0]
	s.until("every caller finds the service once it exists", time.Minute, func() (missing int) {
		s.locked(func() {
			for _, m := range waiting {
				if e := m.machine.Held(provider.id); e == nil || e.State != view.Alive {
					missing++
				}
			}
		})
		return missing
	})
}

// until polls missing until it returns 0, and fails the test if that takes longer than limit.
func (s scale) until(what string, limit time.Duration, missing func() int) {
	began := time.Now()
	for n := missing(); n > 0; n = missing() {
		if time.Since(began) > limit {
			s.Errorf("%s: %d still missing after %s", what, n, limit)
			return
		}
		time.Sleep(100 * time.Millisecond)
	}
	s.Logf("%s: %s", what, time.Since(began).Round(100*time.Millisecond))
}

// revocation checks that the removal of a role and a certificate revocation reach every node, including one that was
// offline at the time. The revoker revokes its own certificates, and leaves before the offline node returns.
func (s scale) revocation(revoker *member) {
	grant := pki.Grant{Token: s.w.token.ID(), Roles: testutil.Must(pki.NewRoles("web"))}
	unawareOfGrant := func() int {
		return s.count(func(m *gossip.Machine) bool { return m.Roles().Of(revoker.chain).Roles != grant.Roles })
	}
	signGrant := func() {
		grant.Version++
		testutil.NoError(s, s.running()[0].loop(s.Context(), func(now time.Time, m *gossip.Machine) {
			if err := m.SignGrants(now, grant); err != nil {
				s.Error(err)
			}
		}))
	}
	// The first node grants a role to the standing token, with which the revoker joined.
	signGrant()
	time.Sleep(5 * time.Second)
	s.until("a grant has reached every node", 10*time.Second, unawareOfGrant)
	// While one node is offline, the role is removed and the revoker revokes its certificates.
	offline := s.spread(1)[0]
	s.locked(offline.leave)
	grant.Roles = pki.Roles{}
	signGrant()
	if err := revoker.loop(s.Context(), func(now time.Time, m *gossip.Machine) {
		if _, err := m.Rotate(now); err != nil || m.RevokeCertificates(now) != nil {
			s.Error("rotating or revoking the certificates failed")
		}
	}); err != nil {
		s.Fatal(err)
	}
	unawareOfRevocation := func() int {
		return s.count(func(m *gossip.Machine) bool { return m.Trust().MinEpoch[revoker.id] == 0 })
	}
	unawareOfEither := func() int { return unawareOfRevocation() + unawareOfGrant() }
	s.until("a revocation and the removal of a role reach every node", 15*time.Second, unawareOfEither)
	// The offline node returns after the revoker has left, so it must learn of the revocation from others.
	s.locked(func() { revoker.leave(); s.w.start(offline.node) })
	if unawareOfGrant() != 1 {
		s.Error("the node that was offline does not start with the removed role")
	}
	s.until("both reach a node that was offline", 15*time.Second, unawareOfEither)
}

// deaths suspends 5% of the nodes, at most 50. A query must name them, and one node must learn that all are dead.
func (s scale) deaths() {
	time.Sleep(5 * time.Second)
	observer := s.running()[0]
	size := len(s.running()) // before the suspension
	hung := s.suspend(min(50, s.w.plan.Nodes/20))
	began := time.Now()
	r, err := observer.engine.Query(s.Context(), fanout.Query{})
	named := 0
	for _, m := range r.Missed {
		if hung[m.ID] {
			named++
		}
	}
	s.Logf("query with %d suspended nodes: %s, %d answers, %d missed", len(hung), r.Coverage, len(r.Answers), len(r.Missed))
	if err != nil || r.Coverage != fanout.Partial || len(r.Answers) != size-len(hung) || named != len(hung) {
		s.Errorf("%d of %d answered and %d of %d were named: %v", len(r.Answers), size-len(hung), named, len(hung), err)
	}
	s.until("one node lists them all as dead", 30*time.Second-time.Since(began), func() int {
		time.Sleep(5 * time.Second)
		listing, _ := observer.finder.List(s.Context(), wire.Lookup{})
		dead := slices.DeleteFunc(listing.Records, func(r wire.Record) bool { return r.State != view.Dead || !hung[r.ID] })
		return len(hung) - len(dead)
	})
	// Now that the nodes are dead, a query that requires answers must fail and name them all.
	r, err = observer.finder.Query(s.Context(), fanout.Query{RequireAnswers: true, Budget: 5 * time.Second})
	dead := slices.DeleteFunc(r.Unanswered, func(m fanout.Member) bool { return !hung[m.ID] })
	if !errors.Is(err, fanout.ErrIncomplete) || len(dead) != len(hung) {
		s.Errorf("a query that requires answers named %d of %d dead members: %v", len(dead), len(hung), err)
	}
}

// suspend stops up to count nodes. It skips any whose loss would leave a node without a running
// active peer, because no query could reach or name that node.
func (s scale) suspend(count int) map[pki.ID]bool {
	hung := map[pki.ID]bool{}
	staysLinked := func(id pki.ID) bool {
		n := s.w.byID[id]
		return n.machine == nil || slices.ContainsFunc(n.machine.ActivePeers(), func(p pki.ID) bool { return s.w.byID[p].up() })
	}
	for _, m := range s.spread(count) {
		s.locked(func() {
			// Stop the node on trial, and undo that if it or one of its active peers would be cut off.
			m.stopped = true
			m.stopped = staysLinked(m.id) && !slices.ContainsFunc(m.machine.ActivePeers(), func(p pki.ID) bool { return !staysLinked(p) })
			if m.stopped {
				hung[m.id] = true
			}
		})
	}
	return hung
}
