package pki

import (
	"errors"
	"fmt"
	"time"
)

// Trust holds the state that a node needs to decide whether a certificate belongs to a member. Do
// not modify a Trust or its map once it is in use; create a new Trust instead.
type Trust struct {
	Genesis Genesis

	// MinEpoch maps a node's ID to the lowest certificate epoch that is accepted from that node.
	// Certificates with a lower epoch have been revoked.
	MinEpoch map[ID]uint64

	Revocations *Revocations // revocation records; may be nil
}

// A Member is a node whose certificate and admission chain have been verified.
type Member struct {
	ID          ID
	Chain       Chain
	Certificate CertificateClaims
	Ends        int64 // when a membership from a standing token expires, in Unix seconds; 0 means never
}

// Mode returns the mode in which the member was admitted.
func (m Member) Mode() Mode { return m.Chain.Mode() }

// ErrStranger indicates that a node is not accepted as a member. Possible causes include:
//
//   - The node's admission chain is missing, is invalid or belongs to another network.
//   - The node has been evicted.
//   - The node's certificate has been revoked.
//
// The failed operation has changed no state. The error text is part of the wire protocol.
var ErrStranger = errors.New("not a member of this network")

// A RevokedCertificate is the error for a certificate that its owner has revoked. Epoch is the
// certificate's epoch (its sequence number), and Lowest is the lowest epoch that is still accepted.
// The node is accepted again when it presents a current certificate.
type RevokedCertificate struct{ Epoch, Lowest uint64 }

// Error returns a message that includes the revoked epoch and the lowest accepted epoch.
func (e *RevokedCertificate) Error() string {
	return fmt.Sprintf("leaf epoch %d is revoked, %d is the lowest accepted", e.Epoch, e.Lowest)
}

// Judge checks that a certificate belongs to a member of the network and returns that member. The
// claims must come from [VerifyCertificate]. All errors wrap [ErrStranger]. Judge does not check whether
// the membership has expired; pass the member's Ends field to [Over] for that.
func (t *Trust) Judge(c CertificateClaims) (Member, error) { return t.JudgeWith(c, VerifyChain) }

// JudgeWith is like [Trust.Judge], but calls verify instead of [VerifyChain], so the caller can
// cache verification results.
func (t *Trust) JudgeWith(c CertificateClaims, verify func([]byte, Genesis) (Chain, error)) (Member, error) {
	if t == nil || t.Genesis.IsZero() {
		return Member{}, fmt.Errorf("%w: this node has no network", ErrStranger)
	}
	network := t.Genesis.Network()
	if c.Network != network {
		return Member{}, fmt.Errorf("%w: its leaf is for another network", ErrStranger)
	}
	chain, err := verify(c.Chain, t.Genesis)
	if err != nil {
		return Member{}, fmt.Errorf("%w: %w", ErrStranger, err)
	}
	if chain.Subject() != c.Key {
		return Member{}, fmt.Errorf("%w: the chain is %s's", ErrStranger, chain.Subject().ID().Short())
	}
	ends, err := t.Revocations.Judge(chain)
	if err != nil {
		return Member{}, fmt.Errorf("%w: %w", ErrStranger, err)
	}
	if lowest := t.MinEpoch[c.ID]; c.Epoch < lowest {
		return Member{}, fmt.Errorf("%w: %w", ErrStranger, &RevokedCertificate{Epoch: c.Epoch, Lowest: lowest})
	}
	return Member{ID: c.ID, Chain: chain, Certificate: c, Ends: ends}, nil
}

// Over checks whether a membership has expired. The ends argument is the expiry time in Unix
// seconds, or 0 if the membership never expires. Over returns an [*Eviction] once the expiry time
// is more than [Tolerance] in the past.
func Over(ends int64, now time.Time) error {
	if ends != 0 && now.Add(-Tolerance).Unix() > ends {
		return &Eviction{Ended: ends}
	}
	return nil
}
