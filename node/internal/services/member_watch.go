package services

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

// This file supplies the forwards on members:PORT with their holders. The node's record of admissions has the members that it
// has seen, and a census adds the others. The node takes one only for a reason, so that an idle forward sends nothing:
//
//   - A holder is not verified, because an older member that this node has never seen may have its address.
//   - A server that the last census could not ask has returned, and may know of such a member.
//   - The network is larger than the view, and a list or a grant has changed.
//   - The network is larger than the view, and a client-mode node has used the forward since its last census, some time ago.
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
	latest   census
	reasons  censusReasons
	outdated bool // there may be members that the latest census has not found
	schedule censusSchedule

	result   chan census     // nil unless a census is running
	waiting  []chan struct{} // the requests for the next census
	included []chan struct{} // those for the latest one
}

// censusReasons holds the state whose change can outdate a census.
type censusReasons struct {
	lists      proxy.MemberLists
	grants     *records.GrantSet
	grantsHash uint64
	peers      idSet // in the query order
}

func newMemberWatch(s *Services) *memberWatch {
	w := &memberWatch{
		Services: s, wake: make(chan struct{}, 1), requests: make(chan chan struct{}), verified: idSet{}, schedule: newCensusSchedule(),
	}
	w.holders.Store(new(idSet))
	return w
}

// ForwardsChanged wakes [Services.WatchMembers]. It does not block.
func (s *Services) ForwardsChanged() { base.TrySend(s.members.wake, struct{}{}) }

// NoteMember records the verified chain of a member that has called this node or taken a census, if that member is a holder
// that the node does not know. It does not block.
func (s *Services) NoteMember(chain pki.Chain) {
	isKnown := (*s.members.holders.Load())[chain.Subject().ID()]
	accepts := func(list allow.List) bool { return s.accepts(list, chain) }
	if isKnown || !slices.ContainsFunc(slices.Collect(maps.Values(s.Forwards.MemberLists())), accepts) {
		return
	}
	s.Loop.Offer(func(now time.Time, m *gossip.Machine) {
		m.RecordAdmissions(now, []records.Admission{{Chain: chain, Seen: now.UnixMilli()}})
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
func (w *memberWatch) review(ctx context.Context, allowLists proxy.MemberLists) (wait time.Duration) {
	var known records.AdmissionLog
	var grants *records.GrantSet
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
		w.latest.running = nil
	}

	wait = reviewEvery
	if !w.Forwards.AssignAddresses(w.updateHolders(allowLists, known.Records)) {
		wait = rebindEvery
	}
	if w.updateReasons(allowLists, grants, whole) {
		w.outdated = true
		w.schedule.resetBackoff()
	}
	if w.result != nil {
		return wait
	}

	// A census does not verify the holders that it has just found, so an operator waits for one more.
	holders := len(*w.holders.Load())
	if foundMore := w.latest.decided && len(w.verified) < holders; foundMore {
		w.waiting = append(w.waiting, w.included...)
		w.included = nil
	}
	answer(&w.included)

	if len(w.waiting) == 0 {
		if needed := len(w.verified) < holders || w.outdated; !needed {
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
func (w *memberWatch) updateHolders(allowLists proxy.MemberLists, known []records.Admission) map[config.AllowList]sockets.Holders {
	previous := *w.holders.Load()
	all := idSet{}
	byList := map[config.AllowList]sockets.Holders{}
	for list, parsed := range allowLists {
		holders := w.holdersOf(parsed, known)
		for id, h := range holders {
			h.Verified = w.verified[id]
			h.Running = h.Running || w.latest.running[id]
			holders[id] = h
			all[id] = true
			if !previous[id] {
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

// updateReasons reports whether something has changed that outdates the latest census.
func (w *memberWatch) updateReasons(allowLists proxy.MemberLists, grants *records.GrantSet, whole bool) bool {
	old := w.reasons
	w.reasons = censusReasons{lists: allowLists, grants: grants, grantsHash: old.grantsHash, peers: idSet{}}
	listsChanged := !maps.EqualFunc(allowLists, old.lists, func(_, _ allow.List) bool { return true }) // the keys decide
	if listsChanged || grants != old.grants {
		w.reasons.grantsHash = hashGrants(grants, allowLists)
	}

	unaskedReturned := false
	for _, p := range w.Self.Order() {
		w.reasons.peers[p.ID] = true
		existedThen := w.Self.ChainOf(p.ID).IssuedAt() <= w.schedule.began.Unix()
		unaskedReturned = unaskedReturned || (existedThen && !old.peers[p.ID] && !w.latest.asked[p.ID])
	}
	reconnected := len(old.peers) == 0 && len(w.reasons.peers) > 0
	if whole { // new holders then appear in the view
		return reconnected || unaskedReturned
	}

	// In a large network, many nodes report each member, so the return of one server does not matter.
	isClient := w.Self.MemberRecord().Mode == pki.Client
	clientIsDue := isClient && time.Since(w.schedule.began) >= clientCensusEvery && w.Forwards.MembersUsedSince(w.schedule.began)
	return reconnected || listsChanged || w.reasons.grantsHash != old.grantsHash || clientIsDue
}

// beginCensus takes a census in the background.
func (w *memberWatch) beginCensus(ctx context.Context, allowLists proxy.MemberLists, known []records.Admission) {
	w.outdated = false
	w.included = w.waiting
	w.waiting = nil
	w.schedule.begin()

	checked := w.holdersToCheck()
	result := make(chan census, 1)
	w.result = result
	w.Loop.Go(func() { result <- w.takeCensus(ctx, allowLists, known, checked) })
}

// holdersToCheck returns as many holders as one census can check, beginning with those that are not verified.
func (w *memberWatch) holdersToCheck() []pki.ID {
	var unverified, verified []pki.ID
	for id := range *w.holders.Load() {
		if w.verified[id] {
			verified = append(verified, id)
		} else {
			unverified = append(unverified, id)
		}
	}
	all := slices.Concat(unverified, verified)
	return all[:min(len(all), wire.MaxRivalsOf)]
}

// endCensus applies the result of a census. The next review puts it into effect.
func (w *memberWatch) endCensus(c census) {
	w.result = nil
	w.latest = c
	maps.Copy(w.verified, c.verified)
	if repeat := w.schedule.end(c); repeat {
		w.outdated = true
	}
}
