package inspect

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

const peersHelp = `Lists the other members that this node knows about. Each peer is in one of these states:

  alive    the peer's heartbeats are arriving on time
  late     its latest heartbeat is older than the failure threshold (limit_ms in JSON)
  dead     it is stalled (responds but produces no heartbeats) or silent (does not respond)
  left     it shut down gracefully
  evicted  its membership was revoked

A peer is also marked unreachable while this node has no working connection to it.

The table has the columns that fit 80 characters, and those that it is sorted by. A list that ends
in +N has N more items. With -o wide, the table has all columns in full. They include:

  AGE         age of the peer's latest heartbeat
  DATA-SYNC   whether the peer holds the same data as this node, according to their hashes: same,
              different, off if it does not replicate, or unknown, as for any peer that is not an
              active peer (one that this node gossips with directly)
  DIVERGENCE  how much the peer's data signature differs from this node's, from 0 to 1 (called
              "distance" in JSON); unknown for a running peer that is not active
  POS         the peer's position in the query order (see "g2g order")
  VIA         for a peer that has relays: the relay that carries this node's connection to it,
              "direct", or in parentheses the peer's relays if the path is not known
  VIA-REASON  why that connection is not direct
  RELEASE     the peer's version of g2g, or - if unknown; shown if one differs from this node's
  ROLES       the peer's verified roles (see "g2g roles"); shown only if a listed peer holds one
  SEEDS       the peer's seed addresses (see "g2g seeds"; called "services" in JSON)
  DEPTH       length of the peer's admission chain, the admissions that lead from the founder key
              to the peer

If you repeat --filter, a peer must match every filter. If no peers match, as with state:dead on a
healthy network, the command exits with status 5 unless you pass --allow-empty or --watch.

When --watch writes to a pipe, an empty line ends each table or list of names, and a change in a
measurement such as AGE or LATENCY does not print the list again. JSON output has every snapshot.

In a large network, a node knows only some of the members (see the setting view.size). With --all,
the command queries every member, and also lists the client-mode members and those that recently
died or left. Measurements such as latency are shown only for the peers that this node knows. If the
list may be incomplete, the command prints it and exits with status 3.

With --admitted, the command lists every member that any node has a record of, including this node
and members that have been absent for a long time. It shows who admitted each one and when it was
last seen. It exits with status 3 if some members could not be asked.

With --evicted, the command lists each evicted peer or token, who evicted it and why, and the known
members that lost access with it. The status is "enforced", or "unverified" if no member knows the
peer's admission chain, which decides whether the eviction applies. An eviction that has no effect
is not listed; the command prints a warning about it instead, unless a vouch has undone it.`

const peersExample = `  g2g peers
  g2g peers --filter state:dead --allow-empty -o name
  g2g peers --filter serves:pkg.Search --filter tag:zone=eu
  g2g peers --filter role:db
  g2g peers --filter 'via:*'
  g2g peers --sort -age,name --watch
  g2g peers --all --filter state:dead
  g2g peers --admitted
  g2g peers --evicted`

// NewPeersCommand returns the peers command.
func NewPeersCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:     "peers",
		Aliases: []string{"members"},
		Short:   "List peers and their health",
		Long:    peersHelp,
		Example: peersExample,
		Args:    cli.ExactArgs(0),
	}

	filters := c.Flags().StringArrayP("filter", "f", nil,
		"filter by KEY:VALUE (repeatable); keys: "+strings.Join(cli.KeysOf(api.FilterKeys), ", "))
	sort := c.Flags().StringP("sort", "s", "name",
		"comma-separated sort keys (prefix a key with - to reverse): "+strings.Join(cli.KeysOf(comparers), ", "))
	watch := c.Flags().BoolP("watch", "w", false, "print the list again whenever it changes")
	all := c.Flags().Bool("all", false, "list the whole network, not only the peers that this node knows")
	evicted := c.Flags().Bool("evicted", false, "list the recorded evictions of peers and tokens")
	admitted := c.Flags().Bool("admitted", false, "list every known member, including absent ones")
	allowEmpty := c.Flags().Bool("allow-empty", false, "exit with status 0 instead of 5 if no peers match the filter")
	f := cli.Output(c)
	api.OnFlag(a, c)
	cli.MustComplete(c, "filter", api.CompleteFilter(a))
	cli.MustComplete(c, "sort", cobra.FixedCompletions(cli.KeysOf(comparers), cobra.ShellCompDirectiveNoFileComp))

	c.RunE = func(c *cobra.Command, _ []string) error {
		mode := peersMode{on: a.On != "", all: *all, admitted: *admitted, evicted: *evicted, watch: *watch}
		if err := mode.check(c); err != nil {
			return err
		}
		if *admitted {
			return printAdmitted(c.Context(), a, f.Value)
		}
		if *evicted {
			return printEvicted(c.Context(), a, f.Value)
		}

		choice, err := parseChoice(*filters, *sort)
		if err != nil {
			return err
		}
		choice.mustMatch = len(choice.filters) > 0 && !*allowEmpty

		if *all {
			return printAllPeers(c.Context(), a, f.Value, choice)
		}
		if *watch {
			return watchPeers(a, c, f.Value, choice)
		}

		p, err := api.Fetch(c.Context(), a)
		if err != nil {
			return err
		}
		return printPeers(a, p, f.Value, choice)
	}
	return c
}

