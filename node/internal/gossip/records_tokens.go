package gossip

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

type (
	// NominateRequest holds the options for issuing a token.
	NominateRequest = records.TokenRequest

	// SignedNomination is a nomination together with its signature.
	SignedNomination = records.SignedNomination
)

// newTokens returns the token table, which treats the peers in the view as members.
func (sr *signedRecords) newTokens(now time.Time, saved Saved) *records.NominationTable {
	return records.NewNominationTable(records.NominationConfig{
		Identity: sr.cfg.Identity, Genesis: sr.cfg.Genesis, Chain: sr.cfg.Chain, Random: sr.cfg.Random, Secrets: sr.cfg.Secrets,
		Member: func(id pki.ID) (pki.Chain, bool) {
			if e := sr.view.Get(id); e != nil && e.State != view.Evicted {
				return e.Chain, true
			}
			return pki.Chain{}, false
		},
		Out: func(c pki.Chain) error {
			_, err := sr.revocations.Set().Judge(c)
			return err
		},
	}, now, saved.Nominations, saved.Claims)
}

// nominationTable has no pushes and no export: nominations are only pulled, and saved one by one.
func (sr *signedRecords) nominationTable() recordTable {
	return recordTable{
		hash:    sr.nominations.Hash,
		request: func() PullRequest { return PullRequest{Versions: sr.nominations.Versions()} },
		missing: func(req PullRequest) Records { return Records{Nominations: sr.nominations.Newer(req.Versions)} },
		take: func(now time.Time, _ pki.ID, in Records) bool {
			changed := sr.nominations.Take(now, in.Nominations) > 0
			if changed {
				sr.host.markChanged(now)
			}
			return changed
		},
		prune: sr.nominations.Forget,

		// Nominations can wait while the node is busy, and another peer may have them.
		shouldPull: func(now time.Time, peer *view.Entry, _ uint64) (Records, bool) {
			return Records{}, sr.mode() == pki.Server && !sr.host.postponesCall(now, peer.ID)
		},
	}
}

// nominationKey returns the key by which [Withheld] identifies a nomination.
func nominationKey(n records.SignedNomination) uint64 {
	id := n.TokenID()
	return binary.BigEndian.Uint64(id[:])
}

// nominate issues a token. See [Machine.Nominate].
func (sr *signedRecords) nominate(now time.Time, req NominateRequest) (pki.Token, pki.Nomination, error) {
	if why := sr.lostMembership(now); why != "" {
		return pki.Token{}, pki.Nomination{}, access.Refusal("nominate: this node is no longer a member: " + why)
	}

	granted := req.Roles.Union(req.MayGrant)
	if req.Standing || !granted.IsZero() {
		network := access.New(sr.facts(now, nil))
		err := cmp.Or(network.CheckAuthority(sr.cfg.Chain, granted), network.CheckNewToken(sr.cfg.Identity.Key(), !granted.IsZero(), req.Standing))
		if err != nil {
			return pki.Token{}, pki.Nomination{}, fmt.Errorf("nominate: %w%s", err, sr.issuerAdvice())
		}
	}

	if granted.IsZero() {
		return sr.issueToken(now, req)
	}

	req.NoNominate = req.MayGrant.IsZero()
	token, n, err := sr.issueToken(now, req)
	if err != nil {
		return token, n, err
	}

	g := pki.Grant{
		Token: token.ID(), Version: pki.Revocation{}.Next(now), Name: req.Label, Roles: req.Roles, MayGrant: req.MayGrant,
		Until: cmp.Or(token.Ends(), n.NotAfter), // see keepGrant
	}
	if err := sr.signGrants(now, g); err != nil { // no one learns the token's secret
		return pki.Token{}, pki.Nomination{}, fmt.Errorf("nominate: %w", err)
	}
	return token, n, nil
}

// issueToken issues a token. The caller signs the grant of its roles, if any.
func (sr *signedRecords) issueToken(now time.Time, req NominateRequest) (pki.Token, pki.Nomination, error) {
	if req.Standing {
		return sr.issueStandingToken(now, req)
	}
	token, n, err := sr.nominations.Nominate(now, req)
	if err != nil {
		return token, n, fmt.Errorf("nominate: %w%s", err, sr.issuerAdvice())
	}
	sr.host.markChanged(now)
	sr.emit(KindNominated, Info, pki.ID{}, "token %s: %s mode, %s, valid for %s",
		n.TokenID(), n.Mode, counted(int(n.Uses), "use"), pki.Span(int64(req.Life.Seconds())))
	return token, n, nil
}

