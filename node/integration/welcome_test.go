package integration

import (
	"bytes"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/view"
)

// withInventory gives a node a service, a tag and a seed address.
func withInventory(tn *testNode) {
	withRoute("payroll", config.ProtocolTCP, "127.0.0.1:5432")(tn)
	tn.cfg.Tags = []string{"customer=acme"}
	tn.cfg.Seeds = []string{"10.0.8.8:7401"}
}

// welcomeRecord returns the member record that a client without a token gets from the node.
func (tn *testNode) welcomeRecord() *view.MemberRecord {
	ctx, network := tn.nw.t.Context(), tn.genesis().Network().Pin()
	conn, cert, err := transport.DialRegistration(ctx, tn.nw.net.Host("10.0.9.1").Dial, tn.Info().Register, network)
	testutil.NoError(tn.nw.t, err)
	defer conn.Close()
	return testutil.Must(transport.Peek(ctx, conn, cert, network)).MemberRecord
}

func TestWelcomeHasNoInventory(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder(withInventory)
		full, shown := f.parts.Self.MemberRecord(), f.welcomeRecord()
		for _, secret := range []string{"payroll", "acme", "10.0.8.8", full.Release} {
			if !bytes.Contains(full.Envelope.Payload, []byte(secret)) || bytes.Contains(shown.Envelope.Payload, []byte(secret)) {
				nw.t.Errorf("want %q in the member record but not in the welcome, got %q and %q", secret, full.Envelope.Payload, shown.Envelope.Payload)
			}
		}
	})
}

// Joining nodes replace the provisional record with the full one. Its versions never look like a second node.
func TestProvisionalRecordIsReplaced(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder(withInventory)
		before := f.welcomeRecord()
		f.restartAs("renamed")
		if after := f.welcomeRecord(); after.Sequence <= before.Sequence {
			nw.t.Errorf("got the sequence number %d for a changed record, want more than %d", after.Sequence, before.Sequence)
		}

		joiners := append(nw.joinManyWithToken(1, 1, f.newStandingToken(time.Hour), f), nw.joinServer(2, f))
		nw.waitForAlivePeers(10*time.Second, append(joiners, f), 2)
		for _, tn := range joiners {
			if p := tn.peer(f.ID()); len(p.Tags) != 1 {
				nw.t.Errorf("%s lists its acceptor with the tags %v, want those of the full record", tn.name, p.Tags)
			}
			events := slices.Concat(tn.eventDetails(gossip.KindClone), tn.eventDetails(gossip.KindTags), f.eventDetails(gossip.KindClone))
			if len(events) > 0 {
				nw.t.Errorf("the join of %s caused the events %q, want none about clones or tags", tn.name, events)
			}
		}
	})
}
