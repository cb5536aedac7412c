package routes

import (
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
)

// isLogin reports whether a route may be the operator's way into this machine.
func isLogin(route config.Rule) bool {
	hasSSHPort := route.Socket() == "" && strings.HasSuffix(route.Address, ":22")
	return route.TCP() && (route.Service == "ssh" || hasSSHPort)
}

// hasBoundSession reports whether a route has an open session whose caller had no other provider, as when it named this
// machine. That may be the session of this command. SSH_CONNECTION would not show it, because sudo removes the variable.
func hasBoundSession(p api.Snapshot, service string) bool {
	return slices.ContainsFunc(p.Self.ServiceStats, func(s api.ServiceStatsView) bool {
		return s.Service == service && s.Side == api.SideServer && s.Running > s.BalancedTunnels
	})
}

// warnOfDrainedLogins warns of the login routes among those that now drain.
func warnOfDrainedLogins(a *cli.App, drained []config.Rule) {
	for _, route := range cli.Matching(drained, isLogin) {
		a.Warn("%s refuses new logins, also after a restart; if it is your only way in, run g2g route drain %[1]s --undo before you log out",
			route.Service)
	}
}

// warnOfRemovedLogins warns of the login routes among those that c has removed, if a session still depends on them.
func warnOfRemovedLogins(c *cobra.Command, a *cli.App, removed []config.Rule) {
	for _, route := range cli.Matching(removed, isLogin) {
		p, _ := api.Fetch(c.Context(), a) // a node that is not running has no sessions
		if hasBoundSession(p, route.Service) {
			a.Warn("the sessions through %s end after stop.timeout; if it is your only way in, add it again now", route.Service)
			flags := slices.Concat(flagsOf(config.Route, route), globalFlags(c))
			a.Hint("g2g route add %s %s", route.Service, strings.Join(flags, " "))
		}
	}
}
