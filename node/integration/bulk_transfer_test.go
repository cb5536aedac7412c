package integration

import (
	"context"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// maxRate configures a data.rate of 64 MiB/s.
func maxRate(tn *testNode) { tn.cfg.Data.Rate = 64 << 20 }

// setRate changes the data.rate of the running node.
func (tn *testNode) setRate(limit config.Bytes) {
	cfg := tn.cfg
	cfg.Data.Rate = limit
	tn.reload(cfg)
}

// loadLarge loads n samples of 4 KiB each.
func (tn *testNode) loadLarge(n int) {
	tn.nw.t.Helper()
	samples := make([][]float32, n)
	for i := range samples {
		samples[i] = make([]float32, 1024)
		samples[i][0] = float32(i)
	}
	if _, err := tn.LoadData(context.Background(), func() ([][]float32, bool, error) { return samples, false, nil }); err != nil {
		tn.nw.t.Fatal(err)
	}
}

// replication returns a snapshot in which only the replication fields are set.
func (tn *testNode) replication() core.Snapshot {
	p := core.Snapshot{Now: time.Now()}
	tn.parts.Replicator.Describe(&p)
	return p
}

// Of a sender and a receiver, only the node whose data.rate limits the transfer reports a limit. Once both rates are
// raised, the remaining samples arrive in bulk batches, which a full disk merely delays.
func TestRaisingTheDataRate(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 50*time.Millisecond, func(nw *testNetwork) {
		const total = 3000
		sender := nw.startFounder(maxRate)
		receiver := nw.joinServer(1, sender, func(tn *testNode) { tn.cfg.Data.Rate = 64 << 10 })
		nw.waitForAlivePeers(time.Minute, []*testNode{sender, receiver}, 1)

		// The receiver has the lower rate.
		sender.loadLarge(total)
		nw.advance(15 * time.Second)
		if in, out := receiver.replication(), sender.replication(); !in.TakeLimited || in.GiveLimited || out.GiveLimited ||
			in.DataExpected != total {
			t.Errorf("want only the receiver to report a limit: receiver %+v, sender %+v", in, out)
		}

		// The sender has the lower rate.
		sender.setRate(64 << 10)
		receiver.setRate(64 << 20)
		nw.advance(15 * time.Second)
		if in, out := receiver.replication(), sender.replication(); in.TakeLimited || !out.GiveLimited ||
			in.TakeRate < 40<<10 || in.TakeRate > 80<<10 {
			t.Errorf("want only the sender to report a limit, at about 64 KiB/s: receiver %+v, sender %+v", in, out)
		}

		// Both rates are high.
		sender.setRate(64 << 20)
		start := receiver.sampleCount()
		if took := nw.waitFor(time.Minute, "4 MB arrive",
			func() bool { return receiver.sampleCount() > start+1000 }); took > 4*time.Second {
			t.Errorf("4 MB took %s, want at most 4s", took) // 15 s in batches of one message
		}

		// The receiver's disk fills up for a while.
		full, undo := receiver.injectFullDisk(syscall.ENOSPC)
		defer undo()
		full.Store(true)
		nw.advance(5 * time.Second)
		if got := receiver.eventDetails(gossip.KindMisbehaved); len(got) > 0 || receiver.sampleCount() == total {
			t.Errorf("on a full disk: got %d samples and misbehavior events %q, want a paused transfer and no events",
				receiver.sampleCount(), got)
		}
		full.Store(false)
		nw.waitForSamples(time.Minute, []*testNode{sender, receiver}, total)
		nw.advance(15 * time.Second)
		if in, out := receiver.replication(), sender.replication(); in.TakeLimited || out.GiveLimited || in.DataExpected != 0 {
			t.Errorf("after the transfer, want no limit and no expected data: receiver %+v, sender %+v", in, out)
		}
		stopAll([]*testNode{sender, receiver})
	})
}

// A link drops to 128 kbit/s during a bulk batch. The receiver abandons the batch with its connection, continues in small
// batches, and loses nothing. Neither node declares the other dead.
func TestLinkTurnsSlow(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 20*time.Millisecond, func(nw *testNetwork) {
		const total = 2000
		founder := nw.startFounder(maxRate)
		link := rate.NewLimiter(rate.Inf, packetSize)
		n := nw.joinServer(1, founder, func(tn *testNode) { maxRate(tn); tn.behind(link) })
		nodes := []*testNode{founder, n}
		nw.waitForAlivePeers(time.Minute, nodes, 1)
		founder.loadLarge(total)
		nw.waitFor(time.Minute, "the batches are large", func() bool { return n.sampleCount() > 400 })
		link.SetLimit(16_000) // bytes per second
		nw.advance(time.Second)
		before := n.sampleCount()
		nw.advance(20 * time.Second)
		if got := n.sampleCount() - before; got < 15 || before == total { // the link can carry 78 samples in 20 s
			t.Errorf("%d samples arrived over the slow link, after %d before it; want at least 15", got, before)
		}
		link.SetLimit(rate.Inf)
		nw.waitForSamples(30*time.Second, nodes, total)
		for _, n := range nodes {
			if dead := n.eventDetails(gossip.KindDead); len(dead) > 0 {
				t.Errorf("%s reported %q", n.name, dead)
			}
		}
		stopAll(nodes)
		nw.advance(time.Second)
	})
}

// A bulkSender sends the same message a number of times, and announces more after each.
type bulkSender struct {
	gossippb.UnimplementedGossipServer
	items [][]byte
	times int
	pause time.Duration
}

