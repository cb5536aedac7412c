package tui

import (
	"cmp"
	"context"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// anyRole stands for all roles in a list of those that may be granted.
const anyRole = "*"

// hasRoles reports whether a snapshot shows that roles are in use. The right to grant all roles is no sign
// of that, because the first member has it by default.
func hasRoles(s *adminpb.Snapshot) bool {
	self := s.GetSelf()
	grantsSome := len(self.GetMayGrant()) > 0 && !slices.Contains(self.GetMayGrant(), anyRole)
	return len(self.GetRoles()) > 0 || grantsSome ||
		slices.ContainsFunc(s.GetPeers(), func(p *adminpb.Peer) bool { return len(p.GetRoles()) > 0 })
}

// roleCell formats roles for a table.
func roleCell(roles []string) word { return word{plain, orDash(strings.Join(roles, ","))} }

// roleList formats roles for a sentence.
func roleList(roles []string) string {
	if slices.Contains(roles, anyRole) {
		return "all roles"
	}
	return cmp.Or(strings.Join(roles, ", "), "no roles")
}

// ownRoles describes the roles that this node holds and may grant, if roles are in use.
func (p *snapshot) ownRoles() []field {
	if !p.hasRoles {
		return nil
	}
	text := "holds " + fit(roleList(p.GetSelf().GetRoles()), 40)
	if grants := p.GetSelf().GetMayGrant(); len(grants) > 0 {
		text += " and may grant " + fit(roleList(grants), 40)
	}
	if p.GetSelf().GetRolesState() == "synchronizing" {
		return []field{textField("this node", warn, text+" (synchronizing)")}
	}
	return []field{textField("this node", plain, text)}
}

// standingMark begins the token ID in the link of a standing token's key.
var standingMark = hex.EncodeToString([]byte("standin"))

// standingToken returns the ID of the standing token that admitted the owner of a chain, or "". The
// ID in the owner's link is no proof by itself, because a nominator can write any ID there.
func standingToken(chain []*adminpb.ChainLink) string {
	if len(chain) > 1 && strings.HasPrefix(chain[1].GetTokenId(), standingMark) {
		return chain[0].GetTokenId()
	}
	return ""
}

// editRoles asks for the roles of the selected token or peer. For a member of a standing token, it
// asks for those of the token.
func (m *model) editRoles() {
	peer := m.target()
	token := m.selectedToken()
	switch standingID := standingToken(peer.GetChain()); {
	case peer == nil && (token == nil || m.ui.page != tokensPage):
		m.fail("no peer or token is selected")
	case peer == nil: // a token is selected
		m.askRoles(RoleChange{Token: token.GetTokenId(), Roles: token.GetRoles()}, m.tokenName(token.GetTokenId()),
			"This changes the roles of all members that joined with this token, and of those that join later.\n\n")
	case standingID != "":
		m.askRoles(RoleChange{Token: standingID, Roles: peer.GetRoles()}, m.tokenName(standingID), fmt.Sprintf(
			"warning: %s joined with a standing token and has no roles of its own. This changes the roles of ALL members of %s, "+
				"and of those that join later.\n\n", name(peer), m.tokenName(standingID)))
	default:
		m.askRoles(RoleChange{Peer: peer.GetId(), Roles: peer.GetRoles()}, name(peer), "")
	}
}

// tokenName names a token by its ID and, if it is known, its label.
func (s *scene) tokenName(id string) string {
	for _, t := range s.tokens.list.GetNominations() {
		if t.GetTokenId() == id && t.GetLabel() != "" {
			return "token " + id + " (" + t.GetLabel() + ")"
		}
	}
	return "token " + id
}

// askRoles lets the user edit the roles in a change, and then previews it. subject names whose roles
// change, and scope is text that precedes the instructions.
func (m *model) askRoles(c RoleChange, subject, scope string) {
	text := scope + fmt.Sprintf("Edit the list of roles, separated by spaces, and press enter for a preview.\n"+
		"An empty list also removes the right to grant roles.\n\nCurrent roles: %s\nThis node may grant %s.",
		cmp.Or(strings.Join(c.Roles, ", "), "none"), roleList(m.snap.GetSelf().GetMayGrant()))
	// Any current roles are followed by a space, so that the user can type another at once.
	p := newPrompt("Roles: ", strings.TrimLeft(strings.Join(c.Roles, " ")+" ", " "))
	console := m.opt.Console
	m.edit("Set the roles of "+subject, text, p, func(ctx context.Context, typed string) (Plan, error) {
		c.Roles = strings.Fields(strings.ReplaceAll(typed, ",", " "))
		return console.SetRoles(ctx, c)
	})
}
