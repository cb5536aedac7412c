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
