package gossip

import (
	"testing"
	"time"
)

// When a whole network starts at once, the first node finds no peer. It retries after the short backoff of a
// failed call, not after the long pause for lost members.
func TestFirstNodeToStartRetriesSoon(t *testing.T) {
	nw := newNetwork(t, 3)
	nw.startServers(2)
	nw.waitFor(5*time.Second, nw.allAlive)
	early, late := nw.nodes[1], nw.nodes[0]
	for _, a := range nw.nodes {
		a.step(func() { a.saveCache(nw.now) })
		a.kill()
	}
	late.disk.AddressCache = nil // so that only the early node can make the connection
	early.start()
	nw.advance(300 * time.Millisecond) // its first dial fails
	late.start()
	nw.waitFor(3*time.Second, nw.allAlive)
}
