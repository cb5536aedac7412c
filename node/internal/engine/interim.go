package engine

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/pki"
)

// A node's response waits for its slowest call, often until the end of its budget. If the node is short of CPU time or
// stops, that response is late. It therefore passes on the answers that it has while it waits.
const (
	// maxReports is how often a relay may do so for one query, at equal intervals. Each report is one more message.
	maxReports = 16
	// localReportInterval is the longest interval on the originating node, whose reports do not cross the network.
	localReportInterval = 100 * time.Millisecond
)

// reportTicks returns a channel that receives a value whenever answers should be reported, and a function that stops it.
// The channel is nil if the query has no interim results.
func (w *work) reportTicks() (ticks <-chan time.Time, stop func()) {
	// A lookup replaces its records until it ends.
	if w.report == nil || isLookup(w.req.Name) {
		return nil, func() {}
	}
	interval := max(w.req.Budget/maxReports, leastBudget)
	if w.local {
		interval = min(interval, localReportInterval)
	}
	ticker := time.NewTicker(interval)
	return ticker.C, ticker.Stop
}

// reportAnswers reports the final answers that it has not reported before, if there are any.
func (w *work) reportAnswers() {
	var answers []fanout.Answer
	for i, a := range w.answers.answers {
		if !w.reported[a.ID] && w.isFinal(a.ID, w.answers.ranks[i]) {
			w.reported[a.ID] = true
			answers = append(answers, a)
		}
	}
	if len(answers) > 0 {
		w.report(answers)
	}
}

// isFinal reports whether no answer of a higher rank can replace the one that is stored for a node. A report cannot be
// withdrawn, so a relayed answer waits for as long as the node itself may still answer.
func (w *work) isFinal(id pki.ID, rank uint64) bool {
	if rank != relayed {
		return rank == firsthand
	}
	mayBeAsked := w.sampling && slices.ContainsFunc(w.spare, func(p Peer) bool { return p.ID == id })
	return !w.calling[id] && !mayBeAsked
}

// unreported returns the answers that no report has included.
func (w *work) unreported() []fanout.Answer {
	if len(w.reported) == 0 {
		return w.answers.answers
	}
	return slices.DeleteFunc(slices.Clone(w.answers.answers), func(a fanout.Answer) bool { return w.reported[a.ID] })
}
