package gossip

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/admissions"
	"github.com/g2g-net/g2g/node/tokens"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

type (
	// NominateRequest holds the options for issuing a token.
	NominateRequest = tokens.Request

	// SealedNomination is a nomination together with its signature.
	SealedNomination = tokens.Sealed
)

// newTokens returns the token table, which treats the peers in the view as members.
func (m *Machine) newTokens(now time.Time, saved Saved) *tokens.Table {
	return tokens.New(tokens.Config{
		Identity: m.cfg.Identity, Genesis: m.cfg.Genesis, Chain: m.cfg.Chain, Random: m.cfg.Random, Secrets: m.cfg.Secrets,
		Member: func(id pki.ID) (pki.Chain, bool) {
			if e := m.view.Get(id); e != nil && e.State != view.Evicted {
				return e.Chain, true
			}
			return pki.Chain{}, false
		},
		Out: func(c pki.Chain) error {
			_, err := m.rulings.Set().Judge(c)
			return err
		},
	}, now, saved.Nominations, saved.Claims)
}

// nominationTable has no pushes and no export: nominations are only pulled, and saved one by one.
func (m *Machine) nominationTable() recordTable {
	return recordTable{
		hash:    m.tokens.Hash,
		request: func() PullRequest { return PullRequest{Versions: m.tokens.Versions()} },
		missing: func(req PullRequest) Records { return Records{Nominations: m.tokens.Newer(req.Versions)} },
		take: func(now time.Time, _ pki.ID, in Records) bool {
			changed := m.tokens.Take(now, in.Nominations) > 0
			if changed {
				m.markChanged(now)
			}
			return changed
		},
		prune: m.tokens.Forget,

		// Nominations can wait while the node is busy, and another peer may have them.
		shouldPull: func(now time.Time, peer *view.Entry, _ uint64) (Records, bool) {
			handshakeCanWait := m.busy(now) && !m.peerState(peer.ID).warm
			busy := m.gathering(now) || handshakeCanWait
			return Records{}, m.mode() == pki.Server && !busy
		},
	}
}

func nominationKey(n tokens.Sealed) uint64 {
	id := n.TokenID()
	return binary.BigEndian.Uint64(id[:])
}

// Nominate issues a token. Only the caller gets the secret; Effects saves the nomination.
func (m *Machine) Nominate(now time.Time, req NominateRequest) (pki.Token, pki.Nomination, error) {
	if why := m.lostMembership(now); why != "" {
		return pki.Token{}, pki.Nomination{}, access.Refusal("nominate: this node is no longer a member: " + why)
	}
	granted := req.Roles.Union(req.MayGrant)
	if req.Standing || !granted.IsZero() {
		network := access.New(m.Facts(now, nil))
		err := cmp.Or(network.CheckAuthority(m.cfg.Chain, granted), network.CheckNewToken(m.cfg.Identity.Key(), !granted.IsZero(), req.Standing))
		if err != nil {
			return pki.Token{}, pki.Nomination{}, fmt.Errorf("nominate: %w%s", err, m.nominator())
		}
	}
	if granted.IsZero() {
		return m.nominate(now, req)
	}
	req.NoNominate = req.MayGrant.IsZero()
	token, n, err := m.nominate(now, req)
	if err != nil {
		return token, n, err
	}
	g := pki.Grant{
		Token: token.ID(), Version: pki.Ruling{}.Next(now), Name: req.Label, Roles: req.Roles, MayGrant: req.MayGrant,
		Until: cmp.Or(token.Ends(), n.NotAfter), // see keepGrant
	}
	if err := m.SignGrants(now, g); err != nil { // no one learns the token's secret
		return pki.Token{}, pki.Nomination{}, fmt.Errorf("nominate: %w", err)
	}
	return token, n, nil
}

func (m *Machine) nominate(now time.Time, req NominateRequest) (pki.Token, pki.Nomination, error) {
	if req.Standing {
		return m.nominateStanding(now, req)
	}
	token, n, err := m.tokens.Nominate(now, req)
	if err != nil {
		return token, n, fmt.Errorf("nominate: %w%s", err, m.nominator())
	}
	m.markChanged(now)
	m.emit(KindNominated, Info, pki.ID{}, "token %s: %s mode, %s, valid for %s",
		n.TokenID(), n.Mode, counted(int(n.Uses), "use"), pki.Span(int64(req.Life.Seconds())))
	return token, n, nil
}

