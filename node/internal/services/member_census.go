package services

import (
	"context"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/pki"
)

const (
	// After a burst of censusBurst, the node takes one census per censusSpacing.
	censusBurst, censusSpacing = 16, 2 * time.Second

	// The nodes learn of a change together, so each delays its census by up to this much per holder.
	censusSpread = 4 * time.Millisecond

	// While a holder is not verified, the pause between censuses doubles from firstCensusPause to lastCensusPause.
	firstCensusPause, lastCensusPause = 250 * time.Millisecond, time.Minute

	// Any other census that has missed members is repeated once, when those have recovered or been declared dead.
	incompletePause = 10 * time.Second
)

// A census is what the admissions of the whole network say about the holders of member addresses.
type census struct {
	verified idSet // the holders whose addresses it has checked
	running  idSet // likewise holders
	asked    idSet // the members that were running, and were not missed

	decided  bool // it has verified every holder that it has checked
	complete bool // it has missed no member
}

// takeCensus collects the admissions of the whole network, and records those that have the address of a holder. That includes
// members without a role, so that a collision is known as soon as a grant causes it. It can verify only the holders in
// checked, whose rivals it asks for.
func (s *Services) takeCensus(ctx context.Context, allowLists proxy.MemberLists, known []records.Admission, checked []pki.ID) census {
	if s.Self.AwaitRecords(ctx, true) != nil { // a node that has just started first needs its peers
		return census{}
	}
	found := s.Census(ctx, checked)
	all := slices.Concat(known, found.Records)

	holders := sockets.Holders{}
	addresses := map[netip.Addr]bool{}
	for _, list := range allowLists {
		maps.Copy(holders, s.holdersOf(list, known)) // a listed ID can turn out to have expired, which the node must record too
		maps.Copy(holders, s.holdersOf(list, all))
	}
	for _, h := range holders {
		addresses[sockets.MemberAddress(h.ID)] = true
	}

	relevant := lists.Filter(found.Records, func(r records.Admission) bool {
		id := r.Chain.Subject().ID()
		return id != s.Self.ID() && addresses[sockets.MemberAddress(id)]
	})
	if s.Loop.Do(ctx, func(now time.Time, m *gossip.Machine) { m.RecordAdmissions(now, relevant) }) != nil {
		return census{}
	}
	return summarize(found, all, holders, checked)
}

// summarize returns the outcome of a census. Records holds those that the node knew, and those that it has found.
//
// A few members that do not answer make a census incomplete, but leave the holders verified, because several nodes report
// each absent member. In a large network, there is nearly always one.
func summarize(found lookup.Admissions, records []records.Admission, holders sockets.Holders, checked []pki.ID) census {
	c := census{verified: idSet{}, running: idSet{}, asked: idSet{}, decided: true}
	c.complete = found.Gap == "" && len(found.Missed) == 0
	recorded := idSet{}
	for _, r := range records {
		id := r.Chain.Subject().ID()
		recorded[id] = true
		c.asked[id] = c.asked[id] || r.Running
	}

	// A node of release 0.8 does not report a member that seems to be running, so one that has just died can be missing.
	unrecorded := map[netip.Addr]pki.ID{}
	for _, m := range found.Missed {
		delete(c.asked, m.ID)
		if !recorded[m.ID] {
			unrecorded[sockets.MemberAddress(m.ID)] = m.ID
		}
	}

	askedOthers := found.Reached > 1
	for _, id := range checked {
		rival, hasRival := unrecorded[sockets.MemberAddress(id)]
		inDoubt := hasRival && rival != id

		// The first server of a cluster has nobody to ask, and needs its own address.
		if (askedOthers || holders[id].Self) && !inDoubt {
			c.verified[id] = true
		} else {
			c.decided = false
		}
	}
	for id, h := range holders {
		c.running[id] = h.Running
	}
	return c
}

// A censusSchedule spaces the censuses that the node takes by itself.
type censusSchedule struct {
	limiter *rate.Limiter
	pause   time.Duration // after an incomplete census; zero if there is no backoff
	next    time.Time     // zero until delay has chosen it
	began   time.Time     // the latest census
}

func newCensusSchedule() censusSchedule {
	return censusSchedule{limiter: rate.NewLimiter(rate.Every(censusSpacing), censusBurst)}
}

// delay returns the time until the next census may begin.
func (c *censusSchedule) delay(holders int) time.Duration {
	if c.next.IsZero() {
		spread := rand.N(time.Duration(holders+1) * censusSpread)
		c.next = time.Now().Add(max(c.pause, c.limiter.Reserve().Delay()) + spread)
	}
	return time.Until(c.next)
}

// resetBackoff ends the pause after an incomplete census, because there is a new reason for one.
func (c *censusSchedule) resetBackoff() {
	if c.pause > 0 {
		c.pause = 0
		c.next = time.Time{}
	}
}

// begin records the start of a census.
func (c *censusSchedule) begin() {
	c.next = time.Time{}
	c.began = time.Now()
}

// end records the outcome of a census, and reports whether to repeat it.
func (c *censusSchedule) end(outcome census) (repeat bool) {
	switch {
	case !outcome.decided:
		c.pause = min(max(firstCensusPause, 2*c.pause), lastCensusPause)
	case !outcome.complete && c.pause != incompletePause:
		c.pause = incompletePause
	default:
		c.pause = 0
	}
	return c.pause > 0
}
