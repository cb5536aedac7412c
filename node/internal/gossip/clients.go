package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// This file spreads the client-mode members of a large network over all of its servers.
//
// A client first takes its servers from the few that its acceptor introduces, and later from its view. Every client has
// about the same choice, so those servers would carry them all. The client therefore replaces each such server, once,
// with the member at the end of a short random walk along the links between active peers.

const (
	serverWalkLength = 2               // calls before the one to the new server; each multiplies the choice by about 15
	firstWalkRetry   = 5 * time.Second // after a walk that found no server; doubles up to idleStepEvery
)

// A serverWalk is a client's search for a random server.
type serverWalk struct {
	call   *call              // in flight; nil between walks
	next   *view.MemberRecord // the member that it goes to
	length int                // calls so far
	delay  time.Duration      // the current backoff, before jitter
	retry  time.Time          // no walk begins before
}

// spreadClient continues to replace the servers of a client that were not drawn at random. It adds a server before it
// parts from one, so a client that can reach only a few members keeps them.
func (m *Machine) spreadClient(now time.Time) {
	if m.mode() != pki.Client || m.Whole(now) || m.busy(now) || m.serverWalk.call != nil {
		return
	}
	surplus, ok := m.replaceableServer()
	if !ok {
		return
	}
	hasDrawn := slices.ContainsFunc(m.active.links, func(l link) bool { return l.drawn })
	if hasDrawn && len(m.active.ids) > m.wantActive(now) {
		m.deactivate(surplus)
		m.sendParted(now, surplus)
		return
	}

	if now.Before(m.serverWalk.retry) {
		return
	}
	if start := m.drawPeer(func(e *view.Entry) bool { return !e.Active && acceptsSteps(e.MemberRecord) }); start != nil {
		m.serverWalk.length = 0
		m.walkTo(now, start)
	}
}

// replaceableServer returns an active peer that was not drawn at random, and from which this client can part.
func (m *Machine) replaceableServer() (pki.ID, bool) {
	for i, l := range m.active.links {
		if e := m.linked(i); e != nil && !l.drawn && !l.state.joining {
			return e.ID, true
		}
	}
	return pki.ID{}, false
}

// walkTo calls the next member of the walk, and joins it if it is the last.
func (m *Machine) walkTo(now time.Time, next *view.MemberRecord) {
	w := &m.serverWalk
	w.next = next
	if w.length >= serverWalkLength || m.Active(next.ID) {
		w.call = m.sendJoin(now, next.ID, m.Greeting(now))
		return
	}
	w.length++
	w.call = m.sendParted(now, next.ID)
}

// sendParted asks a server not to list this client.
func (m *Machine) sendParted(now time.Time, server pki.ID) *call {
	return m.send(now, server, JoinRequest{MemberRecord: m.ownRecord, Parted: true})
}

// partUnlessActive parts from a server that has answered a join of this client, and so lists it, but will get no further
// calls. That join may have overtaken an earlier request to part, or the client may have no slot for the server.
func (m *Machine) partUnlessActive(now time.Time, server *view.MemberRecord) {
	if m.mode() != pki.Client || m.left {
		return
	}
	if !m.Active(server.ID) && !m.joiningPeer(server.ID) {
		m.sendParted(now, server.ID)
	}
}

// joiningPeer reports whether a join to a peer is in flight.
func (m *Machine) joiningPeer(id pki.ID) bool {
	state := m.peerStates[id]
	return state != nil && state.joining
}

// receiveParted stops listing a client, so that the end of its calls causes no verdict. It returns the record with
// which the client's walk continues.
func (m *Machine) receiveParted(now time.Time, client pki.ID) []*view.MemberRecord {
	if e := m.view.Get(client); e != nil && !e.Server() {
		m.drop(now, client)
	}
	return m.nextStep(now, client)
}

// parted handles the response to a request with Parted.
func (m *Machine) parted(now time.Time, c *call, resp JoinResponse) {
	if m.left {
		return
	}
	if m.Active(c.to) || m.joiningPeer(c.to) {
		m.join(now, c.to) // this node has joined it meanwhile, and the two calls may have arrived in either order
	}

	w := &m.serverWalk
	if c != w.call {
		return
	}
	usable := func(next *view.MemberRecord) bool {
		return acceptsSteps(next) && m.records.checkChain(now, next.Chain) == nil
	}
	if i := slices.IndexFunc(resp.MemberRecords, usable); i >= 0 {
		m.walkTo(now, resp.MemberRecords[i])
		return
	}
	w.length = serverWalkLength // the walk ends here
	m.walkTo(now, w.next)
}

// partingFailed handles the failure of a request with Parted.
func (m *Machine) partingFailed(now time.Time, c *call) {
	if c == m.serverWalk.call {
		m.endServerWalk(now, c)
		return
	}

	// The server may still list this node, which therefore joins it, and parts from it again in a later round.
	canActivate := m.view.Get(c.to) != nil && len(m.active.ids) < m.maxActive()
	if canActivate && !m.left {
		m.join(now, c.to)
	}
}

// endServerWalk ends the walk if c, which has ended, was its last call.
func (m *Machine) endServerWalk(now time.Time, c *call) {
	w := &m.serverWalk
	if c != w.call {
		return
	}
	w.call = nil
	w.next = nil

	if i, ok := m.active.find(c.to); ok && !m.active.links[i].drawn {
		m.active.links[i].drawn = true
		w.delay = 0
		return
	}
	w.delay = min(max(firstWalkRetry, 2*w.delay), idleStepEvery)
	w.retry = now.Add(jittered(m.cfg.Random, w.delay))
}

// settledClient reports whether this node is a client that has servers in a large network. It then calls no other
// members: it cannot join two parts of a network, and each server that it introduces itself to expects its calls.
func (m *Machine) settledClient(now time.Time) bool {
	return m.mode() == pki.Client && len(m.active.ids) > 0 && !m.Whole(now)
}

// This file keeps a client-mode member listed by exactly the servers that it calls, across a restart of either end.
//
// Only its own servers know that a client is running. One that lists it and gets no calls declares it dead, and if none lists
// it, the network takes it for absent.

// rejoinSpacing limits the joins to a server that keeps refusing to list this client, as it does if it has too many.
const rejoinSpacing = 5 * time.Second

// rejoin introduces this client again to one of its servers that no longer knows it.
func (m *Machine) rejoin(now time.Time, server pki.ID) {
	state := m.peerState(server)
	if m.Active(server) && !state.joining && now.Sub(state.tried) >= rejoinSpacing {
		m.join(now, server)
	}
}

// ownServers returns the member records of a client's servers, or nil in server mode.
func (m *Machine) ownServers() []*view.MemberRecord {
	if m.mode() != pki.Client {
		return nil
	}
	active := lists.Filter(m.view.Entries(), func(e *view.Entry) bool { return m.Active(e.ID) })
	servers := lists.Map(active, func(e *view.Entry) *view.MemberRecord { return e.MemberRecord })
	return append(servers, m.formerServers...) // in case it restarts again before it has called them
}

// joinFormerServers joins the servers that this client had before its restart, once. It reports whether it has called any.
func (m *Machine) joinFormerServers(now time.Time) (called bool) {
	for _, server := range m.formerServers {
		if !m.screenRelease(now, server, false) {
			continue // learn would report the server, which may have been upgraded since
		}
		m.learn(now, server.ID, server)
		if m.view.Get(server.ID) != nil {
			m.join(now, server.ID)
			called = true
		}
	}
	m.formerServers = nil
	return called
}
