package pki

import "testing"

// The founder key's signature permits one node to purge one origin in one network.
func TestPurgeSignatureIsSpecific(t *testing.T) {
	network, node, origin := newNetwork(t, "a"), ID{1}, ID{2}
	founder, id := network.founder, network.genesis.Network()
	verify := func(signature []byte, err error) error {
		noError(t, err)
		return VerifyPurge(network.genesis, node, origin, signature)
	}

	noError(t, verify(SignPurge(founder, id, node, origin)))
	for name, err := range map[string]error{
		"another key":     verify(SignPurge(namedIdentity(t, "impostor"), id, node, origin)),
		"another network": verify(SignPurge(founder, NetworkID{1}, node, origin)),
		"another node":    verify(SignPurge(founder, id, ID{3}, origin)),
		"another origin":  verify(SignPurge(founder, id, node, ID{})),
	} {
		if err == nil {
			t.Errorf("the signature for %s was accepted", name)
		}
	}
}
