package api

import (
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
)

// Undone lists what commands save in g2g.toml and a reload has taken back, as happens when a template overwrites the file.
type Undone struct {
	Drains []string // the services that accept calls again
	Tags   []string // as KEY=VALUE
}

// UndoneBy returns what the changes of a reload have undone. A command that has edited the file passes its previous
// settings as edited. Whatever they still had, the command has removed on purpose.
func UndoneBy(changes []ChangeView, edited config.Config) (u Undone) {
	for _, c := range changes {
		switch {
		case c.Status != ChangeApplied:
		case c.Key == string(config.Route):
			u.Drains = cli.Matching(endedDrains(c), func(service string) bool { return !drains(edited, service) })
		case c.Key == "tags" && c.Old != "":
			known := slices.Concat(strings.Split(c.New, ","), edited.Tags)
			u.Tags = cli.Matching(strings.Split(c.Old, ","), func(tag string) bool { return !slices.Contains(known, tag) })
		}
	}
	return u
}

// endedDrains returns the services that a change of the routes puts back into service.
func endedDrains(c ChangeView) (services []string) {
	// ReportReload warns of rules that cannot be parsed.
	var before, after config.Config
	_ = before.SetTables(c.Key, c.Old)
	_ = after.SetTables(c.Key, c.New)

	for _, route := range after.Routes {
		if !route.Drain && drains(before, route.Service) {
			services = append(services, route.Service)
		}
	}
	return services
}

func drains(c config.Config, service string) bool {
	return slices.ContainsFunc(c.Routes, func(p config.Rule) bool { return p.Service == service && p.Drain })
}

// Warn prints what was undone, with the commands that restore it.
func (u Undone) Warn(a *cli.App) {
	if len(u.Drains) > 0 {
		a.Warn("the reload ended the drain of %s, which %s no longer has; to refuse calls again, run g2g route drain %s",
			cli.ListFirst(u.Drains), config.FileName, strings.Join(u.Drains, " "))
	}
	if len(u.Tags) > 0 {
		a.Warn("the reload dropped saved tags that %s no longer has; to restore them, run g2g tags set --save %s",
			config.FileName, strings.Join(cli.Map(u.Tags, cli.ShellWord), " "))
	}
}
