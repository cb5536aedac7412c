package api

import (
	"fmt"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/pki"
)

// CertView is the leaf of a node: its TLS certificate in use. Of a peer without a connection only the epoch is known.
type CertView struct {
	ID          string     `json:"id"`
	Name        string     `json:"name"`
	Self        bool       `json:"self"`
	Epoch       uint64     `json:"epoch"`
	NotBefore   *time.Time `json:"not_before"`
	NotAfter    *time.Time `json:"not_after"`
	Fingerprint string     `json:"fingerprint"`
}

// ChainView is a leaf with the admissions behind its node, up to the founder.
type ChainView struct {
	CertView
	Chain []linkView `json:"chain"`
}

// RotatedView is what became of a rotation.
type RotatedView struct {
	Epoch       uint64     `json:"epoch"`
	NotBefore   *time.Time `json:"not_before"`
	NotAfter    *time.Time `json:"not_after"`
	Fingerprint string     `json:"fingerprint"`
	Revoked     bool       `json:"revoked"`     // the older leaves are refused
	MinEpoch    uint64     `json:"min_epoch"`   // leaves of this node below it are refused
	Shown       uint32     `json:"peers_shown"` // peers that met the new leaf before the older ones were revoked
}

// CertsOf is the node itself, then its peers.
func CertsOf(p Picture) []ChainView {
	certs := []ChainView{{certOf(p.Self.ID, p.Self.Name, p.Self.Leaf), p.Self.Chain}}
	certs[0].Self = true
	for _, peer := range p.Peers {
		certs = append(certs, ChainView{certOf(peer.ID, peer.Name, peer.Leaf), peer.chain})
	}
	return certs
}

func certOf(id, name string, l LeafView) CertView {
	return CertView{ID: id, Name: name, Epoch: l.Epoch, NotBefore: l.NotBefore, NotAfter: l.NotAfter, Fingerprint: l.Fingerprint}
}

// NameOf is the name of a node that the picture shows, else its ID.
func NameOf(p Picture, id string) string {
	if id == p.Self.ID {
		return p.Self.Name
	}
	for _, peer := range p.Peers {
		if peer.ID == id {
			return peer.Name
		}
	}
	return id
}

// LeafText describes a certificate's epoch and expiry in one line.
func LeafText(l LeafView, now time.Time) string {
	if l.NotAfter == nil {
		return ""
	}
	return fmt.Sprintf("epoch %d, valid until %s", l.Epoch, cli.Until(l.NotAfter, now))
}

// What cert check looks at.
const (
	dueLeaf       = "leaf"
	DueMembership = "membership"
)

// DueView is a leaf that ends within the time asked about, or has ended; or the node's membership in its last third.
type DueView struct {
	What     string     `json:"what"` // leaf or membership
	ID       string     `json:"id"`
	Name     string     `json:"name"`
	Self     bool       `json:"self"`
	Epoch    uint64     `json:"epoch"`
	NotAfter *time.Time `json:"not_after"`
	LeftS    int64      `json:"left_s"` // below zero when it has ended
}

// DueOf are the leaves that end soon. Those of peers without a connection are not known here.
func DueOf(certs []ChainView, now time.Time, within time.Duration) []DueView {
	due := []DueView{}
	for _, c := range certs {
		if c.NotAfter == nil {
			continue
		}
		enough := within
		if enough == 0 {
			enough = quarterOf(c)
		}
		if left := c.NotAfter.Sub(now); left < enough {
			due = append(due, DueView{What: dueLeaf, ID: c.ID, Name: c.Name, Self: c.Self, Epoch: c.Epoch, NotAfter: c.NotAfter, LeftS: int64(left / time.Second)})
		}
	}
	return due
}

// DueMembership is a membership that ends, in its last third.
func (s StatusView) DueMembership(now time.Time) []DueView {
	if s.MemberUntil == nil {
		return nil
	}
	left, last := s.MemberUntil.Sub(now), time.Duration(0)
	if s.MemberFrom != nil {
		last = s.MemberUntil.Sub(*s.MemberFrom) / 3
	}
	if left >= last {
		return nil
	}
	return []DueView{{
		What: DueMembership, ID: s.ID, Name: s.Name, Self: true, NotAfter: s.MemberUntil, LeftS: int64(left / time.Second),
	}}
}

// quarterOf is a quarter of a leaf's life, from its making to its end.
func quarterOf(c ChainView) time.Duration {
	if c.NotBefore == nil {
		return 0
	}
	return (c.NotAfter.Sub(*c.NotBefore) - pki.LeafBackdate) / 4
}
