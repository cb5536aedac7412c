package engine

import (
	"context"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
)

// leavePatience is how long a relay waits for the news that a peer which it could not call has left.
const leavePatience = 250 * time.Millisecond

// miss records that the query has missed p, and whether p is excused. A relay decides that for its own peers, because
// the originating node may not know them. That node does not excuse a silent peer here, as it can wait for the failure
// detector instead.
func (w *work) miss(p Peer, why fanout.Reason) {
	lacksTags := slices.ContainsFunc(w.tags, func(tag string) bool { return !slices.Contains(p.Tags, tag) })
	silent := why == fanout.Late || why == fanout.Unreachable
	presumedGone := p.Standing && silent && !w.local

	m := p.member(why)
	m.Excused = lacksTags || presumedGone
	w.note(m)
	if why == fanout.Unreachable && !m.Excused {
		w.unreachable = append(w.unreachable, m)
	}
}

// excuseLeavers has a relay excuse the peers that it could not call because they had just left. It blocks briefly if
// there may be any.
func (w *work) excuseLeavers() {
	awaitLeave := w.engine.cfg.AwaitLeave
	if len(w.unreachable) == 0 || awaitLeave == nil || w.local || !w.req.All || isLookup(w.req.Name) {
		return
	}

	ctx, cancel := context.WithTimeout(w.ctx, min(leavePatience, time.Until(w.until)/2))
	defer cancel()
	for _, m := range w.unreachable {
		if !w.roster.reached(m.ID) && awaitLeave(ctx, m.ID) {
			m.Excused = true
			w.note(m)
		}
	}
}
