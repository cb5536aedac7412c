package gossip

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// untilStreaming is long enough for an unchanged network to replace all ring probes with streams.
const untilStreaming = untilIdle + 2*followSpacing

// sentDuring advances time by period, and returns the requests that the nodes sent meanwhile, by name.
func (nw *testNetwork) sentDuring(period time.Duration, nodes []*testNode) map[string]int {
	for _, tn := range nodes {
		tn.sent = map[string]int{}
	}
	nw.advance(period)
	sent := map[string]int{}
	for _, tn := range nodes {
		for name, count := range tn.sent {
			sent[name] += count
		}
	}
	return sent
}

// An idle network replaces its ring probes with streams and exchanges every 30 s, but only while all members allow for it.
func TestStreamsNeedEveryMember(t *testing.T) {
	t.Parallel()
	const servers, minute = 4, 60
	for _, mode := range []pki.Mode{pki.Server, pki.Client} {
		nw := convergedNetwork(t, 1, servers, untilStreaming)
		expectStreams := func(when string) {
			sent := nw.sentDuring(time.Minute, nw.nodes[:servers])
			if sent["ProbeRequest"] > 0 || sent["ExchangeRequest"] > 3*servers {
				t.Errorf("%s a %s of release 0.8: sent %v in a minute, want no probes and 2 exchanges per node", when, mode, sent)
			}
		}
		expectStreams("before")

		old := nw.addMember(mode, 0, view.FeatureFollow)
		nw.advance(untilStreaming)
		sent := nw.sentDuring(time.Minute, nw.nodes[:servers])
		if sent["Follow"] > 0 || sent["ProbeRequest"] < servers*minute*3/4 || sent["ExchangeRequest"] < 5*servers {
			t.Errorf("beside a %s of release 0.8: sent %v in a minute, want a probe per round and 6 exchanges per node", mode, sent)
		}
		nw.expectNoAlarms()

		old.stop()
		nw.advance(untilStreaming)
		expectStreams("after")
	}
}

// A node whose port is blocked gets no sign of it from the stream to its follower. It still learns of the suspicion in
// time to refute it, and finds out that peers cannot connect.
func TestBlockedPortOfAFollowedNode(t *testing.T) {
	t.Parallel()
	for seed := range uint64(testenv.ByTier(3, 3, 30)) {
		nw := convergedNetwork(t, seed, 3+int(seed%3)*2, untilStreaming+time.Duration(seed)*130*time.Millisecond)
		blocked := nw.nodes[1]
		if blocked.Follower().IsZero() {
			t.Fatalf("seed %d: the node has no follower", seed)
		}
		nw.partitioned = func(_, to *testNode) bool { return to == blocked }
		nw.advance(4 * time.Second)
		if blocked.idle(nw.now) {
			t.Errorf("seed %d: the node is still idle", seed)
		}
		if sent := nw.sentDuring(90*time.Second, nw.nodes[1:2]); sent["ReachRequest"] == 0 {
			t.Errorf("seed %d: the node has not tested its port", seed)
		}
		nw.expectNoAlarms()
	}
}

// Streams detect a silent or stalled member as quickly as the ring probes that they replace.
func TestStreamsDetectAsQuicklyAsProbes(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const runs = 20
	for name, fail := range map[string]func(*testNode){
		"silent":  func(tn *testNode) { tn.nw.split([]*testNode{tn}) },
		"stalled": func(tn *testNode) { tn.nextHeartbeat = time.Time{} },
	} {
		meanTime := func(lacks uint32) (mean time.Duration) {
			for seed := range uint64(runs) {
				nw := convergedNetwork(t, seed, 5, 0)
				nw.addMember(pki.Server, 0, lacks)
				nw.advance(untilStreaming + time.Duration(seed)*time.Second/runs)
				fail(nw.nodes[0])
				mean += nw.waitFor(10*time.Second, allListAs(nw.nodes[0], view.Dead, nw.nodes[1:]...)) / runs
			}
			return mean
		}
		streams, probes := meanTime(0), meanTime(view.FeatureFollow)
		t.Logf("%s: %s with streams, %s with probes", name, streams, probes)
		if streams > probes+probes/20 {
			t.Errorf("%s: detected after %s with streams and %s with probes, want at most 5%% more", name, streams, probes)
		}
	}
}
