package gossip

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

const (
	// MaxRelays is how many relays a node takes.
	MaxRelays = 2

	// relayGrace is how long a node with another relay keeps one that it has marked dead.
	relayGrace = 10 * time.Second

	// relayRetry is the longest time for which a node avoids a relay that failed.
	relayRetry = time.Minute

	// relayMemory is how long after a peer last had relays its refused connections prove nothing.
	relayMemory = time.Minute

	// directPeers is how many active peers without relays a relayed node tries to have, so that its
	// heartbeats get out when a relay fails.
	directPeers = 2

	relayAuto = "auto"
)

// RelaySettings configures relays. With the zero value, a node neither uses nor offers one.
type RelaySettings struct {
	Offer bool
	Use   []string // "auto", or names and IDs; empty for none
}

func (s RelaySettings) auto() bool { return len(s.Use) == 1 && s.Use[0] == relayAuto }

func (s RelaySettings) allows(c *view.Contact) bool {
	return len(c.Addresses) > 0 && (s.auto() || slices.ContainsFunc(s.Use, func(use string) bool { return names(use, c) }))
}

func names(use string, c *view.Contact) bool { return use == c.Name || use == c.ID.String() }

// relays holds the relays of this node, and the edges that it relays for.
type relays struct {
	links     []*relayLink
	announced []view.Relay // as the member record lists them
	offered   bool         // as the member record says
	lacking   time.Time    // since when the node has had no relay although it wants one
	warned    bool         // about that
	tooLarge  string       // why the member record cannot list the relays
	lost      pki.ID       // the relay that failed last
	lostAt    time.Time

	edges   []*view.Contact
	nextPin time.Time
}

// A relayLink is a relay that this node uses, is connecting to, or is having its callers test.
type relayLink struct {
	record *view.Contact
	trial  *trial // the latest test by a caller
	chosen bool   // it has passed a test, or is named in relay.use
	asked  time.Time
	since  time.Time // when it accepted this node; zero until then
	slowed time.Time // when it last began to throttle
	RelayState
}

// RelayState is what the driver knows about an open stream to a relay.
type RelayState struct {
	Dialed       string // the relay's address that the stream uses
	RegisterPort uint16
	Throttled    bool
}

// relayBackoff records why a peer failed as a relay, and when to try it again.
type relayBackoff struct {
	reason string
	delay  time.Duration
	next   time.Time
}

func (l *relayLink) up() bool { return !l.since.IsZero() }

// throttled stays true for a while, so that a relay cannot make the node publish record after record.
func (l *relayLink) throttled(now time.Time) bool {
	return l.Throttled || now.Sub(l.slowed) < relayGrace
}

func (r *relays) find(id pki.ID) *relayLink {
	return lists.Find(r.links, func(l *relayLink) bool { return l.record.ID == id })
}

func (r *relays) working() []*relayLink { return lists.Filter(r.links, (*relayLink).up) }

func (r *relays) chosen() []*relayLink {
	return lists.Filter(r.links, func(l *relayLink) bool { return l.chosen })
}

// WantedRelays returns the relays to which the driver should keep a stream open. Effects.Relays
// reports a change.
func (m *Machine) WantedRelays() []*view.Contact {
	return lists.Map(m.relays.chosen(), func(l *relayLink) *view.Contact { return l.record })
}

// RelayUp records that a relay has accepted this node, or that the state of its stream has changed.
func (m *Machine) RelayUp(now time.Time, id pki.ID, state RelayState) {
	l := m.relays.find(id)
	if l == nil {
		return
	}
	if !l.up() {
		l.since = now
		m.emit(KindRelay, Info, id, "now reachable through relay %s", l.record.Name)
	}
	if state.Throttled && !l.throttled(now) {
		l.slowed = now
		m.emit(KindRelay, Warning, id, "%s", ThrottledAdvice("connections to this node", l.record.Name))
	}
	l.RelayState = state
	m.tendRelays(now)
}

