package eventlog

import (
	"log/slog"
	"testing"

	"github.com/g2g-net/g2g/node/gossip"
)

// The attack: a member sends what makes a program of another fail, as often as it can. All other events stay listed.
func TestFailuresOfProgramsDoNotFloodTheEvents(t *testing.T) {
	log := New(slog.New(slog.DiscardHandler))
	for range Burst + 20 {
		log.Emit(gossip.Notice{Kind: gossip.KindHandler, Severity: gossip.Warning, Detail: "it failed"})
	}
	log.Emit(gossip.Notice{Kind: gossip.KindRefused, Severity: gossip.Warning})
	if told := log.Ring.Latest(); told != Burst+1 {
		t.Errorf("%d events are listed", told)
	}
}
