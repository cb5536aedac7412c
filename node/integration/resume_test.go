package integration

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/durationpb"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// unresumable makes a node's connections end with their sockets. It must follow patient.
func unresumable(tn *testNode) {
	edit := tn.editOptions
	tn.editOptions = func(o *instance.Options) {
		if edit != nil {
			edit(o)
		}
		o.NoResume = true
	}
}

// withAndWithoutResume runs f as two subtests, whose argument configure sets up a caller. In the second, it cannot resume.
func withAndWithoutResume(t *testing.T, name string, f func(t *testing.T, configure func(*testNode))) {
	t.Run(name, func(t *testing.T) { f(t, func(*testNode) {}) })
	t.Run(name+" unresumable", func(t *testing.T) { f(t, unresumable) })
}

// socketSet holds the connections that a node has opened to other hosts.
type socketSet struct {
	mu   sync.Mutex
	open []net.Conn
}

func (s *socketSet) attach(tn *testNode) {
	dial := tn.dial
	tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err == nil && hostPart(address) != "127.0.0.1" {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.open = append(s.open, conn)
		}
		return conn, err
	}
}

// breakAll closes the connections beneath TLS, which loses the data on its way to the node.
func (s *socketSet) breakAll() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, conn := range s.open {
		_ = conn.Close()
	}
	s.open = nil
}

// behindFounder puts a node behind a NAT, with the founder as its only relay.
func (n *outageNetwork) behindFounder(tn *testNode) {
	behindNAT(tn)
	tn.cfg.Relay.Use = []string{n.founder.name}
}

// resumed returns how often the node's connections have continued on a new socket.
func (tn *testNode) resumed() uint64 { return tn.parts.Self.Member().Registry.Traffic().Resumed }

// echoAll sends data through a tunnel in random pieces, half-closes it, and checks what comes back.
func echoAll(dial dialFunc, data []byte, random *rand.Rand) error {
	conn, err := dial(context.Background())
	if err != nil {
		return err
	}
	defer conn.Close()
	go func() {
		for rest := data; len(rest) > 0; {
			n, err := conn.Write(rest[:min(len(rest), 1+random.IntN(1<<random.IntN(17)))])
			if rest = rest[n:]; err != nil {
				return
			}
			base.Sleep(context.Background(), time.Duration(random.IntN(40))*time.Millisecond)
		}
	}()
	got := make([]byte, len(data))
	if _, err = io.ReadFull(conn, got); err == nil && !bytes.Equal(got, data) {
		err = errors.New("the echo differs from the data")
	}
	return err
}

// All of the caller's sockets break at random times, directly and through a relay. Each kind of tunnel returns its data
// intact, each kind of gRPC stream keeps its order, and no message reaches the service twice.
func TestSessionsOutliveTheirSockets(t *testing.T) {
	parallel(t)
	data := make([]byte, 1<<20)
	_, _ = rand.NewChaCha8([32]byte{}).Read(data)
	for seed := range testenv.ByTier[uint64](2, 6, 60) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				n := newOutageNetwork(nw, seed)
				defer n.close()
				var sent, served atomic.Int64
				n.provider = n.add(func(tn *testNode) {
					tn.services = (&echoService{onDelay: func(time.Duration) { served.Add(1) }}).register
					if seed%2 == 1 {
						n.behindFounder(tn)
					}
				})
				go n.serveEcho(testutil.Must(n.provider.Listen("echo", node.Allow("*"))))
				own := new(socketSet)
				n.caller = n.addCaller(own.attach)
				n.converge()

				var running sync.WaitGroup
				for name, dial := range n.tunnels(n.caller) {
					running.Go(func() {
						if err := echoAll(dial, data, rand.New(rand.NewPCG(seed, uint64(len(name))))); err != nil {
							nw.t.Errorf("%s: %v", name, err)
						}
					})
				}
				for name, conn := range n.clients(n.caller) {
					running.Go(func() {
						stream, err := conn.NewStream(nw.t.Context(), &grpc.StreamDesc{ClientStreams: true, ServerStreams: true}, "/test.Echo/Stream")
						for i := time.Duration(0); i < 200 && err == nil; i++ {
							sent.Add(1)
							_ = stream.SendMsg(durationpb.New(i))
							got := new(durationpb.Duration)
							if err = stream.RecvMsg(got); err == nil && got.AsDuration() != i {
								err = fmt.Errorf("got message %d, want %d", got.AsDuration(), i)
							}
						}
						if err != nil {
							nw.t.Errorf("%s: %v", name, err)
						}
					})
				}

				random := rand.New(rand.NewPCG(seed, 117))
				n.advance(time.Second)
				for range 12 { // some of the breaks hit a handshake or an attach
					own.breakAll()
					n.advance(time.Duration(random.IntN(1<<(5+random.IntN(5)))) * time.Millisecond)
				}
				running.Wait()
				if sent.Load() != served.Load() || n.caller.resumed() < 5 {
					nw.t.Errorf("%d messages were sent and %d served, with %d resumptions", sent.Load(), served.Load(), n.caller.resumed())
				}
			})
		})
	}
}

