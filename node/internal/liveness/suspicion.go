package liveness

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A suspicion holds the evidence against a peer.
type suspicion struct {
	id            pki.ID
	entry         *view.Entry
	since         time.Time // a heartbeat produced after this clears the suspicion
	grace         grace
	failures      int       // consecutive failed calls
	calls         int       // failed calls, including those that do not count toward failures
	failed        time.Time // time of the latest counted failure
	refused       bool      // its host, or a firewall, refuses connections
	indirect      bool      // calls to it can fail while it is healthy: it is unreachable, or depends on a relay
	exited        bool      // its process appears to have exited, to this node or to a member
	answers       int       // answers without progress while past the threshold
	stalled       bool      // another member found it stalled
	reportedAlive time.Time // when it was last reported alive to others
	probed        time.Time
	probing       bool
	reporters     int      // number of members that reported it
	members       []pki.ID // the reporters, followed by the members that this node notified
}

// gone reports whether the evidence is enough for a verdict without a grace period.
func (s *suspicion) gone() bool { return s.refused && s.exited }

// find returns the index at which a peer's suspicion is, or would be, in j.suspects, and whether it is
// there.
func (j *Detector) find(id pki.ID) (int, bool) {
	return slices.BinarySearchFunc(j.suspects, id, func(s *suspicion, id pki.ID) int { return s.id.Compare(id) })
}

// suspicion returns the suspicion of a peer, or nil.
func (j *Detector) suspicion(id pki.ID) *suspicion {
	if i, ok := j.find(id); ok {
		return j.suspects[i]
	}
	return nil
}

// Suspects reports whether this node suspects a peer.
func (j *Detector) Suspects(id pki.ID) bool { return j.suspicion(id) != nil }

// Against returns the number of consecutive failed calls to a peer, and the number of other members
// that suspect it.
func (j *Detector) Against(id pki.ID) (failures, members int) {
	if s := j.suspicion(id); s != nil {
		return s.failures, s.reporters
	}
	return 0, 0
}

// suspect returns the suspicion of e, starting one if there is none.
func (j *Detector) suspect(now time.Time, e *view.Entry) *suspicion {
	i, ok := j.find(e.ID)
	if !ok {
		j.suspects = slices.Insert(j.suspects, i, &suspicion{id: e.ID, entry: e, since: now})
	}
	return j.suspects[i]
}

// clearSuspicion ends the suspicion of a peer, if there is one.
func (j *Detector) clearSuspicion(id pki.ID) {
	if i, ok := j.find(id); ok {
		j.suspects = slices.Delete(j.suspects, i, i+1)
	}
}
