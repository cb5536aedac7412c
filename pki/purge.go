package pki

import (
	"errors"
	"slices"
)

// SignPurge returns the founder key's permission for one node to purge the samples of an origin. The zero ID stands
// for the samples whose origin is unknown.
func SignPurge(founder *Identity, network NetworkID, node, origin ID) ([]byte, error) {
	e, err := founder.Sign(DomainPurge, network, slices.Concat(node[:], origin[:]))
	return e.Signature, err
}

// VerifyPurge returns an error unless signature is the result of [SignPurge] for the founder key of a network.
func VerifyPurge(genesis Genesis, node, origin ID, signature []byte) error {
	if verifySignature(genesis.Founder, DomainPurge, genesis.Network(), slices.Concat(node[:], origin[:]), signature) != nil {
		return errors.New("the signature is not that of the founder key")
	}
	return nil
}
