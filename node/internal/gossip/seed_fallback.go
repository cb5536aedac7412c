package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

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
