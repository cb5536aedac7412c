package queries

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/naming"
	"github.com/g2g-net/g2g/pki"
)

const (
	// lookupPatience is how long a lookup on a node that has just started waits for a first peer.
	lookupPatience = 2 * time.Second

	// relocateTime limits the lookup of a dialed peer that is no longer at its last known address.
	relocateTime = 10 * time.Second

	// maxRelocating limits how many of those lookups run at once.
	maxRelocating = 4
)

// lookUp returns members that match l and respond, and pins them in the view. It returns nothing if the view
// already holds the whole network, or if this node is evicted. inView says whether the view has a match.
func (q *Queries) lookUp(ctx context.Context, l wire.Lookup, inView bool) ([]*view.MemberRecord, error) {
	patience := lookupPatience
	if inView {
		patience = 0
	}
	snapshot, err := q.awaitPeer(ctx, patience)
	if err != nil {
		return nil, err
	}

	viewSuffices := snapshot.Whole && (inView || q.Life.Settled.Reached())
	if viewSuffices || snapshot.Evicted != "" {
		return nil, nil
	}

	found, err := q.finder.Find(ctx, l)
	switch {
	case errors.Is(err, lookup.ErrNotFound), errors.Is(err, lookup.ErrInconclusive) && snapshot.Whole:
		return nil, nil
	case errors.Is(err, lookup.ErrInconclusive):
		return nil, fmt.Errorf("%w found, but %w", core.ErrNoPeer, err)
	case errors.Is(err, lookup.ErrUnresponsive):
		return nil, core.Also(err, core.ErrUnreachable)
	case errors.Is(err, lookup.ErrBusy):
		return nil, core.Also(err, core.ErrBusy)
	}
	return found, err
}

// Relocate looks up a dialed peer in the background, in case it has moved.
func (q *Queries) Relocate(peer string) {
	select {
	case q.relocating <- struct{}{}:
	default:
		return // the caller asks again while it has no connection
	}
	go func() {
		defer func() { <-q.relocating }()
		ctx, cancel := context.WithTimeout(q.Life.Context(), relocateTime)
		defer cancel()
		_, _ = q.lookUp(ctx, wire.Lookup{Peer: peer}, true)
	}()
}

// AddressesOf returns the latest known addresses of a dialed peer to which there is no connection.
// In a network larger than the view, it also starts a lookup unless the peer is known to respond.
func (q *Queries) AddressesOf(ctx context.Context, id pki.ID) (addresses []string) {
	upToDate := true
	_ = q.Loop.Do(ctx, func(now time.Time, m *gossip.Machine) {
		addresses = m.Addresses(id)
		upToDate = m.Whole(now) || m.Responsive(now, id)
	})
	if !upToDate {
		q.Relocate(id.String())
	}
	return addresses
}

// Find looks up a peer or a service and adds what it finds to the view. It is not an error if there
// is no match, but it is one if a match cannot be ruled out.
func (q *Queries) Find(ctx context.Context, peer string, service pki.Selector) error {
	if peer == "" {
		l := wire.Lookup{Service: service.Service, Tags: pki.TagList(service.Tags)}
		_, err := q.lookUp(ctx, l, len(q.Self.Serving(service.String())) > 0)
		return err
	}
	_, err := q.resolve(ctx, naming.FoldName(peer))
	ruledOut := errors.Is(err, core.ErrNoPeer) && !errors.Is(err, lookup.ErrInconclusive)
	if errors.Is(err, core.ErrAmbiguous) || ruledOut {
		return nil
	}
	return err
}

// Maintain keeps members that match l in the view until ctx is done. It calls ready once it has
// found one or given up for now.
func (q *Queries) Maintain(ctx context.Context, l wire.Lookup, ready func()) {
	q.finder.Maintain(ctx, l, q.Self.OrderReplaced, ready)
}

// Widen makes Maintain keep more members that match l for a while. It does not block.
func (q *Queries) Widen(l wire.Lookup) { q.finder.Widen(l) }

// Replace searches for another member that matches l, and returns when the search has ended.
func (q *Queries) Replace(ctx context.Context, l wire.Lookup) { q.finder.Replace(ctx, l) }

// Partial reports whether Maintain has found the network to be larger than the view. It does not block.
func (q *Queries) Partial() bool { return q.finder.Partial() }

// List asks every member for the members that match l.
func (q *Queries) List(ctx context.Context, l wire.Lookup) (listing lookup.Listing, err error) {
	err = q.asMember(ctx, lookupPatience, func(ctx context.Context) (int, []fanout.Member, error) {
		listing, err = q.finder.List(ctx, l)
		return listing.Reached, listing.Missed, err
	})
	if err != nil {
		return lookup.Listing{}, fmt.Errorf("list members: %w", err)
	}
	return listing, nil
}

// Survey asks every member what is wrong with it.
func (q *Queries) Survey(ctx context.Context) (survey lookup.Survey, err error) {
	err = q.asMember(ctx, lookupPatience, func(ctx context.Context) (int, []fanout.Member, error) {
		survey, err = q.finder.Survey(ctx)
		return survey.Reached, survey.Missed, err
	})
	if err != nil {
		return lookup.Survey{}, fmt.Errorf("check members: %w", err)
	}
	return survey, nil
}

// Admissions collects admission records from the whole network, within half of the context's time.
// A failure is reported in the result's Gap, because the local records may be enough.
func (q *Queries) Admissions(ctx context.Context, peer string, subjects []uint64) lookup.Admissions {
	ctx, cancel := core.WithinHalf(ctx)
	defer cancel()
	return q.admissions(ctx, wire.Lookup{Peer: peer, Subjects: subjects})
}

// Census is like Admissions for all members; see [wire.Lookup.RivalsOf] for rivalsOf. A server also announces itself,
// because the members beyond its view would not hear of it otherwise.
func (q *Queries) Census(ctx context.Context, rivalsOf []pki.ID) lookup.Admissions {
	l := wire.Lookup{RivalsOf: rivalsOf}
	if own := q.Self.MemberRecord(); own.Mode == pki.Server {
		l.Sender = own.Envelope
	}
	return q.admissions(ctx, l)
}

// announced passes on the member record of a server that takes a census.
func (q *Queries) announced(c *view.MemberRecord) {
	q.finder.Expect(c)
	q.NoteMember(c.Chain)
}

func (q *Queries) admissions(ctx context.Context, l wire.Lookup) (found lookup.Admissions) {
	err := q.asMember(ctx, lookupPatience, func(ctx context.Context) (_ int, _ []fanout.Member, err error) {
		found, err = q.finder.Admissions(ctx, l)
		return found.Reached, found.Missed, err
	})
	if err != nil {
		found.Gap = err.Error()
	}
	return found
}
