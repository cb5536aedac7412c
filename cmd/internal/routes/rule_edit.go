package routes

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/pki"
)

const ruleAddHelp = `

--allow takes node IDs, or '*' for every member. It also takes a name or ID prefix that exactly one
member has, and prints the ID that it stores. Check that ID, because members choose their own names.

The command changes g2g.toml and reloads the running node, which also applies any other changes in
the file. If the node rejects the result, the file is restored. If the node is not running, only the
file is changed.`

// A ruleReport prints the rules that a running node has just accepted.
type ruleReport func(ctx context.Context, a *cli.App, node *api.Client, added []config.Passage, format string) error

// ruleAddCommand completes route add or forward add. The command's own flags fill in rule.
func ruleAddCommand(a *cli.App, c *cobra.Command, kind config.RuleKind, rule *config.Passage, report ruleReport) *cobra.Command {
	c.Flags().StringVar(&rule.Protocol, "protocol", "", "grpc (default) or tcp")
	allow := c.Flags().StringSlice("allow", nil, "members to allow, by node ID or name, or '*' for all; can be repeated")
	replace := c.Flags().Bool("replace", false, "replace the existing "+string(kind)+" for each service")
	f := cli.Output(c)
	c.Args = atLeastOneService
	c.ValidArgsFunction = cobra.NoFileCompletions
	c.RunE = func(c *cobra.Command, services []string) error {
		ctx := c.Context()
		if rule.Address == "" {
			return cli.WrongUsage("missing --"+map[config.RuleKind]string{config.Route: "backend", config.Forward: "listen"}[kind], "")
		}
		if c.Flags().Changed("allow") {
			rule.Allow = config.Allow() // a placeholder, so that usage errors come before any lookup
		}
		added, err := rulesFor(kind, *rule, services)
		if err == nil && rule.Allow.IsSet() {
			if rule.Allow, err = resolveAllow(ctx, a, *allow); err == nil {
				added, err = rulesFor(kind, *rule, services)
			}
		}
		if err != nil {
			return err
		}
		if kind == config.Route && inClientMode(ctx, a) {
			return &cli.Failure{
				Why: errors.New("a client-mode node cannot provide services"), Hint: "rejoin with a server-mode token", Code: cli.ExitFailed,
			}
		}
		applied, err := editRules(ctx, a, kind, func(existing []config.Passage) (config.Edit, error) {
			return addition(kind, existing, added, *replace)
		})
		switch {
		case err != nil:
			return err
		case applied:
			return api.Call(ctx, a, func(node *api.Client) error { return report(ctx, a, node, added, f.Value) })
		case f.Value == cli.AsTable:
			return nil
		}
		return routeListing.Write(a.Out, f.Value, nil) // nothing is in effect
	}
	return c
}

// inClientMode reports whether the node is running as a client-mode member.
func inClientMode(ctx context.Context, a *cli.App) (client bool) {
	_ = api.Call(ctx, a, func(node *api.Client) error { // the edit reports any error
		p, err := node.Picture(ctx)
		client = p.Self.Mode == api.ModeClient
		return err
	})
	return client
}

func atLeastOneService(c *cobra.Command, args []string) error {
	return cli.ExactArgs(1, "SERVICE")(c, args[:min(len(args), 1)])
}

// rulesFor returns a valid copy of rule for each service.
func rulesFor(kind config.RuleKind, rule config.Passage, services []string) (rules []config.Passage, err error) {
	for _, rule.Service = range services {
		checked, err := kind.Check(rule)
		if err != nil {
			return nil, cli.WrongUsage(fmt.Sprintf("invalid %s for %.80q at %.80q: %v", kind, rule.Service, rule.Address, err),
				"see g2g "+string(kind)+" add --help")
		}
		rules = append(rules, checked)
	}
	return rules, nil
}

