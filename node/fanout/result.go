package fanout

import (
	"time"

	"github.com/g2g-net/g2g/pki"
)

// A Result holds the answers to a query and says whether they are complete.
type Result struct {
	Answers []Answer // sorted by Hops, then by Elapsed; the local answer comes first
	LeftOut int      // number of answers dropped because of size limits
	Asked   int      // number of peers that this node queried directly
	Seen    int      // number of queried peers that had already received the query
	Failed  int      // number of queried peers that failed or timed out
	Instead int      // number of peers queried as a fallback after a duplicate, failure or delay

	Coverage Coverage // Complete, Partial or Unknown
	Reached  []Member // members that processed the query, with or without a handler; sorted by name
	Missed   []Member // members that did not, each with the reason; sorted by name

	// Truncated means that part of the result was too late or too large, so Missed may lack members.
	Truncated bool

	// Unanswered lists the members that make Node.Query fail, sorted by name. With Query.RequireAnswers, those are
	// all matching members without a successful answer, and Exhaustive says whether the node could tell which match.
	Unanswered []Member
	Exhaustive bool
}

// An Answer is one node's reply to a query. The identity of the answering node is authenticated
// only if the local node queried it directly. Other answers are relayed by peers and are not
// verified.
type Answer struct {
	ID      pki.ID        // the node that answered
	Name    string        // that node's self-assigned name
	Hops    int           // hops from the originating node; 0 for the local answer
	Elapsed time.Duration // estimated time from the start of the query to this answer
	Body    []byte        // the handler's result
	Error   string        // the handler's error message; empty on success
	Unknown bool          // true if the node has no such handler (only with Query.Links)
	Links   []Link        // the node's connections, if Query.Links was set
}

// A Link describes a node's connection to one of its peers.
type Link struct {
	Peer    [8]byte       // first 8 bytes of the peer's ID
	Latency time.Duration // RTT to the peer; zero if not measured
}
