package pki

import (
	"errors"
	"fmt"
	"testing"
	"time"
)

// Judge accepts a member's certificate unless MinEpoch holds a higher epoch for that same member.
func TestTrustAcceptsMembers(t *testing.T) {
	nw := newNetwork(t, "home")
	claims := nw.certificate(t, "leaf").Claims // the root's certificate, with epoch 7
	for _, minEpoch := range []map[ID]uint64{nil, {}, {nw.root.ID(): 7}, {nw.founder.ID(): 99}} {
		trust := &Trust{Genesis: nw.genesis, MinEpoch: minEpoch}
		got, err := trust.Judge(claims)
		noError(t, err)
		if got.ID != nw.root.ID() || got.Mode() != Server || got.Chain.Subject() != nw.root.Key() || got.Certificate.Hash != claims.Hash {
			t.Errorf("Judge = %+v, want the root in server mode with its chain and certificate", got)
		}
	}
}

// Judge returns ErrStranger unless the certificate and its chain belong to this network and to the same node, and the
// certificate is not revoked.
func TestTrustRefusesNonMembers(t *testing.T) {
	home, away := newNetwork(t, "home"), newNetwork(t, "away")
	// The root has revoked its certificates below epoch 8. Cases with epoch 9 therefore fail for other reasons.
	trust := &Trust{Genesis: home.genesis, MinEpoch: map[ID]uint64{home.root.ID(): 8}}
	mint := func(i *Identity, network NetworkID, chain Chain, epoch uint64) CertificateClaims {
		cert, err := MintCertificate(seededRandom("leaf"), i, network, chain, epoch, testTime, time.Hour)
		noError(t, err)
		return cert.Claims
	}
	client, outsider := namedIdentity(t, "a"), namedIdentity(t, "stranger")
	clientChain, err := home.rootChain.Admit(home.root, client.Key(), Nomination{Mode: Client}, testTime)
	noError(t, err)
	homeID, awayID := home.genesis.Network(), away.genesis.Network()
	for _, c := range []struct {
		what   string
		trust  *Trust
		claims CertificateClaims
		want   string
	}{
		{"nothing is trusted", nil, mint(home.root, homeID, home.rootChain, 9), "this node has no network"},
		{"no network", &Trust{}, mint(home.root, NetworkID{}, Chain{}, 9), "this node has no network"},
		{"another network", trust, mint(away.root, awayID, away.rootChain, 9), "its leaf is for another network"},
		{"another network's certificate with this network's chain", trust, mint(home.root, awayID, home.rootChain, 9), "its leaf is for another network"},
		{"no network yet", trust, mint(outsider, NetworkID{}, Chain{}, 9), "its leaf is for another network"},
		{"no chain", trust, mint(outsider, homeID, Chain{}, 9), "parse chain: truncated input: 0 bytes left, need 1"},
		{"another network's chain", trust, mint(away.root, homeID, away.rootChain, 9),
			fmt.Sprintf("verify chain: link 1: belongs to network %s, expected %s", awayID, homeID)},
		{"another member's chain", trust, mint(outsider, homeID, home.rootChain, 9), "the chain is " + home.root.ID().Short() + "'s"},
		{"the nominator's chain", trust, mint(client, homeID, home.rootChain, 9), "the chain is " + home.root.ID().Short() + "'s"},
		{"the client's chain", trust, mint(home.root, homeID, clientChain, 9), "the chain is " + client.ID().Short() + "'s"},
		{"revoked epoch", trust, mint(home.root, homeID, home.rootChain, 7), "leaf epoch 7 is revoked, 8 is the lowest accepted"},
	} {
		t.Run(c.what, func(t *testing.T) {
			got, err := c.trust.Judge(c.claims)
			expectRejected(t, got, err, "not a member of this network: "+c.want)
			if !errors.Is(err, ErrStranger) {
				t.Errorf("got error %v, want ErrStranger", err)
			}
		})
	}

	// The minimum epoch itself is accepted, and it does not apply to other members.
	got, err := trust.Judge(mint(home.root, homeID, home.rootChain, 8))
	if err != nil || got.ID != home.root.ID() {
		t.Errorf("certificate with the minimum epoch: got ID %s, %v; want the root", got.ID, err)
	}
	got, err = trust.Judge(mint(client, homeID, clientChain, 0))
	if err != nil || got.Mode() != Client {
		t.Errorf("client certificate: got mode %v, %v; want client mode", got.Mode(), err)
	}
}
