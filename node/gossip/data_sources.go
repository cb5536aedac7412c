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

// giver compares a peer's data with this node's. Those of which one has none are as far apart as data can be: a new node gets all, and one that was
// cleared tells what it deleted. So does one whose samples have another dimension: they may have replaced those held here.
func (m *Machine) giver(e *view.Entry) (c transfers.Candidate, ok bool) {
	own := m.said.Full()
	if own == nil || e.Summary == nil {
		return c, false
	}
	c = transfers.Candidate{ID: e.ID, Distance: 1}
	if own.Count == 0 || e.Summary.Count == 0 {
		return c, own.Count != e.Summary.Count
	}
	c.Distance, ok = m.said.Distance(e)
	held := m.attempt(e.ID).held
	if own.Dimension != e.Summary.Dimension && held != 0 && m.held != 0 { // only samples have a hash, a program's data have none
		c.Distance = 0.25 // below a half, so that the peer's rest ends when one of the two sets becomes empty
		return c, true
	}
	c.Same = own.Count == e.Summary.Count && slices.Equal(own.Histogram, e.Summary.Histogram) && (held == m.held || held == 0 || m.held == 0)
	return c, ok
}