// issuerAdvice returns advice that names a member that can issue tokens, if this node cannot.
func (sr *signedRecords) issuerAdvice() string {
	for _, e := range sr.view.Entries() {
		if e.State == view.Alive && e.Chain.MayNominate() && !sr.cfg.Chain.MayNominate() {
			return "; run this on a member that can issue tokens, such as " + e.Name
		}
	}
	if sr.cfg.Chain.MayNominate() || sr.cfg.Chain.Depth() == pki.MaxDepth { // that error has the advice already
		return ""
	}
	return "; if no member can issue tokens, add one with g2g join --founder-key"
}

// counted formats a count with its noun, as in "2 uses".
func counted(n int, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// nomination returns the public record of any member's token.
func (sr *signedRecords) nomination(token pki.TokenID) (pki.Nomination, bool) {
	return sr.nominations.Nomination(token)
}

// admit verifies a claim on one of this node's tokens and returns the joiner's chain. See [Machine.Admit].
func (sr *signedRecords) admit(now time.Time, c pki.Claim) (pki.Chain, error) {
	chain, first, err := sr.verifyClaim(now, c)
	if err != nil {
		sr.emit(KindRefused, Warning, c.Binding.Joiner, "token %s, presented to %s: %v",
			c.Binding.Token, c.Binding.Acceptor.Short(), err)
		refusal, ok := errors.AsType[*pki.Refusal](err)
		sr.effects.Events[len(sr.effects.Events)-1].Unproven = ok && !refusal.Proven
		return chain, err
	}
	_ = sr.keepGrant(now, chain) // keepUsedGrants tries again
	if first {
		sr.absent.recordChain(now, chain)
		sr.absent.saveAdmissions(now, true)
		sr.host.markChanged(now)
		sr.emit(KindAdmitted, Info, c.Binding.Joiner, "joined in %s mode with token %s", chain.Mode(), c.Binding.Token)
	}
	return chain, nil
}

// verifyClaim checks a claim on a token, and returns the joiner's chain and whether this is the joiner's first claim.
// It refuses the claim if this node has been evicted, because the new member would be rejected everywhere.
func (sr *signedRecords) verifyClaim(now time.Time, c pki.Claim) (chain pki.Chain, first bool, err error) {
	_, known := sr.nominations.Nomination(c.Binding.Token)
	if why := sr.ancestorRejection(now); why != "" && known && c.Verify() == nil {
		return chain, false, &pki.Refusal{Reason: "the token's issuer is no longer a member: " + why, Proven: true}
	}
	return sr.nominations.Admit(now, c)
}

// revokeToken revokes one of this node's tokens, given its ID or a unique prefix.
func (sr *signedRecords) revokeToken(now time.Time, text string) (pki.Nomination, error) {
	n, changed, err := sr.nominations.Revoke(now, text)
	if changed {
		sr.host.markChanged(now)
		sr.emit(KindRevoked, Info, pki.ID{}, "token %s", n.TokenID())
	}
	return n, err
}

// issueStandingToken issues a standing token and spreads its record.
func (sr *signedRecords) issueStandingToken(now time.Time, req NominateRequest) (pki.Token, pki.Nomination, error) {
	fail := func(err error) (pki.Token, pki.Nomination, error) {
		return pki.Token{}, pki.Nomination{}, fmt.Errorf("nominate: %w%s", err, sr.issuerAdvice())
	}
	network := sr.cfg.Genesis.Network()
	token, revocation, err := pki.NewStanding(sr.cfg.Secrets, sr.cfg.Identity, sr.cfg.Chain, network, req.Mode, now, req.Life, req.Label, req.Addresses)
	if err != nil {
		return fail(err)
	}
	signed, err := revocation.Sign(sr.cfg.Identity, network)
	if err != nil {
		return fail(err)
	}
	if err := sr.applyRevocation(now, signed); err != nil {
		return fail(err)
	}
	sr.emit(KindNominated, Info, pki.ID{}, "standing token %s: %s mode, valid for %s",
		revocation.Token, revocation.Mode, pki.Span(int64(req.Life.Seconds())))
	return token, pki.Nomination{
		Network: network, Nominator: revocation.Signer, TokenKey: token.Key(), Mode: revocation.Mode,
		NotBefore: now.Unix(), NotAfter: revocation.Joins, Label: revocation.Name,
	}, nil
}
