package wire

import (
	"fmt"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// nominations verifies the signatures and fields of a list of nominations. Package records checks
// whether their signers may nominate.
func (g *Gate) nominations(list []*gossippb.Envelope) ([]records.SignedNomination, error) {
	return parseAll(list, records.MaxNominationBatch, "nominations", func(pb *gossippb.Envelope) (n records.SignedNomination, err error) {
		if n.Envelope, err = ParseEnvelope(pb); err == nil {
			n.Nomination, err = pki.OpenNomination(n.Envelope, g.network)
		}
		return n, err
	})
}

func nominationMessage(n records.SignedNomination) *gossippb.Envelope { return Envelope(n.Envelope) }

// nominationVersions validates the list of nominations that a peer already holds.
func nominationVersions(list []*gossippb.NominationVersion) ([]records.NominationVersion, error) {
	return parseAll(list, records.MaxNominations, "nomination versions", parseVersion)
}

func parseVersion(pb *gossippb.NominationVersion) (records.NominationVersion, error) {
	if n := len(pb.GetTokenId()); n != len(pki.TokenID{}) {
		return records.NominationVersion{}, fmt.Errorf("token ID is %d bytes long, expected %d", n, len(pki.TokenID{}))
	}
	return records.NominationVersion{Token: pki.TokenID(pb.GetTokenId()), Version: pb.GetVersion()}, nil
}

func versionMessage(v records.NominationVersion) *gossippb.NominationVersion {
	return &gossippb.NominationVersion{TokenId: v.Token[:], Version: v.Version}
}