// A peersMode holds the flags that choose what g2g peers lists.
type peersMode struct{ on, all, admitted, evicted, watch bool }

// check rejects the flags that cannot be combined.
func (m peersMode) check(c *cobra.Command) error {
	firstSet := func(flags ...string) string {
		if i := slices.IndexFunc(flags, c.Flags().Changed); i >= 0 {
			return flags[i]
		}
		return ""
	}

	if m.all && (m.evicted || m.watch) {
		return cli.WrongUsage("--all cannot be used with --evicted or --watch", "")
	}
	if m.on && (m.all || m.admitted || m.evicted) {
		return cli.WrongUsage("--on cannot be used with --all, --admitted or --evicted", "those list the whole network from any member")
	}
	if flag := firstSet("all", "evicted", "filter", "sort", "watch"); m.admitted && flag != "" {
		return cli.WrongUsage(fmt.Sprintf("--%s cannot be used with --admitted", flag), "")
	}
	if flag := firstSet("filter", "sort", "watch"); m.evicted && flag != "" {
		return cli.WrongUsage(fmt.Sprintf("--%s cannot be used with --evicted", flag),
			"to filter, sort or watch evicted peers, use g2g peers --filter state:evicted")
	}
	return nil
}

// A peerChoice selects and orders the peers to print.
type peerChoice struct {
	filters   []api.PeerFilter
	compare   func(a, b api.PeerView) int
	listing   cli.Listing[api.PeerView]
	mustMatch bool // an empty result is an error
}

// parseChoice parses the values of --filter and --sort.
func parseChoice(filters []string, sort string) (peerChoice, error) {
	choice := peerChoice{listing: listingSortedBy(sort)}
	for _, text := range filters {
		f, err := api.ParseFilter(text)
		if err != nil {
			return peerChoice{}, err
		}
		choice.filters = append(choice.filters, f)
	}
	var err error
	choice.compare, err = parseSort(sort)
	return choice, err
}

// listingSortedBy returns PeerListing, with the columns of the sort keys always shown.
func listingSortedBy(sort string) cli.Listing[api.PeerView] {
	return alwaysShowing(PeerListing, strings.Split(sort, ",")...)
}

// alwaysShowing returns a copy of l that always shows the columns with the given titles or sort keys.
func alwaysShowing(l cli.Listing[api.PeerView], keys ...string) cli.Listing[api.PeerView] {
	l.Columns = slices.Clone(l.Columns)
	for _, key := range keys {
		for i, c := range l.Columns {
			if sortKey(c.Title) == sortKey(key) {
				l.Columns[i].Wide, l.Columns[i].Spare = false, 0
			}
		}
	}
	return l
}

const releaseTitle = "RELEASE"

// write prints peers in format f. A table shows their releases if one differs from that of the node in p.
func (c peerChoice) write(w io.Writer, f string, p api.Snapshot, peers []api.PeerView) error {
	listing := c.listing
	differs := func(peer api.PeerView) bool { return peer.Release != p.OwnRelease() }
	if slices.ContainsFunc(peers, differs) {
		listing = alwaysShowing(listing, releaseTitle)
	}
	return listing.Write(w, f, peers)
}

// of returns the peers that match the filters, in sorted order.
func (c peerChoice) of(peers []api.PeerView) []api.PeerView {
	chosen := api.SelectPeers(peers, c.filters)
	slices.SortStableFunc(chosen, c.compare)
	return chosen
}