// ThrottledAdvice returns advice on how to speed up connections that a relay's rate limit is
// delaying.
func ThrottledAdvice(connections, relay string) string {
	return connections + " are slowed by the rate limit of a relay; raise relay.rate on " + relay
}

// RelayDown records that a stream to a relay has ended or could not be opened. If the relay is full,
// the node waits longer before it asks again.
func (m *Machine) RelayDown(now time.Time, id pki.ID, reason string, full bool) {
	l := m.relays.find(id)
	if l == nil {
		return
	}
	b := &m.peerState(id).relay
	if full && b.reason != reason {
		m.emit(KindRelay, Warning, id, "cannot use relay %s: %s", l.record.Name, reason)
	}
	if l.up() && now.Sub(l.since) >= relayRetry {
		b.delay = 0
	}
	b.delay = min(max(firstRetry, 2*b.delay), relayRetry)
	if full {
		b.delay = relayRetry
	}
	b.reason = reason
	b.next = now.Add(m.jittered(b.delay))
	m.dropRelay(now, l, reason)
	m.tendRelays(now)
}

// dropRelay gives up a relay. An empty reason means that the node no longer wants it.
func (m *Machine) dropRelay(now time.Time, l *relayLink, reason string) {
	m.relays.links = slices.DeleteFunc(m.relays.links, func(other *relayLink) bool { return other == l })
	m.effects.Relays = true
	switch {
	case !l.up() || m.left:
	case reason != "":
		m.relays.lost, m.relays.lostAt = l.record.ID, now
		m.emit(KindRelay, Warning, l.record.ID, "lost relay %s: %s", l.record.Name, reason)
	case m.cfg.Relay.auto():
		m.emit(KindRelay, Info, l.record.ID, "peers can connect directly again; no longer using relay %s", l.record.Name)
	default:
		m.emit(KindRelay, Info, l.record.ID, "no longer using relay %s, which is not in relay.use", l.record.Name)
	}
}

// wantRelays returns how many relays this node should have.
func (m *Machine) wantRelays() int {
	switch {
	case m.mode() != pki.Server:
		return 0
	case !m.cfg.Relay.auto():
		return min(len(m.cfg.Relay.Use), MaxRelays)
	case m.reach.failed == nil:
		return 0
	default:
		return MaxRelays
	}
}

// awaitsRelay reports whether to keep dialing a peer that has left. Normally such a peer calls when
// it returns, but it cannot call a node that lacks a relay within its reach.
func (m *Machine) awaitsRelay(now time.Time, e *view.Entry) bool {
	return e.State == view.Left && e.OffersRelay && (len(m.relays.chosen()) < m.wantRelays() || slices.Contains(m.unserved(now), e))
}

// tendRelays drops and takes relays as needed, and updates the member record.
func (m *Machine) tendRelays(now time.Time) {
	if m.left {
		return
	}
	for _, l := range slices.Clone(m.relays.links) {
		if reason, drop := m.reviewRelay(now, l); drop {
			m.dropRelay(now, l, reason)
		}
	}
	if working := m.relays.working(); len(working) > MaxRelays {
		// A replacement has come up. Drop the relay without which the most callers are still served.
		spare := slices.MaxFunc(working, func(a, b *relayLink) int { return m.coverage(m.served(now, a)) - m.coverage(m.served(now, b)) })
		m.dropRelay(now, spare, "more peers can connect to another relay")
	}
	for len(m.relays.links) < m.wantRelays() || m.seeksReplacement(now) {
		e := m.chooseRelay(now)
		if e == nil {
			break
		}
		m.relays.links = append(m.relays.links, &relayLink{record: e.Contact, asked: now})
	}
	for _, l := range m.relays.links {
		yes, _ := m.reachers(now, l.record)
		if !l.chosen && (!m.cfg.Relay.auto() || m.improves(now, yes)) {
			l.chosen = true
			m.effects.Relays = true
			m.relays.nextPin = time.Time{}
		}
		m.testRelay(now, l)
	}
	m.announceRelays(now)
	m.warnLacking(now)
	m.reach.settled = m.reach.settled || !m.RelaysPending(now)
}

