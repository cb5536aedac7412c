package inflight

import (
	"testing"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/pki"
)

// Only the first call on a connection is logged, which AllocsPerRun makes as its warm-up. Later ones do not allocate.
func TestAuditOfAKnownCallerDoesNotAllocate(t *testing.T) {
	tracker := NewTracker(Config{})
	call := &Call{rule: tracker.NewRule(Server, "a.B", allow.Of(config.Allow("*"))), conn: tracker.Open(Member, func() {})}
	call.Roles, _ = pki.NewRoles("web")
	if n := testing.AllocsPerRun(100, func() { call.Audit(t.Context()) }); n != 0 {
		t.Errorf("got %v allocations per call, want 0", n)
	}
}
