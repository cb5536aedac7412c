package integration

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/replication"
	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// Nodes that load different samples end up with all of them, and then stop transferring.
func TestSamplesConverge(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		nodes := []*testNode{f, nw.joinServer(1, f), nw.joinServer(2, f), nw.joinServer(3, f)}
		nw.waitForAlivePeers(time.Minute, nodes, 3)
		for i, n := range nodes {
			n.loadSamples(uint64(i+1), 500, float32(i))
		}
		took := nw.waitFor(time.Minute, "every node has all samples", func() bool {
			for _, n := range nodes {
				if n.sampleCount() != 2000 {
					return false
				}
			}
			return true
		})
		t.Log(took)
		nw.advance(time.Minute)
		for _, n := range nodes {
			if fetched, sent := n.dataRates(); fetched+sent > 2000 {
				t.Errorf("after converging, %s still fetches %d B/s and sends %d B/s, want at most 2000 in all",
					n.name, fetched, sent)
			}
		}
		stopAll(nodes)
	})
}

// A few new samples among thousands of shared ones reach every node soon. So does a deletion of all samples.
func TestFewNewSamplesSpread(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		nodes := []*testNode{f, nw.joinServer(1, f), nw.joinServer(2, f)}
		nw.waitForAlivePeers(time.Minute, nodes, 2)
		f.loadSamples(1, 8000, 0)
		took := nw.waitForSamples(2*time.Minute, nodes, 8000)
		t.Log(took)
		nw.advance(5 * time.Minute)
		nodes[1].loadSamples(2, 3, 0)
		took = nw.waitForSamples(time.Minute, nodes, 8003)
		t.Log(took)
		nw.waitFor(time.Second, "an event reports that the data differs", func() bool { return len(f.eventDetails(gossip.KindDiffering)) > 0 })
		nw.advance(time.Minute)
		if got := nodes[2].eventDetails(gossip.KindAlike); len(got) == 0 || !strings.Contains(got[0], "fetched 8000 items") && !strings.Contains(got[0], "fetched 8003 items") {
			t.Errorf("got events %q, want the first to report the fetched samples", got)
		}

		// Both origins delete the samples that they loaded.
		for _, n := range []*testNode{f, nodes[1]} {
			if _, err := n.parts.Dir.Samples().Clear(time.Now(), false); err != nil {
				t.Fatal(err)
			}
		}
		took = nw.waitForSamples(2*time.Minute, nodes, 0)
		t.Log(took)
		stopAll(nodes)
	})
}

// data.rate limits what a node fetches and sends, and takes effect on reload. At 0, the node does neither, and peers do
// not ask it: like a version without transfers, it does not advertise that it sends data.
func TestDataRate(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n := nw.joinServer(1, f, func(tn *testNode) { tn.cfg.Data.Rate = 0 })
		nw.waitForAlivePeers(time.Minute, []*testNode{f, n}, 1)
		f.loadSamples(1, 3000, 0) // of 200 bytes each
		n.loadSamples(2, 10, 0)
		nw.advance(time.Minute)
		if f.sampleCount() != 3000 || n.sampleCount() != 10 {
			t.Errorf("with data.rate = 0, the nodes have %d and %d samples, want 3000 and 10", f.sampleCount(), n.sampleCount())
		}
		if givers := f.givers(); len(givers) > 0 {
			t.Errorf("the founder would fetch from %v, want nobody", givers)
		}
		cfg := n.cfg
		cfg.Data.Rate = 10 << 10
		n.reload(cfg)
		nw.waitFor(time.Minute, "some samples have arrived", func() bool { return n.sampleCount() > 10 })
		before := n.sampleCount()
		nw.advance(20 * time.Second)
		// 200 bytes per sample, over 20 seconds.
		if got := (n.sampleCount() - before) * 200 / 20; got < 3<<10 || got > 13<<10 {
			t.Errorf("the node fetches %d B/s, want 3 to 13 KiB/s at a limit of 10", got)
		}
		cfg.Data.Rate = 0
		n.reload(cfg)
		nw.advance(5 * time.Second)
		before = n.sampleCount()
		nw.advance(time.Minute)
		if got := n.sampleCount(); got != before {
			t.Errorf("with data.rate = 0 again, the sample count went from %d to %d", before, got)
		}
		n.reload(config.Default())
		nw.waitForSamples(time.Minute, []*testNode{f, n}, 3010)
		stopAll([]*testNode{f, n})
	})
}

