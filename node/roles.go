package node

import (
	"context"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/pki"
)

// A Grant describes a change of roles for [Node.SetRoles]. Set either Peer or Token.
type Grant struct {
	Peer  pki.ID
	Token string // the ID of a token, or a unique prefix; stands for all members that joined with it

	Roles    pki.Roles // that the subject is to hold
	MayGrant pki.Roles // that it may give to itself and to its descendants
}

// SetRoles replaces the roles of this node or of one of its descendants, whether it is running or not.
// The change is on disk when SetRoles returns, and reaches the other members as an eviction does. They
// end the calls that needed a removed role. Unless the change only adds roles, SetRoles returns
// [ErrUnreachable] if no other server confirms it, as [Node.Evict] does.
//
// It returns [ErrRefused] if this node may not grant the roles, or if the grant would not have the
// requested effect, for example because a higher ancestor has decided. To give roles to members as they
// join, set them in the request to [Node.Nominate].
func (n *Node) SetRoles(ctx context.Context, g Grant) error {
	return n.instance().Evictor.SetRolesAndLog(ctx, access.RoleRequest{Peer: g.Peer, Token: g.Token, Roles: g.Roles, MayGrant: g.MayGrant})
}

// AwaitRoles blocks while an allow list in the configuration or in Options.Allow names a role, and the
// node has not fetched the grants that it missed while it was stopped. That takes a member at most 10 s.
// Until then the node is not ready, and calls to such a list wait or go to another provider.
func (n *Node) AwaitRoles(ctx context.Context) error {
	if !n.instance().Services.AwaitsRoles() {
		return nil
	}
	return n.instance().Self.AwaitRoles(ctx)
}
