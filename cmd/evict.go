package cmd

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// An eviction is what the operator asks of evict.
type eviction struct {
	peer, token string // one of them
	reason      string
	yes         string
	keepOthers  bool
}

func (a *app) evictCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "evict [PEER]",
		Short: "Evict a peer, or all nodes that joined with a token",
		Long: `Revokes the membership of PEER so that all other members reject it. PEER is a node name, an ID or
a unique ID prefix. For a name or prefix, the command searches the whole network, and refuses unless
it can confirm that exactly one member matches.

Eviction also applies to the peer's descendants, which are the nodes that joined through it,
directly or indirectly. With --keep-others, the descendants that are running or stopped recently
remain members.

Review the result after using --keep-others, because the flag can also undo revocations that PEER
made. Nodes that PEER had evicted can regain access, and standing (reusable) tokens that it had
revoked can work again.

With --token, the command revokes a token and evicts the members that joined with it.

A node can evict only its own descendants. To evict any other peer, pass the network's founder key
with --founder-key.

On a terminal, the command asks you to confirm the eviction by typing the peer's name or the token
ID. In scripts, pass that name or ID to --yes.

To undo the eviction of a peer, use "g2g vouch". To stop a node without revoking its credentials,
use "g2g leave".

Exits with status 3 if the search is incomplete, 4 if the eviction is not permitted, or 5 if the
peer or token is not found.`,
		Example: `  g2g evict node-c --reason "laptop stolen"
  g2g evict node-c --keep-others --yes node-c
  g2g evict --token 93f43563e7f08a56 --reason leaked --yes 93f43563e7f08a56
  g2g evict node-a --founder-key /media/key/founder.key`,
		Args:              cli.ExactArgs(0, "PEER"),
		ValidArgsFunction: a.completePeers,
	}
	var e eviction
	c.Flags().StringVar(&e.token, "token", "", "revoke the token with this ID and evict the nodes that joined with it")
	c.Flags().StringVar(&e.reason, "reason", "", "reason for the eviction, visible to all members")
	c.Flags().StringVar(&e.yes, "yes", "", "confirm without a prompt by repeating the peer name or token ID")
	c.Flags().BoolVar(&e.keepOthers, "keep-others", false, "do not evict the known members that joined through the peer or with the token")
	key := founderFlag(c)
	f := cli.Output(c, cli.AsTable, cli.AsJSON, cli.AsLines)
	cli.MustComplete(c, "token", a.completeTokens)
	c.RunE = func(c *cobra.Command, args []string) error {
		e.peer = first(args)
		if err := e.check(cli.IsTerminal(a.In) && cli.IsTerminal(a.Err)); err != nil {
			return err
		}
		var ruled api.RuledView
		err := a.askAs(c.Context(), *key, func(node *api.Client, founder *pki.Identity) (err error) {
			ruled, err = a.evict(c.Context(), node, e, founder)
			return err
		})
		if err != nil {
			return err
		}
		a.tellEvicted(ruled, e.keepOthers)
		if f.Value == cli.AsTable {
			return nil
		}
		return cli.WriteObject(a.Out, f.Value, ruled, "", nil)
	}
	return c
}

// check refuses what cannot be meant. Only a person can be asked for the name.
func (e eviction) check(person bool) error {
	switch {
	case (e.peer == "") == (e.token == ""):
		return cli.WrongUsage("specify either PEER or --token", "list peers with g2g peers, or tokens with g2g token list")
	case cli.IsToken(e.token):
		return cli.WrongUsage("expected a token ID, not the token itself", "use g2g token inspect to find the token's ID")
	case len(e.reason) > pki.MaxReason:
		return cli.WrongUsage(fmt.Sprintf("--reason is %d bytes long; the maximum is %d", len(e.reason), pki.MaxReason), "")
	case e.yes == "" && !person:
		return cli.WrongUsage("--yes is required when not running in a terminal",
			"to confirm the eviction, add --yes "+cli.ShellWord(e.peer+e.token))
	}
	return nil
}

func (a *app) evict(ctx context.Context, node *api.Client, e eviction, founder *pki.Identity) (api.RuledView, error) {
	req := &adminpb.EvictRequest{Reason: e.reason, KeepOthers: e.keepOthers}
	if e.token != "" {
		id, err := node.TokenID(ctx, e.token)
		if err == nil {
			err = a.confirm(ctx, e.yes, id)
		}
		if err != nil {
			return api.RuledView{}, err
		}
		req.Token = id
		return node.Evict(ctx, req, founder)
	}
	peer, err := node.Member(ctx, e.peer, false)
	if err == nil {
		err = a.confirm(ctx, e.yes, peer.Name, peer.ID)
	}
	if err != nil {
		return api.RuledView{}, err
	}
	req.Peer = peer.ID
	ruled, err := node.Evict(ctx, req, founder)
	ruled.ID, ruled.Name = peer.ID, peer.Name
	return ruled, err
}

// confirm holds what --yes says, or a person types, against the names of what is to go.
func (a *app) confirm(ctx context.Context, yes string, names ...string) error {
	if yes == "" {
		fmt.Fprintf(a.Err, "g2g: evicting %s also evicts the nodes that joined through it, "+
			"unless --keep-others is set.\nType %[1]s to confirm: ", cli.Printable(names[0]))
		typed := make(chan string, 1)
		go func() {
			line, _ := bufio.NewReader(io.LimitReader(a.In, 1<<10)).ReadString('\n')
			typed <- strings.TrimSpace(line)
		}()
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case yes = <-typed:
		}
	}
	for _, name := range names {
		if yes == name && name != "" {
			return nil
		}
	}
	return cli.WrongUsage(fmt.Sprintf("confirmation %q does not match %q; nothing was evicted", yes, names[0]), "")
}

func (a *app) tellEvicted(r api.RuledView, keepOthers bool) {
	what, below, names := r.Name, "that joined through it", ": "+cli.ListFirst(r.Below)
	if r.ID == "" {
		what, below, names = "token "+r.TokenID, "that joined with it", ""
	}
	switch n := len(r.Below); {
	case n == 0:
		a.Note("evicted %s", what)
	case keepOthers:
		a.Note("evicted %s; kept %s %s%s", what, cli.Count(n, "member"), below, names)
	default:
		a.Note("evicted %s and %s %s%s", what, cli.Count(n, "member"), below, names)
	}
	if r.ID != "" && r.TokenID != "" {
		a.Hint("the evicted node still has standing token %s; replace the token, "+
			"then revoke the old one with g2g evict --token", r.TokenID)
	}
	a.warnOld(r.Old)
}

// warnOld names the peers that a ruling does not reach.
func (a *app) warnOld(old []string) {
	if len(old) > 0 {
		a.Hint("these peers run an older version of g2g and will ignore the eviction: %s", cli.ListFirst(old))
	}
}
