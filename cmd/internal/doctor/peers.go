package doctor

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/stale"
	"github.com/g2g-net/g2g/pki"
)

const (
	maxPinged   = 16               // peers that doctor calls, all at once
	doctorPing  = 3 * time.Second  // for one of them to answer
	resolveTime = 3 * time.Second  // for a name
	eventsSince = time.Hour        // how far back warnings are told
	tooEarly    = pki.LeafBackdate // a leaf begins so long before its making
)

// addresses looks at what the node tells others of where it is.
func (d *doctor) addresses(ctx context.Context, s api.StatusView) {
	const hint = "set gossip.advertise to an address that the others can reach, and send the node SIGHUP"
	if s.Mode == api.ModeClient {
		return
	}
	kinds := map[string]int{}
	for _, address := range s.Advertised {
		kind, err := kindOf(ctx, address)
		if err != nil {
			d.problem("addresses", "correct the name, or gossip.advertise", "%s is told to others: %v", address, err)
		}
		kinds[kind]++
	}
	switch all := cli.List(s.Advertised); len(s.Advertised) {
	case 0:
		d.problem("addresses", hint, "the node tells no address")
	case kinds["loopback"]:
		d.warn("addresses", hint, "only nodes on this machine can reach %s", all)
	case kinds["private"] + kinds["loopback"]:
		d.found = append(d.found, Finding{LevelOK, "addresses", all + " (private)", "if nodes elsewhere are to reach it: " + hint})
	default:
		d.ok("addresses", "%s", all)
	}
	for _, host := range s.Observed {
		if seenElsewhere(host, s.Advertised) {
			d.warn("addresses", "if the gossip port can be reached there, set gossip.advertise to it; behind NAT forward the port first",
				"peers see this node at %s, which it does not tell", host)
		}
	}
}

// kindOf tells loopback and private addresses from others; a name must resolve.
func kindOf(ctx context.Context, address string) (string, error) {
	host, _, err := net.SplitHostPort(address)
	if err != nil {
		return "", err
	}
	ip, err := netip.ParseAddr(host)
	if err != nil {
		ctx, cancel := context.WithTimeout(ctx, resolveTime)
		defer cancel()
		_, err := net.DefaultResolver.LookupHost(ctx, host)
		return "name", err
	}
	switch {
	case ip.IsLoopback():
		return "loopback", nil
	case ip.IsPrivate(), ip.IsLinkLocalUnicast():
		return "private", nil
	}
	return "public", nil
}

// seenElsewhere says whether a host is none of those that are told. Names may stand for it.
func seenElsewhere(host string, told []string) bool {
	ip, err := netip.ParseAddr(host)
	if err != nil || ip.IsLoopback() {
		return false
	}
	return !slices.ContainsFunc(told, func(address string) bool {
		h, _, _ := net.SplitHostPort(address)
		other, err := netip.ParseAddr(h)
		return err != nil || other.Unmap() == ip.Unmap()
	})
}

// peers looks whether the others can be reached from here.
func (d *doctor) peers(ctx context.Context, node *api.Client, p api.Picture) {
	servers := api.Matching(p.Peers, func(q api.PeerView) bool {
		return q.Mode != api.ModeClient && q.State != api.StateLeft && q.State != api.StateEvicted
	})
	alive := api.Matching(servers, func(q api.PeerView) bool { return q.State == api.StateAlive })
	left := p.Self.Status.Peers.Left
	switch {
	case len(servers) == 0 && left > 0:
		d.warn("peers", "if they are to be there, start them again: g2g serve", "the node is the only one: %s left", cli.Count(left, "other"))
	case p.Self.Status.Isolated, len(alive) == 0 && len(servers) > 0:
		why, hint := d.isolated(ctx, node)
		d.problem("peers", hint, "the node hears no peer: %s listed, %d alive%s", cli.Count(len(servers), "other"), len(alive), why)
	case len(servers) == 0:
		d.ok("peers", "the node knows no others: it is the only one")
	}
	for _, q := range servers[:min(len(servers), maxPinged)] {
		hint := "is it up, and can this machine connect to " + cli.List(q.Addresses) + "?"
		if q.Reason == stale.Stalled.String() {
			hint = "its process answers and does no work: look at its log, and start it again"
		}
		if q.State != api.StateAlive || q.Unreachable {
			d.warn("peers", hint, "%s is %s", q.Name, api.Describe(q))
		}
	}
	d.names(p)
	d.call(ctx, node, alive[:min(len(alive), maxPinged)])
}

