package wire

import (
	"fmt"

	"github.com/g2g-net/g2g/node/tokens"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// nominations verifies the signatures and fields of a list of nominations. Package tokens checks
// whether their signers may nominate.
func (g *Gate) nominations(list []*gossippb.Envelope) ([]tokens.Sealed, error) {
	return parseAll(list, tokens.MaxBatch, "nominations", func(pb *gossippb.Envelope) (n tokens.Sealed, err error) {
		if n.Sealed, err = ParseEnvelope(pb); err == nil {
			n.Nomination, err = pki.OpenNomination(n.Sealed, g.network)
		}
		return n, err
	})
}

func nominationMessage(n tokens.Sealed) *gossippb.Envelope { return Envelope(n.Sealed) }

// nominationVersions validates the list of nominations that a peer already holds.
func nominationVersions(list []*gossippb.NominationVersion) ([]tokens.Version, error) {
	return parseAll(list, tokens.MaxNominations, "nomination versions", parseVersion)
}

func parseVersion(pb *gossippb.NominationVersion) (tokens.Version, error) {
	if n := len(pb.GetTokenId()); n != len(pki.TokenID{}) {
		return tokens.Version{}, fmt.Errorf("token ID is %d bytes long, expected %d", n, len(pki.TokenID{}))
	}
	return tokens.Version{Token: pki.TokenID(pb.GetTokenId()), Version: pb.GetVersion()}, nil
}

func versionMessage(v tokens.Version) *gossippb.NominationVersion {
	return &gossippb.NominationVersion{TokenId: v.Token[:], Version: v.Version}
}
