package sim

import (
	"fmt"
	"slices"
)

// selected returns the nodes that an action applies to. If there are none, it records the error that
// ends the run.
func (w *world) selected(a Action, qualifies func(*node) bool) []*node {
	nodes := w.choose(a.Who, qualifies)
	if len(nodes) == 0 {
		w.rejectEmpty(a)
	}
	return nodes
}

// rejectEmpty records that an action found no node to apply to, unless an earlier one did.
func (w *world) rejectEmpty(a Action) {
	if w.err != nil {
		return
	}

	var wanted string
	switch a.Verb {
	case "continue":
		wanted = "is stopped, blocked or stalled"
	case "restart":
		wanted = "has been killed or has left"
	case "stall":
		wanted = "is running with heartbeats"
	case "broadcast":
		wanted = "is running and not blocked or stalled"
	case "turnover":
		wanted = "exists besides the first"
	case "split", "cut", "loss", "skew":
		wanted = "exists"
	default:
		wanted = "is running"
	}

	where := ""
	if a.Verb != "turnover" && a.Who.Region >= 0 {
		where = " in region " + w.plan.Regions[a.Who.Region].Name
	}
	w.err = a.selectsNoNode(fmt.Sprintf("no node%s %s", where, wanted))
}

// selectsNoNode returns the error for an action that would do nothing. A report of such a run would
// suggest that the network withstood a fault that never happened.
func (a Action) selectsNoNode(why string) error {
	return fmt.Errorf("the action %q at %s selects no node: %s", a.Text, a.At, why)
}

// checkSelection returns an error if action i selects no node, whatever the seed and the number of
// nodes.
func (p *Plan) checkSelection(i int) error {
	a, earlier := p.Actions[i], p.Actions[:i]
	follows := func(verbs ...string) bool {
		return slices.ContainsFunc(earlier, func(e Action) bool { return slices.Contains(verbs, e.Verb) })
	}

	switch a.Verb {
	case "heal", "measure", "turnover":
		return nil // they have no selector
	case "join":
		if a.Count == 0 && a.Growth == 0 {
			return a.selectsNoNode("the percentage must be greater than 0")
		}
		return nil
	}

	switch {
	case a.Who.All:
	case a.Who.Region >= 0:
		region := p.Regions[a.Who.Region]
		joined := slices.ContainsFunc(earlier, func(e Action) bool { return e.Into == region.Name })
		if region.Weight == 0 && !joined {
			return a.selectsNoNode("region " + region.Name + " has a share of 0, and no earlier action adds nodes to it")
		}
	case a.Who.Count == 0 && a.Who.Share == 0:
		return a.selectsNoNode("the percentage must be greater than 0")
	}

	switch {
	case a.Verb == "restart" && !follows("kill", "leave"):
		return a.selectsNoNode("it must follow a kill or leave action")
	case a.Verb == "continue" && !follows("stop", "block", "stall"):
		return a.selectsNoNode("it must follow a stop, block or stall action")
	}
	return nil
}
