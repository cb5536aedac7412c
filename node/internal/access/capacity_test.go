package access

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// addRoot adds a member that the founder key admits.
func (w *world) addRoot(name string) *member {
	return w.join(name, func(key pki.Key) (pki.Chain, error) { return pki.AdmitRoot(w.founder, w.genesis, key, w.Now) })
}

// host adds a member that may not nominate, with a token of its own.
func (w *world) host(issuer *member, name string) *member {
	n := pki.Nomination{Mode: pki.Server, TokenKey: testutil.Identity("token of " + name).Key()}
	return w.join(name, func(key pki.Key) (pki.Chain, error) { return issuer.chain.Admit(issuer.Identity, key, n, w.Now) })
}

// fill has a member evict unknown IDs until the network has the given number of records.
func (w *world) fill(signer *member, total int) {
	for i := len(w.Existing); i < total; i++ {
		w.store(signer, pki.Revocation{Node: pki.ID{1, byte(i), byte(i >> 8)}, Out: true, Version: pki.Revocation{}.Next(w.Now)})
	}
}

// fillGrants has a member sign grants for unknown tokens until the network has the given number of grants.
func (w *world) fillGrants(signer *member, total int) {
	for i := len(w.Granted.All()); i < total; i++ {
		w.grant(signer, pki.Grant{Token: pki.TokenID{2, byte(i)}})
	}
}

// wantText checks that got, when printed, contains each of parts.
func wantText(t *testing.T, got any, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(fmt.Sprint(got), part) {
			t.Errorf("got %q, want it to contain %q", got, part)
		}
	}
}

// A smallWorld keeps its records in real tables that are small enough to fill.
type smallWorld struct {
	*world
	choose            *rand.Rand
	evictions         *records.RevocationTable
	grants            *records.GrantTable
	refusals, dropped int
}

// Sponsors under several roots admit, grant and evict two at a time, neither knowing of the other's change. When a table
// is full, the operator follows the advice in the error. Dropping records must never change a member's access. Signers
// stop before the limit and displace only the records of evicted signers, so an evicted member gains nothing by waiting
// for the table to fill.
func TestFullTablesChangeNoAccess(t *testing.T) {
	testenv.Long(t)
	for seed := range uint64(3) {
		w, _ := newWorld(t)
		w.addRoot("second root")
		s := &smallWorld{world: w, choose: rand.New(rand.NewPCG(seed, 75)), evictions: records.NewRevocationTable(pki.Key{}, nil)}
		s.grants = records.NewGrantTable(pki.Key{}, s.evictions, nil)
		s.TableLimit, s.evictions.Limit, s.grants.Limit = 32, 32, 32
		for step := 0; step < 100 && !t.Failed(); step++ {
			s.step()
		}
		// Each step checks access itself. This only makes sure that the run has filled the tables.
		if s.refusals == 0 || s.dropped == 0 {
			t.Errorf("seed %d: got %d refusals and %d dropped records, want some of each", seed, s.refusals, s.dropped)
		}
	}
}

// active returns the members that have access and satisfy ok.
func (s *smallWorld) active(ok func(*member) bool) []*member {
	n := New(s.Facts)
	return lists.Filter(s.members, func(m *member) bool { return hasAccess(n.current(m.ID())) && ok(m) })
}

// step applies concurrent plans of two random sponsors. If a table is full, it retires the members that the error names.
func (s *smallWorld) step() {
	sponsors := s.active(func(m *member) bool { return m.chain.MayNominate() })
	s.choose.Shuffle(len(sponsors), func(i, k int) { sponsors[i], sponsors[k] = sponsors[k], sponsors[i] })
	var plans []Plan
	var refusal error
	for _, signer := range sponsors[:2] {
		plan, err := s.randomPlan(signer)
		plans = append(plans, plan)
		if errors.Is(err, records.ErrFull) {
			refusal = err
			s.refusals++
		}
	}
	s.apply(plans...)
	// Follow the advice in the refusal, starting with the newest member. A retired root is replaced.
	for _, m := range slices.Backward(s.active(func(m *member) bool { return strings.Contains(fmt.Sprint(refusal), m.ID().Short()) })) {
		plan, _ := New(s.Facts).Plan(s.Founder, Request{Peer: m.ID(), KeepOthers: true, Force: true}) // a refused plan is empty
		s.apply(plan)
		if m.chain.Depth() == 1 {
			s.addRoot(fmt.Sprint("root ", len(s.members)))
		}
	}
}

// randomPlan admits a member with a role, or evicts one that signer has admitted.
func (s *smallWorld) randomPlan(signer *member) (Plan, error) {
	children := s.active(func(m *member) bool { return m.chain.Nominator() == signer.ID() })
	if i := s.choose.IntN(len(children) + 1); i < len(children) {
		return New(s.Facts).Plan(signer.Key(), evict(children[i]))
	}
	name, req := fmt.Sprint("member ", len(s.members)), RoleRequest{Roles: named("web")}
	if s.choose.IntN(3) == 0 {
		req.Peer, req.MayGrant = s.admit(signer, name, len(s.members)).ID(), req.Roles
	} else {
		req.Peer = s.host(signer, name).ID()
	}
	return New(s.Facts).PlanRoles(signer.Key(), signer.chain, req)
}

