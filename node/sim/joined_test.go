package sim

import (
	"testing"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A network that starts out joined is connected within seconds, whatever its size.
func TestJoinedNetworkStartsConnected(t *testing.T) {
	for _, size := range []string{"1", "2", "60"} {
		r := play(t, plan("nodes "+size+"\nlength 12s\njoined\nat 3s measure"), 1)
		expectSettled(t, r)
		if o := r.Overlay[0]; o.Reach < 0.9 || o.ActiveComponents != 1 || o.InMean > view.MaxServers {
			t.Errorf("%s nodes: got %+v, want one component with a reach of at least 0.9", size, o)
		}
	}
}

// In a network that starts out joined, later nodes can join, and killed nodes can restart.
func TestJoinedNetworkGrows(t *testing.T) {
	r := play(t, plan("nodes 20\nlength 80s\njoined\nat 10s join 3\nat 20s kill 2\nat 40s restart all"), 1)
	expectSettled(t, r)
	if o := r.Overlay[len(r.Overlay)-1]; o.Nodes != 23 || o.Reach != 1 {
		t.Errorf("got %+v, want 23 nodes with full reach", o)
	}
}

// Until a node knows how long a peer's heartbeats take to arrive, it assumes the general gossip delay. Otherwise it
// would probe every peer whose heartbeats take longer than one period, which in a network of this size is nearly all of
// them. Crashes are still detected quickly, because calls to crashed nodes fail.
func TestNewNetworkSendsFewProbes(t *testing.T) {
	testenv.Long(t)
	r := play(t, plan("nodes 130\nlength 21s\njoined\nat 16s kill 4"), 1)
	const routineProbes = 2 * 12.0 / 16 // one probe and its answer a second, except in the first four seconds
	// The first phase covers the 16 s before the kill. It may have 0.5 messages per second beyond the routine probes.
	for _, k := range r.Cost[0].Kinds {
		if k.Kind == "probe" && k.MessagesS > 0.5+routineProbes {
			t.Errorf("got %.1f probe messages per node and second, want at most %.1f", k.MessagesS, 0.5+routineProbes)
		}
	}
	if d := r.Detection[0]; d.Dead.Never > 0 || *d.Dead.P99 > 2 {
		t.Errorf("got detection %+v, want every crash detected, 99%% within 2 s", d)
	}
}
