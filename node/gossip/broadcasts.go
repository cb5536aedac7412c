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

// broadcastState holds the table of broadcasts, and what remains to be delivered and saved.
type broadcastState struct {
	*broadcasts.Table
	held     []heldBroadcast
	unsaved  bool
	nextSave time.Time
}

// A heldBroadcast waits for access records that this node may lack.
type heldBroadcast struct {
	broadcasts.Sealed
	from pki.ID // the peer that passed it on
	at   time.Time
}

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
	m.broadcasts.Table = broadcasts.New(saved.Heard)
	unlisted, _ := m.broadcasts.Take(now, saved.Broadcasts)
	someDropped := len(m.broadcasts.Held()) < len(saved.Broadcasts)
	if len(unlisted) > 0 || someDropped {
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
	m.effects.Save.HeardChanged = true
	m.broadcasts.unsaved = true
}

// saveBroadcasts spaces out the saves that are not urgent, because each rewrites a whole file.
func (m *Machine) saveBroadcasts(now time.Time, urgent bool) {
	b := &m.broadcasts
	due := urgent || !now.Before(b.nextSave)
	if b.unsaved && due {
		b.unsaved = false
		b.nextSave = now.Add(saveSpacing)
		m.effects.Save.Changed[Broadcasts] = true
	}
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
		m.broadcasts.unsaved = m.broadcasts.unsaved || changed
		return changed
	}
	m.broadcastsChanged()
	if from == m.id {
		m.saveBroadcasts(now, true)
		m.effects.signed.add(Broadcasts, lists.Map(news, broadcasts.Sealed.Hash))
		m.deliver(now, news)
	} else {
		// A peer's broadcast is forwarded now, but delivered only once its sender is known not to be evicted.
		for _, b := range news {
			m.broadcasts.held = append(m.broadcasts.held, heldBroadcast{b, from, now})
		}
		m.checkCatchUp(now)
	}
	m.spreadRecords(now, Broadcasts, from, Records{Broadcasts: records.Batch(news)})
	return true
}

// releaseBroadcasts delivers the held broadcasts once the node has caught up, each as soon as the node
// has the access records of the peer that passed it on. That peer cannot delay it beyond catchUpLimit.
func (m *Machine) releaseBroadcasts(now time.Time) {
	if len(m.broadcasts.held) == 0 || m.catchUp.awaitsRunningPeer() {
		return
	}
	m.broadcasts.held = slices.DeleteFunc(m.broadcasts.held, func(b heldBroadcast) bool {
		if now.Sub(b.at) < catchUpLimit && m.behind(now, b.from) {
			return false
		}
		m.broadcastsChanged()
		m.deliver(now, []broadcasts.Sealed{b.Sealed})
		return true
	})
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
	return slices.ContainsFunc(m.broadcasts.held, func(b heldBroadcast) bool { return b.ID() == id })
}
