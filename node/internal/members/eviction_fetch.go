package members

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/pki"
)

const (
	fetchPatience = 5 * time.Second // for the removals of all servers
	fetchPoll     = 5 * time.Millisecond
	maxFetches    = 64 // at once
)

// fetchRemovals fetches the removals of every server that answers, if the request signs those of another member again.
// For a retirement, it returns the servers other than the target that may hold removals which this node still lacks.
func (e *Evictor) fetchRemovals(ctx context.Context, req RevocationRequest, found lookup.Admissions) (unheard []server, err error) {
	if !req.KeepOthers && !req.Vouch {
		return nil, nil
	}
	servers, err := e.otherServers(ctx, found)
	if err != nil {
		return nil, err
	}
	unheard = e.fetchFromAll(ctx, servers, found.RemovalHashes)

	isRetirement := req.KeepOthers && !req.Peer.IsZero()
	if !isRetirement || len(unheard) == 0 {
		return nil, nil
	}
	if complete, err := e.heardAllSigners(ctx, req, found, unheard); complete || err != nil {
		return nil, err
	}
	isTarget := func(s server) bool { return s.ID == req.Peer }
	return e.withoutForgotten(ctx, slices.DeleteFunc(unheard, isTarget)), nil
}

// heardAllSigners reports whether this node has fetched, from their own signers, all the removals that a retirement can
// override. If so, the unheard servers can hold no others. The target is not the only such signer, because the grants
// that a retirement signs take precedence over those of any lower signer.
func (e *Evictor) heardAllSigners(ctx context.Context, req RevocationRequest, found lookup.Admissions, unheard []server) (bool, error) {
	if req.Founder { // the key can have signed removals on any server
		return false, nil
	}
	network, err := e.network(ctx, found.Records)
	if err != nil {
		return false, err
	}
	signers := network.Overridden(e.Self.Identity.Key(), req.Peer)

	// An evicted target is not among the signers. Its records are void already, but Reinstate signs its grants again.
	isTarget := func(c pki.Chain) bool { return c.Subject().ID() == req.Peer }
	if req.Reinstate && !slices.ContainsFunc(signers, isTarget) {
		return false, nil
	}

	for _, signer := range signers {
		isSigner := func(s server) bool { return s.ID == signer.Subject().ID() }
		if !found.Intact[signer.Pin()] || slices.ContainsFunc(unheard, isSigner) {
			return false, nil
		}
	}
	return true, nil
}

// fetchFromAll fetches the removals of the servers that answer, and returns all the servers from which it has not.
// Hashes identifies the removals that servers reported in a lookup, which saves the calls to those that have no others.
func (e *Evictor) fetchFromAll(ctx context.Context, servers []server, hashes map[pki.ID]uint64) (unheard []server) {
	ctx, cancel := context.WithTimeout(ctx, fetchPatience)
	defer cancel()

	var own uint64
	if e.Loop.Do(ctx, func(_ time.Time, m *gossip.Machine) { own = m.RemovalsHash() }) != nil {
		return slices.Clone(servers)
	}

	fetched := make([]bool, len(servers))
	slots := make(chan struct{}, maxFetches)
	var fetching sync.WaitGroup
	for i, s := range servers {
		fetched[i] = hashes[s.ID] == own
		if fetched[i] || !s.answers {
			continue
		}
		slots <- struct{}{}
		fetching.Go(func() {
			fetched[i] = e.fetchFrom(ctx, s) == nil
			<-slots
		})
	}
	fetching.Wait()

	for i, s := range servers {
		if !fetched[i] {
			unheard = append(unheard, s)
		}
	}
	return unheard
}

// fetchFrom returns nil once this node has applied all the removals that a server holds.
func (e *Evictor) fetchFrom(ctx context.Context, s server) error {
	more, err := e.holdsMore(ctx, s)
	if err != nil || !more {
		return err
	}

	// Only the machine can apply them, because it keeps the records of a retirement together. It calls only its view.
	record, memberRecordErr := e.memberRecordOf(s)
	var since time.Time
	err = e.Loop.Do(ctx, func(now time.Time, m *gossip.Machine) {
		if memberRecordErr == nil && !m.Whole(now) {
			m.Pin(now, record)
		}
		m.FetchRemovals(now, s.ID)
		since = now
	})

	for done := false; err == nil && !done; {
		if !base.Sleep(ctx, fetchPoll) {
			return ctx.Err()
		}
		err = e.Loop.Do(ctx, func(_ time.Time, m *gossip.Machine) { done = m.FetchedRemovals(s.ID, since) })
	}
	return err
}

// holdsMore reports whether a server holds a revocation record or a grant that this node does not.
func (e *Evictor) holdsMore(ctx context.Context, s server) (bool, error) {
	for _, kind := range gossip.RemovalKinds {
		var req gossip.PullRequest
		if err := e.Loop.Do(ctx, func(_ time.Time, m *gossip.Machine) { req = m.PullOf(kind, gossip.Records{}) }); err != nil {
			return false, err
		}
		batch, err := e.pull(ctx, s, req)
		if err != nil || !batch.IsZero() {
			return true, err
		}
	}
	return false, nil
}

// checkUnheard returns an error if a retirement could undo a removal that only one of the unheard servers holds. With
// Force, it returns a warning instead.
func checkUnheard(req access.Request, plan access.Plan, unheard []server) (warnings []string, err error) {
	// The record may keep a standing token or an unknown member, which the plan does not list. If it keeps nothing, all
	// that the target could remove is evicted with it.
	if len(unheard) == 0 || len(plan.Revocations[len(plan.Revocations)-1].Kept) == 0 {
		return nil, nil
	}

	risk := fmt.Sprintf("retiring %s can undo removals that only these absent servers hold: %s", plan.Name, nameServers(unheard))
	if req.Force {
		return []string{risk + "; run g2g doctor when they return"}, nil
	}
	err = fmt.Errorf("%s; nothing was changed; start them, or run g2g forget for those that will not return", risk)
	return nil, core.Also(err, core.ErrUnreachable)
}
