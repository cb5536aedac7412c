package gossip

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// kindNames holds the name of each kind's RPC.
var kindNames = [NumRecordKinds]string{"Nominations", "Revocations", "CertRevocations", "Broadcasts", "Grants"}

// A recordCase is what TestRecordKinds needs to know about one kind of record.
type recordCase struct {
	sign func(tn *testNode) error // signs one new record, and leaves the effects to the caller
	held func(tn *testNode) int   // counts the records that the node remembers

	pullOnly bool // it is never pushed, and every version has it
	revealed bool // the member record carries it too, so it cannot be withheld
}

var recordCases = [NumRecordKinds]recordCase{
	Nominations: {
		sign: func(tn *testNode) error {
			_, _, err := tn.Nominate(tn.nw.now, NominateRequest{Mode: pki.Server, Life: time.Hour, Uses: 1, Addresses: []string{"a:1"}})
			return err
		},
		held:     func(tn *testNode) int { return len(tn.records.nominations.Nominations()) },
		pullOnly: true,
	},
	Revocations: {
		sign: func(tn *testNode) error {
			return tn.ApplyRevocation(tn.nw.now, tn.signRevocation(pki.Revocation{Node: unknownID(len(tn.records.revocations.All())), Out: true, Version: 1}).Statement)
		},
		held: func(tn *testNode) int { return len(tn.records.revocations.All()) },
	},
	CertRevocations: {
		sign: func(tn *testNode) error { // for a member outside the view, whose record does not spread by itself
			c := tn.fakeMember(len(tn.records.certRevocations.All()))
			c.MinEpoch = uint64(tn.nw.now.Unix())
			tn.records.takeCertRevocations(tn.nw.now, tn.ID(), c)
			return nil
		},
		held:     func(tn *testNode) int { return len(tn.records.certRevocations.All()) },
		revealed: true,
	},
	Broadcasts: {
		sign: func(tn *testNode) error { return tn.Broadcast(tn.nw.now, "hello", nil) },
		held: func(tn *testNode) int { return len(tn.records.broadcasts.Heard()) },
	},
	Grants: {
		sign: func(tn *testNode) error {
			return tn.SignGrants(tn.nw.now, pki.Grant{Chain: unknownID(len(tn.records.grants.All())), Version: 1})
		},
		held: func(tn *testNode) int { return len(tn.records.grants.All()) },
	},
}

// A recordTest holds two peers. The peer a signs records of one kind.
type recordTest struct {
	*testing.T
	recordCase
	kind RecordKind
	nw   *testNetwork
	a, b *testNode
}

// signed makes r.a sign a record, and returns the effects without carrying them out.
func (r recordTest) signed() Effects {
	testutil.NoError(r, r.sign(r.a))
	return r.a.Effects()
}

// pulls returns how many requests for this kind of record tn has sent.
func (r recordTest) pulls(tn *testNode) int { return tn.sent[kindNames[r.kind]+"Request"] }

// expect checks that a holds want records of this kind.
func (r recordTest) expect(a *testNode, want int, when string) {
	r.Helper()
	if got := r.held(a); got != want {
		r.Errorf("%s: %s holds %d records, want %d", when, a.name, got, want)
	}
}

// Every kind of record has the same guarantees.
func TestRecordKinds(t *testing.T) {
	invariants := map[string]func(recordTest){
		"pushed at once":        recordTest.pushedAtOnce,
		"lost push is repaired": recordTest.lostPushIsRepaired,
		"survives a restart":    recordTest.survivesRestart,
		"empty pulls slow down": recordTest.emptyPullsSlowDown,
		"withheld until saved":  recordTest.withheldUntilSaved,
	}
	for kind := range NumRecordKinds {
		if recordCases[kind].sign == nil || kindNames[kind] == "" {
			t.Fatalf("kind %d is missing from recordCases or kindNames", kind)
		}
		for _, name := range slices.Sorted(maps.Keys(invariants)) {
			t.Run(kindNames[kind]+"/"+name, func(t *testing.T) {
				nw, a, b := convergedPair(t)
				invariants[name](recordTest{t, recordCases[kind], kind, nw, a, b})
			})
		}
	}
}

