package node

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/admissions"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/tokens"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// Evict revokes the membership of a node and of every node that joined through it, whether they
// are running or not. [Node.Vouch] undoes an eviction.
//
// A node can evict only its own descendants, which are the nodes that joined with a token issued by
// it or by another of its descendants. For any other ID, and for one that no member has a record
// of, Evict returns an error that wraps both [ErrRefused] and [gossip.ErrNotAbove].
//
// Evict, Vouch and [Node.Revoke] log the warnings that the commands print, for example if this node
// is isolated or its record of absent members may be incomplete.
func (n *Node) Evict(ctx context.Context, id pki.ID, reason string) error {
	_, err := n.rule(ctx, gossip.RuleRequest{Peer: id, Reason: reason})
	return err
}

// Vouch reinstates an evicted member. Call it on the node that evicted the member, or on one of
// that node's ancestors (the nodes that come before it in its admission chain). It does nothing if
// the member is not evicted. On a node without that authority, it returns [ErrRefused].
func (n *Node) Vouch(ctx context.Context, id pki.ID) error {
	_, err := n.rule(ctx, gossip.RuleRequest{Peer: id, Vouch: true})
	return err
}

// rule carries out a request for a caller that has no other way to receive its warnings.
func (n *Node) rule(ctx context.Context, req gossip.RuleRequest) (admin.Ruled, error) {
	out, err := doors{n}.Rule(ctx, admin.RuleRequest{RuleRequest: req})
	if errors.Is(err, gossip.ErrNotAbove) {
		return out, also{err, ErrRefused}
	}
	if err != nil {
		return out, err
	}
	for _, warning := range out.Warnings {
		n.log.Warn("membership change has a limitation", "target", out.Name, "detail", warning)
	}
	if len(out.Old) > 0 && !req.Vouch {
		n.log.Warn("older peers will ignore the eviction", "target", out.Name, "peers", out.Old)
	}
	return out, nil
}

// Rule implements [admin.Node]. The revocation records are on disk before any peer hears of them.
func (n doors) Rule(ctx context.Context, req admin.RuleRequest) (out admin.Ruled, err error) {
	m, err := n.membership()
	if err != nil {
		return out, fmt.Errorf("change membership: %w", err)
	}
	out.Network = m.genesis.Network()
	var found lookup.Admissions
	if len(req.Sealed) == 0 {
		if found, err = n.gather(ctx, req.RuleRequest); err != nil {
			return out, err
		}
	}
	rule := func(now time.Time, machine *gossip.Machine) (err error) {
		out.Old = machine.PeersWithout(view.FeatureRulings)
		if len(req.Sealed) > 0 {
			return applySigned(now, machine, req)
		}
		out.Plan, err = machine.Plan(now, req.RuleRequest, found.Records)
		switch {
		case err != nil:
			return err
		case req.KeepOthers && !req.Force && found.Gap != "":
			return errCannotKeep(found.Gap)
		case req.DryRun:
			return nil
		}
		return n.carryOut(now, machine, req, out.Plan, found)
	}
	var verdict error
	if req.DryRun && len(req.Sealed) == 0 {
		err = n.doWhenFree(ctx, func(now time.Time, machine *gossip.Machine) { verdict = rule(now, machine) })
	} else {
		err = n.durably(ctx, n.doWhenFree, rule)
	}
	if found.Gap != "" {
		out.Warnings = append(out.Warnings, "the list of affected members may be incomplete: "+found.Gap)
	}
	out.Warnings = append(out.Warnings, found.Incomplete...)
	return out, firstOf(err, verdict)
}

// carryOut records the admissions behind a plan, so that it can be undone while their members are
// absent. Unless the founder key is to sign, it then signs and applies the plan.
func (n *Node) carryOut(
	now time.Time, machine *gossip.Machine, req admin.RuleRequest, plan access.Plan, found lookup.Admissions,
) error {
	machine.RecordAdmissions(now, found.Records[:min(len(found.Records), admissions.Max/4)])
	if req.Founder {
		return nil
	}
	var signed []pki.Envelope
	for _, r := range plan.Rulings {
		e, err := r.Seal(n.identity, n.member.Load().genesis.Network())
		if err != nil {
			return err
		}
		signed = append(signed, e)
	}
	return machine.Rule(now, signed...)
}

// applySigned applies the records that the founder key has signed. It refuses an eviction that
// would give access, as it can if the client signed only some of the records that it needs.
func applySigned(now time.Time, machine *gossip.Machine, req admin.RuleRequest) (err error) {
	signed, records := make([]pki.Envelope, len(req.Sealed)), make([]pki.Ruling, len(req.Sealed))
	for i, b := range req.Sealed {
		if signed[i], err = pki.ParseEnvelope(b); err == nil {
			records[i], err = pki.ParseRuling(signed[i].Payload)
		}
		if err != nil {
			return fmt.Errorf("apply revocation record: %w: %w", ErrInvalid, err)
		}
		records[i].Sealer = signed[i].Key
	}
	if !req.Vouch && !req.Reinstate && records[len(records)-1].Out {
		if err := access.New(machine.Facts(now, nil)).CheckNoGain(records); err != nil {
			return err
		}
	}
	if err := machine.Rule(now, signed...); err != nil {
		return fmt.Errorf("apply revocation record: %w: %w", ErrInvalid, err)
	}
	return nil
}

// revokeStanding stops a standing token from admitting nodes, and keeps its members.
func (n *Node) revokeStanding(ctx context.Context, id string) (pki.Nomination, error) {
	out, err := n.rule(ctx, gossip.RuleRequest{Token: id, KeepOthers: true, Standing: true})
	if err != nil {
		return pki.Nomination{}, err
	}
	r := out.Rulings[len(out.Rulings)-1]
	return pki.Nomination{Nominator: r.Sealer, Mode: r.Mode, NotAfter: r.Joins, Label: r.Name, RevokedAt: time.Now().Unix()}, nil
}

// revoke takes a token of this node back that a nomination stands behind.
func (n *Node) revoke(ctx context.Context, id string) (nomination pki.Nomination, err error) {
	err = n.durably(ctx, n.do, func(now time.Time, m *gossip.Machine) (err error) {
		nomination, err = m.Revoke(now, id)
		return err
	})
	return nomination, err
}

// Revoke revokes a token that this node issued, so that no more nodes can join with it. The id
// argument is the token ID or a unique prefix of it. Revoke returns the token's updated record, or
// [ErrNoToken] unless exactly one token matches. For a standing token, the record's TokenKey is
// zero. Revoke keeps the members that joined with a standing token until their memberships expire,
// whether they are running or not. It returns [ErrUnreachable] if it cannot list them all, and
// fails if there are more than 254.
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
