package direct

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/netip"
	"os"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/nettest"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/memnet"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// ends holds the edge's and the caller's end of a connection.
type ends [2]net.Conn

// provers holds the edge's and the caller's prover, in the order of ends.
var provers = [2]prover{{key: []byte("key"), edge: true}, {key: []byte("key")}}

func (e ends) close() { _, _ = e[0].Close(), e[1].Close() }

// memoryPair returns an in-memory connection with the given one-way latency.
func memoryPair(t *testing.T, oneWay time.Duration) ends {
	host := memnet.New(func(_, _ netip.Addr) time.Duration { return oneWay }).Host("192.0.2.1")
	l := testutil.Must(host.Listen(":0"))
	defer func() { _ = l.Close() }()
	return ends{testutil.Must(host.Dial(t.Context(), l.Addr().String())), testutil.Must(l.Accept())}
}

// tcpPair returns a TCP connection on the loopback interface.
func tcpPair() ends {
	l := testutil.Must(nettest.NewLocalListener("tcp"))
	defer func() { _ = l.Close() }()
	return ends{testutil.Must(net.Dial("tcp", l.Addr().String())), testutil.Must(l.Accept())}
}

// relayed joins two connections as a relay does, which closes both at the first failed read.
func relayed(a, b ends) ends {
	inner := ends{a[1], b[1]}
	for i := range inner {
		go func() {
			defer inner.close()
			_, _ = io.Copy(inner[1-i], inner[i])
			_, _ = io.Copy(io.Discard, inner[i])
		}()
	}
	return ends{a[0], b[0]}
}

// A cutter breaks one connection at a given read or write of any connection that it watches.
type cutter struct {
	steps  atomic.Int64
	at     int64
	victim ends
	err    error // what the victim's ends then return
}

// A watched connection counts each read and write as a step of its cutter.
type watched struct {
	net.Conn
	*cutter
}

func (w watched) step(f func([]byte) (int, error), b []byte) (int, error) {
	if w.steps.Add(1) == w.at {
		w.victim.close()
	}
	n, err := f(b)
	if errors.Is(err, net.ErrClosed) {
		err = w.err
	}
	return n, err
}

func (w watched) Read(b []byte) (int, error)  { return w.step(w.Conn.Read, b) }
func (w watched) Write(b []byte) (int, error) { return w.step(w.Conn.Write, b) }

func randomBytes(seed byte, n int) []byte {
	b := make([]byte, n)
	_, _ = rand.NewChaCha8([32]byte{seed}).Read(b)
	return b
}

// sendDuringMove has both ends send while they move. The cutter breaks the first socket if victim is 0, and the next
// one if it is 1. The test fails if data is damaged or a read hangs. The results say whether both streams arrived
// whole, and whether both moves succeeded.
func sendDuringMove(t *testing.T, seed uint64, victim int, cut *cutter) (whole, moved bool) {
	random := rand.New(rand.NewPCG(seed, 0))
	pause := func() time.Duration { return time.Duration(1 + random.Int64N(int64(30*time.Millisecond))) }
	sockets := [2]ends{relayed(memoryPair(t, pause()), memoryPair(t, pause())), memoryPair(t, pause())}
	cut.victim = sockets[victim]
	defer sockets[0].close()
	const writes, size = 16, 300
	var work sync.WaitGroup
	var moves, reads [2]error
	for i := range byte(2) {
		c := newMovable(watched{sockets[0][i], cut}, 0)
		moveDelay, spacing := pause(), pause()
		_ = c.SetDeadline(time.Now().Add(time.Hour))
		work.Go(func() {
			<-time.After(moveDelay)
			moves[i] = c.move(watched{sockets[1][i], cut}, provers[i], time.Now().Add(AttemptTime))
		})
		work.Go(func() {
			for rest := randomBytes(i, writes*size); len(rest) > 0; rest = rest[size:] {
				if _, err := c.Write(rest[:size]); err != nil {
					return
				}
				<-time.After(spacing)
			}
		})
		work.Go(func() {
			got := make([]byte, writes*size)
			n, err := io.ReadFull(c, got)
			reads[i] = err
			if !bytes.HasPrefix(randomBytes(1-i, len(got)), got[:n]) || errors.Is(err, os.ErrDeadlineExceeded) {
				t.Errorf("seed %d, socket %d cut at step %d: %d bytes are damaged, or the stream hangs: %v", seed, victim, cut.at, n, err)
			}
			if err != nil {
				_ = c.Close()
			}
		})
	}
	work.Wait()
	return errors.Join(reads[:]...) == nil, errors.Join(moves[:]...) == nil
}

