package transport

import (
	"bytes"
	"encoding/binary"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/direct"
	"github.com/g2g-net/g2g/node/internal/grpcx"
)

const (
	// A receiver sends a receipt receiptDelay after it has read receiptBytes.
	receiptBytes = 8 << 10
	receiptDelay = time.Millisecond

	pacingPoll = 50 * time.Millisecond // between attempts that no event would trigger
)

// receiptPrefix starts an HTTP/2 PING frame with the ACK flag, which gRPC ignores. A byte of flags and a
// [receipt] follow.
var receiptPrefix = []byte{0, 0, 8, byte(http2.FramePing), byte(http2.FlagPingAck), 0, 0, 0, 0, 'g'}

// probeFrame is an empty HTTP/2 SETTINGS frame, which the peer must acknowledge. Unlike a PING, it does not count
// against a server's keepalive policy.
var probeFrame = []byte{0, 0, 0, byte(http2.FrameSettings), 0, 0, 0, 0, 0}

// A paced connection keeps the queue short on a path through a relay or proxy, whose socket buffers
// would otherwise hold megabytes of one stream ahead of all other streams and of keepalive pings.
//
// The receiver inserts receipts between gRPC's frames, and the sender's Write waits while its
// [sendWindow] is full. The data then waits in gRPC, which takes turns among the streams.
//
// All calls and tunnels of a forward share this connection. One for each tunnel would cost a handshake per session,
// and would not help gRPC calls. On a direct path, limitUnsent is enough.
type paced struct {
	net.Conn
	began   time.Time
	session *direct.Session // pacing ends when it becomes direct

	confirming // used if the connection is resumable

	// Owned by the reader.
	in     grpcx.FrameScanner
	active bool // this end sends receipts

	received atomic.Uint32
	covered  atomic.Uint32 // the value of received when a receipt last became due
	reading  atomic.Bool
	due      atomic.Bool   // a receipt is waiting to be sent, or a probe once the connection is direct
	arrived  chan struct{} // has an element after a receipt has arrived

	// writing has an element during a write of gRPC or of a receipt. It is no mutex, because waiting for one stops the
	// clock of testing/synctest.
	writing chan struct{}
	out     grpcx.FrameScanner
	written bool

	mu     sync.Mutex
	window sendWindow
}

// pace wraps one end of an HTTP/2 connection. client says which end that is, and indirect whether this end knows that
// the path leads through a relay or proxy. If it does not, pacing starts only when the other end sends a receipt.
func pace(conn net.Conn, client, indirect bool, session *direct.Session) *paced {
	c := &paced{
		Conn: conn, began: time.Now(), in: grpcx.NewFrameScanner(!client), out: grpcx.NewFrameScanner(client),
		session: session, active: indirect, arrived: make(chan struct{}, 1), writing: make(chan struct{}, 1),
	}
	c.due.Store(indirect)
	return c
}

// Read passes all data on to gRPC. It also processes the receipts in that data, and schedules a receipt of its own when
// pacing starts and after every receiptBytes.
func (c *paced) Read(b []byte) (int, error) {
	c.reading.Store(true)
	n, err := c.Conn.Read(b)
	c.reading.Store(false)

	total := c.received.Add(uint32(n)) //nolint:gosec // offsets wrap
	wasActive := c.active
	c.in.Scan(b[:n], func(h http2.FrameHeader) {
		if carriesCall(h) {
			c.noteUse()
		} else if h.Flags == http2.FlagPingAck { // SETTINGS has the same flag
			c.acknowledged(h.Type, c.in.Start())
		}
	})

	uncovered := total - c.covered.Load()
	if c.active && !c.session.Direct() && (!wasActive || c.deservesReceipt(uncovered)) {
		c.covered.Store(total)
		if alreadyDue := c.due.Swap(true); !alreadyDue {
			time.AfterFunc(receiptDelay, c.sendReceipt)
		}
	}
	return n, err
}

// acknowledged handles the start of a frame that has the ACK flag. A receipt advances the send window. The
// acknowledgment of gRPC's initial SETTINGS frame gives the first RTT sample, and any later one answers a probe.
func (c *paced) acknowledged(kind http2.FrameType, frame []byte) {
	r, flags, isReceipt := c.parseReceipt(frame)
	if isReceipt && c.stream != nil {
		c.confirm(r, flags)
	}

	c.mu.Lock()
	defer c.mu.Unlock()
	if !isReceipt {
		if kind == http2.FrameSettings {
			c.window.measured(time.Since(c.began))
			c.session.Answered()
		}
		return
	}
	c.active = true
	c.asked = false
	c.window.deliver(time.Now(), r)
	c.announceReceipt()
	base.TrySend(c.arrived, struct{}{})
}

