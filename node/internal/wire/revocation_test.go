package wire

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// signRevocation signs a revocation record and attaches the given chain as the signer's.
func (nw *testNetwork) signRevocation(by *pki.Identity, chain pki.Chain, r pki.Revocation) records.SignedRevocation {
	r.Signer = by.Key()
	return records.SignedRevocation{Revocation: r, Statement: testutil.Must(r.Sign(by, nw.genesis.Network())), Chain: chain}
}

// revocations returns two revocation records, by a member and by the founder key, that together set the optional fields.
func (nw *testNetwork) revocations() []records.SignedRevocation {
	return []records.SignedRevocation{
		nw.signRevocation(nw.server, nw.serverChain, pki.Revocation{Node: nw.client.ID(), Out: true, Version: 1, Name: "leaf", Reason: "stolen", Kept: []pki.ChainPin{{1}, {2}}}),
		nw.signRevocation(nw.founder, pki.Chain{}, pki.Revocation{Token: pki.TokenID{1}, Version: 1<<64 - 1, Mode: pki.Client, Joins: 8, Until: 9}),
	}
}

// A message is refused as a whole if one of its revocation records is forged or its signer has no authority. Outsiders
// therefore cannot fill the table.
func TestUnauthorizedRevocationRecordsAreRefused(t *testing.T) {
	nw := newNetwork()
	r := pki.Revocation{Node: pki.ID{1}, Out: true, Version: 1}
	good := nw.signRevocation(nw.server, nw.serverChain, r)
	noNominate := nw.nomination
	noNominate.Mode = pki.Server // MayNominate stays false
	barred := seededIdentity(9)
	barredChain := testutil.Must(nw.serverChain.Admit(nw.server, barred.Key(), noNominate, now))
	otherGenesis := testutil.Must(pki.Found(bytes.NewReader(bytes.Repeat([]byte{7}, 16)), nw.founder, "other", now))
	foreign := good
	foreign.Statement = testutil.Must(r.Sign(nw.server, otherGenesis.Network()))
	foreignChain := nw.signRevocation(nw.server, testutil.Must(pki.AdmitRoot(nw.founder, otherGenesis, nw.server.Key(), now)), r)
	modified := good
	modified.Statement.Payload = append([]byte(nil), good.Statement.Payload...)
	modified.Statement.Payload[5] ^= 1
	for what, c := range map[string]struct {
		revocation records.SignedRevocation
		want       string
	}{
		"no chain":                     {nw.signRevocation(nw.joiner, pki.Chain{}, r), "parse chain: truncated input: 0 bytes left, need 1"},
		"another's chain":              {nw.signRevocation(nw.joiner, nw.serverChain, r), "the admission chain belongs to " + nw.server.ID().Short() + ", not to the signer"},
		"in client mode":               {nw.signRevocation(nw.client, nw.clientChain, r), "signer " + nw.client.ID().Short() + " is not allowed to admit or evict nodes"},
		"may not nominate":             {nw.signRevocation(barred, barredChain, r), "signer " + barred.ID().Short() + " is not allowed to admit or evict nodes"},
		"of another network":           {foreign, "parse revocation record: invalid signature"},
		"a chain of another network":   {foreignChain, "verify chain: link 1: belongs to network " + otherGenesis.Network().String() + ", expected " + nw.genesis.Network().String()},
		"modified payload":             {modified, "parse revocation record: invalid signature"},
		"the founder key with a chain": {nw.signRevocation(nw.founder, nw.serverChain, r), "a record signed by the founder key must not include an admission chain"},
	} {
		t.Log(what)
		// A valid record is followed by the invalid one, in a push and in the response to a pull.
		list := []records.SignedRevocation{good, c.revocation}
		_, err := nw.gate.Request(now, roundTrip(t, Encode(gossip.PushRequest{Records: gossip.Records{Revocations: list}})))
		expectError(t, err, "read push: revocation record: "+c.want)
		_, err = nw.gate.Response(now, roundTrip(t, Encode(gossip.PullResponse{Kind: gossip.Revocations, Records: gossip.Records{Revocations: list}})), gossip.PullRequest{Kind: gossip.Revocations})
		expectError(t, err, "read revocation records response: revocation record: "+c.want)
	}
}

// A message with too many revocation records, or with a malformed or oversized list of hashes, is refused.
func TestTooManyRevocationRecords(t *testing.T) {
	nw := newNetwork()
	// Two records for every 200 bytes of a batch exceed maxRevocations, which allows one for every 160.
	many := slices.Repeat(nw.revocations(), records.MaxBatchBytes/200)
	if _, err := nw.gate.Request(now, Encode(gossip.PushRequest{Records: gossip.Records{Revocations: many}})); err == nil {
		t.Errorf("a push with %d revocation records was accepted", len(many))
	}
	// A hash has 8 bytes. One list has an incomplete hash, and the other has one too many.
	for _, size := range []int{7, 8*records.MaxRevocations + 8} {
		if _, err := nw.gate.Request(now, &gossippb.RulingsRequest{Held: make([]byte, size)}); err == nil {
			t.Errorf("a list of hashes of %d bytes was accepted", size)
		}
	}
}

// The gate accepts every batch that a table produces, even if the records are so short that very many fit.
func TestBatchOfShortestRevocationRecordsIsAccepted(t *testing.T) {
	nw := newNetwork()
	table := records.NewRevocationTable(pki.Key{}, nil)
	// The shortest record is about a token, and signed by the founder key, which needs no chain.
	for i := range 400 {
		table.Take(now, []records.SignedRevocation{nw.signRevocation(nw.founder, pki.Chain{}, pki.Revocation{Token: pki.TokenID{byte(i), byte(i >> 8), 1}, Out: true, Version: 1})})
	}
	response := gossip.PullResponse{Kind: gossip.Revocations, Records: gossip.Records{Revocations: table.Missing(nil, rand.New(rand.NewPCG(1, 1)))}}
	if _, err := nw.gate.Response(now, roundTrip(t, Encode(response)), gossip.PullRequest{Kind: gossip.Revocations}); err != nil || len(response.Revocations) == 0 {
		t.Errorf("batch of %d records: got error %v, want a non-empty batch that is accepted", len(response.Revocations), err)
	}
}
