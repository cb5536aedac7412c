package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/pki"
)

const (
	// searchDepth is how many of a range's best members are asked for one of its samples.
	searchDepth = 8
	// maxFanOut is how many members are asked at once.
	maxFanOut = 16
)

// errInterrupted stands for the error of an offer whose caller has stopped waiting, which says nothing about the member.
var errInterrupted = errors.New("the offer was interrupted")

// A Sender carries offers to other members. It must be safe for concurrent use.
type Sender interface {
	// BatchSize returns how many bytes the next offer should have at most.
	BatchSize() int
	// Send returns a member's answer to an offer. An error that wraps transfers.ErrNotReplicating excuses the member.
	Send(ctx context.Context, to pki.ID, o transfers.Offer) (transfers.Receipt, error)
}

// A fanOut asks several members about samples, in the order of their scores. It identifies samples by their key prefixes.
type fanOut struct {
	sender  Sender
	members []pki.ID
	leaving bool
	ranked  map[uint64][]pki.ID // a cache: the best members of each range

	mu       sync.Mutex
	receipts map[pki.ID]transfers.Receipt // the latest of each member
	failures map[pki.ID]error             // these members are not asked again
}

func newFanOut(sender Sender, members []pki.ID) *fanOut {
	return &fanOut{
		sender: sender, members: members,
		ranked: map[uint64][]pki.ID{}, receipts: map[pki.ID]transfers.Receipt{}, failures: map[pki.ID]error{},
	}
}

// best returns the member that has a given rank in a sample's range, or the zero ID if that is not among the best.
func (f *fanOut) best(prefix uint64, rank int) pki.ID {
	keyRange := rangeOf(prefix)
	ranked, ok := f.ranked[keyRange]
	if !ok {
		ranked = slices.SortedFunc(slices.Values(f.members), func(a, b pki.ID) int {
			return cmp.Compare(score(b, keyRange), score(a, keyRange))
		})
		ranked = slices.Clone(ranked[:min(len(ranked), searchDepth)])
		f.ranked[keyRange] = ranked
	}
	if rank >= len(ranked) {
		return pki.ID{}
	}
	return ranked[rank]
}

// exclude removes the members that match, so that others move up in rank.
func (f *fanOut) exclude(matches func(pki.ID) bool) {
	f.setMembers(slices.DeleteFunc(slices.Clone(f.members), matches))
}

func (f *fanOut) setMembers(members []pki.ID) {
	if !slices.Equal(members, f.members) {
		f.members = members
		clear(f.ranked)
	}
}

func (f *fanOut) failure(member pki.ID) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.failures[member]
}

func (f *fanOut) failed(member pki.ID) bool { return f.failure(member) != nil }

// answered reports whether a member has answered every offer so far, and at least one.
func (f *fanOut) answered(member pki.ID) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	_, ok := f.receipts[member]
	return ok && f.failures[member] == nil
}

func (f *fanOut) receipt(member pki.ID) transfers.Receipt {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.receipts[member]
}

// A visit deals with some samples or ranges at one member, and returns those that remain pending.
type visit func(member pki.ID, pending []uint64) (remaining []uint64)

// round assigns each pending value to a member, or to none with the zero ID. It visits the members concurrently, and
// returns the values that remain pending.
func (f *fanOut) round(pending []uint64, assign func(uint64) pki.ID, visit visit) []uint64 {
	assigned := map[pki.ID][]uint64{}
	for _, value := range pending {
		member := assign(value)
		assigned[member] = append(assigned[member], value)
	}
	return f.visitAll(assigned, visit)
}

// visitAll is round for values that are already assigned.
func (f *fanOut) visitAll(assigned map[pki.ID][]uint64, visit visit) []uint64 {
	members := slices.SortedFunc(maps.Keys(assigned), pki.ID.Compare)
	remaining := make([][]uint64, len(members))
	visitEach(members, func(member pki.ID) {
		i := slices.Index(members, member)
		remaining[i] = assigned[member]
		if !member.IsZero() {
			remaining[i] = visit(member, assigned[member])
		}
	})
	return slices.Concat(remaining...)
}

// visitEach calls visit for up to maxFanOut members at once, and waits for all calls.
func visitEach(members []pki.ID, visit func(member pki.ID)) {
	slots := make(chan struct{}, maxFanOut)
	var visits sync.WaitGroup
	for _, member := range members {
		slots <- struct{}{}
		visits.Go(func() {
			defer func() { <-slots }()
			visit(member)
		})
	}
	visits.Wait()
}

// send makes an offer to a member, unless an earlier one has failed. It reports whether the member has answered.
func (f *fanOut) send(ctx context.Context, to pki.ID, o transfers.Offer) (r transfers.Receipt, ok bool) {
	if f.failed(to) {
		return transfers.Receipt{}, false
	}
	o.Leaving = f.leaving
	r, err := f.sender.Send(ctx, to, o)
	if asked := len(o.Ranges) + len(o.Samples); err == nil && len(r.Held) != asked {
		err = fmt.Errorf("got %d answers to %d questions: %w", len(r.Held), asked, ErrItems)
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	if err != nil && ctx.Err() != nil {
		err = errInterrupted
	}
	if err != nil {
		f.failures[to] = err
		return transfers.Receipt{}, false
	}
	f.receipts[to] = r
	return r, true
}

// aboutRanges and aboutSamples make the two kinds of questions.
func aboutRanges(names []uint64) transfers.Offer     { return transfers.Offer{Ranges: names} }
func aboutSamples(prefixes []uint64) transfers.Offer { return transfers.Offer{Samples: prefixes} }

// ask splits ranges or samples into those that a member holds and the rest.
func (f *fanOut) ask(ctx context.Context, member pki.ID, values []uint64, about func([]uint64) transfers.Offer) (held, rest []uint64) {
	for len(values) > 0 {
		batch := values[:min(len(values), f.sender.BatchSize()/8)]
		r, ok := f.send(ctx, member, about(batch))
		if !ok {
			break
		}

		for i, value := range batch {
			if r.Held[i] {
				held = append(held, value)
			} else {
				rest = append(rest, value)
			}
		}
		values = values[len(batch):]
	}
	return held, append(rest, values...)
}
