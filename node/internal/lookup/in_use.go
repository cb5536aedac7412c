package lookup

import (
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
)

// renewEvery is the number of new pins after which those in use are renewed. Together with busyPins, it must stay below
// gossip.MaxPinned.
const renewEvery = gossip.MaxPinned / 8

// inUse holds the members that each running Maintain keeps in the view. The machine releases the least recently used pin,
// so a node that looks up many names would otherwise lose its providers long before their pins are next refreshed.
type inUse struct {
	mu      sync.Mutex
	members map[*wire.Lookup][]*view.MemberRecord
	newPins int // since the last renewal
}

// set replaces the members that are kept for a lookup. With none, it forgets the lookup.
func (u *inUse) set(l *wire.Lookup, members []*view.MemberRecord) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(members) == 0 {
		delete(u.members, l)
		return
	}
	if u.members == nil {
		u.members = map[*wire.Lookup][]*view.MemberRecord{}
	}
	u.members[l] = members
}

// pin pins c without displacing a member that is in use. It must run on the event loop.
func (u *inUse) pin(now time.Time, m *gossip.Machine, c *view.MemberRecord) {
	if !isPinned(m, c) {
		u.countNewPin(now, m)
	}
	m.Pin(now, c)
}

// renew makes the pins of the members the most recent ones. Each counts as a new pin, because it moves the members in
// use closer to their release. It must run on the event loop.
func (u *inUse) renew(now time.Time, m *gossip.Machine, members []*view.MemberRecord) {
	for _, c := range members {
		u.countNewPin(now, m)
		m.Pin(now, c)
	}
}

// countNewPin renews the pins in use at every renewEvery-th call.
func (u *inUse) countNewPin(now time.Time, m *gossip.Machine) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.newPins++
	if u.newPins < renewEvery {
		return
	}

	u.newPins = 0
	for _, members := range u.members { // the order does not matter
		for _, c := range members {
			if e := m.Held(c.ID); e != nil && e.Pinned {
				m.Pin(now, e.MemberRecord)
			}
		}
	}
}
