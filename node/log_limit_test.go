package node

import (
	"crypto/rand"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/eventlog"
	"github.com/g2g-net/g2g/pki"
)

// An unauthenticated client provokes refusals as fast as the registration limits allow, to push older events out of the
// list. After a burst, its refusals are suppressed and counted. The refusal of a real token is still listed.
func TestRefusalsDoNotFloodTheEvents(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		mallory := nw.unauthenticatedAttacker("10.0.9.1", f)
		guess, err := pki.NewToken(rand.Reader, pki.Server, time.Now().Add(time.Hour), f.genesis().Network(), f.ID(), nil)
		if err != nil {
			t.Fatal(err)
		}
		const more = 20
		for range eventlog.Burst + more {
			expectErrorContains(t, mallory.claimAt(f.Info().Register, guess, mallory.contact()), pki.ErrUniform)
			nw.advance(time.Second / 4)
		}
		expectErrorContains(t, mallory.claimAt(f.Info().Register, f.newToken(gossip.NominateRequest{For: pki.ID{1}}), mallory.contact()), "the token is for node")
		nw.advance(eventlog.Spacing)
		expectErrorContains(t, mallory.claimAt(f.Info().Register, guess, mallory.contact()), pki.ErrUniform)
		events := f.eventDetails(gossip.KindRefused)
		if n := len(events); n != eventlog.Burst+2 || !strings.Contains(events[n-2], "the token is for node") || !strings.HasSuffix(events[n-1], " (20 similar events suppressed)") {
			t.Errorf("got %d refusal events that end with %q, want %d that end with the real token's and a summary",
				n, events[max(0, n-2):], eventlog.Burst+2)
		}
		stopAll([]*testNode{f})
	})
}
