package sim

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// plan parses a scenario that must be valid, and returns its first plan.
func plan(text string) Plan { return testutil.Must(Parse("test", text))[0] }

// play runs a plan, and fails the test if any of the simulator's checks fails.
func play(t *testing.T, p Plan, seed uint64) *Report {
	t.Helper()
	r, err := Run(t.Context(), p, seed, nil)
	if err != nil {
		t.Fatal(err)
	}
	if r.Checks.Failed > 0 || r.Checks.Done == 0 {
		t.Errorf("seed %d: %d of %d checks failed: %q", seed, r.Checks.Failed, r.Checks.Done, r.Checks.Failures)
	}
	return r
}

// expectSettled checks that the network converged again after each action.
func expectSettled(t *testing.T, r *Report) {
	t.Helper()
	for _, s := range r.Settled {
		if s.TookS == nil {
			t.Errorf("the network did not converge after %q: %s", s.After, s.Still)
		}
	}
}

// everything is a scenario that combines many kinds of faults.
const everything = `
nodes 24
length 5m
start 2s
loss 1%
at 0s skew 30% 2m
at 0s skew 20% -2m
at 40s stop 10% for 3s every 4s
at 50s stop 2 for 2s
at 60s continue all
at 60s loss 50% 1
at 70s split 50%
at 100s heal
at 100s kill 20%
at 110s join 3
at 120s leave 2
at 130s cut 1
at 140s heal
at 140s restart all
at 140s loss 5%
at 150s heal
at 150s measure
`

// Two runs with the same seed give identical reports, and a run with another seed gives a different one.
func TestSameSeedSameReport(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	var reports [3][]byte
	for i, seed := range []uint64{7, 7, 8} {
		reports[i] = testutil.Must(json.Marshal(play(t, plan(everything), seed)))
	}
	// The third report must differ in more than the seed that it states.
	reports[2] = bytes.Replace(reports[2], []byte(`"seed":8`), []byte(`"seed":7`), 1)
	if !bytes.Equal(reports[0], reports[1]) {
		t.Errorf("the same seed gave different reports:\n%s\n%s", reports[0], reports[1])
	}
	if bytes.Equal(reports[0], reports[2]) {
		t.Error("different seeds gave the same report")
	}
}

// No invariant is violated while the faults last, and the network converges once they end.
func TestEverythingHeals(t *testing.T) {
	r := play(t, plan(everything), 3)
	if last := r.Settled[len(r.Settled)-1]; last.TookS == nil {
		t.Errorf("the network did not converge after %q: %s", last.After, last.Still)
	}
	// The scenario starts 24 nodes, adds 3, and restarts all that were killed or left.
	if n := r.Overlay[len(r.Overlay)-1]; n.Nodes != 27 || n.Reach != 1 {
		t.Errorf("at the end: got %+v, want 27 nodes with full reach", n)
	}
}

// In the simulator, sender and receiver share a message's memory, so neither may modify it. Each message is compared
// with its encoding at the time of sending.
func TestMessagesAreNotModifiedAfterSending(t *testing.T) {
	w := testutil.Must(newWorld(plan("nodes 20\nlength 1m\nstart 1s\nat 20s kill 20%\nat 40s restart all"), 1))
	w.spare = nil // recycling would overwrite delivered messages
	var messages []gossip.Message
	var sent [][]byte
	encode := func(m gossip.Message) []byte {
		return testutil.Must(proto.MarshalOptions{Deterministic: true}.Marshal(wire.Encode(m)))
	}
	w.checks.also = func(m gossip.Message) {
		messages = append(messages, m)
		sent = append(sent, encode(m))
	}
	w.run(time.Minute)
	if len(messages) < 1000 {
		t.Fatalf("got %d messages, want at least 1000", len(messages))
	}
	for i, m := range messages {
		if !bytes.Equal(sent[i], encode(m)) {
			t.Fatalf("a %T was changed after it was sent", m)
		}
	}
}

// Reusing the memory of delivered messages does not change the result of a run.
func TestRecyclingMessagesChangesNothing(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	var reports [2][]byte
	for i := range reports {
		w := testutil.Must(newWorld(plan(everything), 5))
		if i == 1 {
			w.spare = nil // the second run allocates new memory for every message
		}
		w.run(w.plan.Length)
		reports[i] = testutil.Must(json.Marshal(w.report(5)))
	}
	if !bytes.Equal(reports[0], reports[1]) {
		t.Errorf("with memory that was used before:\n%s\nwith new memory:\n%s", reports[0], reports[1])
	}
}

