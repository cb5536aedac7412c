package gossip

import (
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/broadcasts"
	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// Broadcast sends a small named message to every member, including this node. The driver must save
// the message's ID before it sends or delivers the message.
func (m *Machine) Broadcast(now time.Time, name string, payload []byte) error {
	if why := m.lostMembership(now); why != "" {
		return access.Refusal("broadcast: this node is no longer a member: " + why)
	}
	m.forgetBroadcasts(now)
	number, err := m.broadcasts.Next(now, m.cfg.Identity.Key())
	if err != nil {
		return fmt.Errorf("broadcast: %w", err)
	}
	b := pki.Broadcast{Sender: m.cfg.Identity.Key(), Number: number, Name: pki.DecodeMessageName(name), Payload: payload}
	sealed, err := b.Seal(m.cfg.Identity, m.cfg.Genesis.Network())
	if err != nil {
		return err
	}
	m.takeBroadcasts(now, m.ID(), []broadcasts.Sealed{{Broadcast: b, Statement: sealed, Chain: m.cfg.Chain}})
	return nil
}

// forgetBroadcasts drops what lives no more.
func (m *Machine) forgetBroadcasts(now time.Time) {
	if m.broadcasts.Forget(now) {
		m.effects.Save.HeardChanged = true
	}
}

// takeBroadcasts tells what is new of broadcasts that a member passed on, here and to others.
func (m *Machine) takeBroadcasts(now time.Time, from pki.ID, list []broadcasts.Sealed) (changed bool) {
	if m.left && from != m.ID() {
		return false // handlers have ended: they get these after a restart
	}
	var good []broadcasts.Sealed
	for _, b := range list {
		if m.cut(now, b.Chain) == nil {
			good = append(good, b)
		}
	}
	news, changed := m.broadcasts.Take(now, good)
	if len(news) == 0 {
		return changed
	}
	m.effects.Save.HeardChanged = true
	if from == m.ID() || m.CaughtUp(now) {
		m.deliver(now, news)
	} else {
		m.catchUp.held = append(m.catchUp.held, news...)
	}
	m.spreadBroadcasts(now, from, news)
	m.stir(now)
	return true
}

// deliver emits an event for each broadcast whose sender is still a member.
func (m *Machine) deliver(now time.Time, list []broadcasts.Sealed) {
	for _, b := range list {
		if m.cut(now, b.Chain) != nil {
			continue
		}
		sender := b.Chain
		n := Notice{
			Kind: KindBroadcast, Severity: Info, Peer: b.Sender.ID(), Detail: b.Name + ", " + counted(len(b.Payload), "byte"),
			Broadcast: b.Name, Payload: string(b.Payload), Number: b.Number, Sender: &sender,
		}
		if n.Peer == m.ID() {
			n.Name = m.cfg.Name
		}
		m.report(n)
	}
}

// delivered returns the broadcasts that must not be delivered again after a restart.
func (m *Machine) delivered() []broadcasts.ID {
	return slices.DeleteFunc(m.broadcasts.Heard(), func(id broadcasts.ID) bool {
		return slices.ContainsFunc(m.catchUp.held, func(b broadcasts.Sealed) bool { return b.ID() == id })
	})
}

// spreadBroadcasts passes news on to fanOut active peers. A client-mode member tells its own alone.
func (m *Machine) spreadBroadcasts(now time.Time, from pki.ID, news []broadcasts.Sealed) {
	if m.mode() == pki.Client && from != m.ID() {
		return
	}
	var batch []broadcasts.Sealed
	bytes := 0
	for _, b := range news {
		if bytes += b.Size(); bytes <= broadcasts.MaxBatchBytes {
			batch = append(batch, b)
		}
	}
	told := 0
	for _, k := range m.cfg.Random.Perm(len(m.active.ids)) {
		id := m.active.ids[k]
		e := m.view.Get(id)
		if told == fanOut || id == from || e == nil || e.Features&view.FeatureBroadcasts == 0 {
			continue
		}
		told++
		if m.mode() == pki.Client {
			m.send(now, id, BroadcastsRequest{Held: m.broadcasts.Held(), Told: batch})
		} else {
			m.send(now, id, PushRequest{Broadcasts: batch})
		}
	}
}

// toldBroadcasts asks a partner for its broadcasts where they are others than those held here. It also tells a client-mode member's own, which nobody can
// ask for.
func (m *Machine) toldBroadcasts(now time.Time, from pki.ID, hash uint64) {
	e := m.view.Get(from)
	if hash == m.broadcasts.Hash() || e == nil || e.Mode != pki.Server || e.Features&view.FeatureBroadcasts == 0 {
		return
	}
	var own []broadcasts.Sealed
	if m.mode() == pki.Client {
		own = m.broadcasts.Of(m.cfg.Identity.Key(), m.cfg.Random)
	}
	if hash == 0 && len(own) == 0 {
		return
	}
	if m.attempt(from).broadcasts.due(now, hash, m.broadcasts.Hash()) {
		m.send(now, from, BroadcastsRequest{Held: m.broadcasts.Held(), Told: own})
	}
}

// broughtBroadcasts takes an answer.
func (m *Machine) broughtBroadcasts(now time.Time, from pki.ID, list []broadcasts.Sealed) {
	if s := &m.attempt(from).broadcasts; !m.takeBroadcasts(now, from, list) {
		s.vain = [2]uint64{s.hash, m.broadcasts.Hash()}
	}
}
