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

// ruled seals one, with the chain that its sealer shows.
func (nw *testNetwork) ruled(by *pki.Identity, chain pki.Chain, r pki.Ruling) rulings.Sealed {
	r.Sealer = by.Key()
	return rulings.Sealed{Ruling: r, Statement: testutil.Must(r.Seal(by, nw.genesis.Network())), Chain: chain}
}

// rulings are one by a member and one by the founder key, with something in every field.
func (nw *testNetwork) rulings() []rulings.Sealed {
	return []rulings.Sealed{
		nw.ruled(nw.server, nw.serverChain, pki.Ruling{Node: nw.client.ID(), Out: true, Version: 1, Name: "leaf", Reason: "stolen", Kept: []pki.ChainPin{{1}, {2}}}),
		nw.ruled(nw.founder, pki.Chain{}, pki.Ruling{Token: pki.TokenID{1}, Version: 1<<64 - 1, Mode: pki.Client, Joins: 8, Until: 9}),
	}
}

// The attack: rulings of those who may not make them. Each is refused, with the message that brings it, so that no stranger fills a table.
func TestRulingOfAStranger(t *testing.T) {
	nw := newNetwork()
	r := pki.Ruling{Node: pki.ID{1}, Out: true, Version: 1}
	good := nw.ruled(nw.server, nw.serverChain, r)
	pods := nw.nomination
	pods.Mode = pki.Server // and may not nominate
	pod := seededIdentity(9)
	podChain := testutil.Must(nw.serverChain.Admit(nw.server, pod.Key(), pods, now))
	elsewhere := testutil.Must(pki.Found(bytes.NewReader(bytes.Repeat([]byte{7}, 16)), nw.founder, "other", now))
	foreign := good
	foreign.Statement = testutil.Must(r.Seal(nw.server, elsewhere.Network()))
	foreignChain := nw.ruled(nw.server, testutil.Must(pki.AdmitRoot(nw.founder, elsewhere, nw.server.Key(), now)), r)
	bent := good
	bent.Statement.Payload = append([]byte(nil), good.Statement.Payload...)
	bent.Statement.Payload[5] ^= 1
	for what, c := range map[string]struct {
		ruling rulings.Sealed
		why    string
	}{
		"no chain":                     {nw.ruled(nw.joiner, pki.Chain{}, r), "parse chain: truncated input: 0 bytes left, need 1"},
		"another's chain":              {nw.ruled(nw.joiner, nw.serverChain, r), "the admission chain belongs to " + nw.server.ID().Short() + ", not to the signer"},
		"in client mode":               {nw.ruled(nw.client, nw.clientChain, r), "signer " + nw.client.ID().Short() + " is not allowed to admit or evict nodes"},
		"may not nominate":             {nw.ruled(pod, podChain, r), "signer " + pod.ID().Short() + " is not allowed to admit or evict nodes"},
		"of another network":           {foreign, "parse revocation record: invalid signature"},
		"a chain of another network":   {foreignChain, "verify chain: link 1: belongs to network " + elsewhere.Network().String() + ", expected " + nw.genesis.Network().String()},
		"bent":                         {bent, "parse revocation record: invalid signature"},
		"the founder key with a chain": {nw.ruled(nw.founder, nw.serverChain, r), "a record signed by the founder key must not include an admission chain"},
	} {
		t.Log(what)
		list := []rulings.Sealed{good, c.ruling}
		_, err := nw.gate.Request(now, roundTrip(t, Encode(gossip.PushRequest{Records: gossip.Records{Rulings: list}})))
		expectError(t, err, "read push: revocation record: "+c.why)
		_, err = nw.gate.Response(now, roundTrip(t, Encode(gossip.PullResponse{Kind: gossip.Rulings, Records: gossip.Records{Rulings: list}})), gossip.PullRequest{Kind: gossip.Rulings})
		expectError(t, err, "read revocation records response: revocation record: "+c.why)
	}
}

// The attack: more rulings, or hashes of them, than there may be.
func TestTooManyRulings(t *testing.T) {
	nw := newNetwork()
	many := slices.Repeat(nw.rulings(), rulings.MaxBatchBytes/200)
	if _, err := nw.gate.Request(now, Encode(gossip.PushRequest{Records: gossip.Records{Rulings: many}})); err == nil {
		t.Errorf("%d rulings in one message", len(many))
	}
	for _, n := range []int{7, 8*rulings.Max + 8} {
		if _, err := nw.gate.Request(now, &gossippb.RulingsRequest{Held: make([]byte, n)}); err == nil {
			t.Errorf("hashes of %d bytes", n)
		}
	}
}

// What a full table answers is taken, however short its rulings are.
func TestShortestRulingsTravel(t *testing.T) {
	nw := newNetwork()
	table := rulings.New(pki.Key{}, nil)
	for i := range 400 {
		table.Take(now, []rulings.Sealed{nw.ruled(nw.founder, pki.Chain{}, pki.Ruling{Token: pki.TokenID{byte(i), byte(i >> 8), 1}, Out: true, Version: 1})})
	}
	answer := gossip.PullResponse{Kind: gossip.Rulings, Records: gossip.Records{Rulings: table.Missing(nil, rand.New(rand.NewPCG(1, 1)))}}
	if _, err := nw.gate.Response(now, roundTrip(t, Encode(answer)), gossip.PullRequest{Kind: gossip.Rulings}); err != nil || len(answer.Rulings) == 0 {
		t.Errorf("%d rulings: %v", len(answer.Rulings), err)
	}
}
