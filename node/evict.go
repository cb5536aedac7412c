package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/tokens"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/pki"
)

// Evict revokes the membership of a node and of every node that joined through it. [Node.Vouch]
// undoes an eviction.
//
// A node can evict only its own descendants, which are the nodes that joined with a token issued by
// it or by another of its descendants. For any other member, Evict returns an error that wraps
// [gossip.ErrNotAbove]. If no member knows the ID, Evict records the eviction and returns nil, but
// the eviction takes effect only if the ID belongs to a descendant.
func (n *Node) Evict(ctx context.Context, id pki.ID, reason string) error {
	_, err := doors{n}.Rule(ctx, admin.RuleRequest{RuleRequest: gossip.RuleRequest{Peer: id, Reason: reason}})
	return err
}

// Vouch reinstates an evicted member. Call it on the node that evicted the member, or on one of
// that node's ancestors (the nodes that come before it in its admission chain).
func (n *Node) Vouch(ctx context.Context, id pki.ID) error {
	_, err := doors{n}.Rule(ctx, admin.RuleRequest{RuleRequest: gossip.RuleRequest{Peer: id, Vouch: true}})
	return err
}

// Rule evicts a member or a token, or vouches for a member. What it decides is on disk before any peer hears of it.
func (n doors) Rule(ctx context.Context, req admin.RuleRequest) (out admin.Ruled, err error) {
	m, err := n.membership()
	if err != nil {
		return out, fmt.Errorf("change membership: %w", err)
	}
	out.Network = m.genesis.Network()
	if len(req.Sealed) == 0 {
		if req.RuleRequest, err = n.withOthers(ctx, req.RuleRequest); err != nil {
			return out, err
		}
	}
	var verdict error
	err = n.do(ctx, func(now time.Time, machine *gossip.Machine) {
		switch {
		case len(req.Sealed) > 0:
			verdict = n.durably(func() error { return ruleSealed(now, machine, req.Sealed) })
			out.Old = machine.OldPeers()
		case req.Founder:
			if out.Ruled, verdict = machine.Plan(now, req.RuleRequest); verdict == nil && out.Needed {
				out.Payload = out.Ruling.Payload()
			}
		default:
			verdict = n.durably(func() (err error) { out.Ruled, err = n.rule(now, machine, req.RuleRequest); return err })
		}
	})
	return out, firstOf(err, verdict)
}

// withOthers adds the members beyond the view that a request concerns: its target, whose admission
// chain decides who may evict it, or the members that are to be kept. It fails if it cannot list all
// of the latter, because the others would lose their membership.
func (n *Node) withOthers(ctx context.Context, req gossip.RuleRequest) (gossip.RuleRequest, error) {
	var l *wire.Lookup
	err := n.do(ctx, func(now time.Time, m *gossip.Machine) {
		switch {
		case req.KeepOthers:
			if plan, err := m.Plan(now, req); err == nil { // otherwise, the caller reports the same error
				l = &wire.Lookup{Ancestor: req.Peer, Token: plan.Ruling.Token, Signed: true}
			}
		case !req.Peer.IsZero() && req.Peer != n.ID() && m.Held(req.Peer) == nil:
			l = &wire.Lookup{Peer: req.Peer.String(), Signed: true}
		}
	})
	if err != nil || l == nil {
		return req, err
	}
	listing, err := n.listWithinHalf(ctx, *l)
	for _, r := range listing.Records {
		req.Others = append(req.Others, r.Contact)
	}
	if !req.KeepOthers || listing.Exhaustive { // a plain eviction must not depend on the network
		return req, nil
	}
	if err == nil {
		err = also{errors.New(listing.Gap()), ErrUnreachable}
	}
	return req, fmt.Errorf("cannot list the members to keep: %w; try again later, or evict them too", err)
}

// listWithinHalf is like list, but leaves half of the context's time to the caller.
func (n *Node) listWithinHalf(ctx context.Context, l wire.Lookup) (lookup.Listing, error) {
	if deadline, ok := ctx.Deadline(); ok {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Until(deadline)/2)
		defer cancel()
	}
	return n.list(ctx, l)
}

func ruleSealed(now time.Time, machine *gossip.Machine, b []byte) error {
	sealed, err := pki.ParseEnvelope(b)
	if err == nil {
		_, err = machine.Rule(now, sealed)
	}
	if err != nil {
		return fmt.Errorf("apply revocation record: %w: %w", ErrInvalid, err)
	}
	return nil
}

// rule seals what a request needs: to vouch for a member may take a ruling on each link above it.
func (n *Node) rule(now time.Time, machine *gossip.Machine, req gossip.RuleRequest) (out gossip.Ruled, err error) {
	for range pki.MaxDepth {
		next, err := machine.Plan(now, req)
		if err != nil || !next.Needed {
			next.Ruling = out.Ruling
			return next, err
		}
		out = next
		sealed, err := out.Ruling.Seal(n.identity, n.member.Load().genesis.Network())
		if err == nil {
			_, err = machine.Rule(now, sealed)
		}
		if err != nil || !out.Again {
			return out, err
		}
	}
	return out, errors.New("vouch: too many revocation records apply to this member")
}

// revokeStanding lets no new member in by a standing token; those known here stay.
func (n *Node) revokeStanding(ctx context.Context, id string) (pki.Nomination, error) {
	out, err := doors{n}.Rule(ctx, admin.RuleRequest{RuleRequest: gossip.RuleRequest{Token: id, KeepOthers: true, Standing: true}})
	if err != nil {
		return pki.Nomination{}, err
	}
	r := out.Ruling
	return pki.Nomination{Nominator: r.Sealer, Mode: r.Mode, NotAfter: r.Joins, Label: r.Name, RevokedAt: time.Now().Unix()}, nil
}

// revoke takes a token of this node back that a nomination stands behind.
func (n *Node) revoke(ctx context.Context, id string) (nomination pki.Nomination, err error) {
	var verdict error
	err = n.do(ctx, func(now time.Time, m *gossip.Machine) {
		verdict = n.durably(func() (err error) { nomination, err = m.Revoke(now, id); return err })
	})
	return nomination, firstOf(err, verdict)
}

// Revoke revokes a token that this node issued, so that no more nodes can join with it. The id
// argument is the token ID or a unique prefix of it. Revoke returns the token's updated record, or
// [ErrNoToken] unless exactly one token matches. For a standing token, the record's TokenKey is
// zero. Revoke keeps the members that joined with a standing token, and returns [ErrUnreachable] if
// it cannot list them all.
func (n *Node) Revoke(ctx context.Context, id string) (pki.Nomination, error) {
	if _, err := n.membership(); err != nil {
		return pki.Nomination{}, fmt.Errorf("revoke: %w", err)
	}
	nomination, err := n.revoke(ctx, id)
	if errors.Is(err, tokens.ErrNoToken) {
		if standing, err := n.revokeStanding(ctx, id); !errors.Is(err, tokens.ErrNoToken) {
			return standing, err
		}
	}
	if err != nil {
		return pki.Nomination{}, err
	}
	return nomination, nil
}
