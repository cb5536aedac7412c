package tui

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"io"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// A world generates plausible, deterministic snapshots of a network as one node sees it.
type world struct {
	rand    *rand.Rand
	now     time.Time
	self    string
	nodes   []*member
	ends    []float64 // upper bounds of the latency groups, in milliseconds
	drift   float64   // change of mean per second
	mean    float64   // mean divergence
	past    []float64 // history of mean
	seq     uint64
	records []any // snapshots and events, in order
}

type member struct {
	name, mode                   string
	ms                           float64 // RTT from the watching node
	state, reason                string
	since                        time.Time // when its heartbeat stopped; zero while it runs
	unreachable                  bool
	factor                       float64 // its divergence as a multiple of the mean
	certExpiry                   time.Time
	latencies, ages, divergences []float32 // one sample per second
}

// worldEnd is when all synthetic recordings end.
var worldEnd = time.Date(2026, 11, 22, 12, 4, 31, 0, time.UTC)

func idOf(name string) string { return pki.ID(sha256.Sum256([]byte(name))).String() }

// newWorld returns a network of 14 peers in four regions, as seen from ams-1.
func newWorld() *world {
	w := &world{rand: rand.New(rand.NewPCG(6, 22)), now: worldEnd.Add(-70 * time.Second), self: "ams-1", mean: 0.35, drift: -0.004}
	w.ends = []float64{2, 40, 150, math.Inf(1)}
	for _, peer := range []struct {
		name string
		ms   float64
	}{
		{"ams-2", 0.42}, {"ams-3", 0.60}, {"ams-4", 0.31}, {"bru-1", 1.3}, {"fra-1", 9.9}, {"fra-2", 11}, {"lon-1", 14}, {"waw-1", 22},
		{"nyc-1", 82}, {"nyc-2", 85}, {"chi-1", 108}, {"akl-1", 305}, {"syd-1", 287}, {"syd-2", 267},
	} {
		w.nodes = append(w.nodes, &member{
			name: peer.name, mode: "server", ms: peer.ms, state: "alive", factor: 0.4 + 1.2*w.rand.Float64(),
			certExpiry: worldEnd.Add(8*time.Hour + time.Duration(w.rand.IntN(15*3600))*time.Second),
		})
	}
	return w
}

func (w *world) node(name string) *member {
	for _, m := range w.nodes {
		if m.name == name {
			return m
		}
	}
	panic("no " + name)
}

// stop stops a node's heartbeat at the given time before the end of the recording.
func (w *world) stop(name string, ago time.Duration) { w.node(name).since = worldEnd.Add(-ago) }

// run advances the world to until, and samples every node once per second.
func (w *world) run(until time.Time) {
	for ; !w.now.After(until); w.now = w.now.Add(time.Second) {
		w.mean = max(0.008, w.mean+w.drift)
		w.past = append(w.past, w.mean*(1+w.rand.Float64()/40))
		for _, m := range w.nodes {
			latency := m.ms * (0.97 + 0.1*math.Pow(w.rand.Float64(), 3))
			if w.rand.IntN(25) == 0 {
				latency *= 1.25
			}
			age := 150 + w.rand.Float64()*1100 + m.ms
			if !m.since.IsZero() && w.now.After(m.since) {
				age += float64(w.now.Sub(m.since).Milliseconds())
			}
			if m.reason == "silent" && age > 3000 {
				latency = math.NaN()
			}
			m.latencies = append(m.latencies, float32(latency))
			m.ages = append(m.ages, float32(math.Round(age)))
			m.divergences = append(m.divergences, float32(w.mean*m.factor*(0.95+w.rand.Float64()/10)))
		}
	}
	w.now = until
}

func last[T any](s []T) T { return s[len(s)-1] }

// stateOf returns the member's current state. A member that is set to be late is alive until its staleness exceeds the threshold.
func (m *member) stateOf() string {
	if m.state == "late" && last(m.ages) <= limitMs {
		return "alive"
	}
	return m.state
}

const limitMs = 3200

// groups returns the latency groups of the reachable servers, farthest first.
func (w *world) groups() []*adminpb.Group {
	var groups []*adminpb.Group
	from := 0.0
	letter := 'A'
	for _, to := range w.ends {
		var g adminpb.Group
		var sum float64
		for _, m := range w.nodes {
			if m.ms >= from && m.ms < to && m.mode == "server" && m.state != "dead" && !m.unreachable {
				g.Members = append(g.Members, &adminpb.Member{Id: idOf(m.name), Name: m.name, LatencyMs: m.ms})
				sum += m.ms
			}
		}
		from = to
		if len(g.Members) == 0 {
			continue
		}
		slices.SortFunc(g.Members, func(a, b *adminpb.Member) int { return int(1e6 * (a.LatencyMs - b.LatencyMs)) })
		g.Letter, g.LabelMs = string(letter), sum/float64(len(g.Members))
		letter++
		groups = append([]*adminpb.Group{&g}, groups...)
	}
	return groups
}

