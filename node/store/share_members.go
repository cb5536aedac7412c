package store

import (
	"maps"
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// leaveSpreadTime is longer than a graceful leave takes to reach every node.
const leaveSpreadTime = 15 * time.Second

// Members is what a full store must know about the other members to decide which samples it keeps.
type Members struct {
	// Sharing lists the members that keep a share of the ranges, even if they are briefly absent.
	Sharing []pki.ID
	// Running lists the members whose word on the samples that they hold is valid. A member that restarts must be
	// missing from it at least once.
	Running []Member
	// Partial says that the network has further members, whose stops this node does not notice.
	Partial bool
}

// A Member is another node that is running.
type Member struct {
	ID       pki.ID
	Capacity int
	Confirms bool // it says which samples it holds
	Offers   bool // it answers a [transfers.Offer]
}

// SetMembers tells the store about the other members. A full store saves them, so that it keeps the same share while
// its node is stopped or starting.
func (s *Samples) SetMembers(now time.Time, members Members) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.share.setRunning(members.Running)
	s.share.setSharing(members.Sharing)
	s.share.partialView = members.Partial

	return s.locked("save members", func(*Dir) error {
		var mustSave bool
		err := s.read(func(t *sampleTx) error {
			mustSave = s.share.unsaved && t.full()
			if t.partial() {
				t.edge() // finding it can take seconds in a large store, for which a heartbeat must not wait
			}
			return nil
		})
		if err != nil || !mustSave {
			return err
		}
		return s.write("save members", now, func(*sampleTx) error { return nil })
	})
}

func (sh *share) setSharing(members []pki.ID) {
	members = slices.SortedFunc(slices.Values(members), pki.ID.Compare)
	if sh.sharing != nil && slices.Equal(members, sh.sharing) {
		return
	}
	sh.sharing = append([]pki.ID{}, members...) // not nil, even if it is empty
	sh.unsaved = true
	sh.preference = nil
}

func (sh *share) setRunning(members []Member) {
	running := make(map[pki.ID]Member, len(members))
	for _, m := range members {
		running[m.ID] = m
	}
	if maps.Equal(running, sh.running) {
		return
	}

	for id := range sh.running {
		if _, runs := running[id]; !runs {
			sh.dismiss(id)
		}
	}
	sh.running = running
	sh.reconsiderAll()
}

func (sh *share) runs(member pki.ID) bool {
	_, runs := sh.running[member]
	return runs
}

// dismiss stops relying on a member that has stopped.
func (sh *share) dismiss(member pki.ID) {
	delete(sh.running, member)
	sh.doubt(member)
	sh.outdated.Add(1)
}

// noteLeave records that a member is leaving, for [share.hasJustLeft].
func (sh *share) noteLeave(now time.Time, member pki.ID) {
	maps.DeleteFunc(sh.leftAt, func(id pki.ID, _ time.Time) bool { return !sh.hasJustLeft(now, id) })
	if sh.leftAt == nil {
		sh.leftAt = map[pki.ID]time.Time{}
	}
	sh.leftAt[member] = now
}

// hasJustLeft reports whether members outside an origin's view may not know yet that it has left. They still count it as a
// witness, so they can drop its samples right after confirming them.
func (sh *share) hasJustLeft(now time.Time, origin pki.ID) bool {
	at, left := sh.leftAt[origin]
	return left && sh.partialView && now.Sub(at) < leaveSpreadTime
}

// doubt forgets what a member has said, so that it counts as a witness only once it has answered again. It revokes the
// confirmations of all others too, because they may have dropped their samples since, relying on that member.
func (sh *share) doubt(member pki.ID) {
	sh.inventories.remove(member)
	sh.confirmations.revoke()
}

// SavedMembers returns the members that shared the ranges when a full store last knew them. It returns none for a
// store that is not full, whose list may be arbitrarily old.
func (s *Samples) SavedMembers() (members []pki.ID, err error) {
	err = s.use("read members", func(*Dir) error {
		return s.read(func(t *sampleTx) error {
			if t.full() {
				members = t.savedMembers()
			}
			return nil
		})
	})
	return members, err
}

// savedMembers reads keyMembers. The list is only a hint, so a damaged one counts as empty.
func (t *sampleTx) savedMembers() []pki.ID {
	members := []pki.ID{}
	ids, _ := get(t.Tx, bucketMeta, keyMembers)
	for id := range slices.Chunk(ids, len(pki.ID{})) {
		if len(id) == len(pki.ID{}) {
			members = append(members, pki.ID(id))
		}
	}
	return members
}

// lacksSpaceFor reports whether the members evidently lack the space for a number of copies of every sample, if the store
// is full. It counts a sample once for each running origin that has loaded it, and misses most samples of the other origins,
// which errs on the safe side.
func (t *sampleTx) lacksSpaceFor(copies int) bool {
	sh := t.share()
	total := t.stat.Count - t.stat.Received
	for origin, inv := range sh.inventories.byOrigin {
		total += min(inv.samples, sh.running[origin].Capacity)
	}
	total = max(total, t.stat.Count+1) // the question arises only because the samples do not fit here

	// However large a member is, it holds only one copy of each sample.
	space := min(t.capacity, total)
	for _, id := range sh.sharing {
		if !sh.runs(id) {
			space += min(t.capacity, total) // the capacity of an absent member is unknown
		}
	}
	for id, m := range sh.running {
		if _, shares := slices.BinarySearchFunc(sh.sharing, id, pki.ID.Compare); shares {
			space += min(m.Capacity, total)
		} else {
			space += min(m.Capacity, sh.inventories.byOrigin[id].samples)
		}
	}
	return space < copies*total
}