// addition returns the edit that adds rules. An identical rule is no conflict, so scripts can repeat
// the command.
func addition(kind config.RuleKind, existing, added []config.Passage, replace bool) (config.Edit, error) {
	conflicts := func(old config.Passage) bool {
		return !slices.Contains(added, old) && slices.ContainsFunc(added, func(p config.Passage) bool {
			return p.Name() == old.Name() && (kind == config.Route || p.Address == old.Address || replace && p.Service == old.Service)
		})
	}
	if i := slices.IndexFunc(existing, conflicts); i >= 0 && !replace {
		return config.Edit{}, &cli.Failure{
			Why:  fmt.Errorf("%s already has a %s with other settings, at %s", existing[i].Name(), kind, existing[i].Address),
			Hint: "pass --replace to replace it", Code: cli.ExitFailed,
		}
	}
	for _, old := range api.Matching(existing, conflicts) {
		if old.Allow.IsSet() && !added[0].Allow.IsSet() {
			return config.Edit{}, &cli.Failure{
				Why:  fmt.Errorf("the %s for %s has an allow list, which the new one would drop", kind, old.Name()),
				Hint: "repeat the list with --allow, or pass --allow '*' to allow every member", Code: cli.ExitUsage,
			}
		}
	}
	missing := slices.DeleteFunc(slices.Clone(added), func(p config.Passage) bool { return slices.Contains(existing, p) })
	return config.EditRules(kind, conflicts, missing...)
}

