//go:build !race

package sim

import (
	"context"
	"fmt"
	"log/slog"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/liveness"
	"github.com/g2g-net/g2g/node/internal/services"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// crashes makes a node fail three times within a minute, and then leaves it running.
const crashes = `kill oldest 1
at +4s restart oldest 1
at +8s kill oldest 1
at +12s restart oldest 1
at +16s kill oldest 1
at +20s restart oldest 1`

// Wherever an event, g2g why, g2g staleness or the dashboard gives a heartbeat age and a threshold for a peer's state, they
// agree with that state and with each other. Every node's events and snapshots are checked. The real commands then print
// each kind of situation from a snapshot of the simulated node.
func TestExplanationsAgreeWithStates(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	x := &explanations{t: t, commands: newCommands(t), printed: map[string]bool{}}

	actions := []string{crashes, "cut VICTIMS"}
	for _, fault := range verdictFaults[1:] {
		actions = append(actions, fault.action)
	}
	for _, action := range actions {
		for i, network := range verdictNetworks {
			// Slow paths make a gossiped age differ from the one that the peer reports.
			x.play(explainedPlan(i, action, ""), uint64(i)+1)
			if network.name == "8" {
				x.play(explainedPlan(i, action, "strict\n"), 1)
				x.play(explainedPlan(i, action, "region a 1\nregion b 1\nrtt a b 900ms\n"), 1)
			}
		}
	}

	for _, want := range []string{
		"alive", "alive past", "late", "late direct self-reported", "dead stalled direct", "dead overdue", "dead exited", "dead unanswered",
		"dead exited held", "dead exited resumed held",
	} {
		if !x.printed[want] {
			t.Errorf("no scenario led to the situation %q; got %v", want, x.printed)
		}
	}
}

// explainedPlan applies an action to one of verdictNetworks. In the action, +4s stands for 4 s after the fault.
func explainedPlan(networkIndex int, action, settings string) Plan {
	network := verdictNetworks[networkIndex]
	action = strings.ReplaceAll(action, "VICTIMS", strconv.Itoa(network.victims))
	action = regexp.MustCompile(`\+\d+s`).ReplaceAllStringFunc(action, func(offset string) string {
		return (time.Duration(network.faultAt)*time.Second + testutil.Must(time.ParseDuration(offset))).String()
	})
	p := plan(fmt.Sprintf("nodes %d\njoined\n%slength %ds\nat %ds %s", network.nodes, settings, network.faultAt+45, network.faultAt, action))
	p.View = network.view
	if network.quiet {
		p.Interval = 10 * time.Second
		p.Period = 10 * time.Second
		p.Length += 2 * time.Minute
	}
	return p
}

// figures are a heartbeat age and a threshold, as text states them.
type figures struct{ age, threshold time.Duration }

// An observation identifies what one node knows about one peer.
type observation struct{ observer, peer pki.ID }

// explanations checks the explanations of the nodes in several runs.
type explanations struct {
	t        *testing.T
	commands *commands
	printed  map[string]bool              // the situations that the commands have printed
	events   map[observation]gossip.Event // the latest late or dead event of this run
}

func (x *explanations) play(p Plan, seed uint64) {
	w := testutil.Must(newWorld(p, seed))
	x.events = map[observation]gossip.Event{}
	w.observe = func(n *node, e gossip.Effects) {
		changed := false
		for _, event := range e.Events {
			if event.Kind == gossip.KindLate || event.Kind == gossip.KindDead {
				x.events[observation{n.id, event.Peer}] = event
				changed = true
			}
		}
		if changed { // a peer can be late for less than a second
			x.check(n)
		}
	}

	for at := p.Actions[0].At; at <= p.Length && !x.t.Failed(); at += time.Second {
		w.run(at)
		for _, n := range w.nodes {
			if n.up() {
				x.check(n)
			}
		}
	}
	if w.err != nil || x.t.Failed() {
		x.t.Fatalf("stopped at %s of %d nodes after %q: %v", time.Duration(w.now), p.Nodes, p.Actions[0].Text, w.err)
	}
}

// check compares a node's snapshot with its events, and has the commands print any situation that they have not yet.
func (x *explanations) check(n *node) {
	s := n.machine.Snapshot(n.clock())
	for _, p := range s.Peers {
		var event string
		if p.State == view.Late || p.State == view.Dead {
			event = x.events[observation{n.id, p.ID}].Detail
			x.checkEvent(p, event)
		}

		if kind := situation(p); !x.printed[kind] && p.State != view.Left {
			x.printed[kind] = true
			x.commands.show(n, s, p.ID)
			x.checkCommands(p, event)
		}
	}
}

// situation describes what sets the explanation of a peer apart from those of others.
func situation(p gossip.Peer) string {
	words := []string{p.State.String()}
	add := func(applies bool, word string) {
		if applies {
			words = append(words, word)
		}
	}
	if p.Verdict != nil {
		add(true, string(p.Verdict.Cause))
	}
	add(p.State == view.Alive && p.Limit > 0 && p.Age > p.Limit, "past")
	add(p.State == view.Alive && p.Interval == 0, "unmonitored")
	add(p.Limit == 0, "unlimited")
	add(p.Limit >= 10*time.Second, "slow") // such figures have other units
	add(p.State != view.Alive && p.Limit == p.DirectLimit, "direct")
	add(decidedByAge(p) && !p.Seen.After(p.Since) && p.Entry.Age(p.Since) <= p.Limit, "self-reported") // above the gossiped age
	add(p.Recovery.Resumed, "resumed")
	add(p.Recovery.Hold > 0, "held")
	return strings.Join(words, " ")
}

var silencePattern = regexp.MustCompile(`no heartbeat for (\S+?)(?: \((?:direct )?threshold|, failure threshold) ([0-9.ms]+)`)

// figuresIn returns the age and the threshold that text gives as the reason for a state, if it has any.
func figuresIn(text string) (f figures, found bool) {
	m := silencePattern.FindStringSubmatch(text)
	if m == nil {
		return f, false
	}
	return figures{testutil.Must(time.ParseDuration(m[1])), testutil.Must(time.ParseDuration(m[2]))}, true
}

// sameDigits reports whether shown is exact, truncated to one of the units in use.
func sameDigits(shown, exact time.Duration) bool {
	units := []time.Duration{time.Millisecond, time.Second / 10}
	if exact >= 10*time.Second {
		units = append(units, time.Second)
	}
	if exact >= 2*time.Minute {
		units = append(units, time.Minute)
	}
	return slices.ContainsFunc(units, func(unit time.Duration) bool { return shown == exact.Truncate(unit) })
}

// decidedByAge reports whether a threshold made a peer late or dead.
func decidedByAge(p gossip.Peer) bool {
	return p.State == view.Late || p.State == view.Dead && (p.Verdict.Cause == liveness.CauseStalled || p.Verdict.Cause == liveness.CauseOverdue)
}

// checkEvent compares a late or dead peer with the event that reported its state.
func (x *explanations) checkEvent(p gossip.Peer, event string) {
	f, found := figuresIn(event)
	newerHeartbeat := p.Seen.After(p.Since) // if a late peer stays late with it, the figures are of that heartbeat
	switch {
	case found != decidedByAge(p):
		x.t.Errorf("%s is %s, but its event says %q", p.Name, situation(p), event)
	case !found:
	case f.age < f.threshold:
		x.t.Errorf("%s is %s, but the age in its event is below the threshold: %q", p.Name, p.State, event)
	case p.State == view.Dead && (!sameDigits(f.age, p.Verdict.Age) || !sameDigits(f.threshold, p.Verdict.Limit)):
		x.t.Errorf("the event of %s says %q, but its verdict is %+v", p.Name, event, p.Verdict)
	case p.State == view.Dead && newerHeartbeat:
	case p.Age <= p.Limit:
		x.t.Errorf("%s is %s, but its age of %s is within its threshold of %s", p.Name, p.State, p.Age, p.Limit)
	case !newerHeartbeat && !sameDigits(f.threshold, p.Limit):
		x.t.Errorf("the event of %s says %q, but its threshold is %s", p.Name, event, p.Limit)
	}
}

// checkCommands checks what the commands print about a peer. event is the one that made it late or dead.
func (x *explanations) checkCommands(p gossip.Peer, event string) {
	outputs := map[string]string{
		"why": x.commands.run("why", p.Name), "staleness": x.commands.run("staleness"),
		"top": x.commands.run("top", "--once", "--size", "80x24"), "wide top": x.commands.run("top", "--once", "--size", "160x48"),
	}
	x.t.Logf("%s: %s", situation(p), event)
	for command, output := range outputs {
		if err := agrees(p, command, output); err != nil {
			x.t.Errorf("%s is %s after the event %q, but g2g %s %v:\n%s", p.Name, situation(p), event, command, err, output)
		}
	}
}

var (
	alivePattern = regexp.MustCompile(`last heartbeat (\S+) ago(?:, within its threshold of| \(threshold) ([0-9.ms]+)(\), unconfirmed)?`)
	rowPattern   = regexp.MustCompile(`(?m)^n\d+ +(?:alive|late) +(\S+) +(\d\S*)`)
	holdPattern  = regexp.MustCompile(`running again; held dead for (\S+) more after three failures`)
)

// agrees returns an error if the output of a command contradicts the state of the only peer that the command has seen.
func agrees(p gossip.Peer, command, output string) error {
	parse := func(text string) time.Duration { return testutil.Must(time.ParseDuration(text)) }
	if p.Recovery.Resumed && p.Recovery.Hold > 0 {
		if m := holdPattern.FindStringSubmatch(output); len(m) < 2 || !sameDigits(parse(m[1]), p.Recovery.Hold) {
			return fmt.Errorf("does not say that it runs and is held for %s", p.Recovery.Hold)
		}
		if strings.Contains(output, "not responding") {
			return fmt.Errorf("says that it does not respond")
		}
		return nil
	}

	want := figures{p.Age, p.Limit}
	if p.Verdict != nil {
		want = figures{p.Verdict.Age, p.Verdict.Limit}
	}
	got, found := figuresIn(output)
	if m := rowPattern.FindStringSubmatch(output); m != nil {
		got, found = figures{parse(m[1]), parse(m[2])}, true
	}
	if m := alivePattern.FindStringSubmatch(output); m != nil {
		if unconfirmed := m[3] != ""; p.State != view.Alive || unconfirmed != (p.Age > p.Limit) {
			return fmt.Errorf("says %q", m[0])
		}
		got, found = figures{parse(m[1]), parse(m[2])}, true
	}

	unmonitored := p.State == view.Alive && p.Interval == 0 && command == "why"
	needsFigures := decidedByAge(p) && !p.Recovery.Resumed || p.State == view.Alive && p.Limit > 0 && !unmonitored
	switch {
	case !found && needsFigures:
		return fmt.Errorf("gives no age and threshold")
	case !found:
		return nil
	case !sameDigits(got.age, want.age) || !sameDigits(got.threshold, want.threshold):
		return fmt.Errorf("gives %v instead of %v", got, want)
	case p.State != view.Alive && got.age < got.threshold:
		return fmt.Errorf("gives an age below the threshold")
	}
	return nil
}

// commands runs the g2g binary against an admin server that shows a simulated node.
type commands struct {
	t        *testing.T
	binary   string
	dir      string
	snapshot atomic.Pointer[core.Snapshot]
}

func newCommands(t *testing.T) *commands {
	t.Helper()
	c := &commands{t: t, binary: filepath.Join(t.TempDir(), "g2g.exe"), dir: testenv.ShortTempDir(t)}
	testenv.DependOn(t, "../../cmd", "../../node", "../../proto", "../../tui")
	if out, err := exec.CommandContext(t.Context(), "go", "build", "-o", c.binary, "../..").CombinedOutput(); err != nil {
		t.Fatalf("go build: %v\n%s", err, out)
	}

	listener, _, err := sockets.ListenAdmin(c.dir)
	if err != nil {
		t.Fatal(err)
	}
	server := admin.NewServer(admin.Config{ // the commands under test only read
		Events: core.NewEventRing(), History: admin.NewHistory(), Commands: new(base.TaskSet), Log: slog.New(slog.DiscardHandler),
		Services: new(services.Services),
		Snapshot: func(context.Context) (core.Snapshot, error) { return *c.snapshot.Load(), nil },
		Turn:     func() uint64 { return 0 },
	})
	go func() { _ = server.Serve(listener) }()
	t.Cleanup(server.Stop)
	return c
}

// show makes the admin server show a node's snapshot with only one of its peers, so that all figures are of that peer.
func (c *commands) show(n *node, s gossip.Snapshot, peer pki.ID) {
	s.Peers = slices.DeleteFunc(slices.Clone(s.Peers), func(p gossip.Peer) bool { return p.ID != peer })
	s.PartialView = false // the commands would search the network
	c.snapshot.Store(&core.Snapshot{Gossip: &s, ID: n.id, Name: n.name, Genesis: n.w.genesis, Chain: n.chain, Started: epoch, Now: s.At})
}

func (c *commands) run(args ...string) string {
	out, err := exec.CommandContext(c.t.Context(), c.binary, append(args, "--dir", c.dir)...).CombinedOutput()
	if err != nil {
		c.t.Fatalf("g2g %s: %v\n%s", strings.Join(args, " "), err, out)
	}
	return string(out)
}
