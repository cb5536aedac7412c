package admin

import (
	"cmp"
	"slices"
	"sync"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// maxDialError limits the length of a dial error in bytes, because a snapshot can hold one for every
// address of every peer.
const maxDialError = 256

// relayStatusOf converts the node's status as a user of relays and as a relay. The node must be a member.
func relayStatusOf(p core.Snapshot) *adminpb.RelayStatus {
	r := p.Gossip.Relay
	out := &adminpb.RelayStatus{Pending: r.Pending, Needed: r.Needed, Error: utf8Of(r.Error), Relaying: relayingOf(p)}
	if !slices.Contains(r.Use, config.RelayNone) {
		out.Use = r.Use
	}
	if r.Witness != (pki.ID{}) {
		out.Witness, out.WitnessName = r.Witness.String(), r.WitnessName
	}

	for _, f := range r.Failures {
		out.Failures = append(out.Failures, dialFailureOf(core.DialFailure{Address: f.Address, Error: f.Error}))
	}
	for _, relay := range r.Relays {
		out.Relays = append(out.Relays, &adminpb.Relay{
			Id: relay.ID.String(), Name: relay.Name, Addresses: relay.Addresses, Throttled: relay.Throttled,
			RegisterAddress: relay.Register, SinceMs: unixMillis(relay.Since),
		})
	}

	return out
}

func relayingOf(p core.Snapshot) *adminpb.Relaying {
	r := p.Relaying
	out := &adminpb.Relaying{
		Connections: count(r.Connections), Bytes: r.Bytes, Rate: r.Rate, Limit: r.Limit,
		WaitedMs: millis(r.Waited), Throttled: r.Throttled, Full: r.Full,
	}
	if len(r.Edges) > 0 {
		out.Members = slices.Sorted(slices.Values(namesOf(p).all(r.Edges)))
	}
	return out
}

func dialFailuresOf(failures []core.DialFailure) (out []*adminpb.DialFailure) {
	for _, f := range failures {
		out = append(out, dialFailureOf(f))
	}
	return out
}

func dialFailureOf(f core.DialFailure) *adminpb.DialFailure {
	return &adminpb.DialFailure{
		Address: utf8Of(f.Address), Error: utf8Of(f.Error[:min(len(f.Error), maxDialError)]),
		Relayed: f.Relayed, TimeMs: unixMillis(f.At), Reason: string(f.Reason),
	}
}

// A relayIndex identifies relays by address, which is all that a member record says about them.
type relayIndex struct {
	owners func() map[string][]addressOwner // built on first use, because most networks have no relays
}

// An addressOwner is a member that advertises an address. Several members can advertise the same
// one, for example in separate private networks.
type addressOwner struct {
	id           pki.ID
	name         string
	offers, gone bool // whether it offers to relay, and whether it is dead or has left
}

// rank is higher for a member that is more likely to be the relay.
func (o addressOwner) rank() (n int) {
	if o.offers {
		n++
	}
	if !o.gone {
		n += 2
	}
	return n
}

// newRelayIndex indexes the addresses of the node and its peers. The likeliest relay at an address comes first.
func newRelayIndex(p core.Snapshot) relayIndex {
	return relayIndex{sync.OnceValue(func() map[string][]addressOwner {
		owners := map[string][]addressOwner{}
		add := func(addresses []string, owner addressOwner) {
			for _, address := range addresses {
				owners[address] = append(owners[address], owner)
			}
		}
		if self := p.Gossip.MemberRecord; self != nil {
			add(self.Addresses, addressOwner{id: p.ID, name: p.Name, offers: self.OffersRelay})
		}
		for _, peer := range p.Gossip.Peers {
			add(peer.Addresses, addressOwner{peer.ID, peer.Name, peer.OffersRelay, peer.State.Fallen()})
		}
		for _, list := range owners {
			slices.SortStableFunc(list, func(a, b addressOwner) int { return cmp.Compare(b.rank(), a.rank()) })
		}
		return owners
	})}
}

// find returns the relay that member uses at address. The result has only that address, and has an ID and a
// name only if a member other than the given one advertises the address.
func (x relayIndex) find(member pki.ID, address string) *adminpb.Relay {
	relay := &adminpb.Relay{Addresses: []string{address}}
	for _, owner := range x.owners()[address] {
		if owner.id != member {
			relay.Id, relay.Name = owner.id.String(), owner.name
			break
		}
	}
	return relay
}

// of returns the relays in a member record, and merges the addresses that belong to the same relay.
func (x relayIndex) of(c *view.MemberRecord) (relays []*adminpb.Relay) {
	for _, listed := range c.Relays {
		relay := x.find(c.ID, listed.Address)
		if i := slices.IndexFunc(relays, sameRelay(relay)); i >= 0 {
			relay = relays[i]
			relay.Addresses = append(relay.Addresses, listed.Address)
		} else {
			relays = append(relays, relay)
		}
		relay.Throttled = relay.Throttled || listed.Throttled
	}
	return relays
}

// via returns the relay at the address through which this node connected to member, or nil if the
// address is empty. The connection can outlast the relay's entry in the member's relays.
func (x relayIndex) via(member pki.ID, address string, relays []*adminpb.Relay) *adminpb.Relay {
	if address == "" {
		return nil
	}
	via := x.find(member, address)
	if i := slices.IndexFunc(relays, sameRelay(via)); i >= 0 {
		via.Throttled = relays[i].GetThrottled()
	}
	return via
}

// sameRelay returns a function that matches the relay in found, which is a result of find.
func sameRelay(found *adminpb.Relay) func(*adminpb.Relay) bool {
	return func(r *adminpb.Relay) bool {
		sameID := found.GetId() != "" && r.GetId() == found.GetId()
		return sameID || slices.Contains(r.GetAddresses(), found.GetAddresses()[0])
	}
}
