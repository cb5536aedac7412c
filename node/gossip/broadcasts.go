package gossip

import (
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/broadcasts"
	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

func (m *Machine) broadcastTable() recordTable {
	return recordTable{
		hash:    m.broadcasts.Hash,
		request: func() PullRequest { return PullRequest{Held: m.broadcasts.Held()} },
		missing: func(req PullRequest) Records {
			return Records{Broadcasts: m.broadcasts.Missing(req.Held, m.cfg.Random)}
		},
		take:  func(now time.Time, from pki.ID, in Records) bool { return m.takeBroadcasts(now, from, in.Broadcasts) },
		prune: m.forgetBroadcasts,
		export: func(t *Tables) {
			t.Broadcasts = slices.DeleteFunc(m.broadcasts.All(), func(b broadcasts.Sealed) bool { return m.undelivered(b.ID()) })
		},

		shouldPull: m.shouldPullBroadcasts,
		feature:    view.FeatureBroadcasts, fanOut: fanOut, clientsOffer: true,
	}
}

// openBroadcasts loads the saved broadcasts, to pass them on. It delivers none of them, even if their
// IDs were lost, because only delivered broadcasts are saved.
func (m *Machine) openBroadcasts(now time.Time, saved Tables) {
	m.broadcasts = broadcasts.New(saved.Heard)
	if unlisted, _ := m.broadcasts.Take(now, saved.Broadcasts); len(unlisted) > 0 || len(m.broadcasts.Held()) < len(saved.Broadcasts) {
		m.broadcastsChanged()
	}
	m.withholdBroadcasts(now)
}

// withholdBroadcasts stops passing on the broadcasts of senders that are no longer members.
func (m *Machine) withholdBroadcasts(now time.Time) {
	m.broadcasts.Withhold(func(c pki.Chain) bool { return m.checkChain(now, c) != nil })
}

// broadcastsChanged saves the delivered IDs now, and the broadcasts themselves when a save is due.
func (m *Machine) broadcastsChanged() {
	m.effects.Save.HeardChanged, m.saves[Broadcasts].dirty = true, true
}

// shouldPullBroadcasts has a client-mode member offer its own broadcasts, even to a peer that has
// none, because no peer can pull from a client.
func (m *Machine) shouldPullBroadcasts(_ time.Time, peer *view.Entry, hash uint64) (own Records, ok bool) {
	if peer.Features&view.FeatureBroadcasts == 0 {
		return own, false
	}
	if m.mode() == pki.Client {
		own.Broadcasts = m.broadcasts.Of(m.cfg.Identity.Key(), m.cfg.Random)
	}
	return own, hash != 0 || !own.IsZero()
}

// Broadcast sends a small named message to every member, including this node. The driver must save
// the message before it sends or delivers it.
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
	signed, err := b.Seal(m.cfg.Identity, m.cfg.Genesis.Network())
	if err != nil {
		return err
	}
	m.takeBroadcasts(now, m.ID(), []broadcasts.Sealed{{Broadcast: b, Statement: signed, Chain: m.cfg.Chain}})
	return nil
}

// forgetBroadcasts drops expired broadcasts.
func (m *Machine) forgetBroadcasts(now time.Time) {
	if m.broadcasts.Forget(now) {
		m.broadcastsChanged()
	}
}

// takeBroadcasts stores, delivers and forwards new broadcasts. It reports whether the table
// changed.
func (m *Machine) takeBroadcasts(now time.Time, from pki.ID, list []broadcasts.Sealed) (changed bool) {
	if m.left && from != m.ID() {
		return false // handlers have stopped, and get these after a restart
	}
	good := lists.Filter(list, func(b broadcasts.Sealed) bool { return m.checkChain(now, b.Chain) == nil })
	news, changed := m.broadcasts.Take(now, good)
	if len(news) == 0 {
		m.saves[Broadcasts].dirty = m.saves[Broadcasts].dirty || changed
		return changed
	}
	m.broadcastsChanged()
	if from == m.id {
		m.saveTable(now, Broadcasts, true)
		m.effects.signed.add(Broadcasts, lists.Map(news, broadcasts.Sealed.Hash))
	}
	if from == m.ID() || m.CaughtUp(now) {
		m.deliver(now, news)
	} else {
		m.catchUp.held = append(m.catchUp.held, news...)
	}
	m.spreadRecords(now, Broadcasts, from, Records{Broadcasts: records.Batch(news)})
	return true
}

// deliver emits an event for each broadcast whose sender is still a member.
func (m *Machine) deliver(now time.Time, list []broadcasts.Sealed) {
	for _, b := range list {
		if m.checkChain(now, b.Chain) != nil {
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
		m.emitEvent(n)
	}
}

// delivered returns the broadcasts that must not be delivered again after a restart.
func (m *Machine) delivered() []broadcasts.ID {
	return slices.DeleteFunc(m.broadcasts.Heard(), m.undelivered)
}

// undelivered reports whether a broadcast has been received but is still held back.
func (m *Machine) undelivered(id broadcasts.ID) bool {
	return slices.ContainsFunc(m.catchUp.held, func(b broadcasts.Sealed) bool { return b.ID() == id })
}