// givers returns the peers from which the node would fetch data.
func (tn *testNode) givers() (ids []pki.ID) {
	tn.nw.t.Helper()
	err := tn.parts.Loop.Do(context.Background(), func(_ time.Time, m *gossip.Machine) {
		for _, g := range m.Givers() {
			ids = append(ids, g.ID)
		}
	})
	if err != nil {
		tn.nw.t.Fatal(err)
	}
	return ids
}

// A node with data.rate = 0 does not advertise that it sends data. No node fetches from it, and it
// stays alive.
func TestNodesWithoutRateAreNotAsked(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		silent, n := nw.joinServer(1, f, func(tn *testNode) { tn.cfg.Data.Rate = 0 }), nw.joinServer(2, f)
		nodes := []*testNode{f, silent, n}
		nw.waitForAlivePeers(time.Minute, nodes, 2)
		silent.loadSamples(1, 50, 3)
		f.loadSamples(2, 50, 0)
		nw.waitForSamples(time.Minute, []*testNode{f, n}, 50)
		nw.advance(time.Minute)
		for _, a := range []*testNode{f, n} {
			if slices.Contains(a.givers(), silent.ID()) {
				t.Errorf("%s would fetch from the node without a rate", a.name)
			}
		}
		nw.waitForAlivePeers(time.Second, nodes, 2)
		stopAll(nodes)
	})
}

// fakeItems implements Items with functions that the test supplies, and counts its calls.
type fakeItems struct {
	have     []byte
	offer    func(have []byte, room int) ([][]byte, error) // nil for one that never returns
	accept   func(items [][]byte) (int, error)
	asked    atomic.Int64
	accepted atomic.Int64
}

