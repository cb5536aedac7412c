package view

import (
	"crypto/sha256"
	"encoding/binary"

	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/pki"
)

// A Summary is a node's signed data signature, in its short or full form. It is immutable and
// passed by pointer.
//
// Package wire has verified its cryptographic signature and all limits. ID identifies the signer.
type Summary struct {
	ID pki.ID
	signature.Statement
	Hash     uint64 // hash of the payload, with which a node reports the version that it has
	Envelope pki.Envelope
}

// NewSummary returns the Summary for a statement and its signed envelope.
func NewSummary(s signature.Statement, signed pki.Envelope) *Summary {
	hash := sha256.Sum256(signed.Payload)
	return &Summary{ID: signed.Key.ID(), Statement: s, Hash: binary.BigEndian.Uint64(hash[:]), Envelope: signed}
}

// TakeSummary stores s if it belongs to the peer and is newer than the stored data signature.
func (e *Entry) TakeSummary(s *Summary) {
	if s.ID == e.ID && (e.Summary == nil || s.Newer(e.Summary.Statement)) {
		e.Summary = s
	}
}

// SummaryHeld returns the hash of the peer's stored data signature, or 0 if there is none.
func (e *Entry) SummaryHeld() uint64 {
	if e.Summary == nil {
		return 0
	}
	return e.Summary.Hash
}
