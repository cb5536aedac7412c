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
		Short: "Shut a peer or a token out for good",
		Long: `Shuts a peer out of the network, and the members that it let in: all others refuse them from now on. PEER is a name,
an ID or a unique ID prefix. With --token it shuts out a token and the members that came by it.

With --keep-others the members below stay, if this node knows them.

A node evicts the peers below it: those that it let in, and those that they let in. The founder key evicts any peer.

On a terminal the command asks for the name; scripts give it with --yes. "g2g vouch" puts a mistake right. A machine that
retires needs g2g leave, no eviction.`,
		Example: `  g2g evict node-c --reason "laptop stolen"
  g2g evict node-c --keep-others --yes node-c
  g2g evict --token 93f43563e7f08a56 --reason leaked --yes 93f43563e7f08a56
  g2g evict node-a --founder-key /media/key/founder.key`,
		Args:              cli.ExactArgs(0, "PEER"),
		ValidArgsFunction: a.completePeers,
	}
	var e eviction
	c.Flags().StringVar(&e.token, "token", "", "evict the token with this ID, not a peer")
	c.Flags().StringVar(&e.reason, "reason", "", "why, for all members to read")
	c.Flags().StringVar(&e.yes, "yes", "", "the name of the peer, or the ID of the token: yes, evict it")
	c.Flags().BoolVar(&e.keepOthers, "keep-others", false, "the members that it let in stay")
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
		return cli.WrongUsage("one PEER or one --token is needed", "see who is known: g2g peers, g2g token list")
	case cli.IsToken(e.token):
		return cli.WrongUsage("this is a token, not a token ID", "g2g token inspect - shows the ID of a token")
	case len(e.reason) > pki.MaxReason:
		return cli.WrongUsage(fmt.Sprintf("--reason has %d bytes, over the bound of %d", len(e.reason), pki.MaxReason), "")
	case e.yes == "" && !person:
		return cli.WrongUsage("an eviction is for good, and --yes is missing", "if that is meant, name it again: --yes "+cli.ShellWord(e.peer+e.token))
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
		fmt.Fprintf(a.Err, "g2g: %s goes for good. To evict it, type that name: ", cli.Printable(names[0]))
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
	return cli.WrongUsage(fmt.Sprintf("%q is not %q, which this would evict: nothing was changed", yes, names[0]), "")
}

func (a *app) tellEvicted(r api.RuledView, keepOthers bool) {
	what, below, names := r.Name, "below it", ": "+cli.ListFirst(r.Below)
	if r.ID == "" {
		what, below, names = "token "+r.TokenID, "that came by it", ""
	}
	switch n := len(r.Below); {
	case n == 0:
		a.Note("evicted %s", what)
	case keepOthers:
		a.Note("evicted %s; kept %d %s%s", what, n, below, names)
	default:
		a.Note("evicted %s, and %d %s%s", what, n, below, names)
	}
	if r.ID != "" && r.TokenID != "" {
		a.Hint("it knows standing token %s: replace that, then evict it", r.TokenID)
	}
	a.warnOld(r.Old)
}

// warnOld names the peers that a ruling does not reach.
func (a *app) warnOld(old []string) {
	if len(old) > 0 {
		a.Hint("these run a version that does not know evictions, and go on with it: %s", cli.ListFirst(old))
	}
}