// B6: whichever socket breaks, and whenever, a stream arrives whole and in order or fails. sendDuringMove checks each
// run.
func TestCutAtEveryStep(t *testing.T) {
	testenv.Medium(t)
	synctest.Test(t, func(t *testing.T) {
		outcomes := map[string]int{}
		for seed := range uint64(12) {
			// A run without a cut counts the reads and writes. Each of them is then tried as the moment of a cut.
			uncut := &cutter{err: net.ErrClosed}
			if whole, moved := sendDuringMove(t, seed, 0, uncut); !whole || !moved {
				t.Fatalf("seed %d without a cut: got whole=%v moved=%v, want both true", seed, whole, moved)
			}
			for step := range uncut.steps.Load() {
				for victim, name := range []string{"first", "next"} {
					whole, moved := sendDuringMove(t, seed, victim, &cutter{at: step + 1, err: []error{io.EOF, syscall.ECONNRESET}[seed%2]})
					outcomes[fmt.Sprintf("%s whole=%v moved=%v", name, whole, moved)]++
				}
			}
		}

		// The runs must cover both a harmless and a fatal cut of each socket.
		for _, want := range []string{
			"first whole=true moved=true", "first whole=false moved=false", "next whole=true moved=false", "next whole=false moved=false",
		} {
			if outcomes[want] == 0 {
				t.Errorf("no run ended with %q: %v", want, outcomes)
			}
		}
		<-time.After(time.Second) // for the relays
	})
}

// Whenever an end writes and closes during a move, its data arrives, and neither end reports a failed move.
func TestCloseAtEveryStep(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for step := range 60 {
			first, next := memoryPair(t, 7*time.Millisecond), memoryPair(t, 4*time.Millisecond)
			c := [2]*movable{newMovable(first[0], 0), newMovable(first[1], 0)}
			var moves sync.WaitGroup
			for i := range c {
				moves.Go(func() {
					if err := c[i].move(next[i], provers[i], time.Time{}); err != nil && !errors.Is(err, context.Canceled) {
						t.Errorf("step %d, end %d: move returned %v, want nil or context.Canceled", step, i, err)
					}
				})
			}
			// Each end is the one that closes in turn, at every millisecond of the move.
			<-time.After(time.Duration(step/2) * time.Millisecond)
			_, _ = c[step%2].Write([]byte("last"))
			_ = c[step%2].Close()
			if got, _ := io.ReadAll(c[1-step%2]); string(got) != "last" {
				t.Errorf("step %d: read %q, want \"last\"", step, got)
			}
			_ = c[1-step%2].Close()
			moves.Wait()
		}
	})
}

// moveBoth moves both ends of a connection to next, and waits for them.
func moveBoth(c [2]*movable, next ends) error {
	edge := make(chan error)
	go func() { edge <- c[0].move(next[0], provers[0], time.Time{}) }()
	return errors.Join(c[1].move(next[1], provers[1], time.Time{}), <-edge)
}

// A lateCloser closes only after the move, because closing during a move gives the other end an error instead of EOF.
type lateCloser struct {
	net.Conn
	move *sync.WaitGroup
}

func (c lateCloser) Close() error {
	c.move.Wait()
	return c.Conn.Close()
}

// A movable connection conforms to net.Conn before, during and after a move.
func TestConn(t *testing.T) {
	testenv.Medium(t)
	for _, when := range []string{"before", "during", "after"} {
		t.Run(when, func(t *testing.T) {
			t.Parallel()
			nettest.TestConn(t, func() (_, _ net.Conn, _ func(), err error) {
				first, next := tcpPair(), tcpPair()
				if when == "during" { // TCP would discard unsent data if a count arrived after Close
					next.close()
					next = memoryPair(t, time.Millisecond)
				}
				c := [2]*movable{newMovable(first[0], 0), newMovable(first[1], 0)}
				var move sync.WaitGroup
				switch when {
				case "during":
					move.Go(func() { _ = moveBoth(c, next) })
				case "after":
					err = moveBoth(c, next)
				}
				return c[0], lateCloser{c[1], &move}, func() { ends{c[0], c[1]}.close(); next.close() }, err
			})
		})
	}
}

