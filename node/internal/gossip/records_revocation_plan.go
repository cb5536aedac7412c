package gossip

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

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
		Now: now, Founder: sr.cfg.Genesis.Founder, Existing: sr.revocations.All(), Nominations: sr.tokens.Nominations(),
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
