package members

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// grantLead is how long the grants that replace those of an evicted signer spread before the eviction.
// A member that learned of the eviction first would end the calls of the members that are kept.
const grantLead = time.Second

// A RolesRequest asks to replace the roles of a peer or token. See SetRolesRequest in admin.proto.
type RolesRequest struct {
	access.RoleRequest
	DryRun bool     // return the plan without carrying it out
	Signed [][]byte // grants that the founder key has signed, to be applied as they are
}

// SetRoles plans a change of roles and, unless req is a dry run or the founder key is to sign, carries
// it out. The grant is on disk before any peer hears of it. A removal that no other server confirms stays
// in force, but SetRoles returns ErrUnreachable.
func (e *Evictor) SetRoles(ctx context.Context, req RolesRequest) (out RevocationResult, err error) {
	m, err := e.Self.Require()
	if err == nil {
		err = e.Self.AwaitRoles(ctx)
	}
	if err != nil {
		return out, fmt.Errorf("set roles: %w", err)
	}

	out.Network = m.Genesis.Network()
	if len(req.Signed) > 0 {
		applied, err := e.applyGrants(ctx, req.Signed)
		if err != nil {
			return out, err
		}
		return out, e.confirm(ctx, applied, lookup.Admissions{})
	}

	found, err := e.gather(ctx, gossip.RevocationRequest{Peer: req.Peer, Token: req.Token})
	if err != nil {
		return out, err
	}

	var applied removal
	change := func(now time.Time, machine *gossip.Machine) (err error) {
		facts := machine.Facts(now, found.Records)
		for _, missed := range found.Missed {
			facts.Silent = append(facts.Silent, missed.ID)
		}

		network := access.New(facts)
		out.Plan, err = machine.PlanRoles(now, req.RoleRequest, network)
		out.Warnings = append(out.Warnings, warnOfUnawareOfRemoval(network, out.Plan, found.Missed)...)
		out.Warnings = append(out.Warnings, warnOfOldPeers(machine.OldPeers(now), out.Plan)...)
		if err != nil || req.DryRun || req.Founder {
			return err
		}
		applied = removalOfRoles(network, out.Unsigned())
		return machine.SignGrants(now, out.Unsigned()...)
	}

	if req.DryRun || req.Founder {
		err = core.Try(ctx, e.Self.DoWithOrder, change)
	} else {
		err = e.Loop.Durably(ctx, e.Self.DoWithOrder, change)
	}
	if err == nil {
		err = e.confirm(ctx, applied, found)
	}

	out.Warnings = append(out.Warnings, warnOfGap(found)...)
	return out, err
}

// SetRolesAndLog is like SetRoles for a caller that has no way to receive warnings. It logs them.
func (e *Evictor) SetRolesAndLog(ctx context.Context, req access.RoleRequest) error {
	if req.Peer.IsZero() == (req.Token == "") {
		return fmt.Errorf("set roles: %w: specify either a peer or a token", core.ErrInvalid)
	}
	out, err := e.SetRoles(ctx, RolesRequest{RoleRequest: req})
	if errors.Is(err, gossip.ErrNotAbove) {
		return core.Also(err, core.ErrRefused)
	}
	for _, warning := range out.Warnings {
		e.Log.Warn("change of roles has a limitation", "target", out.Name, "detail", warning)
	}
	return err
}

// parseGrants decodes signed grants without verifying them.
func parseGrants(encoded [][]byte) (signed []pki.Envelope, grants []pki.Grant, err error) {
	signed, grants = make([]pki.Envelope, len(encoded)), make([]pki.Grant, len(encoded))
	for i, b := range encoded {
		if signed[i], err = pki.ParseEnvelope(b); err == nil {
			grants[i], err = pki.ParseGrant(signed[i].Payload)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("apply grant: %w: %w", core.ErrInvalid, err)
		}
		grants[i].Signer = signed[i].Key
	}
	return signed, grants, nil
}

// applyGrants applies the grants that the founder key has signed, and returns the removal that they make, if any.
func (e *Evictor) applyGrants(ctx context.Context, encoded [][]byte) (removal, error) {
	signed, grants, err := parseGrants(encoded)
	if err != nil {
		return removal{}, err
	}

	var applied removal
	err = e.Loop.Durably(ctx, e.Self.DoWithOrder, func(now time.Time, machine *gossip.Machine) error {
		network := access.New(machine.Facts(now, nil))
		applied = removalOfRoles(network, grants)

		// The grant of a new standing token is the only one that has not been through a plan.
		g := grants[0]
		givesTokenRoles := !g.Token.IsZero() && g.Until != 0 && !g.Roles.IsZero()
		if givesTokenRoles && machine.Roles().Held(g).Version == 0 { // it replaces no earlier grant
			if err := network.CheckNewToken(g.Signer, true, false); err != nil {
				return err
			}
		}
		if err := machine.Grant(now, signed...); err != nil {
			return fmt.Errorf("apply grant: %w: %w", core.ErrInvalid, err)
		}
		return nil
	})
	if err != nil {
		return removal{}, err
	}
	return applied, nil
}

// leadWithGrants signs the grants that an eviction needs, unless the founder key has signed them already, and
// then waits grantLead for the grants to spread. It returns the grants that it signed.
func (e *Evictor) leadWithGrants(
	ctx context.Context, req RevocationRequest, found lookup.Admissions, unheard []server,
) (grants []access.Grant, err error) {
	signsHere := len(req.Signed) == 0 && !req.DryRun && !req.Founder && req.KeepOthers && (req.Force || found.Gap == "")
	if signsHere && e.Self.HasGrants() {
		err = e.Loop.Durably(ctx, e.Self.DoWithOrder, func(now time.Time, machine *gossip.Machine) error {
			plan, err := machine.Plan(now, req.RevocationRequest, found.Records)
			if err != nil {
				return err
			}
			if _, err := checkUnheard(req.RevocationRequest, plan, unheard); err != nil {
				return err
			}
			grants = plan.Grants
			return machine.SignGrants(now, plan.Unsigned()...)
		})
	}
	if errors.Is(err, records.ErrFull) { // the eviction may free the space
		return nil, nil
	}
	if err != nil || len(grants)+len(req.SignedGrants) == 0 {
		return nil, err
	}
	if !base.Sleep(ctx, grantLead) {
		return nil, fmt.Errorf("change membership: %w", ctx.Err())
	}
	return grants, nil
}
