package access

import (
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

// wantUndone checks for one warning with the given text, or none if that is empty.
func (w *world) wantUndone(text string) {
	w.t.Helper()
	w.wantOneWarning(New(w.Facts).UndoneRemovals(), text)
}

// wantOneWarning checks that got is one warning with the given text, or empty if that is.
func (w *world) wantOneWarning(got []LimitWarning, text string) {
	w.t.Helper()
	wantText(w.t, got, text)
	if len(got) != min(1, len(text)) {
		w.t.Errorf("got warnings %q, want %d", got, min(1, len(text)))
	}
}

// partitioned makes two changes in order, without the second seeing the first, and then merges their records.
func (w *world) partitioned(first, second func()) {
	existing, granted := slices.Clone(w.Existing), w.Granted
	first()
	// Set the results of the first change aside, and return to the state before it.
	existing, w.Existing, granted, w.Granted = w.Existing, existing, w.Granted, granted
	second()
	for _, s := range existing {
		if New(w.Facts).held(s.Signer, subjectOf(s.Revocation)).Version < s.Version {
			w.Existing = append(slices.DeleteFunc(w.Existing, func(old records.SignedRevocation) bool { return sameAs(s.Revocation)(old.Revocation) }), s)
		}
	}
	w.Granted = records.NewGrantTable(pki.Key{}, records.NewRevocationTable(pki.Key{}, w.Existing), slices.Concat(granted.All(), w.Granted.All())).Set()
}

// If a signer is retired by someone who has not seen its removal, the removal is undone. A warning says so until the
// removal is repeated, however often the retirement is signed again.
func TestUndoneRemovalsAreReported(t *testing.T) {
	type fixture struct {
		*world
		root, ops, host *member
		token           pki.Token
	}
	setTokenRoles := func(s fixture, by *member, list string) {
		testutil.Must(s.trySetRoles(by, RoleRequest{Token: s.token.ID().String(), Roles: named(list)}))
	}
	for name, c := range map[string]struct {
		remove func(s fixture, by *member)
		want   string
		lasts  bool // beyond undoneWarningPeriod
	}{
		"eviction":        {func(s fixture, by *member) { s.do(by, evict(s.host)) }, "host (by ops)", false},
		"revocation":      {func(s fixture, by *member) { s.do(by, revoke(s.token)) }, "(by ops)", false},
		"role":            {func(s fixture, by *member) { s.setRoles(by, s.host, holds(""), mayGrant("db")) }, "host (web)", true},
		"right to grant":  {func(s fixture, by *member) { s.narrow(by, s.host, mayGrant("")) }, "host (db)", true},
		"role of a token": {func(s fixture, by *member) { setTokenRoles(s, by, "") }, "(web)", true},
	} {
		for signer, founder := range map[string]bool{"root": false, "founder key": true} {
			t.Run(name+"/"+signer, func(t *testing.T) {
				var s fixture
				reset := func() {
					s.world, s.root, s.ops, s.host = delegation(t)
					s.narrow(s.ops, s.host, mayGrant("db"))
					s.token = s.standing(s.ops)
					s.pod(s.token, "pod")
					setTokenRoles(s, s.ops, "web")
					s.admit(s.ops, "kept", token3)
					if founder {
						s.root = founderKey
					}
				}
				remove := func() { c.remove(s, s.ops) }
				retire := func() { s.do(s.root, evictKeepingOthers(s.ops)) }

				// The retirement has seen the removal, and carries it over.
				reset()
				remove()
				retire()
				s.wantUndone("")

				// A removal that ops signs after its retirement was never in force.
				reset()
				s.partitioned(retire, remove)
				s.wantUndone("")

				// The retirement has missed the removal. The warning lasts until the removal is repeated.
				reset()
				s.partitioned(remove, retire)
				s.wantUndone(c.want)
				s.Now = s.Now.Add(time.Minute)
				retire()
				s.wantUndone(c.want)
				s.do(s.root, vouchFor(s.admit(s.ops, "missed", token4)))
				s.wantUndone(c.want)
				c.remove(s, s.root)
				s.wantUndone("")
				retire()
				s.wantUndone("")

				// If nobody repeats the removal, only the warning about an eviction ends by itself.
				reset()
				s.partitioned(remove, retire)
				s.Now = s.Now.Add(undoneWarningPeriod)
				if c.lasts {
					s.wantUndone(c.want)
				} else {
					s.wantUndone("")
				}
			})
		}
	}
}

// Roles that an ancestor gives on purpose, before or after a retirement, and a vouch for a member that the retired
// signer had evicted, are not reported as undone removals.
func TestDeliberateChangesAreNotUndoneRemovals(t *testing.T) {
	w, root, ops, host := delegation(t)
	guest := w.admit(ops, "guest", token3)
	deeper := w.admit(guest, "deeper", token4)
	w.do(ops, evict(deeper))
	w.setRoles(root, host, holds("web db"), mayGrant(""))
	w.do(root, evictKeepingOthers(ops))
	w.wantUndone("")
	w.setRoles(root, host, holds("db"), mayGrant(""))
	w.do(root, vouchFor(deeper))
	w.wantUndone("")
}

// A retirement that has missed an eviction copies the more lenient record that the eviction replaced. That copy does not
// count as a decision.
func TestCopyOfOutdatedRecordIsReported(t *testing.T) {
	w, root, ops, host := delegation(t)
	token := w.standing(host)
	w.pod(token, "pod")
	w.do(ops, revoke(token))
	evictMembers := Request{Token: token.ID().String()}
	w.partitioned(func() { w.do(ops, evictMembers) }, func() { w.do(root, evictKeepingOthers(ops)) })
	w.wantAccess("root", "host", "pod")
	w.wantUndone("token " + token.ID().String() + " (by ops)")
	w.do(root, evictKeepingOthers(ops))
	w.wantUndone("token " + token.ID().String() + " (by ops)")
	w.do(root, evictMembers)
	w.wantUndone("")
}

// The copies of release 0.5 are not marked, and are recognized by their date.
func TestUnmarkedCopyIsReported(t *testing.T) {
	w, root, ops, host := delegation(t)
	grantWeb := func() { w.grant(root, pki.Grant{Chain: host.chain.Hash(), Roles: named("web")}) }
	w.partitioned(func() { w.setRoles(ops, host, holds(""), mayGrant("")) }, func() {
		w.do(root, evictKeepingOthers(ops))
		w.signAsOlderVersion(root)
		w.Granted = records.NewGrantTable(pki.Key{}, records.NewRevocationTable(pki.Key{}, w.Existing), slices.DeleteFunc(w.Granted.All(), func(g records.SignedGrant) bool {
			return g.Until == untilOfCopy(&link{})
		})).Set()
		grantWeb()
	})
	w.wantUndone("host (web)")
	w.Now = w.Now.Add(time.Second)
	grantWeb()
	w.wantUndone("")
}

// Whatever follows a missed removal, a warning is shown exactly while the member has a role that the last operator to set
// its roles did not give it. Each run retires the member's ancestors in any order, repeatedly and by any signer.
func TestUndoneRoleIsReportedUntilSet(t *testing.T) {
	for seed := range uint64(60) {
		r := rand.New(rand.NewPCG(seed, 6))
		w, root := newWorld(t)
		mid := w.admit(root, "mid", token1)
		ops := w.admit(mid, "ops", token2)
		host := w.admit(ops, "host", token3)
		w.setRoles(root, mid, holds(""), mayGrant("web"))
		w.setRoles(mid, ops, holds(""), mayGrant("web"))
		w.setRoles(ops, host, holds("web"), mayGrant(""))
		line := []*member{founderKey, root, mid, ops} // each has authority over the later ones
		w.partitioned(func() { w.setRoles(ops, host, holds(""), mayGrant("")) }, func() { w.do(pick(r, line[:3]), evictKeepingOthers(ops)) })
		var intended pki.Roles
		for step := range 8 {
			w.Now = w.Now.Add(pick(r, []time.Duration{0, time.Minute, 2 * undoneWarningPeriod}))
			i := r.IntN(3)
			signer, target := line[i], pick(r, line[i+1:])
			if signer != founderKey && !hasAccess(New(w.Facts).current(signer.ID())) {
				continue
			}
			// A request that lacks authority fails, and changes nothing.
			switch r.IntN(7) {
			case 0:
				list := named(pick(r, []string{"", "web"}))
				if _, err := w.trySetRoles(signer, RoleRequest{Peer: host.ID(), Roles: list}); err == nil {
					intended = list
				}
			case 1:
				_, _ = w.try(signer, vouchFor(w.admit(ops, fmt.Sprint("missed", step), token4)))
			case 2:
				_, _ = w.try(signer, vouchFor(target))
			default:
				_, _ = w.try(signer, evictKeepingOthers(target))
			}
			held := w.Granted.Of(host.chain).Roles
			got, want := strings.Contains(fmt.Sprint(New(w.Facts).UndoneRemovals()), "host (web)"), !held.Without(intended).IsZero()
			if got != want {
				t.Fatalf("seed %d, step %d: host holds %q and was last given %q: got a warning: %t, want %t", seed, step, held, intended, got, want)
			}
		}
	}
}

// Advice asks for the founder key exactly if no member can give the role.
func TestAdviceAsksForFounderKey(t *testing.T) {
	w, root, ops, host := delegation(t)
	pod := w.pod(w.standing(ops), "pod")
	check := func(when string) {
		t.Helper()
		for _, m := range []*member{ops, host, pod} {
			req := RoleRequest{Peer: m.ID(), Roles: named("db"), KeepMayGrant: true}
			if token, standing := m.chain.StandingToken(); standing {
				req.Peer = pki.ID{}
				req.Token = token.String()
			}
			want := !slices.ContainsFunc([]*member{root, ops}, func(signer *member) bool {
				_, err := New(w.Facts).PlanRoles(signer.Key(), signer.chain, req)
				return signer != m && err == nil
			})
			if got := records.NeedsFounder(w.Granted, m.chain, req.Roles); got != want {
				t.Errorf("%s: %s needs the founder key: got %t, want %t", when, m.name, got, want)
			}
		}
	}
	check("at first")
	w.setRoles(founderKey, host, holds("web"), mayGrant(""))
	check("after a grant by the founder key")
	w.do(founderKey, evictKeepingOthers(root))
	check("after the root's retirement")
	w.do(founderKey, evictKeepingOthers(ops))
	check("after the issuer's retirement")
}

// While every record reaches every signer and nobody is reinstated, there is nothing to report.
func TestNoRemovalIsUndoneWithoutPartition(t *testing.T) {
	testenv.Long(t)
	for seed := range uint64(10) {
		w, _, _, _ := delegation(t)
		r := rand.New(rand.NewPCG(seed, 79))
		for step := range 50 {
			// A request that lacks authority fails, and changes nothing.
			switch signer, req, _ := w.randomRequest(r); {
			case step < 12:
				w.grow(r, fmt.Sprint("n", step))
			case step < 30 || req.Vouch || req.Reinstate:
				list := named(pick(r, []string{"", "web", "web db"}))
				_, _ = w.trySetRoles(signer, RoleRequest{Peer: req.Peer, Token: req.Token, Roles: list, MayGrant: list})
			default:
				_, _ = w.try(signer, req)
			}
			if got := New(w.Facts).UndoneRemovals(); len(got) > 0 {
				t.Fatalf("seed %d, step %d: got warnings %q, want none", seed, step, got)
			}
		}
	}
}

// An eviction that its signer signs after its own retirement never applies. The audit shows it as void.
func TestLostEvictionsAreReported(t *testing.T) {
	w, root, ops, host := delegation(t)
	token := w.standing(ops)
	w.pod(token, "pod")
	w.do(ops, revoke(token))
	w.partitioned(func() { w.do(root, evictKeepingOthers(ops)) }, func() {
		w.do(ops, evict(host))
		w.do(ops, Request{Token: token.ID().String()})
	})
	w.wantAccess("root", "host", "pod")
	w.wantStatuses(ops, Void, Void)
	if got := New(w.Facts).Audit().Verdicts[0].Members; !slices.Equal(got, []string{"pod"}) {
		t.Errorf("the token's eviction names %q as having access, want the pod", got)
	}
}

// Neither a higher signer's keep nor a lower signer's old vouch is a decision that ends the warning.
func TestOnlyADecisionEndsTheWarning(t *testing.T) {
	w, root, ops, host := delegation(t)
	token := w.standing(host)
	w.do(host, revoke(token))
	w.do(host, vouchFor(w.pod(token, "pod")))
	w.partitioned(func() { w.do(ops, Request{Token: token.ID().String()}) }, func() {
		w.do(root, revoke(token))
		w.do(root, evictKeepingOthers(ops))
	})
	w.wantAccess("root", "host", "pod")
	w.wantUndone("(by ops)")
}

// The warning names the command that repeats each eviction. A vouch accepts the result instead. Meanwhile, a token
// whose eviction has ended is listed with its roles and members.
func TestUndoneEvictionCanBeRepeatedOrAccepted(t *testing.T) {
	w, root, ops, host := delegation(t)
	token := w.standing(ops)
	w.pod(token, "pod")
	w.grant(ops, pki.Grant{Token: token.ID(), Roles: named("web")})
	evictToken := Request{Token: token.ID().String()}
	w.partitioned(func() {
		w.do(ops, evict(host))
		w.do(ops, evictToken)
	}, func() { w.do(root, evictKeepingOthers(ops)) })
	advice := New(w.Facts).UndoneRemovals()[0].Advice
	for _, want := range []string{"g2g evict --token " + token.ID().String(), "g2g evict " + host.ID().Short()} {
		if !strings.Contains(advice, want) {
			t.Errorf("the advice is %q, want %q in it", advice, want)
		}
	}
	if got := New(w.Facts).Audit().Tokens[token.ID()]; got.Members != 1 || got.Roles.Roles != named("web") || got.RevokedAt != 0 {
		t.Errorf("the token's status is %+v, want a valid token with 1 member and the role web", got)
	}
	w.do(root, evictToken)
	w.do(root, vouchFor(host))
	w.wantAccess("root", "host")
	w.wantUndone("")
	w.wantStatuses(ops, Superseded, Superseded)
}
