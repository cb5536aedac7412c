package integration

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// loadInTwoBatches loads the samples, half of them in each batch.
func (tn *testNode) loadInTwoBatches(samples ...[]float32) (node.Loaded, error) {
	batches := [][][]float32{samples[:len(samples)/2], samples[len(samples)/2:]}
	return tn.LoadData(context.Background(), func() ([][]float32, bool, error) {
		if len(batches) == 0 {
			return nil, false, nil
		}
		batch := batches[0]
		batches = batches[1:]
		return batch, true, nil
	})
}

// peerRecord returns the node's record of a peer, or nil if it has none.
func (tn *testNode) peerRecord(t *testing.T, id pki.ID) *gossip.Peer {
	t.Helper()
	p, err := tn.Snapshot(context.Background())
	if err != nil {
		t.Fatal(err)
	}
	for _, peer := range p.Gossip.Peers {
		if peer.ID == id {
			return &peer
		}
	}
	return nil
}

// sequence returns the sequence number of the node's own data signature, which advances with each heartbeat.
func (tn *testNode) sequence(t *testing.T) uint64 {
	t.Helper()
	s, err := tn.parts.Heartbeat.Show(context.Background(), pki.ID{})
	if err != nil {
		t.Fatal(err)
	}
	return s.Sequence
}

// A node stops its heartbeats once a stored sample is corrupt.
func TestCorruptSamplesStopHeartbeats(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		a := nw.startFounder()
		loaded, err := a.loadInTwoBatches([]float32{1, 2}, []float32{1, 2}, []float32{3, 12345.678})
		if err != nil || loaded.Added != 2 || loaded.Duplicates != 1 || loaded.Stat.Count != 2 {
			t.Fatalf("LoadData = %+v, %v; want 2 samples added and 1 duplicate", loaded, err)
		}
		before := a.sequence(t)
		nw.advance(5 * time.Second)
		if after := a.sequence(t); after < before+4 || after > before+6 {
			t.Errorf("in 5s, the heartbeat sequence went from %d to %d, want about 5 more", before, after)
		}
		s, err := a.parts.Heartbeat.Show(context.Background(), pki.ID{})
		if err != nil || s.Count != 2 || s.Mean[0] != 2 {
			t.Fatalf("ShowSignature = %+v, %v; want 2 samples with a first mean of 2", s, err)
		}
		// Corrupt one coordinate in the file, while the node runs.
		file := filepath.Join(a.dir, store.SamplesFile)
		content, err := os.ReadFile(file)
		if err != nil {
			t.Fatal(err)
		}
		marker := binary.BigEndian.AppendUint32(nil, math.Float32bits(12345.678))
		if bytes.Count(content, marker) == 0 {
			t.Fatal("the sample is not in the file")
		}
		writer, err := os.OpenFile(file, os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		for i := range content {
			if bytes.HasPrefix(content[i:], marker) {
				if _, err := writer.WriteAt([]byte{^marker[0]}, int64(i)); err != nil {
					t.Fatal(err)
				}
			}
		}
		if err := writer.Close(); err != nil {
			t.Fatal(err)
		}
		nw.advance(2 * time.Second) // until the node has read the corrupt sample
		before = a.sequence(t)
		nw.advance(10 * time.Second)
		if after := a.sequence(t); after != before {
			t.Errorf("with a corrupt sample, the heartbeat sequence went from %d to %d, want no change", before, after)
		}
	})
}

