package transport

import (
	"context"
	"sync/atomic"
	"time"

	"golang.org/x/net/http2"

	"github.com/g2g-net/g2g/node/internal/resume"
)

// This file has what the receipts of a [paced] connection do in addition if it is resumable: they free the data that the
// sender keeps, limit it, and test the carrier.

// directReceiptBytes replaces receiptBytes on a carrier that needs no pacing.
const directReceiptBytes = 256 << 10

// The flags of a receipt. Only a resumable connection sets any.
const (
	plainReceipt byte = '2'
	flagAnswer   byte = 0x01 // the sender asks for a receipt in return
	flagProxied  byte = 0x04 // the sender's carrier leads through an outbound proxy
)

// confirming is the state of a paced connection that is resumable.
type confirming struct {
	stream *resumable // nil unless it is

	used        atomic.Bool // see patience.SessionFacts
	inWrite     atomic.Bool // gRPC is in Write
	wantsAnswer atomic.Bool // the next receipt has flagAnswer
	peerProxied atomic.Bool

	// Guarded by paced.mu.
	dataEnd     uint32        // the offset after the latest data of a call
	asked       bool          // for a receipt, since the latest arrived
	nextReceipt chan struct{} // is closed when one arrives; may be nil
}

// paceResumable wraps one end of a resumable connection. client says which end that is.
func paceResumable(s *resumable, client bool) *paced {
	first := s.carrier.Load()
	c := pace(s, client, first.proxied || first.entry.relayed(), nil)
	c.stream = s
	c.active = true
	return c
}

// carriesCall reports whether a frame has the headers or the data of a call.
func carriesCall(h http2.FrameHeader) bool {
	return h.Type == http2.FrameData || h.Type == http2.FrameHeaders
}

func (c *confirming) noteUse() {
	if !c.used.Load() { // cheaper than a store
		c.used.Store(true)
	}
}

// deservesReceipt reports whether the given number of bytes since the last receipt warrant another.
func (c *paced) deservesReceipt(uncovered uint32) bool {
	return uncovered >= directReceiptBytes || (uncovered >= receiptBytes && c.buffered())
}

// owesReceipt reports whether a receipt would free a considerable amount of the peer's memory.
func (c *paced) owesReceipt() bool {
	covered := c.covered.Load() // first, because it must not be the later one
	return c.received.Load()-covered >= receiptBytes
}

// receiptFlags returns the flags of the next receipt.
func (c *paced) receiptFlags() byte {
	flags := plainReceipt
	if c.wantsAnswer.Swap(false) {
		flags |= flagAnswer
	}
	if c.stream != nil && c.stream.carrier.Load().proxied {
		flags |= flagProxied
	}
	return flags
}

// confirm applies a receipt to the stream.
func (c *paced) confirm(r receipt, flags byte) {
	c.stream.Confirm(r.offset)
	c.peerProxied.Store(flags&flagProxied != 0)
	if flags&flagAnswer != 0 {
		c.requestReceipt(false)
	}
}

// keepsTooMuch reports whether the stream has reached its limit of unconfirmed data. From half of that limit, it asks for
// a receipt, because the peer may not owe one yet. The caller holds c.mu.
func (c *paced) keepsTooMuch() bool {
	kept := int64(c.window.inTransit())
	if c.stream == nil || kept < resume.MinKept/2 {
		return false
	}

	limit := c.stream.keepLimit()
	if kept >= limit/2 && !c.asked {
		c.asked = true
		c.requestReceipt(true)
	}
	return kept >= limit
}

// undelivered reports whether the peer has yet to confirm some of a call's data.
func (c *paced) undelivered() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	unconfirmed := c.dataEnd - c.window.last.offset
	return unconfirmed > 0 && unconfirmed <= c.window.inTransit()
}

// awaitConfirmation asks the peer for a receipt. It blocks until one covers that request, and so all earlier data, or until
// ctx ends.
func (c *paced) awaitConfirmation(ctx context.Context) {
	c.mu.Lock()
	before := c.window.sent
	c.mu.Unlock()
	c.requestReceipt(true)

	for {
		c.mu.Lock()
		confirmed := c.window.inTransit() < c.window.sent-before
		if c.nextReceipt == nil {
			c.nextReceipt = make(chan struct{})
		}
		next := c.nextReceipt
		c.mu.Unlock()
		if confirmed {
			return
		}

		select {
		case <-next:
		case <-ctx.Done():
			return
		}
	}
}

// announceReceipt wakes the callers of awaitConfirmation. The caller holds c.mu.
func (c *confirming) announceReceipt() {
	if c.nextReceipt != nil {
		close(c.nextReceipt)
		c.nextReceipt = nil
	}
}

// changePath forgets the round trips of the previous carrier. It sends a receipt, so that the peer's window no longer
// counts what had arrived there.
func (c *paced) changePath() {
	c.mu.Lock()
	c.window.rtt = 0
	c.window.foreign = 0
	c.window.timedAt = time.Time{}
	c.mu.Unlock()
	c.requestReceipt(false)
}
