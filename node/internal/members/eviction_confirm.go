package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/pki"
)

const (
	confirmPatience = 5 * time.Second        // for any server to confirm a removal
	confirmSpacing  = 200 * time.Millisecond // before another server is asked, or the same one again
)

// A removal holds the records with which one request takes access away. The zero value needs no confirmation.
type removal struct {
	revocations []pki.Revocation
	grants      []pki.Grant
}

// removalOf returns the removal that consists of a request's records, of which the last revocation record is
// about the target. The result is zero if no other server needs to hold them.
func (e *Evictor) removalOf(network *access.Network, req access.Request, revocations []pki.Revocation, grants []pki.Grant) removal {
	if req.Vouch || len(revocations) == 0 {
		return removal{}
	}
	target := revocations[len(revocations)-1]
	if !target.Out || network.ConcernsOnlyIssuer(target, e.Self.Identity.Key()) {
		return removal{}
	}
	return removal{revocations: revocations, grants: grants}
}

// removalOfRoles is like removalOf for the grants of a change of roles. Network must not have them yet.
func removalOfRoles(network *access.Network, grants []pki.Grant) removal {
	if network.OnlyAdds(grants) {
		return removal{}
	}
	return removal{grants: grants}
}

// confirm waits until another server has saved a removal that this node has applied, because the only copy would be lost
// with this node. It returns nil at once if no other server remains, and ErrUnreachable if none confirms in time.
func (e *Evictor) confirm(ctx context.Context, r removal, found lookup.Admissions) error {
	if len(r.revocations)+len(r.grants) == 0 {
		return nil
	}
	servers, err := e.otherServers(ctx, found)
	if err != nil {
		return fmt.Errorf("the change applies on this node, but no other server has confirmed it: %w", err)
	}

	// Finding out who is forgotten can take a lookup, which is needless if a server confirms.
	if !slices.ContainsFunc(servers, func(s server) bool { return s.answers }) {
		servers = e.withoutForgotten(ctx, servers)
	}
	if len(servers) == 0 || e.anyConfirms(ctx, servers, r) {
		return nil
	}

	// A listing can still show a server for a second after it has been forgotten.
	remaining := e.withoutForgotten(ctx, servers)
	if len(remaining) == 0 {
		return nil
	}
	err = fmt.Errorf("the change applies on this node, but would be lost with it, because no other server has confirmed it; "+
		"repeat it when one of these works again, or run g2g forget for those that will not return: %s",
		nameServers(remaining))
	return core.Also(err, errors.Join(core.ErrUnreachable, ctx.Err()))
}

// preference orders the servers to ask for a confirmation; lower is better. A permanent server comes before a connected
// one, because retirements wait for it while it is absent.
func preference(s server) int {
	switch {
	case !s.answers: // it may have just returned
		return 3
	case !s.permanent():
		return 2
	case !s.active:
		return 1
	}
	return 0
}

// anyConfirms asks one more server every confirmSpacing, and reports whether one has confirmed within confirmPatience.
func (e *Evictor) anyConfirms(ctx context.Context, servers []server, r removal) bool {
	confirmed := errors.New("confirmed")
	ctx, finish := context.WithCancelCause(ctx)
	defer finish(nil)
	ctx, cancel := context.WithTimeout(ctx, confirmPatience)
	defer cancel()

	var asking sync.WaitGroup
	for _, s := range slices.SortedStableFunc(slices.Values(servers), func(a, b server) int { return cmp.Compare(preference(a), preference(b)) }) {
		asking.Go(func() {
			if e.awaitConfirmation(ctx, s, r) {
				finish(confirmed)
			}
		})
		if !base.Sleep(ctx, confirmSpacing) {
			break
		}
	}
	asking.Wait()
	return errors.Is(context.Cause(ctx), confirmed)
}

// awaitConfirmation asks one server until it has saved the removal, and reports false if ctx ends first.
func (e *Evictor) awaitConfirmation(ctx context.Context, s server, r removal) bool {
	for {
		// The records are read each time, because a concurrent request may replace them.
		var stored gossip.Records
		if e.Loop.Do(ctx, func(_ time.Time, m *gossip.Machine) { stored = m.Stored(r.revocations, r.grants) }) != nil {
			return false
		}

		err := e.deliver(ctx, s, stored)
		// With the founder key, a node can evict itself. A server that holds that record refuses to say more.
		_, rejected := transport.Rejected(err)
		holdsOwnEviction := rejected && e.evictsSelf(r)
		if err == nil || holdsOwnEviction {
			return true
		}
		if !base.Sleep(ctx, confirmSpacing) {
			return false
		}
	}
}

// evictsSelf reports whether a removal takes this node's own membership.
func (e *Evictor) evictsSelf(r removal) bool {
	_, err := pki.NewRevocations(r.revocations).Judge(e.Self.Member().Chain())
	return err != nil
}

var errNotHeld = errors.New("the server does not hold the records")

// deliver pushes records to a server, and returns nil if that has saved them all.
func (e *Evictor) deliver(ctx context.Context, s server, records gossip.Records) error {
	for _, kind := range gossip.RemovalKinds {
		if len(records.RemovalHashes(kind)) == 0 {
			continue
		}
		// Gossip brings the records too, but later if the server is not an active peer or the signer has signed many.
		if push, fits := records.RemovalPush(kind); fits {
			if _, err := e.ask(ctx, s, push); err != nil {
				return err
			}
		}
		if err := e.pullBack(ctx, s, kind, records); err != nil {
			return err
		}
	}
	return nil
}

// pullBack returns nil if a server returns all the records of one kind to pulls that do not list them.
func (e *Evictor) pullBack(ctx context.Context, s server, kind gossip.RecordKind, records gossip.Records) error {
	var req gossip.PullRequest
	if err := e.Loop.Do(ctx, func(_ time.Time, m *gossip.Machine) { req = m.PullOf(kind, records) }); err != nil {
		return err
	}
	req.Saved = true

	for pending := records.RemovalHashes(kind); len(pending) > 0; {
		batch, err := e.pull(ctx, s, req)
		if err != nil {
			return err
		}

		before := len(pending)
		for _, hash := range batch.RemovalHashes(kind) {
			if slices.Contains(pending, hash) {
				pending = slices.DeleteFunc(pending, func(other uint64) bool { return other == hash })
				req.Held = append(req.Held, hash)
			}
		}
		if len(pending) == before {
			return errNotHeld
		}
	}
	return nil
}