func (i *fakeItems) Have(context.Context, pki.ID) ([]byte, error) { return i.have, nil }
func (i *fakeItems) Offer(ctx context.Context, _ pki.ID, have []byte, room int) ([][]byte, error) {
	i.asked.Add(1)
	if i.offer == nil {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return i.offer(have, room)
}

func (i *fakeItems) Accept(_ context.Context, _ pki.ID, items [][]byte) (int, error) {
	if i.accept == nil {
		return 0, nil
	}
	return i.accept(items)
}
func (i *fakeItems) Accepted(pki.ID, [][]byte) { i.accepted.Add(1) }

// joinWithItems joins a node that replicates items. It publishes a very different data signature, with the dimension
// that loadSamples uses.
func (nw *testNetwork) joinWithItems(i int, f *testNode, items *fakeItems) *testNode {
	nw.t.Helper()
	a := nw.joinServer(i, f, func(tn *testNode) {
		tn.cfg.Signature.Source = config.SourceApplication
		tn.editOptions = func(o *instance.Options) { o.Items = items }
	})
	mean, histogram := make([]float64, 50), make([]float64, 64)
	mean[0], histogram[63] = 1000*float64(i), 1
	n := a.Node
	go func() {
		for {
			_, _ = n.PublishSummary(context.Background(), node.Summary{Mean: mean, Histogram: histogram, Count: 1000})
			select {
			case <-time.After(time.Second):
			case <-n.Stopping():
				return
			}
		}
	}()
	return a
}

// item encodes a sample as peers send it.
func item(version uint16, sample ...float32) []byte {
	b := binary.BigEndian.AppendUint16([]byte{1}, version)
	for _, x := range sample {
		b = binary.BigEndian.AppendUint32(b, math.Float32bits(x))
	}
	return b
}

// A peer with a very different data signature sends garbage, NaN, samples of another dimension or endless empty
// progress, or it hangs or panics. Nothing from it is stored, the other peers' samples still arrive, and it is rarely
// asked again.
func TestHostileDataSender(t *testing.T) {
	parallel(t)
	testenv.Long(t)
	nan := make([]float32, 50)
	nan[7] = float32(math.NaN())
	var ends atomic.Uint64
	for what, c := range map[string]struct {
		offer     func([]byte, int) ([][]byte, error)
		most      int64 // requests per node in the two minutes after the others have converged
		misbehave bool  // whether the peer is reported as misbehaving
	}{
		"garbage":           {func([]byte, int) ([][]byte, error) { return [][]byte{[]byte("garbage")}, nil }, 0, true},
		"NaN":               {func([]byte, int) ([][]byte, error) { return [][]byte{item(1, nan...)}, nil }, 0, true},
		"another dimension": {func([]byte, int) ([][]byte, error) { return [][]byte{item(1, 1, 2, 3)}, nil }, 0, true},
		// Each response holds only an end marker (item type 7) with a new cursor and two hashes, and no sample.
		"no end": {func([]byte, int) ([][]byte, error) {
			cursor := binary.BigEndian.AppendUint64([]byte{7}, ends.Add(1))
			return [][]byte{append(cursor, make([]byte, 2*8)...)}, nil
		}, 8 * 200, false},
		"no answer": {nil, 8, false}, // without an offer function, Offer hangs
		"a panic":   {func([]byte, int) ([][]byte, error) { panic("in the program") }, 8, false},
	} {
		t.Run(what, func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				f := nw.startFounder()
				n := nw.joinServer(1, f)
				items := &fakeItems{offer: c.offer}
				hostile := nw.joinWithItems(2, f, items)
				nw.waitForAlivePeers(time.Minute, []*testNode{f, n, hostile}, 2)
				f.loadSamples(1, 500, 0)
				n.loadSamples(2, 500, 1)
				nw.waitForSamples(time.Minute, []*testNode{f, n}, 1000)
				if items.asked.Load() == 0 {
					t.Error("the hostile peer was never asked, so the test shows nothing")
				}
				before := items.asked.Load()
				nw.advance(2 * time.Minute)
				if asked := items.asked.Load() - before; asked > 2*c.most { // by two nodes
					t.Errorf("the hostile peer got %d more requests, want at most %d", asked, 2*c.most)
				}
				if reported := len(f.eventDetails(gossip.KindMisbehaved)) > 0; reported != c.misbehave {
					t.Errorf("got misbehavior events %q, want some: %t", f.eventDetails(gossip.KindMisbehaved), c.misbehave)
				}
				if f.sampleCount() != 1000 || n.sampleCount() != 1000 {
					t.Errorf("the honest nodes have %d and %d samples, want 1000 each", f.sampleCount(), n.sampleCount())
				}
				stopAll([]*testNode{f, n, hostile})
			})
		})
	}
}

// A peer publishes a very different data signature, but has nothing new. It does not starve replication between the honest
// nodes: 3,000 samples arrive within 15 s, and the lying peer gets at most 20 requests meanwhile. While other peers
// have new data, a peer that delivers none gets at most half of a node's requests.
func TestFalseSignatureAttractsLittle(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n := nw.joinServer(1, f)
		liar := &fakeItems{offer: func([]byte, int) ([][]byte, error) { return nil, nil }}
		bad := nw.joinWithItems(2, f, liar)
		nw.waitForAlivePeers(time.Minute, []*testNode{f, n, bad}, 2)
		f.loadSamples(1, 3000, 0)
		took := nw.waitForSamples(time.Minute, []*testNode{f, n}, 3000)
		if took > 15*time.Second || liar.asked.Load() > 20 {
			t.Errorf("replication took %s, with %d requests to the lying peer; want at most 15s and 20", took, liar.asked.Load())
		}
		stopAll([]*testNode{f, n, bad})
	})
}

