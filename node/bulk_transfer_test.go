package node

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

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/transfers"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

func maxRate(a *actor) { a.cfg.Data.Rate = 64 << 20 }

func (a *actor) setRate(limit config.Bytes) {
	cfg := a.cfg
	cfg.Data.Rate = limit
	a.reload(cfg)
}

// loadLarge loads n samples of 4 KiB each.
func (a *actor) loadLarge(n int) {
	a.w.t.Helper()
	samples := make([][]float32, n)
	for i := range samples {
		samples[i] = make([]float32, 1024)
		samples[i][0] = float32(i)
	}
	if _, err := a.LoadData(context.Background(), func() ([][]float32, bool, error) { return samples, false, nil }); err != nil {
		a.w.t.Fatal(err)
	}
}

func (a *actor) replication() admin.Picture {
	p := admin.Picture{Now: time.Now()}
	a.replicator.Describe(&p)
	return p
}

// Each node reports only its own limit. Once both are raised, the rest arrives in bulk batches, which
// a full disk merely delays.
func TestRaisingTheDataRate(t *testing.T) {
	inWorld(t, 50*time.Millisecond, func(w *world) {
		const total = 3000
		f := w.founder(maxRate)
		n := w.joinerWith(1, f, func(a *actor) { a.cfg.Data.Rate = 64 << 10 })
		w.allAlive(time.Minute, []*actor{f, n}, 1)
		f.loadLarge(total)
		w.pass(15 * time.Second)
		if in, out := n.replication(), f.replication(); !in.TakeLimited || in.GiveLimited || out.GiveLimited || in.DataExpected != total {
			t.Errorf("with a limited receiver: %+v, and the sender %+v", in, out)
		}
		f.setRate(64 << 10)
		n.setRate(64 << 20)
		w.pass(15 * time.Second)
		if in, out := n.replication(), f.replication(); in.TakeLimited || !out.GiveLimited || in.TakeRate < 40<<10 || in.TakeRate > 80<<10 {
			t.Errorf("with a limited sender: %+v, and the sender %+v", in, out)
		}
		f.setRate(64 << 20)
		start := n.samples()
		if took := w.until(time.Minute, "4 MB arrive", func() bool { return n.samples() > start+1000 }); took > 4*time.Second {
			t.Errorf("4 MB took %s", took) // 15 s in batches of one message
		}
		full, undo := n.fills(syscall.ENOSPC)
		defer undo()
		full.Store(true)
		w.pass(5 * time.Second)
		if got := n.notices(gossip.KindMisbehaved); len(got) > 0 || n.samples() == total {
			t.Errorf("on a full disk: %d samples, %q", n.samples(), got)
		}
		full.Store(false)
		w.allHave(time.Minute, []*actor{f, n}, total)
		w.pass(15 * time.Second)
		if in, out := n.replication(), f.replication(); in.TakeLimited || out.GiveLimited || in.DataExpected != 0 {
			t.Errorf("afterward: %+v, and the sender %+v", in, out)
		}
		haltAll([]*actor{f, n})
	})
}

// A link drops to 128 kbit/s during a bulk batch. The node abandons the batch with its connection,
// continues in small ones, and loses nothing.
func TestLinkTurnsSlow(t *testing.T) {
	inWorld(t, 20*time.Millisecond, func(w *world) {
		const total = 2000
		f, link := w.founder(maxRate), rate.NewLimiter(rate.Inf, packetSize)
		n := w.joinerWith(1, f, func(a *actor) { maxRate(a); a.behind(link) })
		nodes := []*actor{f, n}
		w.allAlive(time.Minute, nodes, 1)
		f.loadLarge(total)
		w.until(time.Minute, "the batches are large", func() bool { return n.samples() > 400 })
		link.SetLimit(16_000)
		w.pass(time.Second)
		before := n.samples()
		w.pass(20 * time.Second)
		if got := n.samples() - before; got < 15 || before == total { // the link can carry 78
			t.Errorf("%d samples arrived, after %d", got, before)
		}
		link.SetLimit(rate.Inf)
		w.allHave(30*time.Second, nodes, total)
		for _, n := range nodes {
			if dead := n.notices(gossip.KindDead); len(dead) > 0 {
				t.Errorf("%s reported %q", n.name, dead)
			}
		}
		haltAll(nodes)
		w.pass(time.Second)
	})
}