// Three of 12 nodes are killed. Each of the 9 survivors declares each of them dead, which makes 27 cases, and no
// survivor is declared dead.
func TestKilledNodesAreDetected(t *testing.T) {
	r := play(t, plan("nodes 12\nlength 2m\nstart 1s\nat 30s kill 25%"), 1)
	expectSettled(t, r)
	d := r.Detection[0]
	if d.Nodes != 3 || d.Dead.Cases != 27 || d.Dead.Never != 0 || d.First.Cases != 3 || d.First.Max == nil || *d.First.Median > *d.Dead.Max {
		t.Errorf("got detection %+v, want all 3 nodes detected by each of the 9 survivors", d)
	}
	if r.False.Dead != 0 {
		t.Errorf("got %d false deaths, want 0", r.False.Dead)
	}
}

// Clock offset and drift change no verdict.
func TestWrongClocksChangeNothing(t *testing.T) {
	r := play(t, plan("nodes 12\nlength 2m\nstart 1s\nat 0s skew all -2m\nat 0s skew 50% 2m 1%\nat 30s kill 25%"), 1)
	expectSettled(t, r)
	if d := r.Detection[0]; d.Dead.Never != 0 || r.False.Dead != 0 {
		t.Errorf("got detection %+v and false verdicts %+v, want every crash detected and no false deaths", d, r.False)
	}
}

// A network larger than a view is still connected: every node is in some views and can be reached, although no view
// holds all.
func TestLargerThanAView(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	p := plan("nodes 260\nlength 20s\nstart 6s")
	r := play(t, p, 1)
	expectSettled(t, r)
	if o := r.Overlay[0]; o.ActiveComponents != 1 || o.ViewComponents != 1 || o.ActiveMin < 1 || o.InMean < float64(p.enoughPeers()) || o.InMean > view.MaxServers {
		t.Errorf("got %+v, want one component, and every node in enough views", o)
	}
}

// If view.size exceeds the size of the network, every node lists all others.
func TestLargerViews(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	r := play(t, plan("nodes 300\nview 400\nlength 25s\nstart 6s"), 1)
	expectSettled(t, r)
	if o := r.Overlay[0]; o.InMean < 299 {
		t.Errorf("got %+v, want every node in 299 views", o)
	}
}

// Active links are symmetric, apart from those being set up, despite message loss and peers being replaced by new ones.
// Gossip to active peers therefore reaches every node.
func TestActiveLinksGoBothWays(t *testing.T) {
	testenv.Long(t)
	r := play(t, plan("nodes 60\nlength 41s\nstart 8s\nloss 1%\nat 20s measure\nat 30s measure\nat 40s measure"), 1)
	for _, o := range r.Overlay {
		if o.OneSided > 3 || o.Reach != 1 {
			t.Errorf("got %+v, want at most 3 one-sided links and full reach", o)
		}
		t.Logf("%.0f s: %d of %.0f links are one-sided", o.AtS, o.OneSided, o.ActiveMean*float64(o.Nodes))
	}
}

// A node whose signature loop stalls is declared dead although it answers calls, and no other node is.
func TestStalledNodesAreDetected(t *testing.T) {
	r := play(t, plan("nodes 12\nlength 2m\nstart 1s\nat 40s stall 2\nat 80s continue all"), 1)
	expectSettled(t, r)
	// Each of the 10 other nodes observes both stalled ones, which makes 20 cases.
	if d := r.Detection[0]; d.Nodes != 2 || d.Dead.Cases != 20 || d.Dead.Never != 0 || *d.Dead.Max > 9 || r.False.Dead != 0 {
		t.Errorf("got detection %+v and false verdicts %+v, want both nodes detected within 9 s and no false deaths", d, r.False)
	}
}

// Every member receives a broadcast exactly once, despite the scenario's faults. The simulator's own checks verify that.
func TestBroadcastsReachEachOnce(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	text := testutil.Must(scenarios.ReadFile("scenarios/broadcast.txt"))
	for seed := range uint64(4) {
		play(t, plan(string(text)), seed)
	}
}

// If the context is canceled during a run, here by the progress callback, Run returns the context's error and no
// report.
func TestRunIsInterrupted(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	r, err := Run(ctx, plan("nodes 3\nlength 1h"), 1, func(at time.Duration, running int) {
		if at == 40*time.Second && running == 3 {
			cancel()
		}
	})
	if r != nil || !errors.Is(err, context.Canceled) {
		t.Errorf("Run returned %v, %v; want no report and context.Canceled", r, err)
	}
}
