package integration

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A connEnd is one end of a connection that [playSequence] drives.
type connEnd struct {
	net.Conn
	other         *connEnd
	written, read int
	shut, closed  bool // after CloseWrite or Close, and after Close
	pending       bool // it has written since the other end last read everything
	reset         bool // it has written to a closed end, or that end may have left data unread
}

// Each end sends this text over and over.
const streamText = "a text whose length, 41, is a prime count"

var streamData = []byte(strings.Repeat(streamText, 1<<15))

// streamBytes returns n bytes of the endless stream that each end sends, starting at offset.
func streamBytes(offset, n int) []byte { return streamData[offset%len(streamText):][:n] }

// errorKind classifies an error by the properties that an application can test for.
func errorKind(err error) string {
	op, wrapped := errors.AsType[*net.OpError](err)
	switch {
	case err == nil || err == io.EOF: //nolint:errorlint // it must not be wrapped
		return fmt.Sprint(err)
	case !wrapped:
		return "not an OpError: " + err.Error()
	case errors.Is(err, net.ErrClosed):
		return op.Op + ": closed"
	case errors.Is(err, os.ErrDeadlineExceeded) && op.Timeout():
		return op.Op + ": timeout"
	case errors.Is(err, syscall.EPIPE), errors.Is(err, syscall.ECONNRESET):
		return op.Op + ": broken"
	}
	return err.Error()
}

// write sends the next n bytes of the stream, with a deadline.
func (e *connEnd) write(n int, within time.Duration) error {
	_ = e.SetWriteDeadline(time.Now().Add(within))
	n, err := e.Write(streamBytes(e.written, n))
	e.written += n
	return err
}

// readUpTo reads until it has n bytes. The bytes must be the next that the other end has written.
func (e *connEnd) readUpTo(n int, within time.Duration) error {
	_ = e.SetReadDeadline(time.Now().Add(within))
	for buffer := make([]byte, min(n, 50_000)); n > 0; {
		got, err := e.Read(buffer[:min(n, len(buffer))])
		if !bytes.Equal(buffer[:got], streamBytes(e.read, got)) {
			return errors.New("wrong data")
		}
		e.read, n = e.read+got, n-got
		if err != nil {
			return err
		}
	}
	return nil
}

// step makes one operation, and describes the part of its result that does not depend on timing or buffer sizes. The
// value of op selects the operation: 0 to 2 write size bytes, 3 and 4 fill the buffers, 5 reads some data, 6 and 7 read
// all data, 8 uses an expired deadline, 9 half-closes, and 10 closes.
func (e *connEnd) step(op, size int, pause func()) string {
	const (
		patience = 30 * time.Second     // for an operation that must finish
		brief    = 2 * time.Millisecond // for an operation that may block
	)
	unread := e.other.written - e.read
	e.pending = e.pending || op < 5
	switch {
	case op < 5 && e.shut:
		return "write: " + errorKind(e.write(size, patience))
	case op < 5 && e.other.closed:
		// The first writes to a closed end may succeed, until its reset arrives.
		var err error
		for end := time.Now().Add(patience); err == nil && time.Now().Before(end); pause() {
			err = e.write(1+size, patience)
		}
		e.reset = true
		return "write until an error: " + errorKind(err)
	case op < 3:
		err := e.write(size, brief)
		if errors.Is(err, os.ErrDeadlineExceeded) { // the buffers may be full
			err = nil
		}
		return "write: " + errorKind(err)
	case op < 5:
		var err error
		// Write until a write makes no progress.
		for writtenBefore := -1; writtenBefore < e.written; pause() {
			writtenBefore = e.written
			err = e.write(1<<20, brief)
		}
		return "fill the buffers: " + errorKind(err)
	case op < 8 && e.reset && !e.closed:
		err := e.readUpTo(unread+1, patience)
		if errorKind(err) == "read: broken" || errors.Is(err, io.EOF) && (e.read == e.other.written || e.isTCP()) {
			return "read to the end or a reset" // the kernel reports a reset only once
		}
		return "read after a reset: " + errorKind(err)
	case op < 6 && !e.closed:
		return "read some: " + errorKind(e.readUpTo(min(size, unread), patience))
	case op < 8:
		err := e.readUpTo(unread, patience)
		e.other.pending = false
		// One more read returns EOF if the other end has finished writing, and otherwise times out.
		within := brief
		if e.other.shut {
			within = patience
		}
		if err == nil {
			err = e.readUpTo(1, within)
		}
		return "read all and then more: " + errorKind(err)
	case op == 8:
		deadlineErr := e.SetDeadline(time.Now().Add(-time.Second))
		_, readErr := e.Read(make([]byte, size%2))
		_, writeErr := e.Write(make([]byte, size/2%2))
		return fmt.Sprintf("use after the deadline: %s, %s, %s", errorKind(deadlineErr), errorKind(readErr), errorKind(writeErr))
	case op == 9:
		err := e.Conn.(interface{ CloseWrite() error }).CloseWrite()
		if errors.Is(err, syscall.ENOTCONN) { // the kernel has already forgotten the connection
			err = nil
		}
		e.shut = true
		return "half-close: " + errorKind(err)
	}
	e.other.reset = e.other.reset || e.other.pending
	e.shut, e.closed = true, true
	return "close: " + errorKind(e.Close())
}

func (e *connEnd) isTCP() bool { _, ok := e.Conn.(*net.TCPConn); return ok }

