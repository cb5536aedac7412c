package api

import (
	"cmp"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/pki"
)

// CertView is a node's TLS certificate. For a peer without a connection, only the epoch is known.
type CertView struct {
	ID          string     `json:"id"`
	Name        string     `json:"name"`
	Self        bool       `json:"self"`
	Epoch       uint64     `json:"epoch"`
	NotBefore   *time.Time `json:"not_before"`
	NotAfter    *time.Time `json:"not_after"`
	Fingerprint string     `json:"fingerprint"`
}

// ChainView is a certificate with its node's admission chain.
type ChainView struct {
	CertView
	Chain []linkView `json:"chain"`
}

// RotatedView is the result of a certificate rotation.
type RotatedView struct {
	Epoch       uint64     `json:"epoch"`
	NotBefore   *time.Time `json:"not_before"`
	NotAfter    *time.Time `json:"not_after"`
	Fingerprint string     `json:"fingerprint"`
	Revoked     bool       `json:"revoked"`     // the older certificates are rejected
	MinEpoch    uint64     `json:"min_epoch"`   // lower epochs are rejected
	Shown       uint32     `json:"peers_shown"` // peers that saw the new certificate before the revocation
}

// CertsOf returns the certificate of the node, followed by those of its peers.
func CertsOf(p Snapshot) []ChainView {
	certs := []ChainView{{certOf(p.Self.ID, p.Self.Name, p.Self.Certificate), p.Self.Chain}}
	certs[0].Self = true
	for _, peer := range p.Peers {
		certs = append(certs, ChainView{certOf(peer.ID, peer.Name, peer.Certificate), peer.chain})
	}
	return certs
}

func certOf(id, name string, l CertSummaryView) CertView {
	return CertView{ID: id, Name: name, Epoch: l.Epoch, NotBefore: l.NotBefore, NotAfter: l.NotAfter, Fingerprint: l.Fingerprint}
}

// NameOf returns the name of a node in the snapshot, or else its ID.
func NameOf(p Snapshot, id string) string { return cmp.Or(p.names()[id], id) }

// CertText describes a certificate's epoch and expiry in one line.
func CertText(l CertSummaryView, now time.Time) string {
	if l.NotAfter == nil {
		return ""
	}
	return fmt.Sprintf("epoch %d, valid until %s", l.Epoch, cli.Until(l.NotAfter, now))
}

// Values of DueView.What.
const (
	dueCert       = "leaf"
	DueMembership = "membership"
)

// DueView is a certificate that has expired or expires soon, or a membership in its last third.
type DueView struct {
	What     string     `json:"what"` // leaf or membership
	ID       string     `json:"id"`
	Name     string     `json:"name"`
	Self     bool       `json:"self"`
	Epoch    uint64     `json:"epoch"`
	NotAfter *time.Time `json:"not_after"`
	LeftS    int64      `json:"left_s"` // negative once it has expired
}

// DueOf returns the certificates that expire within the given time or, if that is 0, within a
// quarter of their lifetime. It skips peers without a connection, whose expiry is unknown.
func DueOf(certs []ChainView, now time.Time, within time.Duration) []DueView {
	due := []DueView{}
	for _, c := range certs {
		if c.NotAfter == nil {
			continue
		}
		threshold := within
		if threshold == 0 {
			threshold = quarterOf(c)
		}
		if left := c.NotAfter.Sub(now); left < threshold {
			due = append(due, DueView{What: dueCert, ID: c.ID, Name: c.Name, Self: c.Self, Epoch: c.Epoch, NotAfter: c.NotAfter, LeftS: int64(left / time.Second)})
		}
	}
	return due
}

// DueMembership returns the membership if it is in the last third of its lifetime.
func (s StatusView) DueMembership(now time.Time) []DueView {
	if s.MemberUntil == nil {
		return nil
	}
	left := s.MemberUntil.Sub(now)
	lastThird := time.Duration(0) // without a start time, the membership is due only once it has expired
	if s.MemberFrom != nil {
		lastThird = s.MemberUntil.Sub(*s.MemberFrom) / 3
	}
	if left >= lastThird {
		return nil
	}
	return []DueView{{
		What: DueMembership, ID: s.ID, Name: s.Name, Self: true, NotAfter: s.MemberUntil, LeftS: int64(left / time.Second),
	}}
}

// quarterOf returns a quarter of a certificate's lifetime, excluding the backdating.
func quarterOf(c ChainView) time.Duration {
	if c.NotBefore == nil {
		return 0
	}
	return (c.NotAfter.Sub(*c.NotBefore) - pki.CertificateBackdate) / 4
}
