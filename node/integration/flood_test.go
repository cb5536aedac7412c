package integration

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// maxGrowth is the most that a flood may grow the heap, in bytes.
const maxGrowth = 64 << 20

// A heapMeter tracks the largest growth of the heap since its creation.
type heapMeter struct {
	t      *testing.T
	before uint64
	most   int64
}

// heapNow returns the size of the heap after a garbage collection.
func heapNow() uint64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return m.HeapAlloc
}

func newHeapMeter(t *testing.T) *heapMeter { return &heapMeter{t: t, before: heapNow()} }

// sample measures the heap now.
func (f *heapMeter) sample() { f.most = max(f.most, int64(heapNow())-int64(f.before)) }

// done takes a last sample, and fails the test if the heap has grown by more than maxGrowth.
func (f *heapMeter) done(what string) {
	f.t.Helper()
	f.sample()
	f.t.Logf("%s: the heap grew by %d KiB at most, the attacker's end included", what, f.most>>10)
	if f.most > maxGrowth {
		f.t.Errorf("the heap grew by %d MiB, want at most %d", f.most>>20, maxGrowth>>20)
	}
}

// inventedRecords returns n successive member records of a node that does not exist, which the attacker admits itself.
// The newest is close to the maximum size.
func (a *attacker) inventedRecords(n int) (memberRecords []*gossippb.Envelope) {
	identity := testutil.RandomIdentity()
	chain, err := a.chain.Admit(a.identity, identity.Key(), pki.Nomination{Mode: pki.Server, MayNominate: true}, time.Now())
	if err != nil {
		panic(err)
	}
	now, key := time.Now(), identity.Key()
	var serves []string
	for i := range n {
		if i == n-1 {
			for k := range 60 {
				serves = append(serves, fmt.Sprintf("s%02d.x%080d", k, 0))
			}
		}
		c, err := wire.SignMemberRecord(identity, a.genesis.Network(), view.MemberRecord{
			Name: "invented", Mode: pki.Server, Sequence: uint64(now.UnixMilli() + int64(i)), NotAfter: now.Add(time.Hour).Unix(),
			Epoch: 1, Incarnation: 1, Anchor: view.Link{1}, Period: time.Second, Chain: chain, Features: view.Features,
			Addresses: []string{fmt.Sprintf("10.7.%d.%d:7", key[0], key[1])}, Serves: serves,
		})
		if err != nil {
			panic(err)
		}
		memberRecords = append(memberRecords, wire.Envelope(c.Envelope))
	}
	return memberRecords
}

// A server-mode member that may nominate pushes 100,000 records of members that do not exist, with valid signatures,
// chains and addresses. The node stays within its limits and keeps its honest peers, and members still connect in both
// directions. The records cost it at most about 20 MB.
func TestMemberPushesInventedRecords(t *testing.T) {
	serial(t)
	testenv.Long(t)
	const rounds, workers = 10, 4
	const recordsPerMember = 16
	records := 100_000
	if testenv.Race {
		records /= 10
	}
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		n1 := nw.joinServer(1, founder)
		nw.waitForAlivePeers(10*time.Second, []*testNode{founder, n1}, 1)
		mallory := nw.rootAttacker("10.0.9.1", founder)
		heap := newHeapMeter(t)
		for range rounds {
			var all sync.WaitGroup
			for range workers {
				all.Go(func() {
					for range records / rounds / workers / recordsPerMember {
						for memberRecords := range slices.Chunk(mallory.inventedRecords(recordsPerMember), gossip.MaxPushed) {
							if err := mallory.push(founder, nil, memberRecords...); err != nil {
								t.Error(err)
							}
						}
					}
				})
			}
			all.Wait()
			heap.sample()
		}
		heap.done(fmt.Sprintf("%d invented records", records))
		if n := len(founder.gossipSnapshot().Peers); n > view.MaxServers+view.MaxClients+view.MaxFallen {
			t.Errorf("got %d peers, want at most %d", n, view.MaxServers+view.MaxClients+view.MaxFallen)
		}
		n2 := nw.joinServer(2, n1)
		nw.waitFor(time.Minute, "the honest nodes see each other alive", func() bool {
			return seesAlive(founder, n1, n2) && seesAlive(n1, founder, n2) && seesAlive(n2, founder, n1)
		})
		stopAll([]*testNode{founder, n1, n2})
	})
}

// rootAttacker returns an attacker that the founder key has admitted as a root.
func (nw *testNetwork) rootAttacker(ip string, of *testNode) *attacker {
	nw.t.Helper()
	a := nw.unauthenticatedAttacker(ip, of)
	var err error
	if a.chain, err = pki.AdmitRoot(of.founderKey(), a.genesis, a.identity.Key(), time.Now()); err != nil {
		nw.t.Fatal(err)
	}
	a.mint(1, time.Hour)
	return a
}