// A bulkGiver sends the same message a number of times, and announces more after each.
type bulkGiver struct {
	gossippb.UnimplementedGossipServer
	items [][]byte
	times int
	pause time.Duration
}

func (g *bulkGiver) Transfer(stream gossippb.Gossip_TransferServer) error {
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

// A bulk response is limited in bytes, items and time, and none of an incomplete one is stored.
func TestBulkResponseLimits(t *testing.T) {
	inWorld(t, time.Millisecond, func(w *world) {
		f := w.founder()
		for why, g := range map[string]*bulkGiver{
			"more than the requested maximum": {items: [][]byte{make([]byte, transport.MaxRoom)}, times: 100},
			"more than 16384 items":           {items: make([][]byte, 10_000), times: 2},
			"deadline exceeded":               {times: 5, pause: time.Second},
			"EOF":                             {items: [][]byte{{1}}, times: 2},
		} {
			giver, asker := w.member("10.0.9.1", f, pki.Server), w.member("10.0.9.2", f, pki.Server)
			conn, err := asker.pool.Conn(giver.ID(), []string{giver.serveGossip(g)})
			if err != nil {
				t.Fatal(err)
			}
			err = transport.AskTransfer(context.Background(), conn, nil, transfers.MaxBulk, func([][]byte) error { return nil })
			if err == nil || !strings.Contains(err.Error(), why) {
				t.Errorf("got %v, want %s", err, why)
			}
		}
		haltAll([]*actor{f})
	})
}

// A node sends no more at once than its own data.rate allows, whatever a member asks for. A member
// that does not read loses its slot.
func TestBulkRequestLimits(t *testing.T) {
	inWorld(t, time.Millisecond, func(w *world) {
		f := w.founder()
		f.loadLarge(1200)
		a := w.member("10.0.9.1", f, pki.Server)
		have, err := f.Node.dir.Samples().Request(time.Now(), &store.Pull{Legacy: true}, 0)
		if err != nil {
			t.Fatal(err)
		}
		have = have[:39]   // without names
		clear(have[13:21]) // to the last key
		ask := func() (gossippb.Gossip_TransferClient, *gossippb.TransferResponse, error) {
			stream, err := a.gossip(f).Transfer(context.Background())
			if err != nil {
				t.Fatal(err)
			}
			_ = stream.Send(&gossippb.TransferRequest{Have: have, Room: transfers.MaxBulk})
			resp, err := stream.Recv()
			return stream, resp, err
		}
		for limit, want := range map[config.Bytes]int{256 << 10: transport.MaxRoom, 5 << 20: 1 << 20, 64 << 20: transfers.MaxBulk} {
			f.setRate(limit)
			w.pass(2 * time.Second)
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
		f.setRate(64 << 20)
		for i, want := range []codes.Code{codes.OK, codes.ResourceExhausted, codes.OK} {
			w.pass(transport.TransferTime * 2 / 3)
			if _, _, err := ask(); status.Code(err) != want {
				t.Errorf("unread call %d: %v", i+1, err)
			}
		}
		haltAll([]*actor{f})
	})
}

// An application is never asked for more than one message holds.
func TestItemsGetNoBulkRequests(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		var most atomic.Int64
		f := w.trader0(&traded{offer: func(_ []byte, room int) ([][]byte, error) { most.Store(int64(room)); return nil, nil }})
		f.setRate(64 << 20)
		w.pass(time.Second)
		_, done, err := f.replicator.Give(context.Background(), pki.ID{1}, nil, transfers.MaxBulk)
		if err != nil {
			t.Fatal(err)
		}
		if done(false); most.Load() != transport.MaxRoom {
			t.Errorf("the application was asked for %d bytes", most.Load())
		}
		haltAll([]*actor{f})
	})
}
