package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// MaxSeeds bounds the seeds of a node.
const MaxSeeds = view.MaxServices + pki.MaxTokenAddresses

const (
	seedEvery = 2 * time.Second // between two visits of a node without active peers
	seedAfter = time.Hour       // for which it visits services more slowly once it has some: others may have met apart from it
)

// A Seed is an address that may lead back to the network when no member is where this node knew it: a service that peers named, or
// the Registration port of an acceptor that a token named.
type Seed struct {
	Address  string
	Register bool
}

type seeds struct {
	list  []Seed
	next  time.Time // when one of them is visited next
	alone time.Time // when this node last had no active peer
}

// named are at most so many of the services that only peers name: the first of each peer, then the second of each, so that no peer
// crowds out those of the others.
func (m *Machine) named(most int) (out []string) {
	seen := map[string]bool{}
	for _, s := range m.services.entries {
		seen[s.Address] = true
	}
	for k := range view.MaxServices {
		more := false
		for _, e := range m.view.Entries() {
			if len(out) == most {
				return out
			}
			more = more || k+1 < len(e.Services)
			if k < len(e.Services) && !seen[e.Services[k]] {
				seen[e.Services[k]] = true
				out = append(out, e.Services[k])
			}
		}
		if !more {
			break
		}
	}
	return out
}

// Seeds brings the seeds up to date and returns them: the services that peers name now, then older ones as far as there is room.
func (m *Machine) Seeds() []Seed {
	var now []Seed
	for _, a := range m.named(view.MaxServices) {
		now = append(now, Seed{Address: a})
	}
	m.seeds.add(now)
	return m.seeds.list
}

// Remember makes the Registration addresses of a token seeds, before those of older tokens.
func (m *Machine) Remember(addresses []string) {
	var list []Seed
	for _, a := range addresses {
		list = append(list, Seed{Address: a, Register: true})
	}
	m.seeds.add(list)
}

// add puts seeds before the others. Of each kind the last ones go where there are too many.
func (s *seeds) add(list []Seed) {
	room := map[bool]int{false: view.MaxServices, true: pki.MaxTokenAddresses}
	kept := make([]Seed, 0, MaxSeeds)
	for _, e := range slices.Concat(list, s.list) {
		if room[e.Register] > 0 && !slices.Contains(kept, e) {
			kept = append(kept, e)
			room[e.Register]--
		}
	}
	s.list = kept
}

// visitSeeds visits a random seed now and then while this node has no active peer, as each has none when it starts. For seedAfter it
// goes on with services. Registration ports it leaves to those that join: the members of a large network would crowd them out.
// Afterwards it visits none, so that no member can send all others to an address of its choice for long.
func (m *Machine) visitSeeds(now time.Time) {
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
		m.seeds.next = now.Add(m.visitPause())
	}
	s := list[m.cfg.Random.IntN(len(list))]
	v := m.visitTo(now, s.Address)
	v.Register = s.Register
	m.effects.Visits = append(m.effects.Visits, v)
}
