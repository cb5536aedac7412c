package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

// listingPatience is how long a listing waits for the removals in it to reach the disk.
const listingPatience = 2 * time.Second

// network indexes what this node knows about membership, together with reported admissions.
func (e *Evictor) network(ctx context.Context, reported []records.Admission) (*access.Network, error) {
	return e.savedNetwork(ctx, reported, new(error))
}

// savedNetwork is like network. If the result has records that are not on disk after listingPatience, it stores
// the reason in *unsaved.
func (e *Evictor) savedNetwork(ctx context.Context, reported []records.Admission, unsaved *error) (*access.Network, error) {
	if _, err := e.Self.Require(); err != nil {
		return nil, err
	}
	var facts access.Facts
	do := e.Loop.Saved(e.Self.DoWithOrder, listingPatience, unsaved)
	if err := do(ctx, func(now time.Time, m *gossip.Machine) { facts = m.Facts(now, reported) }); err != nil {
		return nil, err
	}
	return access.New(facts), nil
}

// Admissions is a list of members that may be absent. See lookup.Admissions for Gap and Incomplete.
type Admissions struct {
	Grants     map[pki.ID][]access.Grant // about each member
	Members    []access.Member
	Gap        string
	Incomplete []string
}

// Admissions lists the members that any node has a record of, or those that match a name or ID prefix.
func (e *Evictor) Admissions(ctx context.Context, peer string) (Admissions, error) {
	return e.admissionsWith(ctx, peer, e.AskAdmissions(ctx, peer, nil))
}

// LocalAdmissions is like Admissions, but uses only this node's records.
func (e *Evictor) LocalAdmissions(ctx context.Context, peer string) (Admissions, error) {
	return e.admissionsWith(ctx, peer, lookup.Admissions{})
}

// admissionsWith lists the members that match peer in this node's records and in found.
func (e *Evictor) admissionsWith(ctx context.Context, peer string, found lookup.Admissions) (Admissions, error) {
	var unsaved error
	network, err := e.savedNetwork(ctx, found.Records, &unsaved)
	if err != nil {
		return Admissions{}, fmt.Errorf("list admissions: %w", err)
	}
	if unsaved != nil {
		found.Incomplete = append(found.Incomplete, unsaved.Error())
	}
	members := slices.DeleteFunc(network.List(), func(m access.Member) bool {
		return peer != "" && m.Name != peer && !slices.Contains(m.Former(), peer) && !m.ID.HasPrefix(peer)
	})
	grants := map[pki.ID][]access.Grant{}
	for i, m := range members {
		grants[m.ID] = network.GrantsOf(m.ID)
		if chain := network.Chain(m.ID); m.State == access.Running || m.State == access.Absent {
			members[i].EvictedAt = max(m.EvictedAt, e.Self.Identify(m.ID, chain).EvictedAt)
		}
	}
	return Admissions{Members: members, Grants: grants, Gap: found.Gap, Incomplete: found.Incomplete}, nil
}

// EndOf returns the end of a node's membership. Unless this node knows it as a member, EndOf asks the network, because
// it may have joined again without this node's knowledge.
func (e *Evictor) EndOf(ctx context.Context, id pki.ID) (access.End, error) {
	e.AwaitEvictions(ctx)
	network, err := e.network(ctx, nil)
	if err == nil && (!network.Knows(id) || !network.EndOf(id).At.IsZero()) {
		network, err = e.network(ctx, e.AskAdmissions(ctx, id.String(), nil).Records)
	}
	if err != nil {
		return access.End{}, fmt.Errorf("check whether %s is a member: %w", id.Short(), err)
	}
	return network.EndOf(id), nil
}