// apply passes plans through the tables, and compares the result with that of unlimited tables.
func (s *smallWorld) apply(plans ...Plan) {
	s.Now = s.Now.Add(time.Second)
	for _, plan := range plans {
		n := New(s.Facts)
		want, wantRoles := n.with(plan.Revocations...), n.Granted.With(n.with(plan.Revocations...), plan.Unsigned()...)
		s.evictions.Take(s.Now, n.asSigned(plan.Revocations))
		s.grants.Refresh()
		s.grants.Take(s.Now, lists.Map(plan.Unsigned(), func(g pki.Grant) records.SignedGrant {
			return records.SignedGrant{Grant: g, SignerChain: n.chainOf(g.Signer)}
		}), false)
		s.dropped += len(s.Existing) + len(plan.Revocations) - len(s.evictions.All())
		s.Existing, s.Granted = s.evictions.All(), s.grants.Set()
		for _, l := range n.links {
			if got := n.allows(s.evictions.Set(), l); got != n.allows(want, l) || s.Granted.Of(l.Chain) != wantRoles.Of(l.Chain) {
				s.t.Errorf("%s: dropping records changed its access or roles: got member %t with roles %v",
					l.Name, got, s.Granted.Of(l.Chain))
			}
		}
	}
}

// As the table fills up, new tokens are refused first, then evictions without --force, and finally all evictions that
// need a new record.
func TestSignersLeaveHeadroomForEvictions(t *testing.T) {
	w, root := newWorld(t)
	w.TableLimit = 32
	ops := w.admit(root, "ops", token1)
	a, b, c := w.host(root, "a"), w.host(root, "b"), w.host(root, "c")

	// At 7/8 of the limit, a new standing token is refused, but an eviction only warns.
	w.fill(ops, 28)
	wantText(t, New(w.Facts).CheckNewToken(root.Key(), false /* hasRoles */, true /* standing */),
		"reserved for removals", "g2g evict "+ops.ID().Short())
	wantText(t, w.do(root, evict(a)).Warnings, "stores 29 revocation records")

	// At 31/32, an eviction needs --force. It then takes the last place.
	w.fill(ops, 31)
	_, err := w.try(root, evict(b))
	wantText(t, err, "only with --force")
	w.do(root, Request{Peer: b.ID(), Force: true})
	if _, err := w.try(founderKey, Request{Peer: c.ID(), Force: true}); !errors.Is(err, records.ErrFull) {
		t.Errorf("eviction at a full table: got %v, want ErrFull", err)
	}

	// A vouch replaces a record, so it fits. Evicting ops fits too, because that displaces the records of ops.
	w.do(root, vouchFor(a))
	wantText(t, w.do(root, evict(ops)).Warnings, "members drop these records", " by ops")
}

// 900 records are far fewer than a table holds, but at 4 KiB each they leave no space for a new standing token.
func TestLargeRecordsCountByTheirSize(t *testing.T) {
	w, root := newWorld(t)
	for i := range 900 {
		w.Existing = append(w.Existing, records.SignedRevocation{
			Revocation: pki.Revocation{Signer: root.Key(), Node: pki.ID{1, byte(i), byte(i >> 8)}},
			Statement:  pki.Envelope{Payload: make([]byte, 4096)}, Chain: root.chain,
		})
	}
	if err := New(w.Facts).CheckNewToken(root.Key(), false /* hasRoles */, true /* standing */); !errors.Is(err, records.ErrFull) {
		t.Errorf("CheckNewToken with 900 records of 4 KiB: got %v, want ErrFull", err)
	}
}

// Allow lists refuse an evicted ID that has joined again, even after the signer of its eviction was evicted too. A full
// table must not drop that record.
func TestRecordThatAllowListsNeedIsNotDisplaced(t *testing.T) {
	w, root := newWorld(t)
	w.TableLimit = 32
	ops, old := w.admit(root, "ops", token1), w.host(root, "old")
	laptop := w.host(ops, "laptop")
	w.do(ops, evict(laptop))
	w.host(root, "laptop")               // laptop joins again, outside the branch of ops
	pod := w.pod(w.standing(ops), "pod") // pod could still join again, with another token
	w.do(ops, evict(pod))

	// Evicting ops makes its records droppable. An eviction that needs more space is then refused.
	w.fill(ops, 30)
	wantText(t, w.do(root, evict(ops)).Warnings, "regain access", "laptop", "pod")
	_, err := w.try(root, evict(old))
	wantText(t, err, "the table is full", "laptop")

	// Once other signers have evicted laptop and pod, nothing depends on the records of ops, and the eviction passes.
	w.do(founderKey, evict(laptop))
	w.do(root, evict(pod))
	w.do(root, evict(old))
}

