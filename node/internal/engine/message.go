package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/pki"
)

// Limits and defaults of the engine. Package fanout has those that programs meet.
const (
	// MaxDirect is the maximum number of peers that a node queries directly instead of flooding.
	MaxDirect = 256

	// MaxHops is the maximum number of hops that a query travels from the originating node.
	MaxHops = 16

	// MaxAnswers is the maximum number of answers in one response to a sampling query.
	MaxAnswers = 1024

	// MaxRoom is the maximum total size of the answers in one response, in bytes, including their
	// encoding overhead.
	MaxRoom = 4 << 20

	// MaxLinks is the maximum number of connections that one answer lists in its Links field.
	MaxLinks = 32

	// MaxLeftOut is the highest number of dropped answers that a LeftOut field reports. Larger
	// counts are capped at this value.
	MaxLeftOut = 1 << 20

	// MaxBytes is the maximum total size of the answers in one message, and in the response to
	// [Engine.Find], in bytes.
	MaxBytes = 56 << 10

	// MaxHeld limits the total size, in bytes, of the answers that a node buffers at one time.
	// MaxHeldPeer is the corresponding limit for the queries received from a single peer.
	MaxHeld     = 64 << 20
	MaxHeldPeer = 8 << 20

	// MaxRunning limits the number of queries that a node processes concurrently. MaxRunningPeer is
	// the corresponding limit for the queries received from a single peer.
	MaxRunning     = 256
	MaxRunningPeer = 32

	// MaxSeen limits the number of query IDs that a node remembers to detect duplicates. An ID is
	// kept until shortly after the query's budget expires, or until newer queries need its slot.
	MaxSeen = 8192

	// DefaultFanout is the fan-out in the requests of a query for every member. Only a node whose
	// carrier is not an [Overlay] uses it.
	DefaultFanout = 3

	// maxResultBytes limits the total size of the answers on the node that started the query.
	maxResultBytes = 4 * MaxRoom
)

// normalize validates the query, applies the defaults and wraps the tags into the payload.
func normalize(q fanout.Query) (fanout.Query, error) {
	switch {
	case q.RequireAnswers: // Node.Query clears it
		return q, fmt.Errorf("%w: RequireAnswers needs Node.Query, and no fan-out", fanout.ErrQuery)
	case isLookup(q.Name) || q.Name == signed:
		return q, fmt.Errorf("%w: the name %q is reserved", fanout.ErrQuery, q.Name)
	}

	q.Name = cmp.Or(q.Name, fanout.Who)
	q.Fanout = cmp.Or(q.Fanout, DefaultFanout)
	q.Budget = cmp.Or(q.Budget, fanout.DefaultBudget)
	name, err := pki.EncodeMessageName(q.Name)
	if err != nil {
		return q, fmt.Errorf("%w: query %w", fanout.ErrQuery, err)
	}
	q.Name = name

	r := Request{Query: q, Hops: 1, Room: MaxRoom}
	if err := r.Check(); err != nil {
		return q, fmt.Errorf("%w: %w", fanout.ErrQuery, err)
	}

	if len(q.Tags) == 0 {
		return q, nil
	}
	q, err = wrapTags(q)
	if err != nil {
		return q, fmt.Errorf("%w: %w", fanout.ErrQuery, err)
	}
	return q, nil
}

// An ID is the random identifier of a query. Nodes use it to detect duplicates.
type ID [16]byte

// A Request is a query as one node forwards it to another.
type Request struct {
	fanout.Query     // its Budget field holds the time that the recipient has left
	ID           ID  // identifies the query; the same at every hop
	Hops         int // hops from the originating node to the recipient

	// Room is the maximum total size of the answers in the response, in bytes.
	Room int

	// All asks the recipient to forward the query to all of its active peers, and to list the
	// members that it reached and missed.
	All bool

	// Direct holds the sorted ID prefixes (see [pki.ID.Prefix]) of the originating node and of the
	// members that it queries directly. The recipient does not forward the query to them.
	Direct []uint64

	// Proof is the encoded [pki.QueryProof] of the originating node; empty if the query is unsigned.
	Proof []byte

	issued time.Time            // when Budget was computed; zero for a received request
	hold   func(bytes int) bool // reserves memory for answers; nil if there is no limit
}

// Remaining returns r with its budget reduced by the time since the engine passed it to
// [Carrier.Ask]. A carrier calls it once the connection is ready, to account for the handshake.
func (r Request) Remaining() Request {
	if !r.issued.IsZero() {
		r.Budget = max(leastBudget, r.Budget-time.Since(r.issued))
		r.issued = time.Time{}
	}
	return r
}

// maxAnswers returns how many answers the response may hold.
func (r Request) maxAnswers() int {
	if r.All {
		return fanout.MaxMembers
	}
	return MaxAnswers
}

