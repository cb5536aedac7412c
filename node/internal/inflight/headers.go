package inflight

import (
	"sync"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// refusalsEvery is for how long refused claims are collected into one report, because they come by the hundred.
const refusalsEvery = time.Second

// ErrHeaderMemory ends a request whose headers or trailers do not fit into the budget.
var ErrHeaderMemory = status.Error(codes.ResourceExhausted,
	"g2g has too little memory left for headers of this size; try again, or raise proxy.memory")

// A HeaderClaim is the part of the budget that the large headers of one message, call or connection take. It is safe for
// concurrent use.
//
// Headers need a claim because the rest of the tracker cannot limit them. They must arrive whole, so no window slows them
// down, and they can fill the heap between two memory checks. Headers of an ordinary size claim nothing, so that large ones
// cannot crowd them out.
type HeaderClaim struct {
	tracker *Tracker

	mu       sync.Mutex
	size     int64
	released bool
}

// NewHeaderClaim returns an empty claim, which the caller must release.
func (t *Tracker) NewHeaderClaim() *HeaderClaim { return &HeaderClaim{tracker: t} }

// NewHeaderClaim is [Tracker.NewHeaderClaim] of the call's tracker.
func (c *Call) NewHeaderClaim() *HeaderClaim { return c.rule.tracker.NewHeaderClaim() }

// Resize sets the claim to n bytes. If it cannot grow that far, Resize leaves it unchanged, reports an overload, and
// returns [ErrHeaderMemory], with which the caller must end its request.
func (c *HeaderClaim) Resize(n int) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.released || c.size == int64(n) {
		return nil
	}

	if !c.tracker.config.Budget.ResizeHeaders(c.size, int64(n)) {
		c.tracker.reportRefusal()
		return ErrHeaderMemory
	}
	c.size = int64(n)
	return nil
}

// Release returns the claim to the budget. A later Resize does nothing, because a reader can outlive its call.
func (c *HeaderClaim) Release() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.size > 0 {
		c.tracker.config.Budget.ResizeHeaders(c.size, 0)
	}
	c.size = 0
	c.released = true
}

// reportRefusal counts a refused claim as an ended call in the next report.
func (t *Tracker) reportRefusal() {
	if t.refusals.Add(1) == 1 {
		time.AfterFunc(refusalsEvery, func() { t.config.Shed(int(t.refusals.Swap(0)), 0) })
	}
}
