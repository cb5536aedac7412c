package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/liveness"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

const (
	// MaxPinned limits the peers that a full view keeps because they are in use.
	MaxPinned = 128

	// PinLife is how long a peer stays pinned after the last call to [Machine.Pin].
	PinLife = 2 * time.Minute

	// pinProbe is the interval between probes of a pinned peer. Gossip alone takes minutes to
	// reveal the failure of a peer that is not active.
	pinProbe = 10 * time.Second

	// crowdedFor is how long a network counts as larger than the view after the last sign of that.
	crowdedFor = time.Minute
)

// A pin keeps a peer in the view.
type pin struct {
	id     pki.ID
	until  time.Time
	probed time.Time
	paths  []string // that Pin last probed
}

// Whole reports whether the view appears to hold every server-mode member: neither it nor the view
// of an exchange partner has been full recently.
func (m *Machine) Whole(now time.Time) bool {
	return !m.view.Full() && (m.crowded.IsZero() || now.Sub(m.crowded) >= crowdedFor)
}

// Stranded reports whether the node has no active peer, although it knows of a member that it has
// not seen fail or leave.
func (m *Machine) Stranded() bool {
	return len(m.active.ids) == 0 && slices.ContainsFunc(m.cache.entries, func(a Address) bool {
		e := m.view.Get(a.ID)
		return e == nil || !e.State.Fallen()
	})
}

// Pin adds a server-mode member to the view, even if the view is full, and keeps it there for
// [PinLife]. It probes the member unless that has responded recently, or was just probed at the same
// addresses. If too many are pinned, the one that was used least recently is released.
func (m *Machine) Pin(now time.Time, c *view.MemberRecord) {
	gone := c.Left || m.leaves.outdates(c)
	if c.Mode != pki.Server || gone || c.ID == m.id || m.left || m.records.checkChain(now, c.Chain) != nil {
		return
	}

	m.records.takeCertRevocations(now, c.ID, c)
	if !m.screenRelease(now, c, false) {
		return
	}

	verdict := m.view.Judge(now, c)
	store := verdict == view.Newer
	if verdict == view.Full {
		store = m.makeSpaceForPin(now, c)
	}
	if store {
		m.storeRecord(now, c).Instead = true // it is no news to the rest of the network
	}

	e := m.view.Get(c.ID)
	if e == nil {
		return
	}

	p := pin{id: c.ID}
	if i := slices.IndexFunc(m.pins, func(p pin) bool { return p.id == c.ID }); i >= 0 {
		p = m.pins[i]
		m.pins = slices.Delete(m.pins, i, i+1)
	} else if len(m.pins) == MaxPinned {
		m.releaseOldestPin()
	}
	e.Pinned = true
	p.until = now.Add(PinLife)

	// A lookup can find an outdated record first, and the current one a moment later.
	paths := e.Paths()
	justProbed := now.Sub(p.probed) < probeSpacing && slices.Equal(paths, p.paths)
	if !m.Responsive(now, c.ID) && !justProbed {
		p.probed = now
		p.paths = paths
		m.sendProbe(now, e)
	}
	m.pins = append(m.pins, p)
}

// repeatsTombstone reports whether a pinned member has answered with the heartbeat in its tombstone only because its
// next one is not due yet. That happens if it is looked up again soon after it was dropped, and is no replay.
func repeatsTombstone(e *view.Entry, reported view.Heartbeat) bool {
	repeated := reported.Sequence > 0 && reported.Sequence == e.HeartbeatSequence
	return e.Pinned && e.State == view.Unheard && repeated && reported.Age <= e.Period
}

// releaseOldestPin releases the least recently used pin. It spares the node's relays and the members that it relays for,
// whose pins are renewed by a timer and not by their use.
func (m *Machine) releaseOldestPin() {
	edges := m.reach.relays.edges
	spared := append(m.reach.wantedRelays(), edges[:min(len(edges), maxPinnedEdges)]...)
	oldest := max(0, slices.IndexFunc(m.pins, func(p pin) bool {
		return !slices.ContainsFunc(spared, func(c *view.MemberRecord) bool { return c.ID == p.id })
	}))

	m.unpin(m.pins[oldest].id)
	m.pins = slices.Delete(m.pins, oldest, oldest+1)
}

// makeSpaceForPin is like makeSpace, but gives up an active peer if the view holds only active and pinned
// ones. Any member can replace an active peer, whereas calls need that particular pinned one. If too few active
// peers are left, it releases pins.
func (m *Machine) makeSpaceForPin(now time.Time, c *view.MemberRecord) bool {
	if m.makeSpace(now, c) {
		return true
	}
	for i, id := range m.active.ids {
		if e := m.linked(i); e != nil && !e.Pinned && len(m.active.ids) > soonActive {
			m.dropLink(now, id)
			return m.makeSpace(now, c)
		}
	}

	if len(m.pins) == 0 {
		return false
	}
	m.releaseOldestPin()
	return m.makeSpaceForPin(now, c)
}

func (m *Machine) unpin(id pki.ID) {
	if e := m.view.Get(id); e != nil {
		e.Pinned = false
	}
}

// tendPins releases the expired pins and probes the other pinned peers in turn.
func (m *Machine) tendPins(now time.Time) {
	for len(m.pins) > 0 && !now.Before(m.pins[0].until) {
		m.unpin(m.pins[0].id)
		m.pins = m.pins[1:]
	}
	for i := range m.pins {
		p := &m.pins[i]
		e := m.view.Get(p.id)
		if e != nil && m.pinProbeDue(now, p, e) {
			p.probed = now
			m.sendProbe(now, e)
		}
	}
}

// pinProbeDue reports whether to probe a pinned peer now.
func (m *Machine) pinProbeDue(now time.Time, p *pin, e *view.Entry) bool {
	switch {
	case m.mayMissReturn(now, e):
		// Most members that leave never return, so the probes become rarer.
		pause := max(probeSpacing, now.Sub(e.Since)/3)
		return now.Sub(latest(p.probed, e.Since)) >= pause
	case e.Active || e.State.Fallen():
		return false
	}
	return now.Sub(latest(p.probed, earliest(e.Direct.Met, e.Direct.Answered))) >= pinProbe
}

// Responsive reports whether a peer is alive and has recently responded to this node.
func (m *Machine) Responsive(now time.Time, id pki.ID) bool {
	e := m.view.Get(id)
	return e != nil && e.State == view.Alive && !e.Unreachable && (e.Active || now.Sub(e.Direct.Answered) < 2*pinProbe)
}

// Probing reports whether a probe of the peer is in flight.
func (m *Machine) Probing(id pki.ID) bool {
	for _, c := range m.calls { // the order does not matter
		if _, probe := c.req.(ProbeRequest); probe && c.to == id {
			return true
		}
	}
	return false
}

// Doubt probes a peer that did not respond to a query, so that a failure is detected soon and later
// queries no longer wait for it.
func (m *Machine) Doubt(now time.Time, id pki.ID) {
	e := m.view.Get(id)
	if !liveness.Monitored(e) || m.left || e.Unreachable || m.detector.Suspects(id) {
		return
	}
	if state := m.peerState(id); now.Sub(state.doubted) >= pinProbe {
		state.doubted = now
		m.sendProbe(now, e)
	}
}
