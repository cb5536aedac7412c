package integration

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/members"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// modelRole is the one role of TestAccessModel. The list of every second member names it.
var modelRole = testutil.Must(pki.NewRoles("web"))

// A grantKey identifies a grant by its signer and its subject, which is either a chain's hash or a token.
type grantKey struct {
	signer pki.Key
	chain  [32]byte
	token  pki.TokenID
}

// A modelGrant says whether its subject holds modelRole, and whether it may grant that role.
type modelGrant struct{ holds, mayGrant bool }

// record notes the grants that a command has reported.
func (m *accessModel) record(done members.RevocationResult) {
	for _, g := range done.Grants {
		m.grants[grantKey{g.Signer, g.Chain, g.Token}] = modelGrant{!g.Roles.IsZero(), !g.MayGrant.IsZero()}
	}
}

// granted applies the rules of "Evaluating a chain's roles" in docs/internals/protocol.md to the recorded grants.
func (m *accessModel) granted(c pki.Chain) (result modelGrant) {
	last := c.Depth() - 1
	ownLink := c.Links()[last]
	token, standing := c.Token(last)
	// A member that joined with a standing token has the role of that token, and may not grant it.
	if _, pod := c.StandingToken(); pod {
		return modelGrant{holds: m.granted(c.Until(last - 1)).holds}
	}
	result.mayGrant = last == 0 // the default for a root
	// The grant of the highest ancestor that has signed one decides.
	for i, above := range c.Links() {
		signer := c.Until(i - 1) // zero for the founder key
		grant, found := m.grants[grantKey{signer: above.Nominator, chain: c.Hash()}]
		if !found && above.Nominator == ownLink.Nominator {
			grant, found = m.grants[grantKey{signer: ownLink.Nominator, token: token}]
		}
		if _, member := m.verify(signer); found {
			signerMayGrant := i == 0 || member && m.granted(signer).mayGrant
			result = modelGrant{grant.holds && signerMayGrant, grant.mayGrant && signerMayGrant && !standing && c.MayNominate()}
			break
		}
	}
	// A member that may grant the role can also grant it to itself.
	result.holds = result.holds || result.mayGrant && m.grants[grantKey{signer: c.Subject(), chain: c.Hash()}].holds
	return result
}

// holds reports whether the model expects x to hold the role.
func (m *accessModel) holds(x *modelMember) bool {
	_, member := m.verify(x.chain)
	return member && m.granted(x.chain).holds
}

// changeRoles gives a random member the role or removes it, or replaces the token of a member that joined with a standing
// token. It checks that a successful request has its effect, and that a removal warns of stopped servers.
func (m *accessModel) changeRoles() {
	target := m.pick(func(*modelMember) bool { return true })
	operator := m.pick(func(x *modelMember) bool {
		_, ancestor := target.chain.Place(x.id)
		return m.isActive(x) && (x == m.members[0] || ancestor || m.random.IntN(6) == 0)
	})
	req := access.RoleRequest{Peer: target.id, KeepMayGrant: m.random.IntN(2) == 0}
	if m.random.IntN(3) > 0 {
		req.Roles = modelRole
	}
	if m.random.IntN(3) > 0 {
		req.MayGrant = modelRole
	}
	token, pod := target.chain.StandingToken()
	if pod && m.isActive(target) && !target.doubtful && m.random.IntN(2) == 0 {
		m.replaceToken(target, req.Roles)
		return
	} else if pod {
		req.Peer, req.Token, req.KeepMayGrant = pki.ID{}, token.String(), true
	}
	heldBefore := m.holds(target)
	done, err := m.at(operator).changeRoles(req)
	m.note("%s sets the roles of %s to %q, may grant %q unless %t: %v", operator.name, target.name, req.Roles, req.MayGrant, req.KeepMayGrant, err)
	err = unlessApplied(err)
	if err != nil && !errors.Is(err, gossip.ErrNotAbove) && !m.isFull(err) {
		m.t.Errorf("changing the roles of %s: %v", target.name, err)
	}
	m.record(done)
	if err == nil && m.isActive(target) && m.holds(target) == req.Roles.IsZero() {
		m.t.Error("the request succeeded without effect")
	}
	absent := m.pick(func(x *modelMember) bool {
		_, member := m.verify(x.chain)
		affected := slices.ContainsFunc(done.Members, func(c access.Member) bool { return c.ID == x.id })
		return member && !x.running && !affected && x.chain.Mode() == pki.Server
	})
	if absent != nil && heldBefore && !m.holds(target) && !strings.Contains(fmt.Sprint(done.Warnings), "absent or cut off") {
		m.t.Errorf("%s is stopped, but the warnings are %q", absent.name, done.Warnings)
	}
}

// replaceToken has a pod switch to a new standing token of the first member.
func (m *accessModel) replaceToken(x *modelMember, roles pki.Roles) {
	root := m.members[0]
	token, issued := m.issue(root, node.NominateRequest{Mode: x.chain.Mode(), Life: 24 * time.Hour, Standing: true, Roles: roles})
	if !issued {
		return
	}
	m.grants[grantKey{signer: root.chain.Subject(), token: token.ID()}] = modelGrant{holds: !roles.IsZero()}
	testutil.NoError(m.t, x.parts.Enroller.UseToken(context.Background(), token.Reveal(), ""))
	m.note("%s switches to token %s with roles %q", x.name, token.ID(), roles)
	x.chain, x.stolen = x.parts.Self.Member().Chain(), x.parts.Self.Certificate()
	x.backup = ""
}

// checkRoles checks that every running member sees the roles of the model.
func (m *accessModel) checkRoles() {
	for _, observer := range m.choices(m.isActive) {
		for _, x := range m.members {
			if got := observer.parts.Self.RolesOf(x.chain); got.IsZero() == m.holds(x) {
				m.t.Errorf("%s sees %s with the roles %q; want the role held: %t", observer.name, x.name, got, m.holds(x))
			}
		}
	}
}

// grantsHash returns a hash of the node's grants that does not depend on their order.
func (tn *testNode) grantsHash() (hash uint64) {
	testutil.NoError(tn.nw.t, tn.parts.Loop.Do(context.Background(), func(_ time.Time, machine *gossip.Machine) {
		for _, g := range machine.Roles().All() {
			hash ^= g.Hash()
		}
	}))
	return hash
}
