package gossip

import (
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/access"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// broadcastState holds the table of broadcasts, and what remains to be delivered and saved.
type broadcastState struct {
	*records.BroadcastTable
	held     []heldBroadcast
	unsaved  bool
	nextSave time.Time
}

// A heldBroadcast waits for access records that this node may lack.
type heldBroadcast struct {
	records.SignedBroadcast
	from pki.ID // the peer that passed it on
	at   time.Time
}

func (sr *signedRecords) broadcastTable() recordTable {
	return recordTable{
		hash:    sr.broadcasts.Hash,
		request: func() PullRequest { return PullRequest{Held: sr.broadcasts.Held()} },
		missing: func(req PullRequest) Records {
			return Records{Broadcasts: sr.broadcasts.Missing(req.Held, sr.cfg.Random)}
		},
		take:  func(now time.Time, from pki.ID, in Records) bool { return sr.takeBroadcasts(now, from, in.Broadcasts) },
		prune: sr.forgetBroadcasts,
		export: func(t *Tables) {
			t.Broadcasts = slices.DeleteFunc(sr.broadcasts.All(), func(b records.SignedBroadcast) bool { return sr.undelivered(b.ID()) })
		},

		shouldPull: sr.shouldPullBroadcasts,
		fanOut:     fanOut, clientsOffer: true,
	}
}

// openBroadcasts loads the saved broadcasts, to pass them on. It delivers none of them, even if their
// IDs were lost, because only delivered broadcasts are saved.
func (sr *signedRecords) openBroadcasts(now time.Time, saved Tables) {
	sr.broadcasts.BroadcastTable = records.NewBroadcastTable(saved.Heard)
	withoutSavedID, _ := sr.broadcasts.Take(now, saved.Broadcasts)
	someDropped := len(sr.broadcasts.Held()) < len(saved.Broadcasts)
	if len(withoutSavedID) > 0 || someDropped {
		sr.broadcastsChanged()
	}
	sr.withholdBroadcasts(now)
}

// withholdBroadcasts stops passing on the broadcasts of senders that are no longer members.
func (sr *signedRecords) withholdBroadcasts(now time.Time) {
	sr.broadcasts.Withhold(func(c pki.Chain) bool { return sr.checkChain(now, c) != nil })
}

// broadcastsChanged saves the delivered IDs now, and the broadcasts themselves when a save is due.
func (sr *signedRecords) broadcastsChanged() {
	sr.effects.Save.HeardChanged = true
	sr.broadcasts.unsaved = true
}

// saveBroadcasts spaces out the saves that are not urgent, because each rewrites a whole file.
func (sr *signedRecords) saveBroadcasts(now time.Time, urgent bool) {
	b := &sr.broadcasts
	due := urgent || !now.Before(b.nextSave)
	if b.unsaved && due {
		b.unsaved = false
		b.nextSave = now.Add(saveSpacing)
		sr.effects.Save.Changed[Broadcasts] = true
	}
}

// shouldPullBroadcasts has a client-mode member offer its own broadcasts, even to a peer that has
// none, because no peer can pull from a client.
func (sr *signedRecords) shouldPullBroadcasts(_ time.Time, _ *view.Entry, hash uint64) (own Records, ok bool) {
	if sr.mode() == pki.Client {
		own.Broadcasts = sr.broadcasts.Of(sr.cfg.Identity.Key(), sr.cfg.Random)
	}
	return own, hash != 0 || !own.IsZero()
}

// broadcast sends a small named message to every member, including this node. See [Machine.Broadcast].
func (sr *signedRecords) broadcast(now time.Time, name string, payload []byte) error {
	if why := sr.lostMembership(now); why != "" {
		return access.Refusal("broadcast: this node is no longer a member: " + why)
	}
	sr.forgetBroadcasts(now)
	number, err := sr.broadcasts.Next(now, sr.cfg.Identity.Key())
	if err != nil {
		return fmt.Errorf("broadcast: %w", err)
	}
	b := pki.Broadcast{Sender: sr.cfg.Identity.Key(), Number: number, Name: pki.DecodeMessageName(name), Payload: payload}
	signed, err := b.Sign(sr.cfg.Identity, sr.cfg.Genesis.Network())
	if err != nil {
		return err
	}
	sr.takeBroadcasts(now, sr.id, []records.SignedBroadcast{{Broadcast: b, Statement: signed, Chain: sr.cfg.Chain}})
	return nil
}

// forgetBroadcasts drops expired broadcasts.
func (sr *signedRecords) forgetBroadcasts(now time.Time) {
	if sr.broadcasts.Forget(now) {
		sr.broadcastsChanged()
	}
}

// takeBroadcasts stores, delivers and forwards new broadcasts. It reports whether the table
// changed.
func (sr *signedRecords) takeBroadcasts(now time.Time, from pki.ID, list []records.SignedBroadcast) (changed bool) {
	if sr.host.hasLeft() && from != sr.id {
		return false // handlers have stopped, and get these after a restart
	}
	fromMembers := lists.Filter(list, func(b records.SignedBroadcast) bool { return sr.checkChain(now, b.Chain) == nil })
	news, changed := sr.broadcasts.Take(now, fromMembers)
	if len(news) == 0 {
		sr.broadcasts.unsaved = sr.broadcasts.unsaved || changed
		return changed
	}
	sr.broadcastsChanged()
	if from == sr.id {
		sr.saveBroadcasts(now, true)
		sr.effects.signed.add(Broadcasts, lists.Map(news, records.SignedBroadcast.Hash))
		sr.deliver(now, news)
	} else {
		// A peer's broadcast is forwarded now. Its delivery waits, because the node may have missed its sender's eviction.
		for _, b := range news {
			sr.broadcasts.held = append(sr.broadcasts.held, heldBroadcast{b, from, now})
		}
		sr.checkCatchUp(now)
	}
	sr.spreadRecords(now, Broadcasts, from, Records{Broadcasts: records.Batch(news)})
	return true
}

// releaseBroadcasts delivers the held broadcasts once the node has caught up, each as soon as the node
// has the access records of the peer that passed it on. That peer cannot delay it beyond catchUpLimit.
func (sr *signedRecords) releaseBroadcasts(now time.Time) {
	if len(sr.broadcasts.held) == 0 || sr.catchUp.awaitsRunningPeer() {
		return
	}
	sr.broadcasts.held = slices.DeleteFunc(sr.broadcasts.held, func(b heldBroadcast) bool {
		if now.Sub(b.at) < catchUpLimit && sr.behind(now, b.from) {
			return false
		}
		sr.broadcastsChanged()
		sr.deliver(now, []records.SignedBroadcast{b.SignedBroadcast})
		return true
	})
}

// deliver emits an event for each broadcast whose sender is still a member.
func (sr *signedRecords) deliver(now time.Time, list []records.SignedBroadcast) {
	for _, b := range list {
		if sr.checkChain(now, b.Chain) != nil {
			continue
		}
		sender := b.Chain
		n := Event{
			Kind: KindBroadcast, Severity: Info, Peer: b.Sender.ID(), Detail: b.Name + ", " + counted(len(b.Payload), "byte"),
			Broadcast: b.Name, Payload: string(b.Payload), Number: b.Number, Sender: &sender,
		}
		if n.Peer == sr.id {
			n.Name = sr.cfg.Name
		}
		sr.host.emitEvent(n)
	}
}

// delivered returns the broadcasts that must not be delivered again after a restart.
func (sr *signedRecords) delivered() []records.BroadcastID {
	return slices.DeleteFunc(sr.broadcasts.Heard(), sr.undelivered)
}

// undelivered reports whether a broadcast has been received but is still held back.
func (sr *signedRecords) undelivered(id records.BroadcastID) bool {
	return slices.ContainsFunc(sr.broadcasts.held, func(b heldBroadcast) bool { return b.ID() == id })
}

// postponeBroadcast records that the driver did not emit the event for a broadcast. See
// [Machine.PostponeBroadcast].
func (sr *signedRecords) postponeBroadcast(id records.BroadcastID) {
	b := records.SignedBroadcast{Broadcast: pki.Broadcast{Sender: id.Sender, Number: id.Number}}
	sr.broadcasts.held = append(sr.broadcasts.held, heldBroadcast{SignedBroadcast: b})
	sr.effects.Save.Changed[Broadcasts] = true
	sr.effects.Save.HeardChanged = true
}