// seeksReplacement reports whether to try one more relay, because a caller can reach none of the others.
func (m *Machine) seeksReplacement(now time.Time) bool {
	allSlotsWork := len(m.relays.links) == MaxRelays && len(m.relays.working()) == MaxRelays
	if !m.cfg.Relay.auto() || !allSlotsWork || len(m.unserved(now)) == 0 {
		return false
	}
	hasUntestedCaller := func(l *relayLink) bool {
		_, open := m.reachers(now, l.record)
		return open != 0
	}
	return !slices.ContainsFunc(m.relays.links, hasUntestedCaller)
}

// reviewRelay reports whether to drop a relay, and why.
func (m *Machine) reviewRelay(now time.Time, l *relayLink) (reason string, drop bool) {
	switch e := m.view.Get(l.record.ID); {
	case m.wantRelays() == 0:
		return "", true
	case e == nil:
		return "it is no longer listed", true
	case !m.cfg.Relay.allows(e.Contact):
		return "", true
	case e.State == view.Evicted:
		return "it was evicted", true
	case e.State == view.Left:
		return "it has shut down", true
	case !e.OffersRelay:
		return "it no longer offers to relay", true
	case e.State == view.Dead && (len(m.relays.working()) < MaxRelays || now.Sub(e.Since) >= relayGrace):
		return "it is dead", true
	default:
		m.effects.Relays = m.effects.Relays || e.Contact != l.record
		l.record = e.Contact
		yes, open := m.reachers(now, l.record)
		return "", !l.chosen && m.cfg.Relay.auto() && !m.improves(now, yes|open)
	}
}

// offersRelay reports whether this node should offer to relay. One that some peer cannot reach does
// so only if it has edges, or if another peer can and it may be public. Edges test the offer.
func (m *Machine) offersRelay() bool {
	if !m.cfg.Relay.Offer || m.mode() != pki.Server {
		return false
	}
	if m.reach.failed == nil || len(m.relays.edges) > 0 {
		return true
	}
	return m.reach.partly && slices.ContainsFunc(m.cfg.Addresses, view.IsPublic)
}

// relaysToAnnounce returns the relay addresses for the member record. Each relay's best address comes first.
func (m *Machine) relaysToAnnounce(now time.Time) (list []view.Relay) {
	for i := range view.MaxRelays {
		for _, l := range m.relays.working() {
			addresses := m.relayAddresses(l)
			if i >= len(addresses) || len(list) == view.MaxRelays {
				continue
			}
			if !slices.ContainsFunc(list, func(listed view.Relay) bool { return listed.Address == addresses[i] }) {
				list = append(list, view.Relay{Address: addresses[i], Throttled: l.throttled(now)})
			}
		}
	}
	return list
}

// delaysAnnouncement reports whether a list of relays is about to change again. Peers accept only a few
// member records in a row.
func (m *Machine) delaysAnnouncement(now time.Time, list []view.Relay) bool {
	r := &m.relays
	// Good news waits a moment for the other relay.
	justAsked := func(l *relayLink) bool { return !l.up() && now.Sub(l.asked) < checkInterval/2 }
	if len(list) >= len(r.announced) && slices.ContainsFunc(r.links, justAsked) {
		return true
	}
	// The last relay may be restarting. In a large network, two new records from each edge would use up its rate.
	e := m.view.Get(r.lost)
	mayReturn := now.Sub(r.lostAt) < relayMemory && e != nil && e.OffersRelay && e.State != view.Evicted && m.cfg.Relay.allows(e.Contact)
	largeNetwork := len(m.view.IDs()) > 2*MaxActive
	return len(list) == 0 && largeNetwork && mayReturn
}

