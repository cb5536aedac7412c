package services

import (
	"encoding/binary"
	"testing"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// A member that has not answered, and that nobody has reported, may be an older holder of the same address.
func TestMissedMemberKeepsItsAddressUnverified(t *testing.T) {
	withSeed := func(seed uint16) pki.ID {
		return testutil.IdentityFromSeed(binary.BigEndian.AppendUint16(make([]byte, 30), seed)).ID()
	}
	missed, twin, other := withSeed(2028), withSeed(2759), withSeed(1)
	if sockets.MemberAddress(missed) != sockets.MemberAddress(twin) {
		t.Fatal("the two members have different addresses")
	}

	found := lookup.Admissions{Reached: 3, Missed: []fanout.Member{{ID: missed}}}
	got := summarize(found, nil, sockets.Holders{twin: {ID: twin}, other: {ID: other}}, []pki.ID{twin, other})
	if got.verified[twin] || !got.verified[other] || got.decided {
		t.Errorf("got %+v, want only the holder with another address verified", got)
	}
}
