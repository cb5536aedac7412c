package wire

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

var web = testutil.Must(pki.NewRoles("web"))

// signGrant signs payload as a grant and attaches the given chain as the signer's.
func (nw *testNetwork) signGrant(signer *pki.Identity, chain pki.Chain, payload []byte) records.SignedGrant {
	network := nw.genesis.Network()
	return testutil.Must(records.OpenGrant(testutil.Must(signer.Sign(pki.DomainGrant, network, payload)), chain, network))
}

// grants returns valid grants. The last has a format that this version does not know.
func (nw *testNetwork) grants() []records.SignedGrant {
	return []records.SignedGrant{
		nw.signGrant(nw.server, nw.serverChain, pki.Grant{Chain: nw.clientRecord.Chain.Hash(), Version: 1, Name: "leaf", Roles: web}.Payload()),
		nw.signGrant(nw.founder, pki.Chain{}, pki.Grant{Token: pki.TokenID{1}, Version: 1<<64 - 1, Until: 9, MayGrant: records.AllRoles}.Payload()),
		nw.signGrant(nw.founder, pki.Chain{}, []byte{2, 0}),
	}
}

// A grant is refused, both from a peer and from a file, if its signer is not a member that may nominate, its signature is
// invalid or its payload is malformed.
func TestUnauthorizedAndMalformedGrantsAreRefused(t *testing.T) {
	nw := newNetwork()
	payload := pki.Grant{Token: pki.TokenID{1}, Version: 1, Roles: web}.Payload()
	changed, otherDomain, malformed := nw.grants()[0], nw.grants()[0], nw.grants()[0]
	changed.Statement.Payload = bytes.Replace(changed.Statement.Payload, []byte("web"), []byte("dba"), 1)
	otherDomain.Statement = testutil.Must(nw.server.Sign(pki.DomainRevocation, nw.genesis.Network(), payload))
	malformed.Statement = testutil.Must(nw.server.Sign(pki.DomainGrant, nw.genesis.Network(), payload[:len(payload)-1]))
	for name, g := range map[string]records.SignedGrant{
		// seededIdentity(9) is not a member.
		"no chain":         nw.signGrant(seededIdentity(9), pki.Chain{}, payload),
		"another's chain":  nw.signGrant(seededIdentity(9), nw.serverChain, payload),
		"may not nominate": nw.signGrant(nw.client, nw.clientRecord.Chain, payload),
		"changed":          changed, "other domain": otherDomain, "malformed": malformed,
	} {
		if _, err := nw.gate.Request(now, Encode(gossip.PushRequest{Records: gossip.Records{Grants: []records.SignedGrant{g}}})); err == nil {
			t.Errorf("%s: accepted from a peer", name)
		}
		if _, err := nw.gate.ParseGrant(EncodeGrant(g)); err == nil {
			t.Errorf("%s: accepted from a file", name)
		}
	}
}

// CallerGrants returns the grants that a caller presents, unless the receiver already stores them. It rejects a modified
// grant, too many grants and a signer outside the caller's chain. A caller could withhold the grant that removed its
// role, so a node accepts these only once it has synchronized, and never in place of a newer one.
// A node that the removal has not reached still accepts the old grant, even if it never held that grant.
func TestCallerGrants(t *testing.T) {
	nw := newNetwork()
	grant := nw.grants()[:1] // the server gives the client the role web
	chain := nw.clientRecord.Chain
	set := records.NewGrantTable(pki.Key{}, records.NewRevocationTable(pki.Key{}, nil), grant).Set()
	presented := EncodeOwnGrants(set, chain)
	if got, err := nw.gate.CallerGrants(presented, chain, nil); err != nil || !reflect.DeepEqual(got, grant) {
		t.Errorf("CallerGrants = %+v, %v; want %+v", got, err, grant)
	}
	if got, err := nw.gate.CallerGrants(presented, chain, set); err != nil || len(got) > 0 {
		t.Errorf("CallerGrants for a grant that is already stored = %+v, %v; want none", got, err)
	}
	for name, b := range map[string][]byte{
		"changed":  bytes.Replace(presented, []byte("web"), []byte("dba"), 1),
		"too many": bytes.Repeat(presented, 2*chain.Depth()+1),
		"outsider": appendEnvelope(nil, nw.signGrant(seededIdentity(9), pki.Chain{}, grant[0].Statement.Payload).Statement),
	} {
		if got, err := nw.gate.CallerGrants(b, chain, nil); err == nil {
			t.Errorf("%s: accepted %+v", name, got)
		}
	}
}

// The input is tried as a grant's payload and as a stored grant, which must survive a round trip if they parse, and as a
// caller's grants, which must not cause a panic.
func FuzzGrant(f *testing.F) {
	nw := newNetwork()
	for _, g := range nw.grants() {
		f.Add(g.Statement.Payload)
		f.Add(appendEnvelope(nil, g.Statement))
		g.Dropped = true
		f.Add(EncodeGrant(g))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		if g, err := pki.ParseGrant(b); err == nil {
			if again, err := pki.ParseGrant(g.Payload()); err != nil || again != g {
				t.Fatalf("%+v is read back as %+v, %v", g, again, err)
			}
		}
		if g, err := nw.gate.ParseGrant(b); err == nil && !bytes.Equal(EncodeGrant(g), b) {
			t.Fatalf("%+v is written differently", g)
		}
		_, _ = nw.gate.CallerGrants(b, nw.clientRecord.Chain, nil)
	})
}
