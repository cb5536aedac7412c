package records

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// ErrNoToken means that an ID does not match exactly one token of this node. Nothing was changed.
var ErrNoToken = errors.New("no such token was issued by this node")

// NoTokenMatch is the error for an ID prefix that does not select exactly one token. Its value is the
// number of tokens that match. It wraps [ErrNoToken].
type NoTokenMatch int

func (n NoTokenMatch) Error() string {
	if n == 0 {
		return ErrNoToken.Error()
	}
	return fmt.Sprintf("the prefix matches %d tokens; use a longer one", int(n))
}

func (NoTokenMatch) Unwrap() error { return ErrNoToken }

// A TokenRequest holds the options for issuing a token.
type TokenRequest struct {
	Mode       pki.Mode
	Life       time.Duration
	Uses       uint32
	For        pki.ID // zero for any node
	Label      string
	NoNominate bool     // nodes that join with it may not nominate
	Addresses  []string // registration addresses to put in the token
	Standing   bool     // the token works without its nominator, and ignores Uses, For and NoNominate

	// Roles are those that nodes hold if they join with the token. Without MayGrant, they imply NoNominate.
	// MayGrant are those that the nodes may give to themselves and to their descendants.
	Roles, MayGrant pki.Roles
}

// Nominate issues a token. Only the caller gets the secret; the table keeps the nomination.
func (t *NominationTable) Nominate(now time.Time, req TokenRequest) (token pki.Token, n pki.Nomination, err error) {
	if err := t.cfg.Chain.NominateError(); err != nil {
		return token, n, err
	}
	token, n, err = NewNomination(t.cfg.Secrets, t.cfg.Identity, t.cfg.Genesis.Network(), now, req)
	if err != nil {
		return pki.Token{}, pki.Nomination{}, err
	}
	signed, err := n.Sign(t.cfg.Identity)
	if err != nil {
		return pki.Token{}, pki.Nomination{}, err
	}
	victim, ok := t.decide(now, n)
	if !ok {
		return pki.Token{}, pki.Nomination{}, fmt.Errorf("too many tokens: this node already tracks %d; "+
			"wait for some to expire", len(t.entries))
	}
	t.entries = slices.Clone(t.entries) // a snapshot may hold the old slice
	t.take(SignedNomination{n, signed}, victim)
	t.rehash()
	return token, n, nil
}

// NewNomination generates a token and its nomination, which is neither signed nor stored yet.
func NewNomination(random io.Reader, nominator *pki.Identity, network pki.NetworkID, now time.Time, req TokenRequest) (pki.Token, pki.Nomination, error) {
	notAfter := now.Add(req.Life)
	token, err := pki.NewToken(random, req.Mode, notAfter, network, nominator.ID(), req.Addresses)
	if err != nil {
		return pki.Token{}, pki.Nomination{}, err
	}
	n := pki.Nomination{
		Network: network, Nominator: nominator.Key(), TokenKey: token.Key(), Mode: req.Mode,
		MayNominate: req.Mode == pki.Server && !req.NoNominate, NotBefore: now.Unix(), NotAfter: notAfter.Unix(),
		Uses: req.Uses, For: req.For, Label: req.Label, Version: 1,
	}
	return token, n, n.Check()
}

// Admit verifies a claim on one of this node's tokens and returns the joiner's chain. Repeated
// claims by one joiner count as one use, and first is true only for the first. A rejection is a
// *pki.Refusal and changes nothing.
func (t *NominationTable) Admit(now time.Time, c pki.Claim) (chain pki.Chain, first bool, err error) {
	if err := c.Verify(); err != nil {
		return pki.Chain{}, false, err
	}

	n, ok := t.Nomination(c.Binding.Token)
	if !ok || !t.own(n) {
		return pki.Chain{}, false, &pki.Refusal{Reason: "no nomination of this node stands behind the token"}
	}
	if c.Binding.Network != t.cfg.Genesis.Network() {
		return pki.Chain{}, false, &pki.Refusal{Reason: "the claim is for another network"}
	}

	// A joiner that repeats its claim gets its earlier chain, even if the token has since expired or
	// been used up, unless the joiner was evicted.
	if earlier, ok := t.claims[claimKey{c.Binding.Token, c.Binding.Joiner}]; ok && c.Binding.Mode == n.Mode {
		if chain, err = pki.VerifyChain(earlier.Chain, t.cfg.Genesis); err == nil {
			err = t.checkEvicted(chain)
		}
		if err != nil {
			return pki.Chain{}, false, err
		}
		return chain, false, nil
	}

	if err := n.Judge(now, c); err != nil {
		return pki.Chain{}, false, err
	}
	if len(t.claims) >= MaxClaims {
		return pki.Chain{}, false, &pki.Refusal{Reason: "the nominator keeps as many claims as it can", Proven: true}
	}

	if chain, err = t.use(now, n, c); err != nil {
		return pki.Chain{}, false, &pki.Refusal{Reason: err.Error(), Proven: true}
	}
	return chain, true, nil
}

