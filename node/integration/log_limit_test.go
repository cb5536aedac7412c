package integration

import (
	"crypto/rand"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/pki"
)

// An unauthenticated client provokes refusals as fast as the registration limits allow, to push older events out of the
// list. After a burst, its refusals are suppressed and counted. The refusal of a real token is still listed.
// The suppressed refusals appear once per minute, with a count.
func TestRefusalsDoNotFloodTheEvents(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		mallory := nw.unauthenticatedAttacker("10.0.9.1", founder)
		guess, err := pki.NewToken(rand.Reader, pki.Server, time.Now().Add(time.Hour), founder.genesis().Network(), founder.ID(), nil)
		if err != nil {
			t.Fatal(err)
		}
		const suppressed = 20
		for range core.EventBurst + suppressed {
			expectErrorContains(t, mallory.claimAt(founder.Info().Register, guess, mallory.memberRecord()), pki.ErrUniform)
			nw.advance(time.Second / 4)
		}

		// A real token, which is meant for another node, is refused while guesses are suppressed.
		expectErrorContains(t, mallory.claimAt(founder.Info().Register,
			founder.newToken(node.NominateRequest{For: pki.ID{1}}), mallory.memberRecord()), "the token is for node")

		// The next guess that is listed carries the count of the suppressed ones.
		nw.advance(core.EventSpacing)
		expectErrorContains(t, mallory.claimAt(founder.Info().Register, guess, mallory.memberRecord()), pki.ErrUniform)
		events := founder.eventDetails(gossip.KindRefused)
		if n := len(events); n != core.EventBurst+2 || !strings.Contains(events[n-2], "the token is for node") || !strings.HasSuffix(events[n-1], " (20 similar events suppressed)") {
			t.Errorf("got %d refusal events that end with %q, want %d that end with the real token's and a summary",
				n, events[max(0, n-2):], core.EventBurst+2)
		}
		stopAll([]*testNode{founder})
	})
}