// If the application is the source of a node's data signature, the node sends heartbeats only when the application
// publishes, and peers see the published values. Here, b publishes and a observes it.
func TestApplicationPublishes(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		a := nw.startFounder()
		b := nw.joinServer(1, a, func(b *testNode) { b.cfg.Signature.Source = config.SourceApplication })
		samples := make([][]float32, 3)
		for i := range samples {
			samples[i] = make([]float32, 300)
			samples[i][i] = float32(i)
		}
		if _, err := a.loadInTwoBatches(samples...); err != nil {
			t.Fatal(err)
		}
		nw.advance(5 * time.Second)
		if b.sequence(t) != 0 || a.peerRecord(t, b.ID()) != nil {
			t.Error("the node sent a heartbeat or was listed before its application published")
		}
		mean, histogram := make([]float64, 300), make([]float64, 64)
		mean[0], histogram[0] = 3, 1
		publish := func() {
			if _, err := b.PublishSummary(context.Background(), node.Summary{Mean: mean, Histogram: histogram, Count: 9}); err != nil {
				t.Fatal(err)
			}
		}
		for range 10 {
			publish()
			nw.advance(time.Second)
		}
		peer := a.peerRecord(t, b.ID())
		if peer == nil || !peer.Comparable || peer.Divergence <= 0 || len(peer.Summary.Mean) != 128 {
			t.Fatalf("got peer %+v, want a comparable signature with a positive divergence and a summary of 128 means", peer)
		}
		s, err := a.parts.Heartbeat.Show(context.Background(), b.ID())
		if err != nil || s.IsShort() || len(s.Mean) != 300 || s.Mean[0] != 3 || s.Count != 9 || !s.Comparable || math.Abs(s.Divergence-peer.Divergence) > 0.1 {
			t.Errorf("ShowSignature = %+v, %v; want the full published signature", s, err)
		}

		// The application stops publishing.
		nw.advance(8 * time.Second)
		if peer := a.peerRecord(t, b.ID()); peer.Age < 8*time.Second {
			t.Errorf("8s after the last publication, the staleness is %s, want at least 8s", peer.Age)
		}

		// Publish refuses too many dimensions, NaN, and a node whose source is not the application.
		for _, refused := range []func() error{
			func() error {
				_, err := b.PublishSummary(context.Background(), node.Summary{Mean: make([]float64, 10_000), Histogram: histogram, Count: 9})
				return err
			},
			func() error {
				_, err := b.PublishSummary(context.Background(), node.Summary{Mean: []float64{math.NaN()}, Histogram: histogram, Count: 9})
				return err
			},
			func() error {
				_, err := a.PublishSummary(context.Background(), node.Summary{Mean: mean, Histogram: histogram, Count: 9})
				return err
			},
		} {
			if err := refused(); !errors.Is(err, core.ErrInvalid) {
				t.Errorf("invalid Publish: got %v, want ErrInvalid", err)
			}
		}
		if _, err := a.parts.Heartbeat.Show(context.Background(), pki.ID{1}); !errors.Is(err, core.ErrInvalid) {
			t.Errorf("ShowSignature of an unknown peer: got %v, want ErrInvalid", err)
		}
	})
}

// TestContentHashReachesPeers checks the hash that an application node reports in gossip. It is the
// hash that the application published, even if samples.db holds samples.
func TestContentHashReachesPeers(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		a := nw.startFounder()
		b := nw.joinServer(1, a, func(b *testNode) { b.cfg.Signature.Source = config.SourceApplication })
		if _, err := b.loadInTwoBatches([]float32{1, 2}, []float32{3, 4}); err != nil {
			t.Fatal(err)
		}
		ctx, one := context.Background(), []float64{1}
		// wantHash has a start a gossip exchange with b, and checks the hash in the response.
		wantHash := func(want uint64) {
			t.Helper()
			exchange := gossip.Send{To: b.ID(), Addresses: b.parts.Self.MemberRecord().Addresses, Request: gossip.ExchangeRequest{}}
			answer, err := a.parts.Self.Member().Ask(ctx, exchange)
			if resp, ok := answer.(gossip.ExchangeResponse); !ok || resp.DataHash != want {
				t.Errorf("got hash %d, error %v; want %d", resp.DataHash, err, want)
			}
		}
		for range 3 {
			nw.advance(time.Second)
			if _, err := b.PublishSummary(ctx, node.Summary{Mean: one, Histogram: one, Count: 1, Hash: 42}); err != nil {
				t.Fatal(err)
			}
		}
		wantHash(42)

		// The hash of a summary that has to wait applies at once.
		sequence := b.sequence(t)
		testutil.Must(b.PublishSummary(ctx, node.Summary{Hash: 43}))
		wantHash(43)
		if got := b.sequence(t); got != sequence {
			t.Errorf("got sequence %d, want %d while the summary waits", got, sequence)
		}

		nw.advance(time.Second)
		if _, err := b.PublishSummary(ctx, node.Summary{Mean: one, Histogram: one, Count: 1}); err != nil { // without a hash
			t.Fatal(err)
		}
		wantHash(0)
	})
}

