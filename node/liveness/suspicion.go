package liveness

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// A suspicion is what this node holds against a peer.
type suspicion struct {
	id       pki.ID
	about    *view.Entry
	since    time.Time // a beat made later ends it
	until    time.Time // for a sign of life, once calls fail
	failures int       // calls without an answer, one after the other
	calls    int       // failed calls, including those that do not count toward failures
	failed   time.Time // when the last of them did
	refused  bool      // its host, or a firewall, refuses connections
	exited   bool      // its process appears to have exited, to this node or to a member
	answers  int       // without progress, past its limit
	stalled  bool      // a member found so
	passed   time.Time // when others were last told that it is there
	asked    time.Time
	asking   bool
	tellers  int
	members  []pki.ID // who told of it, then who was told
}

// gone reports whether the evidence is enough for a verdict without a grace period.
func (s *suspicion) gone() bool { return s.refused && s.exited }

func (j *Judge) find(id pki.ID) (int, bool) {
	return slices.BinarySearchFunc(j.suspects, id, func(s *suspicion, id pki.ID) int { return s.id.Compare(id) })
}

// suspicion of a peer, or nil.
func (j *Judge) suspicion(id pki.ID) *suspicion {
	if i, ok := j.find(id); ok {
		return j.suspects[i]
	}
	return nil
}

// Suspects tells whether this node suspects a peer.
func (j *Judge) Suspects(id pki.ID) bool { return j.suspicion(id) != nil }

// Against is how many calls to a peer failed, and how many members suspect it, too.
func (j *Judge) Against(id pki.ID) (failures, members int) {
	if s := j.suspicion(id); s != nil {
		return s.failures, s.tellers
	}
	return 0, 0
}

// suspect begins a suspicion, or goes on with the one that there is.
func (j *Judge) suspect(now time.Time, e *view.Entry) *suspicion {
	i, ok := j.find(e.ID)
	if !ok {
		j.suspects = slices.Insert(j.suspects, i, &suspicion{id: e.ID, about: e, since: now})
	}
	return j.suspects[i]
}

// acquit ends a suspicion.
func (j *Judge) acquit(id pki.ID) {
	if i, ok := j.find(id); ok {
		j.suspects = slices.Delete(j.suspects, i, i+1)
	}
}
