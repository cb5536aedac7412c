package transport

import (
	"bytes"
	"encoding/binary"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// HTTP/2 framing (RFC 9113).
const (
	clientPreface     = 24
	headersFrame      = 1
	settingsFrame     = 4
	continuationFrame = 9
	endHeadersFlag    = 4
)

// A recordingConn records what is written to it.
type recordingConn struct {
	net.Conn
	written *bytes.Buffer
}

func (t recordingConn) Write(b []byte) (int, error) { return t.written.Write(b) }

// appendFrame appends an HTTP/2 frame for stream 1 to b. Kind 0 is a DATA frame.
func appendFrame(b []byte, kind, flags byte, payload []byte) []byte {
	b = append(b, binary.BigEndian.AppendUint32(nil, uint32(len(payload)))[1:]...)
	return append(append(b, kind, flags, 0, 0, 0, 1), payload...)
}

// However gRPC splits its writes, a receipt is inserted only between frames, and never inside a header block.
func TestReceiptsKeepFramesIntact(t *testing.T) {
	for seed := range uint64(50) {
		random := rand.New(rand.NewPCG(seed, 0))
		client := seed%2 == 0
		var stream []byte
		if client {
			stream = make([]byte, clientPreface)
		}
		// Build a stream of DATA frames and header blocks, and record the offsets at which a receipt is allowed. The
		// payloads consist of the HEADERS type byte, to mislead a scanner that loses its position.
		gaps := map[int]bool{}
		frame := func(kind, flags byte) {
			stream = appendFrame(stream, kind, flags, bytes.Repeat([]byte{headersFrame}, random.IntN(3)*random.IntN(40)))
		}
		for range 40 {
			if random.IntN(3) > 0 {
				frame(0, 0)
			} else {
				frame(headersFrame, 0)
				frame(continuationFrame, 0)
				frame(continuationFrame, endHeadersFlag)
			}
			gaps[len(stream)] = true
		}
		// Write the stream in pieces of random size, with a receipt due after each.
		var out bytes.Buffer
		conn := pace(recordingConn{written: &out}, client, true, nil)
		for at := 0; at < len(stream); {
			n, _ := conn.Write(stream[at:min(len(stream), at+1+random.IntN(30))])
			at += n
			conn.due.Store(true)
			if random.IntN(2) == 0 {
				conn.sendReceipt()
			}
		}
		// Cut the receipts out of the output. Seven bytes follow the prefix of each. The rest must be the original
		// stream.
		parts := bytes.Split(out.Bytes(), receiptPrefix)
		for i := 1; i < len(parts); i++ {
			parts[i] = parts[i][7:]
		}
		if !bytes.Equal(bytes.Join(parts, nil), stream) || len(parts) < 20 {
			t.Fatalf("seed %d: the stream has changed, or has only %d receipts", seed, len(parts)-1)
		}
		for at := 0; len(parts) > 1; parts = parts[1:] {
			if at += len(parts[0]); !gaps[at] {
				t.Fatalf("seed %d: the receipt at offset %d is inside a frame or header block", seed, at)
			}
		}
	}
}

// The notices of a drain must arrive together with the SETTINGS frame before them, although a receipt is due from the start.
func TestReceiptDoesNotSplitTheFirstWrite(t *testing.T) {
	var out bytes.Buffer
	first := appendFrame(appendFrame(nil, settingsFrame, 0, nil), 0, 0, nil)
	_, _ = pace(recordingConn{written: &out}, false, true, nil).Write(first)
	if want := slices.Concat(first, receiptPrefix); !bytes.HasPrefix(out.Bytes(), want) {
		t.Errorf("got %x, want it to start with %x", out.Bytes(), want)
	}
}

// A bottleneck is one direction of a path with a rate and a practically unlimited buffer.
type bottleneck struct {
	net.Conn
	rate  float64 // bytes per second
	delay time.Duration

	free    time.Time    // when the buffer is empty
	queued  atomic.Int64 // how long the latest write waits in the buffer
	packets chan packet
}

type packet struct {
	data []byte
	due  time.Time
}

func (b *bottleneck) Write(data []byte) (int, error) {
	wait := max(0, time.Until(b.free))
	b.queued.Store(int64(wait))
	b.free = time.Now().Add(wait + time.Duration(float64(len(data))/b.rate*float64(time.Second)))
	b.packets <- packet{bytes.Clone(data), b.free.Add(b.delay)}
	return len(data), nil
}

// A pacedPath connects two ends that write frames as fast as they may.
type pacedPath struct {
	links    [2]*bottleneck
	ends     [2]*paced
	received [2]atomic.Int64 // from each end
	stopped  atomic.Bool
	running  sync.WaitGroup
}

// newPacedPath starts a path of which only the client, end 0, knows that it is indirect. rates holds the bytes per
// second that each end can send.
func newPacedPath(t *testing.T, rtt time.Duration, rates [2]float64) *pacedPath {
	p := new(pacedPath)
	done := make(chan struct{})
	a, b := net.Pipe()
	for i, conn := range []net.Conn{a, b} {
		link := &bottleneck{Conn: conn, rate: rates[i], delay: rtt / 2, packets: make(chan packet, 1<<14)}
		p.links[i], p.ends[i] = link, pace(link, i == 0, i == 0, nil)
		// Deliver each packet when it is due.
		go func() {
			for {
				select {
				case next := <-link.packets:
					select {
					case <-time.After(time.Until(next.due)):
						_, _ = conn.Write(next.data)
					case <-done:
					}
				case <-done:
					return
				}
			}
		}()
		// Each end starts with a SETTINGS frame, and the client sends its preface before that.
		_, _ = p.ends[i].Write(appendFrame(make([]byte, clientPreface*(1-i)), settingsFrame, 0, nil))
	}
	t.Cleanup(func() {
		p.stopped.Store(true)
		close(done)
		_ = a.Close()
		p.running.Wait()
	})
	return p
}

// read discards the data that arrives at one end, and counts it as received from the other end.
func (p *pacedPath) read(end int) {
	p.running.Go(func() {
		for buffer := make([]byte, 16<<10); ; {
			n, err := p.ends[end].Read(buffer)
			if p.received[1-end].Add(int64(n)); err != nil {
				return
			}
		}
	})
}

// flood writes from one end until the test stops. Like gRPC, it writes blocks that do not end at frame boundaries.
func (p *pacedPath) flood(end int) {
	frames := bytes.Repeat(appendFrame(nil, 0, 0, make([]byte, 16<<10)), 64)
	p.running.Go(func() {
		for buffer := make([]byte, programBuffer); !p.stopped.Load(); {
			_, _ = io.CopyBuffer(p.ends[end], struct{ io.Reader }{bytes.NewReader(frames)}, buffer)
		}
	})
}

// A paced sender uses at least 85% of the path's rate, or 50% if both ends send, while the delay in the path's buffer
// stays bounded.
func TestPacingFillsThePathButNotItsBuffer(t *testing.T) {
	testenv.Medium(t)
	for name, c := range map[string]struct {
		rtt   time.Duration
		rates [2]float64    // bytes per second from each end
		both  bool          // both ends send, and not only end 1
		queue time.Duration // the longest allowed wait in the buffer
	}{
		"throttled relay":  {10 * time.Millisecond, [2]float64{256 << 10, 256 << 10}, false, 600 * time.Millisecond},
		"distant and fast": {100 * time.Millisecond, [2]float64{60e6, 60e6}, false, 300 * time.Millisecond},
		"satellite":        {600 * time.Millisecond, [2]float64{2e6, 2e6}, false, 500 * time.Millisecond},
		"both ways":        {30 * time.Millisecond, [2]float64{500e3, 6e6}, true, time.Second},
	} {
		testutil.Bubble(t, func(t *testing.T) {
			p := newPacedPath(t, c.rtt, c.rates)
			p.read(0)
			p.read(1)
			<-time.After(time.Second)
			senders, warmUp, period := []int{1}, 15*c.rtt, 500*time.Millisecond+5*c.rtt
			if c.both {
				p.flood(0)
				senders, warmUp, period = []int{0, 1}, 5*time.Second, 10*time.Second
				<-time.After(3 * time.Second)
			}
			p.flood(1)
			<-time.After(warmUp)
			// Measure the throughput over one period, and sample the wait in the buffers 50 times.
			before := [2]int64{p.received[0].Load(), p.received[1].Load()}
			longestWait := time.Duration(0)
			for range 50 {
				<-time.After(period / 50)
				longestWait = max(longestWait, time.Duration(p.links[0].queued.Load()), time.Duration(p.links[1].queued.Load()))
			}
			for _, i := range senders {
				used := float64(p.received[i].Load()-before[i]) / period.Seconds() / c.rates[i]
				t.Logf("%s: end %d uses %.2f of the rate, and data waits up to %s", name, i, used, longestWait)
				if used < 0.85 && !c.both || used < 0.5 || longestWait > c.queue {
					t.Fail()
				}
			}
		})
	}
}

// Other traffic keeps the path's buffer full, and the sender must not give way completely.
func TestPacingBesideOtherTraffic(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		const rtt, period = 500 * time.Millisecond, 30 * time.Second
		p := newPacedPath(t, rtt, [2]float64{2e6, 2e6})
		// The sender has once seen an RTT of 10 ms, so the rest of the 500 ms looks like a queue of other traffic.
		p.ends[1].window.measured(10 * time.Millisecond)
		p.read(0)
		p.read(1)
		<-time.After(time.Second)
		p.flood(1)
		<-time.After(period)
		// The bytes delivered per round trip are the average window, which must stay well above the minimum.
		if window := p.received[1].Load() / int64(period/rtt); window < 2*minSendWindow {
			t.Errorf("the average window is %d bytes, want at least %d", window, 2*minSendWindow)
		}
	})
}

