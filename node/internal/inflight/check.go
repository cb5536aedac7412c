package inflight

import (
	"context"

	"github.com/g2g-net/g2g/pki"
)

// CheckMethod is the method with which a member tests its path to a gRPC service. No application
// has this method, because the names of protobuf methods cannot contain dots.
const CheckMethod = "g2g.Check"

// Check returns the error with which [Rule.Begin] would deny a member or report draining, or nil. It counts nothing.
func (r *Rule) Check(ctx context.Context, from pki.Member) error {
	r.tracker.mu.Lock()
	defer r.tracker.mu.Unlock()
	_, why := r.authorize(ctx, nil, from, false)
	if why == nil && r.draining {
		return r.errDraining()
	}
	return why.Err()
}

// Refused counts a call of a forward that failed because the provider's allow list denied it.
func (r *Rule) Refused() {
	r.tracker.mu.Lock()
	defer r.tracker.mu.Unlock()
	r.stats.Refused++
}
