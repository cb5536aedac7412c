package lookup

import (
	"context"
	"fmt"
	"math/rand/v2"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/view"
)

const (
	confirmTime = 1200 * time.Millisecond // longer than the timeout of a first probe
	confirmPoll = 10 * time.Millisecond

	// confirmRenew is the interval at which a member's pin is renewed while its probe is in flight. A steady stream
	// of lookups would otherwise displace every member that is down before its probe has timed out.
	confirmRenew = confirmTime / 4

	// confirmTries is how often a member is pinned and probed if other lookups keep displacing it.
	confirmTries = 3
)

// errDisplaced means that a match lost its pin or its slot in the view before it was seen to respond. That says nothing
// about the member, so this error is never cached.
var errDisplaced = fmt.Errorf("%w; try again", ErrBusy)

// confirm pins the members, waits for their probes, and returns the current records of those that respond. Views can
// list a member for minutes after it has stopped, changed its name or withdrawn a service.
//
// While none responds, it tries the displaced members again. If any remain, it returns errDisplaced with the records.
func (f *Finder) confirm(ctx context.Context, members []*view.MemberRecord) ([]*view.MemberRecord, error) {
	for try := 1; ; try++ {
		result, err := f.probe(ctx, members)
		if err != nil || len(result.displaced) == 0 {
			return result.live, err
		}
		if len(result.live) > 0 || try == confirmTries {
			return result.live, errDisplaced
		}

		// The pause is random, because lookups that retry together displace each other again.
		if !sleep(ctx, rand.N(retryPause<<try)) {
			return nil, ctx.Err()
		}
		members = result.displaced
	}
}

// A probeResult is the state of the probes of some members.
type probeResult struct {
	live      []*view.MemberRecord // current records of those that respond
	displaced []*view.MemberRecord // have not responded, and are no longer pinned
	waiting   []*view.MemberRecord // are pinned, with a probe in flight
}

// probe pins the members, and waits until one responds, no probe is in flight, or confirmTime has passed.
func (f *Finder) probe(ctx context.Context, members []*view.MemberRecord) (probeResult, error) {
	if len(members) == 0 {
		return probeResult{}, nil
	}

	began := time.Now()
	renewed := began
	var pinned []*view.MemberRecord
	var result probeResult
	err := f.loop(ctx, func(now time.Time, m *gossip.Machine) {
		pinned = f.pinAll(now, m, members)
		result = checkProbes(now, m, pinned)
	})

	for err == nil && result.pending() && time.Since(began) < confirmTime {
		if !sleep(ctx, confirmPoll) {
			return probeResult{}, ctx.Err()
		}

		renew := time.Since(renewed) >= confirmRenew && time.Since(began) < confirmTime
		if renew {
			renewed = time.Now()
		}
		err = f.loop(ctx, func(now time.Time, m *gossip.Machine) {
			result = checkProbes(now, m, pinned)
			if renew {
				f.inUse.renew(now, m, result.waiting)
			}
		})
	}
	if err != nil {
		return probeResult{}, err
	}
	return result, nil
}

// pending reports whether no member has responded, but one still may.
func (r probeResult) pending() bool { return len(r.live) == 0 && len(r.waiting) > 0 }

// pinAll pins the members, and returns those that the machine accepted or that respond anyway. It refuses outdated and
// revoked records, which must not be mistaken for displaced ones. It must run on the event loop.
func (f *Finder) pinAll(now time.Time, m *gossip.Machine, members []*view.MemberRecord) (pinned []*view.MemberRecord) {
	for _, c := range members {
		f.inUse.pin(now, m, c)
		if isPinned(m, c) || m.Responsive(now, c.ID) {
			pinned = append(pinned, c)
		}
	}
	return pinned
}

// checkProbes classifies members that were pinned, and omits those whose probes failed. It must run on the event loop.
func checkProbes(now time.Time, m *gossip.Machine, members []*view.MemberRecord) (r probeResult) {
	for _, c := range members {
		switch {
		case m.Responsive(now, c.ID):
			r.live = append(r.live, m.Held(c.ID).MemberRecord)
		case !isPinned(m, c):
			r.displaced = append(r.displaced, c)
		case m.Probing(c.ID):
			r.waiting = append(r.waiting, c)
		}
	}
	return r
}

// isPinned reports whether the view holds the member and keeps it. It must run on the event loop.
func isPinned(m *gossip.Machine, c *view.MemberRecord) bool {
	e := m.Held(c.ID)
	return e != nil && e.Pinned
}