// printPeers prints the chosen peers of p in format f. It fails if there are none and choice.mustMatch is set.
func printPeers(a *cli.App, p api.Snapshot, f string, choice peerChoice) error {
	peers := choice.of(p.Peers)
	if err := choice.write(a.Out, f, p, peers); err != nil {
		return err
	}

	api.WarnThrottled(a, peers...)
	p.WarnIfUnsearched(a)
	if p.Self.PartialView && p.On == nil {
		a.Note("this node knows only part of the network; add --all to list all members")
	}

	if len(peers) > 0 {
		return nil
	}
	if choice.mustMatch {
		return &cli.Failure{
			Why:  errors.New("no peers match the filter"),
			Hint: fmt.Sprintf("this node knows %s; run g2g peers%s for the full list", health.Count(len(p.Peers), "peer"), p.On.Flags()),
			Code: cli.ExitNobody,
		}
	}
	if p.Self.Network == "" {
		a.Note("this node has not joined a network; join one with g2g join")
	}
	return nil
}

// watchPeers prints JSON for every snapshot, and the other formats when they change. On a terminal,
// each table replaces the last.
func watchPeers(a *cli.App, c *cobra.Command, format string, choice peerChoice) error {
	redraw := a.Screen && cli.IsTable(format)
	lastPrinted := "none yet" // differs from any listing, even an empty one
	comparedAs := format
	if redraw {
		comparedAs = cli.AsWide // a terminal may fit more columns than a table that is written to a buffer
	}

	printSnapshot := func(p api.Snapshot) error {
		peers := choice.of(p.Peers)
		switch format {
		case cli.AsJSON:
			return cli.WriteLines(a.Out, [][]api.PeerView{cli.NonNil(peers)})
		case cli.AsLines:
			return cli.WriteLines(a.Out, peers)
		}

		// In a pipe, a change in a measurement does not count. On a terminal, every change redraws the table.
		compared := cli.Map(peers, withoutMeasurements)
		prefix := ""
		suffix := "\n"
		if redraw {
			compared = peers
			prefix = cli.ClearScreen
			suffix = ""
		}

		// Render the listing into a buffer first, and print nothing if it has not changed.
		var text strings.Builder
		if err := choice.write(&text, comparedAs, p, compared); err != nil || text.String() == lastPrinted {
			return err
		}
		lastPrinted = text.String()
		return cmp.Or(a.Print(prefix), choice.write(a.Out, format, p, peers), a.Print(suffix))
	}

	err := follow(c.Context(), a, func(node *api.Client) error { return node.Watch(c.Context(), printSnapshot) })
	return cli.MuteInterrupt(c, err)
}

// withoutMeasurements clears the columns that change all the time in a stable network.
func withoutMeasurements(p api.PeerView) api.PeerView {
	p.AgeMS = 0
	p.Position = 0
	p.Divergence = nil
	p.LatencyMS = nil
	p.P99MS = nil
	return p
}

func hasClients(peers []api.PeerView) bool {
	return slices.ContainsFunc(peers, func(p api.PeerView) bool { return p.Mode == api.ModeClient })
}

// hasNamesakes reports whether two peers have the same name.
func hasNamesakes(peers []api.PeerView) bool {
	names := slices.Sorted(slices.Values(cli.Map(peers, func(p api.PeerView) string { return p.Name })))
	return len(slices.Compact(names)) < len(peers)
}

