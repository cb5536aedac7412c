package gossip

import (
	"slices"

	"github.com/g2g-net/g2g/node/transfers"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// Givers are the active peers that give data which this node may lack.
func (m *Machine) Givers() (out []transfers.Candidate) {
	if m.mode() != pki.Server {
		return nil
	}
	for _, id := range m.active.ids {
		if e := m.view.Get(id); e != nil && e.State == view.Alive && m.attempt(id).gives {
			if c, ok := m.giver(e); ok {
				out = append(out, c)
			}
		}
	}
	return out
}

// Give says whether this node gives data to peers that ask, from its next exchanges on.
func (m *Machine) Give(gives bool) { m.cfg.Gives = gives }

// Hold says what the hash of this node's data is: two nodes can hold others with one signature. 0 is one that is not known.
func (m *Machine) Hold(hash uint64) { m.held = hash }

// giver compares a peer's data with this node's. If only one of them has data, they are as far apart
// as possible: a new node needs everything, and one that was cleared has deletions to report. So may
// a peer with another dimension, because its data may have replaced the data held here.
func (m *Machine) giver(e *view.Entry) (c transfers.Candidate, ok bool) {
	own := m.said.Full()
	if own == nil || e.Summary == nil {
		return c, false
	}
	held := m.attempt(e.ID).held
	c = transfers.Candidate{ID: e.ID, Distance: 1, Hash: held, Manifests: e.Features&view.FeatureManifests != 0, Relayed: len(e.Relays) > 0}
	switch {
	case own.Count == 0 && e.Summary.Count == 0: // the peer may still know of deletions
		c.Distance = 0
		return c, held != 0 && held != m.held
	case own.Count == 0 || e.Summary.Count == 0:
		return c, true
	case own.Dimension != e.Summary.Dimension && held != 0 && m.held != 0:
		c.Distance = 0.25 // below a half, so that the peer's rest ends when one of the two sets becomes empty
		return c, true
	}
	c.Distance, ok = m.said.Distance(e)
	c.Same = own.Count == e.Summary.Count && slices.Equal(own.Histogram, e.Summary.Histogram) && (held == m.held || held == 0 || m.held == 0)
	if c.Same && m.held == 0 {
		c.Hash = 0 // it proves nothing without a hash to compare it with
	}
	return c, ok
}
