package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/node/internal/view"
)

const (
	spacing    = 2 * time.Second // between two sends to one peer
	maxSpacing = time.Minute     // limit of the backoff for a peer that does not accept the summary
)

// A PublishedSignature is the signed data signature that a node published last. It is immutable. The zero PublishedSignature
// means that the node has published none.
type PublishedSignature struct {
	short *view.Summary // sent with gossip exchanges
	full  *view.Summary // sent on request
}

// Next returns the PublishedSignature that results from publishing s, which is o itself if nothing has changed.
func (o PublishedSignature) Next(s signature.Signature, incarnation uint64, sign func(signature.Statement) (*view.Summary, error)) (PublishedSignature, error) {
	if s.Dimension > signature.MaxMean {
		s = s.Short()
	}
	next := signature.Statement{Incarnation: incarnation, Version: 1, Signature: s}
	if o.full != nil {
		if o.full.Equal(s) {
			return o, nil
		}
		next.Version = o.full.Version + 1
	}
	full, err := sign(next)
	if err != nil {
		return o, err
	}
	short := full
	next.Signature = s.Short()
	if next.IsShort() {
		if short, err = sign(next); err != nil {
			return o, err
		}
	}
	return PublishedSignature{short, full}, nil
}

// Full returns the whole data signature, or nil. One with more than signature.MaxMean dimensions
// has only its short form.
func (o PublishedSignature) Full() *view.Summary { return o.full }

// Divergence returns the divergence of a peer's data from this node's, if both have published
// comparable data signatures.
func (o PublishedSignature) Divergence(e *view.Entry) (d float64, comparable bool) {
	if o.short == nil || e.Summary == nil {
		return 0, false
	}
	return signature.Divergence(o.short.Signature, e.Summary.Signature)
}

// A SentSignature records what was sent to one peer.
type SentSignature struct {
	Holds uint64 // hash of the summary that the peer last reported holding
	sent  uint64 // hash of the summary that was last sent to it
	at    time.Time
	wait  time.Duration
}

// For returns the summary to attach to a message to a peer, and records the send. It returns nil if the peer already
// holds the summary or was sent one recently.
func (o PublishedSignature) For(now time.Time, to *SentSignature) *view.Summary {
	if o.short == nil || to.Holds == o.short.Hash {
		return nil
	}
	wait := spacing
	if to.sent == o.short.Hash { // the peer did not accept it last time, so back off
		wait = min(max(spacing, 2*to.wait), maxSpacing)
	}
	if !to.at.IsZero() && now.Sub(to.at) < wait {
		return nil
	}
	to.sent = o.short.Hash
	to.at = now
	to.wait = wait
	return o.short
}
