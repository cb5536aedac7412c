package node

import (
	"context"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/pki"
)

// Membership returns nil while the node is a member of a network, as far as it knows. Otherwise, it
// returns [ErrNoNetwork], [ErrStopped], or [ErrRefused] with the reason if the node or a sponsor was
// evicted, or its membership has expired. Such a node keeps running, so call Membership after each
// [EventEvicted]. Right after a start, it waits up to two seconds to hear from a peer.
func (n *Node) Membership() error { return n.instance().Queries.Membership() }

// A NominateRequest holds the options for [Node.Nominate]. All fields are optional. For example, to let three clients
// join within the next hour:
//
//	req := node.NominateRequest{Mode: node.ClientMode, Uses: 3, Life: time.Hour}
//	token, _, err := n.Nominate(ctx, req)
type NominateRequest struct {
	Mode       Mode          // the mode to grant; default ServerMode
	Life       time.Duration // how long the token is valid; default 30 minutes
	Uses       uint32        // how many nodes can join with it; default 1
	For        ID            // the only node that can use it; default any node
	Label      string        // description shown in token listings
	NoNominate bool          // prevent nodes that join with it from issuing tokens
	Addresses  []string      // registration addresses for the token; default this node's own

	// Standing issues a reusable token that works while this node is offline. It admits any number of nodes, and
	// those nodes cannot issue tokens.
	Standing bool

	// Roles are the roles of the nodes that join with the token, and MayGrant those that they may grant. Make them
	// with [pki.NewRoles]. Roles without MayGrant imply NoNominate.
	Roles, MayGrant pki.Roles
}

// Nominate issues a token with which other nodes can join the network. It returns the secret token
// and its public record. The defaults match "g2g nominate": the token admits one node in server
// mode and expires after 30 minutes. Give token.Reveal() to the joining nodes, as Options.Token. Printing the token
// itself redacts the secret.
//
// A standing (reusable) token cannot be limited to one node or to a number of uses. If req.Standing
// is set, req.For and req.Uses must keep their default values, or Nominate returns [ErrInvalid].
func (n *Node) Nominate(ctx context.Context, req NominateRequest) (token pki.Token, nomination pki.Nomination, err error) {
	return n.instance().Enroller.Nominate(ctx, gossip.NominateRequest(req))
}
