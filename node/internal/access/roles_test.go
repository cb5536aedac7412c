package access

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// named parses a space-separated list of roles.
func named(names string) pki.Roles { return testutil.Must(pki.NewRoles(strings.Fields(names)...)) }

// grant stores grants of a member, or of the founder key if signer is nil, without any check. It also applies the
// current evictions to all grants, so it is useful even with an empty list.
func (w *world) grant(signer *member, list ...pki.Grant) {
	identity, chain, all := w.founder, pki.Chain{}, w.Granted.All()
	if signer != nil {
		identity, chain = signer.Identity, signer.chain
	}
	for _, g := range list {
		g.Version = max(g.Version, uint64(w.Now.UnixMilli()))
		all = append(all, testutil.Must(records.OpenGrant(testutil.Must(g.Sign(identity, w.genesis.Network())), chain, w.genesis.Network())))
	}
	w.Granted = records.NewGrantTable(pki.Key{}, records.NewRevocationTable(pki.Key{}, w.Existing), all).Set()
}

// trySetRoles plans a change of roles and stores its grants. A nil signer stands for the founder key.
func (w *world) trySetRoles(signer *member, req RoleRequest) (Plan, error) {
	w.Now = w.Now.Add(time.Second)
	key, chain := w.Founder, pki.Chain{}
	if signer != nil {
		key, chain = signer.Key(), signer.chain
	}
	plan, err := New(w.Facts).PlanRoles(key, chain, req)
	w.grant(signer, plan.Unsigned()...)
	return plan, err
}

// holds and mayGrant label the space-separated lists of roles that tests pass to setRoles and narrow.
type (
	holds    string
	mayGrant string
)

// setRoles sets the roles that subject holds and may grant, and fails the test on an error.
func (w *world) setRoles(signer, subject *member, held holds, grantable mayGrant) {
	w.t.Helper()
	_, err := w.trySetRoles(signer, RoleRequest{Peer: subject.ID(), Roles: named(string(held)), MayGrant: named(string(grantable))})
	testutil.NoError(w.t, err)
}

// wantRoles checks that m holds exactly the roles in want.
func (w *world) wantRoles(when string, m *member, want string) {
	w.t.Helper()
	if got := w.Granted.Of(m.chain).Roles; got != named(want) {
		w.t.Errorf("%s: %s holds %q, want %q", when, m.name, got, want)
	}
}

// A request without authority fails, and its grant has no effect if it is signed all the same.
func TestGrantsWithoutAuthority(t *testing.T) {
	w, root := newWorld(t)
	ops, other := w.admit(root, "ops", token1), w.admit(root, "other", token2)
	host, token := w.admit(ops, "host", token3), w.standing(ops)
	pod := w.pod(token, "pod")
	w.setRoles(root, ops, holds(""), mayGrant("web"))
	for name, c := range map[string]struct {
		signer, subject *member
		role            string
	}{
		"upward": {ops, root, "web"}, "sideways": {ops, other, "web"}, "beyond its authority": {ops, host, "db"},
		"to itself": {host, host, "web"}, "as a pod": {pod, pod, "web"}, "to one pod": {root, pod, "web"},
	} {
		if _, err := w.trySetRoles(c.signer, RoleRequest{Peer: c.subject.ID(), Roles: named(c.role), KeepMayGrant: true}); !errors.Is(err, ErrNotAbove) {
			t.Errorf("%s: got %v, want ErrNotAbove", name, err)
		}
		w.grant(c.signer, pki.Grant{Chain: c.subject.chain.Hash(), Roles: named(c.role), MayGrant: named(c.role)})
		w.wantRoles(name, c.subject, "")
	}

	// A token's grant is cut down to what its issuer may grant, and gives pods no right to grant.
	w.grant(ops, pki.Grant{Token: token.ID(), Roles: named("web db"), MayGrant: named("web")})
	if got := w.Granted.Of(pod.chain); got != (records.HeldRoles{Roles: named("web")}) {
		t.Errorf("the pod has %+v, want the role web and no right to grant", got)
	}
}

