package gossip

// A testStream carries heartbeats from a node to its follower. It ends with the first loss, like a stream in the
// simulator.
type testStream struct {
	from, to *testNode
	machines [2]*Machine // of both nodes when it began
	broken   bool
}

// applyStreams performs a node's effects on its streams.
func (tn *testNode) applyStreams(e Effects) {
	nw := tn.nw
	if e.Follow != nil {
		peer := nw.byID[e.Follow.To]
		s := &testStream{from: peer, to: tn, machines: [2]*Machine{peer.Machine, tn.Machine}}
		tn.sent["Follow"]++
		s.carry(peer, func() {
			if peer.AcceptFollower(nw.now, tn.ID(), e.Follow.Request) {
				peer.stream = s
			}
		})
	}
	if e.Streamed != nil {
		s := tn.stream
		s.carry(s.to, func() { s.to.Streamed(nw.now, tn.ID(), e.Streamed.Response) })
	}
}

// carry delivers a message to one end. The follower has opened the connection, so a block of its calls breaks it.
func (s *testStream) carry(to *testNode, deliver func()) {
	nw := to.nw
	lost := nw.loss > 0 && nw.random.Float64() < nw.loss
	s.broken = s.broken || lost || nw.partitioned(s.to, s.from)
	if s.broken {
		return
	}
	nw.schedule(nw.latency(nw.random), func() {
		if s.machines == [2]*Machine{s.from.Machine, s.to.Machine} && s.from.Machine != nil {
			to.step(deliver)
		}
	})
}
