package routes

import (
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
)

// configuredAddress returns address, unless the system chose it for a service's forward on port 0. It then returns that
// forward's address in the file, so that the address that g2g forward list shows also names the forward.
func configuredAddress(address string, services []string, existing []config.Rule, running []api.ForwardView) string {
	host, _, err := net.SplitHostPort(address)
	if err != nil || slices.ContainsFunc(existing, func(p config.Rule) bool { return p.Address == address }) {
		return address
	}
	anyPort := net.JoinHostPort(host, "0")
	for _, p := range existing {
		selected := slices.Contains(services, p.Service) || slices.Contains(services, p.Name())
		bound := slices.ContainsFunc(running, func(f api.ForwardView) bool { return f.Service == p.Service && f.Listen == address })
		if selected && bound && p.Address == anyPort {
			return anyPort
		}
	}
	return address
}

// deletedForwards returns the existing forwards that the added ones replace without having their address and tags.
func (r ruleRequest) deletedForwards(existing, added []config.Rule) []config.Rule {
	if r.kind != config.Forward || !r.replace {
		return nil
	}
	return cli.Matching(existing, func(old config.Rule) bool {
		replaced := slices.ContainsFunc(added, func(p config.Rule) bool { return r.replaces(p, old) })
		continued := slices.ContainsFunc(added, func(p config.Rule) bool { return p.Service == old.Service && p.Address == old.Address })
		return replaced && !continued
	})
}

// checkDeletions refuses to delete a forward whose allow list differs from that of the forward at the given address.
// Such forwards lead to different installations, so one is not a copy of the other.
func (r ruleRequest) checkDeletions(existing, added []config.Rule) error {
	for _, old := range r.deletedForwards(existing, added) {
		i := slices.IndexFunc(added, func(p config.Rule) bool { return p.Name() == old.Name() })
		named, exists := forwardAt(existing, added[i])
		if !exists || sameMembers(named.Allow, old.Allow) {
			continue
		}
		return &cli.Failure{
			Why: fmt.Errorf("nothing was changed, because --replace would also delete the forward for %s at %s, "+
				"which has a different allow list", old.Service, old.Address),
			Hint: "to change only the forwards at " + named.Address + ", run: " + r.changeInPlace(existing, added),
			Code: cli.ExitUsage,
		}
	}
	return nil
}

// forwardAt returns the existing forward that has the service name and the address of p.
func forwardAt(existing []config.Rule, p config.Rule) (config.Rule, bool) {
	i := slices.IndexFunc(existing, func(old config.Rule) bool { return old.Name() == p.Name() && old.Address == p.Address })
	if i < 0 {
		return config.Rule{}, false
	}
	return existing[i], true
}

func sameMembers(a, b config.AllowList) bool {
	sorted := func(list config.AllowList) []string { return slices.Sorted(slices.Values(api.AllowEntries(list))) }
	return slices.Equal(sorted(a), sorted(b))
}

// changeInPlace returns a shell command that puts the added forwards in place of those at their address, and keeps
// the services' forwards at other addresses. It removes the old ones and then adds the new ones with all their options.
func (r ruleRequest) changeInPlace(existing, added []config.Rule) string {
	var removed []string
	var address string
	servicesByFlags := map[string][]string{} // services with the same options share a command
	for _, p := range added {
		flags := flagsOf(config.Forward, p)
		if _, exists := forwardAt(existing, p); exists {
			removed = append(removed, cli.ShellWord(p.Name()))
			address = p.Address
		} else {
			flags = append(flags, "--replace")
		}
		key := strings.Join(flags, " ")
		servicesByFlags[key] = append(servicesByFlags[key], cli.ShellWord(p.Service))
	}
	command := func(verb string, services []string, flags string) string {
		return strings.Join(slices.Concat([]string{"g2g forward", verb}, services, []string{flags}, r.globalFlags), " ")
	}
	commands := []string{command("remove", removed, "--listen "+cli.ShellWord(address))}
	for _, flags := range cli.KeysOf(servicesByFlags) {
		commands = append(commands, command("add", servicesByFlags[flags], flags))
	}
	return strings.Join(commands, " && ")
}

// globalFlags returns the global flags that were passed to c, such as --dir, as words for a shell.
func globalFlags(c *cobra.Command) (words []string) {
	c.InheritedFlags().VisitAll(func(f *pflag.Flag) {
		if f.Changed {
			words = append(words, cli.ShellWord("--"+f.Name+"="+f.Value.String()))
		}
	})
	return words
}