// parseReceipt reports whether a frame is a receipt, and returns its fields.
func (c *paced) parseReceipt(frame []byte) (r receipt, flags byte, ok bool) {
	fields, ok := bytes.CutPrefix(frame, receiptPrefix)
	if !ok || (c.stream == nil && fields[0] != plainReceipt) {
		return receipt{}, 0, false
	}
	return receipt{binary.BigEndian.Uint32(fields[1:]), binary.BigEndian.Uint16(fields[5:])}, fields[0], true
}

// probe makes the peer of a direct connection send an answer, which the session gets. It does not block.
func (c *paced) probe() { c.requestReceipt(false) }

// requestReceipt has a receipt sent now. On a resumable connection, it can ask for one in return. It does not block.
func (c *paced) requestReceipt(wantsAnswer bool) {
	if wantsAnswer {
		c.wantsAnswer.Store(true)
	}
	if alreadyDue := c.due.Swap(true); !alreadyDue {
		go c.sendReceipt()
	}
}

// sendReceipt sends the receipt that is due. If gRPC is in the middle of a frame, Write does that later.
func (c *paced) sendReceipt() {
	c.writing <- struct{}{}
	defer func() { <-c.writing }()
	c.insertReceipt()
}

// insertReceipt writes a receipt if one is due and can be inserted. A direct connection needs no receipts, and gets a
// probe instead. The caller holds c.writing.
func (c *paced) insertReceipt() {
	if !c.out.AtGap() || !c.due.CompareAndSwap(true, false) {
		return
	}
	frame := probeFrame
	if !c.session.Direct() {
		frame = append(bytes.Clone(receiptPrefix), c.receiptFlags())
		received := c.received.Load()
		c.covered.Store(received)
		frame = binary.BigEndian.AppendUint32(frame, received)
		frame = binary.BigEndian.AppendUint16(frame, uint16(time.Since(c.began).Milliseconds())) //nolint:gosec // it wraps
	}
	_, _ = c.write(frame, false) // gRPC notices a failure itself
}

// Write sends b. It inserts a due receipt between two frames, and blocks there while the send window is full.
func (c *paced) Write(b []byte) (int, error) {
	c.inWrite.Store(true)
	defer c.inWrite.Store(false)
	c.writing <- struct{}{}
	defer func() { <-c.writing }()

	var head int
	// The first write stays whole, because inflight.WatchDrains relies on that. A receipt can follow it.
	first := !c.written
	c.written = true
	if !first && (c.due.Load() || c.full()) {
		// Finish the current frame first, because a receipt or a pause must not split it.
		head = c.out.ScanToGap(b)
		if n, err := c.write(b[:head], true); err != nil {
			return n, err
		}
		c.insertReceipt()
		if c.out.AtGap() && head < len(b) {
			<-c.writing // the other end may be waiting for a receipt too
			c.await()
			c.writing <- struct{}{}
		}
	}

	ofCall := false
	c.out.Scan(b[head:], func(h http2.FrameHeader) { ofCall = ofCall || carriesCall(h) })
	n, err := c.write(b[head:], ofCall)
	c.insertReceipt()
	return head + n, err
}

// write records b in the send window and writes it, without waiting for capacity. ofCall says that b may have some of
// a call's data.
func (c *paced) write(b []byte, ofCall bool) (int, error) {
	if len(b) == 0 {
		return 0, nil
	}
	c.mu.Lock()
	c.window.send(time.Now(), len(b))
	if ofCall {
		c.dataEnd = c.window.sent
		c.noteUse()
	}
	c.mu.Unlock()
	return c.Conn.Write(b)
}

// full reports whether writes must wait.
func (c *paced) full() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.keepsTooMuch() || (c.window.mayBeFull() && c.buffered() && c.window.full(time.Now()))
}

// buffered reports whether the path may have a relay or proxy at the moment.
func (c *paced) buffered() bool {
	if c.stream != nil {
		return c.stream.entry.onPath().relayed() || c.stream.proxied()
	}
	return !c.session.Direct()
}

// await returns when the window has capacity, or when gRPC is not reading and so cannot get a receipt. gRPC stops
// reading when the connection ends, and while too many of its frames wait for this write.
func (c *paced) await() {
	for c.full() {
		if c.stream != nil && c.stream.State().Detached {
			return // the stream blocks the write instead, without polling
		}
		select {
		case <-c.arrived:
		case <-time.After(pacingPoll):
			if !c.reading.Load() {
				return
			}
		}
	}
}