// announceRelays publishes a member record if the relays or the offer to relay have changed.
func (m *Machine) announceRelays(now time.Time) {
	r := &m.relays
	list := m.relaysToAnnounce(now)
	if m.delaysAnnouncement(now, list) {
		return
	}
	// publish reads these two fields, so they change first and are restored if it fails.
	oldList, oldOffer := r.announced, r.offered
	r.announced = list
	r.offered = m.offersRelay()
	if slices.Equal(list, oldList) && r.offered == oldOffer {
		return
	}
	if err := m.publish(now); err != nil {
		r.announced, r.offered = oldList, oldOffer
		if r.tooLarge == "" {
			m.emit(KindRelay, Error, pki.ID{}, "cannot advertise relays: %v", err)
		}
		r.tooLarge = err.Error()
		return
	}
	r.tooLarge = ""
	m.announceToActive(now)
	for _, l := range r.working() {
		if !m.Active(l.record.ID) {
			m.announceTo(now, l.record.ID)
		}
	}
}

// warnLacking reports once that the node has had no relay for a while, although it wants one.
func (m *Machine) warnLacking(now time.Time) {
	switch r := &m.relays; {
	case m.wantRelays() == 0 || len(r.announced) > 0 || len(m.active.ids) == 0:
		r.lacking, r.warned = time.Time{}, false
	case r.lacking.IsZero():
		r.lacking = now
	case !r.warned && now.Sub(r.lacking) >= relayGrace:
		r.warned = true
		m.emit(KindRelay, Warning, pki.ID{}, "this node has no relay: %s", m.relayStatus(now).Error)
	}
}

// keepDirectPeers joins a peer that has no relays if too few active peers are like that.
func (m *Machine) keepDirectPeers(now time.Time) {
	if !m.lacksDirectPeers() || m.joining() > 0 {
		return
	}
	direct := lists.Filter(m.view.Entries(), func(e *view.Entry) bool {
		return len(e.Relays) == 0 && !e.Unreachable && !m.Active(e.ID) && m.joinable(now, e, m.peerStates[e.ID])
	})
	if len(direct) > 0 {
		m.join(now, direct[m.cfg.Random.IntN(len(direct))].ID)
	}
}

func (m *Machine) lacksDirectPeers() bool {
	return len(m.relays.announced) > 0 && len(m.active.ids)-len(m.relayedPeers()) < directPeers
}

func (m *Machine) relayedPeers() []pki.ID {
	return lists.Filter(m.active.ids, func(id pki.ID) bool { return len(m.Relays(id)) > 0 })
}

// freeSlotForDirect drops a relayed active peer if e is a direct one that this node lacks.
func (m *Machine) freeSlotForDirect(now time.Time, e *view.Entry) {
	if len(m.active.ids) == m.maxActive() && len(e.Relays) == 0 && !m.Active(e.ID) && m.lacksDirectPeers() {
		relayed := m.relayedPeers()
		m.dropLink(now, relayed[m.cfg.Random.IntN(len(relayed))])
	}
}

// registerAddress returns the address of the relay's registration port, or "" if it has none.
func (m *Machine) registerAddress(l *relayLink) string {
	if l.RegisterPort == 0 {
		return ""
	}
	gossip := m.relayAddresses(l)[0]
	return gossip[:strings.LastIndexByte(gossip, ':')+1] + strconv.Itoa(int(l.RegisterPort))
}

// TokenAddresses returns the registration addresses for a token, given this node's own. Those of its
// relays come after the first.
func (m *Machine) TokenAddresses(own []string) []string {
	var relays []string
	for _, l := range m.relays.working() {
		if a := m.registerAddress(l); a != "" && !slices.Contains(own, a) && !slices.Contains(relays, a) {
			relays = append(relays, a)
		}
	}
	all := slices.Insert(slices.Clone(own), min(1, len(own)), relays...)
	return all[:min(len(all), pki.MaxTokenAddresses)]
}
