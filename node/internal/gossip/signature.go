package gossip

import (
	"errors"
	"fmt"
	"slices"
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

const (
	spacing    = 2 * time.Second // between two sends to one peer
	maxSpacing = time.Minute     // limit of the backoff for a peer that does not accept the summary
)

// A PublishedSignature is the signed data signature that a node published last. It is immutable. The zero PublishedSignature
// means that the node has published none.
type PublishedSignature struct {
	short *view.Summary // sent with gossip exchanges
	full  *view.Summary // sent on request
}

// Next returns the PublishedSignature that results from publishing s, which is o itself if nothing has changed.
func (o PublishedSignature) Next(s signature.Signature, incarnation uint64, sign func(signature.Statement) (*view.Summary, error)) (PublishedSignature, error) {
	if s.Dimension > signature.MaxMean {
		s = s.Short()
	}
	next := signature.Statement{Incarnation: incarnation, Version: 1, Signature: s}
	if o.full != nil {
		if o.full.Equal(s) {
			return o, nil
		}
		next.Version = o.full.Version + 1
	}
	full, err := sign(next)
	if err != nil {
		return o, err
	}
	short := full
	next.Signature = s.Short()
	if next.IsShort() {
		if short, err = sign(next); err != nil {
			return o, err
		}
	}
	return PublishedSignature{short, full}, nil
}

// Full returns the whole data signature, or nil. One with more than signature.MaxMean dimensions
// has only its short form.
func (o PublishedSignature) Full() *view.Summary { return o.full }

// Divergence returns the divergence of a peer's data from this node's, if both have published
// comparable data signatures.
func (o PublishedSignature) Divergence(e *view.Entry) (d float64, comparable bool) {
	if o.short == nil || e.Summary == nil {
		return 0, false
	}
	return signature.Divergence(o.short.Signature, e.Summary.Signature)
}

// A SentSignature records what was sent to one peer.
type SentSignature struct {
	Holds uint64 // hash of the summary that the peer last reported holding
	sent  uint64 // hash of the summary that was last sent to it
	at    time.Time
	wait  time.Duration
}

// For returns the summary to attach to a message to a peer, and records the send. It returns nil if the peer already
// holds the summary or was sent one recently.
func (o PublishedSignature) For(now time.Time, to *SentSignature) *view.Summary {
	if o.short == nil || to.Holds == o.short.Hash {
		return nil
	}
	wait := spacing
	if to.sent == o.short.Hash { // the peer did not accept it last time, so back off
		wait = min(max(spacing, 2*to.wait), maxSpacing)
	}
	if !to.at.IsZero() && now.Sub(to.at) < wait {
		return nil
	}
	to.sent = o.short.Hash
	to.at = now
	to.wait = wait
	return o.short
}

// A Sync is the verdict on whether a peer holds the same data as this node. Its values appear in
// the admin API.
type Sync string

// The values of [Sync].
const (
	SyncSame      Sync = "same"
	SyncDifferent Sync = "different"
	SyncOff       Sync = "off" // the node does not replicate
	SyncUnknown   Sync = "unknown"
)

// DataContent is what a node has reported about its data.
type DataContent struct {
	Hash    uint64 // 0 for none
	Count   uint64
	Counted bool // whether Count is known
}

// CompareData returns the verdict on two nodes' data. Only hashes prove that it is the same, because
// different data can have the same count and the same data signature. They also take precedence over
// the counts, which are published later.
func CompareData(own, peer DataContent) Sync {
	bothHashed := own.Hash != 0 && peer.Hash != 0
	bothCounted := own.Counted && peer.Counted
	switch {
	case bothHashed && own.Hash == peer.Hash:
		return SyncSame
	case bothHashed, bothCounted && own.Count != peer.Count:
		return SyncDifferent
	}
	return SyncUnknown
}

// OverallSync combines the verdicts on all active peers. It is SyncSame only if a peer confirms this
// node's data, and no peer that replicates may lack any of it.
func OverallSync(active []Sync) Sync {
	switch {
	case slices.Contains(active, SyncDifferent):
		return SyncDifferent
	case slices.Contains(active, SyncSame) && !slices.Contains(active, SyncUnknown):
		return SyncSame
	}
	return SyncUnknown
}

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
