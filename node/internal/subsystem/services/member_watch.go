package services

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/base/chans"
	"github.com/g2g-net/g2g/node/internal/call/memberaddr"
	"github.com/g2g-net/g2g/node/internal/call/proxy"
	"github.com/g2g-net/g2g/node/internal/trust/admissions"
	"github.com/g2g-net/g2g/node/internal/trust/allow"
	"github.com/g2g-net/g2g/node/internal/trust/roles"
	"github.com/g2g-net/g2g/pki"
)

// This file supplies the forwards on members:PORT with their holders. The node's record of admissions has the members that it
// has seen, and a census adds the others. The node takes one only for a reason, so that an idle forward sends nothing:
//
//   - A holder is not verified, because an older member that this node has never seen may have its address.
//   - The network is larger than the view, and a list or a grant has changed, or the node has reconnected.
//   - The network is larger than the view, and a client-mode node has used the forward for some time since its last census.
//   - An operator tests the forward.

const (
	rebindEvery = time.Second // while an address is in use
	reviewEvery = time.Minute // for memberships that expire

	// A server announces itself with its census, but no query reaches a client. A new member of a token that is already in use
	// changes no grant either, so a client must ask. It does so as rarely as a plain forward searches for more providers.
	clientCensusEvery = 10 * time.Minute
)

type idSet = map[pki.ID]bool

// A memberWatch is the state of [Services.WatchMembers].
type memberWatch struct {
	*Services
	wake     chan struct{}
	requests chan chan struct{}    // for a census; each is closed once its result is in effect
	holders  atomic.Pointer[idSet] // of all lists; never nil

	// The other fields are owned by WatchMembers.
	verified idSet
	running  idSet // according to the latest census
	reasons  censusReasons
	outdated bool // there may be holders that the latest census has not found
	schedule censusSchedule

	result   chan census     // nil unless a census is running
	waiting  []chan struct{} // the requests for the next census
	included []chan struct{} // those for the latest one
}

// censusReasons holds the state whose change can bring holders from beyond the view.
type censusReasons struct {
	lists      []config.AllowList
	grants     *roles.Set
	grantsHash uint64
	connected  bool
}

func newMemberWatch(s *Services) *memberWatch {
	w := &memberWatch{
		Services: s, wake: make(chan struct{}, 1), requests: make(chan chan struct{}), verified: idSet{}, schedule: newCensusSchedule(),
	}
	w.holders.Store(new(idSet))
	return w
}

// ForwardsChanged wakes [Services.WatchMembers]. It does not block.
func (s *Services) ForwardsChanged() { chans.TrySend(s.members.wake, struct{}{}) }

// NoteMember records the verified chain of a member that has called this node or taken a census, if that member is a holder
// that the node does not know. It does not block.
func (s *Services) NoteMember(chain pki.Chain) {
	isKnown := (*s.members.holders.Load())[chain.Subject().ID()]
	accepts := func(list config.AllowList) bool { return s.accepts(allow.Of(list), chain) }
	if isKnown || !slices.ContainsFunc(s.Forwards.MemberLists(), accepts) {
		return
	}
	s.Loop.Offer(func(now time.Time, m *gossip.Machine) {
		m.RecordAdmissions(now, []admissions.Record{{Chain: chain, Seen: now.UnixMilli()}})
		s.ForwardsChanged()
	})
}

// refreshMembers takes a census, and returns when its result is in effect or ctx is done. The node must be a member.
func (s *Services) refreshMembers(ctx context.Context) {
	ctx, cancel := s.Life.Bind(ctx)
	defer cancel()

	done := make(chan struct{})
	select {
	case s.members.requests <- done:
	case <-ctx.Done():
	}
	select {
	case <-done:
	case <-ctx.Done():
	}
}

// WatchMembers assigns the addresses of the forwards on members:PORT, until the node stops.
func (s *Services) WatchMembers() {
	w, ctx := s.members, s.Life.Context()
	for ctx.Err() == nil {
		var replaced <-chan struct{}
		var again <-chan time.Time
		if allowLists := s.Forwards.MemberLists(); len(allowLists) > 0 {
			replaced = s.Self.OrderReplaced()
			again = time.After(w.review(ctx, allowLists))
		} else {
			w.reset()
		}

		select {
		case c := <-w.result:
			w.endCensus(c)
		case done := <-w.requests:
			w.waiting = append(w.waiting, done)
		case <-w.wake:
		case <-replaced:
		case <-again:
		case <-ctx.Done():
		}
	}
}

