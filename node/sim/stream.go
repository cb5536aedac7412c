package sim

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
)

// A stream carries heartbeats from a node to its follower, on a connection that the follower has opened. After a loss, TCP
// would deliver the rest too late for the follower, so the stream ends there.
type stream struct {
	from, to *node
	lives    [2]int // of both nodes when it began
	broken   bool
}

// follow asks a peer for a stream.
func (n *node) follow(f gossip.Follow) {
	w := n.w
	peer := w.byID[f.To]
	s := &stream{from: peer, to: n, lives: [2]int{peer.life, n.life}}
	w.currentPhase().sent(f.Request)
	s.carry(n, peer, func(now time.Time) {
		if peer.machine.AcceptFollower(now, n.id, f.Request) {
			peer.stream = s
		}
	})
}

// send streams a response to the follower.
func (s *stream) send(resp gossip.ProbeResponse) {
	w := s.from.w
	w.checks.message(s.from, resp)
	w.currentPhase().sent(resp)
	s.carry(s.from, s.to, func(now time.Time) { s.to.machine.Streamed(now, s.from.id, resp) })
}

// carry delivers a message from one end to the other.
func (s *stream) carry(from, to *node, deliver func(now time.Time)) {
	w := from.w
	s.broken = s.broken || from.blocked || s.from.closed || w.lost(from, to)
	if s.broken {
		return
	}
	var arrive func()
	arrive = func() {
		switch {
		case s.lives != [2]int{s.from.life, s.to.life}, to.machine == nil:
		case to.stopped, to.blocked:
			to.keep(event{kind: function, do: arrive})
		default:
			w.currentPhase().turns++
			to.do(deliver)
		}
	}
	w.at(w.now+w.travel(from, to), arrive)
}
