package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

func (sr *signedRecords) revocationTable() recordTable {
	return recordTable{
		hash:    sr.revocations.Hash,
		request: func() PullRequest { return PullRequest{Held: sr.revocations.Hashes()} },
		missing: func(req PullRequest) Records {
			return Records{Revocations: sr.revocations.Missing(req.Held, sr.cfg.Random)}
		},
		take: func(now time.Time, from pki.ID, in Records) bool {
			changed, _ := sr.settleRevocations(now, from, in.Revocations, onOfferEnd)
			return changed
		},
		takePushed: func(now time.Time, from pki.ID, in Records) { sr.settleRevocations(now, from, in.Revocations, onPush) },
		collect:    sr.collectRevocations,
		prune:      sr.pruneRevocations,
		export:     func(t *Tables) { t.Revocations = sr.revocations.All() },

		pullAll: true, membersOnly: true,
	}
}

// checkChain returns an error if a chain is revoked or has expired.
func (sr *signedRecords) checkChain(now time.Time, c pki.Chain) error {
	return checkChain(now, sr.revocations, c)
}

// takeRevocations stores, forwards and enforces new revocation records, and returns their number. Those of
// peers must come through settleRevocations.
func (sr *signedRecords) takeRevocations(now time.Time, from pki.ID, list []records.SignedRevocation) int {
	var own []records.SignedRevocation // which a reinstatement of this node may discard
	if slices.ContainsFunc(list, func(s records.SignedRevocation) bool { return s.Node == sr.id && s.Joins != 0 }) {
		own = slices.DeleteFunc(sr.revocations.All(), func(s records.SignedRevocation) bool { return s.Signer.ID() != sr.id })
	}
	prior := sr.priorTo(list)
	taken := sr.storeRevocations(now, list)
	if len(taken) == 0 {
		return 0
	}
	sr.absent.saveUnsaved(now) // the admissions prove to allow lists which IDs are evicted
	if from == sr.id {
		sr.effects.signed.add(Revocations, lists.Map(taken, records.SignedRevocation.Hash))
	}
	sr.spreadRecords(now, Revocations, from, Records{Revocations: sr.revocationsToPush(now, taken)})
	sr.auditRevocations(prior, taken)
	sr.reportDiscarded(own)
	if slices.ContainsFunc(taken, sr.decidesOwnMembership) {
		sr.outdateRejection(now)
	}
	sr.enforce(now)
	return len(taken)
}

// storeRevocations adds records to the table, and returns those that are new.
func (sr *signedRecords) storeRevocations(now time.Time, list []records.SignedRevocation) []records.SignedRevocation {
	taken := sr.revocations.Take(now, list)
	if len(taken) > 0 {
		sr.effects.Save.Changed[Revocations] = true
		sr.revocationsChanged()
	}
	return taken
}

// revocationsToPush returns the new records that fit into one push and into their signer's rate limit. It returns
// all of a signer's records or none, because part of a retirement can readmit evicted members.
func (sr *signedRecords) revocationsToPush(now time.Time, taken []records.SignedRevocation) []records.SignedRevocation {
	fitting := len(records.Batch(taken))
	omitted := map[pki.Key]bool{}
	for i, s := range taken {
		if omitted[s.Signer] {
			continue
		}
		omitted[s.Signer] = i >= fitting || !sr.revocations.Spreads(now, s.Signer)
	}
	return lists.Filter(taken, func(s records.SignedRevocation) bool { return !omitted[s.Signer] })
}

// revocationsChanged renews what is derived from the revocation records.
func (sr *signedRecords) revocationsChanged() {
	sr.effects.Trust = true
	sr.absent.outdateHistory()
	old := sr.grants.Set()
	sr.grants.Refresh()
	sr.rolesChanged(old)
}

// reportDiscarded warns of each of this node's records that the table no longer holds.
func (sr *signedRecords) reportDiscarded(own []records.SignedRevocation) {
	for _, s := range own {
		if _, ok := sr.revocations.Held(s.Signer, s.Revocation); ok {
			continue
		}
		subject := "token " + s.Token.String()
		if s.Token.IsZero() {
			subject = cmp.Or(s.Name, s.Node.Short())
		}
		sr.emit(KindVouched, Warning, pki.ID{}, "discarded the record about %s that this node signed while it was evicted; "+
			"repeat that eviction, revocation or vouch if you still want it", subject)
	}
}

