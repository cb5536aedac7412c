package core

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/internal/audit"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// A member can make another member's handler fail as often as it likes. That must not displace other events.
func TestHandlerFailuresDoNotFloodTheEventLog(t *testing.T) {
	log := NewEventLog(slog.New(slog.DiscardHandler))
	for range EventBurst + 20 {
		log.Emit(gossip.Event{Kind: gossip.KindHandler, Severity: gossip.Warning, Detail: "it failed"})
	}
	log.Emit(gossip.Event{Kind: gossip.KindRefused, Severity: gossip.Warning})
	// The ring has the first EventBurst failures, and the one refusal.
	if listed := log.Ring.Latest(); listed != EventBurst+1 {
		t.Errorf("%d events are listed, want %d", listed, EventBurst+1)
	}
}

// After one member has exceeded the limits on denials and grants, the log still shows those of another member, and how
// many denials were suppressed.
func TestFloodFromOneMemberDoesNotHideOthers(t *testing.T) {
	var out strings.Builder
	log := NewEventLog(slog.New(slog.NewTextHandler(&out, nil)))
	// emit records a denial of a peer and a grant about a subject.
	emit := func(peer pki.ID, service, subject string) {
		log.Emit(gossip.Event{Kind: gossip.KindDenied, Peer: peer}, "service", service)
		log.Emit(gossip.Event{Detail: "grant signed", Record: &records.Audit{Signer: pki.ID{9}, Subject: subject, Attrs: []any{"peer", subject}}})
	}
	// The event log takes EventBurst denials, and the audit trail MaxPerKey more. The last 7 are suppressed.
	for range EventBurst + audit.MaxPerKey + 7 {
		emit(pki.ID{1}, "web", "")
	}
	emit(pki.ID{2}, "vault", "intern")
	log.Trail.Close()
	for _, want := range []string{pki.ID{2}.String() + ` name="" service=vault`, "peer=intern", "entry=denied count=7"} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("the log lacks %q", want)
		}
	}
}