// A member can give itself a role that it may grant, and remove it again. An ancestor removes that role only by taking
// away the right to grant it.
func TestMemberGivesItselfARole(t *testing.T) {
	w, root := newWorld(t)
	ops := w.admit(root, "ops", token1)
	w.setRoles(root, ops, holds(""), mayGrant("web"))
	for _, m := range []*member{root, ops} {
		for _, held := range []string{"web", "", "web"} {
			w.setRoles(m, m, holds(held), mayGrant(""))
			w.wantRoles("by its own grant", m, held)
		}
	}
	if _, err := w.trySetRoles(root, RoleRequest{Peer: ops.ID(), KeepMayGrant: true}); !errors.Is(err, ErrNotAbove) {
		t.Errorf("removal without effect: got %v, want ErrNotAbove", err)
	}
	w.setRoles(root, ops, holds(""), mayGrant(""))
	w.wantRoles("once it may not grant it", ops, "")
}

// A member that has joined again can return to its earlier admission, so a removal of roles clears that admission too.
// If the earlier admission came from a standing token, whose members share their roles, the plan only warns.
func TestRemovalCoversEveryAdmission(t *testing.T) {
	for _, pod := range []bool{false, true} {
		w, root := newWorld(t)
		token := w.standing(root)
		w.grant(root, pki.Grant{Token: token.ID(), Roles: named("web")})
		host := w.admit(root, "host", token1)
		w.setRoles(root, host, holds("web"), mayGrant(""))
		if pod {
			w.setRoles(root, host, holds(""), mayGrant(""))
			w.pod(token, "host")
		}
		earlier := &member{name: "the earlier admission", chain: host.chain}
		rejoined := w.admit(root, "host", token2)
		plan := testutil.Must(w.trySetRoles(root, RoleRequest{Peer: rejoined.ID()}))
		if len(plan.Warnings) > 0 != pod {
			t.Errorf("pod=%t: got warnings %q, want some only for a pod", pod, plan.Warnings)
		} else if !pod {
			w.wantRoles("after the removal", earlier, "")
		}
	}
}

// A change of roles warns of members that have switched away from the token, and of open tokens that lose roles because
// their issuer may no longer grant them.
func TestChangesToTokensAreReported(t *testing.T) {
	w, root := newWorld(t)
	ops := w.admit(root, "ops", token1)
	w.setRoles(root, ops, holds(""), mayGrant("web"))
	old, next := w.standing(ops), w.standing(ops)
	w.grant(ops, pki.Grant{Token: old.ID(), Roles: named("web")}, pki.Grant{Token: next.ID(), Roles: named("web")})
	w.pod(old, "pod")
	w.pod(next, "pod") // the same pod switches tokens
	for _, c := range []struct {
		req  RoleRequest
		want string
	}{
		{RoleRequest{Token: old.ID().String()}, "have switched"},                  // removes the old token's roles
		{RoleRequest{Peer: ops.ID()}, next.ID().String() + " will hold no roles"}, // removes the issuer's right to grant
	} {
		if plan := testutil.Must(w.trySetRoles(root, c.req)); !strings.Contains(fmt.Sprint(plan.Warnings), c.want) {
			t.Errorf("the warnings are %q, want %q", plan.Warnings, c.want)
		}
	}
}

// An issuer that copies the ID of another issuer's token into a link does not get that token's roles.
func TestForgedTokenIDInLinkGivesNoRoles(t *testing.T) {
	w, root := newWorld(t)
	rogue, honest := w.admit(root, "rogue", token1), w.admit(root, "honest", token2)
	token, _ := honest.chain.Token(1)
	w.grant(root, pki.Grant{Token: token, Roles: named("db")})
	// Overwrite the token ID at the end of the last link, and sign the link again.
	b := w.admit(rogue, "forged", token2).chain.Bytes()
	const linkPayloadSize = 116
	payload := b[len(b)-pki.SignatureSize-linkPayloadSize : len(b)-pki.SignatureSize]
	copy(payload[len(payload)-len(token):], token[:])
	copy(b[len(b)-pki.SignatureSize:], testutil.Must(rogue.Sign(pki.DomainAdmission, w.genesis.Network(), payload)).Signature)
	w.wantRoles("with the token", honest, "db")
	w.wantRoles("with its ID in the link", &member{name: "forged", chain: testutil.Must(pki.VerifyChain(b, w.genesis))}, "")
}

