package api

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/proto/health"
)

const rolePrefix = "role:"

// IsRole reports whether an entry of an allow list has the form role:NAME.
func IsRole(entry string) bool { return strings.HasPrefix(entry, rolePrefix) }

// rolesIn returns the role:NAME entries in the lists of c.
func rolesIn(c config.Config) (entries []string) {
	for _, g := range grantsOf(c) {
		entries = append(entries, cli.Matching(g.entries, IsRole)...)
	}
	return slices.Compact(slices.Sorted(slices.Values(entries)))
}

// roleHolders lists the members whose roles are known. It is nil if the node could not be asked.
type roleHolders []AdmissionView

// holders returns the members with their roles. oldRoles and newRoles are the role:NAME entries before and after a
// change. It returns nil if both are empty, or if the node does not know the roles reliably. It warns of each added role
// that no member or usable token has.
func (c *Client) holders(ctx context.Context, a *cli.App, oldRoles, newRoles []string) (known roleHolders) {
	if len(oldRoles)+len(newRoles) == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, reportTime)
	defer cancel()

	// The result only adds detail to a report, so a call that fails counts as an empty answer.
	p, _ := c.Snapshot(ctx)
	if p.Self.RolesState == "" || p.Self.Status.Isolated { // an isolated node may lack grants
		return nil
	}

	tokens, _ := c.Nominations(ctx)
	list, _ := c.Admissions(ctx, "")
	known = list.Members
	if len(known) == 0 { // the network was too slow, so fall back on the view
		for _, peer := range append(p.Peers, p.Self.asPeer) {
			known = append(known, AdmissionView{ID: peer.ID, Name: peer.Name, RolesView: RolesView{Roles: peer.Roles}})
		}
	}

	for _, entry := range newRoles {
		if !slices.Contains(oldRoles, entry) && len(known.of(entry)) == 0 && !slices.ContainsFunc(tokens, func(n NominationView) bool {
			state := n.State(p.Taken)
			return holds(n.Roles, entry) && (state == health.TokenOpen || state == health.TokenStanding)
		}) {
			a.Warn("no known member or token has %s; check the spelling with g2g roles", entry)
		}
	}
	return known
}

// holds reports whether entry is role:NAME for one of the roles.
func holds(roles []string, entry string) bool {
	role, ok := strings.CutPrefix(entry, rolePrefix)
	return ok && slices.Contains(roles, role)
}

// of returns the members that match a role:NAME entry.
func (h roleHolders) of(entry string) roleHolders {
	return cli.Matching(h, func(m AdmissionView) bool { return holds(m.Roles, entry) })
}

// String names the members, starting with those that are running.
func (h roleHolders) String() string {
	var running, absent []string
	for _, m := range h {
		if m.State == StateAbsent {
			absent = append(absent, m.Label())
		} else {
			running = append(running, m.Label())
		}
	}
	return cli.ListFirst(append(running, absent...))
}

// describe says who matches a role:NAME entry.
func (h roleHolders) describe(entry string) string {
	return "held by " + cmp.Or(h.of(entry).String(), "no known member")
}

// roleIn returns the role:NAME entry through which g allows a member, or "".
func (h roleHolders) roleIn(g grant, id string) string {
	i := slices.IndexFunc(h, func(m AdmissionView) bool { return m.ID == id })
	for _, entry := range g.entries {
		if i >= 0 && holds(h[i].Roles, entry) {
			return entry
		}
	}
	return ""
}

// qualify corrects a change for the members that match another entry. other is the list that lacks the changed entry:
// the old one for a gain, and the new one for a loss. The result is empty if a member already had the access that it
// would gain.
func (h roleHolders) qualify(c AccessChange, other grant) []AccessChange {
	roles := cli.Matching(other.entries, IsRole)
	matchingRole := h.roleIn(other, c.Member)
	clause := map[bool]string{true: "; already allowed by another entry: ", false: "; still allowed by another entry: "}[c.Gains]

	switch {
	case matchingRole != "" && c.Gains:
		return nil
	case matchingRole != "":
		c.Keeps = matchingRole
	case IsRole(c.Member) && h != nil:
		// The entry is a role whose holders are known. Name those that another entry allows.
		c.holders = h.describe(c.Member)
		unaffected := roleHolders(cli.Matching(h.of(c.Member), func(m AdmissionView) bool {
			listed := slices.Contains(other.entries, m.ID) // without @TIME, which an evicted ID needs
			allowedDirectly := other.allows(m.ID) && (m.Evicted == nil || !listed)
			return h.roleIn(other, m.ID) != "" || allowedDirectly
		}))
		if len(unaffected) > 0 {
			c.except = clause + unaffected.String()
		}
	case IsRole(c.Member) && len(other.entries) > 0:
		// The entry is a role whose holders are not known, so any of them may match another entry.
		c.except = clause + "any holder that matches " + cli.ListFirst(other.entries)
	case len(roles) > 0 && !slices.ContainsFunc(h, func(m AdmissionView) bool { return m.ID == c.Member }):
		// The member's roles are not known, so it may hold one that the list allows.
		for i := 0; h != nil && i < len(roles); i++ {
			roles[i] += " (" + h.describe(roles[i]) + ")"
		}
		c.except = ", unless it has " + strings.Join(roles, " or ")
	}
	return []AccessChange{c}
}
