package sockets

import (
	"encoding/binary"
	"net/netip"
	"testing"

	"github.com/g2g-net/g2g/pki"
)

func TestAddressNeverChanges(t *testing.T) {
	if got, want := MemberAddress(pki.ID{9}).String(), "127.236.131.24"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}

func TestAddressesSpreadOverTheRange(t *testing.T) {
	const members, collisions = 10_000, 20 // about 6 are expected
	network := netip.MustParsePrefix("127.128.0.0/9")
	seen := map[netip.Addr]bool{}
	for i := range uint32(members) {
		var id pki.ID
		binary.BigEndian.PutUint32(id[:], i)
		address := MemberAddress(id)
		if !network.Contains(address) || address == CheckAddress {
			t.Fatalf("got %s, want an address in %s other than %s", address, network, CheckAddress)
		}
		seen[address] = true
	}
	if len(seen) < members-collisions {
		t.Errorf("got %d addresses for %d members, want at least %d", len(seen), members, members-collisions)
	}
}