// host has the role web from ops, and loses it in each of these ways.
func TestRolesAreLost(t *testing.T) {
	for name, lose := range map[string]func(w *world, root, ops, host *member){
		"removed":         func(w *world, _, ops, host *member) { w.setRoles(ops, host, holds(""), mayGrant("")) },
		"overridden":      func(w *world, root, _, host *member) { w.setRoles(root, host, holds(""), mayGrant("")) },
		"signer narrowed": func(w *world, root, ops, _ *member) { w.setRoles(root, ops, holds(""), mayGrant("db")) },
		"root narrowed":   func(w *world, root, _, _ *member) { w.setRoles(founderKey, root, holds(""), mayGrant("db")) },
		"signer evicted":  func(w *world, root, ops, _ *member) { w.do(root, evict(ops)) },
		"evicted":         func(w *world, root, _, host *member) { w.do(root, evict(host)) },
		"joined again":    func(w *world, _, ops, _ *member) { w.admit(ops, "host", token9) },
		"kept without a grant": func(w *world, root, ops, host *member) {
			w.store(root, pki.Revocation{Node: ops.ID(), Out: true, Version: 1, Kept: []pki.ChainPin{host.chain.Pin()}})
			w.grant(nil) // adds no grant, but applies the eviction to the existing ones
		},
		"signed while evicted": func(w *world, root, ops, host *member) {
			w.do(root, evict(ops))
			w.Now = w.Now.Add(time.Hour)
			w.grant(ops, pki.Grant{Chain: host.chain.Hash(), Roles: named("web db")})
			w.do(root, vouchFor(ops))
		},
	} {
		w, root := newWorld(t)
		ops := w.admit(root, "ops", token1)
		host := w.admit(ops, "host", token2)
		w.setRoles(root, ops, holds(""), mayGrant("web db"))
		w.setRoles(ops, host, holds("web"), mayGrant(""))
		w.wantRoles("before it is "+name, host, "web")
		lose(w, root, ops, host)
		w.wantRoles(name, host, "")
	}
}

// An evicted signer's removal still overrides a lower signer, even if nothing signs it again.
func TestRemovalsOutliveTheirSigner(t *testing.T) {
	w, root := newWorld(t)
	ops := w.admit(root, "ops", token1)
	team := w.admit(ops, "team", token2)
	host := w.admit(team, "host", token3)
	w.setRoles(root, team, holds(""), mayGrant("web"))
	w.setRoles(team, host, holds("web"), mayGrant(""))
	w.setRoles(ops, host, holds(""), mayGrant(""))

	// Plan the retirement of ops, but store only its revocation record, without the grant that carries the removal.
	network := New(w.Facts)
	plan := testutil.Must(network.Plan(root.Key(), evictKeepingOthers(ops)))
	if len(plan.Grants) != 1 || network.CheckCarried(root.Key(), plan.Revocations) == nil {
		t.Errorf("got grants %+v, want exactly one, without which CheckCarried refuses the plan", plan.Grants)
	}
	w.store(root, plan.Revocations[0])
	w.grant(nil) // adds no grant, but applies the eviction to the existing ones
	w.wantAccess("root", "team", "host")
	w.wantRoles("after the eviction", host, "")
	if _, err := w.trySetRoles(team, RoleRequest{Peer: host.ID(), Roles: named("web")}); !strings.Contains(fmt.Sprint(err), "run this on root") {
		t.Errorf("grant by the lower signer: got %v, want the advice to run it on root", err)
	}
}

// A member that was evicted with the signer of its grant gets its roles back when Reinstate restores it.
func TestReinstatedMembersKeepTheirRoles(t *testing.T) {
	w, root := newWorld(t)
	ops := w.admit(root, "ops", token1)
	host := w.admit(ops, "host", token2)
	w.setRoles(root, ops, holds(""), mayGrant("web"))
	w.setRoles(ops, host, holds("web"), mayGrant(""))
	w.do(root, evict(ops))
	w.do(root, Request{Peer: ops.ID(), KeepOthers: true, Reinstate: true})
	w.wantRoles("after it was reinstated", host, "web")
}

// A rolesModel makes random changes, and checks each against a simple statement of the rules.
type rolesModel struct {
	*world
	random *rand.Rand
}

// some returns a random subset of the roles a and b.
func (m rolesModel) some() (r pki.Roles) {
	for _, role := range []string{"a", "b"} {
		if m.random.IntN(3) > 0 {
			r = r.Union(named(role))
		}
	}
	return r
}