// gRPC stops reading while many of its frames wait for the writer, so the writer must not wait for it.
func TestPacedWriterDoesNotWaitForAStoppedReader(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		p := newPacedPath(t, time.Millisecond, [2]float64{1e6, 1e6})
		// An initial receipt activates the window of end 1. That end never reads, so it sees no further receipts.
		p.ends[1].window.deliver(time.Now(), receipt{})
		p.read(0)
		p.flood(1)
		<-time.After(time.Second)
		// A writer that waited for receipts would stop at about minSendWindow.
		if got := p.received[1].Load(); got < 4*minSendWindow {
			t.Errorf("%d bytes arrived, want at least %d", got, 4*minSendWindow)
		}
	})
}

// A receipt counts only if its offset is within the bytes in transit, even when the offsets wrap.
func TestSendWindowIgnoresImpossibleReceipts(t *testing.T) {
	now := time.Now()
	// Start 10 bytes before the offsets wrap.
	w := sendWindow{sent: 1<<32 - 10, last: receipt{offset: 1<<32 - 10}}
	w.send(now, 2*minSendWindow)
	if w.full(now) {
		t.Error("the window limits a peer that sends no receipts")
	}
	w.deliver(now, receipt{offset: 0})          // valid: acknowledges the first 10 bytes
	w.deliver(now, receipt{offset: w.sent + 1}) // beyond the bytes that were sent
	w.deliver(now, receipt{offset: 1<<32 - 5})  // before the previous receipt
	if !w.full(now) || w.inTransit() != 2*minSendWindow-10 {
		t.Errorf("got window %+v, want it full, with only the first 10 bytes acknowledged", w)
	}
}