func ruleRemoveCommand(a *cli.App, kind config.RuleKind) *cobra.Command {
	c := &cobra.Command{
		Use:   "remove SERVICE...",
		Short: "Remove a " + string(kind),
		Long: fmt.Sprintf(`Removes the %s for each SERVICE from g2g.toml and reloads the running node. Calls and connections
in flight can continue for stop.timeout. Exits with status 5, and changes nothing, if a service has
no %[1]s in the file.`, kind),
		Example:           fmt.Sprintf("  g2g %s remove hello.Greeter", kind),
		Args:              atLeastOneService,
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	var listen string
	if kind == config.Forward {
		c.Flags().StringVar(&listen, "listen", "", "remove only the forwards with this listen address in g2g.toml")
	}
	f := cli.Output(c)
	c.RunE = func(c *cobra.Command, services []string) error {
		if listen != "" {
			at, err := kind.Check(config.Passage{Service: "any", Address: listen})
			if listen = at.Address; err != nil {
				return cli.WrongUsage("invalid --listen: "+err.Error(), "")
			}
		}
		var removed []removedView
		applied, err := editRules(c.Context(), a, kind, func(existing []config.Passage) (config.Edit, error) {
			rules, err := named(kind, existing, services, listen)
			if err != nil {
				return config.Edit{}, err
			}
			for _, p := range rules {
				removed = append(removed, removedView{Service: p.Service, Address: p.Address, Status: api.ChangeSaved})
			}
			return config.EditRules(kind, func(p config.Passage) bool { return slices.Contains(rules, p) })
		})
		if err != nil {
			return err
		}
		for i, r := range removed {
			if a.Note("removed the %s for %s at %s", kind, r.Service, r.Address); applied {
				removed[i].Status = api.ChangeApplied
			}
		}
		if f.Value == cli.AsTable {
			return nil
		}
		return cli.Listing[removedView]{Name: func(r removedView) string { return r.Service }}.Write(a.Out, f.Value, removed)
	}
	return c
}

// removedView is a rule that g2g route remove or g2g forward remove deleted.
type removedView struct {
	Service string `json:"service"`
	Address string `json:"address"`
	Status  string `json:"status"` // applied, or saved if the node is not running
}

// named returns the rules for the given services, each of which must have one.
func named(kind config.RuleKind, existing []config.Passage, services []string, address string) (rules []config.Passage, err error) {
	for _, service := range services {
		found := api.Matching(existing, func(p config.Passage) bool {
			return (p.Service == service || p.Name() == service) && (address == "" || p.Address == address)
		})
		if len(found) == 0 {
			at := ""
			if address != "" {
				at = " at " + address
			}
			return nil, &cli.Failure{
				Why:  fmt.Errorf("%s has no %s for %.80q%s", config.FileName, kind, service, at),
				Hint: fmt.Sprintf("run g2g %s list; g2g config view --origin shows where the rules come from", kind), Code: cli.ExitNobody,
			}
		}
		rules = append(rules, api.Matching(found, func(p config.Passage) bool { return !slices.Contains(rules, p) })...)
	}
	return rules, nil
}

// editRules applies the edit that plan makes for the file's rules, and reports whether a running node
// has put the result into effect.
func editRules(ctx context.Context, a *cli.App, kind config.RuleKind, plan func([]config.Passage) (config.Edit, error)) (applied bool, err error) {
	dir, err := a.Dir()
	if err != nil {
		return false, err
	}
	file, err := local.OpenConfig(ctx, dir)
	if err != nil {
		return false, err
	}
	defer file.Close()
	if err := a.CheckConfigLoss(dir); err != nil {
		return false, err
	}
	unchanged, _ := config.EditRules(kind, func(config.Passage) bool { return false })
	_, before, err := unchanged.Apply(file.Original, file.Path)
	if err != nil {
		return false, &cli.Failure{Why: err, Hint: "the file was not changed", Code: cli.ExitFailed}
	}
	edit, err := plan(before.Config.Rules(kind))
	if err != nil {
		return false, err
	}
	data, after, err := edit.Apply(file.Original, file.Path)
	if err != nil { // a conflict with another rule; the position is in a file that was never written
		text, _, _ := strings.Cut(err.Error(), "; valid values:")
		if _, rule, ok := strings.Cut(text, "] = "); ok {
			err = errors.New(rule)
		}
		return false, &cli.Failure{Why: err, Hint: "the file was not changed", Code: cli.ExitFailed}
	}
	if err := file.CheckEdit(ctx, a, after.Config); err != nil {
		return false, err
	}
	err = api.Call(ctx, a, func(node *api.Client) error {
		if err := checkEditable(ctx, node, kind); err != nil {
			return err
		}
		if err := file.Write(data); err != nil {
			return err
		}
		return reloadRules(ctx, a, node, kind, file)
	})
	if !errors.Is(err, api.ErrNoNode) {
		return err == nil, err
	}
	if err := file.Write(data); err != nil {
		return false, err
	}
	a.Warn("the node is not running; the change takes effect when it starts")
	return false, nil
}

// checkEditable returns an error unless the running node takes its rules from the file.
func checkEditable(ctx context.Context, node *api.Client, kind config.RuleKind) error {
	if _, err := snapshotWithRules(ctx, node, "g2g "+string(kind)); err != nil {
		return err
	}
	running, err := node.Config(ctx)
	if err != nil {
		return err
	}
	if !running.Reloadable {
		return errors.New("the node is embedded in a program that does not support reloading; change the program's own configuration")
	}
	for _, s := range running.Settings {
		if s.Key == string(kind) && s.Origin != "default" && !s.FromFile() {
			return &cli.Failure{
				Why:  fmt.Errorf("the node's %ss come from %s, which overrides %s", kind, s.Origin, config.FileName),
				Hint: "change that variable and restart the node", Code: cli.ExitFailed,
			}
		}
	}
	return nil
}

// reloadRules reloads the node, and restores the file if the node rejects it.
func reloadRules(ctx context.Context, a *cli.App, node *api.Client, kind config.RuleKind, file *local.ConfigFile) error {
	changes, err := node.Reload(ctx)
	if reply, answered := status.FromError(err); answered && reply.Code() == codes.Unknown {
		return errors.Join(fmt.Errorf("the node rejected the change: %s", reply.Message()), file.Revert())
	}
	if err != nil {
		return fmt.Errorf("%s was saved, but may not be in effect: %s", file.Path, cli.Reason(err))
	}
	others := slices.DeleteFunc(api.KeysWith(changes, api.ChangeApplied), func(k string) bool { return k == string(kind) })
	if len(others) > 0 {
		a.Warn("the reload also applied earlier changes to %s", cli.List(others))
	}
	return nil
}

// resolveAllow turns the values of --allow into an allow list.
func resolveAllow(ctx context.Context, a *cli.App, values []string) (config.AllowList, error) {
	var entries []string
	for _, value := range values {
		if _, err := pki.ParseID(value); err != nil && value != config.AnyMember {
			var member api.PeerView
			err := api.Call(ctx, a, func(node *api.Client) (err error) {
				member, err = node.Identify(ctx, value)
				return api.OrTooOld(err, "names in --allow")
			})
			if errors.Is(err, api.ErrNoNode) {
				err = &cli.Failure{
					Why:  fmt.Errorf("cannot look up %.80q because the node is not running", value),
					Hint: "start the node, or pass a full node ID", Code: cli.CodeOf(err),
				}
			}
			if err != nil {
				return config.AllowList{}, err
			}
			a.Note("allowing %s as %s", member.Name, member.ID)
			value = member.ID
		}
		if !slices.Contains(entries, value) {
			entries = append(entries, value)
		}
	}
	if len(entries) == 0 {
		a.Warn("--allow is empty, so no member is allowed")
	}
	return config.Allow(entries...), nil
}
