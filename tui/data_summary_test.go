package tui

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// dataPeer returns an active, alive server. A divergence of NaN stands for none.
func dataPeer(sync string, divergence float64) *adminpb.Peer {
	p := &adminpb.Peer{Mode: "server", State: "alive", Active: true, DataSync: sync}
	if !math.IsNaN(divergence) {
		p.Distance = &divergence
	}
	return p
}

// dataSnapshot returns the snapshot of a node that has 100 samples and their hash. It names the peers p1, p2 and so on.
func dataSnapshot(sync string, peers ...*adminpb.Peer) *adminpb.Snapshot {
	self := &adminpb.Self{Network: "net", Diagnosed: true, DataSync: sync, DataHash: "5eed", Signature: &adminpb.Signature{Count: 100}}
	for i, p := range peers {
		p.Name = fmt.Sprint("p", i+1)
		p.Id = p.Name
	}
	s := &adminpb.Snapshot{TimeMs: worldEnd.UnixMilli(), Self: self, Peers: peers}
	if mean := newSnapshot(s).meanDivergenceOf(peers); !math.IsNaN(mean) {
		self.Signature.MeanDistance = &mean
	}
	return s
}

func sceneOf(s *adminpb.Snapshot) *scene { return &scene{snap: newSnapshot(s), past: newHistory()} }

// drawn returns the text that draw produces in an area of the given size.
func drawn(s *scene, w, h int, draw func(area, *scene)) string {
	c := newCanvas(w, h)
	draw(c.area(), s)
	return c.text(&renderer{})
}

// dataHeadline returns the longest variant of the summary's phrase about data.
func dataHeadline(s *scene) string {
	return strings.TrimSpace(drawn(s, 200, 1, func(a area, s *scene) { drawPhrases(a, dataVerdict(s)) }))
}