// nominator returns advice that names a member that can issue tokens, if this node cannot.
func (m *Machine) nominator() string {
	for _, e := range m.view.Entries() {
		if e.State == view.Alive && e.Chain.MayNominate() && !m.cfg.Chain.MayNominate() {
			return "; run this on a member that can issue tokens, such as " + e.Name
		}
	}
	if m.cfg.Chain.MayNominate() || m.cfg.Chain.Depth() == pki.MaxDepth { // that error has the advice already
		return ""
	}
	return "; if no member can issue tokens, add one with g2g join --founder-key"
}

// counted formats a count with its noun, as in "2 uses".
func counted(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// Nomination returns the public record of any member's token.
func (m *Machine) Nomination(token pki.TokenID) (pki.Nomination, bool) {
	return m.tokens.Nomination(token)
}

// Admit verifies a claim on one of this node's tokens and returns the joiner's chain. Repeated
// claims by one joiner count as one use. The driver must save Effects before it responds. A
// rejection is a *pki.Refusal and changes nothing.
func (m *Machine) Admit(now time.Time, c pki.Claim) (pki.Chain, error) {
	chain, first, err := m.admit(now, c)
	if err != nil {
		m.emit(KindRefused, Warning, c.Binding.Joiner, "token %s, presented to %s: %v",
			c.Binding.Token, c.Binding.Acceptor.Short(), err)
		refusal, ok := errors.AsType[*pki.Refusal](err)
		m.effects.Notices[len(m.effects.Notices)-1].Unproven = ok && !refusal.Proven
		return chain, err
	}
	_ = m.keepGrant(now, chain) // keepUsedGrants tries again
	if first {
		m.recordAdmission(admissions.Record{Chain: chain, Seen: now.UnixMilli(), Witnessed: true})
		m.saveAdmissions(now, true)
		m.markChanged(now)
		m.emit(KindAdmitted, Info, c.Binding.Joiner, "joined in %s mode with token %s", chain.Mode(), c.Binding.Token)
	}
	return chain, nil
}

// admit refuses if this node has been evicted, because the new member would be rejected everywhere.
func (m *Machine) admit(now time.Time, c pki.Claim) (chain pki.Chain, first bool, err error) {
	_, known := m.tokens.Nomination(c.Binding.Token)
	if why := m.ancestorRejection(now); why != "" && known && c.Verify() == nil {
		return chain, false, &pki.Refusal{Reason: "the token's issuer is no longer a member: " + why, Proven: true}
	}
	return m.tokens.Admit(now, c)
}

// Revoke revokes one of this node's tokens, given its ID or a unique prefix.
func (m *Machine) Revoke(now time.Time, text string) (pki.Nomination, error) {
	n, changed, err := m.tokens.Revoke(now, text)
	if changed {
		m.markChanged(now)
		m.emit(KindRevoked, Info, pki.ID{}, "token %s", n.TokenID())
	}
	return n, err
}

// nominateStanding issues a standing token and spreads its record.
func (m *Machine) nominateStanding(now time.Time, req NominateRequest) (pki.Token, pki.Nomination, error) {
	fail := func(err error) (pki.Token, pki.Nomination, error) {
		return pki.Token{}, pki.Nomination{}, fmt.Errorf("nominate: %w%s", err, m.nominator())
	}
	network := m.cfg.Genesis.Network()
	token, ruling, err := pki.NewStanding(m.cfg.Secrets, m.cfg.Identity, m.cfg.Chain, network, req.Mode, now, req.Life, req.Label, req.Addresses)
	if err != nil {
		return fail(err)
	}
	signed, err := ruling.Seal(m.cfg.Identity, network)
	if err != nil {
		return fail(err)
	}
	if err := m.Rule(now, signed); err != nil {
		return fail(err)
	}
	m.emit(KindNominated, Info, pki.ID{}, "standing token %s: %s mode, valid for %s",
		ruling.Token, ruling.Mode, pki.Span(int64(req.Life.Seconds())))
	return token, pki.Nomination{
		Network: network, Nominator: ruling.Sealer, TokenKey: token.Key(), Mode: ruling.Mode,
		NotBefore: now.Unix(), NotAfter: ruling.Joins, Label: ruling.Name,
	}, nil
}
