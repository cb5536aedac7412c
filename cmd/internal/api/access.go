package api

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/proto/health"
)

// An AccessChange says that a member gains or loses access to a route, forward or handler.
type AccessChange struct {
	Rule   string `json:"rule"`
	Member string `json:"member"` // a node ID, role:NAME, or "*" for every member that the rule does not name
	Name   string `json:"name"`   // empty if not known
	Gains  bool   `json:"gains"`
	Keeps  string `json:"keeps,omitempty"` // another rule, or a role:NAME entry, that still allows a member that loses access
	Status string `json:"status"`          // ChangeApplied or ChangeSaved; set by the command that prints JSON

	others   bool // Member is "*", and the rule existed before and after
	rejoined bool // the change concerns the suffix of an ID@TIME entry
	refused  bool // the member is added to the list, but an eviction keeps it out

	holders string // of the role in Member; empty if not known
	except  string // a clause that names the members that the change does not affect
}

// String describes the change in one sentence.
func (c AccessChange) String() string {
	who := cli.Named(c.Member, c.Name)
	switch {
	case c.others:
		who = "every member that is not in the list"
	case c.Member == config.AnyMember:
		who = "every member"
	case c.rejoined:
		who += ", as an evicted ID that has joined again,"
	case c.holders != "":
		who += " (" + c.holders + ")"
	}
	switch {
	case c.refused:
		return who + " is now listed in " + c.Rule + ", but its eviction keeps it out"
	case c.Gains:
		return who + " gains access to " + c.Rule + c.except
	case IsRole(c.Keeps):
		return who + " is no longer listed in " + c.Rule + ", but keeps access through " + c.Keeps
	case c.Keeps != "":
		return who + " loses access to " + c.Rule + ", but keeps access through " + c.Keeps
	}
	return who + " loses access to " + c.Rule + c.except
}

// Print reports a change that the user asked for. A loss of access is a warning if it may not be what they meant: if
// some access remains, or if it affects every member that is not in the list.
func (c AccessChange) Print(a *cli.App) {
	if !c.Gains && (c.Keeps != "" || c.others || c.except != "") {
		a.Warn("%s", c)
	} else {
		a.Note("%s", c)
	}
}

// EntryID returns an entry of an allow list without its @TIME suffix.
func EntryID(entry string) string {
	id, _, _ := strings.Cut(entry, "@")
	return id
}

// AllowEntries returns the entries of a list. The result is not nil, so that JSON shows an empty list.
func AllowEntries(list config.AllowList) []string { return cli.NonNil(list.Entries()) }

// CommandLine formats a handler's program and arguments as a shell would read them.
func CommandLine(run []string) string {
	return cli.Printable(strings.Join(cli.Map(run, cli.ShellWord), " "))
}

// A grant is the access that a rule gives.
type grant struct {
	subjects []string // the service or the events, prefixed with the kind of rule, as in "route db" or "on dead"
	entries  []string // of the allow list
}

// allows reports whether g lists the ID or allows every member. It does not consider roles.
func (g grant) allows(id string) bool {
	return slices.ContainsFunc(g.entries, func(entry string) bool { return entry == config.AnyMember || EntryID(entry) == id })
}

// covers reports whether g is for the given service or event.
func (g grant) covers(subject string) bool {
	return slices.ContainsFunc(g.subjects, func(own string) bool {
		coversBroadcasts := own == "on broadcast" || own == "on *"
		return own == subject || (coversBroadcasts && strings.HasPrefix(subject, "on broadcast"))
	})
}

// ListenText returns the address of a forward with the option that says who may connect, if it has one.
func ListenText(address, sources, mode string) string {
	switch {
	case sources != "":
		return address + " (from " + strings.ReplaceAll(sources, " ", ", ") + ")"
	case mode != "":
		return address + " (mode " + mode + ")"
	}
	return address
}

// describeRule names a route or forward in a report. It omits Local, which gives no access beyond the allow list.
func describeRule(kind config.RuleKind, p config.Rule) string {
	protocol := p.Protocol
	switch protocol {
	case "", config.ProtocolGRPC:
		protocol = "gRPC"
	case config.ProtocolTCP:
		protocol = "TCP"
	}
	return fmt.Sprintf("the %s %s for %s at %s", protocol, kind, p.Service, ListenText(p.Address, p.Sources, p.SocketMode))
}

