package sim

import (
	"errors"
	"time"

	"github.com/g2g-net/g2g/node/broadcasts"
)

// news is a broadcast, and who heard it.
type news struct {
	broadcasts.ID
	at    int64
	nodes map[*node]bool
}

// broadcast has the node tell all members something. One that told much lately has no room.
func (n *node) broadcast() {
	n.do(func(now time.Time) {
		if err := n.machine.Broadcast(now, "news", nil); err != nil && !errors.Is(err, broadcasts.ErrFull) {
			n.w.checks.fail(n, "failed to send a broadcast: %v", err)
		}
	})
}

// hears notes that a node was told a broadcast. None is told twice, whatever became of the node between.
func (w *world) hears(n *node, id broadcasts.ID) {
	for _, b := range w.news {
		if b.ID == id {
			if !w.checks.ok(!b.nodes[n]) {
				w.checks.fail(n, "received a duplicate of a broadcast sent %s ago", time.Duration(w.now-b.at))
			}
			b.nodes[n] = true
			return
		}
	}
	w.news = append(w.news, &news{id, w.now, map[*node]bool{n: true}})
}

// unheard looks, in the end, for broadcasts that did not reach every node that could hear them: it works, and nothing was done to it of late. What its
// sender alone knew went with it.
func (w *world) unheard() {
	since := w.now - int64(grace)
	for _, b := range w.news {
		if b.at > since || w.healed > since || w.now-b.at >= int64(broadcasts.Life) || len(b.nodes) == 1 {
			continue
		}
		for _, n := range w.nodes {
			if n.working() && n.healthy <= since && !w.checks.ok(b.nodes[n]) {
				w.checks.fail(n, "never received a broadcast sent %s ago", time.Duration(w.now-b.at))
			}
		}
	}
}
