package api

import (
	"fmt"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/health"
)

// evaluateReplicated evaluates replicated. The node decides whether it is met, so the rest only explains that verdict.
func evaluateReplicated(p Snapshot, o *outcome) {
	self := p.Self
	coverage := coverageOf(p)
	switch {
	case self.DataSync == SyncSame:
		o.Met, o.Seen = true, coverage.String()
	case self.Replicated:
		o.Met = true
		o.Seen = "the network holds more samples than a node can store, and each sample of this node has another copy"
	case self.Network == "":
		o.Seen = "not in a network"
		o.hint = "join a network with g2g join"
	case self.Status.Evicted != "":
		o.Seen = "no longer a member: " + self.Status.Evicted
	case self.Mode == ModeClient:
		o.Seen = "this node does not replicate, because it is in client mode"
		o.hint = "load the data and wait on a server-mode node"
	case self.DataSync == SyncOff:
		o.Seen = `this node does not replicate, because data.rate is "0" or signature.source is "application"`
		o.hint = `to replicate samples, run g2g config set data.rate 256KiB, and keep signature.source = "data"`
	default:
		o.Seen = coverage.String()
		o.Who = coverage.awaited()
		cause, hint := whyNotReplicated(self.Status, coverage)
		if cause != "" {
			o.Seen = cause + "; " + o.Seen
		}
		o.hint = hint
	}
}

// whyNotReplicated returns what keeps a replicating node from the verdict "same", unless the coverage shows it, and
// what to do about it. An empty hint selects the general one.
func whyNotReplicated(s StatusView, c syncCoverage) (cause, hint string) {
	switch {
	case s.Data.OverCapacity:
		return capacityWarning, CapacityAdvice
	case s.Data.Hash == "" && s.Signature.Count > 0:
		return "this node publishes no hash of its data",
			"run g2g doctor to check the stored samples; an application must publish a hash with its data signature"
	case len(c.different) > 0:
		return "", "a large load needs a longer --timeout; run g2g data stat on the nodes that differ to see their progress, " +
			"and g2g doctor to find data of another dimension; over capacity, every server must run at least release 0.9"
	case s.Data.Hash == "":
		return "this node has no data", "load samples with g2g data load, and wait on the node that loaded them"
	case c.members() == 0:
		return "this node has no peer to replicate to", "add a server-mode member with g2g nominate"
	case c.unknownCount() > 0:
		return "", "peers report their hashes with gossip, so try a longer --timeout; run g2g why PEER to inspect one"
	case c.same > 0 && len(c.unreachable) > 0:
		return "a peer has stopped responding, and may lack the data",
			"try a longer --timeout, which lets this node find out whether the peer is dead; run g2g why PEER to inspect it"
	case c.same > 0:
		return "a peer that does not replicate has not confirmed that since the last change", "try a longer --timeout"
	case c.off > 0:
		return "no active peer replicates", `on a peer, set data.rate above "0" and keep signature.source = "data"`
	}
	return "this node has no active peer", ""
}

// A syncCoverage classifies the other server-mode members by what a node knows about their data.
type syncCoverage struct {
	same, off int
	different []PeerView
	unknown   []PeerView     // active peers without a verdict
	unlisted  int            // active peers that the snapshot does not list yet, which have no verdict either
	inactive  map[string]int // by state
	clients   int
	partial   bool // the network has members that the node does not know

	// The inactive peers that are unreachable but not dead. The node waits for those that have only just stopped responding,
	// and does not report which ones they are.
	unreachable []PeerView
}

func coverageOf(p Snapshot) syncCoverage {
	c := syncCoverage{inactive: map[string]int{}, clients: int(p.Self.Status.Clients), partial: p.Self.PartialView}
	for _, peer := range p.Peers {
		switch {
		case peer.Mode == ModeClient, peer.State == StateEvicted:
		case !peer.Active:
			c.inactive[peer.State]++
			running := peer.State == StateAlive || peer.State == StateLate
			if running && peer.Unreachable {
				c.unreachable = append(c.unreachable, peer)
			}
		case peer.DataSync == SyncSame:
			c.same++
		case peer.DataSync == SyncOff:
			c.off++
		case peer.DataSync == SyncDifferent:
			c.different = append(c.different, peer)
		default:
			c.unknown = append(c.unknown, peer)
		}
	}
	c.unlisted = max(0, int(p.Self.Status.Active)-c.checked()-len(c.unknown))
	return c
}

func (c syncCoverage) checked() int { return c.same + c.off + len(c.different) }

func (c syncCoverage) unknownCount() int { return len(c.unknown) + c.unlisted }

func (c syncCoverage) members() int {
	n := c.checked() + c.unknownCount()
	for _, count := range c.inactive {
		n += count
	}
	return n
}

// String says how many members were checked with which result, and why the others were not.
func (c syncCoverage) String() string {
	members := health.Count(c.members(), "other member")
	if c.partial {
		members = "at least " + members
	}
	text := fmt.Sprintf("checked %d of %s", c.checked(), members)
	text += listTallies(": ", tally{c.same, SyncSame}, tally{len(c.different), SyncDifferent}, tally{c.off, "not replicating"})
	text += listTallies("; not checked: ",
		tally{c.unknownCount(), SyncUnknown}, tally{c.inactive[StateAlive], "alive but not active"},
		tally{c.inactive[StateLate], StateLate}, tally{c.inactive[StateDead], StateDead}, tally{c.inactive[StateLeft], StateLeft})
	if c.clients > 0 {
		text += "; not counted: " + health.Count(c.clients, "client-mode member")
	}
	if c.partial {
		text += "; this node knows only part of the network"
	}
	return text
}

// awaited describes the peers that keep the condition from being met, starting with those that differ. It names
// unreachable peers only if no active peer explains the verdict.
func (c syncCoverage) awaited() []string {
	who := cli.Map(c.different, func(peer PeerView) string { return peer.Name + " differs" })
	for _, peer := range c.unknown {
		if peer.State == StateAlive {
			who = append(who, peer.Name+" has no comparable hash")
		} else {
			who = append(who, peer.Name+" is "+Describe(peer))
		}
	}

	if len(who) == 0 {
		who = cli.Map(c.unreachable, func(peer PeerView) string { return peer.Name + " is " + Describe(peer) })
	}
	return cli.NonNil(who)
}

// A tally is a number of members with the words that describe them.
type tally struct {
	count int
	what  string
}

// listTallies lists the nonzero tallies after a prefix. It returns "" if there are none.
func listTallies(prefix string, tallies ...tally) string {
	var texts []string
	for _, t := range tallies {
		if t.count > 0 {
			texts = append(texts, fmt.Sprintf("%d %s", t.count, t.what))
		}
	}
	if len(texts) == 0 {
		return ""
	}
	return prefix + strings.Join(texts, ", ")
}
