package api

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/health"
)

// Condition is something that `g2g wait` waits for.
type Condition struct {
	text    string
	subject string // joined, converged, peer, or what is counted
	op      string // of a count
	n       int
	peer    string // of peer:NAME=STATE
	state   string
	bound   float64 // of signatures<D
}

// Subjects of a wait condition.
const (
	SubjectJoined    = "joined"
	SubjectConverged = "converged"
	SubjectPeer      = "peer"
	subjectReady     = "ready"
	subjectHealthy   = "healthy"
	subjectPeers     = "peers"
	subjectClients   = "clients"

	subjectReplicated = "replicated"
	SubjectSignatures = "signatures"
	subjectOrder      = "order"
	subjectGroups     = "groups"
)

// Simple are the conditions that consist of a single word.
var Simple = []string{SubjectJoined, subjectReady, subjectHealthy, SubjectConverged, subjectReplicated}

// Counted are the subjects that can be compared with a number.
var Counted = []string{subjectPeers, StateAlive, StateLate, StateDead, StateLeft, StateEvicted, Unreachable, subjectClients, subjectOrder, subjectGroups}

var comparison = regexp.MustCompile(`^([a-z]+)\s*([<>=!]+)\s*([0-9]+)$`)

var operators = map[string]func(a, b int) bool{
	">=": func(a, b int) bool { return a >= b },
	"<=": func(a, b int) bool { return a <= b },
	"==": func(a, b int) bool { return a == b },
	"!=": func(a, b int) bool { return a != b },
	">":  func(a, b int) bool { return a > b },
	"<":  func(a, b int) bool { return a < b },
}

// maxCount is the largest number in a condition, far more than a view can hold.
const maxCount = 1_000_000

// ParseCondition parses one of [Simple], SUBJECT OP N or peer:NAME=STATE.
func ParseCondition(text string) (Condition, error) {
	text = strings.TrimSpace(text)
	switch {
	case slices.Contains(Simple, text):
		return Condition{text: text, subject: text}, nil
	case strings.HasPrefix(text, SubjectPeer+":"):
		return parsePeerCondition(text)
	case strings.HasPrefix(text, SubjectSignatures):
		return parseSignatures(text)
	}

	parts := comparison.FindStringSubmatch(text)
	if parts == nil {
		return Condition{}, unknownCondition(text)
	}

	subject, op := parts[1], parts[2]
	if !slices.Contains(Counted, subject) {
		return Condition{}, cli.WrongChoice("condition", subject, Counted)
	}
	if operators[op] == nil {
		return Condition{}, cli.WrongUsage(fmt.Sprintf("invalid condition %q: unknown operator %q", text, op),
			"valid operators: >=, <=, ==, !=, >, <")
	}

	n, err := strconv.Atoi(parts[3])
	if err != nil || n > maxCount {
		return Condition{}, cli.WrongUsage(
			fmt.Sprintf("invalid condition %q: the number must not exceed %d", text, maxCount), "")
	}
	return Condition{text: text, subject: subject, op: op, n: n}, nil
}

var signatures = regexp.MustCompile(`^signatures\s*<\s*([0-9]*\.?[0-9]+)$`)

// parseSignatures parses signatures<D.
func parseSignatures(text string) (Condition, error) {
	parts := signatures.FindStringSubmatch(text)
	if parts == nil {
		return Condition{}, cli.WrongUsage(fmt.Sprintf("invalid condition %q: expected signatures<D", text),
			"D is a data divergence between 0 and 1, for example 'signatures<0.05'")
	}
	bound, err := strconv.ParseFloat(parts[1], 64)
	if err != nil || bound > 1 {
		return Condition{}, cli.WrongUsage(fmt.Sprintf("invalid condition %q: the divergence must not exceed 1", text), "")
	}
	return Condition{text: text, subject: SubjectSignatures, op: "<", bound: bound}, nil
}

// unknownCondition returns the usage error for text. If its first word resembles a subject, the hint suggests that
// subject.
func unknownCondition(text string) error {
	words := slices.Concat(Simple, []string{SubjectSignatures}, Counted)
	name, _, _ := strings.Cut(strings.NewReplacer(">", " ", "<", " ", "=", " ", "!", " ").Replace(text), " ")
	hint := "valid conditions include joined, converged, replicated, 'alive==4', 'peers>=4' and peer:NAME=STATE"
	if near := cli.Nearest(name, words); len(near) > 0 && near[0] != name {
		hint = cli.DidYouMean(near)
	}
	return cli.WrongUsage(fmt.Sprintf("unknown condition %q", text), hint)
}

// parsePeerCondition parses peer:NAME=STATE.
func parsePeerCondition(text string) (Condition, error) {
	name, state, _ := strings.CutLast(strings.TrimPrefix(text, SubjectPeer+":"), "=")
	if name == "" || state == "" {
		return Condition{}, cli.WrongUsage(fmt.Sprintf("invalid condition %q: expected peer:NAME=STATE", text),
			"for example, peer:node-b=alive")
	}
	if allowed := append(slices.Clone(States), Unreachable); !slices.Contains(allowed, state) {
		return Condition{}, cli.WrongChoice("state", state, allowed)
	}
	return Condition{text: text, subject: SubjectPeer, peer: name, state: state}, nil
}

