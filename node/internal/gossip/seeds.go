package gossip

import (
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// Seed addresses are dialed often while the node knows few peers, and less often afterward.
const (
	seedDialSoon  = 10 * time.Second
	seedDialLater = 60 * time.Second
	enoughAlive   = 3 // live peers from which seedDialLater applies
)

// A Visit asks the driver to dial a seed address and introduce this node to the member that
// answers. The driver must call Machine.Visited or Machine.VisitFailed for it once. For a
// registration port, it asks which member is there, and may call Machine.Introduce instead of Machine.Visited.
type Visit struct {
	Address  string
	Register bool
	Request  JoinRequest
	Timeout  time.Duration
}

// A SeedAddress is a seed address: a DNS name, load balancer or Kubernetes SeedAddress that leads to some
// member of the network.
type SeedAddress struct {
	Address string    // host:port
	Origin  string    // "config", "added", or "peers" if only peers advertise it
	At      time.Time // when the address was last dialed; zero if never
	Last    pki.ID    // the node that answered the last attempt
	Self    bool      // whether the last attempt reached this node itself
	Error   string    // why the last attempt failed; empty on success
	Visits  int       // number of attempts
	ToldBy  []pki.ID  // peers that advertise the address

	next    time.Time
	pending bool
}

// seedAddresses holds this node's seed addresses, sorted by address.
type seedAddresses struct{ entries []SeedAddress }

func newSeedAddresses(configured, added []string, now time.Time) *seedAddresses {
	s := &seedAddresses{}
	for _, a := range configured {
		s.add(SeedAddress{Address: a, Origin: "config", next: now})
	}
	for _, a := range added {
		s.add(SeedAddress{Address: a, Origin: "added", next: now})
	}
	return s
}

func (s *seedAddresses) find(address string) (int, bool) {
	return slices.BinarySearchFunc(s.entries, address, func(e SeedAddress, a string) int { return strings.Compare(e.Address, a) })
}

// add inserts e and reports whether it did. It does not if the address is listed already or the list is full.
func (s *seedAddresses) add(e SeedAddress) bool {
	i, ok := s.find(e.Address)
	if !ok && len(s.entries) < view.MaxSeeds {
		s.entries = slices.Insert(s.entries, i, e)
		return true
	}
	return false
}

// addresses returns the seed addresses for this node's member record.
func (s *seedAddresses) addresses() []string {
	return lists.Map(s.entries, func(e SeedAddress) string { return e.Address })
}

// added returns the addresses that an operator added, which are saved.
func (s *seedAddresses) added() (out []string) {
	for _, e := range s.entries {
		if e.Origin == "added" {
			out = append(out, e.Address)
		}
	}
	return out
}

// dialSeedAddresses dials the seed addresses that are due.
func (m *Machine) dialSeedAddresses(now time.Time) {
	for i := range m.seedAddresses.entries {
		m.dialSeedAddress(now, &m.seedAddresses.entries[i])
	}
	m.dialSeeds(now)
	m.dialReplaced(now)
	m.searchNames(now)
}

// dialSeedAddress asks the driver to dial one seed address, if that is due and no dial of it is in flight.
func (m *Machine) dialSeedAddress(now time.Time, s *SeedAddress) {
	if s.pending || now.Before(s.next) {
		return
	}
	dialedBefore := !s.next.IsZero()
	s.next = now.Add(m.seedDialPause())
	if dialedBefore && m.settledClient(now) {
		return
	}
	s.pending = true
	m.effects.Visits = append(m.effects.Visits, m.seedDial(now, s.Address))
}

// seedDialPause returns a random time until the next seed dial.
func (m *Machine) seedDialPause() time.Duration {
	if lists.Count(m.view.Entries(), func(e *view.Entry) bool { return e.State == view.Alive && e.Mode == pki.Server }) >= enoughAlive {
		return jittered(m.cfg.Random, seedDialLater)
	}
	return jittered(m.cfg.Random, seedDialSoon)
}

func (m *Machine) seedDial(now time.Time, address string) Visit {
	return Visit{Address: address, Request: m.Greeting(now), Timeout: CallTimeout}
}

// recordSeedDial stores the result of a seed dial.
func (m *Machine) recordSeedDial(now time.Time, address string, who pki.ID, reason string) {
	if i, ok := m.seedAddresses.find(address); ok {
		s := &m.seedAddresses.entries[i]
		s.pending = false
		s.At = now
		s.Last = who
		s.Self = who == m.ID()
		s.Error = reason
		s.Visits++
	}
}

// Visited handles the response to a seed dial, and ignores one from this node itself. The seed
// address is never stored as the peer's, and the host observed through it is never advertised.
func (m *Machine) Visited(now time.Time, address string, who pki.ID, resp JoinResponse) {
	m.recordSeedDial(now, address, who, "")
	m.renewal.accepted = m.renewal.accepted || who != m.ID()
	if who == m.ID() || resp.MemberRecord == nil || resp.MemberRecord.ID != who {
		return
	}
	resp.Observed = ""
	m.learn(now, who, resp.MemberRecord)
	m.joined(now, &call{to: who}, resp)
	m.partUnlessActive(now, resp.MemberRecord)
}

// VisitFailed records a failed seed dial.
func (m *Machine) VisitFailed(now time.Time, address, why string) {
	m.recordSeedDial(now, address, pki.ID{}, why)
	delete(m.search.dialed, address)
}

// AddSeed permanently adds a seed address and reports whether it is new. If there are too many,
// it fails and changes nothing.
func (m *Machine) AddSeed(now time.Time, address string) (bool, error) {
	if _, ok := m.seedAddresses.find(address); ok {
		return false, nil
	}
	if !m.seedAddresses.add(SeedAddress{Address: address, Origin: "added", next: now}) {
		return false, fmt.Errorf("add seed address %q: too many seed addresses (limit %d)", address, view.MaxSeeds)
	}
	return true, m.seedAddressesChanged(now)
}

// RemoveSeed undoes AddService. It does not remove configured addresses.
func (m *Machine) RemoveSeed(now time.Time, address string) (bool, error) {
	i, ok := m.seedAddresses.find(address)
	if !ok || m.seedAddresses.entries[i].Origin != "added" {
		return false, nil
	}
	m.seedAddresses.entries = slices.Delete(m.seedAddresses.entries, i, i+1)
	return true, m.seedAddressesChanged(now)
}

// seedAddressesChanged saves the added seed addresses, brings the next check forward and publishes a member record.
func (m *Machine) seedAddressesChanged(now time.Time) error {
	m.effects.Save.AddedSeeds, m.effects.Save.AddedSeedsChanged = m.seedAddresses.added(), true
	m.nextCheck = now
	return m.publish(now)
}

// SeedAddresses returns this node's seed addresses and those that only peers advertise.
func (m *Machine) SeedAddresses() []SeedAddress {
	out := slices.Clone(m.seedAddresses.entries)
	for _, a := range m.peerSeeds(math.MaxInt) {
		out = append(out, SeedAddress{Address: a, Origin: "peers"})
	}
	for i := range out {
		for _, e := range m.view.Entries() {
			if slices.Contains(e.Seeds, out[i].Address) {
				out[i].ToldBy = append(out[i].ToldBy, e.ID)
			}
		}
	}
	slices.SortFunc(out, func(a, b SeedAddress) int { return strings.Compare(a.Address, b.Address) })
	return out
}

// MaxSeeds limits the seeds that a node keeps.
const MaxSeeds = view.MaxSeeds + pki.MaxTokenAddresses

const (
	seedEvery = 2 * time.Second // between seed dials while there is no active peer
	seedAfter = time.Hour       // how long slower dials continue after that, as others may have formed a separate group
)

// A Seed is an address that may lead back to the network when no cached address works: a seed
// address that peers advertise, or a registration address from a token.
type Seed struct {
	Address  string
	Register bool
}

type seeds struct {
	list  []Seed
	next  time.Time // of the next dial
	alone time.Time // when this node last had no active peer

	nextReplaced time.Time // of the next dial in dialReplaced
	replaced     int       // counts those dials
}

// peerSeeds returns up to limit seed addresses that only peers advertise. It takes the first of each
// peer, then the second, so that no peer crowds out the others.
func (m *Machine) peerSeeds(limit int) (out []string) {
	seen := map[string]bool{}
	for _, s := range m.seedAddresses.entries {
		seen[s.Address] = true
	}
	for k := range view.MaxSeeds {
		more := false
		for _, e := range m.view.Entries() {
			if len(out) == limit {
				return out
			}
			more = more || k+1 < len(e.Seeds)
			if k < len(e.Seeds) && !seen[e.Seeds[k]] {
				seen[e.Seeds[k]] = true
				out = append(out, e.Seeds[k])
			}
		}
		if !more {
			break
		}
	}
	return out
}

// Seeds updates and returns the seeds: those that peers advertise now, then older ones that fit.
func (m *Machine) Seeds() []Seed {
	m.seeds.add(lists.Map(m.peerSeeds(view.MaxSeeds), func(a string) Seed { return Seed{Address: a} }))
	return m.seeds.list
}

// Remember adds a token's registration addresses to the seeds, ahead of those of older tokens.
func (m *Machine) Remember(addresses []string) {
	m.seeds.add(lists.Map(addresses, func(a string) Seed { return Seed{Address: a, Register: true} }))
}

// add prepends seeds, and drops the oldest of each kind beyond its limit.
func (s *seeds) add(newer []Seed) {
	capacity := map[bool]int{false: view.MaxSeeds, true: pki.MaxTokenAddresses} // by Seed.Register
	kept := make([]Seed, 0, MaxSeeds)
	for _, seed := range slices.Concat(newer, s.list) {
		if capacity[seed.Register] > 0 && !slices.Contains(kept, seed) {
			kept = append(kept, seed)
			capacity[seed.Register]--
		}
	}
	s.list = kept
}

// dialSeeds periodically dials a random seed while the node has no active peer, as at startup. It
// continues for seedAfter, but skips registration ports, where the members of a large network would
// crowd out joining nodes. Then it stops, so that no member can direct all others to an address of
// its choice for long.
func (m *Machine) dialSeeds(now time.Time) {
	alone := len(m.active.ids) == 0
	if alone {
		m.seeds.alone = now
	}
	if now.Before(m.seeds.next) || now.Sub(m.seeds.alone) > seedAfter {
		return
	}
	m.seeds.next = now.Add(seedEvery)
	list := m.Seeds()
	if !alone {
		list = slices.DeleteFunc(slices.Clone(list), func(s Seed) bool { return s.Register })
	}
	if len(list) == 0 {
		return
	}
	if !alone {
		m.seeds.next = now.Add(m.seedDialPause())
	}
	s := list[m.cfg.Random.IntN(len(list))]
	v := m.seedDial(now, s.Address)
	v.Register = s.Register
	m.effects.Visits = append(m.effects.Visits, v)
}

// dialReplaced dials the addresses of lost members in turn as seeds, during the same period as dialSeeds.
// A machine that was rebuilt while this node was away answers there with another identity.
func (m *Machine) dialReplaced(now time.Time) {
	s, alone := &m.seeds, len(m.active.ids) == 0
	if now.Before(s.nextReplaced) || now.Sub(s.alone) > seedAfter {
		return
	}
	s.nextReplaced = now.Add(seedDialSoon)
	if alone {
		s.nextReplaced = now.Add(seedEvery)
	}
	var addresses []string
	for _, a := range m.cache.entries {
		if state := m.peerStates[a.ID]; state != nil && state.failures >= failuresAllowed && (alone || m.view.Get(a.ID) == nil) {
			addresses = append(addresses, a.Addresses...)
		}
	}
	if len(addresses) > 0 {
		m.effects.Visits = append(m.effects.Visits, m.seedDial(now, addresses[s.replaced%len(addresses)]))
		s.replaced++
	}
}

// The rest of this file finds a lost member whose DNS name now leads to another address. Such a member normally calls the others, but
// it cannot call those behind a NAT. They may still see each other, so that none of them is alone and tries its seeds.

const (
	// searchEvery is the mean time between the dials of a name that does not respond.
	searchEvery = 20 * time.Second

	// maxRelayNames limits the addresses to which a relay can direct its edges by failing.
	maxRelayNames = 4
)

// nameSearch is the state of the search for lost members.
type nameSearch struct {
	next   time.Time            // of the next round
	dialed map[string]time.Time // by address: the latest dial, unless that has failed
	lost   map[pki.ID]time.Time // see noteLostServers; the values say since when
}

// searchNames dials DNS names while this node has lost a member: those that were supplied locally, and those of its own
// lost relays. It dials no others, so that no member can direct all nodes to an address of its choice.
func (m *Machine) searchNames(now time.Time) {
	s := &m.search
	if now.Before(s.next) {
		return
	}

	m.noteLostServers(now)
	names, lostAt := m.namesToSearch(now)
	if len(names) == 0 {
		s.next = now.Add(searchEvery)
		return
	}
	s.next = now.Add(jittered(m.cfg.Random, searchEvery))

	previous := s.dialed
	s.dialed = map[string]time.Time{}
	for _, name := range names {
		// A name that responds has led to some other member, so its pauses double until the next loss.
		if at, responded := previous[name.Address]; responded && now.Sub(at) < at.Sub(lostAt) {
			s.dialed[name.Address] = at
			continue
		}
		s.dialed[name.Address] = now
		visit := m.seedDial(now, name.Address)
		visit.Register = name.Register
		m.effects.Visits = append(m.effects.Visits, visit)
	}
}

// namesToSearch returns the names to dial, which are none unless a member is lost. It also returns the time of the latest
// loss.
func (m *Machine) namesToSearch(now time.Time) (names []Seed, lostAt time.Time) {
	add := func(seed Seed) {
		listed := slices.ContainsFunc(names, func(other Seed) bool { return other.Address == seed.Address })
		if isName(seed.Address) && !listed {
			names = append(names, seed)
		}
	}

	for _, since := range m.search.lost {
		lostAt = latest(lostAt, since)
	}
	for _, relay := range m.reach.missedRelays() {
		forgotten := !m.cache.has(relay.record.ID)
		if forgotten || m.records.checkChain(now, relay.record.Chain) != nil { // an evicted relay must direct no dials
			continue
		}
		lostAt = latest(lostAt, relay.at)
		own := lists.Filter(slices.Concat(relay.record.Addresses, relay.record.Seeds), isName)
		for _, address := range own[:min(len(own), maxRelayNames)] {
			add(Seed{Address: address})
		}
	}
	if lostAt.IsZero() {
		return nil, lostAt
	}

	for _, address := range m.seedAddresses.addresses() {
		add(Seed{Address: address})
	}
	for _, seed := range m.seeds.list {
		if seed.Register { // from this node's own token, or the address at which it was told to join
			add(seed)
		}
	}
	return names, lostAt
}

// noteLostServers updates the server-mode members that have vanished without leaving. They stay lost after the view has
// dropped them, until they return or the address cache drops them too.
//
// None counts in a network larger than the view. Some member is nearly always lost there, and the dials of all others
// would crowd out the nodes that join.
func (m *Machine) noteLostServers(now time.Time) {
	s := &m.search
	if !m.Whole(now) {
		s.lost = nil
		return
	}
	if s.lost == nil {
		s.lost = map[pki.ID]time.Time{}
	}

	for _, r := range m.absent.silent(now) { // these outlast a restart
		missing := missingOf(r)
		s.lost[missing.ID] = missing.Since
	}
	for _, e := range m.view.Entries() {
		if e.Server() && e.State == view.Dead {
			s.lost[e.ID] = e.Since
		} else if e.State != view.Unheard {
			delete(s.lost, e.ID)
		}
	}
	maps.DeleteFunc(s.lost, func(id pki.ID, _ time.Time) bool { return !m.cache.has(id) })
}

// isName reports whether the host in host:port is a DNS name.
func isName(address string) bool {
	_, isIP := ipOf(address)
	return !isIP
}