// AuthorizePurge returns when the membership of an origin ended. It fails unless this node may purge the origin's
// samples, or founderSignature is the result of [pki.SignPurge].
func (e *Evictor) AuthorizePurge(ctx context.Context, origin pki.ID, founderSignature []byte) (ended time.Time, err error) {
	m, err := e.Self.Require()
	if err != nil {
		return ended, err
	}
	signer := e.Self.Identity.Key()
	if len(founderSignature) > 0 {
		if err := pki.VerifyPurge(m.Genesis, e.Self.ID(), origin, founderSignature); err != nil {
			return ended, core.Also(err, core.ErrRefused)
		}
		signer = m.Genesis.Founder
	}

	e.AwaitEvictions(ctx)
	var found lookup.Admissions
	if !origin.IsZero() {
		found = e.AskAdmissions(ctx, origin.String(), nil)
	}
	network, err := e.network(ctx, found.Records)
	if err != nil {
		return ended, err
	}

	switch err := network.CheckPurge(signer, origin); {
	case errors.Is(err, access.ErrStillMember):
		return ended, core.Also(err, core.ErrInvalid)
	case err != nil:
		return ended, core.Also(err, core.ErrRefused)
	}
	return network.EndOf(origin).At, nil
}

// Audit checks the revocation records. If verify is true, it asks the network about their subjects.
func (e *Evictor) Audit(ctx context.Context, verify bool) (access.Audit, error) {
	var found lookup.Admissions
	var unsaved error
	network, err := e.savedNetwork(ctx, nil, &unsaved)
	if err == nil && verify && len(network.Revoked())+len(network.LimitWarnings(e.Self.ID())) > 0 {
		// A descendant of an evicted member may have joined again with a chain that has none of the subjects.
		found = e.AskAdmissions(ctx, "", nil)
		if found.Gap != "" {
			// The full list is incomplete, so also ask for just the subjects of the records.
			subjects := network.Revoked()
			earlier := found.Records
			found = e.AskAdmissions(ctx, "", subjects)
			if len(subjects) > wire.MaxSubjects {
				found.Gap = cmp.Or(found.Gap, fmt.Sprintf("only the latest %d were looked up", wire.MaxSubjects))
			}
			found.Records = append(found.Records, earlier...)
		}
		network, err = e.savedNetwork(ctx, found.Records, &unsaved)
	}
	if err != nil {
		return access.Audit{}, fmt.Errorf("check revocation records: %w", err)
	}

	audit := network.Audit()
	audit.Limits = slices.Concat(network.LimitWarnings(e.Self.ID()), network.UndoneRemovals(), network.OverriddenEvictions())
	audit.Gap = found.Gap
	if unsaved != nil {
		audit.Gap = unsaved.Error()
	}
	return audit, nil
}

// gather collects the admissions of the whole network, which show who may miss an eviction. If that list is
// incomplete, it also asks for just the admissions that the request can affect.
func (e *Evictor) gather(ctx context.Context, req gossip.RevocationRequest) (found lookup.Admissions, err error) {
	if req.KeepOthers || req.Vouch { // an eviction that this node has missed decides who has access afterward
		e.AwaitEvictions(ctx)
	}

	found = e.AskAdmissions(ctx, "", nil)
	if found.Gap == "" {
		return found, nil
	}

	const rounds = 3 // the target, the records that apply to it, and the records of their subjects
	var asked []uint64
	for range rounds {
		network, err := e.network(ctx, found.Records)
		if err != nil {
			return found, err
		}
		scope := network.Scope(req)
		// The scope can grow with each answer. Stop once it has no subject that was not asked for.
		if !slices.ContainsFunc(scope, func(s uint64) bool { return !slices.Contains(asked, s) }) {
			break
		}

		earlier := found.Records
		found = e.AskAdmissions(ctx, "", scope)
		asked = scope
		found.Records = append(found.Records, earlier...)
	}
	return found, nil
}

// withinScope returns the records whose chains have one of the subjects in scope.
func withinScope(list []records.Admission, scope []uint64) []records.Admission {
	return lists.Filter(list, func(r records.Admission) bool { return records.ChainContains(r.Chain, scope) })
}

// warnOfGap returns a warning if some members could not be asked for their admissions, and otherwise nil.
func warnOfGap(found lookup.Admissions) []string {
	if found.Gap == "" {
		return nil
	}
	return []string{"the list of affected members may be incomplete: " + found.Gap}
}

// errCannotKeep is the error for a request that would drop members because they did not answer.
func errCannotKeep(gap string) error {
	return core.Also(fmt.Errorf("cannot list the members to keep: %s; try again later, "+
		"or pass --force to keep only the known ones", gap), core.ErrUnreachable)
}
