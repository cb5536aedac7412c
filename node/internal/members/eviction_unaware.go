package members

import (
	"slices"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// These limit the names in a warning. A fleet can have thousands of departed pods.
const maxUnaware, maxUnawarePods = 32, 3

// warnOfUnaware returns a warning that names the members that may not learn of an eviction: those that
// are absent, did not answer, or depend on the evicted members as relays. It returns nil if there are
// none, or if the plan evicts no member.
func warnOfUnaware(machine *gossip.Machine, network *access.Network, plan access.Plan, missed []fanout.Member) []string {
	evicted, evictedAddresses := map[pki.ID]bool{}, map[string]bool{}
	for _, m := range plan.Members {
		evicted[m.ID] = m.Action == access.Evict
		if evicted[m.ID] {
			for _, address := range machine.Addresses(m.ID) {
				evictedAddresses[address] = true
			}
		}
	}
	if !slices.ContainsFunc(plan.Members, func(m access.Member) bool { return evicted[m.ID] }) {
		return nil
	}
	names := unaware(network, missed, func(m access.Member) (relevant, cutOff bool) {
		relays := machine.Relays(m.ID)
		remains := func(r view.Relay) bool { return !evictedAddresses[r.Address] }
		return !evicted[m.ID], len(relays) > 0 && !slices.ContainsFunc(relays, remains)
	})
	if names == "" {
		return nil
	}
	return []string{"absent or cut off: " + names + "; each keeps accepting the evicted members until it " +
		"reaches another member. If it can reach only evicted ones, run this command there too, with --founder-key, " +
		"or give it the address of another member with g2g seeds add"}
}

// warnOfUnawareOfRemoval is like warnOfUnaware for a plan that removes a role. It names only servers.
func warnOfUnawareOfRemoval(network *access.Network, plan access.Plan, missed []fanout.Member) []string {
	losesRole := func(m access.Member) bool { return !m.Roles.Roles.Without(m.RolesAfter.Roles).IsZero() }
	names := unaware(network, missed, func(m access.Member) (relevant, cutOff bool) {
		return m.Mode == pki.Server && !slices.ContainsFunc(plan.Members, func(c access.Member) bool { return c.ID == m.ID }), false
	})
	if names == "" || !slices.ContainsFunc(plan.Members, losesRole) {
		return nil
	}
	return []string{"absent or cut off: " + names + "; each honors the removed roles until it reaches a member that knows of this change"}
}

// warnOfOldPeers returns a warning that names the members that run a release before 0.8, apart from those that the plan
// evicts. It returns nil if there are none, or if the plan changes nothing.
func warnOfOldPeers(oldPeers []*view.MemberRecord, plan access.Plan) []string {
	remaining := lists.Filter(oldPeers, func(c *view.MemberRecord) bool {
		return !slices.ContainsFunc(plan.Members, func(m access.Member) bool { return m.ID == c.ID && m.Action == access.Evict })
	})
	unchanged := len(plan.Revocations) == 0 && len(plan.Grants) == 0
	if len(remaining) == 0 || unchanged {
		return nil
	}

	names := lists.Map(remaining, func(c *view.MemberRecord) string { return c.Name })
	slices.Sort(names)
	return []string{"these members run a release of g2g before 0.8, and may not enforce the change: " +
		lists.JoinFirst(names, maxUnaware) + "; upgrade each to 0.8 first, or evict it too"}
}

// unaware returns a comma-separated, shortened list of the members that classify finds relevant, and that are
// absent, cut off or in missed. Absent members whose membership expires, typically pods, come last.
func unaware(network *access.Network, missed []fanout.Member, classify func(access.Member) (relevant, cutOff bool)) string {
	var machines, pods []string
	for _, m := range network.List() {
		relevant, cutOff := classify(m)
		cutOff = cutOff || slices.ContainsFunc(missed, func(silent fanout.Member) bool { return silent.ID == m.ID })
		switch {
		case !relevant:
		case m.Ends != 0 && m.State == access.Absent: // probably replaced, so the others matter more
			pods = append(pods, m.Label())
		case m.State == access.Absent, m.State == access.Running && cutOff:
			machines = append(machines, m.Label())
		}
	}
	names := slices.Concat(machines, pods)
	limit := min(maxUnaware, len(machines)+maxUnawarePods)
	text := lists.JoinFirst(names, limit)
	if len(names) > limit {
		text += " (see g2g peers --admitted)"
	}
	return text
}
