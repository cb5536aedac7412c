package core

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A Server is a server-mode member that is alive or late, as of one published order.
type Server struct {
	*view.MemberRecord
	State view.State
	Roles pki.Roles
}

// Same reports whether two servers agree in everything that a program can see of them.
func (s Server) Same(other Server) bool {
	sameRun := s.ID == other.ID && s.Run() == other.Run()
	sameRecord := s.Name == other.Name && slices.Equal(s.Addresses, other.Addresses) && slices.Equal(s.Tags, other.Tags)
	return sameRun && sameRecord && s.State == other.State && s.Roles == other.Roles
}

// Servers returns the running servers, including this node, sorted by ID. Callers must not modify them. Complete is false if
// some may be missing.
func (q *QueryOrder) Servers() (servers []Server, complete bool) { return q.servers, q.complete }

// Server returns the running server with the given ID. Every peer in the order is one.
func (q *QueryOrder) Server(id pki.ID) (Server, bool) {
	i, found := slices.BinarySearchFunc(q.servers, id, func(s Server, id pki.ID) int { return s.ID.Compare(id) })
	if !found {
		return Server{}, false
	}
	return q.servers[i], true
}

// Membership returns an error if the node has lost its membership.
func (q *QueryOrder) Membership() error {
	if q.own.evicted != "" {
		return NotMember(q.own.evicted)
	}
	return nil
}

// runningServers returns the servers for a new order.
func (s *Self) runningServers(machine *gossip.Machine) []Server {
	entries := machine.Entries()
	servers := make([]Server, 0, len(entries)+1)
	for _, e := range entries {
		if e.Server() && e.Listed() && !e.State.Fallen() {
			servers = append(servers, Server{MemberRecord: e.MemberRecord, State: e.State, Roles: s.RolesOf(e.Chain)})
		}
	}
	if own := machine.MemberRecord(); own.Mode == pki.Server {
		servers = append(servers, Server{MemberRecord: own, State: view.Alive, Roles: s.RolesOf(own.Chain)})
	}

	slices.SortFunc(servers, func(a, b Server) int { return a.ID.Compare(b.ID) })
	return servers
}

// isComplete reports whether the node lists every running server, as far as it can tell. A node that has just started must
// first agree with its peers once, and one that is stopping no longer hears of changes. It runs in the event loop.
func (s *Self) isComplete(now time.Time, machine *gossip.Machine) bool {
	if s.Life.StopRequested.Reached() || !machine.Whole(now) || machine.Isolated() {
		return false
	}
	s.agreed = s.agreed || s.Life.Settled.Reached() || len(machine.Disagreeing()) == 0
	return s.agreed
}

// changesServers reports whether an event can change the running servers. The query order alone does not show that, because
// it lacks the peers that are late or unreachable.
func changesServers(event gossip.Event) bool {
	switch event.Kind {
	case gossip.KindAlive, gossip.KindLate, gossip.KindDead, gossip.KindLeft, gossip.KindEvicted, gossip.KindVouched:
		return true
	default:
		return false
	}
}
