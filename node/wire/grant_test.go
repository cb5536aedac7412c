package wire

import (
	"bytes"
	"reflect"
	"testing"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/roles"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/pki"
)

var web = testutil.Must(pki.NewRoles("web"))

func (w *world) granted(signer *pki.Identity, chain pki.Chain, payload []byte) roles.Signed {
	network := w.genesis.Network()
	return testutil.Must(roles.Open(testutil.Must(signer.Seal(pki.DomainGrant, network, payload)), chain, network))
}

// grants returns valid grants. The last has a format that this version does not know.
func (w *world) grants() []roles.Signed {
	return []roles.Signed{
		w.granted(w.server, w.serverChain, pki.Grant{Chain: w.clientContact.Chain.Hash(), Version: 1, Name: "leaf", Roles: web}.Payload()),
		w.granted(w.founder, pki.Chain{}, pki.Grant{Token: pki.TokenID{1}, Version: 1<<64 - 1, Until: 9, MayGrant: roles.All}.Payload()),
		w.granted(w.founder, pki.Chain{}, []byte{2, 0}),
	}
}

func TestGrantOfAStranger(t *testing.T) {
	w := newWorld()
	payload := pki.Grant{Token: pki.TokenID{1}, Version: 1, Roles: web}.Payload()
	changed, otherDomain, malformed := w.grants()[0], w.grants()[0], w.grants()[0]
	changed.Statement.Payload = bytes.Replace(changed.Statement.Payload, []byte("web"), []byte("dba"), 1)
	otherDomain.Statement = testutil.Must(w.server.Seal(pki.DomainRuling, w.genesis.Network(), payload))
	malformed.Statement = testutil.Must(w.server.Seal(pki.DomainGrant, w.genesis.Network(), payload[:len(payload)-1]))
	for name, g := range map[string]roles.Signed{
		"no chain":         w.granted(identity(9), pki.Chain{}, payload),
		"another's chain":  w.granted(identity(9), w.serverChain, payload),
		"may not nominate": w.granted(w.client, w.clientContact.Chain, payload),
		"changed":          changed, "other domain": otherDomain, "malformed": malformed,
	} {
		if _, err := w.gate.Request(now, Encode(gossip.PushRequest{Records: gossip.Records{Grants: []roles.Signed{g}}})); err == nil {
			t.Errorf("%s: accepted from a peer", name)
		}
		if _, err := w.gate.ParseGrant(EncodeGrant(g)); err == nil {
			t.Errorf("%s: accepted from a file", name)
		}
	}
}

func TestCallerGrants(t *testing.T) {
	w := newWorld()
	grant, chain := w.grants()[:1], w.clientContact.Chain
	set := roles.New(pki.Key{}, rulings.New(pki.Key{}, nil), grant).Set()
	presented := EncodeOwnGrants(set, chain)
	if got, err := w.gate.CallerGrants(presented, chain, nil); err != nil || !reflect.DeepEqual(got, grant) {
		t.Errorf("got %+v, %v", got, err)
	}
	if got, err := w.gate.CallerGrants(presented, chain, set); err != nil || len(got) > 0 {
		t.Errorf("a stored grant is new: %+v, %v", got, err)
	}
	for name, b := range map[string][]byte{
		"changed":  bytes.Replace(presented, []byte("web"), []byte("dba"), 1),
		"too many": bytes.Repeat(presented, 2*chain.Depth()+1),
		"stranger": appendEnvelope(nil, w.granted(identity(9), pki.Chain{}, grant[0].Statement.Payload).Statement),
	} {
		if got, err := w.gate.CallerGrants(b, chain, nil); err == nil {
			t.Errorf("%s: accepted %+v", name, got)
		}
	}
}

func FuzzGrant(f *testing.F) {
	w := newWorld()
	for _, g := range w.grants() {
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
		if g, err := w.gate.ParseGrant(b); err == nil && !bytes.Equal(EncodeGrant(g), b) {
			t.Fatalf("%+v is written differently", g)
		}
		_, _ = w.gate.CallerGrants(b, w.clientContact.Chain, nil)
	})
}
