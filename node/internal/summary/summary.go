// Package summary holds the data signature that a node most recently published and decides when to
// send it to each peer.
package summary

import (
	"time"

	"github.com/g2g-net/g2g/node/signature"
	"github.com/g2g-net/g2g/node/view"
)

const (
	spacing    = 2 * time.Second // between two tellings to one peer
	maxSpacing = time.Minute     // the same with a peer that does not take it, at most
)

// An Own is the signature that a node published last, sealed. It is immutable; the zero Own is that of a node that published none.
type Own struct {
	short *view.Summary // told to peers that are exchanged with
	full  *view.Summary // told to a peer that asks
}

// Next is what follows when a signature is published: o itself where it says the same.
func (o Own) Next(s signature.Signature, incarnation uint64, seal func(signature.Statement) (*view.Summary, error)) (Own, error) {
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
	full, err := seal(next)
	if err != nil {
		return o, err
	}
	short := full
	if next.Signature = s.Short(); next.IsShort() {
		if short, err = seal(next); err != nil {
			return o, err
		}
	}
	return Own{short, full}, nil
}

// Full is the whole signature, or nil. One of more than signature.MaxMean dimensions has its short form alone.
func (o Own) Full() *view.Summary { return o.full }

// Distance is how far a peer's data are from this node's, as far as both have said.
func (o Own) Distance(e *view.Entry) (d float64, comparable bool) {
	if o.short == nil || e.Summary == nil {
		return 0, false
	}
	return signature.Distance(o.short.Signature, e.Summary.Signature)
}

// A Peer is what is remembered of telling one peer.
type Peer struct {
	Holds uint64 // hash of the summary that it last said it holds
	told  uint64 // the same of the last that it was told
	at    time.Time
	wait  time.Duration
}

// For is the summary to send to a peer along with a message, or nil where the peer holds it or was told a short while ago.
func (o Own) For(now time.Time, to *Peer) *view.Summary {
	if o.short == nil || to.Holds == o.short.Hash {
		return nil
	}
	wait := spacing
	if to.told == o.short.Hash {
		wait = min(max(spacing, 2*to.wait), maxSpacing)
	}
	if !to.at.IsZero() && now.Sub(to.at) < wait {
		return nil
	}
	to.told, to.at, to.wait = o.short.Hash, now, wait
	return o.short
}
