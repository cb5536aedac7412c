package wire

import (
	"bytes"
	"slices"
	"testing"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// signBroadcast signs a broadcast and attaches the given chain as the sender's.
func (nw *testNetwork) signBroadcast(by *pki.Identity, chain pki.Chain, b pki.Broadcast) records.SignedBroadcast {
	b.Sender = by.Key()
	return records.SignedBroadcast{Broadcast: b, Statement: testutil.Must(b.Sign(by, nw.genesis.Network())), Chain: chain}
}

// broadcasts returns a maximal broadcast from the server and a minimal one from the client.
func (nw *testNetwork) broadcasts() []records.SignedBroadcast {
	return []records.SignedBroadcast{
		nw.signBroadcast(nw.server, nw.serverChain, pki.Broadcast{Number: 1<<64 - 1, Name: "deploy", Payload: bytes.Repeat([]byte{0xff}, pki.MaxBroadcast)}),
		nw.signBroadcast(nw.client, nw.clientChain, pki.Broadcast{Number: 1, Name: "x", Payload: []byte{}}),
	}
}

// A push is refused as a whole if one of its broadcasts is forged or comes from a non-member.
func TestForgedBroadcasts(t *testing.T) {
	nw := newNetwork()
	b := pki.Broadcast{Number: 7, Name: "deploy", Payload: []byte("v2")}
	good := nw.signBroadcast(nw.server, nw.serverChain, b)
	otherGenesis := testutil.Must(pki.Found(bytes.NewReader(bytes.Repeat([]byte{7}, 16)), nw.founder, "other", now))
	foreign, modified := good, good
	foreign.Statement = testutil.Must(b.Sign(nw.server, otherGenesis.Network()))
	modified.Statement.Payload = slices.Clone(good.Statement.Payload)
	modified.Statement.Payload[len(modified.Statement.Payload)-1] ^= 1
	badSignature, otherSender := good, good
	badSignature.Statement.Signature = slices.Clone(good.Statement.Signature)
	badSignature.Statement.Signature[0] ^= 1
	otherSender.Statement.Key = nw.client.Key()
	otherSender.Chain = nw.clientChain
	badName := good
	badName.Statement = testutil.Must(nw.server.Sign(pki.DomainBroadcast, nw.genesis.Network(), bytes.Replace(good.Statement.Payload, []byte("deploy"), []byte("$(ls) "), 1)))
	for what, c := range map[string]struct {
		sent records.SignedBroadcast
		want string
	}{
		"no chain":                   {nw.signBroadcast(nw.joiner, pki.Chain{}, b), "broadcast: parse chain: truncated input: 0 bytes left, need 1"},
		"another's chain":            {nw.signBroadcast(nw.joiner, nw.serverChain, b), "broadcast: the admission chain belongs to " + nw.server.ID().Short() + ", not to the sender"},
		"a chain of another network": {nw.signBroadcast(nw.server, testutil.Must(pki.AdmitRoot(nw.founder, otherGenesis, nw.server.Key(), now)), b), "broadcast: verify chain: link 1: belongs to network " + otherGenesis.Network().String() + ", expected " + nw.genesis.Network().String()},
		"of another network":         {foreign, "open broadcast: invalid signature"},
		"modified payload":           {modified, "open broadcast: invalid signature"},
		"modified signature":         {badSignature, "open broadcast: invalid signature"},
		"another sender":             {otherSender, "open broadcast: invalid signature"},
		"invalid name":               {badName, `open broadcast: broadcast: name "$(ls) ": must contain only lowercase letters, digits, hyphens and dots`},
	} {
		t.Log(what)
		// The push has a valid broadcast, followed by the invalid one.
		_, err := nw.gate.Request(now, roundTrip(t, Encode(gossip.PushRequest{Records: gossip.Records{Broadcasts: []records.SignedBroadcast{good, c.sent}}})))
		expectError(t, err, "read push: "+c.want)
	}

	// A push is also refused if it has too many valid broadcasts.
	if _, err := nw.gate.Request(now, Encode(gossip.PushRequest{Records: gossip.Records{Broadcasts: slices.Repeat([]records.SignedBroadcast{good}, maxBroadcasts+1)}})); err == nil {
		t.Error("a push with more than maxBroadcasts broadcasts was accepted")
	}
}
