package wire

import (
	"errors"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// parseRelays returns the relays of a member record. Bit i of ThrottledRelays belongs to relay i.
func parseRelays(pb *gossippb.Contact) (relays []view.Relay) {
	for i, address := range pb.GetRelays() {
		relays = append(relays, view.Relay{Address: address, Throttled: pb.GetThrottledRelays()>>i&1 == 1})
	}
	return relays
}

// encodeRelays is the inverse of parseRelays.
func encodeRelays(relays []view.Relay) (addresses []string, throttled uint32) {
	for i, r := range relays {
		addresses = append(addresses, r.Address)
		if r.Throttled {
			throttled |= 1 << i
		}
	}
	return addresses, throttled
}

// checkRelays validates the relays of a member record.
func checkRelays(c *view.MemberRecord) error {
	if c.Mode == pki.Client && (len(c.Relays) > 0 || c.OffersRelay) {
		return errors.New("a client-mode member cannot use or offer a relay")
	}
	addresses, _ := encodeRelays(c.Relays)
	return checkAddresses("relay addresses", addresses, view.MaxRelays)
}
