package gossip

import (
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// nextCounter returns the epoch or incarnation that follows number. The result is at least the Unix time, so that it
// does not decrease after a restore from a backup, which would make peers ignore this node's updates.
func nextCounter(number uint64, now time.Time) uint64 {
	return max(number+1, uint64(max(0, now.Unix())))
}

// newIncarnation starts a new hash chain and publishes its member record. On error, nothing
// changes, because peers would treat heartbeats from an unannounced chain as forged.
func (m *Machine) newIncarnation(now time.Time) error {
	oldOwn := m.own
	oldChain, oldHeartbeat := m.hashChain, m.heartbeat
	m.own.Incarnation = nextCounter(m.own.Incarnation, now)
	chain, err := view.NewHashChain(m.cfg.Secrets, m.ID(), m.own.Incarnation)
	if err == nil {
		m.hashChain, m.heartbeat = chain, view.Heartbeat{}
		err = m.publish(now)
	}
	if err != nil {
		m.own = oldOwn
		m.hashChain, m.heartbeat = oldChain, oldHeartbeat
		return fmt.Errorf("start new incarnation: %w", err)
	}
	return nil
}

// publish signs and spreads a new member record. On error, the old one remains.
func (m *Machine) publish(now time.Time) error {
	sequence := max(m.own.Sequence+1, uint64(max(0, now.UnixMilli())))
	certExpiry := now.Add(m.cfg.CertificateLife).Unix() // the driver issues a new epoch's certificate now
	if m.ownRecord != nil && m.ownRecord.Epoch == m.own.Epoch {
		certExpiry = m.ownRecord.CertificateEnds
	}

	c, err := m.cfg.Sign(view.MemberRecord{
		Name: m.cfg.Name, Mode: m.cfg.Chain.Mode(), Sequence: sequence, NotAfter: now.Add(recordLifetimes * m.cfg.CertificateLife).Unix(),
		Epoch: m.own.Epoch, MinEpoch: m.own.MinEpoch, Incarnation: m.own.Incarnation, Anchor: m.hashChain.Anchor(), Period: m.cfg.Period,
		Addresses: m.cfg.Addresses, Seeds: m.seedAddresses.addresses(), Serves: m.cfg.Serves, Chain: m.cfg.Chain, Left: m.announcesLeave(), Tags: m.cfg.Tags,
		Offers: m.cfg.Offers, Features: m.features(now), Interval: view.DeclaredInterval(m.cfg.Interval),
		CertificateEnds: certExpiry, Relays: m.reach.relays.announced, OffersRelay: m.reach.relays.offered, LeaveProof: m.leaveProof(),
		Release: m.cfg.Release, Capacity: m.cfg.Capacity,
	})
	if err != nil {
		return fmt.Errorf("publish member record: %w", err)
	}

	m.own.Sequence = sequence
	m.ownRecord = c
	m.pace.features = m.features(now)
	m.detector.Quiet = c.QuietPace()
	m.latencies.Quiet = m.quiet()
	own := m.own
	m.effects.Save.Own = &own

	m.queue(now, m.ID())
	if m.mode() == pki.Client && !m.left {
		for _, id := range m.active.ids { // peers do not forward a client's member record
			m.join(now, id)
		}
	}
	return nil
}

// announceToActive sends this node's member record directly to every active peer.
func (m *Machine) announceToActive(now time.Time) {
	for _, id := range m.active.ids {
		m.announceTo(now, id)
	}
}

// announceTo sends this node's member record to one peer.
func (m *Machine) announceTo(now time.Time, id pki.ID) {
	if m.mode() == pki.Client {
		m.send(now, id, JoinRequest{MemberRecord: m.ownRecord})
	} else {
		m.send(now, id, PushRequest{MemberRecords: []*view.MemberRecord{m.ownRecord}})
	}
}

// Leave publishes a member record that announces a graceful leave, and sends it to the active
// peers.
func (m *Machine) Leave(now time.Time) {
	if m.left {
		return
	}
	m.left = true
	if err := m.publish(now); err != nil {
		m.emit(KindLeft, Error, pki.ID{}, "%v", err)
		return
	}
	m.halt(now)
	m.announceToActive(now)
}

// Suspend is like Leave for a node that restarts at once. It tells no peer, so that their calls wait at its ports.
func (m *Machine) Suspend(now time.Time) {
	if m.left {
		return
	}
	m.left = true
	m.suspended = true
	m.halt(now)
}

// announcesLeave reports whether the node's member record must say that it has left.
func (m *Machine) announcesLeave() bool { return m.left && !m.suspended }

// halt ends the machine's periodic work, and saves what the next start needs.
func (m *Machine) halt(now time.Time) {
	m.detector.Stop()
	m.saveCache(now)
	m.records.saveBroadcasts(now, true)
	m.absent.refreshAdmissions(now)
	m.absent.unwatchMembers()
	m.absent.saveAdmissions(now, true)
	m.outbox.pending = nil
}
