package integration

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A listModel changes a network at random, while its founder follows the events and loops over Providers.
//
//   - At each event, every list agrees with the node's newest state, and so is at least as new as the event.
//   - After each step, the loop holds the true providers, although only Changed wakes it.
type listModel struct {
	*testNetwork
	random   *rand.Rand
	observer *testNode
	others   []*testNode
	holds    map[*testNode]bool // whether it has the role
	seen     map[node.ID]bool   // whether it has had an EventAlive
	watched  atomic.Pointer[node.ProviderList]
}

var modelProviders = node.Allow("role:db")

func TestListsAreAsNewAsEvents(t *testing.T) {
	testenv.Medium(t)
	for seed := range uint64(3) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			runNetwork(t, time.Millisecond, func(nw *testNetwork) { runListModel(nw, seed) })
		})
	}
}

func runListModel(nw *testNetwork, seed uint64) {
	m := &listModel{
		testNetwork: nw, random: rand.New(rand.NewPCG(seed, 0)), observer: nw.startFounder(withEcho),
		holds: map[*testNode]bool{}, seen: map[node.ID]bool{},
	}
	ctx, cancel := context.WithCancel(context.Background())
	var readers sync.WaitGroup
	defer readers.Wait()
	defer cancel()
	events := m.observer.Events(ctx)
	readers.Go(func() { m.watch(ctx) })
	readers.Go(func() {
		for e := range events {
			m.compareLists(ctx, e)
		}
	})

	for range 3 {
		m.join()
	}
	for range 12 {
		// Changes in a burst come within the spacing of the published orders.
		var steps []string
		for range 1 + m.random.IntN(3) {
			steps = append(steps, m.step())
		}
		m.advance(20 * time.Second)
		synctest.Wait()
		if got, want := describeProviders(m.watched.Load().Peers), m.truth(); !slices.Equal(got, want) {
			m.t.Fatalf("after %q, the loop holds %q, want %q", steps, got, want)
		}
	}

	cancel()
	readers.Wait()
	stopAll(append(m.others, m.observer))
}

// watch is the loop of a program.
func (m *listModel) watch(ctx context.Context) {
	for ctx.Err() == nil {
		list, err := m.observer.Providers(ctx, "test.Echo", modelProviders)
		if err != nil {
			return
		}
		m.watched.Store(&list)
		select {
		case <-list.Changed:
		case <-ctx.Done():
		}
	}
}

// compareLists checks the lists against Members, which reads the node's newest state. It reads them first, because
// Members also publishes a pending order, and skips the check if a later event may have come between.
func (m *listModel) compareLists(ctx context.Context, e node.Event) {
	n := m.observer
	isFirst := e.Kind == node.EventAlive && !m.seen[e.Peer]
	m.seen[e.Peer] = m.seen[e.Peer] || isFirst
	latest := n.parts.Events.Ring.Latest()
	serving := n.Serving("test.Echo")
	providers, err := n.Providers(ctx, "test.Echo", node.Allow("*"))
	members, _, membersErr := n.Members(ctx)
	if err != nil || membersErr != nil || n.parts.Events.Ring.Latest() != latest {
		return
	}

	isPeer := func(p node.Peer) bool { return p.ID == e.Peer }
	state := func(peers []node.Peer) string {
		p := lists.Find(peers, isPeer)
		return fmt.Sprint(p.State, " ", p.Roles, " ", p.Tags)
	}
	if got, want := state(providers.Peers), state(members); got != want {
		m.t.Errorf("at the event %s of %s, Providers has %q, want %q", e.Kind, e.Name, got, want)
	}

	// A peer that returns can be alive before it is reachable again, and is not in the order until then.
	joined := isFirst && e.Sequence == latest
	alive := lists.Find(members, isPeer).State == node.StateAlive
	if listed := slices.ContainsFunc(serving, isPeer); listed && !alive || !listed && joined {
		m.t.Errorf("at the event %s of %s, Serving lists it: %t", e.Kind, e.Name, listed)
	}
}

// truth describes the running nodes that hold the role, as they see themselves.
func (m *listModel) truth() []string {
	var peers []node.Peer
	for _, tn := range m.others {
		if tn.Node != nil && m.holds[tn] {
			peers = append(peers, node.Peer{
				ID: tn.ID(), Name: tn.name, State: node.StateAlive, Run: tn.parts.Self.MemberRecord().Run(), Roles: roleSet("db"), Tags: tn.Tags(),
			})
		}
	}
	slices.SortFunc(peers, func(a, b node.Peer) int { return a.ID.Compare(b.ID) })
	return describeProviders(peers)
}

func (m *listModel) join() {
	token := m.observer.newToken(node.NominateRequest{Roles: roleSet("db")}).Reveal()
	tn, err := m.joinWithToken(len(m.others)+1, token, m.observer, withEcho)
	testutil.NoError(m.t, err)
	m.others = append(m.others, tn)
	m.holds[tn] = true
}

// step makes one change, and returns its description. It leaves the first two other nodes running, which confirm changes of roles.
func (m *listModel) step() string {
	i := m.random.IntN(len(m.others))
	tn := m.others[i]
	switch choice := m.random.IntN(7); {
	case tn.Node == nil:
		tn.start()
		return "start " + tn.name
	case choice == 0:
		m.join()
		return "join"
	case choice == 1 && i >= 2:
		tn.kill()
		return "kill " + tn.name
	case choice == 2 && i >= 2:
		tn.stop()
		return "stop " + tn.name
	case choice <= 4:
		tn.kill()
		tn.start()
		return "restart " + tn.name
	case choice == 5:
		testutil.NoError(m.t, tn.SetTags(m.t.Context(), map[string]string{"step": fmt.Sprint(m.random.Int())}))
		return "tag " + tn.name
	}

	m.holds[tn] = !m.holds[tn]
	grant := node.Grant{Peer: tn.ID()}
	if m.holds[tn] {
		grant.Roles = roleSet("db")
	}
	testutil.NoError(m.t, m.observer.SetRoles(m.t.Context(), grant))
	return "change the role of " + tn.name
}

// describeProviders returns what a program must not miss about each provider.
func describeProviders(peers []node.Peer) []string {
	return lists.Map(peers, func(p node.Peer) string {
		return fmt.Sprint(p.Name, " ", p.State, " ", p.Run, " ", p.Roles, " ", p.Tags)
	})
}