// With a second provider, a session ends at most half a second later than it would if it could not be resumed.
func TestResumptionDoesNotDelayFailover(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	for name, fail := range map[string]func(n *outageNetwork, own *socketSet){
		"silence": func(n *outageNetwork, _ *socketSet) { n.cut(never, n.provider) },
		"exit": func(n *outageNetwork, own *socketSet) {
			own.breakAll()
			n.provider.offline.Store(true)
			n.cut(never, n.provider)
		},
	} {
		t.Run(name, func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				n := newOutageNetwork(nw, 0)
				defer n.close()
				own := new(socketSet) // a provider behind a relay opens them all, so no verdict says that it has exited
				n.provider = n.addProvider(n.behindFounder, own.attach)
				n.caller = n.addCaller()
				unresumed := n.addCaller(unresumable)
				n.converge()
				resumable, control := n.open("resumable", n.tunnels(n.caller)["forward"], time.Second), n.open("control", n.tunnels(unresumed)["forward"], time.Second)
				n.addProvider()
				n.converge()

				fail(n, own)
				n.waitFor(time.Minute, "both sessions end", func() bool { return resumable.ended.Load() != nil && control.ended.Load() != nil })
				ended := *control.ended.Load()
				if name == "silence" { // each caller reaches its verdict at its own time
					ended = n.caller.peer(n.provider.ID()).Since
				}
				if delay := resumable.ended.Load().Sub(ended); delay > 500*time.Millisecond {
					nw.t.Errorf("the session ended %s later", delay)
				}
			})
		})
	}
}

// A byteCounter counts what passes through a node's connections while it is enabled at their opening.
type byteCounter struct {
	enabled atomic.Bool
	bytes   atomic.Int64
}

func (b *byteCounter) attach(tn *testNode) {
	dial := tn.dial
	tn.dial = func(ctx context.Context, address string) (net.Conn, error) {
		conn, err := dial(ctx, address)
		if err == nil && b.enabled.Load() {
			conn = countedConn{conn, &b.bytes}
		}
		return conn, err
	}
}

type countedConn struct {
	net.Conn
	bytes *atomic.Int64
}

func (c countedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.bytes.Add(int64(n))
	return n, err
}

func (c countedConn) Write(b []byte) (int, error) {
	c.bytes.Add(int64(len(b)))
	return c.Conn.Write(b)
}

func TestIdleSessionCostsNoMoreTraffic(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		n := newOutageNetwork(nw, 0)
		defer n.close()
		n.provider = n.addProvider()
		resumable, control := new(byteCounter), new(byteCounter)
		callers := map[*byteCounter]*testNode{resumable: n.addCaller(resumable.attach), control: n.addCaller(control.attach, unresumable)}
		n.converge()
		for counter, caller := range callers {
			counter.enabled.Store(true)
			n.open("idle", n.tunnels(caller)["forward"], never)
			counter.enabled.Store(false)
		}
		n.advance(10 * time.Second)
		resumable.bytes.Store(0)
		control.bytes.Store(0)
		n.advance(10 * time.Minute)
		if got, want := resumable.bytes.Load(), control.bytes.Load(); got > want || got == 0 {
			t.Errorf("an idle session used %d bytes in ten minutes, want at most the %d of one that cannot be resumed", got, want)
		}
		n.expectWorking(n.sessions)
	})
}

// gRPC's caller does not ping while it receives, and its server stops pinging at the connection's maximum age. The
// provider must not take the caller of a download for silent.
func TestSessionThatOnlyReceivesStaysOpen(t *testing.T) {
	testenv.Long(t)
	runOutage(t, func(n *outageNetwork) {
		l := testutil.Must(n.provider.Listen("ticks", node.Allow("*")))
		go func() {
			conn := testutil.Must(l.Accept())
			defer conn.Close()
			for range 60 {
				_, _ = conn.Write([]byte{1})
				n.advance(500 * time.Millisecond * time.Duration(1+9*(time.Now().Minute()%2)))
				if waiting := n.provider.adminSnapshot().Waiting; len(waiting) > 0 {
					n.t.Errorf("the provider waits for its caller: %+v", waiting)
				}
			}
		}()
		n.settle()
		conn := testutil.Must(n.caller.DialContext(n.t.Context(), "tcp", "*:ticks"))
		defer conn.Close()
		if got, err := io.ReadAll(conn); len(got) != 60 || err != nil || n.caller.resumed() > 0 {
			n.t.Errorf("got %d bytes and %v after %d resumptions, want 60 bytes and none", len(got), err, n.caller.resumed())
		}
	})
}

// The provider's program writes and closes a connection while the caller is cut off. Close succeeds if the caller returns
// in time. It fails if the node gives up on the caller, even before stop.timeout.
func TestCloseReportsDataThatWasGivenUp(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	for _, outage := range []time.Duration{2 * time.Second, never} {
		t.Run(fmt.Sprint(outage), func(t *testing.T) {
			runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
				n := newOutageNetwork(nw, 0)
				defer n.close()
				n.provider = n.add(func(tn *testNode) { tn.cfg.Stop.Timeout = 5 * time.Minute })
				l := testutil.Must(n.provider.Listen("echo", node.Allow("*")))
				n.caller = n.addCaller()
				n.converge()
				client := testutil.Must(n.tunnels(n.caller)["dial of any"](nw.t.Context()))
				server := testutil.Must(l.Accept())
				received := make(chan string, 1)
				go func() {
					defer client.Close()
					got, _ := io.ReadAll(client)
					received <- string(got)
				}()

				n.cut(outage, n.caller)
				_, _ = io.WriteString(server, "last words")
				_ = server.Close()
				began := time.Now()
				err := n.provider.Close()
				if delivered := <-received == "last words"; delivered != (err == nil) || delivered == (outage == never) {
					nw.t.Errorf("Close returned %v, and the data was delivered: %t", err, delivered)
				}
				if took := time.Since(began); took > 2*patience.Limit {
					nw.t.Errorf("Close took %s", took)
				}
				n.nodes = slices.DeleteFunc(n.nodes, func(tn *testNode) bool { return tn == n.provider })
			})
		})
	}
}
