package sim

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
)

// The initial state of a plan with Joined set. Each view keeps a few free slots for the nodes that
// choose its owner as an active peer.
const (
	freeAtFirst  = 16
	linksAtFirst = 6 // requested by each node, which ends up with about twice as many
	// linksAfter delays the links until the views are filled, so that no node has an active peer to
	// which it would announce every newcomer.
	linksAfter = 300 * time.Millisecond
)

// acquaint gives each running node a random view and some active peers. It uses the real messages,
// but bypasses the network model.
func (w *world) acquaint() {
	running := lists.Filter(w.nodes, (*node).up)
	// The loop runs over a copy, because pickRandom reorders the slice.
	for _, n := range append([]*node(nil), running...) {
		n.learn(w.pickRandom(running, min(w.plan.viewSize(), view.MaxServers)-freeAtFirst))
	}
	w.at(w.now+int64(linksAfter), func() {
		for _, n := range running {
			n.link()
		}
	})
}

// pickRandom moves count random nodes to the front of the slice and returns them.
func (w *world) pickRandom(nodes []*node, count int) []*node {
	count = min(count, len(nodes))
	for i := range count {
		j := i + w.r.IntN(len(nodes)-i)
		nodes[i], nodes[j] = nodes[j], nodes[i]
	}
	return nodes[:count]
}

// learn pushes the member records and latest heartbeats of others to the node.
func (n *node) learn(others []*node) {
	var push gossip.PushRequest
	for _, o := range others {
		if o == n {
			continue
		}
		record := o.machine.MemberRecord()
		heartbeat := o.machine.Greeting(o.clock()).Heartbeat
		sequenceBits := uint16(record.Sequence) //nolint:gosec // low bits are meant
		push.Heartbeats = append(push.Heartbeats, gossip.IndexedHeartbeat{Index: len(push.MemberRecords), RecordSequence: sequenceBits, Heartbeat: heartbeat})
		push.MemberRecords = append(push.MemberRecords, record)
	}
	if len(push.MemberRecords) > 0 {
		n.do(func(now time.Time) { n.machine.Receive(now, push.MemberRecords[0].ID, push) })
	}
}

// link connects the node to some random peers from its view.
func (n *node) link() {
	if !n.up() {
		return
	}
	entries := n.machine.Entries()
	var peers []*node
	for _, i := range n.w.r.Perm(len(entries))[:min(linksAtFirst, len(entries))] {
		peers = append(peers, n.w.byID[entries[i].ID])
	}
	for _, peer := range peers {
		if !peer.up() || n.machine.Active(peer.id) {
			continue
		}
		var answer gossip.Message
		peer.do(func(now time.Time) { answer = peer.machine.Receive(now, n.id, n.machine.Greeting(n.clock())) })
		n.do(func(now time.Time) { n.machine.Meet(now, peer.machine.MemberRecord(), answer.(gossip.JoinResponse)) })
	}
}
