package integration

import (
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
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

		// The order has both peers, a prefix of the service name matches nothing, and a provider does not list itself.
		if len(n2.Order()) != 2 || len(n2.Serving("test.Ech")) != 0 || len(n1.Serving("test.Echo")) != 1 {
			t.Errorf("n2 has %d peers in its order, and n1 sees the providers %v; want 2 peers, 1 provider and no match for a prefix",
				len(n2.Order()), n1.Serving("test.Echo"))
		}
		replaced := n2.parts.Self.OrderReplaced()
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

		// The observer starts first. Its peers follow, four per OrderSpacing, while the loop records each new order.
		observer, stopped := nodes[0], nodes[1:]
		observer.start()
		var published []time.Time
		replaced := observer.parts.Self.OrderReplaced()
		startNext := time.NewTicker(core.OrderSpacing / 4)
		done := time.After(5 * time.Second)
		defer startNext.Stop()
		for more := true; more; {
			select {
			case <-replaced:
				published = append(published, time.Now())
				replaced = observer.parts.Self.OrderReplaced()
			case <-startNext.C:
				if len(stopped) > 0 {
					stopped[0].start()
					stopped = stopped[1:]
				}
			case <-done:
				more = false
			}
		}
		for i := 1; i < len(published); i++ {
			if apart := published[i].Sub(published[i-1]); apart < core.OrderSpacing {
				t.Errorf("two orders are %s apart, want at least %s", apart, core.OrderSpacing)
			}
		}
		if len(published) < 2 || len(observer.Order()) != len(nodes)-1 {
			t.Errorf("got %d orders with %d peers in the last, want at least 2 orders and all peers",
				len(published), len(observer.Order()))
		}
		stopAll(nodes)
	})
}
