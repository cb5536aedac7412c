package demo

import (
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/tui"
)

// dashboard shows the first node's dashboard until the user quits or ctx is done.
func (d *demo) dashboard(ctx context.Context) error {
	dir := d.nodes[0].dir
	opt := tui.Options{
		Dir: cli.ShellWord(dir), In: d.a.In, Out: d.a.Out, Interval: time.Second, Theme: "auto", ASCII: d.a.ASCII(),
		AllowActions: true, Controls: d.controls(), Try: "try: Z stalls %s, H heals it",
	}
	d.connect(&opt, dir)
	return tui.Run(ctx, opt)
}

// controls returns the dashboard keys that act on the selected node, its region or all nodes.
func (d *demo) controls() []tui.Control {
	var keys []tui.Control
	// add binds key to the action verb. target maps the name of the selected node to the target of the action.
	add := func(key, brief, help, verb string, target func(name string) string) {
		act := demoActs[slices.IndexFunc(demoActs, func(a demoAct) bool { return a.verb == verb })]
		keys = append(keys, tui.Control{
			Key: key, Brief: brief, Help: help,
			Command: func(name string) string {
				return "g2g demo " + verb + " " + target(name) + " --dir " + cli.ShellWord(d.dir)
			},
			Do: func(ctx context.Context, name string) error { return d.act(ctx, act, target(name)) },
		})
	}
	itself := func(name string) string { return name }
	for _, act := range demoActs {
		add(act.key, act.brief, strings.ToLower(act.short[:1])+act.short[1:], act.verb, itself)
	}
	add("K", "cut region", "disconnect a node's region", "cut", d.regionOf)
	add("L", "heal all", "undo all faults", "heal", allNodes)
	add("A", "rotate all", "rotate all certificates", "rotate", allNodes)
	return keys
}

// allNodes returns the target name of all nodes, whichever node is selected.
func allNodes(string) string { return demoAll }

// regionOf returns the target name of a node's region.
func (d *demo) regionOf(name string) string {
	i := slices.IndexFunc(d.nodes, func(n *demoNode) bool { return n.name == name })
	return demoRegion + strconv.Itoa(d.net.region(max(i, 0))+1)
}

// demoKeys returns one help line for each key that acts on a single node.
func demoKeys() string {
	return strings.Join(cli.Map(demoActs, func(act demoAct) string { return "  " + act.key + "  " + act.short }), "\n")
}
