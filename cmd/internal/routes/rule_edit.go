package routes

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
)

const ruleAddHelp = `

With --replace, the existing rule keeps every option that you do not pass. To turn one off, set it to
false or to its default. --allow replaces the whole list; the allow command changes single members.
If there is nothing to replace, the rule is added.` + ruleEditHelp

const ruleEditHelp = `

A member is a node ID, role:NAME for all that hold a role, or '*' for every member; see "g2g roles".
It can also be a name or ID prefix that exactly one member has. Check the ID that the command prints,
because members choose their own names.

The command changes g2g.toml, reloads the running node and reports who gains or loses access. The
reload also applies any other changes in the file. If the node rejects the result, the file is
restored. If the node is not running, only the file is changed.`

const allowUsage = "members to allow, by role:NAME, node ID or name, or '*' for all; can be repeated"

// missingAllow returns the error for a new rule without a list, whose members would do what purpose says.
func missingAllow(purpose string) error {
	return cli.WrongUsage("missing --allow", "name the members that may "+purpose+", as in --allow role:ROLE, or pass --allow '*' for every member")
}

// A ruleReport prints the rules that a running node has just accepted.
type ruleReport func(ctx context.Context, a *cli.App, node *api.Client, added []config.Rule, format string) error

// ruleAddCommand adds the options and the action to c, which is route add or forward add, and returns c. The
// command must already have the flag for its address.
func ruleAddCommand(a *cli.App, c *cobra.Command, kind config.RuleKind, report ruleReport) *cobra.Command {
	for _, o := range optionsOf(kind) {
		o.define(c)
	}
	replace := c.Flags().Bool("replace", false, "change the existing "+string(kind)+" for each service")
	f := cli.Output(c)
	c.Args = atLeastOneService
	c.ValidArgsFunction = cobra.NoFileCompletions

	c.RunE = func(c *cobra.Command, services []string) error {
		ctx := c.Context()
		r := ruleRequest{kind: kind, isGiven: c.Flags().Changed, replace: *replace, globalFlags: globalFlags(c)}
		r.given.Address, _ = c.Flags().GetString(addressFlag(kind))
		for _, o := range optionsOf(kind) {
			o.read(c, &r.given)
		}

		if r.isGiven("balance") && r.given.Balance == "" {
			return cli.WrongUsage("--balance must be call or connection", "")
		}
		_, err := r.rules(nil, services)
		if err != nil && !r.replace { // with --replace, the existing rule may supply what is missing
			return err
		}

		if r.isGiven("allow") {
			members, _ := c.Flags().GetStringSlice("allow")
			if r.given.Allow, err = resolveAllow(ctx, a, members, false); err != nil {
				return err
			}
		}

		if kind == config.Route && inClientMode(ctx, a) {
			return &cli.Failure{
				Why: errors.New("a client-mode node cannot provide services"), Hint: "rejoin with a server-mode token", Code: cli.ExitFailed,
			}
		}

		added, applied, err := r.apply(ctx, a, services)
		switch {
		case err != nil:
			return err
		case applied:
			return api.Call(ctx, a, func(node *api.Client) error { return report(ctx, a, node, added, f.Value) })
		}
		return writeForScripts[api.RouteView](a, f, nil, nil) // nothing is in effect
	}
	return c
}

// apply adds the rules for the services, and warns of effects that the user may not expect. It returns the rules, and
// whether a running node has put them into effect.
func (r ruleRequest) apply(ctx context.Context, a *cli.App, services []string) (added []config.Rule, applied bool, err error) {
	var before config.Config
	_, applied, err = editRules(ctx, a, r.kind, func(file config.Config) (config.Edit, error) {
		before = file
		existing := file.Rules(r.kind)
		r.existing = existing
		if r.kind == config.Forward && r.replace {
			p, _ := api.Fetch(ctx, a) // a node that is not running has no bound addresses
			r.given.Address = configuredAddress(r.given.Address, services, existing, p.Self.Forwards)
		}

		if added, err = r.rules(existing, services); err != nil {
			return config.Edit{}, err
		}

		if r.kind == config.Forward {
			err = cmp.Or(r.checkDeletions(existing, added), checkNewPorts(existing, added, host.SharesPort))
		} else {
			err = checkBackendLinks(a, added)
		}
		if err != nil {
			return config.Edit{}, err
		}
		return r.addition(existing, added)
	})
	if err != nil {
		return nil, false, err
	}

	existing := before.Rules(r.kind)
	for _, old := range r.deletedForwards(existing, added) {
		a.Warn("--replace deleted the forward for %s at %s", old.Service, old.Address)
	}

	for _, p := range added {
		replaced := cli.Matching(existing, func(old config.Rule) bool { return r.replaces(p, old) })
		if r.kind == config.Route && p.Protocol == config.ProtocolGRPCApp && slices.ContainsFunc(replaced, isSingleService) {
			a.Warn("the route for %s now gives access to every gRPC service at %s, not just to one", p.Service, p.Address)
		}
		if r.kind == config.Route && p.TCP() && p.Socket() != "" {
			a.Warn("on a Unix socket, the backend of %s sees every caller as the node's user; "+
				"if it logs that user in without a password, as databases often do, use its TCP port", p.Service)
		}

		if p.Drain {
			a.Warn("the route for %s is still draining; to accept calls, run g2g route drain %[1]s --undo", p.Service)
		}
		if !applied { // a running node's report knows more about the service
			suggestApplication(a, p)
		}
	}

	for _, warning := range (config.Config{Forwards: added, Proxy: before.Proxy}).Warnings() {
		a.Warn("%s", warning)
	}
	return added, applied, nil
}

