package node

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/driver"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/testenv"
)

// rehouse gives a node that does not run another address and other ports.
func (a *actor) rehouse(ip string) {
	a.host = a.w.net.Host(ip)
	a.bind = a.host.Listen
	free := net.JoinHostPort(ip, "0")
	a.cfg.Gossip.Listen, a.cfg.Register.Listen = free, free
}

// Hosts that have IPv6 only join, and find each other.
func TestIPv6Only(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		nodes := []*actor{w.founder(func(a *actor) { a.rehouse("fd00::1") })}
		for i := 1; i < 3; i++ {
			nodes = append(nodes, w.joinerWith(i, nodes[0], func(a *actor) { a.rehouse(fmt.Sprintf("fd00::%d", i+1)) }))
		}
		w.allAlive(10*time.Second, nodes, 2)
		haltAll(nodes)
	})
}

// After days without power all nodes get other addresses, so that none is where any other knew it. A service that one of them had told of
// brings them together, although many meet in groups apart from each other first.
func TestAllMoveAtOnce(t *testing.T) {
	testenv.Long(t)
	inWorld(t, 5*time.Millisecond, func(w *world) {
		const shared = "10.8.0.4:7401"
		nodes := []*actor{w.founder(func(a *actor) { a.cfg.Services = []string{shared} })}
		for i := 1; i < 13; i++ {
			nodes = append(nodes, w.joiner(i, nodes[0]))
		}
		w.allAlive(30*time.Second, nodes, len(nodes)-1)
		w.pass(2 * driver.Period) // it is on disk
		haltAll(nodes)
		w.pass(72 * time.Hour)
		others := nodes[1:] // the one that was told of the service stays away
		var backends []string
		for i, a := range others {
			a.rehouse(fmt.Sprintf("10.5.0.%d", i+1))
			a.start()
			backends = append(backends, a.Info().Gossip)
		}
		stop := balance(t, w, shared, backends)
		t.Logf("all list all after %s", w.allAlive(5*time.Minute, others, len(others)-1))
		haltAll(others)
		stop()
		w.pass(time.Second)
	})
}

// A member that reaches none of those that it knew asks at the addresses of the token by which it had joined. Without the file it starts, too.
func TestAddressesOfTheTokenLeadBack(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		n := w.joiner(1, f)
		nodes := []*actor{f, n}
		w.allAlive(10*time.Second, nodes, 1)
		w.pass(2 * driver.Period)
		haltAll(nodes)
		for _, a := range nodes {
			forgetAddresses(t, a)
			a.start()
		}
		t.Logf("all list all after %s", w.allAlive(15*time.Second, nodes, 1))
		n.halt()
		forgetAddresses(t, n)
		if err := os.WriteFile(filepath.Join(n.dir, store.SeedsFile), []byte("\x00garbage"), 0o600); err != nil {
			t.Fatal(err)
		}
		n.start()
		haltAll(nodes)
	})
}