// A member sends invalid transfer requests, never acknowledges what it gets, and holds as many calls open as it can. It
// is refused, gets no more than data.rate allows, and other members are still served. It holds only one of the node's
// four transfer slots.
func TestHostileDataRequester(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		items := &fakeItems{offer: func(_ []byte, room int) ([][]byte, error) { return [][]byte{make([]byte, room-4)}, nil }}
		f := nw.startFounderWithItems(items)
		// request starts a transfer with a Have of the given length and the capacity room. It returns the stream, and the
		// number of item bytes in the first response.
		request := func(a *attacker, have, room int) (gossippb.Gossip_TransferClient, int, error) {
			stream, err := a.gossip(f).Transfer(context.Background())
			if err == nil {
				err = stream.Send(&gossippb.TransferRequest{Have: make([]byte, have), Room: uint32(room)})
			}
			if err != nil {
				return nil, 0, err
			}
			resp, err := stream.Recv()
			return stream, len(slices.Concat(resp.GetItems()...)), err
		}
		var members []*attacker
		for _, ip := range []string{"10.0.9.1", "10.0.9.2", "10.0.9.3", "10.0.9.4", "10.0.9.5"} {
			members = append(members, nw.admittedAttacker(ip, f, pki.Server))
		}
		a := members[0]

		// Requests beyond the limits are invalid.
		for _, c := range []struct{ have, room int }{{transport.MaxHave + 1, 100}, {0, transfers.MaxBulk + 1}, {0, -1}} {
			if _, _, err := request(a, c.have, c.room); status.Code(err) != codes.InvalidArgument {
				t.Errorf("request %+v: got %v, want InvalidArgument", c, err)
			}
		}
		nw.advance(time.Second)

		// Each member holds a call open, until the sender's slots are used up.
		for i, m := range members {
			if _, _, err := request(m, 0, 100); i < replication.MaxSending && err != nil || i >= replication.MaxSending && status.Code(err) != codes.ResourceExhausted {
				t.Errorf("call %d: got %v, want success for the first %d and then ResourceExhausted",
					i+1, err, replication.MaxSending)
			}
			if _, _, err := request(a, 0, 100); status.Code(err) != codes.ResourceExhausted {
				t.Errorf("a second call of one member: got %v, want ResourceExhausted", err)
			}
		}
		nw.advance(transport.TransferTime + time.Second)
		if items.accepted.Load() > 0 {
			t.Error("Accepted was called for items that nobody acknowledged")
		}

		// The unacknowledged transfers have timed out. Only an acknowledgment makes the node call Accepted.
		for i, accepted := range []bool{false, true} {
			stream, _, err := request(members[4], 0, 100)
			if err != nil {
				t.Fatalf("the transfer slots were not released: %v", err)
			}
			if err := errors.Join(stream.Send(&gossippb.TransferRequest{Accepted: accepted}), stream.CloseSend()); err != nil {
				t.Error(err)
			}
			nw.advance(time.Second)
			if items.accepted.Load() != int64(i) {
				t.Errorf("after a response with Accepted = %t, the application saw %d accepted transfers, want %d",
					accepted, items.accepted.Load(), i)
			}
		}

		// One member fetches as fast as it can. It may get 30 s of data.rate, and 2 s more for the burst.
		got, start := 0, time.Now()
		for time.Since(start) < 30*time.Second { // as fast as it can
			stream, n, err := request(a, 0, transport.MaxRoom)
			got += n
			if err == nil {
				_ = stream.CloseSend()
				_, _ = stream.Recv()
			}
			nw.advance(10 * time.Millisecond)
		}
		if most := 32 * int(f.cfg.Data.Rate); got > most || got < most/2 {
			t.Errorf("the member got %d bytes in 30s, want %d to %d", got, most/2, most)
		}
		stopAll([]*testNode{f})
	})
}

