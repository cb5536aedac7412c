package node

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/membership"
	"github.com/g2g-net/g2g/node/testenv"
)

// Serving lists the providers of a service in query order, and OrderReplaced signals a change.
func TestServing(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder(withEcho)
		n1 := nw.joinServer(1, f, withEcho)
		n2 := nw.joinServer(2, f, func(tn *testNode) { tn.services = func(grpc.ServiceRegistrar) {} })
		nodes := []*testNode{f, n1, n2}
		nw.waitForAlivePeers(10*time.Second, nodes, 2)
		serving := func() (names []string) {
			for _, p := range n2.Serving("test.Echo") {
				names = append(names, p.Name)
			}
			slices.Sort(names)
			return names
		}
		nw.waitFor(10*time.Second, "both providers are known", func() bool { return slices.Equal(serving(), []string{"n0", "n1"}) })
		if len(n2.Order()) != 2 || len(n2.Serving("test.Ech")) != 0 || len(n1.Serving("test.Echo")) != 1 {
			t.Errorf("n2 has %d peers in its order, and n1 sees the providers %v; want 2 peers, 1 provider and no match for a prefix",
				len(n2.Order()), n1.Serving("test.Echo"))
		}
		replaced := n2.OrderReplaced()
		n1.stop()
		select {
		case <-replaced:
		case <-time.After(time.Second):
			t.Error("OrderReplaced did not signal that a peer has left")
		}
		if got := serving(); !slices.Equal(got, []string{"n0"}) {
			t.Errorf("after n1 has left: got providers %v, want only n0", got)
		}
		stopAll([]*testNode{f, n2})
	})
}

// While peers come up in quick succession, the query order is published at most once per OrderSpacing. The last order
// includes all of them.
func TestOrderPublicationIsRateLimited(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := []*testNode{nw.startFounder()}
		for i := 1; i < 8; i++ {
			nodes = append(nodes, nw.joinServer(i, nodes[0]))
		}
		nw.waitForAlivePeers(10*time.Second, nodes, len(nodes)-1)
		stopAll(nodes)
		observer, waiting := nodes[0], nodes[1:]
		observer.start()
		var at []time.Time
		replaced, next, done := observer.OrderReplaced(), time.NewTicker(membership.OrderSpacing/4), time.After(5*time.Second)
		defer next.Stop()
		for more := true; more; {
			select {
			case <-replaced:
				at, replaced = append(at, time.Now()), observer.OrderReplaced()
			case <-next.C:
				if len(waiting) > 0 {
					waiting[0].start()
					waiting = waiting[1:]
				}
			case <-done:
				more = false
			}
		}
		for i := 1; i < len(at); i++ {
			if apart := at[i].Sub(at[i-1]); apart < membership.OrderSpacing {
				t.Errorf("two orders are %s apart, want at least %s", apart, membership.OrderSpacing)
			}
		}
		if len(at) < 2 || len(observer.Order()) != len(nodes)-1 {
			t.Errorf("got %d orders with %d peers in the last, want at least 2 orders and all peers",
				len(at), len(observer.Order()))
		}
		stopAll(nodes)
	})
}
