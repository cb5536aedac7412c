package health

import (
	"testing"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// In an idle network, peers that fail together have heartbeats of very different ages. They are still one loss, because
// each has been silent for 8 s once its gossip delay is subtracted.
func TestLossIgnoresGossipDelay(t *testing.T) {
	var s adminpb.Snapshot
	for _, delay := range []int64{0, 20_000, 40_000} {
		s.Peers = append(s.Peers, &adminpb.Peer{State: "dead", Reason: "silent", AgeMs: 8000 + delay, DelayMs: delay})
	}
	if l := LossOf(&s); len(l.Peers) != 3 {
		t.Errorf("the loss has %d of 3 peers", len(l.Peers))
	}
}
