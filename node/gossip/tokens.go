package gossip

import (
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

// newTokens makes the table of tokens, which knows as members those that the view holds.
func (m *Machine) newTokens(now time.Time, saved Saved) *tokens.Table {
	return tokens.New(tokens.Config{
		Identity: m.cfg.Identity, Genesis: m.cfg.Genesis, Chain: m.cfg.Chain, Random: m.cfg.Random, Secrets: m.cfg.Secrets,
		Restored: saved.Restored,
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
				m.stir(now)
			}
			return changed
		},
		prune: m.tokens.Forget,

		// Nominations can wait while the node is busy, and another peer may have them.
		shouldPull: func(now time.Time, peer *view.Entry, _ uint64) (Records, bool) {
			busy := m.gathering(now) || m.judge.Busy(now) && !m.attempt(peer.ID).warm
			return Records{}, m.mode() == pki.Server && !busy
		},
	}
}

func nominationKey(n tokens.Sealed) uint64 {
	id := n.TokenID()
	return binary.BigEndian.Uint64(id[:])
}

// Nominate makes a token of this node. Only its caller has the token afterwards; Effects save its public half.
func (m *Machine) Nominate(now time.Time, req NominateRequest) (pki.Token, pki.Nomination, error) {
	if why := m.lostMembership(now); why != "" {
		return pki.Token{}, pki.Nomination{}, access.Refusal("nominate: this node is no longer a member: " + why)
	}
	if req.Standing {
		return m.nominateStanding(now, req)
	}
	token, n, err := m.tokens.Nominate(now, req)
	if err != nil {
		return token, n, fmt.Errorf("nominate: %w%s", err, m.nominator())
	}
	m.stir(now)
	m.notice(KindNominated, Info, pki.ID{}, "token %s: %s mode, %s, valid for %s",
		n.TokenID(), n.Mode, counted(int(n.Uses), "use"), pki.Span(int64(req.Life.Seconds())))
	return token, n, nil
}

// nominator names a member that could nominate where this node may not.
func (m *Machine) nominator() string {
	for _, e := range m.view.Entries() {
		if e.State == view.Alive && e.Chain.MayNominate() && !m.cfg.Chain.MayNominate() {
			return "; run this on a member that can issue tokens, such as " + e.Name
		}
	}
	return ""
}

// counted is a number of things, for people.
func counted(n int, what string) string {
	if n == 1 {
		return "1 " + what
	}
	return fmt.Sprintf("%d %ss", n, what)
}

// Nomination finds the statement behind a token, of this node or of another.
func (m *Machine) Nomination(token pki.TokenID) (pki.Nomination, bool) {
	return m.tokens.Nomination(token)
}

// Admit judges a claim on a token of this node, and gives the joiner's chain. The use is counted once for a joiner,
// however often it asks; what Effects save makes it durable before the answer leaves. A refusal is a *pki.Refusal and changes nothing.
func (m *Machine) Admit(now time.Time, c pki.Claim) (pki.Chain, error) {
	chain, first, err := m.admit(now, c)
	if err != nil {
		m.notice(KindRefused, Warning, c.Binding.Joiner, "token %s, presented to %s: %v",
			c.Binding.Token, c.Binding.Acceptor.Short(), err)
		refusal, ok := errors.AsType[*pki.Refusal](err)
		m.effects.Notices[len(m.effects.Notices)-1].Unproven = ok && !refusal.Proven
		return chain, err
	}
	if first {
		m.recordAdmission(admissions.Record{Chain: chain, Seen: now.UnixMilli(), Witnessed: true})
		m.saveAdmissions(now, true)
		m.stir(now)
		m.notice(KindAdmitted, Info, c.Binding.Joiner, "joined in %s mode with token %s", chain.Mode(), c.Binding.Token)
	}
	return chain, nil
}

// admit refuses if this node has been evicted, because the new member would be rejected everywhere.
func (m *Machine) admit(now time.Time, c pki.Claim) (chain pki.Chain, first bool, err error) {
	_, known := m.tokens.Nomination(c.Binding.Token)
	if why := m.toldFromAbove(now); why != "" && known && c.Verify() == nil {
		return chain, false, &pki.Refusal{Reason: "the token's issuer is no longer a member: " + why, Proven: true}
	}
	return m.tokens.Admit(now, c)
}

// Revoke takes a token of this node back. The text is its ID or a prefix that fits no other.
func (m *Machine) Revoke(now time.Time, text string) (pki.Nomination, error) {
	n, changed, err := m.tokens.Revoke(now, text)
	if changed {
		m.stir(now)
		m.notice(KindRevoked, Info, pki.ID{}, "token %s", n.TokenID())
	}
	return n, err
}

// nominateStanding makes a standing token, and has all members know of it.
func (m *Machine) nominateStanding(now time.Time, req NominateRequest) (pki.Token, pki.Nomination, error) {
	token, r, err := pki.NewStanding(m.cfg.Secrets, m.cfg.Identity, m.cfg.Chain, m.cfg.Genesis.Network(), req.Mode, now, req.Life, req.Label, req.Addresses)
	if err == nil {
		var sealed pki.Envelope
		if sealed, err = r.Seal(m.cfg.Identity, m.cfg.Genesis.Network()); err == nil {
			err = m.Rule(now, sealed)
		}
	}
	if err != nil {
		return pki.Token{}, pki.Nomination{}, fmt.Errorf("nominate: %w", err)
	}
	m.notice(KindNominated, Info, pki.ID{}, "standing token %s: %s mode, valid for %s",
		r.Token, r.Mode, pki.Span(int64(req.Life.Seconds())))
	return token, pki.Nomination{
		Network: m.cfg.Genesis.Network(), Nominator: r.Sealer, TokenKey: token.Key(), Mode: r.Mode, NotBefore: now.Unix(), NotAfter: r.Joins, Label: r.Name,
	}, nil
}
