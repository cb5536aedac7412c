package tokens

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// ErrNoToken is a token ID that fits no nomination of this node, or more than one. Nothing was changed.
var ErrNoToken = errors.New("no such token was issued by this node")

// NoMatch is the error for an ID prefix that does not select exactly one token. Its value is the
// number of tokens that match. It wraps [ErrNoToken].
type NoMatch int

func (n NoMatch) Error() string {
	if n == 0 {
		return ErrNoToken.Error()
	}
	return fmt.Sprintf("the prefix matches %d tokens; use a longer one", int(n))
}

func (NoMatch) Unwrap() error { return ErrNoToken }

// A Request is what an operator asks a token to be.
type Request struct {
	Mode       pki.Mode
	Life       time.Duration
	Uses       uint32
	For        pki.ID // zero for anybody
	Label      string
	NoNominate bool     // whoever joins by it may not nominate
	Addresses  []string // Registration addresses that stand in the token
	Standing   bool     // the token admits without a nominator: Life is for how long, Uses, For and NoNominate do not count
}

// Nominate makes a token of this node. Only its caller has the token afterwards; the table keeps its public half.
func (t *Table) Nominate(now time.Time, req Request) (token pki.Token, n pki.Nomination, err error) {
	if err := t.cfg.Chain.NominateError(); err != nil {
		return token, n, err
	}
	token, n, err = NewNomination(t.cfg.Secrets, t.cfg.Identity, t.cfg.Genesis.Network(), now, req)
	if err != nil {
		return pki.Token{}, pki.Nomination{}, err
	}
	sealed, err := n.Seal(t.cfg.Identity)
	if err != nil {
		return pki.Token{}, pki.Nomination{}, err
	}
	room, ok := t.wants(now, n)
	if !ok {
		return pki.Token{}, pki.Nomination{}, fmt.Errorf("too many tokens: this node already tracks %d; "+
			"wait for some to expire", len(t.entries))
	}
	t.entries = slices.Clone(t.entries) // a picture may hold the old list
	t.take(Sealed{n, sealed}, room)
	t.rehash()
	return token, n, nil
}

// NewNomination draws a token and makes the statement behind it, which is neither sealed nor kept yet.
func NewNomination(random io.Reader, nominator *pki.Identity, network pki.NetworkID, now time.Time, req Request) (pki.Token, pki.Nomination, error) {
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

// Admit judges a claim on a token of this node, and gives the joiner's chain. The use is counted once for a joiner, however often it asks; first
// tells that it was now. A refusal is a *pki.Refusal and changes nothing.
func (t *Table) Admit(now time.Time, c pki.Claim) (chain pki.Chain, first bool, err error) {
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
	if done, ok := t.claims[claimKey{c.Binding.Token, c.Binding.Joiner}]; ok && c.Binding.Mode == n.Mode {
		if chain, err = pki.VerifyChain(done.Chain, t.cfg.Genesis); err == nil {
			err = t.out(chain)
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

// use admits a joiner whose claim was judged.
func (t *Table) use(now time.Time, n pki.Nomination, c pki.Claim) (pki.Chain, error) {
	chain, err := t.cfg.Chain.Admit(t.cfg.Identity, c.JoinerKey, n, now)
	if err != nil {
		return pki.Chain{}, err
	}
	if err := t.out(chain); err != nil {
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

// out refuses a joiner whose identity, or whose token, was evicted from here or from above.
func (t *Table) out(chain pki.Chain) error {
	if t.cfg.Out == nil {
		return nil
	}
	err := t.cfg.Out(chain)
	if err == nil {
		return nil
	}
	reason := err.Error()
	if why, ok := errors.AsType[*pki.Eviction](err); ok && why.Ruling.Node == chain.Subject().ID() {
		reason += "; with a new identity it can join"
	}
	return &pki.Refusal{Reason: reason, Proven: true}
}

// renew seals a new version of a nomination of this node.
func (t *Table) renew(n pki.Nomination) error {
	sealed, err := n.Seal(t.cfg.Identity)
	if err != nil {
		return err
	}
	t.entries = slices.Clone(t.entries) // a picture may hold the old list
	t.set(Sealed{n, sealed})
	t.rehash()
	t.changes.put = append(t.changes.put, Sealed{n, sealed})
	return nil
}

// Revoke takes a token of this node back. The text is its ID or a prefix that fits no other. changed tells that it was not revoked before.
func (t *Table) Revoke(now time.Time, text string) (n pki.Nomination, changed bool, err error) {
	var found []pki.Nomination
	for i, n := range t.entries {
		if text != "" && strings.HasPrefix(t.ids[i].String(), text) && t.own(n.Nomination) {
			found = append(found, n.Nomination)
		}
	}
	if len(found) != 1 {
		return n, false, fmt.Errorf("revoke %.32q: %w", text, NoMatch(len(found)))
	}
	if found[0].RevokedAt != 0 {
		return found[0], false, nil
	}
	n = found[0].Revoked(now)
	if err := t.renew(n); err != nil {
		return pki.Nomination{}, false, fmt.Errorf("revoke: %w", err)
	}
	return n, true, nil
}
