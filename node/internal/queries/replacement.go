package queries

import (
	"context"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/naming"
	"github.com/g2g-net/g2g/pki"
)

const (
	replacementPatience = 15 * time.Second // for the verdict on a pod that has crashed
	replacementPoll     = 200 * time.Millisecond
	namesakePingTime    = time.Second
)

// afterReplacement returns the candidates for a name once it is clear which pods run. The replacement of a pod that has
// crashed can start before the failure detector's verdict, and the name would be ambiguous meanwhile. It returns known at
// once unless several pods with the name seem to run, and one of them does not answer.
func (q *Queries) afterReplacement(ctx context.Context, name string, known []candidate) []candidate {
	isRunningPod := func(c candidate) bool {
		return c.State == naming.Running && c.Issuer != "" && c.Name == name && c.record != nil && c.record.Mode == pki.Server
	}
	if lists.Count(known, isRunningPod) < 2 {
		return known
	}

	ctx, cancel := context.WithTimeout(ctx, replacementPatience)
	defer cancel()
	for {
		pods := lists.Filter(known, isRunningPod)
		inDoubt := len(pods) > 1 && slices.ContainsFunc(pods, func(c candidate) bool { return !q.answersPing(ctx, c.id) })
		if !inDoubt || !base.Sleep(ctx, replacementPoll) {
			return known
		}

		current, err := q.candidates(ctx, name)
		if err != nil {
			return known
		}
		known = current
	}
}

// answersPing reports whether a member answers a ping, or is this node. If not, it has the failure detector check on it.
func (q *Queries) answersPing(ctx context.Context, id pki.ID) bool {
	if id == q.Self.ID() {
		return true
	}

	ctx, cancel := context.WithTimeout(ctx, namesakePingTime)
	defer cancel()
	_, err := q.Self.Ping(ctx, id)
	if err != nil {
		q.Loop.Offer(func(now time.Time, m *gossip.Machine) { m.Doubt(now, id) })
	}
	return err == nil
}