// enforce applies the revocation records and the expiry of memberships, to peers and to this node.
func (sr *signedRecords) enforce(now time.Time) {
	sr.host.enforceRevocations(now)
	sr.excuseFormerMembers(now)
	sr.withholdBroadcasts(now)
	sr.enforceOwn(now)
}

// pruneRevocations drops outdated records and evicts the peers whose membership has expired.
func (sr *signedRecords) pruneRevocations(now time.Time) {
	if sr.revocations.Forget(now) {
		sr.effects.Save.Changed[Revocations] = true
		sr.revocationsChanged()
	}
	sr.enforce(now)
}

// A RevocationRequest asks to evict a member or a token, or to reinstate a member.
type RevocationRequest = access.Request

var (
	// ErrNotAbove means that this node lacks the authority to evict or reinstate a peer or token,
	// or cannot prove it. Typically, it is not an ancestor of that peer or of the token's issuer.
	// Nothing was changed.
	ErrNotAbove = access.ErrNotAbove

	// ErrNoPeer means that this node does not know a peer or its admission chain. Nothing was
	// changed.
	ErrNoPeer = access.ErrNoPeer
)

// facts returns what this node knows about membership, together with the admissions that other nodes reported. See
// [Machine.Facts].
func (sr *signedRecords) facts(now time.Time, reported []records.Admission) access.Facts {
	return access.Facts{
		Now: now, Founder: sr.cfg.Genesis.Founder, Existing: sr.revocations.All(), Nominations: sr.nominations.Nominations(),
		Granted: sr.grants.Set(), TableLimit: sr.cfg.TableLimit,
		Admissions: slices.Concat(sr.absent.known(now).Records, reported),
	}
}

// plan returns the revocation records that a request needs. See [Machine.Plan].
func (sr *signedRecords) plan(now time.Time, req RevocationRequest, reported []records.Admission) (access.Plan, error) {
	signer := sr.cfg.Identity.Key()
	if req.Founder {
		if sr.mode() == pki.Client {
			return access.Plan{}, errClientRules
		}
		// If every node has been evicted, the repair has to begin at one of them.
		if why := sr.lostMembership(now); why != "" && !req.Vouch && !req.Reinstate {
			return access.Plan{}, access.Refusal(
				"this node is no longer a member, so no peer would receive the eviction; run this on a member: " + why)
		}
		signer = sr.cfg.Genesis.Founder
	} else if err := sr.cfg.Chain.NominateError(); err != nil { // members would reject its records
		return access.Plan{}, access.Refusal(fmt.Sprintf("this node cannot evict or vouch for members: %v; "+
			"run this on the node that issued the token (see g2g peers --admitted), or pass --founder-key FILE", err))
	} else if why := sr.lostMembership(now); why != "" {
		return access.Plan{}, access.Refusal(
			"this node cannot evict or vouch for others because it is no longer a member: " + why)
	}

	plan, err := access.New(sr.facts(now, reported)).Plan(signer, req)
	if why := sr.lostMembership(now); err == nil && len(plan.Revocations) == 0 && why != "" {
		return plan, access.Refusal("this node is no longer a member and has not received the later evictions; " +
			"run this on a member: " + why)
	}
	if err != nil || len(plan.Revocations) == 0 {
		return plan, err
	}

	if sr.host.Stranded() && req.Vouch {
		plan.Warnings = append(plan.Warnings, warnStranded)
	}
	return plan, nil
}

// warnStranded is for the changes that give access. A removal fails instead, unless another server confirms it.
const warnStranded = "this node is isolated, so no other member enforces the change until it reconnects"

var errClientRules = access.Refusal(
	"a client-mode node cannot distribute revocation records; use the founder key on a server-mode node")

