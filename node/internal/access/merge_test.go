package access

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// This file uses only what version 0.5 has too, so that it can show that version's fault.

// A removal is a request that succeeded, with the records that it signed and the members that it left evicted.
type removal struct {
	signer  *member
	req     Request
	text    string
	records []records.SignedRevocation
	evicts  map[*member]pki.Revocation // with the record that decides
}

// randomRemoval returns a removal that succeeds in the present state.
func (w *world) randomRemoval(r *rand.Rand) *removal {
	for {
		signer, req, text := w.randomRequest(r)
		if req.Vouch || req.Reinstate {
			continue
		}
		start := slices.Clone(w.Existing)
		_, err := w.try(signer, req)
		w.Existing = start
		if err == nil {
			return &removal{signer: signer, req: req, text: text}
		}
	}
}

// carryOutAlone signs a removal, notes its effect, and returns the world to the state before it.
func (w *world) carryOutAlone(rem *removal) {
	start := slices.Clone(w.Existing)
	before := w.evictions()
	plan := w.do(rem.signer, rem.req)
	rem.records = slices.Clone(w.Existing[:len(plan.Revocations)])
	rem.evicts = w.evictions()
	for m := range before {
		delete(rem.evicts, m)
	}
	w.Existing = start
}

// evictions returns the evicted members, each with the record that decides.
func (w *world) evictions() map[*member]pki.Revocation {
	set := New(w.Facts).with()
	evicted := map[*member]pki.Revocation{}
	for _, m := range w.members {
		_, err := set.Judge(m.chain)
		if eviction, ok := errors.AsType[*pki.Eviction](err); ok {
			evicted[m] = eviction.Revocation
		}
	}
	return evicted
}

// merge has a node's table take the records of the removals, one removal after another.
func (w *world) merge(removals ...*removal) {
	table := records.NewRevocationTable(pki.Key{}, w.Existing)
	for _, rem := range removals {
		table.Take(w.Now, rem.records)
	}
	w.Existing = table.All()
}

// checkMerged checks that the members that a removal evicted are still evicted, unless its record was replaced by the
// same signer, or has ended with its signer and is reported. It returns how many members are still evicted.
func (w *world) checkMerged(rem *removal) (checked int, problem string) {
	n := New(w.Facts)
	evicted := w.evictions()
	for m, record := range rem.evicts {
		if _, stillEvicted := evicted[m]; stillEvicted {
			checked++
			continue
		}
		if n.held(record.Signer, subjectOf(record)).Version != record.Version {
			continue
		}
		if signer := n.current(record.Signer.ID()); signer == nil || hasAccess(signer) {
			return checked, fmt.Sprintf("%s has access, although %s", m.name, rem.text)
		}
		isVoid := func(v Verdict) bool { return sameAs(record)(v.Revocation) && v.Status == Void }
		if len(n.UndoneRemovals()) == 0 && !slices.ContainsFunc(n.Audit().Verdicts, isVoid) {
			return checked, fmt.Sprintf("%s has access, and nothing reports that %s", m.name, rem.text)
		}
	}
	return checked, w.checkAudit()
}

// Two removals that have not seen each other together evict every member that either of them evicts, whichever is
// signed first and whichever arrives first. The only exceptions are in the threat model: a signer can replace its own
// record, and an evicted signer's records end, which must be reported. A keep exempts a member from its own record
// only.
func TestKeepsOverrideNoOtherSigner(t *testing.T) {
	checked := 0
	for seed := range testenv.ByTier[uint64](2, 10, 100) {
		w, _ := newWorld(t)
		r := rand.New(rand.NewPCG(seed, 99))
		var trace []string
		for i := range 10 {
			trace = append(trace, w.grow(r, fmt.Sprint("n", i)))
		}
		// Half of the networks have a removal that both signers know, so that they sign records again. Its signer
		// has since vouched for a member, which gives the copies of that vouch no right to override anyone.
		if seed%2 == 1 {
			known := w.randomRemoval(r)
			w.do(known.signer, known.req)
			trace = append(trace, known.text)
			evicted := w.evictions()
			for _, m := range slices.Backward(w.members) {
				if _, ok := evicted[m]; ok {
					_, _ = w.try(known.signer, Request{Peer: m.ID(), Vouch: true}) // fails if the signer is evicted too
					trace = append(trace, "and vouches for "+m.name)
					break
				}
			}
		}
		start := slices.Clone(w.Existing)
		for range 50 {
			w.Existing = slices.Clone(start)
			a, b := w.randomRemoval(r), w.randomRemoval(r)
			for _, signed := range [][]*removal{{a, b}, {b, a}} {
				w.Existing = slices.Clone(start)
				w.carryOutAlone(signed[0])
				w.carryOutAlone(signed[1])
				for _, arrived := range [][]*removal{{a, b}, {b, a}} {
					w.Existing = slices.Clone(start)
					w.merge(arrived...)
					for _, rem := range arrived {
						count, problem := w.checkMerged(rem)
						if problem != "" {
							t.Fatalf("seed %d: %s after:\n%s\n%s\nand unaware of that, %s",
								seed, problem, strings.Join(trace, "\n"), signed[0].text, signed[1].text)
						}
						checked += count
					}
				}
			}
		}
	}
	if checked < 300 {
		t.Errorf("checked %d evicted members, want at least 300", checked)
	}
}