// names tells of living peers that have one name, which no command takes then.
func (d *doctor) names(p api.Picture) {
	called := map[string]int{}
	for _, q := range p.Peers {
		if q.State == api.StateAlive || q.State == api.StateLate {
			called[q.Name]++
		}
	}
	for _, name := range cli.KeysOf(called) {
		if called[name] > 1 {
			d.warn("names", "give each a name of its own in its g2g.toml, and send it SIGHUP; until then use the IDs",
				"%s are called %s", cli.Count(called[name], "peer"), name)
		}
	}
}

// isolated is what the node last said of why it reaches no peer, and what to do about that.
func (d *doctor) isolated(ctx context.Context, node *api.Client) (why, hint string) {
	const soon = "is this machine's network up, and the others' gossip ports open to it? The node knows more after 15 seconds: run this again"
	hint = soon
	_ = node.Events(ctx, 0, false, func(e api.EventView) error { // where it does not answer, others find that
		if e.Kind != "isolated" {
			return nil
		}
		why, hint = "", soon // a peer was reached again
		if i := strings.LastIndex(e.Detail, "; "); i >= 0 {
			_, cause, _ := strings.Cut(e.Detail[:i], ": ") // the detail is "summary: cause; advice"
			why, hint = ": "+cause, e.Detail[i+2:]
		}
		return nil
	})
	return why, hint
}

// call pings some peers at once.
func (d *doctor) call(ctx context.Context, node *api.Client, peers []api.PeerView) {
	ctx, cancel := context.WithTimeout(ctx, doctorPing)
	defer cancel()
	failed := make([]error, len(peers))
	var wait sync.WaitGroup
	for i, q := range peers {
		wait.Go(func() {
			failed[i] = node.Ping(ctx, q.ID, 1, func(t api.TripView) error {
				if t.Error != "" {
					return fmt.Errorf("%s", t.Error)
				}
				return nil
			})
		})
	}
	wait.Wait()
	answered := 0
	for i, err := range failed {
		if err == nil {
			answered++
			continue
		}
		d.warn("peers", "can this machine connect to "+cli.List(peers[i].Addresses)+"?", "%s does not answer: %s", peers[i].Name, cli.Reason(err))
	}
	if answered > 0 {
		d.ok("peers", "%d of %s called answered", answered, cli.Count(len(peers), "peer"))
	}
}

// clocks holds the making of the peers' leaves against this clock.
func (d *doctor) clocks(p api.Picture) {
	for _, q := range p.Peers {
		if q.Leaf.NotBefore == nil {
			continue
		}
		if ahead := q.Leaf.NotBefore.Add(tooEarly).Sub(p.Taken); ahead > pki.Tolerance {
			d.warn("clock", clockHint, "the leaf of %s was made %s from now: its clock or this one is wrong", q.Name, cli.Span(ahead))
		}
	}
}

// services looks at what became of the visits to shared addresses.
func (d *doctor) services(ctx context.Context, node *api.Client) {
	services, err := node.Services(ctx)
	if err != nil {
		d.warn("services", "", "%s", cli.Reason(err))
	}
	for _, s := range services {
		if s.Error != "" {
			d.warn("services", "does some member listen behind it? it can be removed with g2g services remove, or from the configuration",
				"nobody answered at %s: %s", s.Address, s.Error)
		}
	}
}

// ordinary are the kinds of events that the other checks have the present state of.
var ordinary = []string{api.StateAlive, api.StateLate, api.StateDead, api.StateLeft, "reachable", api.Unreachable, "gap", "disk", "isolated"}

// events tells of what the node has warned of lately, the last of each kind.
func (d *doctor) events(ctx context.Context, node *api.Client) {
	last, times := map[string]api.EventView{}, map[string]int{}
	err := node.Events(ctx, eventsSince, false, func(e api.EventView) error {
		if e.Severity != "info" && !slices.Contains(ordinary, e.Kind) {
			last[e.Kind] = e
			times[e.Kind]++
		}
		return nil
	})
	if err != nil {
		d.warn("events", "", "%s", cli.Reason(err))
		return
	}
	for _, kind := range cli.KeysOf(last) {
		e := last[kind]
		what := fmt.Sprintf("%s in the last hour (%s): %s", kind, cli.Count(times[kind], "time"), strings.TrimSpace(e.Name+" "+e.Detail))
		if kind == "clone" && e.Severity == "error" {
			d.problem("events", "two nodes use one identity: stop one, and give it a folder and a token of its own", "%s", what)
			continue
		}
		d.warn("events", "see g2g events"+d.a.AtDir(d.dir), "%s", what)
	}
}
