package replication

import (
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/transfers"
)

// progress describes the current sync, which lasts until the peers have no new data.
type progress struct {
	began     time.Time // zero if there is none
	latest    time.Time // when new data last arrived
	items     int       // the number of new items so far
	announced bool      // its start was reported, so its end is too

	count  int  // of the stored samples, when it was last read
	shrank bool // the last change of count was a decrease
}

// recordProgress counts new items, and emits an event if they start a sync.
func (f *fetcher) recordProgress(now time.Time, fresh int, candidates []transfers.Candidate) {
	if fresh == 0 {
		return
	}
	if f.began.IsZero() {
		f.began, f.items = now, 0
		sum := 0.0
		for _, c := range candidates {
			sum += c.Divergence
		}
		f.announced = f.report(now, gossip.Event{Kind: gossip.KindDiffering, Severity: gossip.Info, Detail: fmt.Sprintf(
			"fetching missing data from peers (mean divergence %.3f)", sum/float64(max(1, len(candidates))))})
	}
	f.items, f.latest = f.items+fresh, now
}

// checkQuiet ends the current sync if nothing new has arrived for a while, and no candidate has more to offer.
// Silence alone proves nothing, because a peer that is busy, slow or limited by a data.rate waits for its turn.
func (f *fetcher) checkQuiet(now time.Time, candidates []transfers.Candidate) {
	quiet := !f.began.IsZero() && now.Sub(f.latest) >= quietPeriod
	if !quiet || slices.ContainsFunc(candidates, f.chooser.Pending) {
		return
	}
	if f.announced {
		detail := fmt.Sprintf("fetched %d items in %s; peers have no new data",
			f.items, max(f.latest.Sub(f.began), time.Second).Round(time.Second))
		if f.Dir.Samples().Usage().Partial {
			detail += fmt.Sprintf(" that fits: this node is at its capacity of %d samples", f.Dir.Samples().Capacity())
		}
		f.Events.Emit(gossip.Event{Kind: gossip.KindAlike, Severity: gossip.Info, Detail: detail})
	}
	f.began = time.Time{}
}

// expect records how many samples the current sync should end with, which is the highest count among the
// candidates. It records 0 if no sync of samples is in progress.
func (f *fetcher) expect(source dataSource, candidates []transfers.Candidate) {
	var most uint64
	if _, isSamples := source.(sampleSource); isSamples && !f.began.IsZero() {
		most = f.highestCount(candidates)
	}
	f.expected.Store(min(most, uint64(f.Dir.Samples().Capacity()))) //nolint:gosec // positive
}

// highestCount returns the most samples that a candidate has, without the counts that may be from before a deletion.
func (f *fetcher) highestCount(candidates []transfers.Candidate) (most uint64) {
	stat, err := f.Dir.Samples().Stat()
	if err != nil {
		return 0 // the heartbeat reports the error
	}
	if stat.Count != f.count {
		f.shrank = stat.Count < f.count
		f.count = stat.Count
	}
	if f.shrank {
		return 0 // the peers with more samples have not heard of the deletion yet
	}
	for _, c := range candidates {
		sameData := c.Hash != 0 && c.Hash == stat.Hash
		if !sameData {
			most = max(most, c.Count)
		}
	}
	return most
}