// An outcome is the result of evaluating a condition against one snapshot.
type outcome struct {
	Condition string   `json:"condition"`
	Met       bool     `json:"met"`
	Seen      string   `json:"seen"`
	Who       []string `json:"who"` // the nodes that the condition failed on

	hint string // what to do if the condition is not met in time; empty for the general advice
}

// evaluate evaluates the condition against a snapshot.
func (c Condition) evaluate(p Snapshot) outcome {
	o := outcome{Condition: c.text, Who: []string{}}
	switch c.subject {
	case SubjectJoined:
		switch {
		case p.Self.Network == "":
			o.Seen = "not in a network"
		case p.Self.Status.Evicted != "":
			o.Seen = "no longer a member: " + p.Self.Status.Evicted
		default:
			o.Met, o.Seen = true, "in network "+p.Self.Network
		}
	case SubjectConverged:
		o.Met, o.Seen = p.Self.Converged, "converged"
		if !o.Met {
			o.Seen, o.Who = "peers disagree about which nodes are alive", cli.NonNil(p.Self.Disagree)
		}
	case subjectReady, subjectHealthy:
		c.evaluateHealth(p, &o)
	case SubjectPeer:
		c.evaluatePeer(p, &o)
	case subjectReplicated:
		evaluateReplicated(p, &o)
	case SubjectSignatures:
		c.evaluateSignatures(p, &o)
	default:
		c.evaluateCount(p, &o)
	}
	return o
}

// evaluateHealth evaluates ready and healthy. Any finding makes a node unhealthy, but only some make it unready.
func (c Condition) evaluateHealth(p Snapshot, o *outcome) {
	var problems []string
	for _, f := range p.Self.Status.Findings {
		if f.Unready || c.subject == subjectHealthy {
			problems = append(problems, f.Message)
		}
	}
	o.Met, o.Seen = len(problems) == 0, cmp.Or(strings.Join(problems, "; "), c.subject)
}

// evaluatePeer evaluates peer:NAME=STATE.
func (c Condition) evaluatePeer(p Snapshot, o *outcome) {
	peer, err := Resolve(p.Peers, c.peer)
	if err != nil {
		o.Seen = cli.Reason(err)
		return
	}
	o.Seen = Describe(peer)
	o.Met = peer.hasState(c.state)
	if !o.Met {
		o.Who = []string{peer.Name}
	}
}

// evaluateSignatures compares the divergence of each live peer with the bound. An active peer must
// have a comparable signature; other peers count only if they have one.
func (c Condition) evaluateSignatures(p Snapshot, o *outcome) {
	largest := 0.0
	compared := 0
	incomparable := 0
	for _, peer := range peersIn(p.Peers, StateAlive) {
		switch {
		case peer.Divergence != nil && *peer.Divergence < c.bound:
			compared++
			largest = max(largest, *peer.Divergence)
		case peer.Divergence != nil:
			compared++
			largest = max(largest, *peer.Divergence)
			o.Who = append(o.Who, peer.Name+" at "+DivergenceText(peer.Divergence))
		case peer.Active:
			incomparable++
			o.Who = append(o.Who, peer.Name+" has no comparable data signature")
		}
	}

	o.Met = compared > 0 && len(o.Who) == 0
	o.Seen = "no data signatures to compare"
	if compared > 0 {
		o.Seen = fmt.Sprintf("maximum divergence %.4f across %s", largest, health.Count(compared, "peer"))
		if incomparable > 0 {
			o.Seen += ", unknown for " + health.Count(incomparable, "other peer")
		}
	}
}

// evaluateCount evaluates SUBJECT OP N. If the condition is not met, it lists the peers that explain why.
func (c Condition) evaluateCount(p Snapshot, o *outcome) {
	counted, uncounted := c.split(p.Peers)
	count := len(counted)
	switch c.subject {
	case subjectClients:
		count = int(p.Self.Status.Clients)
	case subjectGroups:
		count = len(p.Groups)
	}
	o.Met, o.Seen = operators[c.op](count, c.n), strconv.Itoa(count)
	if o.Met {
		return
	}
	culprits := counted // too many
	if count < c.n {
		culprits = uncounted // too few: those that could have counted
	}
	for _, peer := range culprits {
		o.Who = append(o.Who, peer.Name+" "+Describe(peer))
	}
}

// split returns the peers that the condition counts, and the other server-mode peers, which it could have counted.
func (c Condition) split(peers []PeerView) (counted, uncounted []PeerView) {
	switch c.subject {
	case subjectPeers:
		return peers, nil
	case subjectClients, subjectGroups:
		return nil, nil
	case subjectOrder:
		counted = cli.Matching(peers, func(p PeerView) bool { return p.Position > 0 })
	default:
		counted = peersIn(peers, c.subject)
	}
	uncounted = cli.Matching(peers, func(p PeerView) bool {
		return p.Mode != ModeClient && !slices.ContainsFunc(counted, func(q PeerView) bool { return q.ID == p.ID })
	})
	return counted, uncounted
}

// Describe returns a peer's state as text.
func Describe(p PeerView) string {
	words := p.State
	if p.Reason != "" {
		words += " (" + p.Reason + ")"
	}
	if p.Unreachable {
		words += ", unreachable"
	}
	return words
}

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