// order returns the virtual query order. In each round it takes one alive peer from every group, alternating between the
// far and the near end of the groups.
func (w *world) order(groups []*adminpb.Group) []*adminpb.Place {
	stacks := make([][]*adminpb.Member, len(groups))
	for i, g := range groups {
		for _, m := range g.Members {
			if w.node(m.Name).stateOf() == "alive" {
				stacks[i] = append(stacks[i], m)
			}
		}
	}
	var order []*adminpb.Place
	pop := func(i int) bool {
		if len(stacks[i]) == 0 {
			return false
		}
		m := last(stacks[i])
		stacks[i] = stacks[i][:len(stacks[i])-1]
		order = append(order, &adminpb.Place{
			Position: uint32(len(order) + 1), Id: m.Id, Name: m.Name, Group: groups[i].Letter, GroupLabelMs: groups[i].LabelMs,
			LatencyMs: m.LatencyMs, Address: "127.0.0.1:7401",
		})
		return true
	}
	for more := true; more; {
		more = false
		for i := 0; 2*i < len(groups); i++ {
			more = pop(i) || more
			if j := len(groups) - 1 - i; j != i {
				more = pop(j) || more
			}
		}
	}
	return order
}

// snapshot returns the current snapshot, with the last minute of history if withHistory is set.
func (w *world) snapshot(withHistory bool) *adminpb.Snapshot {
	groups := w.groups()
	order := w.order(groups)
	mean := w.past[len(w.past)-1]
	s := &adminpb.Snapshot{TimeMs: w.now.UnixMilli(), Self: &adminpb.Self{
		Id: idOf(w.self), Name: w.self, Network: "g2gnet", NetworkName: "demo", Mode: "server", Version: "0.1",
		UptimeMs: (76*time.Hour + w.now.Sub(worldEnd)).Milliseconds(), GossipAddress: "127.0.0.1:7401", RegisterAddress: "127.0.0.1:7402",
		LimitMs: limitMs, LimitN: uint32(len(order)), MeanMs: 780, SdMs: 390, Stretch: 1.4, FloorMs: 2500, Groups: groups, Order: order,
		Leaf:      &adminpb.Leaf{Epoch: 1780000000, NotBefore: worldEnd.Add(-5 * time.Hour).Unix(), NotAfter: worldEnd.Add(19 * time.Hour).Unix()},
		Signature: &adminpb.Signature{Sequence: 48211, AgeMs: 420, Count: 12000, MeanDistance: &mean}, Converged: true,
	}}
	for _, m := range w.nodes {
		s.Peers = append(s.Peers, w.peer(m, groups, order))
	}
	slices.SortFunc(s.Peers, func(a, b *adminpb.Peer) int { return strings.Compare(a.Name, b.Name) })
	if withHistory {
		s.History = w.history()
	}
	return s
}

func (w *world) peer(m *member, groups []*adminpb.Group, order []*adminpb.Place) *adminpb.Peer {
	id := idOf(m.name)
	d := float64(last(m.divergences))
	p := &adminpb.Peer{
		Id: id, Name: m.name, Mode: m.mode, State: m.stateOf(), Reason: m.reason, Unreachable: m.unreachable, AgeMs: int64(last(m.ages)),
		LimitMs: limitMs, Sequence: 4800, Active: true, Trusted: m.stateOf() == "alive", OwnMs: 510, Depth: 2, Distance: &d,
		Addresses: []string{"127.0.0.1:" + fmt.Sprint(20000+int(m.ms*17)%9000)}, NominatedBy: idOf("ams-2"),
		FirstSeenMs: worldEnd.Add(-75 * time.Hour).UnixMilli(), LastExchangeMs: w.now.Add(-time.Second).UnixMilli(),
		Leaf: &adminpb.Leaf{Epoch: uint64(m.certExpiry.Unix() - 86400), NotBefore: m.certExpiry.Add(-24 * time.Hour).Unix(), NotAfter: m.certExpiry.Unix()},
		Chain: []*adminpb.ChainLink{
			{Subject: id, Nominator: idOf("ams-2"), Mode: "server", Depth: 2, IssuedAt: worldEnd.Add(-75 * time.Hour).Unix()},
			{Subject: idOf("ams-2"), Nominator: idOf("ams-1"), Mode: "server", Depth: 1, IssuedAt: worldEnd.Add(-76 * time.Hour).Unix()},
			{Subject: idOf("ams-1"), Nominator: idOf("founder"), Mode: "server", IssuedAt: worldEnd.Add(-77 * time.Hour).Unix()},
		},
	}
	ms, median, p99 := m.ms, m.ms*1.02, m.ms*1.3
	p.LatencyMs, p.MedianMs, p.P99Ms = &ms, &median, &p99
	if m.stateOf() != "alive" {
		p.Witnesses = 3
	}
	for _, g := range groups {
		if slices.ContainsFunc(g.Members, func(x *adminpb.Member) bool { return x.Id == id }) {
			p.Group = g.Letter
		}
	}
	for _, place := range order {
		if place.Id == id {
			p.Position = place.Position
		}
	}
	return p
}

