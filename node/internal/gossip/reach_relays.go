package gossip

import (
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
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

// allows reports whether the settings permit the owner of c as a relay. A relay needs an address.
func (s RelaySettings) allows(c *view.MemberRecord) bool {
	return len(c.Addresses) > 0 && (s.auto() || slices.ContainsFunc(s.Use, func(use string) bool { return names(use, c) }))
}

// names reports whether an entry of relay.use names the owner of c, by its name or its ID.
func names(use string, c *view.MemberRecord) bool { return use == c.Name || use == c.ID.String() }

// relays holds the relays of this node, and the edges that it relays for.
type relays struct {
	links     []*relayLink
	announced []view.Relay // as the member record lists them
	offered   bool         // as the member record says
	lacking   time.Time    // since when the node has had no relay although it wants one
	warned    bool         // about that
	tooLarge  string       // why the member record cannot list the relays
	lost      []lostRelay  // the MaxRelays that failed last, the latest first
	withdrawn time.Time    // when a member record last changed the list without adding to it

	inheritedUntil time.Time // see inherited

	edges   []*view.MemberRecord
	nextPin time.Time
}

// A relayLink is a relay that this node uses, is connecting to, or is having its callers test.
type relayLink struct {
	record *view.MemberRecord
	trial  *trial // the latest test by a caller
	chosen bool   // it has passed a test, or is named in relay.use
	asked  time.Time
	since  time.Time // when it accepted this node; zero until then
	slowed time.Time // when it last began to throttle
	RelayState
}

// A lostRelay is one that worked, and then failed.
type lostRelay struct {
	record *view.MemberRecord
	at     time.Time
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

// throttled reports whether the relay is limiting this node's connections. It stays true for relayGrace after the
// limiting began, so that a relay cannot make the node publish one member record after another.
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

// wantedRelays returns the relays to which the driver should keep a stream open. See [Machine.WantedRelays].
func (rc *reachability) wantedRelays() []*view.MemberRecord {
	return lists.Map(rc.relays.chosen(), func(l *relayLink) *view.MemberRecord { return l.record })
}

// relayUp records that a relay has accepted this node, or that the state of its stream has changed.
func (rc *reachability) relayUp(now time.Time, id pki.ID, state RelayState) {
	l := rc.relays.find(id)
	if l == nil {
		return
	}
	if !l.up() {
		l.since = now
		rc.emit(KindRelay, Info, id, "now reachable through relay %s", l.record.Name)
	}
	if state.Throttled && !l.throttled(now) {
		l.slowed = now
		rc.emit(KindRelay, Warning, id, "%s", ThrottledAdvice("connections to this node", l.record.Name))
	}
	l.RelayState = state
	rc.tendRelays(now)
}

// ThrottledAdvice returns advice on how to speed up connections that a relay's rate limit is
// delaying.
func ThrottledAdvice(connections, relay string) string {
	return connections + " are slowed by the rate limit of a relay; raise relay.rate on " + relay
}

// relayDown records that a stream to a relay has ended or could not be opened. See [Machine.RelayDown].
func (rc *reachability) relayDown(now time.Time, id pki.ID, reason string, full bool) {
	l := rc.relays.find(id)
	if l == nil {
		return
	}
	backoff := &rc.peers.of(id).relay
	if full && backoff.reason != reason {
		rc.emit(KindRelay, Warning, id, "cannot use relay %s: %s", l.record.Name, reason)
	}
	if l.up() {
		backoff.delay = 0 // the link has passed its test, so earlier failures say nothing about the next attempt
	}
	backoff.delay = min(max(firstRetry, 2*backoff.delay), relayRetry)
	if full {
		backoff.delay = relayRetry
	}
	backoff.reason = reason
	backoff.next = now.Add(jittered(rc.cfg.Random, backoff.delay))
	rc.dropRelay(now, l, reason)
	rc.tendRelays(now)
}

// dropRelay gives up a relay. An empty reason means that the node no longer wants it.
func (rc *reachability) dropRelay(now time.Time, l *relayLink, reason string) {
	rc.relays.links = slices.DeleteFunc(rc.relays.links, func(other *relayLink) bool { return other == l })
	rc.relays.inheritedUntil = time.Time{}
	rc.effects.Relays = true
	switch {
	case !l.up() || rc.host.hasLeft():
	case reason != "":
		rc.relays.noteLoss(now, l.record)
		rc.emit(KindRelay, Warning, l.record.ID, "lost relay %s: %s", l.record.Name, reason)
	case rc.cfg.Relay.auto():
		rc.emit(KindRelay, Info, l.record.ID, "peers can connect directly again; no longer using relay %s", l.record.Name)
	default:
		rc.emit(KindRelay, Info, l.record.ID, "no longer using relay %s, which is not in relay.use", l.record.Name)
	}
}

func (r *relays) noteLoss(now time.Time, relay *view.MemberRecord) {
	others := slices.DeleteFunc(r.lost, func(lost lostRelay) bool { return lost.record.ID == relay.ID })
	r.lost = slices.Insert(others[:min(len(others), MaxRelays-1)], 0, lostRelay{relay, now})
}

// missedRelays returns the lost relays that are not known to run, unless others have replaced them all.
func (rc *reachability) missedRelays() []lostRelay {
	if len(rc.relays.working()) >= MaxRelays {
		return nil
	}
	return lists.Filter(rc.relays.lost, func(lost lostRelay) bool { return !running(rc.view.Get(lost.record.ID)) })
}

// lastRelayMayReturn reports whether a relay has just failed that this node could use again.
func (rc *reachability) lastRelayMayReturn(now time.Time) bool {
	if len(rc.relays.lost) == 0 || now.Sub(rc.relays.lost[0].at) >= relayMemory {
		return false
	}
	e := rc.view.Get(rc.relays.lost[0].record.ID)
	return e != nil && e.OffersRelay && e.State != view.Evicted && rc.cfg.Relay.allows(e.MemberRecord)
}

// wantRelays returns how many relays this node should have.
func (rc *reachability) wantRelays() int {
	switch {
	case rc.mode() != pki.Server:
		return 0
	case !rc.cfg.Relay.auto():
		return min(len(rc.cfg.Relay.Use), MaxRelays)
	case rc.test.failed == nil:
		return 0
	default:
		return MaxRelays
	}
}

// awaitsRelay reports whether to keep dialing a peer that has left. Normally such a peer calls when
// it returns, but it cannot call a node that lacks a relay within its reach.
func (rc *reachability) awaitsRelay(now time.Time, e *view.Entry) bool {
	return e.State == view.Left && e.OffersRelay && (len(rc.relays.chosen()) < rc.wantRelays() || slices.Contains(rc.unserved(now), e))
}

// tendRelays drops and takes relays as needed, and updates the member record.
func (rc *reachability) tendRelays(now time.Time) {
	if rc.host.hasLeft() {
		return
	}

	for _, l := range slices.Clone(rc.relays.links) {
		if reason, drop := rc.reviewRelay(now, l); drop {
			rc.dropRelay(now, l, reason)
		}
	}
	if working := rc.relays.working(); len(working) > MaxRelays {
		// A replacement has come up. Drop the relay without which the most callers are still served.
		spare := slices.MaxFunc(working, func(a, b *relayLink) int { return rc.coverage(rc.served(now, a)) - rc.coverage(rc.served(now, b)) })
		rc.dropRelay(now, spare, "more peers can connect to another relay")
	}

	for len(rc.relays.links) < rc.wantRelays() || rc.seeksReplacement(now) {
		e := rc.chooseRelay(now)
		if e == nil {
			break
		}
		rc.relays.links = append(rc.relays.links, &relayLink{record: e.MemberRecord, asked: now})
	}

	for _, l := range rc.relays.links {
		reaching, _ := rc.reachers(now, l.record)
		if !l.chosen && (!rc.cfg.Relay.auto() || rc.improves(now, reaching)) {
			l.chosen = true
			rc.effects.Relays = true
			rc.relays.nextPin = time.Time{}
		}
		rc.testRelay(now, l)
	}

	rc.announceRelays(now)
	rc.warnLacking(now)
	rc.test.settled = rc.test.settled || !rc.relaysPending(now)
}

// seeksReplacement reports whether to try one more relay, because a caller can reach none of the others.
func (rc *reachability) seeksReplacement(now time.Time) bool {
	allSlotsWork := len(rc.relays.links) == MaxRelays && len(rc.relays.working()) == MaxRelays
	if !rc.cfg.Relay.auto() || !allSlotsWork || len(rc.unserved(now)) == 0 {
		return false
	}
	hasUntestedCaller := func(l *relayLink) bool {
		_, unasked := rc.reachers(now, l.record)
		return unasked != 0
	}
	return !slices.ContainsFunc(rc.relays.links, hasUntestedCaller)
}

// reviewRelay reports whether to drop a relay, and why. The reason is empty if the node merely no longer wants the
// relay. It also updates the member record in l.
func (rc *reachability) reviewRelay(now time.Time, l *relayLink) (reason string, drop bool) {
	switch e := rc.view.Get(l.record.ID); {
	case rc.wantRelays() == 0:
		return "", true
	case e == nil && rc.relays.inherited(now):
		rc.effects.Relays = rc.effects.Relays || !l.up()
		return "", false
	case e == nil:
		return "it is no longer listed", true
	case !rc.cfg.Relay.allows(e.MemberRecord):
		return "", true
	case e.State == view.Evicted:
		return "it was evicted", true
	case e.State == view.Left:
		return "it has shut down", true
	case !e.OffersRelay:
		return "it no longer offers to relay", true
	case e.State == view.Dead && (len(rc.relays.working()) < MaxRelays || now.Sub(e.Since) >= relayGrace):
		return "it is dead", true
	default:
		rc.effects.Relays = rc.effects.Relays || e.MemberRecord != l.record
		l.record = e.MemberRecord
		reaching, unasked := rc.reachers(now, l.record)
		return "", !l.chosen && rc.cfg.Relay.auto() && !rc.improves(now, reaching|unasked)
	}
}

// offersRelay reports whether this node should offer to relay. If some peer cannot reach the node, it offers only if
// it already has edges, or if another peer can reach it and it has a public address. The edges then test whether the
// offer is usable.
//
// The node does not wait for proof that it is reachable, because every node would then publish a second member
// record just after it starts. An edge's own connection shows that the relay is reachable.
func (rc *reachability) offersRelay() bool {
	if !rc.cfg.Relay.Offer || rc.mode() != pki.Server {
		return false
	}
	if rc.test.failed == nil || len(rc.relays.edges) > 0 {
		return true
	}
	return rc.test.partly && slices.ContainsFunc(rc.cfg.Addresses, view.IsPublic)
}

// relaysToAnnounce returns the relay addresses for the member record. Each relay's best address comes first.
func (rc *reachability) relaysToAnnounce(now time.Time) (list []view.Relay) {
	for i := range view.MaxRelays {
		for _, l := range rc.relays.working() {
			addresses := rc.relayAddresses(l)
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
func (rc *reachability) delaysAnnouncement(now time.Time, list []view.Relay) bool {
	r := &rc.relays
	// A list that is no shorter than the announced one waits a moment for a relay that was just asked.
	justAsked := func(l *relayLink) bool { return !l.up() && now.Sub(l.asked) < checkInterval/2 }
	if len(list) >= len(r.announced) && slices.ContainsFunc(r.links, justAsked) {
		return true
	}
	// An empty list waits, because the last relay may be restarting. In a large network, two new member records from
	// each edge would use up the relay's rate limit.
	mayReturn := rc.lastRelayMayReturn(now)
	largeNetwork := len(rc.view.IDs()) > 2*MaxActive
	if len(list) == 0 && largeNetwork && mayReturn {
		return true
	}
	// A relay that fails again and again is withdrawn only once in relayGrace. Its returns then change nothing either.
	return mayReturn && r.addsNothing(list) && now.Sub(r.withdrawn) < relayGrace
}

// addsNothing reports whether the member record already has every entry of list.
func (r *relays) addsNothing(list []view.Relay) bool {
	return !slices.ContainsFunc(list, func(relay view.Relay) bool { return !slices.Contains(r.announced, relay) })
}

// announceRelays publishes a member record if the relays or the offer to relay have changed.
func (rc *reachability) announceRelays(now time.Time) {
	r := &rc.relays
	list := rc.relaysToAnnounce(now)
	if r.inherited(now) || rc.delaysAnnouncement(now, list) {
		return
	}

	if r.addsNothing(list) && !slices.Equal(list, r.announced) {
		r.withdrawn = now
	}

	// publish reads these two fields, so they change first and are restored if it fails.
	oldList, oldOffer := r.announced, r.offered
	r.announced = list
	r.offered = rc.offersRelay()
	if slices.Equal(list, oldList) && r.offered == oldOffer {
		return
	}

	if err := rc.host.publish(now); err != nil {
		r.announced, r.offered = oldList, oldOffer
		if r.tooLarge == "" {
			rc.emit(KindRelay, Error, pki.ID{}, "cannot advertise relays: %v", err)
		}
		r.tooLarge = err.Error()
		return
	}

	r.tooLarge = ""
	rc.host.announceToActive(now)
	for _, l := range r.working() {
		if !slices.Contains(rc.host.ActivePeers(), l.record.ID) {
			rc.host.announceTo(now, l.record.ID)
		}
	}
}

// warnLacking reports once that the node has had no relay for a while, although it wants one.
func (rc *reachability) warnLacking(now time.Time) {
	switch r := &rc.relays; {
	case rc.wantRelays() == 0 || len(r.announced) > 0 || len(rc.host.ActivePeers()) == 0:
		r.lacking, r.warned = time.Time{}, false
	case r.lacking.IsZero():
		r.lacking = now
	case !r.warned && now.Sub(r.lacking) >= relayGrace:
		r.warned = true
		rc.emit(KindRelay, Warning, pki.ID{}, "this node has no relay: %s", rc.relayStatus(now).Error)
	}
}

// lacksRelay reports whether this node wants a relay and is not even trying one.
func (rc *reachability) lacksRelay() bool { return len(rc.relays.links) == 0 && rc.wantRelays() > 0 }

// lacksDirectPeers reports whether this node has relays, and too few active peers that have none.
func (rc *reachability) lacksDirectPeers() bool {
	return len(rc.relays.announced) > 0 && len(rc.host.ActivePeers())-len(rc.relayedPeers()) < directPeers
}

// relayedPeers returns the active peers that have relays.
func (rc *reachability) relayedPeers() []pki.ID {
	return lists.Filter(rc.host.ActivePeers(), func(id pki.ID) bool { return len(rc.relaysOf(id)) > 0 })
}

// registerAddress returns the address of the relay's registration port, or "" if it has none.
func (rc *reachability) registerAddress(l *relayLink) string {
	if l.RegisterPort == 0 {
		return ""
	}
	gossipAddress := rc.relayAddresses(l)[0]
	return gossipAddress[:strings.LastIndexByte(gossipAddress, ':')+1] + strconv.Itoa(int(l.RegisterPort))
}

// tokenAddresses returns the registration addresses for a token, given this node's own. See
// [Machine.TokenAddresses].
func (rc *reachability) tokenAddresses(own []string) []string {
	var relays []string
	for _, l := range rc.relays.working() {
		if a := rc.registerAddress(l); a != "" && !slices.Contains(own, a) && !slices.Contains(relays, a) {
			relays = append(relays, a)
		}
	}
	all := slices.Insert(slices.Clone(own), min(1, len(own)), relays...)
	return all[:min(len(all), pki.MaxTokenAddresses)]
}

// RelayStatus describes a node's use of relays.
type RelayStatus struct {
	Use []string // the relay.use setting

	// Pending means that the node is still finding out whether it needs relays, or is connecting to
	// its first one.
	Pending bool

	// Starting means that the node has been pending since it started, and that peers probably cannot
	// call it yet.
	Starting bool

	// Needed means that a peer cannot connect to this node. The peer is Witness, and Failures has its
	// error for each address.
	Needed      bool
	Witness     pki.ID
	WitnessName string
	Failures    []DialFailure

	Relays []Relay // the relays in use, at most two
	Error  string  // why there are fewer relays than wanted; empty if the node wants no more
}

// A DialFailure is the reason why an address could not be reached.
type DialFailure struct{ Address, Error string }

// A Relay is a member that passes connections on to this node.
type Relay struct {
	ID        pki.ID
	Name      string
	Addresses []string // the gossip addresses that this node's member record lists for it
	Register  string   // the address of its registration port, for tokens
	Throttled bool     // its rate limit is delaying this node's connections
	Since     time.Time
}

// relayStatus describes this node's use of relays, for a snapshot.
func (rc *reachability) relayStatus(now time.Time) RelayStatus {
	s := RelayStatus{Use: rc.cfg.Relay.Use, Pending: rc.relaysPending(now), Error: rc.relays.tooLarge}
	s.Starting = s.Pending && !rc.test.settled && rc.seemsHidden()
	if t := rc.test.failed; t != nil {
		s.Needed = true
		s.Witness = t.peer
		s.WitnessName = t.name
		s.Failures = t.failures
	}
	if s.Error != "" {
		return s
	}

	for _, l := range rc.relays.working() {
		if e := rc.view.Get(l.record.ID); e != nil && e.State == view.Dead {
			continue
		}
		s.Relays = append(s.Relays, Relay{
			ID: l.record.ID, Name: l.record.Name, Addresses: rc.relayAddresses(l),
			Register: rc.registerAddress(l), Throttled: l.throttled(now), Since: l.since,
		})
	}

	if len(s.Relays) < rc.wantRelays() {
		s.Error = rc.whyNoRelay(now)
	}
	return s
}

// relaysPending reports whether the node has no relay, but may have one within seconds.
func (rc *reachability) relaysPending(now time.Time) bool {
	switch {
	case rc.mode() != pki.Server || rc.host.hasLeft() || len(rc.cfg.Relay.Use) == 0 || len(rc.relays.announced) > 0 || rc.relays.tooLarge != "":
		return false
	case len(rc.relays.links) > 0: // retries do not count
		return slices.ContainsFunc(rc.relays.links, func(l *relayLink) bool { return l.up() || rc.peers.of(l.record.ID).relay.delay == 0 })
	case len(rc.host.ActivePeers()) == 0:
		return rc.host.Isolated() && now.Sub(rc.test.started) < CallTimeout
	}
	return !rc.test.decided && !rc.test.called && rc.test.retry < reachConfirm
}

// seemsHidden reports whether a peer has failed to connect, or peers see the node only at IP addresses
// that it does not advertise, as they do behind NAT.
func (rc *reachability) seemsHidden() bool {
	if rc.test.failed != nil || slices.ContainsFunc(rc.test.trials, func(t *trial) bool { return len(t.failures) > 0 }) {
		return true
	}
	observed := rc.observedHosts()
	return len(observed) > 0 && !slices.ContainsFunc(rc.host.MemberRecord().Addresses, func(address string) bool {
		ip, isIP := ipOf(address)
		return !isIP || slices.Contains(observed, ip.String())
	})
}
