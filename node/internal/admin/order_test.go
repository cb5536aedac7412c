package admin

import (
	"testing"

	"github.com/g2g-net/g2g/node/internal/liveness"
	"github.com/g2g-net/g2g/proto/health"
)

// Clients explain a verdict by the constants of package health, which the failure detector cannot import.
func TestClientsKnowEveryCause(t *testing.T) {
	for sent, known := range map[liveness.Cause]string{
		liveness.CauseExited:     health.CauseExited,
		liveness.CauseRefused:    health.CauseRefused,
		liveness.CauseUnanswered: health.CauseUnanswered,
		liveness.CauseOverdue:    health.CauseOverdue,
		liveness.CauseStalled:    health.CauseStalled,
		liveness.CauseNoCalls:    health.CauseNoCalls,
	} {
		if string(sent) != known {
			t.Errorf("the node sends the cause %q, but clients expect %q", sent, known)
		}
	}
	if sent := liveness.Stalled.String(); sent != health.ReasonStalled {
		t.Errorf("the node sends the reason %q, but clients expect %q", sent, health.ReasonStalled)
	}
}
