package api

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/naming"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// A Purpose says what a member is looked up for, which decides how complete the search must be.
type Purpose int

// The purposes.
const (
	ToGrant     Purpose = iota // every member must have answered
	ToRemove                   // an isolated node may go by its view, because the target may be its only peer
	ToReinstate                // any search will do, because a node that is evicted itself can ask no one
	ToShow                     // any search will do
	ToConnect                  // the node's own records will do, unless they lack the name
)

// rule returns which namesakes yield for the purpose.
func (p Purpose) rule() naming.Rule {
	switch p {
	case ToReinstate:
		return naming.Strict
	case ToConnect:
		return naming.Connect
	default:
		return naming.Access
	}
}

// Member returns the member that text refers to: a full ID, a name or an ID prefix. Every command that
// connects, or grants or removes access, resolves names here. It searches the records of admissions, so
// that absent namesakes count. Member accepts any full ID, known or not. The result always has a name.
func (c *Client) Member(ctx context.Context, text string, purpose Purpose) (AdmissionView, error) {
	if text == "" {
		return AdmissionView{}, cli.WrongUsage("the peer name must not be empty", "")
	}

	text = naming.FoldName(text)
	known, list, err := c.candidates(ctx, text, purpose)
	if err != nil {
		return AdmissionView{}, err
	}

	if cli.CheckID(text) == nil {
		if i := slices.IndexFunc(known, func(m AdmissionView) bool { return m.ID == text }); i >= 0 {
			return known[i], nil
		}
		return AdmissionView{ID: text, Name: text}, nil
	}

	found := naming.Match(known, AdmissionView.forNaming, text, purpose.rule())
	switch {
	case len(found) > 1:
		return AdmissionView{}, ambiguousMember(found, text)
	case len(found) == 0:
		return AdmissionView{}, noSuchMember(known, text, list)
	case !found[0].forNaming().Is(text):
		return AdmissionView{}, &cli.Failure{
			Why:  fmt.Errorf("no peer is named %q now; %s had that name and is now named %s", text, found[0].ID, found[0].Name),
			Hint: "if you mean that one, pass its node ID", Code: cli.ExitNobody,
		}
	case list.Gap != "" && (purpose == ToGrant || purpose == ToRemove):
		return AdmissionView{}, &cli.Failure{
			Why:  fmt.Errorf("cannot confirm that only one member matches %q: %s", text, list.Gap),
			Hint: fmt.Sprintf("try again, or use the full ID; the match so far is %s (%s)", found[0].ID, found[0].Name),
			Code: cli.ExitUnreachable,
		}
	}

	member := found[0]
	member.NameReused = len(naming.Match(known, AdmissionView.forNaming, text, naming.Strict)) > 1
	return member, nil
}

// forNaming returns what package naming needs to know of the member.
func (v AdmissionView) forNaming() naming.Member {
	m := naming.Member{ID: v.ID, Name: v.Name, Former: v.FormerNames, Roles: v.Roles}
	switch v.State {
	case StateRunning, StateAlive, StateLate:
		m.State = naming.Running
	case StateEvicted, "expired":
		m.State = naming.Removed
	}
	if v.LastSeen != nil {
		m.Seen = v.LastSeen.UnixMilli()
	}
	if v.Ends != nil { // only the membership of a standing token expires
		m.Issuer = v.Nominator
	}
	return m
}

// ambiguousMember returns the error for text that matches several members, and describes each of them.
func ambiguousMember(found []AdmissionView, text string) error {
	var described []string
	for _, m := range found {
		details := slices.DeleteFunc([]string{m.Name, m.State}, func(s string) bool { return s == "" })
		if m.Name != text && slices.Contains(m.FormerNames, text) {
			details = append(details, "formerly "+text)
		}
		described = append(described, fmt.Sprintf("%s (%s)", m.ID, strings.Join(details, ", ")))
	}
	slices.Sort(described)
	return &cli.Failure{
		Why:  fmt.Errorf("%q matches %d peers: %s", text, len(found), cli.ListFirst(described)),
		Hint: "specify the peer by its node ID, or evict a machine that was replaced; g2g peers --admitted shows who admitted each and when it was last seen",
		Code: cli.ExitUsage,
	}
}

