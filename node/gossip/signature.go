package gossip

import (
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/signature"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

const publishSpacing = 50 * time.Millisecond // between two signatures: half of the shortest signature.period

// ErrHasty is a signature that was published too soon after the last one. Nothing was changed.
var ErrHasty = fmt.Errorf("the previous data signature was published less than %s ago", publishSpacing)

// Publish says that this node has done its work once more, and what its data come to now. Nothing else advances its beat, where
// the machine is told OnlyPublish. The same signature as before is no news but the beat. An error means that nothing was changed.
// The sequence is that of the beat.
func (m *Machine) Publish(now time.Time, s signature.Signature) (sequence uint64, err error) {
	m.tick(now) // before together moves on what was due
	if err := m.publishSignature(now, s); err != nil {
		return 0, fmt.Errorf("publish signature: %w", err)
	}
	m.together(now)
	return m.beat.Sequence, nil
}

func (m *Machine) publishSignature(now time.Time, s signature.Signature) error {
	switch {
	case m.left:
		return errors.New("this node is shutting down")
	case !m.published.IsZero() && now.Sub(m.published) < publishSpacing:
		return ErrHasty
	}
	if err := s.Check(); err != nil {
		return err
	}
	said, err := m.said.Next(s, m.own.Incarnation, m.cfg.SealSummary)
	if err != nil {
		return err
	}
	if err := m.advanceBeat(now); err != nil {
		return err
	}
	m.said = said
	return nil
}

// summaryFor is this node's signature for a message to a peer, where it is time to tell it. A client-mode member tells none: no peer compares
// with it.
func (m *Machine) summaryFor(now time.Time, to pki.ID) *view.Summary {
	if m.mode() == pki.Client || !m.reads(to) {
		return nil
	}
	return m.said.For(now, &m.attempt(to).summary)
}

// reads tells whether a peer takes this node's signature. One of many dimensions costs an old peer the whole message.
func (m *Machine) reads(peer pki.ID) bool {
	if s := m.said.Full(); s == nil || s.Dimension <= signature.MaxMean {
		return true
	}
	e := m.view.Get(peer)
	return e != nil && e.Features&view.FeatureWideSignatures != 0
}

// summaryTold takes what a partner says of its own signature, and which of this node's it holds. What it says of others' is not believed.
func (m *Machine) summaryTold(from pki.ID, s *view.Summary, held uint64) {
	m.attempt(from).summary.Holds = held
	if e := m.view.Get(from); e != nil && e.Mode == pki.Server && s != nil {
		e.TakeSummary(s)
	}
}

// heldSummary is the hash of a peer's signature that is held here.
func (m *Machine) heldSummary(id pki.ID) uint64 {
	if e := m.view.Get(id); e != nil {
		return e.SummaryHeld()
	}
	return 0
}

// OtherDimensions returns the dimension of this node's data and the alive peers whose data has a
// different one. A node without data has no dimension, and client-mode nodes do not replicate, so
// both are left out. Callers must not modify or keep the entries.
func (m *Machine) OtherDimensions() (own int, peers []*view.Entry) {
	s := m.said.Full()
	if s == nil || s.Count == 0 || m.mode() != pki.Server {
		return 0, nil
	}
	for _, e := range m.view.Entries() {
		if e.State == view.Alive && e.Summary != nil && e.Summary.Count > 0 && e.Summary.Dimension != s.Dimension {
			peers = append(peers, e)
		}
	}
	return s.Dimension, peers
}