// playSequence makes the operations that a seed chooses on both ends of a connection, and lists their results.
// Pause waits until written data has reached the other end.
func playSequence(seed uint64, dialed, accepted net.Conn, pause func()) (results []string) {
	random := rand.New(rand.NewPCG(seed, 79))
	ends := [2]*connEnd{{Conn: dialed}, {Conn: accepted}}
	ends[0].other, ends[1].other = ends[1], ends[0]
	defer func() { _, _ = dialed.Close(), accepted.Close() }()
	for range 14 {
		i := random.IntN(2)
		op := random.IntN(11)
		size := random.IntN(1 << (2 * random.IntN(11))) // below 1 MiB, with a bias toward small sizes
		results = append(results, fmt.Sprintf("%s, size %d: %s", []string{"dialer", "server"}[i], size, ends[i].step(op, size, pause)))
	}
	return results
}

// The connections of Listen and DialContext give the results that TCP gives to the same operations (B8).
func TestConnectionsBehaveLikeTCP(t *testing.T) {
	testenv.Medium(t)
	tcp := testutil.Must(net.Listen("tcp", "127.0.0.1:0"))
	defer tcp.Close()
	var want [][]string
	// Record the results of each sequence on a real TCP connection.
	for seed := range uint64(testenv.ByTier(60, 200, 2000)) {
		want = append(want, playSequence(seed, testutil.Must(net.Dial("tcp", tcp.Addr().String())), testutil.Must(tcp.Accept()), func() {}))
	}
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		l := testutil.Must(nodes[0].Listen("pipe", node.Allow("*")))
		for seed, want := range want {
			dialed, accepted := nodes[min(1, seed%3)].connect("n0:pipe", l) // every third time, n0 dials itself
			if got := playSequence(uint64(seed), dialed, accepted, func() { nw.advance(50 * time.Millisecond) }); !slices.Equal(got, want) {
				t.Errorf("seed %d:\n%s\nwith TCP:\n%s", seed, strings.Join(got, "\n"), strings.Join(want, "\n"))
			}
		}
		for _, tn := range nodes {
			testutil.NoError(t, tn.Close()) // it reports tunnels that have not ended
		}
	})
}

// However much an end has written before it closes, the writes of the other end fail, even though that other end has not
// read the data.
func TestWritesToAClosedEndFail(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		l := testutil.Must(nodes[0].Listen("pipe", node.Allow("*")))
		kept, other := nodes[1].connect("n0:pipe", l) // shares the connection between the nodes
		// Cover a node that dials itself and one that dials a peer, with either end as the one that closes.
		for round := range 4 {
			from, dialerCloses := nodes[round/2], round%2 == 0
			ends := func() (closer, writer *connEnd) {
				dialed, accepted := from.connect("n0:pipe", l)
				if dialerCloses {
					return &connEnd{Conn: dialed}, &connEnd{Conn: accepted}
				}
				return &connEnd{Conn: accepted}, &connEnd{Conn: dialed}
			}
			capacity := nw.writeToClosedEnd(ends, 1<<30)
			for _, unread := range []int{0, 1, 140_000} {
				nw.writeToClosedEnd(ends, unread)
			}
			for less := 30_000; less < 300_000; less += 30_000 { // the last bytes wait in one buffer after another
				nw.writeToClosedEnd(ends, capacity-less)
			}
		}
		nw.expectExchange("beside the resets", kept, other)
		_, _ = kept.Close(), other.Close()
	})
}

// writeToClosedEnd closes one end after it has written up to unread bytes, and returns how many it could write. It checks
// that the other end's writes then fail, and that this end can still read all the data. From 128 KiB of unread data on, a
// reset may cut the data short.
func (nw *testNetwork) writeToClosedEnd(ends func() (closer, writer *connEnd), unread int) int {
	closer, writer := ends()
	defer writer.Close()
	var err error
	for err == nil && closer.written < unread {
		err = closer.write(min(1<<20, unread-closer.written), time.Second)
	}
	err = closer.Close()
	size, limit := 50_000, 5*time.Second
	if unread == 140_000 { // this case checks that even single bytes lead to a failure
		size, limit = 1, 20*time.Second
	}
	for end := time.Now().Add(limit); err == nil && time.Now().Before(end); nw.advance(limit / 20) {
		err = writer.write(size, time.Second)
	}
	if errorKind(err) != "write: broken" {
		nw.t.Errorf("with %d bytes unread, the last write of %s returned %v, want a broken connection",
			closer.written, writer.LocalAddr(), err)
	}
	err = writer.readUpTo(closer.written+1, time.Minute)
	readAll := writer.read == closer.written && errors.Is(err, io.EOF)
	wasReset := errorKind(err) == "read: broken"
	if !readAll && (!wasReset || unread < 128<<10) {
		nw.t.Errorf("%s read %d of %d bytes, and then %v", writer.LocalAddr(), writer.read, closer.written, err)
	}
	return closer.written
}

// A slow reader that acknowledges what it reads gets all the data of an end that has closed.
func TestSlowReaderThatWritesGetsEverything(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		nodes := nw.startServers(2)
		l := testutil.Must(nodes[0].Listen("pipe", node.Allow("*")))
		for round := range 2 {
			dialed, accepted := nodes[1].connect("n0:pipe", l)
			closer, reader := &connEnd{Conn: dialed}, &connEnd{Conn: accepted}
			if round == 1 {
				closer, reader = reader, closer
			}
			testutil.NoError(t, errors.Join(closer.write(1<<20, time.Minute), closer.Close()))
			var err error
			for ; err == nil; nw.advance(100 * time.Millisecond) {
				err = reader.readUpTo(8000, time.Minute)
				_ = reader.write(10, time.Second) // may fail, because the other end has closed
			}
			_ = reader.Close()
			if reader.read != closer.written || !errors.Is(err, io.EOF) {
				t.Errorf("round %d: read %d of %d bytes, and then %v", round, reader.read, closer.written, err)
			}
		}
	})
}
