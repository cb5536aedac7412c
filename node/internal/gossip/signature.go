package gossip

import (
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// PublishSpacing is the minimum time between two heartbeats. It is half of the shortest signature.period.
const PublishSpacing = 50 * time.Millisecond

// ErrHasty means that a data signature was published too soon after the last. Nothing was changed.
var ErrHasty = fmt.Errorf("the previous data signature was published less than %s ago", PublishSpacing)

// Publish sets this node's data signature, produces a heartbeat and returns its sequence. Nothing
// else produces heartbeats. An unchanged data signature is not sent to peers again. On error, nothing
// changes.
func (m *Machine) Publish(now time.Time, s signature.Signature) (sequence uint64, err error) {
	m.tick(now) // before coalesceTimers moves the deadline
	if err := m.publishSignature(now, s); err != nil {
		return 0, fmt.Errorf("publish signature: %w", err)
	}
	m.coalesceTimers(now)
	return m.heartbeat.Sequence, nil
}

// publishSignature is [Machine.Publish] without the work that is timed to coincide with a heartbeat.
func (m *Machine) publishSignature(now time.Time, s signature.Signature) error {
	switch {
	case m.left:
		return errors.New("this node is shutting down")
	case !m.published.IsZero() && now.Sub(m.published) < PublishSpacing:
		return ErrHasty
	}
	if err := s.Check(); err != nil {
		return err
	}
	own, err := m.ownSummary.Next(s, m.own.Incarnation, m.cfg.SignSummary)
	if err != nil {
		return err
	}
	if err := m.advanceHeartbeat(now); err != nil {
		return err
	}
	if own.Full() != m.ownSummary.Full() {
		m.wake(now)
	}
	m.ownSummary = own
	return nil
}

// summaryFor returns this node's data signature if it is due to be sent to a peer, or nil. A client
// sends none, because no peer compares data with it.
func (m *Machine) summaryFor(now time.Time, to pki.ID) *view.Summary {
	if m.mode() == pki.Client {
		return nil
	}
	return m.ownSummary.For(now, &m.peerState(to).summary)
}

// takeSummary stores a partner's own data signature, and which of this node's it has. Data
// signatures of third parties are ignored.
func (m *Machine) takeSummary(from pki.ID, s *view.Summary, held uint64) {
	m.peerState(from).summary.Holds = held
	if e := m.view.Get(from); e != nil && e.Mode == pki.Server && s != nil {
		e.TakeSummary(s)
	}
}

// heldSummary returns the hash of this node's copy of a peer's data signature.
func (m *Machine) heldSummary(id pki.ID) uint64 {
	if e := m.view.Get(id); e != nil {
		return e.SummaryHeld()
	}
	return 0
}

// OtherDimensions returns the dimension of this node's data and the alive, active peers whose data has a
// different one. A node without data has no dimension, and client-mode nodes do not replicate, so
// both are left out. Callers must not modify or keep the entries.
func (m *Machine) OtherDimensions() (own int, peers []*view.Entry) {
	s := m.ownSummary.Full()
	if s == nil || s.Count == 0 || m.mode() != pki.Server {
		return 0, nil
	}
	return s.Dimension, lists.Filter(m.view.Entries(), func(e *view.Entry) bool {
		_, current := m.currentDataReport(e.ID)
		return current && e.State == view.Alive && e.Summary != nil && e.Summary.Count > 0 && e.Summary.Dimension != s.Dimension
	})
}