// startFounderWithItems starts a founder that replicates items.
func (nw *testNetwork) startFounderWithItems(items *fakeItems) *testNode {
	return nw.startFounder(func(tn *testNode) {
		tn.cfg.Signature.Source = config.SourceApplication
		tn.editOptions = func(o *instance.Options) { o.Items = items }
	})
}

// An endlessSender sends responses of a fixed size until the stream fails.
type endlessSender struct {
	gossippb.UnimplementedGossipServer
	size  int
	ended chan error
}

func (e *endlessSender) Transfer(stream gossippb.Gossip_TransferServer) error {
	for {
		if err := stream.Send(&gossippb.TransferResponse{Items: [][]byte{make([]byte, e.size)}}); err != nil {
			e.ended <- err
			return err
		}
	}
}

// A peer sends a response that is larger than requested, or an endless series of them. The former is refused, and of
// the latter only the first is read.
func TestDataSenderSendsTooMuch(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		for _, c := range []struct {
			size  int    // of each response; the request allows 1,000 bytes
			taken int    // how many responses are accepted
			why   string // part of the error; empty for success
		}{
			{100, 1, ""},
			{1001, 0, "1001 bytes, more than the requested maximum of 1000"},
			{transport.MaxMessage, 0, "larger than max"},
		} {
			sender := nw.admittedAttacker("10.0.9.1", f, pki.Server)
			requester := nw.admittedAttacker("10.0.9.2", f, pki.Server)
			e := &endlessSender{size: c.size, ended: make(chan error, 1)}
			conn, err := requester.pool.Conn(sender.ID(), []string{sender.serveGossip(e)})
			if err != nil {
				t.Fatal(err)
			}
			taken, start := 0, time.Now()
			err = transport.AskTransfer(context.Background(), conn, nil, 1000, func([][]byte) error { taken++; return nil })
			wrongError := (c.why == "" && err != nil) || (c.why != "" && (err == nil || !strings.Contains(err.Error(), c.why)))
			if wrongError || taken != c.taken {
				t.Errorf("responses of %d bytes: accepted %d with error %v, want %d with %q", c.size, taken, err, c.taken, c.why)
			}
			<-e.ended
			if time.Since(start) > transport.TransferTime+time.Second {
				t.Errorf("the peer could send for %s, want at most %s", time.Since(start), transport.TransferTime+time.Second)
			}
		}
		stopAll([]*testNode{f})
	})
}

// A panic in an application's Items fails the transfer. The node survives, and does not report its peer as misbehaving.
func TestItemsThatPanic(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		offerOne := func([]byte, int) ([][]byte, error) { return [][]byte{{1}}, nil }
		goodItems := &fakeItems{offer: offerOne}
		good := nw.joinWithItems(1, f, goodItems)
		var panics atomic.Int64
		panicking := nw.joinWithItems(2, f, &fakeItems{offer: offerOne, accept: func([][]byte) (int, error) { panics.Add(1); panic("in the program") }})
		nw.waitFor(time.Minute, "Accept has been called", func() bool { return panics.Load() > 0 })
		nw.advance(10 * time.Second)
		if got := panicking.eventDetails(gossip.KindMisbehaved); len(got) > 0 {
			t.Errorf("the peer is blamed: %q", got)
		}
		nw.waitForAlivePeers(time.Second, []*testNode{f, good, panicking}, 2)
		stopAll([]*testNode{f, good, panicking})
	})
}

// A node whose disk is full does not blame the peer that sent it samples. They arrive once space is available.
func TestFullDiskBlamesNobody(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n := nw.joinServer(1, f)
		nw.waitForAlivePeers(time.Minute, []*testNode{f, n}, 1)
		full, undo := n.injectFullDisk(syscall.ENOSPC)
		defer undo()
		full.Store(true)
		f.loadSamples(1, 100, 0)
		nw.advance(20 * time.Second)
		if got := n.eventDetails(gossip.KindMisbehaved); len(got) > 0 || n.sampleCount() > 0 {
			t.Errorf("on a full disk: got %d samples and misbehavior events %q, want neither", n.sampleCount(), got)
		}
		full.Store(false)
		nw.waitForSamples(time.Minute, []*testNode{f, n}, 100)
		stopAll([]*testNode{f, n})
	})
}

