package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// Givers returns the active peers that offer data which this node may lack.
func (m *Machine) Givers() (out []transfers.Candidate) {
	if m.mode() != pki.Server {
		return nil
	}
	for _, id := range m.active.ids {
		if e := m.view.Get(id); e != nil && e.State == view.Alive && m.peerState(id).data.gives {
			if c, ok := m.dataSource(e); ok {
				out = append(out, c)
			}
		}
	}
	return out
}

// A SampleHolder is a server-mode member of the view, which may hold samples.
type SampleHolder struct {
	transfers.Candidate // for a transfer while it is not an active peer

	State       view.State
	Incarnation uint64
	DataHash    uint64 // 0 unless it is an active peer that has reported one
	Stored      uint64 // the count in its last known data signature
	Active      bool
	Offers      bool // it answers offers of samples
	Reachable   bool // it is alive, and not known to be unreachable from this node
}

// SampleHolders returns the server-mode members of the view, including those that have recently stopped.
func (m *Machine) SampleHolders() (holders []SampleHolder) {
	if m.mode() != pki.Server {
		return nil
	}
	for _, e := range m.view.Entries() {
		if !e.Server() {
			continue
		}
		h := SampleHolder{
			Candidate: m.candidate(e), State: e.State, Incarnation: e.Incarnation, Active: e.Active,
			Offers: e.Features&view.FeatureSampleOffers != 0, Reachable: e.State == view.Alive && !e.Unreachable,
		}
		h.Distant = true
		if e.Summary != nil {
			h.Stored = e.Summary.Count
		}
		if report, current := m.currentDataReport(e.ID); current {
			h.DataHash = report.hash
		}
		holders = append(holders, h)
	}
	return holders
}

// candidate describes what a peer supports in a transfer. Its divergence is unknown.
func (m *Machine) candidate(e *view.Entry) transfers.Candidate {
	c := transfers.Candidate{
		ID: e.ID, Divergence: 1, Relayed: len(e.Relays) > 0, Capacity: uint64(e.Capacity),
	}
	c.Confirms = e.Features&view.FeatureConfirmations != 0
	c.Bulk = !c.Relayed

	own := m.ownSummary.Full()
	bothHaveData := own != nil && own.Count > 0 && e.Summary != nil && e.Summary.Count > 0
	otherDimension := bothHaveData && own.Dimension != e.Summary.Dimension
	c.Shares = e.Features&view.FeatureShares != 0 && !otherDimension
	return c
}

// KeepShare sets whether this node keeps a share of the samples. The next round publishes a change.
func (m *Machine) KeepShare(shares bool) {
	if shares != m.cfg.Shares {
		m.cfg.Shares = shares
		m.wake(m.lastChange())
	}
}

// Give sets whether peers may replicate this node's data, and informs the active peers.
func (m *Machine) Give(gives bool) {
	if gives != m.cfg.Gives {
		m.cfg.Gives = gives
		m.announceGiving(m.lastChange())
	}
}

// announceGiving schedules an exchange with each active peer after replication was turned on or off. Until that
// exchange, a peer would leave this node out of its verdict on whether data has replicated, or wait for it in vain.
func (m *Machine) announceGiving(now time.Time) {
	m.wake(now)
	for _, id := range m.active.ids {
		m.peerState(id).givingChanged = true
		m.queueExchange(now, id)
	}
}

// lastChange approximates the current time in the methods that are not given one.
func (m *Machine) lastChange() time.Time { return latest(m.published, m.pace.wokenAt) }

// Hold sets the hash of this node's data, or 0 if it is unknown. Different data can have the same
// data signature.
func (m *Machine) Hold(hash uint64) {
	if hash != m.dataHash {
		m.dataHash = hash
		m.wake(m.lastChange())
	}
}

// dataSource compares a peer's data with this node's, and reports whether the peer is a candidate to fetch from. If
// only one of the two nodes has data, they are as far apart as possible: a new node needs everything, and a node that
// was cleared has deletions to report. A peer with another dimension may have deletions too, because its data may have
// replaced the data held here.
func (m *Machine) dataSource(e *view.Entry) (c transfers.Candidate, ok bool) {
	own := m.ownSummary.Full()
	if own == nil || e.Summary == nil {
		return c, false
	}

	peerHash := m.peerState(e.ID).data.hash
	c = m.candidate(e)
	c.Hash = peerHash
	if own.Count == 0 || own.Dimension == e.Summary.Dimension {
		c.Count = e.Summary.Count
	}

	switch {
	case own.Count == 0 && e.Summary.Count == 0: // the peer may still know of deletions
		c.Divergence = 0
		return c, peerHash != 0 && peerHash != m.dataHash
	case own.Count == 0 || e.Summary.Count == 0:
		return c, true
	case own.Dimension != e.Summary.Dimension && peerHash != 0 && m.dataHash != 0:
		c.Divergence = 0.25 // below a half, so that the peer's rest ends when one of the two sets becomes empty
		return c, true
	}

	c.Divergence, ok = m.ownSummary.Divergence(e)
	hashesDiffer := peerHash != 0 && m.dataHash != 0 && peerHash != m.dataHash
	c.Same = own.Count == e.Summary.Count && slices.Equal(own.Histogram, e.Summary.Histogram) && !hashesDiffer
	if c.Same && m.dataHash == 0 {
		c.Hash = 0 // it proves nothing without a hash to compare it with
	}
	return c, ok
}
