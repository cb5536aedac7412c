package sim

import (
	"fmt"
	"os"
	"runtime/debug"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// A turnover replaces members at the rate that their mean life implies, and adds no row per leave to the report.
func TestTurnoverReplacesMembers(t *testing.T) {
	// Eight members can be replaced, so one is replaced every 10 s, and from 55 s on every 20 s.
	p := plan("nodes 9\ntoken\nstart 1s\nlength 112s\nat 10s turnover 80s\nat 55s turnover 160s\nat 100s kill 1\nat 110s restart all")
	w := testutil.Must(newWorld(p, 1))
	w.watch(checkInterval, p.Length)

	const replacements = 5 + 3
	if len(w.nodes) != p.Nodes+replacements || w.running != p.Nodes {
		t.Errorf("%d of %d nodes are running, want %d of %d", w.running, len(w.nodes), p.Nodes, p.Nodes+replacements)
	}
	if w.nodes[0].replaced {
		t.Error("the first node was replaced")
	}

	r := w.report(1)
	phases := lists.Map(r.Cost, func(c Cost) string { return c.Phase })
	if want := []string{"joining", "turnover", "turnover", "faults"}; !slices.Equal(phases, want) {
		t.Errorf("got phases %q, want %q", phases, want)
	}
	if len(r.Detection) != 1 || len(r.Settled) != 3 {
		t.Errorf("got detections %+v and convergence times %+v, want none for the turnover", r.Detection, r.Settled)
	}
	if r.False.Dead > 0 || r.Checks.Failed > 0 {
		t.Errorf("got %d false deaths and failed checks %q, want none", r.False.Dead, r.Checks.Failures)
	}
}

// TestTurnoverCost checks that a server's traffic under steady turnover hardly depends on the size of the network, and
// that every leave is reported promptly and correctly.
//
// By default it compares two networks with small views and short lives. With -nodes, it measures one network with the
// default view and a life of an hour, and logs a row for docs/reference/performance.md:
//
//	go test ./node/sim -run TestTurnoverCost -v -timeout 3h -nodes 1000 -seed 1
func TestTurnoverCost(t *testing.T) {
	testenv.Long(t)
	if *scaleNodes > 0 {
		if os.Getenv("GOGC") == "" {
			// Nearly all of a large heap is live, so this saves much memory for little CPU time.
			defer debug.SetGCPercent(debug.SetGCPercent(50))
		}
		model := turnoverModel{view: view.MaxServers, life: time.Hour, warmUp: 10 * time.Minute, window: 2 * time.Minute}
		model.measure(t, *scaleNodes)
		return
	}

	t.Parallel()
	// Views and lives are an eighth of the real ones, so each network has as many leaves per second, and per view, as
	// one that is eight times as large.
	const nodes, maxGrowth = 64, 1.3
	model := turnoverModel{view: view.MaxServers / 8, life: time.Hour / 8, warmUp: time.Minute, window: time.Minute}
	small := model.measure(t, nodes)
	large := model.measure(t, 4*nodes)
	if growth := large.median / small.median; growth > maxGrowth {
		t.Errorf("four times as many nodes raise the median payload by a factor of %.2f, want at most %g", growth, maxGrowth)
	}
}

// Limits on how a network reports leaves.
const (
	maxLeftDelay   = 8 * time.Second  // until a left event, for 99% of the events
	maxListedAlive = 20 * time.Second // until no view lists the member as alive
)

// Estimated bytes that a call and a new connection add to the payload, in both directions together. They come from one
// run of "g2g bench --nodes 32 -o json" in its own network namespace. Per second, a node made 2.85 calls and dialed 0.209
// connections. Its "traffic by type" was 407 B of framing, 583 B of link and 1,006 B of handshakes. The link bytes of
// handshakes have no counter of their own, so they count toward the calls.
const (
	callFraming      = 350  // gRPC, HTTP/2, TLS, TCP/IP and Ethernet headers, and acknowledgments: (407 + 583) / 2.85
	handshakeFraming = 4800 // TLS handshake: 1,006 / 0.209
)

// connectionLife is core.IdleConnection, after which a node closes a connection that is not kept warm.
const connectionLife = time.Minute

// A turnoverModel describes a measurement under steady turnover.
type turnoverModel struct {
	view   int
	life   time.Duration // mean life of a member
	warmUp time.Duration // turnover before the window
	window time.Duration // length of the measurement
}

// measure simulates a network, checks how it reports leaves, and logs its cost. It returns the payload.
func (m turnoverModel) measure(t *testing.T, nodes int) byteRates {
	t.Helper()
	joining := time.Duration(nodes) * time.Second / 20
	start := joining + calm // the turnover begins in a network that has formed
	p := plan(fmt.Sprintf("nodes %d\ntoken issuer\nstart %s\nlength 1h\nat %s turnover %s", nodes, joining, start, m.life))
	p.View = m.view
	w := testutil.Must(newWorld(p, *scaleSeed))
	traffic := newTrafficMeter(w)
	leaves := newLeaveMonitor(w)

	leaves.runUntil(start + m.warmUp)
	steady := lists.Filter(w.nodes, (*node).up)
	traffic.reset()
	leaves.delays = nil

	leaves.runUntil(start + m.warmUp + m.window)
	steady = lists.Filter(steady, (*node).up)
	payload := traffic.rates(steady, m.window, func(u *usage) int { return u.payload })
	framed := traffic.rates(steady, m.window, (*usage).framed)

	leaves.check(t)
	t.Logf("\n| nodes | payload KB/s, median | busiest | with framing, median | busiest "+
		"| left events, 99%%, s | longest listed alive, s | leaves | false deaths |"+
		"\n| %d | %s | %s | %.1f | %.0f | %d | %d |",
		nodes, payload, framed, leaves.delayP99().Seconds(), leaves.listedAlive.Seconds(), len(leaves.leftAt),
		len(leaves.falseDeaths))
	if w.checks.failed > 0 {
		t.Errorf("%d nodes: %d checks failed: %q", nodes, w.checks.failed, w.checks.failures)
	}
	return payload
}

// byteRates summarizes the bytes per second, in plus out, of several nodes.
type byteRates struct{ median, busiest float64 }

func (r byteRates) String() string { return fmt.Sprintf("%.2f | %.1f", r.median/1000, r.busiest/1000) }

// A usage counts one node's traffic in both directions.
type usage struct{ payload, calls, handshakes int }

// framed returns the estimated bytes on the link.
func (u *usage) framed() int { return u.payload + u.calls*callFraming + u.handshakes*handshakeFraming }

// A trafficMeter counts the traffic of each node. The simulator has no connections, so the meter follows the rules of
// transport.Pool.Sweep to count the handshakes of a real node.
type trafficMeter struct {
	w        *world
	usages   []usage           // by node index
	lastCall []map[int32]int64 // time of the last call, by the indexes of caller and callee
}

func newTrafficMeter(w *world) *trafficMeter {
	m := &trafficMeter{w: w}
	w.observeTraffic = m.count
	return m
}

// reset zeroes the counts. Connections stay open.
func (m *trafficMeter) reset() { clear(m.usages) }

// count adds a request or a response to both ends of its call.
func (m *trafficMeter) count(f *flight, size int) {
	for len(m.usages) < len(m.w.nodes) {
		m.usages = append(m.usages, usage{})
		m.lastCall = append(m.lastCall, map[int32]int64{})
	}

	added := usage{payload: size}
	reachable := f.to != nil && f.to.up()
	switch answer := f.answer.(type) {
	case nil:
		added.calls = 1
		if reachable && m.connect(f.from, f.to) {
			added.handshakes = 1
		}
	case gossip.PingResponse:
		added.calls = len(answer.RTTs) - 1 // an RTT probe makes one call per sample
	}

	m.add(f.from, added)
	if reachable {
		m.add(f.to, added)
	}
}

func (m *trafficMeter) add(n *node, added usage) {
	u := &m.usages[n.index]
	u.payload += added.payload
	u.calls += added.calls
	u.handshakes += added.handshakes
}

// connect records a call, and reports whether it needs a new connection.
func (m *trafficMeter) connect(from, to *node) bool {
	calls := m.lastCall[from.index]
	last, called := calls[int32(to.index)]
	calls[int32(to.index)] = m.w.now

	idle := m.w.now-last > int64(connectionLife)
	return !called || idle && !from.machine.Warm(to.id)
}

// rates summarizes the bytes that the nodes used in a period.
func (m *trafficMeter) rates(nodes []*node, period time.Duration, bytes func(*usage) int) byteRates {
	rates := lists.Map(nodes, func(n *node) float64 { return float64(bytes(&m.usages[n.index])) / period.Seconds() })
	slices.Sort(rates)
	return byteRates{median: rates[len(rates)/2], busiest: rates[len(rates)-1]}
}

// A leaveMonitor records how a network without faults reports the leaves of a turnover.
type leaveMonitor struct {
	w           *world
	leftAt      map[pki.ID]int64
	delays      []time.Duration // from a leave to each of its left events
	listedAlive time.Duration   // longest time after a leave at which a view listed the member as alive
	falseDeaths []string        // a description of each dead event, because no member fails
}

func newLeaveMonitor(w *world) *leaveMonitor {
	m := &leaveMonitor{w: w, leftAt: map[pki.ID]int64{}}
	w.observe = m.observe
	return m
}

// observe records the events of one step of a node.
func (m *leaveMonitor) observe(n *node, e gossip.Effects) {
	if n.replaced { // its only remaining step is the leave
		m.leftAt[n.id] = m.w.now
		return
	}

	for _, ev := range e.Events {
		leftAt, left := m.leftAt[ev.Peer]
		switch {
		case ev.Kind == gossip.KindLeft && left:
			m.delays = append(m.delays, time.Duration(m.w.now-leftAt))
		case ev.Kind == gossip.KindDead && left:
			m.recordDeath(n, ev, fmt.Sprintf("%s after its leave", time.Duration(m.w.now-leftAt)))
		case ev.Kind == gossip.KindDead:
			m.recordDeath(n, ev, "while it was running")
		}
	}
}

func (m *leaveMonitor) recordDeath(observer *node, ev gossip.Event, when string) {
	subject := m.w.byID[ev.Peer]
	description := fmt.Sprintf("%s: %s declared %s dead %s: %s", time.Duration(m.w.now), observer.name, subject.name, when, ev.Detail)
	m.falseDeaths = append(m.falseDeaths, description)
}

// runUntil runs the world, and inspects all views once a second.
func (m *leaveMonitor) runUntil(end time.Duration) {
	for now := time.Duration(m.w.now); now < end; now += time.Second {
		m.w.run(min(now+time.Second, end))
		for _, n := range m.w.nodes {
			if n.up() {
				m.inspect(n)
			}
		}
	}
}

// inspect looks for members that have left but are alive in the node's view.
func (m *leaveMonitor) inspect(n *node) {
	for _, e := range n.machine.Entries() {
		leftAt, left := m.leftAt[e.ID]
		if left && e.State == view.Alive {
			m.listedAlive = max(m.listedAlive, time.Duration(m.w.now-leftAt))
		}
	}
}

// delayP99 returns the 99th percentile of the delays of left events, or 0 if there were none.
func (m *leaveMonitor) delayP99() time.Duration {
	if len(m.delays) == 0 {
		return 0
	}
	slices.Sort(m.delays)
	return m.delays[len(m.delays)*99/100]
}

// check fails the test if leaves were reported late or wrongly.
func (m *leaveMonitor) check(t *testing.T) {
	t.Helper()
	nodes := m.w.plan.Nodes
	if len(m.delays) == 0 {
		t.Errorf("%d nodes: no leave was reported during the measurement", nodes)
	}
	if got := m.delayP99(); got > maxLeftDelay {
		t.Errorf("%d nodes: 99%% of the left events came within %s, want at most %s", nodes, got, maxLeftDelay)
	}
	if m.listedAlive >= maxListedAlive {
		t.Errorf("%d nodes: a member was listed as alive %s after it left, want less than %s", nodes, m.listedAlive, maxListedAlive)
	}
	if count := len(m.falseDeaths); count > 0 {
		t.Errorf("%d nodes: got %d false deaths, want 0; the first are %q", nodes, count, m.falseDeaths[:min(count, maxFailures)])
	}
}