// If an application's Items.Have returns more than the limit, the node logs it.
func TestOversizedHaveIsLogged(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		peers := &fakeItems{offer: func([]byte, int) ([][]byte, error) { return [][]byte{{1}}, nil }}
		var log *bytes.Buffer
		f := nw.startFounder(func(tn *testNode) {
			log = tn.logged()
			logs := tn.editOptions
			tn.cfg.Signature.Source = config.SourceApplication
			tn.editOptions = func(o *instance.Options) { logs(o); o.Items = &fakeItems{have: make([]byte, transport.MaxHave+1)} }
		})
		n := nw.joinWithItems(1, f, peers)
		for range 10 {
			if _, err := f.PublishSummary(context.Background(), node.Summary{Mean: make([]float64, 50), Histogram: []float64{63: 1}, Count: 1}); err != nil {
				t.Error(err)
			}
			nw.advance(time.Second)
		}
		stopAll([]*testNode{f, n})
		if !strings.Contains(log.String(), "Items.Have returned 4097 bytes (limit 4096)") {
			t.Errorf("the log does not report the oversized Have:\n%s", log)
		}
	})
}

// A correction of one value, too small to show in a data signature, reaches every node soon.
func TestSmallCorrectionSpreads(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		nodes := []*testNode{f, nw.joinServer(1, f), nw.joinServer(2, f)}
		nw.waitForAlivePeers(time.Minute, nodes, 2)
		places := make([][]float32, 2000) // latitudes and longitudes
		for i := range places {
			places[i] = []float32{52 + float32(i)/4096, 13 + float32(i%7)/64}
		}
		replace := func() {
			if _, err := f.ReplaceData(context.Background(), func() ([][]float32, bool, error) { return places, false, nil }); err != nil {
				t.Fatal(err)
			}
		}
		replace()
		nw.waitForSamples(time.Minute, nodes, len(places))
		nw.advance(time.Minute)
		places[7] = []float32{52.0001, 13}
		replace()
		took := nw.waitFor(time.Minute, "every node has the correction", func() bool {
			return !slices.ContainsFunc(nodes, func(n *testNode) bool {
				all, err := n.parts.Dir.Samples().Draw(rand.New(rand.NewPCG(1, 1)), len(places))
				return err != nil || !slices.ContainsFunc(all, func(s []float32) bool { return s[0] == places[7][0] })
			})
		})
		t.Log(took)
		stopAll(nodes)
	})
}

// An origin replaces its samples with ones of another dimension. The change spreads, although peers can no longer
// compare their data signatures with the origin's.
func TestReplaceWithAnotherDimensionSpreads(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		nodes := []*testNode{f, nw.joinServer(1, f), nw.joinServer(2, f)}
		nw.waitForAlivePeers(time.Minute, nodes, 2)
		f.loadSamples(1, 1500, 0)
		nw.waitForSamples(time.Minute, nodes, 1500)
		nw.advance(10 * time.Second)
		if _, err := f.ReplaceData(context.Background(), func() ([][]float32, bool, error) { return [][]float32{{1, 2}, {3, 4}}, false, nil }); err != nil {
			t.Fatal(err)
		}
		took := nw.waitForSamples(time.Minute, nodes, 2)
		t.Log(took)
		for _, n := range nodes {
			if got := n.eventDetails(gossip.KindMisbehaved); len(got) > 0 {
				t.Errorf("%s reported misbehavior: %q", n.name, got)
			}
		}
		stopAll(nodes)
	})
}

// dataRates returns how many bytes per second the node has recently fetched and sent.
func (tn *testNode) dataRates() (in, out uint64) {
	p := tn.replication()
	return p.TakeRate, p.GiveRate
}
