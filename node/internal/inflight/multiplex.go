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
	return c.rule.authorize(cannotFailOver, c.conn, pki.Member{ID: c.peer, Chain: c.chain}, true)
}

// An Event is a header block within a whole connection. One block can both begin and end a call.
type Event struct {
	Begins, Ends bool
	Code         codes.Code // of a call that ends
	Refused      bool       // the route has ended the call in place of the backend
}

// Observe is like [Call.Record] for a header block that ends a call only if its status is not OK.
func (c *Call) Observe(begins bool, code codes.Code) {
	c.Record(Event{Begins: begins, Ends: code != codes.OK, Code: code})
}

// Record counts and logs what happens to the calls within a whole connection. Their methods and durations are unknown.
func (c *Call) Record(e Event) {
	r, t := c.rule, c.rule.tracker
	code := KnownCode(e.Code)
	t.mu.Lock()
	if e.Begins && c.used { // Begin has counted the first call
		r.stats.Calls++
	}
	c.used = c.used || e.Begins
	if e.Ends {
		r.count(time.Now(), OtherMethods, code, false)
	}
	if c.conn.kind == Local {
		t.lastUsed = time.Now()
	}
	peer := c.lastPeer
	t.mu.Unlock()

	by := ByBackend
	if r.side == Client {
		by = ByProvider
	} else if e.Refused {
		by = ByRoute
	}
	r.logFailure(Failure{Service: r.service, Method: OtherMethods, Peer: peer, Code: code, By: by})
}