// A new record is pushed in the turn that signs it, unless its kind is only pulled. The receiver does not push it
// back.
func (r recordTest) pushedAtOnce() {
	sends := r.signed().Sends
	if pushed := len(sends) == 1 && sends[0].CarriesRecords(); pushed == r.pullOnly {
		r.Fatalf("got the sends %+v, want exactly one push of the record: %t", sends, !r.pullOnly)
	}
	if !r.pullOnly {
		r.b.Receive(r.nw.now, r.a.ID(), sends[0].Request)
		r.expect(r.b, 1, "after the push")
		if slices.ContainsFunc(r.b.Effects().Sends, Send.CarriesRecords) {
			r.Error("the record is pushed back to its source")
		}
	}
}

// If the push of a record is lost, the peer gets the record with one pull, and then stops pulling.
func (r recordTest) lostPushIsRepaired() {
	r.a.save(r.signed().Save) // the sends are dropped
	r.b.countRequests(5 * time.Second)
	r.expect(r.b, 1, "after a few exchanges")
	if r.pulls(r.b) != 1 || r.a.records.recordHashes() != r.b.records.recordHashes() {
		r.Errorf("got %d pulls and the hashes %x and %x, want 1 pull and equal hashes",
			r.pulls(r.b), r.a.records.recordHashes(), r.b.records.recordHashes())
	}
	r.b.countRequests(2 * emptySyncSpacing)
	if r.pulls(r.b) > 0 {
		r.Errorf("got %d pulls of an equal table, want 0", r.pulls(r.b))
	}
}

// Two records survive a restart: at the peer that received them, and at their signer, whether it has saved merged
// changes or its whole state.
func (r recordTest) survivesRestart() {
	restart := func(a *testNode, when string) {
		r.Helper()
		a.kill()
		a.start()
		r.expect(a, 2, when)
	}
	var merged Save
	for _, s := range []Save{r.signed().Save, r.signed().Save, {}} {
		if !merged.Merge(s) {
			r.Fatal("cannot merge the saves")
		}
	}
	r.a.save(merged)
	r.nw.advance(5*time.Second + saveSpacing)
	restart(r.b, "records from a peer")
	whole := r.a.Saved()
	restart(r.a, "merged saves")
	r.a.disk = whole
	restart(r.a, "a save of the whole state")
}

// A peer whose hash differs, but that answers pulls with nothing, is pulled from only once per emptySyncSpacing.
func (r recordTest) emptyPullsSlowDown() {
	r.a.save(r.signed().Save)
	r.a.records.tables[r.kind].missing = func(PullRequest) Records { return Records{} }
	r.b.countRequests(emptySyncSpacing + 10*time.Second)
	if r.pulls(r.b) != 2 {
		r.Errorf("%d pulls in a little over a minute, want 2", r.pulls(r.b))
	}
}

// A record that this node has signed but not yet saved is left out of responses and offers.
func (r recordTest) withheldUntilSaved() {
	if r.revealed {
		return
	}
	r.signed() // an earlier record, which is not withheld
	var unsaved Withheld
	unsaved.Add(r.signed())
	resp := r.a.Receive(r.nw.now, r.b.ID(), PullRequest{Kind: r.kind}).(PullResponse)
	filtered := unsaved.Filter(resp).(PullResponse)
	offer := unsaved.Filter(PullRequest{Kind: r.kind, Offered: resp.Records}).(PullRequest)
	if got := [...]int{resp.counts()[r.kind], filtered.counts()[r.kind], offer.Offered.counts()[r.kind]}; got != [...]int{2, 1, 1} {
		r.Errorf("the response, the filtered response and a filtered offer hold %d records, want [2 1 1]", got)
	}
	hashes := r.a.records.recordHashes()
	req, answer := unsaved.Filter(ExchangeRequest{Hashes: hashes}), unsaved.Filter(ExchangeResponse{Hashes: hashes})
	if req.(ExchangeRequest).Hashes[r.kind] == hashes[r.kind] || answer.(ExchangeResponse).Hashes[r.kind] == hashes[r.kind] {
		r.Error("the hash will not change when the record is saved")
	}
}
