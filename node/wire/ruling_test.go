package wire

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// signRevocation signs a revocation record and attaches the given chain as the signer's.
func (nw *testNetwork) signRevocation(by *pki.Identity, chain pki.Chain, r pki.Ruling) rulings.Sealed {
	r.Sealer = by.Key()
	return rulings.Sealed{Ruling: r, Statement: testutil.Must(r.Seal(by, nw.genesis.Network())), Chain: chain}
}

// rulings returns two revocation records, by a member and by the founder key, that together set the optional fields.
func (nw *testNetwork) rulings() []rulings.Sealed {
	return []rulings.Sealed{
		nw.signRevocation(nw.server, nw.serverChain, pki.Ruling{Node: nw.client.ID(), Out: true, Version: 1, Name: "leaf", Reason: "stolen", Kept: []pki.ChainPin{{1}, {2}}}),
		nw.signRevocation(nw.founder, pki.Chain{}, pki.Ruling{Token: pki.TokenID{1}, Version: 1<<64 - 1, Mode: pki.Client, Joins: 8, Until: 9}),
	}
}

// A message is refused as a whole if one of its revocation records is forged or its signer has no authority. Outsiders
// therefore cannot fill the table.
func TestUnauthorizedRevocationRecordsAreRefused(t *testing.T) {
	nw := newNetwork()
	r := pki.Ruling{Node: pki.ID{1}, Out: true, Version: 1}
	good := nw.signRevocation(nw.server, nw.serverChain, r)
	pods := nw.nomination
	pods.Mode = pki.Server // and may not nominate
	pod := seededIdentity(9)
	podChain := testutil.Must(nw.serverChain.Admit(nw.server, pod.Key(), pods, now))
	elsewhere := testutil.Must(pki.Found(bytes.NewReader(bytes.Repeat([]byte{7}, 16)), nw.founder, "other", now))
	foreign := good
	foreign.Statement = testutil.Must(r.Seal(nw.server, elsewhere.Network()))
	foreignChain := nw.signRevocation(nw.server, testutil.Must(pki.AdmitRoot(nw.founder, elsewhere, nw.server.Key(), now)), r)
	modified := good
	modified.Statement.Payload = append([]byte(nil), good.Statement.Payload...)
	modified.Statement.Payload[5] ^= 1
	for what, c := range map[string]struct {
		ruling rulings.Sealed
		why    string
	}{
		"no chain":                     {nw.signRevocation(nw.joiner, pki.Chain{}, r), "parse chain: truncated input: 0 bytes left, need 1"},
		"another's chain":              {nw.signRevocation(nw.joiner, nw.serverChain, r), "the admission chain belongs to " + nw.server.ID().Short() + ", not to the signer"},
		"in client mode":               {nw.signRevocation(nw.client, nw.clientChain, r), "signer " + nw.client.ID().Short() + " is not allowed to admit or evict nodes"},
		"may not nominate":             {nw.signRevocation(pod, podChain, r), "signer " + pod.ID().Short() + " is not allowed to admit or evict nodes"},
		"of another network":           {foreign, "parse revocation record: invalid signature"},
		"a chain of another network":   {foreignChain, "verify chain: link 1: belongs to network " + elsewhere.Network().String() + ", expected " + nw.genesis.Network().String()},
		"modified payload":             {modified, "parse revocation record: invalid signature"},
		"the founder key with a chain": {nw.signRevocation(nw.founder, nw.serverChain, r), "a record signed by the founder key must not include an admission chain"},
	} {
		t.Log(what)
		list := []rulings.Sealed{good, c.ruling}
		_, err := nw.gate.Request(now, roundTrip(t, Encode(gossip.PushRequest{Records: gossip.Records{Rulings: list}})))
		expectError(t, err, "read push: revocation record: "+c.why)
		_, err = nw.gate.Response(now, roundTrip(t, Encode(gossip.PullResponse{Kind: gossip.Rulings, Records: gossip.Records{Rulings: list}})), gossip.PullRequest{Kind: gossip.Rulings})
		expectError(t, err, "read revocation records response: revocation record: "+c.why)
	}
}

// A message with too many revocation records, or with a malformed or oversized list of hashes, is refused.
func TestTooManyRevocationRecords(t *testing.T) {
	nw := newNetwork()
	many := slices.Repeat(nw.rulings(), rulings.MaxBatchBytes/200)
	if _, err := nw.gate.Request(now, Encode(gossip.PushRequest{Records: gossip.Records{Rulings: many}})); err == nil {
		t.Errorf("a push with %d revocation records was accepted", len(many))
	}
	for _, n := range []int{7, 8*rulings.Max + 8} {
		if _, err := nw.gate.Request(now, &gossippb.RulingsRequest{Held: make([]byte, n)}); err == nil {
			t.Errorf("a list of hashes of %d bytes was accepted", n)
		}
	}
}

// The gate accepts every batch that a table produces, even if the records are so short that very many fit.
func TestBatchOfShortestRevocationRecordsIsAccepted(t *testing.T) {
	nw := newNetwork()
	table := rulings.New(pki.Key{}, nil)
	for i := range 400 {
		table.Take(now, []rulings.Sealed{nw.signRevocation(nw.founder, pki.Chain{}, pki.Ruling{Token: pki.TokenID{byte(i), byte(i >> 8), 1}, Out: true, Version: 1})})
	}
	answer := gossip.PullResponse{Kind: gossip.Rulings, Records: gossip.Records{Rulings: table.Missing(nil, rand.New(rand.NewPCG(1, 1)))}}
	if _, err := nw.gate.Response(now, roundTrip(t, Encode(answer)), gossip.PullRequest{Kind: gossip.Rulings}); err != nil || len(answer.Rulings) == 0 {
		t.Errorf("batch of %d records: got error %v, want a non-empty batch that is accepted", len(answer.Rulings), err)
	}
}
