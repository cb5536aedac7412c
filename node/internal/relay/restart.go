package relay

import (
	"errors"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

// While an edge or its relay restarts, the edge has no stream. Its callers then wait in a session that is held, as they would
// at the edge's own port, and for as long as for any pickup.

// ErrRestarting ends the sessions of a hub whose node restarts. The edge should open another at once.
var ErrRestarting = errors.New(reason.RelayRestartingFormat)

// Hold records that the edge is about to restart, so that its offers must wait for its next session.
func (s *Session) Hold() {
	s.hub.mu.Lock()
	defer s.hub.mu.Unlock()
	if !base.IsClosed(s.Held) {
		close(s.Held)
	}
}

// AwaitRestart blocks until the edge's next session has replaced a held one, for at most PickupTime.
func (s *Session) AwaitRestart() {
	if !base.IsClosed(s.Held) {
		return
	}
	select {
	case <-s.Done:
	case <-time.After(PickupTime):
	}
}

// An Edge is a member that had a session when its relay restarted.
type Edge struct {
	ID    pki.ID `json:"id"`
	Epoch uint64 `json:"epoch"` // of its certificate
}

// Suspend is like [Hub.Stop] for a node that restarts. It returns the edges that had sessions.
func (h *Hub) Suspend() (edges []Edge) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, e := range h.edges {
		if e.attached() {
			edges = append(edges, Edge{ID: e.id, Epoch: e.session.credentials.Epoch})
		}
	}
	h.stopping = true
	h.endSessions(ErrRestarting)
	return edges
}

// Expect holds the callers of the edges that Suspend has returned. It does not block. No data is relayed before the edge has
// attached again, which checks its membership.
func (h *Hub) Expect(edges []Edge) {
	for _, e := range edges {
		s, err := h.Attach(Credentials{ID: e.ID, Epoch: e.Epoch, Member: func() bool { return true }})
		if err != nil { // the node no longer offers to relay
			return
		}
		s.Hold()
		go func() {
			s.AwaitRestart()
			s.Close()
		}()
	}
}