// startPublisher starts a node whose application publishes its data signature.
func (nw *testNetwork) startPublisher() *testNode {
	return nw.startFounder(func(tn *testNode) { tn.cfg.Signature.Source = config.SourceApplication })
}

// publishMean publishes a summary of one item, and overwrites its slices afterward. It returns the sequence number.
func (tn *testNode) publishMean(mean float64) uint64 {
	summary := node.Summary{Mean: []float64{mean}, Histogram: []float64{1}, Count: 1}
	defer clear(summary.Mean)
	defer clear(summary.Histogram)
	return testutil.Must(tn.PublishSummary(tn.nw.t.Context(), summary))
}

// expectPublished checks the node's latest heartbeat, and the mean of its data signature.
func (tn *testNode) expectPublished(when string, sequence uint64, mean float32) {
	tn.nw.t.Helper()
	s := testutil.Must(tn.parts.Heartbeat.Show(tn.nw.t.Context(), pki.ID{}))
	if s.Sequence != sequence || s.Mean[0] != mean {
		tn.nw.t.Errorf("%s: got sequence %d and mean %v, want %d and %v", when, s.Sequence, s.Mean[0], sequence, mean)
	}
}

// The last valid summary of a burst is published 50 ms after the first, and produces only one heartbeat.
func TestEarlySummaryWaits(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		t, n := nw.t, nw.startPublisher()
		first := n.publishMean(1)
		for _, mean := range []float64{2, 3} {
			nw.advance(20 * time.Millisecond)
			if got := n.publishMean(mean); got != first {
				t.Errorf("an early call: got sequence %d, want %d", got, first)
			}
		}
		invalid := node.Summary{Mean: []float64{math.NaN()}, Histogram: []float64{1}, Count: 1}
		if _, err := n.PublishSummary(t.Context(), invalid); !errors.Is(err, node.ErrInvalid) {
			t.Errorf("an early call with NaN: got %v, want ErrInvalid", err)
		}

		nw.advance(9 * time.Millisecond)
		n.expectPublished("after 49 ms", first, 1)
		nw.advance(2 * time.Millisecond)
		n.expectPublished("after 51 ms", first+1, 3)
		nw.advance(10 * time.Second)
		n.expectPublished("without further calls", first+1, 3)
	})
}

// A waiting summary never overwrites a newer one, even if a busy event loop handles the newer one first.
func TestWaitingSummaryYieldsToNewer(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		n := nw.startPublisher()
		// After a stall, a heartbeat is allowed, and the loop chooses at random between its timer and the next job.
		stall := func(time.Time, *gossip.Machine) { time.Sleep(gossip.PublishSpacing) }
		for range 50 {
			n.publishMean(1)
			n.publishMean(2)
			n.parts.Loop.Post(stall)
			go n.publishMean(3)
			synctest.Wait()
			n.parts.Loop.Post(stall)
			nw.advance(time.Second)
			n.expectPublished("after the newer call", n.sequence(nw.t), 3)
		}
	})
}

// A node that is still notifying its peers of a stop reports the stop, and not a failure to publish.
func TestPublishDuringAStop(t *testing.T) {
	runNetwork(t, 100*time.Millisecond, func(nw *testNetwork) {
		app := nw.joinServer(1, nw.startFounder(), func(tn *testNode) { tn.cfg.Signature.Source = config.SourceApplication })
		closed := make(chan error, 1)
		go func() { closed <- app.Close() }()
		nw.advance(50 * time.Millisecond) // the peer has not responded yet
		if _, err := app.PublishSummary(nw.t.Context(), node.Summary{}); !errors.Is(err, node.ErrStopped) {
			t.Errorf("PublishSummary: got %v, want ErrStopped", err)
		}
		if err := <-closed; err != nil {
			t.Errorf("Close: got %v, want no error", err)
		}
	})
}
