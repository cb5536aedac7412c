package queries

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/base/lists"
	"github.com/g2g-net/g2g/node/internal/core/membership"
	"github.com/g2g-net/g2g/node/internal/core/nodeerr"
	"github.com/g2g-net/g2g/node/spelling"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/pki"
)

// maxNamed limits how many peers an error names.
const maxNamed = 8

// A Peer is a member that a name or ID can resolve to.
type Peer struct {
	ID        pki.ID
	Name      string
	Mode      pki.Mode
	State     view.State
	Addresses []string
	Age       time.Duration // of its latest heartbeat
}

// Resolve returns the member with the given name, ID or ID prefix. In a network larger than the
// view, it checks that the member responds and otherwise looks for another match.
func (q *Queries) Resolve(ctx context.Context, text string) (Peer, error) {
	text = spelling.FoldName(text)
	p, err := q.find(ctx, text)
	inView := err == nil || errors.Is(err, nodeerr.ErrAmbiguous)
	failed := !inView && !errors.Is(err, nodeerr.ErrNoPeer)
	if text == "" || failed {
		return p, err
	}
	liveClient := p.Mode == pki.Client && !p.State.Fallen()
	if p.ID == q.Self.ID() || liveClient {
		return p, err
	}
	found, lookupErr := q.lookUp(ctx, wire.Lookup{Peer: text}, inView)
	switch {
	case len(found) == 0 && !inView && lookupErr != nil:
		return Peer{}, lookupErr
	case len(found) == 0 && inView:
		return p, err
	}
	return q.find(ctx, text)
}

// ResolveServer is like Resolve, but fails for a peer that cannot be called.
func (q *Queries) ResolveServer(ctx context.Context, text string) (Peer, error) {
	p, err := q.Resolve(ctx, text)
	if err == nil && p.ID != q.Self.ID() && p.Mode != pki.Server {
		err = fmt.Errorf("%w: %s-mode members do not accept connections", nodeerr.ErrNoPort, p.Mode)
	}
	return p, err
}

// ResolveOrSelf is like ResolveServer, but returns only the ID. If this node and a live peer share the name, the
// name is ambiguous, whereas ResolveServer would choose the peer.
func (q *Queries) ResolveOrSelf(ctx context.Context, text string) (pki.ID, error) {
	text = spelling.FoldName(text)
	if text == q.Settings().Name && !q.Life.Settled.Reached() { // a peer with the same name may not be known yet
		limited, cancel := context.WithTimeout(ctx, lookupPatience)
		defer cancel()
		_ = q.Self.Await(limited, membership.PeerPoll, func(now time.Time, m *gossip.Machine) bool { return m.Snapshot(now).Converged })
	}
	p, err := q.ResolveServer(ctx, text)
	if self := (Peer{ID: q.Self.ID(), Name: q.Settings().Name}); text == self.Name && !p.ID.IsZero() && p.ID != self.ID {
		p, err = pick([]Peer{p, self}, text)
	}
	return p.ID, err
}

// find returns the peer in the view, or the node itself, that has the given name, ID or ID prefix.
func (q *Queries) find(ctx context.Context, text string) (Peer, error) {
	if _, err := q.Self.Require(); err != nil {
		return Peer{}, fmt.Errorf("peers: %w", err)
	}
	s, err := q.Self.Snapshot(ctx)
	if err != nil {
		return Peer{}, fmt.Errorf("peers: %w", err)
	}
	peers := make([]Peer, len(s.Peers))
	for i, p := range s.Peers {
		peers[i] = Peer{ID: p.ID, Name: p.Name, Mode: p.Mode, State: p.State, Addresses: slices.Clone(p.Addresses), Age: p.Age}
	}
	p, err := pick(peers, text)
	self, selfErr := pick([]Peer{{ID: q.Self.ID(), Name: q.Settings().Name}}, text)
	if errors.Is(err, nodeerr.ErrNoPeer) && selfErr == nil {
		return self, nil
	}
	return p, err
}

// pick returns the one peer that text names. It tries text as a full ID, then as a name, then as an ID prefix.
// Peers choose their own names, so a name that two live peers share is ambiguous.
func pick(peers []Peer, text string) (Peer, error) {
	for _, found := range [][]Peer{
		lists.Filter(peers, func(p Peer) bool { return p.ID.String() == text }),
		holders(lists.Filter(peers, func(p Peer) bool { return p.Name == text })),
		lists.Filter(peers, func(p Peer) bool { return p.ID.HasPrefix(text) }),
	} {
		switch len(found) {
		case 0:
		case 1:
			return found[0], nil
		default:
			return Peer{}, fmt.Errorf("%w: %s", nodeerr.ErrAmbiguous, list(found))
		}
	}
	return Peer{}, nodeerr.ErrNoPeer
}

// holders narrows the peers that share a name to the live ones, or else to the one that made
// progress last, because a replacement node often has the name of its predecessor.
func holders(named []Peer) []Peer {
	if living := lists.Filter(named, func(p Peer) bool { return !p.State.Fallen() }); len(living) > 0 || len(named) == 0 {
		return living
	}
	return []Peer{slices.MinFunc(named, func(a, b Peer) int { return cmp.Compare(a.Age, b.Age) })}
}

// list formats peers for an error. It names at most maxNamed of them, and counts the rest.
func list(peers []Peer) string {
	texts := lists.Map(peers, func(p Peer) string { return fmt.Sprintf("%s (%s)", p.ID, p.Name) })
	slices.Sort(texts)
	return lists.JoinFirst(texts, maxNamed)
}