// noSuchMember returns the error for text that matches no member, and says if one may exist nevertheless.
func noSuchMember(known []AdmissionView, text string, list AdmissionList) error {
	why := list.Gap
	if why == "" && len(list.Incomplete) > 0 {
		why = list.Incomplete[0]
	}
	if why != "" {
		return &cli.Failure{
			Why:  fmt.Errorf("no peer matches %q, but %s", text, why),
			Hint: "run g2g peers --admitted to list the known members, or specify the full node ID", Code: cli.ExitNobody,
		}
	}
	return NoSuchPeer(cli.Map(known, func(m AdmissionView) PeerView { return PeerView{Name: m.Name} }), text)
}

// candidates returns a superset of the members that text could mean, and the list of admissions that it got from the
// node. It adds the view and the revocation records, which name the members that this list may lack.
func (c *Client) candidates(ctx context.Context, text string, purpose Purpose) (known []AdmissionView, list AdmissionList, err error) {
	p, err := c.Snapshot(ctx)
	if err != nil {
		return nil, list, err
	}
	records, err := c.Revocations(ctx)
	if err != nil {
		return nil, list, err
	}

	peers := append([]PeerView{{ID: p.Self.ID, Name: p.Self.Name, State: StateAlive}}, p.Peers...)
	if purpose == ToConnect { // if either call fails, the search below reports why
		if _, resolveErr := Resolve(peers, text); resolveErr != nil || p.Self.PartialView {
			_, _ = c.find(ctx, &adminpb.FindRequest{Peer: text}) // concurrent commands share this search
		}
		list, _ = c.admissions(ctx, &adminpb.AdmissionsRequest{Peer: text, Local: true})
	}

	foundLocally := len(list.Members) > 0 || slices.ContainsFunc(peers, func(p PeerView) bool { return p.ID == text })
	if purpose == ToGrant || !foundLocally {
		list, err = c.Admissions(ctx, text)
	}
	switch {
	case ctx.Err() != nil:
		return nil, list, context.Cause(ctx)
	case err != nil && (p.Self.PartialView || purpose == ToGrant):
		// A complete view can make up for a failed search, but a partial one cannot, and granting access never relies on
		// it.
		list.Gap = cli.Reason(err)
	case p.Self.Status.Isolated && !p.Self.PartialView && purpose != ToGrant:
		// An isolated node can ask no one, so its complete view has to do.
		list.Gap = ""
	}

	listed := map[string]bool{}
	add := func(m AdmissionView) {
		m.Name = cmp.Or(m.Name, m.ID)
		if m.ID != "" && !listed[m.ID] {
			known = append(known, m)
			listed[m.ID] = true
		}
	}

	// The first entry for an ID wins, so admissions override the view, which overrides revocation records.
	for _, m := range list.Members {
		add(m)
	}
	for _, peer := range peers {
		add(AdmissionView{ID: peer.ID, Name: peer.Name, State: peer.State})
	}
	for _, r := range records {
		m := AdmissionView{ID: r.ID, Name: r.Name}
		if r.Evicts() {
			m.State = StateEvicted
		}
		add(m)
	}
	return known, list, nil
}

// Labeler returns a function that returns a member's name, or its short ID if the name is unknown or
// another member has it too. For an ID outside the view, it asks the network, at most once.
func (c *Client) Labeler(ctx context.Context) func(id string) string {
	p, _ := c.Snapshot(ctx) // after an error, labels fall back on short IDs
	names := p.names()
	asked := false
	return func(id string) string {
		if names[id] == "" && !asked {
			asked = true
			ctx, cancel := context.WithTimeout(ctx, reportTime)
			defer cancel()
			list, _ := c.Admissions(ctx, "")
			for _, m := range list.Members {
				names[m.ID] = cmp.Or(names[m.ID], m.Name)
			}
		}
		for other, name := range names {
			if name == names[id] && other != id {
				return cli.ShortID(id)
			}
		}
		return cmp.Or(names[id], cli.ShortID(id))
	}
}

// names returns the names of this node and its peers by ID.
func (p Snapshot) names() map[string]string {
	names := map[string]string{p.Self.ID: p.Self.Name}
	for _, peer := range p.Peers {
		names[peer.ID] = peer.Name
	}
	return names
}

