package pki

import (
	"bytes"
	"crypto/sha256"
	"fmt"
)

const queryVersion = 1

// A Query holds the parts of a query that its sender signs. Relays change all other parts.
type Query struct {
	ID      [16]byte
	Time    int64  // when the query was sent, in Unix milliseconds on the sender's clock
	Name    string // as it is transmitted
	Payload []byte // as it is transmitted, which includes the query's tags
}

// signed returns the bytes that the sender signs. They include the payload only as a hash.
func (q Query) signed() []byte {
	hash := sha256.Sum256(q.Payload)
	w := make(writer, 0, 128)
	w.u8(queryVersion)
	w.raw(q.ID[:])
	w.time(q.Time)
	w.short([]byte(q.Name))
	w.raw(hash[:])
	return w
}

// A QueryProof shows who sent a query and when.
type QueryProof struct {
	Time      int64 // see Query.Time
	Signature []byte
	Chain     []byte // the sender's encoded admission chain
}

// Sign returns the proof that sender, which has the given admission chain, sent q.
func (q Query) Sign(sender *Identity, network NetworkID, chain Chain) (QueryProof, error) {
	e, err := sender.Sign(DomainQuery, network, q.signed())
	return QueryProof{Time: q.Time, Signature: e.Signature, Chain: chain.Bytes()}, err
}

// Verify returns [ErrSignature] unless the signature is that of sender over q.
func (q Query) Verify(sender Key, network NetworkID, signature []byte) error {
	return verifySignature(sender, DomainQuery, network, q.signed(), signature)
}

// Bytes returns the encoding that [ParseQueryProof] reads.
func (p QueryProof) Bytes() []byte {
	w := make(writer, 0, 8+len(p.Signature)+len(p.Chain))
	w.time(p.Time)
	w.raw(p.Signature)
	w.raw(p.Chain)
	return w
}

// ParseQueryProof splits a proof into its parts. It verifies neither the signature nor the chain.
func ParseQueryProof(b []byte) (QueryProof, error) {
	r := reader{b: b}
	p := QueryProof{Time: r.time(), Signature: bytes.Clone(r.raw(SignatureSize))}
	p.Chain = bytes.Clone(r.raw(len(r.b)))
	if err := r.done(); err != nil {
		return QueryProof{}, fmt.Errorf("parse query proof: %w", err)
	}
	return p, nil
}
