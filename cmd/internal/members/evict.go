package members

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/naming"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

const evictHelp = `Revokes the membership of PEER so that all other members reject it. PEER is a node name, an ID or
a unique ID prefix, and need not be running (see "g2g peers --admitted"). For a name or prefix, the
command searches the whole network, and refuses if two members have or had that name. If a running
member has taken over the name of an evicted one, --yes requires its ID.

Eviction also applies to the peer's descendants, which are the nodes that joined through it,
directly or indirectly.

The command first lists every known member that it affects. On a terminal, it then asks you to
confirm by typing the peer's name or the token ID. In scripts, pass --yes, which requires the full
name or ID of the target. Members that are absent or cut off keep accepting the evicted nodes until
they reach another member; the command names them.

With --keep-others, the known descendants remain members and keep their roles, even if they are
absent. Review the list, because an attacker may have admitted some of them or granted their roles,
and narrow it with --seen-within. PEER's evictions and removals of roles stay in force. The command
fetches them from the other servers, and may need every permanent server to answer or be forgotten
(see "g2g forget"). Add --reinstate to undo its evictions. That flag also restores the descendants
after an eviction without --keep-others.

A node can evict only its own descendants, and the command fails unless it can prove that PEER is
one. To evict any other peer, pass the network's founder key with --founder-key.

To undo the eviction of a peer, use "g2g vouch". To stop a node without revoking its credentials,
use "g2g leave".

Exits with status 3 if other servers remain and none confirms the eviction. It then applies, but
would be lost with this node, so repeat the command. Also exits with status 3 if the search is
incomplete or --keep-others needs an absent server, 4 if the eviction is not permitted or this node
cannot prove its authority, or 5 if the peer or token is not found.`

// An eviction holds the arguments and flags of g2g evict.
type eviction struct {
	changeOptions
	peer, token           string // exactly one is set
	reason                string
	yes                   bool
	keepOthers, reinstate bool
}

// NewEvictCommand returns the evict command.
func NewEvictCommand(a *cli.App) *cobra.Command {
	c := &cobra.Command{
		Use:   "evict [PEER]",
		Short: "Evict a peer, or all nodes that joined with a token",
		Long:  evictHelp,
		Example: `  g2g evict node-c --dry-run
  g2g evict node-c --reason "laptop stolen"
  g2g evict node-c --keep-others --yes
  g2g evict --token 93f43563e7f08a56 --reason leaked --yes
  g2g evict node-a --founder-key /media/key/founder.key`,
		Args:              evictArguments,
		ValidArgsFunction: api.CompletePeers(a),
	}

	var e eviction
	c.Flags().StringVar(&e.token, "token", "", "revoke the token with this ID and evict the nodes that joined with it")
	c.Flags().StringVar(&e.reason, "reason", "", "reason for the eviction, visible to all members")
	c.Flags().BoolVar(&e.yes, "yes", false, "do not ask for confirmation")
	c.Flags().BoolVar(&e.keepOthers, "keep-others", false, "do not evict the known members that joined through the peer or with the token")
	c.Flags().BoolVar(&e.reinstate, "reinstate", false,
		"with --keep-others, restore the members that the peer evicted or that were evicted with it")
	finishKeepFlags := e.addKeepFlags(c,
		"proceed even if no member knows the peer, the members to keep or its removals cannot all be listed, or the table is nearly full")
	keyFile := local.FounderFlag(c)
	e.addFlags(c, cli.AsTable, cli.AsJSON, cli.AsLines)
	cli.MustComplete(c, "token", completeTokens(a))

	c.RunE = func(c *cobra.Command, args []string) error {
		e.peer = cli.FirstArg(args)
		if err := finishKeepFlags(); err != nil {
			return err
		}
		if err := e.check(a.CanPrompt()); err != nil {
			return err
		}

		var result api.MembershipChangeView
		err := local.CallWithKey(c.Context(), a, *keyFile, func(node *api.Client, founder *pki.Identity) (err error) {
			result, err = evict(c.Context(), a, node, e, founder)
			return err
		})
		if err != nil {
			return err
		}

		reportEvicted(a, result, e)
		return cli.WriteObject(a.Out, e.format.Value, result, "", nil)
	}
	return c
}

// evictArguments accepts at most one PEER, and none with --token. That holds even if the token ID is empty, as with a
// variable that a script has not set, so that a word after --yes never becomes the target in its place.
func evictArguments(c *cobra.Command, args []string) error {
	wantArgs := 1
	if c.Flags().Changed("token") {
		wantArgs = 0
	}
	if len(args) <= wantArgs {
		return nil
	}

	hint := "specify either PEER or --token"
	if c.Flags().Changed("yes") {
		hint += ", and pass --yes without a value"
	}
	return cli.WrongUsage(fmt.Sprintf("unexpected argument %q", args[wantArgs]), hint)
}

// check validates the flags. Unless the user can be prompted, it requires --yes.
func (e eviction) check(canPrompt bool) error {
	switch {
	case (e.peer == "") == (e.token == ""):
		return cli.WrongUsage("specify either PEER or --token", "list peers with g2g peers, or tokens with g2g token list")
	case cli.IsToken(e.token):
		return cli.WrongUsage("expected a token ID, not the token itself", "use g2g token inspect to find the token's ID")
	case len(e.reason) > pki.MaxReason:
		return cli.WrongUsage(fmt.Sprintf("--reason is %d bytes long; the maximum is %d", len(e.reason), pki.MaxReason), "")
	case !e.keepOthers && (e.reinstate || e.seenWithin != nil):
		return cli.WrongUsage("--reinstate and --seen-within require --keep-others", "")
	case !e.yes && !canPrompt && !e.dryRun:
		return cli.WrongUsage("--yes is required when not running in a terminal", "to confirm the eviction, add --yes")
	}
	return nil
}

