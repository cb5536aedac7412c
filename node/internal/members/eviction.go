package members

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/text"
	"github.com/g2g-net/g2g/pki"
)

// EvictorConfig lists what an Evictor needs.
type EvictorConfig struct {
	Loop *core.Loop
	Life *core.Life
	Self *core.Self
	Log  *slog.Logger

	// AskAdmissions collects admission records from the whole network.
	AskAdmissions func(ctx context.Context, peer string, subjects []uint64) lookup.Admissions

	// ListMembers asks every member for the members that match a lookup.
	ListMembers func(context.Context, wire.Lookup) (lookup.Listing, error)

	// AwaitEvictions waits for the evictions that the node missed while it was away.
	AwaitEvictions func(context.Context)

	// Listed returns the IDs in the node's allow lists.
	Listed func() []pki.ID
}

// An Evictor changes who is a member. It is safe for concurrent use.
type Evictor struct {
	EvictorConfig

	// For WatchListed.
	wake    chan struct{}
	lookups *rate.Limiter
}

// NewEvictor returns an Evictor.
func NewEvictor(cfg EvictorConfig) *Evictor {
	return &Evictor{EvictorConfig: cfg, wake: make(chan struct{}, 1), lookups: rate.NewLimiter(rate.Every(listedSpacing), listedBurst)}
}

// A RevocationRequest asks to evict or reinstate a peer or token. See EvictRequest in admin.proto.
type RevocationRequest struct {
	gossip.RevocationRequest
	DryRun bool     // return the plan without carrying it out
	Signed [][]byte // records that the founder key has signed, to be applied as they are

	SignedGrants [][]byte // the same for the grants of the plan
}

// RevocationResult is the result of a [RevocationRequest]. If the founder key is to sign, the plan has not been
// carried out.
type RevocationResult struct {
	access.Plan
	Network pki.NetworkID
}

// RuleAndLog is like Rule for a caller that has no way to receive warnings. It logs them.
func (e *Evictor) RuleAndLog(ctx context.Context, req gossip.RevocationRequest) (RevocationResult, error) {
	out, err := e.ApplyRevocation(ctx, RevocationRequest{RevocationRequest: req})
	if errors.Is(err, gossip.ErrNotAbove) {
		return out, core.Also(err, core.ErrRefused)
	}
	for _, warning := range out.Warnings {
		e.Log.Warn("membership change has a limitation", "target", out.Name, "detail", warning)
	}
	return out, err
}

// ApplyRevocation plans an eviction or reinstatement and, unless req is a dry run, carries it out. The
// revocation records are on disk before any peer hears of them. An eviction that no other server confirms
// stays in force, but ApplyRevocation returns ErrUnreachable.
func (e *Evictor) ApplyRevocation(ctx context.Context, req RevocationRequest) (out RevocationResult, err error) {
	if err := text.CheckPortable(req.Reason); err != nil {
		return out, core.Also(fmt.Errorf("change membership: reason %w", err), core.ErrInvalid)
	}
	m, err := e.Self.Require()
	if err != nil {
		return out, fmt.Errorf("change membership: %w", err)
	}
	out.Network = m.Genesis.Network()

	var found lookup.Admissions
	var unheard []server          // see fetchRemovals
	var leadGrants []access.Grant // signed ahead of the eviction
	var lateGrants []pki.Envelope // the grants that fit only after the eviction
	// A request either needs a plan, or carries the records that the founder key has signed.
	if len(req.Signed) == 0 {
		if found, err = e.gather(ctx, req.RevocationRequest); err == nil {
			unheard, err = e.fetchRemovals(ctx, req, found)
		}
	} else if len(req.SignedGrants) > 0 {
		if _, err = e.applyGrants(ctx, req.SignedGrants); errors.Is(err, records.ErrFull) {
			lateGrants, _, err = parseGrants(req.SignedGrants)
		}
	}
	if err == nil {
		leadGrants, err = e.leadWithGrants(ctx, req, found, unheard)
	}
	if err != nil {
		return out, err
	}

	var applied removal
	rule := func(now time.Time, machine *gossip.Machine) (err error) {
		if len(req.Signed) > 0 {
			applied, err = e.applySigned(now, machine, req, lateGrants)
			return err
		}

		if out.Plan, err = machine.Plan(now, req.RevocationRequest, found.Records); err != nil {
			return err
		}
		network := access.New(machine.Facts(now, found.Records))
		out.Warnings = append(out.Warnings, warnOfUnaware(machine, network, out.Plan, found.Missed)...)
		out.Warnings = append(out.Warnings, warnOfOldPeers(machine.OldPeers(now), out.Plan)...)

		if req.KeepOthers && !req.Force && found.Gap != "" {
			return errCannotKeep(found.Gap)
		}
		forced, err := checkUnheard(req.RevocationRequest, out.Plan, unheard)
		out.Warnings = append(out.Warnings, forced...)
		if err != nil || req.DryRun {
			return err
		}

		if !req.Founder {
			grants := access.Plan{Grants: slices.Concat(leadGrants, out.Grants)}.Unsigned()
			applied = e.removalOf(network, req.RevocationRequest, out.Revocations, grants)
		}
		return e.carryOut(now, machine, req, out.Plan, withinScope(found.Records, network.Scope(req.RevocationRequest)))
	}

	err = e.runOnLoop(ctx, req, rule)
	if err == nil {
		err = e.confirm(ctx, applied, found)
	}

	out.Warnings = slices.Concat(out.Warnings, warnOfGap(found), found.Incomplete)
	out.Grants = append(leadGrants, out.Grants...)
	return out, err
}