// A reinstated member spreads its old records again. A vouch is refused if those records could overflow a table.
func TestSignerIsNotReinstatedIfItsRecordsNoLongerFit(t *testing.T) {
	w, root := newWorld(t)
	w.TableLimit = 32
	ops := w.admit(root, "ops", token1)
	w.host(ops, "host")

	// The records of ops still fit, so the vouch only warns that some may have been dropped.
	w.fill(ops, 24)
	w.do(root, evict(ops))
	wantText(t, w.do(root, vouchFor(ops)).Warnings, "check who returns")
	w.do(root, evict(ops))

	// Keep only the eviction of ops, as if its records had been dropped, and fill their space with newer ones.
	w.Existing = w.Existing[:1]
	w.fill(root, 24)
	_, err := w.try(root, vouchFor(ops))
	wantText(t, err, "may no longer fit")

	// Remove the 23 newer records, and mark the grants of ops as dropped instead.
	w.Existing = w.Existing[23:]
	w.Granted = records.NewGrantTable(pki.Key{}, records.NewRevocationTable(pki.Key{}, w.Existing), []records.SignedGrant{{Grant: pki.Grant{Signer: ops.Key()}, Dropped: true}}).Set()
	_, err = w.try(root, vouchFor(ops))
	wantText(t, err, "may no longer fit")
}

// A role can be removed even if the table of grants is full, unless the member shares its token's grant with another.
func TestRoleCanBeRemovedAtAFullTable(t *testing.T) {
	w, root := newWorld(t)
	w.TableLimit = 16
	// a and b each have a token of their own. shared and other have the same one. Each token gives the role web.
	a, b, shared, other := w.host(root, "a"), w.host(root, "b"), w.admit(root, "shared", token1), w.admit(root, "other", token1)
	for _, m := range []*member{a, b, shared} {
		token, _ := m.chain.Token(1)
		w.grant(root, pki.Grant{Token: token, Roles: named("web")})
	}

	// At 7/8 of the limit, a new role is refused, but a removal fits.
	w.fillGrants(root, 14)
	_, err := w.trySetRoles(root, RoleRequest{Peer: a.ID(), Roles: named("db")})
	wantText(t, err, "reserved for removals")
	w.setRoles(root, a, holds(""), mayGrant(""))

	// At the limit, a removal replaces the grant of the member's token. That is refused for the shared token.
	w.fillGrants(root, 16)
	w.setRoles(root, b, holds(""), mayGrant(""))
	w.wantRoles("after the removal", b, "")
	_, err = w.trySetRoles(root, RoleRequest{Peer: shared.ID()})
	wantText(t, err, "the table is full", "--token")
	w.wantRoles("after the refusal", other, "web")
	if len(w.Granted.All()) != 16 {
		t.Errorf("got %d grants, want 16", len(w.Granted.All()))
	}
}

// A signer with more records than a plan can carry over can still be retired. Its records about unknown IDs matter only
// below a kept member that can have descendants, which here is ops.
func TestSignerOfManyRecordsCanBeRetired(t *testing.T) {
	w, root := newWorld(t)
	ops := w.admit(root, "ops", token1)
	w.host(ops, "host")
	w.do(root, evict(w.host(ops, "laptop")))
	w.fill(root, 2*maxCarried)
	_, err := w.try(founderKey, evictKeepingOthers(root))
	wantText(t, err, "may apply below ops")

	// Preview the retirement with --force, without carrying it out.
	forced, err := New(w.Facts).Plan(w.Founder, Request{Peer: root.ID(), KeepOthers: true, Force: true})
	wantText(t, forced.Warnings, "regain access: ops", "stays so: laptop")
	if err != nil {
		t.Error(err)
	}

	// Once ops is retired, no kept member can have descendants, and the root can be retired without --force.
	w.do(root, evictKeepingOthers(ops))
	w.do(founderKey, evictKeepingOthers(root))
	w.wantAccess("host")
}

// A member that lost its right to grant still occupies space with its grants. A member that never had that right must
// not be able to block commands by filling the table.
func TestGrantsOfANarrowedSignerKeepTheirSpace(t *testing.T) {
	for _, narrowed := range []bool{false, true} {
		w, root := newWorld(t)
		w.TableLimit = 16
		ops := w.admit(root, "ops", token1)
		if narrowed {
			w.setRoles(root, ops, holds(""), mayGrant("")) // an explicit grant of nothing marks ops as narrowed
		}
		w.fillGrants(ops, 16)
		err := New(w.Facts).CheckNewToken(root.Key(), true /* hasRoles */, false /* standing */)
		if errors.Is(err, records.ErrFull) != narrowed {
			t.Errorf("narrowed=%t: CheckNewToken returned %v, want ErrFull only for a narrowed signer", narrowed, err)
		}
	}
}