func (w *world) history() *adminpb.History {
	tail := func(v []float32) []float32 { return v[max(0, len(v)-60):] }
	h := &adminpb.History{StepMs: 1000}
	for _, v := range w.past[max(0, len(w.past)-60):] {
		h.MeanDistance = append(h.MeanDistance, float32(v))
	}
	for _, m := range w.nodes {
		h.Peers = append(h.Peers, &adminpb.Series{Id: idOf(m.name), LatencyMs: tail(m.latencies), AgeMs: tail(m.ages), Distance: tail(m.divergences)})
	}
	return h
}

// event adds an event at the given time before the end of the recording.
func (w *world) event(ago time.Duration, kind, severity, name, detail string) {
	w.seq++
	e := &adminpb.Event{Seq: w.seq, TimeMs: worldEnd.Add(-ago).UnixMilli(), Kind: kind, Severity: severity, Name: name, Detail: detail}
	if name != "" {
		e.Peer = idOf(name)
	}
	w.records = append(w.records, e)
}

// record runs the world to its end and returns a recording with the last three snapshots.
func (w *world) record() *Recording {
	w.run(worldEnd.Add(-2 * time.Second))
	w.records = append(w.records, w.snapshot(true))
	for _, ago := range []time.Duration{time.Second, 0} {
		w.run(worldEnd.Add(-ago))
		w.records = append(w.records, w.snapshot(false))
	}
	return recordingOf(w.records)
}

// recordingOf returns a recording of the given snapshots and events.
func recordingOf(records []any) *Recording {
	var b bytes.Buffer
	for _, one := range records {
		if err := writeRecord(&b, one.(proto.Message)); err != nil {
			panic(err)
		}
	}
	r, err := ReadRecording("world", openString(b.String()))
	if err != nil {
		panic(err)
	}
	return r
}

// openString returns an open function for ReadRecording that reads the given text.
func openString(text string) func() (io.ReadCloser, error) {
	return func() (io.ReadCloser, error) { return io.NopCloser(strings.NewReader(text)), nil }
}

// synthetic returns a generated recording of the named situation, whose values are known exactly.
func synthetic(name string) *Recording { return situations[name]() }

// situations generates the synthetic recordings. Most have a captured counterpart of the same name in testdata.
var situations = map[string]func() *Recording{
	"well": func() *Recording {
		w := newWorld()
		w.event(46*time.Minute, "rotated", "info", "", "epoch 1780000000")
		w.event(12*time.Minute, "admitted", "info", "ams-4", "admitted in server mode by token 4f11aa02")
		return w.record()
	},
	"late-and-dead": func() *Recording {
		w := newWorld()
		w.stop("akl-1", 143*time.Second)
		w.stop("chi-1", 3*time.Second)
		akl, chi := w.node("akl-1"), w.node("chi-1")
		akl.state, akl.reason, chi.state = "dead", "stalled", "late"
		w.event(12*time.Minute, "admitted", "info", "ams-4", "admitted in server mode by token 4f11aa02")
		w.event(140*time.Second, "late", "warning", "akl-1", "its signature has not advanced for 3.3s (limit 3.2s)")
		w.event(138*time.Second, "dead", "error", "akl-1", "stalled: it answers, its signature has not advanced for 5.2s")
		w.event(time.Second, "late", "warning", "chi-1", "its signature has not advanced for 3.4s (limit 3.2s)")
		return w.record()
	},
	"region-cut": func() *Recording {
		w := newWorld()
		for _, name := range []string{"akl-1", "syd-1", "syd-2"} {
			m := w.node(name)
			m.state, m.reason, m.unreachable = "dead", "silent", true
			w.stop(name, 25*time.Second)
			w.event(24*time.Second, "unreachable", "warning", name, "no connection from here: tried [127.0.0.1:20119]")
			w.event(22*time.Second, "dead", "error", name, "silent: two attempts failed, and a later exchange with ams-2 was answered")
		}
		return w.record()
	},
	"cut-off": func() *Recording {
		w := newWorld()
		for _, m := range w.nodes {
			if m.ms > 1 {
				m.state, m.reason, m.unreachable = "dead", "silent", true
				w.stop(m.name, 25*time.Second)
			}
		}
		return w.record()
	},
	"diverging": func() *Recording {
		w := newWorld()
		w.mean, w.drift = 0.12, 0.006
		w.node("nyc-1").factor, w.node("nyc-2").factor = 2.1, 2.3
		return w.record()
	},
	"certificate": func() *Recording {
		w := newWorld()
		w.node("fra-2").certExpiry = worldEnd.Add(47 * time.Minute)
		w.event(7*time.Hour, "rotated", "info", "", "epoch 1780000000")
		return w.record()
	},
}