func (g *bulkSender) Transfer(stream gossippb.Gossip_TransferServer) error {
	for range g.times {
		if err := stream.Send(&gossippb.TransferResponse{Items: g.items, More: true}); err != nil {
			return err
		}
		select {
		case <-time.After(g.pause):
		case <-stream.Context().Done():
		}
	}
	return nil
}

// A bulk response is limited in bytes, items and time. A response that exceeds a limit or ends early is an error.
// One with tiny items or without end makes the node wait 2 s, and return to small batches for a while.
func TestBulkResponseLimits(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		for wantErr, service := range map[string]*bulkSender{
			"more than the requested maximum": {items: [][]byte{make([]byte, transport.MaxRoom)}, times: 100},
			"more than 16384 items":           {items: make([][]byte, 10_000), times: 2},
			"deadline exceeded":               {times: 5, pause: time.Second},
			"EOF":                             {items: [][]byte{{1}}, times: 2}, // announces more items, and then ends
		} {
			sender, requester := nw.admittedAttacker("10.0.9.1", f, pki.Server), nw.admittedAttacker("10.0.9.2", f, pki.Server)
			conn, err := requester.pool.Conn(sender.ID(), []string{sender.serveGossip(service)})
			if err != nil {
				t.Fatal(err)
			}
			err = transport.AskTransfer(context.Background(), conn, nil, transfers.MaxBulk, func([][]byte) error { return nil })
			if err == nil || !strings.Contains(err.Error(), wantErr) {
				t.Errorf("AskTransfer: got %v, want an error that contains %q", err, wantErr)
			}
		}
		stopAll([]*testNode{f})
	})
}

// A node sends no more at once than its own data.rate allows, whatever a member asks for. A member
// that does not read loses its slot. Its batch is dropped after 2 s.
func TestBulkRequestLimits(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		founder.loadLarge(1200)
		member := nw.admittedAttacker("10.0.9.1", founder, pki.Server)

		// A request of kind 2 whose other fields are zero asks for all samples.
		have := make([]byte, 39)
		have[0] = 2
		// ask requests the largest possible batch, and reads the first message of the response.
		ask := func() (gossippb.Gossip_TransferClient, *gossippb.TransferResponse, error) {
			stream, err := member.gossip(founder).Transfer(context.Background())
			if err != nil {
				t.Fatal(err)
			}
			_ = stream.Send(&gossippb.TransferRequest{Have: have, Room: transfers.MaxBulk})
			resp, err := stream.Recv()
			return stream, resp, err
		}

		// The size of the batch follows the sender's rate.
		for limit, want := range map[config.Bytes]int{256 << 10: transport.MaxRoom, 5 << 20: 1 << 20, 64 << 20: transfers.MaxBulk} {
			founder.setRate(limit)
			nw.advance(2 * time.Second)
			stream, resp, err := ask()
			size := 0
			for ; err == nil; resp, err = stream.Recv() {
				for _, item := range resp.GetItems() {
					size += len(item)
				}
				_ = stream.CloseSend()
			}
			if size > want || size < want*9/10 {
				t.Errorf("at %s per second: %d bytes, want about %d", limit, size, want)
			}
		}
		founder.setRate(64 << 20)
		// The first unread call holds the member's slot, so the second is refused. By the third, the first has timed out.
		for i, want := range []codes.Code{codes.OK, codes.ResourceExhausted, codes.OK} {
			nw.advance(transport.TransferTime * 2 / 3)
			if _, _, err := ask(); status.Code(err) != want {
				t.Errorf("unread call %d: got %v, want %s", i+1, err, want)
			}
		}
		stopAll([]*testNode{founder})
	})
}

// An application that replicates its own items is never asked for more bytes than one message holds, even if a peer
// requests a bulk batch.
func TestItemsGetNoBulkRequests(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		var askedBytes atomic.Int64
		founder := nw.startFounderWithItems(&fakeItems{offer: func(_ []byte, capacity int) ([][]byte, error) {
			askedBytes.Store(int64(capacity))
			return nil, nil
		}})
		founder.setRate(64 << 20)
		nw.advance(time.Second)
		_, done, err := founder.parts.Replicator.Give(context.Background(), pki.ID{1}, nil, transfers.MaxBulk)
		if err != nil {
			t.Fatal(err)
		}
		done(false)
		if askedBytes.Load() != transport.MaxRoom {
			t.Errorf("the application was asked for %d bytes, want %d", askedBytes.Load(), transport.MaxRoom)
		}
		stopAll([]*testNode{founder})
	})
}

// Across a long distance, a batch takes one round trip, even if it exceeds the initial flow-control window of application
// calls.
func TestBulkBatchTakesOneRoundTrip(t *testing.T) {
	testenv.Medium(t)
	const oneWay, dataRate = 150 * time.Millisecond, 4 << 20
	runNetwork(t, oneWay, func(nw *testNetwork) {
		perBatch := transfers.BulkLimit(dataRate) / 4096 // samples of 4 KiB
		configure := func(tn *testNode) { tn.cfg.Data.Rate, tn.cfg.Proxy.Memory = dataRate, 64<<20 }
		founder := nw.startFounder(configure)
		n := nw.joinServer(1, founder, configure)
		nodes := []*testNode{founder, n}
		nw.waitForAlivePeers(time.Minute, nodes, 1)
		founder.loadLarge(6 * perBatch)
		nw.waitFor(time.Minute, "the batches have grown", func() bool { return n.sampleCount() > perBatch })
		start := n.sampleCount()
		// Three and a half round trips must deliver at least two and a half batches.
		nw.advance(7 * oneWay)
		if got := n.sampleCount() - start; got < 5*perBatch/2 {
			t.Errorf("%d samples arrived in three round trips, and a batch holds about %d", got, perBatch)
		}
		stopAll(nodes)
	})
}