// A member sends a message of 1 GiB to each method of the Gossip port. The node rejects it after reading its length. Its
// heap stays small, and it keeps its peer. A node buffers at most 65 KiB per message, or proxy.max_message if it hosts
// application services.
func TestMemberSendsAHugeMessage(t *testing.T) {
	serial(t)
	runNetwork(t, 0, func(nw *testNetwork) {
		founder := nw.startFounder()
		n1 := nw.joinServer(1, founder)
		mallory := nw.admittedAttacker("10.0.9.1", founder, pki.Server)
		heap := newHeapMeter(t)
		for _, method := range gossipMethods() {
			err := mallory.to(founder).Invoke(context.Background(), method, huge(1<<30), &emptypb.Empty{},
				grpc.ForceCodecV2(hugeCodec{}), grpc.MaxCallSendMsgSize(1<<31-1))
			if status.Code(err) != codes.ResourceExhausted {
				t.Errorf("%s: got %v, want ResourceExhausted", method, err)
			}
			heap.sample()
		}
		heap.done("5 messages of 1 GB")
		nw.waitForAlivePeers(10*time.Second, []*testNode{founder, n1}, 1)
		stopAll([]*testNode{founder, n1})
	})
}

// huge is a message of that many bytes. hugeCodec encodes it by repeating one buffer of 1 MiB.
type huge int

type hugeCodec struct{}

func (hugeCodec) Name() string { return "proto" }

func (hugeCodec) Marshal(v any) (out mem.BufferSlice, err error) {
	piece := mem.SliceBuffer(make([]byte, 1<<20))
	for range int(v.(huge)) / len(piece) {
		out = append(out, piece)
	}
	return out, nil
}

func (hugeCodec) Unmarshal(mem.BufferSlice, any) error { return nil }

// An unauthenticated client opens 5,000 connections to the two ports from many addresses. Some never start the
// handshake, some stop in the middle, and some finish it and stay idle. The node's heap stays small, and new members
// still join.
func TestConnectionFloodDoesNotBlockJoins(t *testing.T) {
	serial(t)
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		n1 := nw.joinServer(1, founder)
		nw.waitForAlivePeers(10*time.Second, []*testNode{founder, n1}, 1)
		heap := newHeapMeter(t)
		var open []net.Conn
		defer func() {
			for _, c := range open {
				_ = c.Close()
			}
		}()
		info := founder.Info()
		for i := range 5000 {
			host := nw.net.Host(fmt.Sprintf("10.%d.%d.%d", 20+i%4, i/4%250, 1+i%100))
			conn, err := host.Dial(context.Background(), []string{info.Gossip, info.Register}[i%2])
			if err != nil {
				t.Fatal(err)
			}
			open = append(open, conn)
			switch {
			case i%25 == 0:
				_ = conn.SetDeadline(time.Now().Add(time.Second))
				_ = tls.Client(conn, &tls.Config{MinVersion: tls.VersionTLS13, NextProtos: []string{"h2"}, InsecureSkipVerify: true}).Handshake()
			case i%3 == 0:
				_, _ = conn.Write([]byte{22, 3, 1, 2, 0, 1, 0, 1, 252, 3, 3}) // the start of a TLS ClientHello
			}
			if i%1000 == 999 {
				heap.sample()
			}
		}
		n2 := nw.joinServer(2, founder)
		heap.done("5,000 connections")
		nw.waitForAlivePeers(10*time.Second, []*testNode{founder, n1, n2}, 2)
		stopAll([]*testNode{founder, n1, n2})
	})
}

// For a minute, an unauthenticated client keeps 200 connections to each port stuck in the handshake. Members still
// join.
func TestHalfOpenConnectionsDoNotBlockJoins(t *testing.T) {
	serial(t)
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		n1 := nw.joinServer(1, founder)
		nw.waitForAlivePeers(10*time.Second, []*testNode{founder, n1}, 1)
		heap := newHeapMeter(t)
		info := founder.Info()
		nodes := []*testNode{founder, n1}
		for round := range 6 {
			var open []net.Conn
			for i := range 400 {
				conn, err := nw.net.Host(fmt.Sprintf("10.20.%d.1", i/2)).Dial(context.Background(), []string{info.Gossip, info.Register}[i%2])
				if err != nil {
					t.Fatal(err)
				}
				_, _ = conn.Write([]byte{22, 3, 1, 2, 0}) // the header of a TLS handshake record, without its body
				open = append(open, conn)
			}
			heap.sample()
			nodes = append(nodes, nw.joinServer(2+round, founder))
			nw.advance(10 * time.Second)
			for _, c := range open {
				_ = c.Close()
			}
		}
		heap.done("200 half-open connections a port")
		nw.waitForAlivePeers(10*time.Second, nodes, len(nodes)-1)
		stopAll(nodes)
	})
}
