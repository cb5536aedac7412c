package gossip

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// Requirement B9: a new grant, which could be a removal, reaches a client whose servers all withhold it.
func TestGrantsBypassTheServersOfAClient(t *testing.T) {
	nw := convergedNetwork(t, 2, 1+ClientServers, 10*time.Second)
	root := nw.nodes[0]
	client := root.admitMember("client", pki.Client)
	root.grantRoles(client, web) // a client checks only the tables that are in use
	nw.advance(5 * time.Second)

	for _, server := range nw.nodes[1 : 1+ClientServers] {
		server.records.tables[Grants].shouldPull = func(time.Time, *view.Entry, uint64) (Records, bool) { return Records{}, false }
		client.activate(server.ID())
	}
	client.deactivate(root.ID())
	nw.onEffects = func(_ *testNode, e Effects) {
		for i, s := range e.Sends {
			if push, ok := s.Request.(PushRequest); ok {
				push.Grants = nil
				e.Sends[i].Request = push
			}
		}
	}

	root.grantRoles(root, web)
	nw.advance(crossCheckEvery + 3*time.Second)
	if got := client.rolesOf(root); got != web {
		t.Errorf("the client sees the roles %q, want %q", got, web)
	}
}