// grantsOf returns the grants of c, keyed by a description of their rule. The description includes where the rule leads,
// so a rule with a new address, protocol or program counts as a new rule.
func grantsOf(c config.Config) map[string]grant {
	grants := map[string]grant{}
	// Rules with the same description share one grant, which has the entries of all of them.
	add := func(rule string, list config.AllowList, subjects ...string) {
		entries := slices.Sorted(slices.Values(append(AllowEntries(list), grants[rule].entries...)))
		grants[rule] = grant{subjects, slices.Compact(entries)}
	}
	for _, kind := range []config.RuleKind{config.Route, config.Forward} {
		for _, p := range c.Rules(kind) {
			add(describeRule(kind, p), p.Allow, string(kind)+" "+p.Name())
		}
	}
	for _, h := range c.On {
		// user is Serf's name for broadcast.
		subjects := strings.ReplaceAll(cli.List(cli.WithPrefix("on ", h.Event)), "on user", "on broadcast")
		add(fmt.Sprintf("the handler for %s (%s)", cli.List(h.Event), CommandLine(h.Run)), h.AllowList(), strings.Split(subjects, ",")...)
	}
	return grants
}

// DiffAccess returns who gains and loses access when a node's rules change from before to after.
// It does not know who holds which role, and says so where that matters.
func DiffAccess(before, after config.Config) []AccessChange { return diffAccess(before, after, nil) }

// diffAccess is DiffAccess with the holders of roles, which may be nil. It returns the gains, then the losses, then the
// gains of fallbackGains and takeoverGains.
func diffAccess(before, after config.Config, known roleHolders) (changes []AccessChange) {
	before = withNarrowedListeners(before, after)
	oldGrants := grantsOf(before)
	newGrants := grantsOf(after)
	newRules := cli.KeysOf(newGrants)

	// A member gains access if the old list did not allow it, or if its ID@TIME entry is new.
	for _, rule := range newRules {
		old, existed := oldGrants[rule]
		for _, entry := range newGrants[rule].entries {
			id := EntryID(entry)
			if rejoined := id != entry && !slices.Contains(old.entries, entry); rejoined || !old.allows(id) {
				c := AccessChange{Rule: rule, Member: id, Gains: true, others: existed && id == config.AnyMember, rejoined: rejoined}
				changes = append(changes, known.qualify(c, old)...)
			}
		}
	}

	// A member loses access if the new list does not allow it, or if its entry has lost the @TIME suffix.
	for _, rule := range cli.KeysOf(oldGrants) {
		current, remains := newGrants[rule]
		for _, entry := range oldGrants[rule].entries {
			id := EntryID(entry)
			c := AccessChange{Rule: rule, Member: id, others: remains && id == config.AnyMember, rejoined: id != entry && slices.Contains(current.entries, id)}
			// Look for another rule that still gives the member access to the same service or event.
			if i := slices.IndexFunc(newRules, func(other string) bool {
				return other != rule && (newGrants[other].allows(id) || known.roleIn(newGrants[other], id) != "") &&
					slices.ContainsFunc(oldGrants[rule].subjects, newGrants[other].covers)
			}); i >= 0 {
				c.Keeps = newRules[i]
			}
			_, keptRuleExisted := oldGrants[c.Keeps]
			replaced := !remains && c.Keeps != "" && !keptRuleExisted // the new rule is listed as a gain
			c.Keeps = cmp.Or(c.Keeps, known.wildcardKeeping(rule, id, before, after))
			if !replaced && (c.rejoined || !current.allows(id)) {
				changes = append(changes, known.qualify(c, current)...)
			}
		}
	}
	return slices.Concat(slices.Compact(changes), fallbackGains(before, after, known), takeoverGains(before, after, known))
}

// withNarrowedListeners returns a copy of before in which each forward that after has narrowed already has its new
// sources and socket mode. Such a forward then counts as the same rule, because no one gains access.
func withNarrowedListeners(before, after config.Config) config.Config {
	before.Forwards = slices.Clone(before.Forwards)
	for i, old := range before.Forwards {
		for _, p := range after.Forwards {
			if p.Service == old.Service && p.Address == old.Address && narrows(p, old) {
				before.Forwards[i].Sources, before.Forwards[i].SocketMode = p.Sources, p.SocketMode
			}
		}
	}
	return before
}

// narrows reports whether every client that may connect to the forward p could connect to old.
func narrows(p, old config.Rule) bool {
	isNew := func(n netip.Prefix) bool {
		return !slices.ContainsFunc(old.Networks(), func(o netip.Prefix) bool { return o.Bits() <= n.Bits() && o.Overlaps(n) })
	}
	mode := func(p config.Rule) uint64 {
		bits, _ := strconv.ParseUint(cmp.Or(p.SocketMode, "0600"), 8, 32) // the rule is valid
		return bits
	}
	if addedBits := mode(p) &^ mode(old); addedBits != 0 {
		return false
	}
	if old.Sources == "" {
		return true
	}
	return p.Sources != "" && !slices.ContainsFunc(p.Networks(), isNew)
}