// pick returns a random member that satisfies ok.
func (m rolesModel) pick(ok func(*member) bool) *member {
	list := slices.DeleteFunc(slices.Clone(m.members), func(x *member) bool { return !ok(x) })
	return list[m.random.IntN(len(list))]
}

func (m rolesModel) isMember(x *member) bool {
	_, ok := m.verify(x.chain)
	return ok
}

// change makes one random change: an admission in the first steps, and then a change of roles, an eviction or a vouch.
// It returns the plan, which is empty if the request was refused, and whether the change may add roles.
func (m rolesModel) change(step int) (plan Plan, mayGain bool) {
	target := m.pick(func(*member) bool { return true })
	signer := m.pick(func(x *member) bool {
		_, above := target.chain.Place(x.ID())
		// The root can always sign. Other signers are ancestors of the target, or sometimes any sponsor.
		return x == m.members[0] || m.isMember(x) && x.chain.MayNominate() && (above || m.random.IntN(8) == 0)
	})
	token, _ := target.chain.Token(target.chain.Depth() - 1)
	switch n := m.random.IntN(12); {
	case step < 6 && target.chain.MayNominate():
		m.admit(target, fmt.Sprint("n", step), step%2)
	case step < 9:
		m.pod(m.standing(signer), fmt.Sprint("pod", step))
	case n < 7:
		req := RoleRequest{Peer: target.ID(), Roles: m.some(), MayGrant: m.some(), KeepMayGrant: m.random.IntN(3) == 0}
		if n < 2 {
			req.Peer, req.Token = pki.ID{}, token.String()
		}
		plan, err := m.trySetRoles(signer, req)
		// A successful request has its effect, unless the plan warns that the member's own grant overrides its token's.
		if got := m.Granted.Of(target.chain).Roles; err == nil && !strings.Contains(fmt.Sprint(plan.Warnings), target.name+" has a grant") && m.isMember(target) && got != req.Roles {
			m.t.Errorf("step %d: %s holds %q after a request for %q", step, target.name, got, req.Roles)
		}
		return plan, true
	case target == m.members[0]: // the root is never evicted
	case m.isMember(target):
		plan, _ = m.try(signer, Request{Peer: target.ID(), KeepOthers: n < 11})
	default:
		plan, _ = m.try(signer, vouchFor(target))
		return plan, true
	}
	return plan, false
}

// justified reports whether the founder key, or a member at or above x that may grant it, has stated a role.
func (m rolesModel) justified(x *member, role string) bool {
	return slices.ContainsFunc(m.Granted.All(), func(g records.SignedGrant) bool {
		i, above := x.chain.Place(g.Signer.ID())
		return g.Roles.Has(role) && above && m.Granted.Of(x.chain.Until(i)).MayGrant.Has(role)
	})
}

// In random networks, a successful request has its effect, a preview lists exactly the changes, an
// eviction gives no role and takes none from those that the first member keeps, and every role comes
// from an ancestor that may grant it.
func TestRolesModel(t *testing.T) {
	testenv.Long(t)
	for seed := range uint64(25) {
		w, root := newWorld(t)
		m := rolesModel{w, rand.New(rand.NewPCG(seed, 55))}
		for step := 0; step < 50 && !t.Failed(); step++ {
			before := map[*member]records.HeldRoles{}
			for _, x := range m.members {
				before[x] = m.Granted.Of(x.chain)
			}
			plan, mayGain := m.change(step)
			for x, was := range before {
				is, previewed := m.Granted.Of(x.chain), was
				if i := slices.IndexFunc(plan.Members, func(p Member) bool { return p.ID == x.ID() }); i >= 0 {
					previewed = plan.Members[i].RolesAfter
				}
				signedByRoot := len(plan.Revocations) > 0 && plan.Revocations[0].Signer == root.Key()
				switch {
				case is != previewed:
					t.Errorf("seed %d, step %d: %s has %+v, but the preview says %+v", seed, step, x.name, is, previewed)
				case !mayGain && (is.Intersect(was) != is || signedByRoot && m.isMember(x) && is != was):
					t.Errorf("seed %d, step %d: an eviction changed %s from %+v to %+v", seed, step, x.name, was, is)
				case slices.ContainsFunc(is.Roles.Names(), func(role string) bool { return !m.justified(x, role) }):
					t.Errorf("seed %d, step %d: no ancestor of %s may grant %s", seed, step, x.name, is.Roles)
				}
			}
		}
	}
}