// PeerListing is the output of g2g peers. To add a column:
//
//  1. Add the value to gossip.Peer, and set it in Machine.peer (node/internal/gossip/snapshot.go).
//  2. Add a field to Peer in proto/adminpb/admin.proto. Fill it in peerOf (node/internal/admin/snapshot.go), and for
//     --all in describe (node/internal/admin/lookup.go).
//  3. Add it to api.PeerView and api.PeerOf. A string also needs an entry in stringRules
//     (cmd/internal/api/member_reply.go), or --on drops it.
//  4. Add the column here and to the help, and its order to comparers. If the value changes all the time, clear it in
//     withoutMeasurements.
var PeerListing = cli.Listing[api.PeerView]{
	Name: func(p api.PeerView) string { return p.Name },
	Columns: []cli.Column[api.PeerView]{
		{Title: "NAME", Cell: func(p api.PeerView) string { return p.Name }},
		{Title: "STATE", Cell: api.Describe},
		{Title: "MODE", Spare: 4, Need: hasClients, Cell: func(p api.PeerView) string { return p.Mode }},
		{Title: "ROLES", Optional: true, List: true, Cell: func(p api.PeerView) string { return cli.List(p.Roles) }},
		{Title: releaseTitle, Wide: true, Cell: func(p api.PeerView) string { return p.Release }},
		{Title: "AGE", Spare: 5, Cell: func(p api.PeerView) string { return cli.Milliseconds(p.AgeMS) }},
		{Title: "DATA-SYNC", Wide: true, Cell: func(p api.PeerView) string { return p.DataSync }},
		{Title: "DIVERGENCE", Wide: true, Cell: func(p api.PeerView) string { return api.DivergenceText(p.Divergence) }},
		{Title: "GROUP", Spare: 3, Cell: func(p api.PeerView) string { return p.Group }},
		{Title: "POS", Wide: true, Cell: func(p api.PeerView) string { return countText(p.Position) }},
		{Title: "LATENCY", Spare: 2, Cell: func(p api.PeerView) string { return latencyText(p.LatencyMS) }},
		{Title: "P99", Wide: true, Cell: func(p api.PeerView) string { return latencyText(p.P99MS) }},
		{Title: "VIA", Optional: true, Spare: 1, Cell: viaText},
		{Title: "VIA-REASON", Optional: true, Wide: true, Cell: func(p api.PeerView) string { return p.ViaReason }},
		{Title: "ADDRESSES", List: true, Cell: func(p api.PeerView) string { return cli.List(p.Addresses) }},
		{Title: "MEMBER-ADDRESS", Wide: true, Cell: func(p api.PeerView) string { return p.MemberAddress }},
		{Title: "SEEDS", Wide: true, List: true, Cell: func(p api.PeerView) string { return cli.List(p.Seeds) }},
		{Title: "TAGS", List: true, Cell: func(p api.PeerView) string { return cli.List(pki.TagList(p.Tags)) }},
		{Title: "DEPTH", Wide: true, Cell: func(p api.PeerView) string { return fmt.Sprint(p.Depth) }},
		{Title: "ID", Wide: true, Need: hasNamesakes, Cell: func(p api.PeerView) string { return cli.ShortID(p.ID) }},
	},
}

// printAllPeers lists the members of the whole network. It fails after printing if the list may be
// incomplete.
func printAllPeers(ctx context.Context, a *cli.App, f string, choice peerChoice) error {
	req := &adminpb.MembersRequest{Tags: map[string]string{}}
	for _, term := range choice.filters { // members apply exact tag filters themselves, which keeps the result small
		if key, value, exact := strings.Cut(term.Value, "="); exact && term.Key == api.TagFilterKey {
			req.Tags[key] = value
		}
	}

	var p api.Snapshot
	var members api.MembersView
	var rolesUnknown []string
	err := api.Call(ctx, a, func(node *api.Client) (err error) {
		p, err = node.Snapshot(ctx)
		if err == nil {
			members, err = node.Members(ctx, req)
		}
		if err == nil {
			rolesUnknown, err = addRoles(ctx, node, p, members.Peers)
		}
		return err
	})
	if err != nil {
		return err
	}

	peers := choice.of(members.Peers)
	switch err := choice.write(a.Out, f, p, peers); {
	case err != nil:
		return err
	case !members.Complete:
		return &cli.Failure{Why: fmt.Errorf("the list may be incomplete: %s", members.Gap()), Code: cli.ExitUnreachable}
	case len(rolesUnknown) > 0 && (api.FiltersUseRoles(choice.filters) || slices.ContainsFunc(peers, hasRoles)):
		return &cli.Failure{
			Why:  fmt.Errorf("cannot verify the roles of %s: no member reported their admissions", cli.ListFirst(rolesUnknown)),
			Code: cli.ExitUnreachable,
		}
	case len(peers) == 0 && choice.mustMatch:
		return &cli.Failure{
			Why: errors.New("no peers match the filter"), Hint: "run g2g peers --all for the full list", Code: cli.ExitNobody,
		}
	}
	return nil
}

// addRoles sets the roles of the peers, and returns the names of those whose roles remain unknown. The snapshot p
// has the roles of the peers in the node's view. For any other peer, addRoles asks the network for its admissions,
// because members do not report admission chains with their state.
func addRoles(ctx context.Context, node *api.Client, p api.Snapshot, peers []api.PeerView) (unknown []string, err error) {
	var list api.AdmissionList
	roles := map[string][]string{p.Self.ID: p.Self.Status.Roles}
	for _, peer := range p.Peers {
		roles[peer.ID] = peer.Roles
	}
	if p.Self.RolesState != "" && slices.ContainsFunc(peers, func(peer api.PeerView) bool { return roles[peer.ID] == nil }) {
		list, err = node.Admissions(ctx, "")
	}
	for _, m := range list.Members {
		roles[m.ID] = m.Roles
	}
	for i, peer := range peers {
		peers[i].Roles = cli.NonNil(roles[peer.ID])
		if roles[peer.ID] == nil {
			unknown = append(unknown, peer.Name)
		}
	}
	return unknown, err
}

