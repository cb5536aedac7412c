package tui

import (
	"slices"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// A relayUse is a relay with the names of the members that are reached through it.
type relayUse struct {
	name               string
	members, throttled []string
	own                *adminpb.Relaying // set if this node is the relay
}

// relaysOf returns the relays of this node and its running peers, those that throttle first.
func relaysOf(s *adminpb.Snapshot) (relays []*relayUse) {
	self := s.GetSelf()
	byName := map[string]*relayUse{}
	get := func(name string) *relayUse {
		if byName[name] == nil {
			byName[name] = &relayUse{name: name}
			relays = append(relays, byName[name])
		}
		return byName[name]
	}

	add := func(member string, memberRelays []*adminpb.Relay) {
		for _, r := range memberRelays {
			use := get(health.RelayName(r))
			use.members = append(use.members, member)
			if r.GetThrottled() {
				use.throttled = append(use.throttled, member)
			}
		}
	}

	add(thisNode, self.GetRelay().GetRelays())
	for _, p := range s.GetPeers() {
		if running(p) {
			add(name(p), p.GetRelays())
		}
	}

	// If this node is a relay, its own list of members replaces the one derived from its peers.
	if own := self.GetRelay().GetRelaying(); len(own.GetMembers()) > 0 {
		use := get(self.GetName())
		use.name += " (this node)"
		use.members = own.GetMembers()
		use.own = own
	}

	slices.SortStableFunc(relays, func(a, b *relayUse) int { return len(b.throttled) - len(a.throttled) })
	return relays
}

// relayVerdict names a relay that is at its rate limit. It returns nil if there is none.
func relayVerdict(s *scene) phrase {
	if len(s.snap.relays) == 0 || len(s.snap.relays[0].throttled) == 0 {
		return nil
	}
	r := s.snap.relays[0]
	return phrase{
		say(2, word{bold | warn, "▲ relay " + fit(r.name, 28) + " throttles traffic to " + someOf(r.throttled, 1)}),
		say(0, word{bold | warn, "▲ throttled relay"}),
	}
}

// relayFields describes the first two relays, and counts the others.
func (p *snapshot) relayFields() (fields []field) {
	for i, r := range p.relays[:min(len(p.relays), 2)] {
		st := plain
		text := r.name + " for " + someOf(r.members, 3)
		switch {
		case r.own.GetThrottled():
			st, text = warn, text+", throttled to "+health.ByteRate(r.own.GetLimit())
		case len(r.throttled) > 0:
			st, text = warn, text+", throttled"
		case r.own != nil:
			text += ", " + health.ByteRate(r.own.GetRate())
		}
		if more := len(p.relays) - 2; i == 1 && more > 0 {
			text += "; " + health.Count(more, "more relay")
		}
		fields = append(fields, textField("relay", st, text))
	}
	return fields
}
