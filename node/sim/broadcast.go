package sim

import (
	"errors"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
)

// A delivery is a broadcast and the nodes that have received it.
type delivery struct {
	records.BroadcastID
	at    int64
	nodes map[*node]bool
}

// broadcast sends a broadcast from the node, unless it has reached its limit of recent ones.
func (n *node) broadcast() {
	n.do(func(now time.Time) {
		if err := n.machine.Broadcast(now, "news", nil); err != nil && !errors.Is(err, records.ErrTooManyBroadcasts) {
			n.w.checks.fail(n, "failed to send a broadcast: %v", err)
		}
	})
}

// delivered records that a node received a broadcast. No node may receive one twice, even across a
// restart.
func (w *world) delivered(n *node, id records.BroadcastID) {
	for _, b := range w.deliveries {
		if b.BroadcastID == id {
			if !w.checks.ok(!b.nodes[n]) {
				w.checks.fail(n, "received a duplicate of a broadcast sent %s ago", time.Duration(w.now-b.at))
			}
			b.nodes[n] = true
			return
		}
	}
	// This is the first delivery of the broadcast.
	w.deliveries = append(w.deliveries, &delivery{id, w.now, map[*node]bool{n: true}})
}

// checkDeliveries verifies at the end of a run that each broadcast reached every working node
// without a recent fault. It skips a broadcast that never left its sender.
func (w *world) checkDeliveries() {
	graceStart := w.now - int64(grace)
	for _, b := range w.deliveries {
		mayStillSpread := b.at > graceStart || w.healed > graceStart
		expired := w.now-b.at >= int64(records.BroadcastLife)
		onlyAtSender := len(b.nodes) == 1
		if mayStillSpread || expired || onlyAtSender {
			continue
		}
		for _, n := range w.nodes {
			if n.working() && n.healthy <= graceStart && !w.checks.ok(b.nodes[n]) {
				w.checks.fail(n, "never received a broadcast sent %s ago", time.Duration(w.now-b.at))
			}
		}
	}
}