func hasRoles(p api.PeerView) bool { return len(p.Roles) > 0 }

// printAdmitted lists every known member, running or not. It fails after printing if some members
// could not be asked.
func printAdmitted(ctx context.Context, a *cli.App, f string) error {
	list, err := api.Ask(ctx, a, func(node *api.Client) (api.AdmissionList, error) { return node.Admissions(ctx, "") })
	if err != nil {
		return err
	}
	if err := api.AdmissionListing(time.Now(), false).Write(a.Out, f, list.Members); err != nil {
		return err
	}
	return list.ReportGaps(a)
}

// printEvicted lists the evictions in force. It warns of those that have no effect, and if the list may be out of
// date.
func printEvicted(ctx context.Context, a *cli.App, f string) error {
	var list api.RevocationList
	var p api.Snapshot
	err := api.Call(ctx, a, func(node *api.Client) (err error) {
		if list, err = node.VerifiedRevocations(ctx); err == nil {
			p, err = node.Snapshot(ctx)
		}
		return err
	})
	if err != nil {
		return err
	}

	all := list.Records
	if why := p.Self.Status.Evicted; why != "" {
		a.Warn("the list may be out of date, because this node is no longer a member: %s", why)
	} else if list.Gap != "" {
		a.Warn("cannot rule out that a listed node regains access: %s", list.Gap)
	}

	for _, r := range all {
		if r.Status == api.Void {
			a.Warn("%s has access although %s evicted it: %s", withAccess(r), signerOf(r), r.WhyVoid)
		}
	}
	for _, warning := range list.Warnings {
		a.Warn("%s", warning)
	}

	return revocationListing.Write(a.Out, f, slices.DeleteFunc(all, func(r api.RevocationView) bool { return !r.Evicts() }))
}

// withAccess names the member or token that has access in spite of a void record.
func withAccess(r api.RevocationView) string {
	target := r.Label()
	if r.ID == "" {
		target = evictionTarget(r) // a token's label would read like the name of a member
	}
	if r.WhyVoid != api.SignerEvicted || len(r.Members) == 0 {
		return target
	}
	return fmt.Sprintf("%s, which joined through %s,", r.Members[0], target)
}

// signerOf returns the name or short ID of the signer of a revocation record.
func signerOf(r api.RevocationView) string {
	if r.By == "" {
		return "the founder key"
	}
	return cmp.Or(r.ByName, cli.ShortID(r.By))
}

var revocationListing = cli.Listing[api.RevocationView]{
	Name: api.RevocationView.Label,
	Columns: []cli.Column[api.RevocationView]{
		{Title: "NAME", Cell: func(r api.RevocationView) string { return r.Name }},
		{Title: "TARGET", Brief: evictionTarget, Cell: func(r api.RevocationView) string {
			if r.Kept > 0 {
				return evictionTarget(r) + ", kept branches: " + keptBranches(r)
			}
			return evictionTarget(r)
		}},
		{Title: "BY", Cell: signerOf},
		{Title: "REASON", Wide: true, Cell: evictionReason},
		{
			Title: "WHEN", Spare: 1, Cell: func(r api.RevocationView) string { return cli.Moment(r.Time) },
			Brief: func(r api.RevocationView) string { return cli.Date(r.Time) },
		},
		{Title: "STATUS", Cell: func(r api.RevocationView) string { return r.Status }},
		{Title: "ALSO EVICTS", Wide: true, Cell: alsoEvicts},
	},
	Notes: []cli.Column[api.RevocationView]{
		{Title: "reason", Cell: evictionReason},
		{Title: "kept branches", Cell: keptBranches},
		{Title: "also evicts", Cell: func(r api.RevocationView) string { return strings.ReplaceAll(alsoEvicts(r), ",", ", ") }},
	},
}

// evictionTarget names the token or node that a record evicts.
func evictionTarget(r api.RevocationView) string {
	if r.ID == "" {
		return "token " + r.TokenID
	}
	return "node " + cli.ShortID(r.ID)
}

func keptBranches(r api.RevocationView) string { return countText(r.Kept) }

func evictionReason(r api.RevocationView) string { return r.Reason }

// alsoEvicts names the first few members that lose access with the target, and counts the rest.
func alsoEvicts(r api.RevocationView) string {
	named := r.Members[:min(len(r.Members), cli.MaxNamed)]
	return health.AndMore(cli.List(named), r.MemberCount-len(named))
}