// Both streams arrive intact if the sockets are full when the move begins, and each end closes the first socket as soon
// as it can.
func TestMoveUnderLoad(t *testing.T) {
	first, next, data := relayed(tcpPair(), tcpPair()), tcpPair(), randomBytes(0, 16<<20)
	var work sync.WaitGroup
	for i := range first {
		c := newMovable(first[i], 0)
		t.Cleanup(func() { _ = c.Close() })
		work.Go(func() { _, _ = io.Copy(c, struct{ io.Reader }{bytes.NewReader(data)}) })
		work.Go(func() {
			got := make([]byte, len(data))
			_, _ = io.ReadFull(c, got[:1<<20]) // the move begins after the first of 16 MiB
			work.Go(func() {
				if err := c.move(next[i], provers[i], time.Time{}); err != nil {
					t.Error(err)
				}
			})
			if _, err := io.ReadFull(c, got[1<<20:]); err != nil || !bytes.Equal(got, data) {
				t.Errorf("the stream is damaged: %v", err)
			}
		})
	}
	work.Wait()
}

// expectEcho checks that data passes in both directions.
func expectEcho(t *testing.T, c ends) {
	t.Helper()
	for i := range c {
		got := make([]byte, 2)
		_, _ = c[i].Write([]byte("ok"))
		if _, err := io.ReadFull(c[1-i], got); err != nil || string(got) != "ok" {
			t.Errorf("read %q, %v; want \"ok\"", got, err)
		}
	}
}

// A move refuses reflected, replayed and altered proofs, and sends no data to a party that has not proved itself. A
// proof is bound to the TLS session, the sender and the byte count.
func TestFalseProofsAreRefused(t *testing.T) { synctest.Test(t, refuseFalseProofs) }

func refuseFalseProofs(t *testing.T) {
	for i, own := range provers {
		peer, otherSession := provers[1-i], prover{[]byte("the key of another session"), !own.edge}
		afterValidHello := func(then []byte) []byte { return append(peer.encode(helloMessage, 0), then...) }
		altered := peer.encode(countMessage, 1)
		altered[countOffset+7] = 0 // changes the count from 1 to 0, without its HMAC
		for name, input := range map[string][]byte{
			"reflected hello": append(own.encode(helloMessage, 0), peer.encode(countMessage, 0)...),
			"replayed hello":  append(otherSession.encode(helloMessage, 0), peer.encode(countMessage, 0)...),
			"wrong hello":     append(randomBytes(0, int(helloMessage)), peer.encode(countMessage, 0)...),
			"reflected count": afterValidHello(own.encode(countMessage, 0)),
			"replayed count":  afterValidHello(otherSession.encode(countMessage, 0)),
			"altered count":   afterValidHello(altered),
			"hello as count":  afterValidHello(afterValidHello(nil)),
		} {
			first, next := memoryPair(t, 0), memoryPair(t, 0)
			c := newMovable(first[0], 0)
			_, _ = next[1].Write(input)
			if err := c.move(next[0], own, time.Time{}); !errors.Is(err, errProof) {
				t.Fatalf("%s, edge=%v: move returned %v, want errProof", name, own.edge, err)
			}
			sent, _ := io.ReadAll(next[1])
			greeted := bytes.HasPrefix(input, afterValidHello(nil))
			// Without a valid hello, the edge (i = 0) has sent only its own hello, and the caller nothing.
			if limit := int(helloMessage) * (1 - i); !greeted && len(sent) != limit {
				t.Errorf("%s, edge %v: sent %d bytes to a third party", name, own.edge, len(sent))
			}
			// The stream continues on the first socket, unless the edge has already switched its writes.
			if !greeted || !own.edge {
				expectEcho(t, ends{c, first[1]})
			} else if _, err := c.Read(make([]byte, 1)); err == nil {
				t.Errorf("%s: the connection is still open", name)
			}
		}
	}
}

// The edge accepts exactly the messages that the caller has encoded, and returns their count.
func FuzzReceive(f *testing.F) {
	f.Add(provers[1].encode(countMessage, 7), false)
	f.Add(provers[0].encode(countMessage, 7), false)
	f.Add(provers[1].encode(helloMessage, 0), true)
	f.Fuzz(func(t *testing.T, input []byte, hello bool) {
		kind, want := countMessage, uint64(7)
		if hello {
			kind, want = helloMessage, 0
		}
		count, err := provers[0].receive(bytes.NewReader(input), kind)
		if genuine := bytes.HasPrefix(input, provers[1].encode(kind, want)); genuine != (err == nil) || genuine && count != want {
			t.Errorf("receive returned %d, %v; want success only for the genuine message", count, err)
		}
	})
}