// Check returns an error if the request has an invalid name or a field that is out of range.
func (r Request) Check() error {
	switch {
	case pki.CheckName(r.Name) != nil:
		return fmt.Errorf("query %w", pki.CheckName(r.Name))
	case r.Fanout < 1 || r.Fanout > fanout.MaxFanout:
		return fmt.Errorf("fan-out %d is out of range (1 to %d)", r.Fanout, fanout.MaxFanout)
	case r.Budget <= 0 || r.Budget > fanout.MaxBudget:
		return fmt.Errorf("timeout %s is out of range (must be positive and at most %s)", r.Budget, fanout.MaxBudget)
	case len(r.Question) > fanout.MaxQuestion:
		return fmt.Errorf("payload is too large: %d bytes (limit %d)", len(r.Question), fanout.MaxQuestion)
	case r.Hops < 1 || r.Hops > MaxHops:
		return fmt.Errorf("hop count %d is out of range (1 to %d)", r.Hops, MaxHops)
	case r.Room < 1 || r.Room > MaxRoom:
		return fmt.Errorf("response size limit %d is out of range (1 to %d bytes)", r.Room, MaxRoom)
	case len(r.Proof) > MaxProof:
		return fmt.Errorf("proof is too large: %d bytes (limit %d)", len(r.Proof), MaxProof)
	case len(r.Direct) > 1+MaxDirect:
		return fmt.Errorf("too many directly queried members: %d (limit %d)", len(r.Direct), 1+MaxDirect)
	}
	return nil
}

// A Response is a peer's reply to a [Request]. It holds the peer's own answer and the answers that
// the peer collected from other nodes.
type Response struct {
	Answers []fanout.Answer
	LeftOut int // number of answers dropped because of size limits

	// Members lists the nodes that the peer reached or missed, if the request set All. It omits the
	// nodes that have an answer.
	Members []fanout.Member

	// Coverage is Complete if Answers and Members account for the peer, for every node that got the
	// query through it, and for their neighbors. It is Partial if part of that list was dropped.
	Coverage fanout.Coverage

	membersHeld int // bytes that a Gathering reserved for Members
}

// answerSize returns an upper bound on the answer's encoded size.
func answerSize(a fanout.Answer) int {
	const frame, link = 28, 12
	return frame + len(a.ID) + len(a.Name) + len(a.Body) + len(a.Error) + link*len(a.Links)
}

// checkAnswer returns an error if the answer is malformed or exceeds a limit. The hops argument is
// the hop count of the request. The answer's own hop count must not be lower.
func checkAnswer(a fanout.Answer, hops int) error {
	switch {
	case a.ID.IsZero():
		return errors.New("answer has no node ID")
	case pki.CheckName(a.Name) != nil:
		return fmt.Errorf("answer: %w", pki.CheckName(a.Name))
	case a.Hops < hops || a.Hops > MaxHops:
		return fmt.Errorf("answer's hop count %d is out of range (%d to %d)", a.Hops, hops, MaxHops)
	case a.Elapsed < 0 || a.Elapsed > fanout.MaxBudget:
		return fmt.Errorf("answer's elapsed time %s is out of range (0 to %s)", a.Elapsed, fanout.MaxBudget)
	case len(a.Body) > fanout.MaxAnswer:
		return fmt.Errorf("answer is too large: %d bytes (limit %d)", len(a.Body), fanout.MaxAnswer)
	case len(a.Error) > fanout.MaxError:
		return fmt.Errorf("answer's error message is too long: %d bytes (limit %d)", len(a.Error), fanout.MaxError)
	case len(a.Links) > MaxLinks:
		return fmt.Errorf("answer has too many links: %d (limit %d)", len(a.Links), MaxLinks)
	}
	return nil
}

// Check returns an error if the response contains an invalid answer or exceeds the limits of req.
func (r Response) Check(req Request) error {
	total := 0
	for _, a := range r.Answers {
		if err := checkAnswer(a, req.Hops); err != nil {
			return err
		}
		total += answerSize(a)
	}

	for _, m := range r.Members {
		if err := checkMember(m); err != nil {
			return err
		}
	}

	switch {
	case len(r.Answers) > req.maxAnswers():
		return fmt.Errorf("too many answers: %d (limit %d)", len(r.Answers), req.maxAnswers())
	case len(r.Members) > fanout.MaxMembers:
		return fmt.Errorf("too many members: %d (limit %d)", len(r.Members), fanout.MaxMembers)
	case total > req.Room:
		return fmt.Errorf("response is too large: %d bytes (limit %d)", total, req.Room)
	case r.LeftOut < 0:
		return errors.New("count of dropped answers is negative")
	}
	return nil
}

// A Carrier connects an [Engine] to the network. It lists the node's peers and sends requests to
// them.
type Carrier interface {
	// Peers returns the current query order.
	Peers() []Peer

	// Warm reports whether a connection to the peer is already open.
	Warm(pki.ID) bool

	// Ask sends r to a peer and blocks until the response is complete or ctx is done. When the peer
	// acknowledges the request, Ask calls the accepted callback, passing true if the peer had
	// already seen the query. Ask must collect the response with [Request.Gather], which enforces
	// the memory limits. If the peer is overloaded, the error must wrap [fanout.ErrBusy].
	Ask(ctx context.Context, to pki.ID, r Request, accepted func(seen bool)) (Response, error)

	// Links returns the node's current connections.
	Links() []fanout.Link

	// Name returns the node's name.
	Name() string
}
