package api

import (
	"fmt"
	"slices"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/naming"
	"github.com/g2g-net/g2g/pki"
)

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
