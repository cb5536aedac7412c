package engine

import (
	"context"
	"encoding/binary"
	"errors"
	"strings"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/pki"
)

// MaxProof is the maximum size of a request's proof, in bytes.
const MaxProof = 4 << 10

// signed is the wire name of a query whose payload holds the proof and the real name and payload.
// Release 0.8 sends this wrapper for g2g query --signed and for g2g forget. Later nodes only read it.
const signed = "g2g.signed"

// ErrUnsigned is the error with which an [Authenticator] refuses a query only because the local
// handler needs a signature. The node still relays the query.
var ErrUnsigned = errors.New("the query is not signed")

// A Delivery is a query as an [Authenticator] sees it.
type Delivery struct {
	From    pki.ID    // the peer that delivered the query, or the local node
	Hops    int       // from the originating node
	Query   pki.Query // without the time, which is in the proof
	Proof   []byte    // empty if the query is not signed
	Handler string    // the name of the handler that the query is for
}

// An Authenticator signs the queries that a node starts, and checks the senders of all queries.
// Lookups are neither signed nor checked.
type Authenticator interface {
	// Sign returns the proof for a query that the local node starts now.
	Sign(q pki.Query) ([]byte, error)

	// Admit returns the context for the query's handler. An error refuses the query, and its text
	// goes to the sender.
	Admit(ctx context.Context, d Delivery) (context.Context, error)
}

// sign adds the proof to a request that starts here.
func (e *Engine) sign(r Request) (Request, error) {
	if e.cfg.Authenticator == nil || isLookup(r.Name) {
		return r, nil
	}
	proof, err := e.cfg.Authenticator.Sign(pki.Query{ID: r.ID, Name: r.Name, Payload: r.Question})
	r.Proof = proof
	return r, err
}

// unwrapped returns the request inside the wrapper for signed queries, or r if it has none. A
// malformed wrapper yields a request without a name, which no handler matches.
func (r Request) unwrapped() Request {
	if r.Name != signed {
		return r
	}

	// The wrapper holds the proof's length in two bytes, the proof, the name, a newline and the payload.
	b := r.Question
	if len(b) < 2 || int(binary.BigEndian.Uint16(b)) > len(b)-2 {
		return Request{}
	}
	proofEnd := 2 + int(binary.BigEndian.Uint16(b))
	name, _, found := strings.Cut(string(b[proofEnd:min(len(b), proofEnd+pki.MaxLabel+1)]), "\n")
	if !found {
		return Request{}
	}
	r.Proof = b[2:proofEnd]
	r.Name = name
	r.Question = b[proofEnd+len(name)+1:]
	return r
}

// A task is what a request asks of the local node.
type task struct {
	name     string // the key of its handler
	question []byte
	tags     []string // that a node must have in order to answer
	handler  Handler  // nil if the node has none or does not match the tags
	refusal  error    // why the handler must not run
}

// admit unwraps a request, finds its handler and checks its sender. It returns the context for the
// handler, and a task whose refusal is set if the sender is not accepted.
func (e *Engine) admit(ctx context.Context, from pki.ID, r Request) (context.Context, task) {
	inner := r.unwrapped()
	t, tagsMatch := inner.unwrapTags(e.cfg.Tagged)
	ctx = base.WithQueryName(ctx, pki.DecodeMessageName(t.name))
	t.handler, t.name = e.handlerFor(t.name)
	if !tagsMatch {
		t.handler = nil
	}
	if e.cfg.Authenticator == nil || isLookup(r.Name) {
		return ctx, t
	}
	d := Delivery{
		From: from, Hops: r.Hops, Proof: inner.Proof, Handler: pki.DecodeMessageName(t.name),
		Query: pki.Query{ID: r.ID, Name: inner.Name, Payload: inner.Question},
	}
	admitted, err := e.cfg.Authenticator.Admit(ctx, d)
	if err != nil {
		t.refusal = err
		return ctx, t
	}
	return admitted, t
}

// seenAs returns the ID under which a query is remembered. A refused copy has its own, so that an
// unsigned or altered copy that arrives first does not make the genuine one a duplicate.
func (t task) seenAs(id ID) ID {
	if t.refusal != nil {
		id[0] = ^id[0]
	}
	return id
}