// reset forgets the holders, because no forward needs them.
func (w *memberWatch) reset() {
	answer(&w.waiting)
	answer(&w.included)
	w.reasons = censusReasons{}
	w.holders.Store(new(idSet))
	clear(w.verified)
}

// answer closes and removes requests.
func answer(requests *[]chan struct{}) {
	for _, done := range *requests {
		close(done)
	}
	*requests = nil
}

// review assigns the addresses, and begins a census if one is due. It returns when to review them again at the latest.
func (w *memberWatch) review(ctx context.Context, allowLists []config.AllowList) (wait time.Duration) {
	var known admissions.Log
	var grants *roles.Set
	var whole bool
	err := w.Self.DoWithOrder(ctx, func(now time.Time, m *gossip.Machine) {
		known = m.Admissions(now)
		grants = m.Roles()
		whole = m.Whole(now)
	})
	if err != nil { // the node is stopping
		return reviewEvery
	}
	if whole { // the view is more recent than any census
		w.running = nil
	}

	wait = reviewEvery
	if !w.Forwards.AssignAddresses(w.updateHolders(allowLists, known.Records)) {
		wait = rebindEvery
	}
	w.updateReasons(allowLists, grants)
	if w.result != nil {
		return wait
	}
	answer(&w.included)

	holders := len(*w.holders.Load())
	if len(w.waiting) == 0 {
		if needed := len(w.verified) < holders || (w.outdated && !whole); !needed {
			return wait
		}
		if delay := w.schedule.delay(holders); delay > 0 {
			return min(wait, delay)
		}
	}
	w.beginCensus(ctx, allowLists, known.Records)
	return wait
}

// updateHolders returns the holders of each list.
func (w *memberWatch) updateHolders(allowLists []config.AllowList, known []admissions.Record) map[config.AllowList][]memberaddr.Holder {
	previous := *w.holders.Load()
	all := idSet{}
	byList := map[config.AllowList][]memberaddr.Holder{}
	for _, list := range allowLists {
		holders := w.holdersOf(list, known)
		for i, h := range holders {
			holders[i].Verified = w.verified[h.ID]
			holders[i].Running = h.Running || w.running[h.ID]
			all[h.ID] = true
			if !previous[h.ID] {
				w.schedule.resetBackoff()
			}
		}
		byList[list] = holders
	}
	w.holders.Store(&all)

	// A member that is allowed again must be verified again, because no census has considered its address meanwhile.
	maps.DeleteFunc(w.verified, func(id pki.ID, _ bool) bool { return !all[id] })
	return byList
}

// updateReasons marks the latest census as outdated if something has changed that can bring new holders.
func (w *memberWatch) updateReasons(allowLists []config.AllowList, grants *roles.Set) {
	old := w.reasons
	w.reasons = censusReasons{lists: allowLists, grants: grants, grantsHash: old.grantsHash, connected: len(w.Self.Order()) > 0}
	listsChanged := !slices.Equal(allowLists, old.lists)
	if listsChanged || grants != old.grants {
		w.reasons.grantsHash = hashGrants(grants, allowLists)
	}

	isClient := w.Self.Contact().Mode == pki.Client
	if isClient && time.Since(w.schedule.began) >= clientCensusEvery && w.inUse() {
		w.outdated = true
	}

	reconnected := w.reasons.connected && !old.connected
	if listsChanged || reconnected || w.reasons.grantsHash != old.grantsHash {
		w.outdated = true
		w.schedule.resetBackoff()
	}
}

// inUse reports whether a forward on members:PORT has connections, or has just had one.
func (w *memberWatch) inUse() bool {
	return slices.ContainsFunc(w.Forwards.Status(), func(f proxy.ForwardStatus) bool { return forMembers(f.Passage) && f.InUse != "" })
}

// beginCensus takes a census in the background.
func (w *memberWatch) beginCensus(ctx context.Context, allowLists []config.AllowList, known []admissions.Record) {
	w.outdated = false
	w.included = w.waiting
	w.waiting = nil
	w.schedule.begin()

	result := make(chan census, 1)
	w.result = result
	w.Loop.Go(func() { result <- w.takeCensus(ctx, allowLists, known) })
}

// endCensus applies the result of a census. The next review puts it into effect.
func (w *memberWatch) endCensus(c census) {
	w.result = nil
	w.running = c.running
	maps.Copy(w.verified, c.verified)
	if repeat := w.schedule.end(c.complete); repeat {
		w.outdated = true
	}
}