// evict looks up the peer or token in e, previews its eviction, asks for confirmation and applies it. It signs
// with the founder key if that is not nil.
func evict(ctx context.Context, a *cli.App, node *api.Client, e eviction, founder *pki.Identity) (result api.MembershipChangeView, err error) {
	req := e.request(e.keepOthers)
	req.Reason = e.reason
	req.Reinstate = e.reinstate
	req.Founder = founder != nil

	var peer api.AdmissionView
	var names []string // the answers that confirm the eviction
	if e.token != "" {
		req.Token, err = node.TokenID(ctx, e.token)
		names = []string{req.GetToken()}
	} else {
		peer, err = node.Member(ctx, e.peer, api.ToRemove)
		req.Peer = peer.ID
		names = []string{peer.Name, peer.ID}
	}
	if err == nil && e.yes {
		err = e.checkYes(names)
	}

	// A script that is repeated after a rebuild must not evict the new member that has taken over the name.
	confirmedByName := e.yes && !e.dryRun && peer.State != api.StateAbsent
	if err == nil && peer.NameReused && (confirmedByName || e.reinstate) {
		err = cli.WrongUsage(fmt.Sprintf("%q was the name of a former member, and now selects its replacement; nothing was evicted", e.peer),
			"to evict the replacement, pass "+peer.ID)
	}
	if err != nil {
		return result, err
	}

	result, err = applyChange(ctx, a, node, change{
		changeOptions: &e.changeOptions, asks: !e.yes,
		preview: &adminpb.PreviewRequest{Request: &adminpb.PreviewRequest_Evict{Evict: req}},
		confirm: func(api.MembershipChangeView) error { return e.confirm(ctx, a, names) },
		apply: func(p api.MembershipChangeView) (api.MembershipChangeView, error) {
			return node.Evict(ctx, req, founder, p)
		},
	})
	if e.token == "" {
		result.ID, result.Name = peer.ID, peer.Name
	}
	return result, err
}

// checkYes returns an error unless the command line has one of the target's names in full. A prefix is not enough,
// because a truncated variable in a script could select another target. The last of names is the target's ID.
func (e eviction) checkYes(names []string) error {
	if target := cmp.Or(e.peer, e.token); !e.isAmong(target, names) {
		return cli.WrongUsage(fmt.Sprintf("--yes requires a full name or ID, but %q is only part of one; nothing was evicted", target),
			"if you mean this one, pass "+names[len(names)-1])
	}
	return nil
}

// confirm asks for one of the names, unless --yes was given.
func (e eviction) confirm(ctx context.Context, a *cli.App, names []string) error {
	if e.yes {
		return nil
	}
	typed, err := a.Prompt(ctx, fmt.Sprintf("Type %s to confirm the eviction: ", names[0]))
	if err != nil {
		return err
	}
	return e.checkConfirmation(typed, names)
}

// checkConfirmation returns an error unless the user has typed one of the names in full.
func (e eviction) checkConfirmation(typed string, names []string) error {
	if typed != "" && e.isAmong(typed, names) {
		return nil
	}
	return cli.WrongUsage(fmt.Sprintf("confirmation %q does not match %q; nothing was evicted", typed, names[0]), "")
}

// isAmong reports whether typed is one of the target's names. The ID of a token must match in case too.
func (e eviction) isAmong(typed string, names []string) bool {
	if e.token == "" {
		typed = naming.FoldName(typed)
	}
	return slices.Contains(names, typed)
}

// reportEvicted prints the outcome of an eviction, and hints at the ways in which evicted nodes could return.
func reportEvicted(a *cli.App, r api.MembershipChangeView, e eviction) {
	if r.DryRun {
		reportDryRun(a, r)
		return
	}

	target := r.Name
	relation := "that joined through it"
	names := ": " + cli.ListFirst(r.Below)
	if r.ID == "" { // the target is a token
		target = "token " + r.TokenID
		relation = "that joined with it"
		names = ""
	}

	switch n := len(r.Below); {
	case r.ID != "" && r.MemberCount == 0 && e.force: // no member knows the peer
		a.Note("recorded the eviction of %s", target)
	case n == 0:
		a.Note("evicted %s", target)
	case e.keepOthers:
		a.Note("evicted %s; kept %s %s%s", target, health.Count(n, "member"), relation, names)
	default:
		a.Note("evicted %s and %s %s%s", target, health.Count(n, "member"), relation, names)
	}

	if e.keepOthers {
		reportNotKept(a, r)
	}
	reportRoleEffects(a, r)

	if r.ID != "" && r.TokenID != "" {
		a.Hint("the evicted node still has standing token %s; stop the node so that it cannot read a new token, "+
			"then replace this one and evict it with g2g evict --token", r.TokenID)
	}
	// Only a membership from a standing token has an end.
	evictedWithStandingToken := func(m api.AdmissionView) bool { return m.Action == "evict" && m.ID != r.ID && m.Ends != nil }
	if slices.ContainsFunc(r.Members, evictedWithStandingToken) {
		a.Hint("the members of a standing token regain access, also in allow lists, when they load a valid token; " +
			"to keep one out, evict it by its ID")
	}
}

// reportNotKept names the members that lost access although others were kept.
func reportNotKept(a *cli.App, r api.MembershipChangeView) {
	if names := withAction(r, "evict"); len(names) > 0 {
		a.Note("did not keep %s: %s", health.Count(len(names), "member"), cli.ListFirst(names))
	}
}
