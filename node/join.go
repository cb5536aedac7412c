package node

import (
	"context"

	"github.com/g2g-net/g2g/node/internal/core/report"
	"github.com/g2g-net/g2g/node/internal/subsystem/enroll"
	"github.com/g2g-net/g2g/pki"
)

// Joined is the result of a successful [Node.Join]. It is an alias for [report.Joined].
type Joined = report.Joined

// JoinTimeout is the time limit of 90 seconds for one call to [Node.Join], across all of the token's
// addresses.
const JoinTimeout = enroll.JoinTimeout

// Join joins the network for which token was issued. The at argument is the registration address
// (host:port) to connect to. If it is empty, Join uses the addresses in the token. The node must be
// running. It is safe to retry with a token that this same node has already used.
//
// Join returns [ErrHasNetwork] if the node already belongs to a network, [ErrRefused] if the token
// is rejected, and [ErrUnreachable] if no member responds.
func (n *Node) Join(ctx context.Context, token pki.Token, at string) (Joined, error) {
	return n.enroller.Join(ctx, token, at)
}

// JoinUntil serves the g2g command; programs set Options.Token. It repeats [Node.Join] with backoff
// until ctx or the token expires, while the members or the token's issuer are unreachable. It returns nil if
// the node is already a member.
func (n *Node) JoinUntil(ctx context.Context, token Token, at string) error {
	return n.enroller.JoinUntil(ctx, token, at)
}

// Membership returns nil while the node is a member of a network, as far as it knows. Otherwise, it
// returns [ErrNoNetwork], [ErrStopped], or [ErrRefused] with the reason if the node or a sponsor was
// evicted, or its membership has expired. Such a node keeps running, so call Membership after each
// [EventEvicted]. Right after a start, it waits up to two seconds to hear from a peer.
func (n *Node) Membership() error { return n.queries.Membership() }

// Nominate issues a token with which other nodes can join the network. It returns the secret token
// and its public record. The defaults match "g2g nominate": the token admits one node in server
// mode and expires after 30 minutes.
//
// A standing (reusable) token cannot be limited to one node or to a number of uses. If req.Standing
// is set, req.For and req.Uses must keep their default values, or Nominate returns [ErrInvalid].
func (n *Node) Nominate(ctx context.Context, req NominateRequest) (token Token, nomination Nomination, err error) {
	return n.enroller.Nominate(ctx, req)
}
