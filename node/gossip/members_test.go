package gossip

import (
	"testing"
	"time"
)

// Of a network that starts at one moment, who is up first finds nobody. It asks again after a second, as it would anybody who did not
// answer, and does not wait as for one that is lost.
func TestWhoIsUpFirstAsksAgainSoon(t *testing.T) {
	nw := newNetwork(t, 3)
	nw.startServers(2)
	nw.waitFor(5*time.Second, nw.allAlive)
	early, late := nw.nodes[1], nw.nodes[0]
	for _, a := range nw.nodes {
		a.step(func() { a.saveCache(nw.now) })
		a.kill()
	}
	late.disk.Reserve = nil // it was there first, and has not met the other
	early.start()
	nw.advance(300 * time.Millisecond) // in vain
	late.start()
	nw.waitFor(3*time.Second, nw.allAlive)
}
