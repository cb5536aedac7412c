package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/admissions"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/internal/overlay"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/pki"
)

const (
	// lookupPatience is how long a lookup on a node that has just started waits for a first peer.
	lookupPatience = 2 * time.Second

	// relocateTime limits the lookup of a dialed peer that is no longer at its last known address.
	relocateTime = 10 * time.Second
)

// openQueries creates the query engine and the lookups that use it.
func (n *Node) openQueries() error {
	random, err := newRand(n.opt.Random)
	if err != nil {
		return err
	}
	n.peers = overlay.NewCache(n.doWhenFree)
	directory := lookup.NewDirectory(n.peers, func(e pki.Envelope) (*view.Contact, error) {
		return n.member.Load().gate.Contact(time.Now(), wire.Envelope(e))
	}, func(body []byte, known admissions.Record) (wire.Admission, error) {
		return n.member.Load().gate.Admission(body, known)
	})
	n.senders = newQuerySenders(n)
	n.queries = fanout.New(fanout.Config{
		ID: n.ID(), Carrier: asker{n}, Random: random, IDs: n.opt.Random, Log: n.opt.Log, Tagged: n, Directory: directory,
		Authenticator: n.senders,
	})
	n.finder = lookup.NewFinder(directory, n.queries, n.doWhenFree)
	return nil
}

// doWhenFree is like do, but waits if the inbox is full. It also publishes a pending query order,
// so that a peer that f sees is in the order too.
func (n *Node) doWhenFree(ctx context.Context, f func(now time.Time, m *gossip.Machine)) error {
	j := &job{done: make(chan struct{}), run: func(now time.Time, m *gossip.Machine) {
		if n.order.changed {
			n.publishOrder(now)
		}
		f(now, m)
	}}
	select {
	case n.inbox <- j:
		return n.await(ctx, j)
	case <-ctx.Done():
		return ctx.Err()
	case <-n.life.stopped:
		return ErrStopped
	}
}

// lookUp returns members that match l and respond, and pins them in the view. It returns nothing if
// the view already holds the whole network. Listed says whether the view has a match.
func (n *Node) lookUp(ctx context.Context, l wire.Lookup, listed bool) ([]*view.Contact, error) {
	patience := lookupPatience
	if listed {
		patience = 0
	}
	s, err := n.awaitPeer(ctx, patience)
	if err != nil || s.Whole && (listed || n.life.isSettled()) || s.Evicted != "" {
		return nil, err
	}
	found, err := n.finder.Find(ctx, l)
	switch {
	case errors.Is(err, lookup.ErrNotFound), errors.Is(err, lookup.ErrInconclusive) && s.Whole:
		return nil, nil
	case errors.Is(err, lookup.ErrInconclusive):
		return nil, fmt.Errorf("%w found, but %w", ErrNoPeer, err)
	case errors.Is(err, lookup.ErrUnresponsive):
		return nil, also{err, ErrUnreachable}
	case errors.Is(err, lookup.ErrBusy):
		return nil, also{err, ErrBusy}
	}
	return found, err
}

// resolve returns the member with the given name, ID or ID prefix. In a network larger than the
// view, it checks that the member responds and otherwise looks for another match.
func (n *Node) resolve(ctx context.Context, text string) (Peer, error) {
	p, err := n.find(ctx, text)
	listed := err == nil || errors.Is(err, ErrAmbiguous)
	if text == "" || !listed && !errors.Is(err, ErrNoPeer) || p.ID == n.ID() || p.Mode == pki.Client && !p.gone() {
		return p, err
	}
	found, lookupErr := n.lookUp(ctx, wire.Lookup{Peer: text}, listed)
	switch {
	case len(found) == 0 && !listed && lookupErr != nil:
		return Peer{}, lookupErr
	case len(found) == 0 && listed:
		return p, err
	}
	return n.find(ctx, text)
}

// relocate looks up a dialed peer in the background, in case it has moved.
func (n *Node) relocate(peer string) {
	select {
	case n.relocating <- struct{}{}:
	default:
		return // the caller asks again while it has no connection
	}
	go func() {
		defer func() { <-n.relocating }()
		ctx, cancel := context.WithTimeout(context.Background(), relocateTime)
		defer cancel()
		defer n.life.whenStopped(cancel)()
		_, _ = n.lookUp(ctx, wire.Lookup{Peer: peer}, true)
	}()
}

// Find looks up a peer or a service and adds what it finds to the view. It is not an error if there
// is no match, but it is one if a match cannot be ruled out.
func (n doors) Find(ctx context.Context, peer string, service pki.Selector) error {
	if peer == "" {
		l := wire.Lookup{Service: service.Service, Tags: pki.TagList(service.Tags)}
		_, err := n.lookUp(ctx, l, len(n.Serving(service.String())) > 0)
		return err
	}
	_, err := n.resolve(ctx, peer)
	if errors.Is(err, ErrAmbiguous) || errors.Is(err, ErrNoPeer) && !errors.Is(err, lookup.ErrInconclusive) {
		return nil
	}
	return err
}

// A PeerList is the result of [Node.AllPeers].
type PeerList struct {
	Peers    []Peer          // sorted by name, then by ID
	Coverage fanout.Coverage // whether every server-mode member answered
	Missed   []fanout.Member // the members that did not
}

// AllPeers lists the other members of the whole network that have all of the given tags. Unlike
// [Node.Peers], it is not limited to this node's view: it queries every member, so it is expensive
// in a large network. The list includes client-mode members, and members that recently died or
// left. The entries are not signed, and have no Latency or Distance.
//
// If some members do not answer, the list may be incomplete although the error is nil; check its
// Coverage. AllPeers returns the same errors as [Node.Query].
func (n *Node) AllPeers(ctx context.Context, tags map[string]string) (PeerList, error) {
	listing, err := n.list(ctx, wire.Lookup{Tags: pki.TagList(tags)})
	if err := firstOf(err, ctx.Err()); err != nil {
		return PeerList{}, err
	}
	list := PeerList{Coverage: listing.Coverage, Missed: listing.Missed}
	for _, r := range listing.Records {
		list.Peers = append(list.Peers, Peer{
			ID: r.ID, Name: r.Name, Mode: r.Mode, State: r.State.String(), Addresses: slices.Clone(r.Addresses),
			Age: r.Age, Tags: pki.TagMap(r.Tags),
		})
	}
	return list, nil
}

// Members lists the members of the whole network that match a name or ID, if one is given, and the
// tags. Matches for a name or ID are signed, so that no relay can direct an eviction at another node.
func (n doors) Members(ctx context.Context, peer string, tags map[string]string) (admin.Members, error) {
	listing, err := n.list(ctx, wire.Lookup{Peer: peer, Tags: pki.TagList(tags), Signed: peer != ""})
	return admin.Members(listing), err
}

func (n *Node) list(ctx context.Context, l wire.Lookup) (listing lookup.Listing, err error) {
	err = n.asMember(ctx, lookupPatience, func(ctx context.Context) (int, []fanout.Member, error) {
		listing, err = n.finder.List(ctx, l)
		return listing.Reached, listing.Missed, err
	})
	if err != nil {
		return lookup.Listing{}, fmt.Errorf("list members: %w", err)
	}
	return listing, nil
}
