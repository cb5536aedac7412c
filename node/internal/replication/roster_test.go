package replication

import (
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

func holder(id pki.ID, state view.State, shares bool) gossip.SampleHolder {
	return gossip.SampleHolder{Candidate: transfers.Candidate{ID: id, Shares: shares}, State: state, Incarnation: 1, Reachable: state == view.Alive}
}

// Each step shows the roster one member, or none, and says whether it then shares and runs.
func TestRoster(t *testing.T) {
	id := pki.ID{1}
	listed := func(state view.State, shares bool) []gossip.SampleHolder {
		return []gossip.SampleHolder{holder(id, state, shares)}
	}
	restarted := listed(view.Alive, true)
	restarted[0].Incarnation++
	steps := []struct {
		what            string
		after           time.Duration
		view            []gossip.SampleHolder
		shares, running bool
	}{
		{"a saved member counts before it is seen", time.Second, nil, true, false},
		{"it runs as soon as it is seen", time.Second, listed(view.Alive, true), true, true},
		{"a restart voids what it has said", time.Second, restarted, true, false},
		{"then it runs again", time.Second, restarted, true, true},
		{"a late member is not relied on", time.Second, listed(view.Late, true), true, false},
		{"it keeps its share for a while after it has left", absenceGrace, listed(view.Left, true), true, false},
		{"then it loses it", time.Second, listed(view.Left, true), false, false},
		{"a newcomer counts at once", time.Second, listed(view.Alive, true), true, true},
		{"a member without space only runs", time.Second, listed(view.Alive, false), false, true},
		{"it shares again once it has space", time.Second, listed(view.Alive, true), true, true},
		{"an evicted member has no grace", time.Second, listed(view.Evicted, true), false, false},
	}

	var r roster
	now := time.Unix(0, 0)
	r.restore(now, []pki.ID{id})
	for _, step := range steps {
		now = now.Add(step.after)
		got := r.update(now, step.view)
		shares := slices.Contains(got.Sharing, id)
		running := len(got.Running) == 1 && got.Running[0].ID == id
		if shares != step.shares || running != step.running {
			t.Errorf("%s: shares %t and runs %t, want %t and %t", step.what, shares, running, step.shares, step.running)
		}
	}
}

// A stream of short-lived members does not grow the roster.
func TestRosterIsBounded(t *testing.T) {
	var r roster
	now := time.Unix(0, 0)
	r.restore(now, nil)
	for i := range 2 * view.MaxFallen {
		id := pki.ID{byte(i >> 8), byte(i)}
		now = now.Add(time.Millisecond)
		got := r.update(now, []gossip.SampleHolder{holder(id, view.Alive, true)}).Sharing
		if want := min(i, view.MaxFallen) + 1; len(got) != want || !slices.Contains(got, id) {
			t.Fatalf("got %d members after %d have come, want %d including the last", len(got), i+1, want)
		}
	}
}