// applyRevocation applies and distributes revocation records that the founder key or this node has signed. See
// [Machine.ApplyRevocation].
func (sr *signedRecords) applyRevocation(now time.Time, signed ...pki.Envelope) error {
	if sr.mode() == pki.Client {
		return errClientRules
	}

	var list []records.SignedRevocation
	for _, e := range signed {
		r, err := pki.OpenRevocation(e, sr.cfg.Genesis.Network())
		if err != nil {
			return err
		}

		s := records.SignedRevocation{Revocation: r, Statement: e}
		switch r.Signer {
		case sr.cfg.Genesis.Founder:
		case sr.cfg.Identity.Key():
			s.Chain = sr.cfg.Chain
		default:
			return errors.New("the revocation record was not signed by the founder key or by this node")
		}

		if held, _ := sr.revocations.Held(r.Signer, r); held.Version >= r.Version {
			return errors.New("a newer revocation record already exists for this member or token")
		}
		list = append(list, s)
	}

	if _, err := sr.revocations.Displaces(now, list); err != nil {
		return err
	}
	sr.takeRevocations(now, sr.id, list)
	return nil
}

// A retirement voids the removals of its target that have not reached its signer. A removal is therefore complete only
// once a second server holds it, and a retirement first fetches the removals that other servers hold. This file has what
// the machine contributes to both. The members subsystem chooses the servers and waits for them.

// RemovalKinds lists the tables that hold removals. Grants come first, because a retirement must not overtake its own.
var RemovalKinds = [...]RecordKind{Grants, Revocations}

// removalsHash identifies the content of the tables of RemovalKinds. It is never 0.
func (sr *signedRecords) removalsHash() uint64 {
	return records.Hash([]uint64{sr.grants.Hash(), sr.revocations.Hash()})
}

// stored returns the tables' records with the signers and subjects of the given ones. See [Machine.Stored].
func (sr *signedRecords) stored(revocations []pki.Revocation, grants []pki.Grant) (found Records) {
	found.Revocations = lists.Filter(sr.revocations.All(), func(s records.SignedRevocation) bool {
		return slices.ContainsFunc(revocations, func(r pki.Revocation) bool {
			return r.Signer == s.Signer && r.Node == s.Node && r.Token == s.Token
		})
	})
	for _, g := range grants {
		if held := sr.grants.Set().Held(g); held.Version != 0 {
			found.Grants = append(found.Grants, held)
		}
	}
	return found
}

// pullOf returns a pull of one table. See [Machine.PullOf].
func (sr *signedRecords) pullOf(kind RecordKind, wanted Records) PullRequest {
	omitted := records.HashSet(wanted.RemovalHashes(kind))
	held := slices.DeleteFunc(sr.tables[kind].request().Held, func(hash uint64) bool { return omitted[hash] })
	return PullRequest{Kind: kind, Held: held}
}

// fetchRemovals pulls the tables of RemovalKinds from a server, however recent the last pull is.
func (sr *signedRecords) fetchRemovals(now time.Time, from pki.ID) {
	for _, kind := range RemovalKinds {
		sr.pull(now, kind, from, Records{})
	}
}

// fetchedRemovals reports whether this node has applied all the removals that a server held at the given time.
func (sr *signedRecords) fetchedRemovals(from pki.ID, since time.Time) bool {
	for _, kind := range RemovalKinds {
		if sr.pullsFrom(from, kind).synced.Before(since) {
			return false
		}
	}
	return true
}

// RemovalHashes returns the hashes of the records of one of [RemovalKinds].
func (r Records) RemovalHashes(kind RecordKind) []uint64 {
	if kind == Grants {
		return lists.Map(r.Grants, records.SignedGrant.Hash)
	}
	return lists.Map(r.Revocations, records.SignedRevocation.Hash)
}

// RemovalPush returns a push of the records of one of [RemovalKinds]. It reports false if they do not fit into one
// message, because a part of them could give access that the whole would not.
func (r Records) RemovalPush(kind RecordKind) (push PushRequest, fits bool) {
	if kind == Grants {
		push.Grants = records.Batch(r.Grants)
	} else {
		push.Revocations = records.Batch(r.Revocations)
	}
	return push, push.counts()[kind] == r.counts()[kind]
}
