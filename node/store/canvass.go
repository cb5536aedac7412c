package store

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/g2g-net/g2g/node/transfers"
	"github.com/g2g-net/g2g/pki"
)

const (
	// searchDepth is how many of a range's best members are asked for one of its samples.
	searchDepth = 8
	// maxCanvassed is how many members are asked at once.
	maxCanvassed = 16
)

// A Courier carries offers to other members. It must be safe for concurrent use.
type Courier interface {
	// BatchSize returns how many bytes the next offer should have at most.
	BatchSize() int
	// Send returns a member's answer to an offer. An error that wraps transfers.ErrNotReplicating excuses the member.
	Send(ctx context.Context, to pki.ID, o transfers.Offer) (transfers.Receipt, error)
}

// A canvass asks several members about samples, in the order of their scores. It identifies samples by their key prefixes.
type canvass struct {
	courier Courier
	members []pki.ID
	leaving bool
	ranked  map[uint64][]pki.ID // a cache: the best members of each range

	mu       sync.Mutex
	receipts map[pki.ID]transfers.Receipt // the latest of each member
	failures map[pki.ID]error             // these members are not asked again
}

func newCanvass(courier Courier, members []pki.ID) *canvass {
	return &canvass{
		courier: courier, members: members,
		ranked: map[uint64][]pki.ID{}, receipts: map[pki.ID]transfers.Receipt{}, failures: map[pki.ID]error{},
	}
}

// best returns the member that has a given rank in a sample's range, or the zero ID. The rank is below searchDepth.
func (c *canvass) best(prefix uint64, rank int) pki.ID {
	keyRange := rangeOf(prefix)
	ranked, ok := c.ranked[keyRange]
	if !ok {
		ranked = slices.SortedFunc(slices.Values(c.members), func(a, b pki.ID) int {
			return cmp.Compare(score(b, keyRange), score(a, keyRange))
		})
		ranked = slices.Clone(ranked[:min(len(ranked), searchDepth)])
		c.ranked[keyRange] = ranked
	}
	if rank >= len(ranked) {
		return pki.ID{}
	}
	return ranked[rank]
}

// exclude removes the members that match from the canvass, so that others move up in rank.
func (c *canvass) exclude(matches func(pki.ID) bool) {
	remaining := slices.DeleteFunc(slices.Clone(c.members), matches)
	if len(remaining) < len(c.members) {
		c.members = remaining
		clear(c.ranked)
	}
}

func (c *canvass) failed(member pki.ID) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.failures[member] != nil
}

func (c *canvass) receipt(member pki.ID) transfers.Receipt {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.receipts[member]
}

// A visit deals with some samples or ranges at one member, and returns those that remain pending.
type visit func(member pki.ID, pending []uint64) (remaining []uint64)

// round assigns each pending value to a member, or to none with the zero ID. It visits the members concurrently, and
// returns the values that remain pending.
func (c *canvass) round(pending []uint64, assign func(uint64) pki.ID, visit visit) []uint64 {
	assigned := map[pki.ID][]uint64{}
	for _, value := range pending {
		member := assign(value)
		assigned[member] = append(assigned[member], value)
	}
	return c.visitAll(assigned, visit)
}

func (c *canvass) visitAll(assigned map[pki.ID][]uint64, visit visit) []uint64 {
	members := slices.SortedFunc(maps.Keys(assigned), pki.ID.Compare)
	remaining := make([][]uint64, len(members))
	slots := make(chan struct{}, maxCanvassed)
	var visits sync.WaitGroup
	for i, member := range members {
		remaining[i] = assigned[member]
		if member.IsZero() {
			continue
		}
		slots <- struct{}{}
		visits.Go(func() {
			defer func() { <-slots }()
			remaining[i] = visit(member, assigned[member])
		})
	}
	visits.Wait()
	return slices.Concat(remaining...)
}

// send makes an offer to a member, unless an earlier one has failed. It reports whether the member has answered.
func (c *canvass) send(ctx context.Context, to pki.ID, o transfers.Offer) (r transfers.Receipt, ok bool) {
	if c.failed(to) {
		return transfers.Receipt{}, false
	}
	o.Leaving = c.leaving
	r, err := c.courier.Send(ctx, to, o)
	if asked := len(o.Ranges) + len(o.Samples); err == nil && len(r.Held) != asked {
		err = fmt.Errorf("got %d answers to %d questions: %w", len(r.Held), asked, ErrItems)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if err != nil {
		c.failures[to] = err
		return transfers.Receipt{}, false
	}
	c.receipts[to] = r
	return r, true
}

// aboutRanges and aboutSamples make the two kinds of questions.
func aboutRanges(names []uint64) transfers.Offer     { return transfers.Offer{Ranges: names} }
func aboutSamples(prefixes []uint64) transfers.Offer { return transfers.Offer{Samples: prefixes} }

// ask splits ranges or samples into those that a member holds and the rest. It sends at least one offer.
func (c *canvass) ask(ctx context.Context, member pki.ID, values []uint64, about func([]uint64) transfers.Offer) (held, rest []uint64) {
	for {
		batch := values[:min(len(values), c.courier.BatchSize()/8)]
		r, ok := c.send(ctx, member, about(batch))
		if !ok {
			return held, append(rest, values...)
		}
		for i, value := range batch {
			if r.Held[i] {
				held = append(held, value)
			} else {
				rest = append(rest, value)
			}
		}

		values = values[len(batch):]
		if len(values) == 0 {
			return held, rest
		}
	}
}
