package proxy

import (
	"bytes"
	"net"
	"time"

	"golang.org/x/net/http2"
)

const (
	// ackDelay is the longest that the acknowledgment of a ping is held.
	ackDelay = 10 * time.Millisecond

	// pingGap is the longest time between pings that count as frequent. Others are answered at once, because a timer costs
	// more than a write unless it serves several.
	pingGap = ackDelay / 4

	// maxCombined limits the write that is copied in order to follow an acknowledgment. A larger one costs much more than
	// a system call anyway.
	maxCombined = 4 << 10

	pingSize = 8 // of the payload
)

// pingAckHead starts an HTTP/2 PING frame with the ACK flag.
var pingAckHead = []byte{0, 0, pingSize, byte(http2.FramePing), byte(http2.FlagPingAck), 0, 0, 0, 0}

// An ackCombiner is an HTTP/2 connection to a local program that sends the acknowledgments of frequent pings together with
// other frames, like TCP's delayed acknowledgments. It never changes the order of the bytes.
//
// To size their windows, most gRPC clients and servers send a ping whenever data arrives and no ping is outstanding.
// Answering each by itself would take a third of the node's writes for small calls.
type ackCombiner struct {
	net.Conn

	// writing has an element during a write, and guards the fields below. It is no mutex, because waiting for one stops
	// the clock of testing/synctest.
	writing chan struct{}
	held    []byte    // an acknowledgment, or empty
	lastAck time.Time // when gRPC last wrote one without other frames
	armed   bool      // flush is scheduled
}

func combineAcks(conn net.Conn) *ackCombiner {
	return &ackCombiner{Conn: conn, writing: make(chan struct{}, 1)}
}

// Write sends b after any held acknowledgment, or holds b.
func (c *ackCombiner) Write(b []byte) (int, error) {
	c.writing <- struct{}{}
	defer func() { <-c.writing }()

	if len(c.held) > 0 {
		return c.writeAfterHeld(b)
	}
	if isPingAck(b) && c.hold(b) {
		return len(b), nil
	}
	return c.Conn.Write(b)
}

// isPingAck reports whether b looks like one acknowledgment of a ping. The end of another frame can look the same, and
// is then merely delayed.
func isPingAck(b []byte) bool {
	return len(b) == len(pingAckHead)+pingSize && bytes.HasPrefix(b, pingAckHead)
}

// hold keeps an acknowledgment for the next write if pings are frequent, and reports whether it did.
func (c *ackCombiner) hold(ack []byte) bool {
	now := time.Now()
	frequent := now.Sub(c.lastAck) < pingGap
	c.lastAck = now
	if !frequent {
		return false
	}

	c.held = append(c.held, ack...)
	// One timer serves all acknowledgments until it fires, because starting a timer can take a system call too.
	if !c.armed {
		c.armed = true
		time.AfterFunc(ackDelay, c.flush)
	}
	return true
}

// writeAfterHeld writes the held acknowledgment and b, and returns how many bytes of b it has written.
func (c *ackCombiner) writeAfterHeld(b []byte) (int, error) {
	if len(b) > maxCombined {
		if _, err := c.writeHeld(); err != nil {
			return 0, err
		}
		return c.Conn.Write(b)
	}

	ackSize := len(c.held)
	c.held = append(c.held, b...)
	n, err := c.writeHeld()
	return max(0, n-ackSize), err
}

func (c *ackCombiner) writeHeld() (int, error) {
	n, err := c.Conn.Write(c.held)
	c.held = c.held[:0]
	return n, err
}

// flush sends an acknowledgment that no other frame has followed.
func (c *ackCombiner) flush() {
	c.writing <- struct{}{}
	defer func() { <-c.writing }()

	c.armed = false
	if len(c.held) > 0 {
		_, _ = c.writeHeld() // gRPC notices a failure itself
	}
}