// use admits a joiner whose claim has been verified. It returns the joiner's new chain, and records
// the use in the nomination and as a claim.
func (t *NominationTable) use(now time.Time, n pki.Nomination, c pki.Claim) (pki.Chain, error) {
	chain, err := t.cfg.Chain.Admit(t.cfg.Identity, c.JoinerKey, n, now)
	if err != nil {
		return pki.Chain{}, err
	}
	if err := t.checkEvicted(chain); err != nil {
		return pki.Chain{}, err
	}
	if err := t.renew(n.WithUse(c.Binding.Joiner, now)); err != nil {
		return pki.Chain{}, err
	}
	record := ClaimRecord{Token: c.Binding.Token, Joiner: c.Binding.Joiner, At: now.Unix(), Chain: chain.Bytes()}
	t.claims[claimKey{record.Token, record.Joiner}] = record
	t.changes.claims = append(t.changes.claims, record)
	return chain, nil
}

// checkEvicted returns a *pki.Refusal if this node or an ancestor has evicted the joiner's identity
// or token.
func (t *NominationTable) checkEvicted(chain pki.Chain) error {
	if t.cfg.Out == nil {
		return nil
	}
	err := t.cfg.Out(chain)
	if err == nil {
		return nil
	}
	reason := err.Error()
	if eviction, ok := errors.AsType[*pki.Eviction](err); ok && eviction.Revocation.Node == chain.Subject().ID() {
		reason += "; with a new identity it can join"
	}
	return &pki.Refusal{Reason: reason, Proven: true}
}

// renew signs and stores a new version of one of this node's nominations.
func (t *NominationTable) renew(n pki.Nomination) error {
	signed, err := n.Sign(t.cfg.Identity)
	if err != nil {
		return err
	}
	t.entries = slices.Clone(t.entries) // a snapshot may hold the old slice
	t.set(SignedNomination{n, signed})
	t.rehash()
	t.changes.put = append(t.changes.put, SignedNomination{n, signed})
	return nil
}

// Revoke revokes one of this node's tokens, given its ID or a unique prefix. Changed is false if it
// was already revoked.
func (t *NominationTable) Revoke(now time.Time, prefix string) (n pki.Nomination, changed bool, err error) {
	var matches []pki.Nomination
	for i, entry := range t.entries {
		if prefix != "" && strings.HasPrefix(t.ids[i].String(), prefix) && t.own(entry.Nomination) {
			matches = append(matches, entry.Nomination)
		}
	}
	if len(matches) != 1 {
		return n, false, fmt.Errorf("revoke %.32q: %w", prefix, NoTokenMatch(len(matches)))
	}
	if matches[0].RevokedAt != 0 {
		return matches[0], false, nil
	}
	n = matches[0].Revoked(now)
	if err := t.renew(n); err != nil {
		return pki.Nomination{}, false, fmt.Errorf("revoke: %w", err)
	}
	return n, true, nil
}

// maxRefused limits the remembered refusals, because a peer can sign nominations with any number of invented keys.
const maxRefused = MaxNominations

// A refusal is a version of a nomination that was not stored because this node does not know its nominator. In a
// network larger than the view, peers would otherwise send that version in every pull, to be verified and refused again.
type refusal struct {
	token     pki.TokenID
	version   uint64
	nominator pki.ID
	notAfter  int64
}

// rememberRefusal records a refused nomination if its unknown nominator is the only reason. At the limit, it forgets
// the oldest refusal.
func (t *NominationTable) rememberRefusal(now time.Time, n pki.Nomination) {
	if t.own(n) || t.knows(n.Nominator) || !timely(n, now) {
		return
	}

	id := n.TokenID()
	if i, stored := t.find(id); stored && !supersedes(n, t.entries[i].Nomination) {
		return
	}

	if i := slices.IndexFunc(t.refused, func(r refusal) bool { return r.token == id }); i >= 0 {
		if t.refused[i].version >= n.Version {
			return
		}
		t.refused = slices.Delete(t.refused, i, i+1)
	}
	if len(t.refused) == maxRefused {
		t.refused = slices.Delete(t.refused, 0, 1)
	}
	t.refused = append(t.refused, refusal{token: id, version: n.Version, nominator: n.Nominator.ID(), notAfter: n.NotAfter})
}

// addRefused adds the versions that would be refused again to versions, which must be parallel to t.entries. It lists
// each token once, and prefers recent refusals if a request cannot hold all.
func (t *NominationTable) addRefused(versions []NominationVersion) []NominationVersion {
	for _, r := range slices.Backward(t.refused) {
		if _, known := t.cfg.Member(r.nominator); known {
			continue
		}

		i, stored := t.find(r.token)
		switch {
		case stored: // the nominator has left the view since an earlier version
			versions[i].Version = max(versions[i].Version, r.version)
		case len(versions) < MaxNominations:
			versions = append(versions, NominationVersion{r.token, r.version})
		}
	}
	return versions
}

// forgetRefusals drops the refusals of outdated nominations.
func (t *NominationTable) forgetRefusals(now time.Time) {
	t.refused = slices.DeleteFunc(t.refused, func(r refusal) bool { return outdatedNomination(r.notAfter, now) })
}