// CheckNameFree returns an error if another member has or had the name that this node is about to take. The name would
// then be ambiguous, even after this node has changed it again. Without an answer from the node, it returns nil.
func (c *Client) CheckNameFree(ctx context.Context, name string) error {
	p, _ := c.Snapshot(ctx)
	if p.Self.Network == "" || p.Self.Name == name {
		return nil
	}

	known, _, _ := c.candidates(ctx, name, ToConnect)
	others := cli.Matching(known, func(m AdmissionView) bool { return m.ID != p.Self.ID && m.forNaming().State != naming.Removed })
	if found := naming.Match(others, AdmissionView.forNaming, name, naming.Connect); len(found) > 0 {
		return cli.WrongUsage(fmt.Sprintf("the member %s has or had the name %s; nothing was changed", found[0].ID, name),
			"choose another name, or first evict that member if this one replaces it")
	}
	return nil
}

// Peer states, and the flag that can accompany them.
const (
	StateAlive   = "alive"
	StateLate    = "late"
	StateDead    = "dead"
	StateLeft    = "left"
	StateEvicted = "evicted"
	Unreachable  = "unreachable"
)

// States lists the states that a peer can be in.
var States = []string{StateAlive, StateLate, StateDead, StateLeft, StateEvicted}

// Modes of a member.
const (
	ModeServer = "server"
	ModeClient = "client"
)

// Resolve returns the one peer that text refers to, for a command that only shows that peer's state. A running peer
// hides its namesakes, so a command that connects or changes access needs [Client.Member].
func Resolve(peers []PeerView, text string) (PeerView, error) {
	if text == "" {
		return PeerView{}, cli.WrongUsage("the peer name must not be empty", "")
	}
	found := naming.Match(peers, PeerView.forNaming, naming.FoldName(text), naming.Describe)
	switch len(found) {
	case 0:
		return PeerView{}, NoSuchPeer(peers, text)
	case 1:
		return found[0], nil
	}
	return PeerView{}, ambiguous(found, text)
}

// IsSelf reports whether text is the node's own name or full ID.
func (p Snapshot) IsSelf(text string) bool {
	return naming.FoldName(text) == p.Self.Name || text == p.Self.ID
}

// forNaming returns what [naming.Describe] needs to know of the peer.
func (p PeerView) forNaming() naming.Member {
	m := naming.Member{ID: p.ID, Name: p.Name, Seen: -p.AgeMS}
	if !p.gone() {
		m.State = naming.Running
	}
	return m
}

// gone reports whether the peer has died, left or been evicted.
func (p PeerView) gone() bool {
	return p.State == StateDead || p.State == StateLeft || p.State == StateEvicted
}

// beginsWith reports whether text is a prefix of id that goes beyond "g2gn1_", which all node IDs share.
func beginsWith(id, text string) bool {
	parsed, err := pki.ParseID(id)
	return err == nil && parsed.HasPrefix(text)
}

// NoSuchPeer returns the error for text that matches no peer, with suggestions.
func NoSuchPeer(peers []PeerView, text string) error {
	names := cli.Map(peers, func(p PeerView) string { return p.Name })
	hint := "run g2g peers --all to list the members"
	if near := cli.Nearest(text, names); len(near) > 0 {
		hint = cli.DidYouMean(near)
	}
	return &cli.Failure{Why: fmt.Errorf("no peer matches %q", text), Hint: hint, Code: cli.ExitNobody}
}

// ambiguous returns the error for text that matches several peers.
func ambiguous(found []PeerView, text string) error {
	ids := cli.Map(found, func(p PeerView) string { return cli.Named(p.ID, p.Name) })
	slices.Sort(ids)
	return &cli.Failure{
		Why:  fmt.Errorf("%q matches %d peers: %s", text, len(found), cli.ListFirst(ids)),
		Hint: "specify the peer by its node ID or a unique prefix of the ID", Code: cli.ExitUsage,
	}
}

// InState counts the server-mode peers in a state, or those flagged unreachable.
func InState(peers []PeerView, state string) int { return len(peersIn(peers, state)) }

// peersIn returns the server-mode peers in a state, or those flagged unreachable.
func peersIn(peers []PeerView, state string) []PeerView {
	return cli.Matching(peers, func(p PeerView) bool {
		return p.Mode != ModeClient && p.hasState(state)
	})
}

// hasState reports whether p is in a state. It also accepts Unreachable, which is a flag beside the state.
func (p PeerView) hasState(state string) bool {
	return p.State == state || (state == Unreachable && p.Unreachable)
}
