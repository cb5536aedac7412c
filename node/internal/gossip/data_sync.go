package gossip

import (
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A dataReport is what a peer said about its data in the latest exchange.
type dataReport struct {
	gives   bool   // its data may be replicated
	hash    uint64 // 0 if unknown
	ownHash uint64 // this node's hash when the report arrived
	current bool   // the peer has neither restarted nor become active since
}

// takeDataReport stores what a peer has said about its data in an exchange.
func (m *Machine) takeDataReport(from pki.ID, gives bool, hash uint64) {
	m.peerState(from).data = dataReport{gives: gives, hash: hash, ownHash: m.dataHash, current: true}
}

// outdateDataReport stops trusting what a peer last said about its data.
func (m *Machine) outdateDataReport(id pki.ID) {
	if state := m.peerStates[id]; state != nil {
		state.data.current = false
	}
}

// currentDataReport returns a peer's report if it is up to date. Only active peers keep reporting, so the report and
// the data signature of any other peer may be arbitrarily old.
func (m *Machine) currentDataReport(id pki.ID) (report dataReport, ok bool) {
	i, active := m.active.find(id)
	if !active {
		return dataReport{}, false
	}
	report = m.active.links[i].state.data
	return report, report.current
}

// divergence returns the divergence of a peer's data from this node's. It is unknown for a running peer whose data
// signature may be outdated. A peer that is dead or has left keeps its last value.
func (m *Machine) divergence(e *view.Entry) (divergence float64, comparable bool) {
	if _, current := m.currentDataReport(e.ID); !current && !e.State.Fallen() {
		return 0, false
	}
	return m.ownSummary.Divergence(e)
}

// dataSync returns whether a peer holds the same data as this node. The peer may be nil.
//
// Every change to the samples that this node has loaded signs a manifest with a new version, so no earlier report
// can equal the new hash.
func (m *Machine) dataSync(e *view.Entry) Sync {
	if e == nil || e.State != view.Alive {
		return SyncUnknown
	}
	report, current := m.currentDataReport(e.ID)
	switch {
	case !current:
		return SyncUnknown
	case !report.gives:
		return SyncOff
	}
	return CompareData(contentOf(m.dataHash, m.ownSummary.Full()), contentOf(report.hash, e.Summary))
}

// contentOf combines a node's content hash with the count in its data signature, which may be nil.
func contentOf(hash uint64, s *view.Summary) DataContent {
	if s == nil {
		return DataContent{Hash: hash}
	}
	return DataContent{Hash: hash, Count: s.Count, Counted: true}
}

// overallDataSync returns the verdict on all active peers, including those that a snapshot does not list yet, and those
// that have just stopped responding.
func (m *Machine) overallDataSync() Sync {
	if !m.cfg.Gives || m.mode() != pki.Server {
		return SyncOff
	}

	verdicts := make([]Sync, len(m.active.ids))
	for i := range verdicts {
		verdicts[i] = m.dataSync(m.linked(i))
		// An equal hash is evidence that a peer has the latest change. To be excused from that change, a peer must
		// have said afterward that it does not replicate.
		if verdicts[i] == SyncOff && m.active.links[i].state.data.ownHash != m.dataHash {
			verdicts[i] = SyncUnknown
		}
	}
	if len(m.unresolvedLinks()) > 0 {
		verdicts = append(verdicts, SyncUnknown)
	}

	return OverallSync(verdicts)
}