// fallbackGains returns who gains access to a query because its own handler was removed. Such a query goes to the
// handler for all other queries, whose allow list may be wider.
func fallbackGains(before, after config.Config, known roleHolders) (changes []AccessChange) {
	handles := func(name string) func(config.Handler) bool {
		return func(h config.Handler) bool { return slices.Contains(h.Queries(), name) }
	}
	fallback := slices.IndexFunc(after.On, handles("*"))
	for _, old := range before.On {
		for _, name := range old.Queries() {
			if fallback < 0 || slices.ContainsFunc(after.On, handles(name)) {
				continue
			}
			rule := fmt.Sprintf("query:%s, which now goes to the handler for all queries (%s)", name, CommandLine(after.On[fallback].Run))
			for _, entry := range AllowEntries(after.On[fallback].AllowList()) {
				if oldGrant := (grant{entries: AllowEntries(old.AllowList())}); !oldGrant.allows(EntryID(entry)) {
					changes = append(changes, known.qualify(AccessChange{Rule: rule, Member: EntryID(entry), Gains: true}, oldGrant)...)
				}
			}
		}
	}
	return changes
}

// DescribeAccess returns one line per rule of c, listing the allowed members.
func DescribeAccess(c config.Config) (lines []string) {
	for rule, g := range grantsOf(c) {
		members := strings.Replace(strings.Join(g.entries, ", "), config.AnyMember, "every member", 1)
		lines = append(lines, rule+" allows "+cmp.Or(members, "no one"))
	}
	slices.Sort(lines)
	return lines
}

// reportTime limits each search for the names or roles in a report, which are not worth a long wait.
const reportTime = 2 * time.Second

// ReportReload prints and returns the changes of access that a reload has applied. Those for which requested returns
// false come from earlier edits of the file, and are printed as warnings.
func (c *Client) ReportReload(ctx context.Context, a *cli.App, changes []ChangeView, requested func(AccessChange) bool) []AccessChange {
	// Rebuild the old and the new rules from the text of the changed settings.
	var before, after config.Config
	for _, change := range changes {
		if change.Status != ChangeApplied || !slices.Contains([]string{"route", "forward", "on"}, change.Key) {
			continue
		}
		if errors.Join(before.SetTables(change.Key, change.Old), after.SetTables(change.Key, change.New)) != nil {
			// A newer node may use syntax that this version cannot parse.
			a.Warn("cannot tell who gains or loses access; [[%s]] changed from %q to %q", change.Key, change.Old, change.New)
		}
	}
	if len(DiffAccess(before, after)) == 0 {
		return nil
	}

	known := c.holders(ctx, a, rolesIn(before), rolesIn(after))
	access := diffAccess(before, after, known)

	ctx, cancel := context.WithTimeout(ctx, reportTime)
	defer cancel()
	nameOf := c.namer(ctx)
	evicted := c.EvictedMembers(ctx)

	for i, change := range access {
		// An evicted ID stays locked out, unless it has joined again and is listed as ID@TIME, or holds a listed role.
		access[i].refused = change.Gains && slices.ContainsFunc(evicted, func(m AdmissionView) bool {
			refusedByID := m.ID == change.Member && (m.Evicted == nil || !change.rejoined)
			return refusedByID && known.roleIn(grantsOf(after)[change.Rule], m.ID) == ""
		})

		access[i].Name = nameOf(change.Member)
		if requested(change) {
			access[i].Print(a)
		} else {
			a.Warn("by an earlier change to %s, %s", config.FileName, access[i])
		}
	}
	return access
}

// namer returns a function that returns the name of a member, or "" if it is not known. It asks the
// network only about members that the node does not list.
func (c *Client) namer(ctx context.Context) func(id string) string {
	p, _ := c.Snapshot(ctx) // names are optional, so errors only leave them unknown
	names := p.names()
	return func(id string) string {
		if _, known := names[id]; !known && cli.CheckID(id) == nil {
			names[id] = "" // so that a failed search is not repeated
			if list, _ := c.Admissions(ctx, id); len(list.Members) == 1 {
				names[id] = list.Members[0].Name
			}
		}
		return names[id]
	}
}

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
