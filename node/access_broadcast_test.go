package node

import (
	"math/rand/v2"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/testenv"
)

// A server that was briefly cut off first reconnects to two clients, which hold the records that it has missed. It must
// apply those records before it authorizes the clients' broadcasts.
func TestBroadcastsOfClientsWaitForTheirOffers(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		m := &removalModel{testNetwork: nw, modelLinks: newModelLinks(), backend: nw.backend(), random: rand.New(rand.NewPCG(0, 0))}
		defer m.close()
		m.build(2)
		x, former, heir := m.delegate, m.members[2], m.members[3]
		m.setRole(m.first, heir, false)
		m.converge()
		m.isolate(x)
		m.setRole(m.first, former, false)
		m.give(heir)
		m.converge(x)
		removed, granted := m.broadcast(former), m.broadcast(heir)
		m.advance(time.Second)
		m.isolate(x, former, heir)
		m.advance(40 * time.Second)
		if obeyed, heard := m.hasRun(x, removed), m.hasRun(x, granted); obeyed || !heard {
			m.t.Errorf("the server ran the broadcast of the former role holder: %t, of the new one: %t; want false, true",
				obeyed, heard)
		}
	})
}
