package api

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/spelling"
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

// Resolve returns the one peer that text refers to. It tries a full ID, a name, then an ID prefix.
// A replaced node returns under its old name, so a name refers to the live peer that has it.
func Resolve(peers []PeerView, text string) (PeerView, error) {
	if text == "" {
		return PeerView{}, cli.WrongUsage("the peer name must not be empty", "")
	}
	found := Matching(peers, func(p PeerView) bool { return p.ID == text })
	if len(found) == 0 {
		name := spelling.FoldName(text)
		found = currentNameHolders(Matching(peers, func(p PeerView) bool { return p.Name == name }))
	}
	if len(found) == 0 {
		found = Matching(peers, func(p PeerView) bool { return beginsWith(p.ID, text) })
	}
	switch len(found) {
	case 0:
		return PeerView{}, NoSuchPeer(peers, text)
	case 1:
		return found[0], nil
	}
	return PeerView{}, ambiguous(found, text)
}

// IsSelf reports whether text is the node's own name or full ID.
func (p Picture) IsSelf(text string) bool {
	return spelling.FoldName(text) == p.Self.Name || text == p.Self.ID
}

// currentNameHolders narrows peers with the same name to the live ones or, if there are none, to the one that was heard
// from last.
func currentNameHolders(named []PeerView) []PeerView {
	if living := Matching(named, func(p PeerView) bool { return !p.gone() }); len(living) > 0 || len(named) == 0 {
		return living
	}
	return []PeerView{slices.MinFunc(named, func(a, b PeerView) int { return cmp.Compare(a.AgeMS, b.AgeMS) })}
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

// Matching returns the elements of list for which keep is true.
func Matching[T any](list []T, keep func(T) bool) []T {
	var found []T
	for _, element := range list {
		if keep(element) {
			found = append(found, element)
		}
	}
	return found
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
	return Matching(peers, func(p PeerView) bool {
		return p.Mode != ModeClient && p.hasState(state)
	})
}

// hasState reports whether p is in a state. It also accepts Unreachable, which is a flag beside the state.
func (p PeerView) hasState(state string) bool {
	return p.State == state || (state == Unreachable && p.Unreachable)
}
