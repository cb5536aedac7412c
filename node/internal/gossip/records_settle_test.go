package gossip

import (
	"go/ast"
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A retirementCase is the signed records of a node without a machine, and a retirement that they lack.
// The member retired has admitted kept, and has evicted stolen, which kept admitted.
type retirementCase struct {
	*signedRecords
	fake                        *fakeHost
	peer, retired, kept, stolen *view.MemberRecord

	retirement  records.SignedRevocation // evicts retired but not kept, and so voids the eviction of stolen
	replacement records.SignedRevocation // evicts stolen again
}

func newRetirementCase() retirementCase {
	h := newFakeHost()
	c := retirementCase{fake: h, peer: h.admit("peer", h.record), retired: h.admit("retired", h.record)}
	c.kept = h.admit("kept", c.retired)
	c.stolen = h.admit("stolen", c.kept)
	h.connect(c.peer)

	sign := func(signer *view.MemberRecord, r pki.Revocation) records.SignedRevocation {
		identity := testutil.Identity(signer.Name)
		r.Signer = identity.Key()
		return records.SignedRevocation{Revocation: r, Statement: testutil.Must(r.Sign(identity, h.cfg.Genesis.Network())), Chain: signer.Chain}
	}
	eviction := pki.Revocation{Node: c.stolen.ID, Version: 1, Out: true}
	table := records.NewRevocationTable(h.cfg.Identity.Key(), []records.SignedRevocation{sign(c.retired, eviction)})
	absent := newAbsentMembers(fakePart[absentHost](h), table, startTime, Saved{})
	for _, member := range []*view.MemberRecord{c.retired, c.kept, c.stolen} {
		absent.recordMember(startTime, member, true)
	}
	c.signedRecords = newSignedRecords(fakePart[recordsHost](h), table, absent, startTime, Saved{})
	c.retirement = sign(h.record, pki.Revocation{Node: c.retired.ID, Version: 1, Out: true, Kept: []pki.ChainPin{c.kept.Chain.Pin()}})
	c.replacement = sign(h.record, eviction)
	return c
}

// push delivers revocation records as a push from the peer.
func (c retirementCase) push(list ...records.SignedRevocation) {
	c.takeRecords(startTime, c.peer.ID, Records{Revocations: list}, Hashes{})
}

// pullInFlight returns the call for which the only staged batch waits.
func (c retirementCase) pullInFlight() *call { return c.staged.pulling()[0].call }

// expect checks which members the table admits, and the stages of the batches that still wait.
func (c retirementCase) expect(t *testing.T, admitted []*view.MemberRecord, stages ...stage) {
	t.Helper()
	for _, member := range []*view.MemberRecord{c.retired, c.kept, c.stolen} {
		got, want := c.checkChain(startTime, member.Chain) == nil, slices.Contains(admitted, member)
		if got != want {
			t.Fatalf("%s is admitted: got %t, want %t", member.Name, got, want)
		}
	}
	if got := lists.Map(c.staged.batches, func(b *stagedBatch) stage { return b.stage }); !slices.Equal(got, stages) {
		t.Fatalf("stages of the waiting batches: got %v, want %v", got, stages)
	}
}

// The members that the table admits before the retirement, after it, and after it without its replacement.
func (c retirementCase) before() []*view.MemberRecord { return []*view.MemberRecord{c.retired, c.kept} }
func (c retirementCase) after() []*view.MemberRecord  { return []*view.MemberRecord{c.kept} }
func (c retirementCase) readmitted() []*view.MemberRecord {
	return []*view.MemberRecord{c.kept, c.stolen}
}

// Each subtest takes a retirement into one stage and out of it, as the comment on stage describes.
func TestStagesOfARetirement(t *testing.T) {
	t.Run("a complete push applies at once", func(t *testing.T) {
		c := newRetirementCase()
		c.push(c.replacement, c.retirement)
		c.expect(t, c.after())
		if c.fake.enforced != 1 || !c.effects.Save.Changed[Revocations] {
			t.Errorf("enforced %d times and saved: %t, want once and true", c.fake.enforced, c.effects.Save.Changed[Revocations])
		}
	})
	t.Run("a partial push waits for a pull", func(t *testing.T) {
		c := newRetirementCase()
		c.push(c.retirement)
		c.expect(t, c.before(), awaitingPull)
		c.pulled(startTime, c.pullInFlight(), PullResponse{Kind: Revocations, Records: Records{Revocations: []records.SignedRevocation{c.replacement}}})
		c.expect(t, c.after())
	})
	t.Run("a partial pull from a peer outside the view waits for replacements", func(t *testing.T) {
		c := newRetirementCase()
		c.settleRevocations(startTime, unknownID(0), []records.SignedRevocation{c.retirement}, onPullEnd)
		c.expect(t, c.before(), awaitingReplacements)
	})
	t.Run("a failed pull discards the push", func(t *testing.T) {
		c := newRetirementCase()
		c.push(c.retirement)
		c.pullFailed(startTime, c.pullInFlight())
		c.expect(t, c.before())
	})
	t.Run("an offer waits for its last batch", func(t *testing.T) {
		c := newRetirementCase()
		c.receivePull(startTime, c.peer.ID, PullRequest{Kind: Revocations, Total: 2, Offered: Records{Revocations: []records.SignedRevocation{c.retirement}}})
		c.expect(t, c.before(), awaitingOffer)
		c.receivePull(startTime, c.peer.ID, PullRequest{Kind: Revocations, Total: 2, Offset: 1, Offered: Records{Revocations: []records.SignedRevocation{c.replacement}}})
		c.expect(t, c.after())
	})
	t.Run("an abandoned offer is discarded", func(t *testing.T) {
		c := newRetirementCase()
		c.receivePull(startTime, c.peer.ID, PullRequest{Kind: Revocations, Total: 2, Offered: Records{Revocations: []records.SignedRevocation{c.retirement}}})
		c.settleOverdue(startTime.Add(collectLimit + time.Second))
		c.expect(t, c.before())
	})
	t.Run("a change of roles waits for grants, even if their pull fails", func(t *testing.T) {
		c := newRetirementCase()
		testutil.NoError(t, c.signGrants(startTime, pki.Grant{Chain: c.retired.Chain.Hash(), Version: 1, MayGrant: web}))
		c.takeGrants(startTime, c.peer.ID, c.grantByRetired(), false)
		c.push(c.replacement, c.retirement)
		c.expect(t, c.before(), awaitingGrants)
		c.pullFailed(startTime, c.pullInFlight())
		c.expect(t, c.after())
	})

	// queued returns a case in which the retirement waits on its own, because the node cannot pull from the peer.
	queued := func(t *testing.T) retirementCase {
		c := newRetirementCase()
		c.view.Get(c.peer.ID).Unreachable = true
		c.push(c.retirement)
		c.expect(t, c.before(), awaitingReplacements)
		return c
	}
	t.Run("a replacement releases a waiting retirement", func(t *testing.T) {
		c := queued(t)
		c.push(c.replacement)
		c.expect(t, c.after(), awaitingReplacements) // the batch is now a duplicate
		c.settleOverdue(startTime.Add(retirementSpread))
		c.expect(t, c.after())
	})
	t.Run("a retirement without a replacement applies at its deadline", func(t *testing.T) {
		c := queued(t)
		c.settleOverdue(startTime.Add(retirementSpread - time.Second))
		c.expect(t, c.before(), awaitingReplacements)
		c.settleOverdue(startTime.Add(retirementSpread))
		c.expect(t, c.readmitted())
	})
}

// grantByRetired returns a grant in which retired gives a role to kept.
func (c retirementCase) grantByRetired() []records.SignedGrant {
	network := c.cfg.Genesis.Network()
	grant := pki.Grant{Chain: c.kept.Chain.Hash(), Version: 1, Roles: web}
	signed := testutil.Must(grant.Sign(testutil.Identity(c.retired.Name), network))
	return []records.SignedGrant{testutil.Must(records.OpenGrant(signed, c.retired.Chain, network))}
}

// Only the listed functions may call those that add revocation records to the table. A second way into the table would
// bypass the staging that keeps part of a retirement from readmitting a member.
func TestOneFunctionAppliesTheRevocationRecordsOfPeers(t *testing.T) {
	want := map[string][]string{
		"sr.revocations.Take": {"storeRevocations"},
		"sr.storeRevocations": {"takeRevocations"},
		"sr.takeRevocations":  {"applyRevocation", "settleRevocations"}, // applyRevocation applies the records that this node signs
	}
	got := map[string][]string{}
	inspectSources(t, "*.go", func(_, function string, n ast.Node) {
		selector, ok := n.(*ast.SelectorExpr)
		if !ok {
			return
		}
		name := strings.Replace(dottedName(selector), "m.records.", "sr.", 1)
		if want[name] != nil {
			got[name] = slices.Sorted(slices.Values(append(got[name], function)))
		}
	})
	if !maps.EqualFunc(got, want, slices.Equal) {
		t.Errorf("callers: got %v, want %v", got, want)
	}
}

// dottedName returns the text of a chain of selectors such as a.b.c, with "?" for an operand that is not a name.
func dottedName(e ast.Expr) string {
	switch e := e.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return dottedName(e.X) + "." + e.Sel.Name
	}
	return "?"
}
