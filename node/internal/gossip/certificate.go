package gossip

import (
	"time"

	"github.com/g2g-net/g2g/pki"
)

// A renewal limits the rotations that are caused by peers rejecting the certificate.
type renewal struct {
	next     time.Time // earliest time of the next one
	accepted bool      // a peer has accepted a call in the current epoch
}

// Rotate begins a new epoch. The driver must issue its certificate before it applies the effects.
func (m *Machine) Rotate(now time.Time) (epoch uint64, err error) {
	old := m.own.Epoch
	m.own.Epoch = nextCounter(old, now)
	if err := m.publish(now); err != nil {
		m.own.Epoch = old
		return 0, err
	}
	m.renewal.accepted = false
	return m.own.Epoch, nil
}

// CertificateRefused records that a peer rejected this node's certificate as revoked, as happens after a
// restore from a backup that predates the revocation. If no peer has accepted a call in this epoch,
// the node rotates and retries all peers. It ignores the epoch that the peer reports, so a lying
// peer can cause no more than that.
func (m *Machine) CertificateRefused(now time.Time) {
	if m.renewal.accepted || m.left || now.Before(m.renewal.next) {
		return
	}
	m.renewal.next = now.Add(renewalSpacing)
	old := m.own.Epoch
	if _, err := m.Rotate(now); err != nil {
		m.emit(KindRotated, Error, pki.ID{}, "%v", err)
		return
	}
	m.emit(KindRotated, Warning, pki.ID{}, "peers rejected certificate epoch %d as revoked, "+
		"probably because this node was restored from a backup; rotating to a new certificate", old)
	for _, a := range m.peerStates { // the order does not matter
		a.next, a.tried = time.Time{}, time.Time{}
	}
}

// RevokeCertificates revokes this node's earlier certificates, including on open connections, and
// notifies the active peers at once. The driver must have presented the new certificate to them
// first.
func (m *Machine) RevokeCertificates(now time.Time) error {
	old := m.own.MinEpoch
	m.own.MinEpoch = m.own.Epoch
	if err := m.publish(now); err != nil {
		m.own.MinEpoch = old
		return err
	}
	m.announceToActive(now)
	m.markChanged(now)
	return m.records.revokeOwnCertificates(now)
}
