package gossip

import (
	"maps"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// This file finds a lost member whose DNS name now leads to another address. Such a member normally calls the others, but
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
