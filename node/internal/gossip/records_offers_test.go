package gossip

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// restoredHub returns a lone server that has lost count records of one kind, and a client that has them.
func restoredHub(t *testing.T, kind RecordKind, count int) (hub, client *testNode) {
	nw := convergedNetwork(t, 1, 1, 0)
	hub = nw.nodes[0]
	client = hub.admitMember("client", pki.Client)
	hub.step(func() {
		for range count {
			testutil.NoError(t, recordCases[kind].sign(hub))
		}
	})
	nw.advance(10 * time.Second)
	hub.loseTables()
	return hub, client
}

// loseTables restarts the node without its tables of signed records, as after a restore from an old backup.
func (tn *testNode) loseTables() {
	tn.kill()
	tn.disk.Tables = Tables{}
	tn.start()
}

// Requirement B9: a client restores the records that its server has lost. They apply all at once, whether they take one request
// or several, and are offered again after another loss.
func TestClientOffersWhatItsServerLacks(t *testing.T) {
	for _, kind := range accessKinds {
		for _, count := range []int{1, 200} {
			hub, client := restoredHub(t, kind, count)
			for restore := range 2 {
				if restore > 0 {
					hub.loseTables()
				}
				// Stop as soon as the server has any record, when it must have all of them.
				for end := hub.nw.now.Add(10 * time.Second); recordCases[kind].held(hub) == 0 && hub.nw.now.Before(end); {
					hub.nw.advance(5 * time.Millisecond)
				}
				if got := recordCases[kind].held(hub); got != count {
					t.Fatalf("%s: the server has %d of %d records", kindNames[kind], got, count)
				}
			}
			hub.nw.advance(time.Second)
			client.countRequests(2 * time.Minute)
			if client.sent[kindNames[kind]+"Request"] > 0 {
				t.Errorf("%s: the client keeps sending requests after the server has the records: %v", kindNames[kind], client.sent)
			}
		}
	}
}

// An offer that a partition interrupts applies no grant. The client repeats it afterward, and all grants apply.
func TestInterruptedOfferIsRepeated(t *testing.T) {
	hub, _ := restoredHub(t, Grants, 200)
	// The network fails as soon as the server has staged the first batch.
	hub.nw.partitioned = func(*testNode, *testNode) bool { return len(hub.records.staged.in(awaitingOffer)) > 0 }
	hub.nw.advance(10 * time.Second)
	if len(hub.records.staged.in(awaitingOffer)) != 1 || len(hub.records.grants.All()) > 0 {
		t.Fatalf("got %d incomplete offers and %d applied grants, want 1 and 0",
			len(hub.records.staged.in(awaitingOffer)), len(hub.records.grants.All()))
	}
	hub.nw.partitioned = func(*testNode, *testNode) bool { return false }
	hub.nw.advance(15 * time.Second)
	if len(hub.records.grants.All()) != 200 {
		t.Errorf("got %d grants after the partition, want 200", len(hub.records.grants.All()))
	}
}

// A server limits the size of an offer and the number of incomplete ones, and discards those that are abandoned.
// Four identities can occupy the slots for incomplete offers, and so delay the offers of others that exceed 48 KiB.
func TestOffersAreLimited(t *testing.T) {
	hub, client := restoredHub(t, Grants, 1)
	batch := Records{Grants: client.records.grants.All()}
	client.kill()
	// accepts sends one grant from the numbered caller, at an offset in an offer of total grants. It reports whether
	// the server has accepted that batch.
	accepts := func(caller, offset, total int) bool {
		resp := hub.Receive(hub.nw.now, unknownID(caller), PullRequest{Kind: Grants, Offered: batch, Offset: offset, Total: total})
		return len(resp.(PullResponse).Wanted) > 0
	}
	if accepts(0, 0, records.MaxGrants+1) || accepts(0, 1, 2) {
		t.Error("accepted an offer that is too large, or that lacks its beginning")
	}
	for i := range 2 * maxOffers {
		if accepts(i, 0, 2) != (i < maxOffers) {
			t.Errorf("concurrent offer %d accepted: got %t, want %t", i, i >= maxOffers, i < maxOffers)
		}
	}
	if len(hub.records.grants.All()) > 0 || !accepts(2*maxOffers, 0, 1) {
		t.Error("incomplete offers were applied, or blocked an offer that fits into one request")
	}
	hub.nw.advance(collectLimit + 5*time.Second)
	if len(hub.records.staged.in(awaitingOffer)) > 0 {
		t.Errorf("%d abandoned offers remain", len(hub.records.staged.in(awaitingOffer)))
	}
}

// A restarted server applies the grants that its clients offer, but is not synchronized while the other server is down.
// Only servers that it knew before count, because clients could falsely claim that it has missed nothing.
func TestOffersDoNotCountTowardCatchingUp(t *testing.T) {
	_, a, b := convergedPair(t)
	for _, name := range []string{"x", "y", "z"} {
		a.admitMember(name, pki.Client)
	}
	a.grantRoles(b, web)
	a.nw.advance(10 * time.Second)
	b.kill()
	a.loseTables()
	a.nw.advance(catchUpLimit - time.Second)
	if a.rolesOf(b) != web || a.RolesSynchronized() {
		t.Errorf("got the roles %q and synchronized %t, want %q and false", a.rolesOf(b), a.RolesSynchronized(), web)
	}
}