func TestDataHeadline(t *testing.T) {
	none := math.NaN()
	same := func() *adminpb.Peer { return dataPeer(syncSame, 0) }
	inactive := &adminpb.Peer{Mode: "server", State: "alive", DataSync: syncUnknown}
	stalled := &adminpb.Peer{Mode: "server", State: "dead", Reason: "stalled", DataSync: syncUnknown, Distance: new(0.0)}
	client := &adminpb.Peer{Mode: "client", State: "alive", DataSync: syncUnknown}
	left := &adminpb.Peer{Mode: "server", State: "left", DataSync: syncUnknown}
	empty := func(self *adminpb.Self) { self.DataHash, self.Signature.Count = "", 0 }
	hashless := func(self *adminpb.Self) { self.DataHash = "" }
	unreadable := func(self *adminpb.Self) {
		self.DataHash = ""
		self.Findings = []*adminpb.Finding{{Kind: string(health.Stalled)}}
	}
	type peers = []*adminpb.Peer
	for name, c := range map[string]struct {
		sync   string
		peers  peers
		change func(*adminpb.Self)
		want   string
	}{
		"all the same":             {syncSame, peers{same(), same(), client, left}, nil, "data in sync"},
		"a data signature lags":    {syncSame, peers{dataPeer(syncSame, 0.9)}, nil, "data in sync"},
		"inactive and dead peers":  {syncSame, peers{same(), inactive, stalled}, nil, "data in sync with 1 of 3"},
		"equal data signatures":    {syncDifferent, peers{dataPeer(syncDifferent, 0)}, nil, "data syncing, differs from p1 by <0.01, steady"},
		"another dimension":        {syncDifferent, peers{same(), dataPeer(syncDifferent, none)}, nil, "data differs from p2"},
		"this node is empty":       {syncDifferent, peers{dataPeer(syncDifferent, none)}, empty, "data differs from p1"},
		"every node is empty":      {syncUnknown, peers{dataPeer(syncUnknown, none)}, empty, ""},
		"an empty client":          {syncOff, peers{dataPeer(syncDifferent, none)}, empty, ""},
		"unreadable samples":       {syncUnknown, peers{dataPeer(syncUnknown, 0)}, unreadable, "data sync unknown for p1"},
		"a peer has not reported":  {syncUnknown, peers{same(), dataPeer(syncUnknown, none)}, nil, "data sync unknown for p2"},
		"a peer is not listed yet": {syncUnknown, peers{same()}, nil, "data sync unknown"},
		"no peers":                 {syncUnknown, nil, nil, "no data to compare"},
		"hashless and close":       {syncOff, peers{dataPeer(syncOff, 0.01)}, hashless, "data in sync"},
		"hashless and far":         {syncOff, peers{dataPeer(syncOff, 0.5)}, hashless, "data DIVERGED 0.50, steady"},
		"hashless, inactive peer":  {syncOff, peers{dataPeer(syncOff, 0.01), inactive}, hashless, "data in sync with 1 of 2"},
		"an old recording":         {"", peers{dataPeer("", 0.1)}, hashless, "data drift 0.10, steady"},
		"only differing peers count": {
			syncDifferent, peers{same(), dataPeer(syncDifferent, 0.2), dataPeer(syncDifferent, 0.4)}, nil,
			"data syncing, differs from 2 peers by 0.30, steady",
		},
		"a peer is off": {
			syncSame, peers{same(), dataPeer(syncOff, 0.8)}, nil, "data in sync with 1 of 2; replication off on p2, divergence 0.80",
		},
		"every peer is off": {
			syncUnknown, peers{dataPeer(syncOff, 0.5)}, nil, "data differs by 0.50, steady; replication off on p1",
		},
		"this node is off": {
			syncOff, peers{same()}, nil, "data replication off on this node",
		},
		"receiving": {
			syncDifferent, peers{dataPeer(syncDifferent, 0.5)}, func(self *adminpb.Self) { self.DataExpected = 400 },
			"receiving 25% of 400 samples",
		},
		"over capacity with replicas": {
			syncDifferent, peers{dataPeer(syncDifferent, 0)}, func(self *adminpb.Self) { self.DataReplicated = true },
			"data replicated in shares",
		},
		"over capacity": {
			syncDifferent, peers{dataPeer(syncDifferent, 0)}, func(self *adminpb.Self) { self.DataOverCapacity = true },
			"▲ data over capacity: samples may have no replica",
		},
	} {
		s := dataSnapshot(c.sync, c.peers...)
		if c.change != nil {
			c.change(s.Self)
		}
		if got := dataHeadline(sceneOf(s)); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

// Whatever the peers report and however wide the screen is, "in sync" needs the node's verdict, unless there is no hash to compare.
func TestInSyncNeedsTheSameHash(t *testing.T) {
	shown := 0
	for seed := range uint64(120) {
		gen := hostile{rand.New(rand.NewPCG(seed, 2))}
		var peers []*adminpb.Peer
		for range gen.IntN(6) {
			p := dataPeer(gen.dataSync(), []float64{0, 0, 1e-6, 0.01, 0.5, math.NaN()}[gen.IntN(6)])
			p.State = []string{"alive", "alive", "alive", "late", "dead", "left"}[gen.IntN(6)]
			p.Active = gen.IntN(4) > 0
			peers = append(peers, p)
		}
		snap := dataSnapshot(gen.dataSync(), peers...)
		self := snap.Self
		self.DataHash = []string{"", "5eed", "5eed"}[gen.IntN(3)]
		self.Signature.Count = []uint64{0, 100, 100}[gen.IntN(3)]
		self.DataExpected = []uint64{0, 0, 0, 200}[gen.IntN(4)]
		application := self.DataHash == "" && self.Signature.Count > 0
		if application || self.DataSync == "" {
			continue
		}
		s := sceneOf(snap)
		for w := 1; w <= 160; w++ {
			got := drawn(s, w, 1, drawSummary)
			if !strings.Contains(got, "in sync") {
				continue
			}
			shown++
			if self.DataSync != syncSame {
				t.Fatalf("seed %d, width %d: data_sync is %q, but the summary is %q", seed, w, self.DataSync, got)
			}
		}
	}
	if shown == 0 {
		t.Error("no snapshot was in sync, so the test checks nothing")
	}
}

// Each case has the same outliers at every scale of its divergences.
func TestOutliersAreRelative(t *testing.T) {
	for name, c := range map[string]struct {
		sync                 string
		same, different, off []float64
		want                 []string
	}{
		"far from most others":      {sync: syncOff, off: []float64{0.9, 0.1, 0.2}, want: []string{"p1"}},
		"the farthest comes first":  {sync: syncOff, off: []float64{0.5, 0.9, 0.1, 0.1, 0.1}, want: []string{"p2", "p1"}},
		"only this node is off":     {sync: syncOff, off: []float64{0.9}, different: []float64{0.1, 0.1}, want: []string{"p1"}},
		"all far":                   {sync: syncOff, off: []float64{0.9, 0.5, 0.6}},
		"far from only half":        {sync: syncOff, off: []float64{0.9, 0.1, 0.5}},
		"too few peers":             {sync: syncOff, off: []float64{0.9, 0.1}},
		"others differ by rounding": {sync: syncOff, off: []float64{0.1, 1e-7, 1e-8}},
		"others are the same":       {sync: syncSame, off: []float64{0.1}, same: []float64{0, 0, 0}},
		"others are catching up":    {sync: syncDifferent, off: []float64{0.9}, different: []float64{0.1, 0.1}},
		"a peer lags":               {sync: syncDifferent, different: []float64{0.1}, same: []float64{0, 0, 0}},
		"a first copy":              {sync: syncDifferent, different: []float64{0.9}, off: []float64{0.1, 0.1, 0.1}},
		"the same hash":             {sync: syncSame, same: []float64{0.9}, off: []float64{0.1, 0.1, 0.1}},
	} {
		for _, scale := range []float64{1, 0.01} {
			var peers []*adminpb.Peer
			add := func(sync string, divergences []float64) {
				for _, d := range divergences {
					peers = append(peers, dataPeer(sync, scale*d))
				}
			}
			add(syncOff, c.off)
			add(syncDifferent, c.different)
			add(syncSame, c.same)
			var got []string
			for _, p := range newSnapshot(dataSnapshot(c.sync, peers...)).outliers {
				got = append(got, p.GetName())
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("%s at scale %v: got outliers %v, want %v", name, scale, got, c.want)
			}
		}
	}
}

// A divergence that halves within ten seconds is converging, also in small units.
func TestTrendIsRelative(t *testing.T) {
	for _, start := range []float64{0.8, 0.002} {
		s := &scene{past: newHistory()}
		for i := range 10 {
			snap := dataSnapshot(syncDifferent, dataPeer(syncDifferent, start*(1-float64(i)/20)))
			snap.TimeMs += int64(i) * 1000
			s.past.add(snap)
			s.snap = newSnapshot(snap)
		}
		if got := dataHeadline(s); !strings.HasSuffix(got, "converging") {
			t.Errorf("from %v: got %q, want it to end in converging", start, got)
		}
	}
}

// The DATA column and the details distinguish every level without colors.
func TestPeerDataWords(t *testing.T) {
	for _, c := range []struct {
		peer          *adminpb.Peer
		cell, details string
	}{
		{dataPeer(syncSame, 0.3), "same", "in sync, same hash"},
		{dataPeer(syncDifferent, 0.3), "syncing", "differs, divergence 0.30"},
		{dataPeer(syncDifferent, 0), "syncing", "differs, divergence <0.01"},
		{dataPeer(syncDifferent, math.NaN()), "differs", "differs, no divergence: one node is empty or has another dimension"},
		{dataPeer(syncOff, 0.3), "off", "replication off, divergence 0.30"},
		{dataPeer(syncOff, math.NaN()), "off", "replication off"},
		{dataPeer(syncUnknown, 0.3), "-", "unknown, divergence 0.30"},
		{&adminpb.Peer{State: "alive", DataSync: syncUnknown}, "-", "unknown, only active peers are compared"},
		{&adminpb.Peer{State: "dead", DataSync: syncUnknown, Distance: new(0.0)}, "-", "unknown"},
	} {
		s := sceneOf(dataSnapshot(syncUnknown, c.peer))
		cell, details := dataCell(s, c.peer).text, s.snap.hashDetails(c.peer).text
		if cell != c.cell || details != c.details {
			t.Errorf("%v: got %q and %q, want %q and %q", c.peer, cell, details, c.cell, c.details)
		}
	}
}

// The smallest data panel has space for the warning, a differing peer without a divergence, and the progress.
func TestDataPanelWarnsOverCapacity(t *testing.T) {
	snap := dataSnapshot(syncDifferent, dataPeer(syncSame, 0), dataPeer(syncDifferent, math.NaN()))
	snap.Self.DataOverCapacity, snap.Self.TakeLimited = true, true
	s := sceneOf(snap)
	s.w, s.h = 120, 36
	got := drawn(s, 40, dataHeight, drawData)
	for _, want := range []string{"samples may have no replica", "differs  -     p2", "data.rate limits receiving"} {
		if !strings.Contains(got, want) {
			t.Errorf("no %q in\n%s", want, got)
		}
	}
}
