package proxy

import (
	"testing"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/call/attempt"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/proto/health"
)

// A call that finds no connection disproves an earlier test that passed over the open one.
func TestFailedCallEndsOpenWorks(t *testing.T) {
	network := &roundRobin{peers: []fakePeer{{id: first}}}
	f := NewForwards(ForwardsConfig{Network: network, Calls: inflight.NewTracker(inflight.Config{})})
	up := newUpstream(f.config, config.Passage{Service: "a.B"}, nil)
	defer up.close()
	up.failure.Store(&[]health.Check{{Cause: health.CauseUnreachable, Provider: first.String(), OpenWorks: true}})
	up.noteCall(new(attempt.Attempt), status.Error(codes.Unavailable, "no connection"))
	if got := (*up.failure.Load())[0]; got.OpenWorks || got.Cause != health.CauseUnreachable {
		t.Errorf("got %+v, want a plain failure", got)
	}
}
