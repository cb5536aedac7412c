package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// This file keeps a client-mode member listed by exactly the servers that it calls, across a restart of either end.
//
// Only its own servers know that a client is running. One that lists it and gets no calls declares it dead, and if none lists
// it, the network takes it for absent.

// rejoinSpacing limits the joins to a server that keeps refusing to list this client, as it does if it has too many.
const rejoinSpacing = 5 * time.Second

// rejoin introduces this client again to one of its servers that no longer knows it.
func (m *Machine) rejoin(now time.Time, server pki.ID) {
	state := m.peerState(server)
	if m.Active(server) && !state.joining && now.Sub(state.tried) >= rejoinSpacing {
		m.join(now, server)
	}
}

// ownServers returns the member records of a client's servers, or nil in server mode.
func (m *Machine) ownServers() []*view.MemberRecord {
	if m.mode() != pki.Client {
		return nil
	}
	active := lists.Filter(m.view.Entries(), func(e *view.Entry) bool { return m.Active(e.ID) })
	servers := lists.Map(active, func(e *view.Entry) *view.MemberRecord { return e.MemberRecord })
	return append(servers, m.formerServers...) // in case it restarts again before it has called them
}

// joinFormerServers joins the servers that this client had before its restart, once. It reports whether it has called any.
func (m *Machine) joinFormerServers(now time.Time) (called bool) {
	for _, server := range m.formerServers {
		if !m.screenRelease(now, server, false) {
			continue // learn would report the server, which may have been upgraded since
		}
		m.learn(now, server.ID, server)
		if m.view.Get(server.ID) != nil {
			m.join(now, server.ID)
			called = true
		}
	}
	m.formerServers = nil
	return called
}
