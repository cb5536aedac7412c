package access

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/roles"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/pki"
)

// wantUndone checks for one warning with the given text, or none if that is empty.
func (w *world) wantUndone(text string) {
	w.t.Helper()
	got := New(w.Facts).UndoneRemovals()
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
		if New(w.Facts).held(s.Sealer, subjectOf(s.Ruling)).Version < s.Version {
			w.Existing = append(slices.DeleteFunc(w.Existing, func(old rulings.Sealed) bool { return sameAs(s.Ruling)(old.Ruling) }), s)
		}
	}
	w.Granted = roles.New(pki.Key{}, rulings.New(pki.Key{}, w.Existing), slices.Concat(granted.All(), w.Granted.All())).Set()
}

// If a signer is retired by someone who has not seen its removal, the removal is undone. A warning says so until the
// removal is repeated or the warning period ends.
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
	}{
		"eviction":        {func(s fixture, by *member) { s.do(by, evict(s.host)) }, "host (by ops)"},
		"revocation":      {func(s fixture, by *member) { s.do(by, revoke(s.token)) }, "(by ops)"},
		"role":            {func(s fixture, by *member) { s.setRoles(by, s.host, holds(""), mayGrant("db")) }, "host (web)"},
		"right to grant":  {func(s fixture, by *member) { s.narrow(by, s.host, mayGrant("")) }, "host (db)"},
		"role of a token": {func(s fixture, by *member) { setTokenRoles(s, by, "") }, "(web)"},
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
				c.remove(s, s.root)
				s.wantUndone("")

				// If nobody repeats the removal, the warning ends with its period.
				reset()
				s.partitioned(remove, retire)
				s.Now = s.Now.Add(undoneWarningPeriod)
				s.wantUndone("")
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
	w.Now = w.Now.Add(time.Minute)
	w.do(root, evictKeepingOthers(ops))
	w.wantUndone("")
	w.setRoles(root, host, holds("db"), mayGrant(""))
	w.do(root, vouchFor(deeper))
	w.wantUndone("")
}

// While every record reaches every signer and nobody is reinstated, there is nothing to report.
func TestNoRemovalIsUndoneWithoutPartition(t *testing.T) {
	testenv.Long(t)
	for seed := range uint64(10) {
		w, _, _, _ := delegation(t)
		r := rand.New(rand.NewPCG(seed, 79))
		for step := range 50 {
			w.Now = w.Now.Add(time.Minute)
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