// isSingleService reports whether p is a rule for one gRPC service.
func isSingleService(p config.Rule) bool {
	return p.Protocol == "" || p.Protocol == config.ProtocolGRPC
}

// suggestApplication prints a note if p is a rule for one gRPC service whose name has no package, because such a name
// was probably meant for a whole server. The protocol is never inferred, since that would expose all of the backend.
func suggestApplication(a *cli.App, p config.Rule) {
	if isSingleService(p) && !strings.Contains(p.Name(), ".") {
		a.Note("this rule carries only a gRPC service whose full name is %s; for all services of a gRPC server, "+
			"pass --protocol grpc-app --replace", p.Name())
	}
}

// inClientMode reports whether the node is running as a client-mode member.
func inClientMode(ctx context.Context, a *cli.App) bool {
	p, _ := api.Fetch(ctx, a) // editRules reports any error later
	return p.Self.Mode == api.ModeClient
}

func atLeastOneService(c *cobra.Command, args []string) error {
	return cli.ExactArgs(1, "SERVICE")(c, args[:min(len(args), 1)])
}

func ruleRemoveCommand(a *cli.App, kind config.RuleKind) *cobra.Command {
	c := &cobra.Command{
		Use:   "remove SERVICE...",
		Short: "Remove a " + string(kind),
		Long: fmt.Sprintf(`Removes the %s for each SERVICE from g2g.toml and reloads the running node. Calls and connections
in flight can continue for stop.timeout. Exits with status 5, and changes nothing, if a service has
no %[1]s in the file.`, kind),
		Example:           fmt.Sprintf("  g2g %s remove etcd-prod", kind),
		Args:              atLeastOneService,
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	if kind == config.Forward {
		c.Long += "\n\nThe service '*' selects only an HTTP proxy's rule of that name, not every forward."
	}

	selectRules := ruleSelector(a, c, kind)
	f := cli.Output(c)

	c.RunE = func(c *cobra.Command, services []string) error {
		var rules []config.Rule
		var removed []removedView
		_, applied, err := editRules(c.Context(), a, kind, func(file config.Config) (_ config.Edit, err error) {
			rules, err = selectRules(file, services...)
			if err != nil {
				return config.Edit{}, err
			}

			for _, p := range rules {
				removed = append(removed, removedView{Service: p.Service, Address: p.Address})
			}
			return config.EditRules(kind, func(p config.Rule) bool { return slices.Contains(rules, p) })
		})
		if err != nil {
			return err
		}

		for i, r := range removed {
			a.Note("removed the %s for %s at %s", kind, r.Service, r.Address)
			removed[i].Status = editStatus(applied)
		}
		if kind == config.Route {
			warnOfRemovedLogins(c, a, rules)
		}
		return writeForScripts(a, f, removed, func(r removedView) string { return r.Service })
	}
	return c
}

// removedView is a rule that g2g route remove or g2g forward remove deleted.
type removedView struct {
	Service string `json:"service"`
	Address string `json:"address"`
	Status  string `json:"status"` // applied, or saved if the node is not running
}

// editStatus returns the status of an edit in JSON output.
func editStatus(applied bool) string {
	if applied {
		return api.ChangeApplied
	}
	return api.ChangeSaved
}

// writeForScripts prints rows in the formats for scripts. For a table it prints nothing, because the command's
// notes already say the same.
func writeForScripts[T any](a *cli.App, f *cli.Format, rows []T, name func(T) string) error {
	if cli.IsTable(f.Value) {
		return nil
	}
	return cli.Listing[T]{Name: name}.Write(a.Out, f.Value, rows)
}

// ruleSelector returns a function that selects the rules of a kind for some services. For forwards, it adds
// --listen to c, which narrows the selection to one address. The function warns if a service selects several forwards.
func ruleSelector(
	a *cli.App, c *cobra.Command, kind config.RuleKind,
) func(file config.Config, services ...string) ([]config.Rule, error) {
	var listen string
	if kind == config.Forward {
		c.Flags().StringVar(&listen, "listen", "", "select only the forwards with this listen address")
	}

	return func(file config.Config, services ...string) ([]config.Rule, error) {
		at, err := cleanAddress(kind, listen)
		if err != nil && listen != "" {
			return nil, cli.WrongUsage("invalid --listen: "+err.Error(), "")
		}

		if listen != "" {
			p, _ := api.Fetch(c.Context(), a) // a node that is not running has no bound addresses
			at.Address = configuredAddress(at.Address, services, file.Forwards, p.Self.Forwards)
		}

		rules, err := rulesFor(kind, file.Rules(kind), services, at.Address)
		for _, service := range services {
			if found, _ := rulesFor(kind, rules, []string{service}, ""); len(found) > 1 {
				places := cli.Map(found, func(p config.Rule) string { return p.Service + " at " + p.Address })
				a.Warn("%s selects %d forwards: %s; --listen selects one", service, len(found), strings.Join(places, ", "))
			}
		}
		return rules, err
	}
}

// rulesFor returns the existing rules for the given services, only at address unless that is empty. It fails if a
// service has no such rule.
func rulesFor(
	kind config.RuleKind, existing []config.Rule, services []string, address string,
) (rules []config.Rule, err error) {
	for _, service := range services {
		found := cli.Matching(existing, func(p config.Rule) bool {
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
		rules = append(rules, cli.Matching(found, func(p config.Rule) bool { return !slices.Contains(rules, p) })...)
	}
	return rules, nil
}

// An entryError is package config's error for one invalid rule.
type entryError interface {
	error
	Brief() string
}

// editRules applies the edit that plan makes for the file, and prints who gains or loses access. It
// returns those changes, and whether a running node has put them into effect.
func editRules(
	ctx context.Context, a *cli.App, kind config.RuleKind, plan func(file config.Config) (config.Edit, error),
) (access []api.AccessChange, applied bool, err error) {
	file, err := local.EditConfig(ctx, a)
	if err != nil {
		return nil, false, err
	}
	defer file.Close()

	// Parse the current file by applying an edit that changes nothing. Creating such an edit cannot fail.
	noEdit, _ := config.EditRules(kind, func(config.Rule) bool { return false })
	if kind == handlerKind {
		noEdit, _ = config.EditHandler(-1, nil)
	}
	_, before, err := noEdit.Apply(file.Original, file.Path)
	if err != nil {
		return nil, false, local.Unchanged(err)
	}

	edit, err := plan(before.Config)
	if err != nil {
		return nil, false, err
	}

	data, after, err := edit.Apply(file.Original, file.Path)
	if err != nil {
		// The edit conflicts with another rule. Keep only the reason, because the position in the error refers to
		// a file that was never written.
		if conflict, ok := errors.AsType[entryError](err); ok {
			err = errors.New(conflict.Brief())
		}
		return nil, false, local.Unchanged(err)
	}
	if err := file.CheckEdit(ctx, a, after.Config); err != nil {
		return nil, false, err
	}

	defer func() {
		if err == nil {
			api.WarnOfWildcards(a, before.Config, after.Config)
		}
	}()

	intended := api.DiffAccess(before.Config, after.Config)
	err = api.Call(ctx, a, func(node *api.Client) error {
		changes, err := file.Commit(ctx, a, node, data, settingOf(kind), string(kind)+"s")
		access = node.ReportReload(ctx, a, changes, func(c api.AccessChange) bool {
			return slices.ContainsFunc(intended, func(i api.AccessChange) bool { return i.Rule == c.Rule && i.Member == c.Member && i.Gains == c.Gains })
		})
		return err
	})
	if !errors.Is(err, api.ErrNoNode) {
		return access, err == nil, err
	}

	// No node is running, so only the file changes.
	if err := file.Write(data); err != nil {
		return nil, false, err
	}
	for _, change := range intended {
		change.Print(a)
	}
	a.Warn("the node is not running; the change takes effect when it starts")
	return intended, false, nil
}

// settingOf returns the key of the setting that holds the rules of a kind.
func settingOf(kind config.RuleKind) string {
	if kind == handlerKind {
		return "on"
	}
	return string(kind)
}
