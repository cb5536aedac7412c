package inflight

import (
	"context"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/pki"
)

// Multiplex marks the call as a whole gRPC connection. It is not timed, and it counts as the first of
// the calls that it carries.
func (c *Call) Multiplex() {
	c.rule.tracker.mu.Lock()
	defer c.rule.tracker.mu.Unlock()
	c.timed, c.multiplexed = true, true
}

// cannotFailOver is the context of a call within a whole connection, which has only one provider.
var cannotFailOver = metadata.NewIncomingContext(context.Background(), metadata.Pairs(Last, "true"))

// Judge returns the present roles of a route's caller, and why the rule refuses it, or nil. It
// blocks while the node catches up.
func (c *Call) Judge() (pki.Roles, *status.Status) {
	c.rule.tracker.mu.Lock()
	defer c.rule.tracker.mu.Unlock()
	return c.rule.authorize(cannotFailOver, pki.Member{ID: c.peer, Chain: c.chain}, true)
}

// Observe counts a header block within a whole connection: whether it begins a call, and its status.
func (c *Call) Observe(begins bool, code codes.Code) {
	t := c.rule.tracker
	t.mu.Lock()
	defer t.mu.Unlock()
	if begins && c.used { // Begin has counted the first call
		c.rule.stats.Calls++
	}
	c.used = c.used || begins
	c.rule.stats.fail(code)
	if c.conn.kind == Local {
		t.lastUsed = time.Now()
	}
}