// runOnLoop runs a request's rule on the event loop. Unless the request changes nothing, it waits until the changes are on disk.
func (e *Evictor) runOnLoop(ctx context.Context, req RevocationRequest, rule func(time.Time, *gossip.Machine) error) error {
	if req.DryRun && len(req.Signed) == 0 {
		return core.Try(ctx, e.Self.DoWithOrder, rule)
	}
	return e.Loop.Durably(ctx, e.Self.DoWithOrder, rule)
}

// carryOut records the admissions behind a plan, so that it can be undone while their members are
// absent. Unless the founder key is to sign, it then signs and applies the plan.
func (e *Evictor) carryOut(
	now time.Time, machine *gossip.Machine, req RevocationRequest, plan access.Plan, affected []records.Admission,
) error {
	machine.RecordAdmissions(now, affected[:min(len(affected), records.MaxAdmissions/4)])
	if req.Founder {
		return nil
	}

	var lateGrants []pki.Grant // the grants that fit only after the eviction
	if err := machine.SignGrants(now, plan.Unsigned()...); errors.Is(err, records.ErrFull) {
		lateGrants = plan.Unsigned()
	} else if err != nil {
		return err
	}

	var signed []pki.Envelope
	for _, r := range plan.Revocations {
		record, err := r.Sign(e.Self.Identity, e.Self.Member().Genesis.Network())
		if err != nil {
			return err
		}
		signed = append(signed, record)
	}

	if err := machine.ApplyRevocation(now, signed...); err != nil {
		return err
	}
	return machine.SignGrants(now, lateGrants...)
}

// applySigned applies the revocation records that the founder key has signed, and then lateGrants. It refuses an
// eviction that would give someone access, which can happen if the client signed only some of the planned records.
func (e *Evictor) applySigned(now time.Time, machine *gossip.Machine, req RevocationRequest, lateGrants []pki.Envelope) (removal, error) {
	signed, records, err := parseRevocations(req.Signed)
	if err != nil {
		return removal{}, err
	}

	network := access.New(machine.Facts(now, nil))
	// The last record is about the target. If it announces a standing token, the tables need capacity for that token.
	target := records[len(records)-1]
	if target.Mode != 0 && !target.Out {
		if err := network.CheckNewToken(target.Signer, false, true); err != nil {
			return removal{}, err
		}
	}
	if !req.Vouch && !req.Reinstate && target.Out {
		if err := network.CheckNoGain(records); err != nil {
			return removal{}, err
		}
	}

	// An eviction that keeps members must not void grants that its signer has not replaced.
	_, grants, _ := parseGrants(req.SignedGrants) // applyGrants has checked them
	network.Granted = network.Granted.With(machine.Trust().Revocations, grants...)
	if err := network.CheckCarried(signed[0].Key, records); err != nil && !req.Vouch && len(target.Kept) > 0 {
		return removal{}, err
	}

	if err := machine.ApplyRevocation(now, signed...); err != nil {
		return removal{}, fmt.Errorf("apply revocation record: %w: %w", core.ErrInvalid, err)
	}
	return e.removalOf(network, req.RevocationRequest, records, grants), machine.Grant(now, lateGrants...)
}

// parseRevocations decodes signed revocation records without verifying them.
func parseRevocations(encoded [][]byte) (signed []pki.Envelope, records []pki.Revocation, err error) {
	signed, records = make([]pki.Envelope, len(encoded)), make([]pki.Revocation, len(encoded))
	for i, b := range encoded {
		if signed[i], err = pki.ParseEnvelope(b); err == nil {
			records[i], err = pki.ParseRevocation(signed[i].Payload)
		}
		if err != nil {
			return nil, nil, fmt.Errorf("apply revocation record: %w: %w", core.ErrInvalid, err)
		}
		records[i].Signer = signed[i].Key
	}
	return signed, records, nil
}

// Revoke revokes a token that this node issued, given its ID or a unique prefix.
func (e *Evictor) Revoke(ctx context.Context, id string) (pki.Nomination, error) {
	if _, err := e.Self.Require(); err != nil {
		return pki.Nomination{}, fmt.Errorf("revoke: %w", err)
	}
	var nomination pki.Nomination // an ordinary token has one, and a standing token does not
	err := e.Loop.Durably(ctx, e.Loop.Do, func(now time.Time, m *gossip.Machine) (err error) {
		nomination, err = m.Revoke(now, id)
		return err
	})
	if errors.Is(err, records.ErrNoToken) {
		if revoked, err := e.revokeStanding(ctx, id); !errors.Is(err, records.ErrNoToken) {
			return revoked, err
		}
	}
	if err != nil {
		return pki.Nomination{}, err
	}
	return nomination, nil
}

// revokeStanding stops a standing token from admitting nodes, and keeps its members. Such a token has no
// nomination, so the result is built from the revocation record and has no token key.
func (e *Evictor) revokeStanding(ctx context.Context, id string) (pki.Nomination, error) {
	out, err := e.RuleAndLog(ctx, gossip.RevocationRequest{Token: id, KeepOthers: true, Standing: true})
	if err != nil {
		return pki.Nomination{}, err
	}
	r := out.Revocations[len(out.Revocations)-1]
	return pki.Nomination{Nominator: r.Signer, Mode: r.Mode, NotAfter: r.Joins, Label: r.Name, RevokedAt: time.Now().Unix()}, nil
}
