package sim

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// Every member refuses an evicted one, whether or not its view listed it. Members that were cut off, suspended or shut
// down at the time catch up, although the signer is gone by then.
func TestTokenNetworkSpreadsAnEviction(t *testing.T) {
	members, viewSize := trialSize(64, 24)
	tr := newTokenTrial(t, "oldest", members, viewSize)
	tr.advance(time.Minute)

	// The absent members are of all ages.
	issuer, evicted := tr.nodes[0], tr.nodes[members-1]
	for i := 1; i+3 < members; i += members / 4 {
		absent := tr.nodes[i : i+3]
		absent[0].cut = true
		absent[1].stop()
		absent[2].leave()
		for _, n := range absent {
			n.healthy = never
		}
	}
	tr.advance(time.Second)

	unaware := func() int {
		return lists.Count(tr.survivors(), func(n *node) bool {
			_, err := n.machine.Trust().Revocations.Judge(evicted.chain)
			return err == nil && !n.cut
		})
	}
	t.Logf("%d views list the member", lists.Count(tr.survivors(), func(n *node) bool { return n.machine.Held(evicted.id) != nil }))

	// The simulator has no TLS handshake to keep an evicted member out, so it must not run.
	evicted.kill()
	issuer.do(func(now time.Time) {
		record := pki.Revocation{Signer: issuer.identity.Key(), Node: evicted.id, Out: true, Version: pki.Revocation{}.Next(now)}
		testutil.NoError(t, issuer.machine.ApplyRevocation(now, testutil.Must(record.Sign(issuer.identity, tr.network))))
	})
	tr.await("the eviction reaches every connected member", 15*time.Second, unaware)

	issuer.leave()
	tr.advance(time.Minute)
	tr.apply("heal")
	tr.apply("continue all")
	tr.each(tr.nodes[1:members-1], tr.start)
	if got := unaware(); got != 12 {
		t.Errorf("%d members lack the eviction, want the 12 that were absent", got)
	}
	tr.await("it reaches those that were absent", 30*time.Second, unaware)
}
