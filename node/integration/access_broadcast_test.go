package integration

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A server that was briefly cut off first reconnects to two clients, which hold the records that it has missed. It must
// apply those records before it authorizes the clients' broadcasts.
func TestBroadcastsOfClientsWaitForTheirOffers(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		m := &removalModel{testNetwork: nw, modelLinks: newModelLinks(), backend: nw.backend(), random: rand.New(rand.NewPCG(0, 0))}
		defer m.close()
		m.build(2) // two servers, followed by two laptops in client mode that hold the role
		server := m.delegate
		former, heir := m.members[2], m.members[3]
		m.setRole(m.first, heir, false)
		m.converge()

		// While the server is cut off, the role moves from one laptop to the other, and both laptops broadcast.
		m.isolate(server)
		m.setRole(m.first, former, false)
		m.give(heir)
		m.converge(server)
		byFormer, byHeir := m.broadcast(former), m.broadcast(heir)
		m.advance(time.Second)

		// The server reaches the two laptops, but not the member that signed the grants.
		m.isolate(server, former, heir)
		m.advance(40 * time.Second)
		if ranFormer, ranHeir := m.hasRun(server, byFormer), m.hasRun(server, byHeir); ranFormer || !ranHeir {
			m.t.Errorf("the server ran the broadcast of the former role holder: %t, of the new one: %t; want false, true",
				ranFormer, ranHeir)
		}
	})
}
