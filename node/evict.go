package node

import (
	"context"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/pki"
)

// Evict revokes the membership of a node and of every node that joined through it, whether they
// are running or not. [Node.Vouch] undoes an eviction.
//
// A node can evict only its own descendants, which are the nodes that joined with a token issued by
// it or by another of its descendants. For any other ID, and for one that no member has a record
// of, Evict returns [ErrRefused].
//
// Evict returns nil once another server has saved the eviction, or if no other server remains. If none
// confirms it within 5 s, the eviction still applies and spreads, but would be lost with this node.
// Evict then returns [ErrUnreachable]; call it again until it succeeds.
//
// Evict, Vouch and [Node.Revoke] log the warnings that the commands print, for example if this node's
// record of absent members may be incomplete.
func (n *Node) Evict(ctx context.Context, id ID, reason string) error {
	_, err := n.instance().Evictor.RuleAndLog(ctx, gossip.RevocationRequest{Peer: id, Reason: reason})
	return err
}

// Vouch reinstates an evicted member. Call it on the node that evicted the member, or on one of
// that node's ancestors (the nodes that come before it in its admission chain). It does nothing if
// the member is not evicted. On a node without that authority, it returns [ErrRefused].
func (n *Node) Vouch(ctx context.Context, id ID) error {
	_, err := n.instance().Evictor.RuleAndLog(ctx, gossip.RevocationRequest{Peer: id, Vouch: true})
	return err
}

// Revoke revokes a token that this node issued, so that no more nodes can join with it. The id
// argument is the token ID or a unique prefix of it. Revoke returns the token's updated record, or
// [ErrNoToken] unless exactly one token matches. For a standing token, the record's TokenKey is
// zero. Revoke keeps the members that joined with a standing token until their memberships expire,
// whether they are running or not. It fails if there are more than 254. It returns [ErrUnreachable]
// if it cannot list them all, or if no other server confirms the revocation, as for [Node.Evict].
func (n *Node) Revoke(ctx context.Context, id string) (pki.Nomination, error) {
	return n.instance().Evictor.Revoke(ctx, id)
}

// Rotated is the result of [Node.Rotate].
type Rotated struct {
	Certificate pki.CertificateClaims // the new certificate
	MinEpoch    uint64                // lowest epoch that peers still accept; set only when revoking
	Redialled   int                   // peers reconnected with the new certificate before revoking
}

// Rotate replaces the node's TLS certificate immediately.
//
// If revoke is true, Rotate also revokes all of the node's earlier certificates, and peers reject
// those certificates even on established connections. Use this if a certificate's key has leaked.
// Before it revokes them, the node uses the new certificate to reconnect to the peers in its
// connection pool, so that it stays connected.
func (n *Node) Rotate(ctx context.Context, revoke bool) (Rotated, error) {
	rotated, err := n.instance().Certs.Rotate(ctx, revoke)
	return Rotated(rotated), err
}
