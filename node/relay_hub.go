package node

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/relay"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// limitWarningEvery is the least time between two events about the same limit of a relay.
const limitWarningEvery = time.Minute

// limitWarnings records when each limit was last reported.
type limitWarnings struct {
	mu sync.Mutex
	at map[relay.Limit]time.Time
}

func (w *limitWarnings) due(limit relay.Limit) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if time.Since(w.at[limit]) < limitWarningEvery {
		return false
	}
	w.at[limit] = time.Now()
	return true
}

func (n *Node) openRelays() {
	r := &n.relays
	r.links, r.warned.at = map[pki.ID]*relayLink{}, map[relay.Limit]time.Time{}
	r.hub.Moved, r.hub.Reached = r.moved.add, n.relayLimitReached
}

// configureHub makes the hub follow the settings, and the offer in the node's member record.
func (n *Node) configureHub() {
	if c := n.contact.Load(); c != nil {
		n.relays.hub.Configure(c.OffersRelay, int64(n.cfg.Load().Relay.Rate))
	}
}

// relaying connects the gossip service to the hub.
func (n *Node) relaying() transport.Relaying {
	return transport.Relaying{
		Hub: &n.relays.hub, Source: doors{n}, RegisterPort: n.relays.registerPort,
		Attached: func(c *view.Contact) {
			n.post(func(now time.Time, m *gossip.Machine) { m.EdgeAttached(now, c) })
		},
		Detached: func(id pki.ID) {
			n.post(func(now time.Time, m *gossip.Machine) { m.EdgeDetached(now, id) })
		},
	}
}

func (n *Node) relayLimitReached(limit relay.Limit, edge pki.ID) {
	if !n.relays.warned.due(limit) {
		return
	}
	notice := gossip.Notice{Kind: gossip.KindRelay, Severity: gossip.Warning, Peer: edge}
	switch limit {
	case relay.LimitEdges:
		notice.Detail = fmt.Sprintf("cannot relay for this peer: this node is full with %d members; add another relay", relay.MaxEdges)
	case relay.LimitConnections:
		notice.Detail = "refused to relay a connection to this peer: too many are open or new"
	case relay.LimitRate:
		notice.Detail = gossip.ThrottledAdvice("connections to this peer", "this node")
	}
	n.offer(func(_ time.Time, m *gossip.Machine) {
		if e := m.Held(edge); e != nil {
			notice.Name = e.Name
		}
		n.events.tell(notice)
	})
}

// drainHub sends the node's edges elsewhere, and waits until their callers have closed the
// connections of programs, which they do once their calls have ended.
func (n *Node) drainHub(ctx context.Context) {
	n.relays.hub.Stop()
	look := time.NewTicker(drainLook)
	defer look.Stop()
	for n.relays.hub.Stats().Programs > 0 {
		select {
		case <-look.C:
		case <-ctx.Done():
			return
		}
	}
}
