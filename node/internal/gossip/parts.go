package gossip

import (
	"fmt"
	"maps"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// The machine has four parts. Each is a type with its own state, whose files share a prefix:
//
//	signedRecords  records*.go  the tables of signed records, and how they spread and apply
//	reachability   reach*.go    whether peers can connect to this node, and its relays
//	absentMembers  absent*.go   the members that the view does not list, and which of them are missing
//	recentLeaves   leaves*.go   the graceful leaves in a network that is larger than the view
//
// A part never sees the Machine. It uses the state in [part] and what its constructor is given, and asks
// its host for everything else.
//
// A test can therefore run a part alone. Each part keeps its own state for each peer and each call in flight. Only
// the core adds or removes peers, so the steps that do that for a part, such as evicting a peer, are in
// machine_*.go, beside the exported methods that forward to the parts.

// A host is what every part needs from the machine. Each part extends it.
type host interface {
	MemberRecord() *view.MemberRecord // this node's member record
	ActivePeers() []pki.ID            // sorted; the caller must not keep or change them
	hasLeft() bool

	// send queues a request. The machine passes the result of a pull to signedRecords, and that of a
	// ReachRequest to reachability.
	send(now time.Time, to pki.ID, req Message) *call
	emitEvent(Event)
}

// A part holds the state that the machine shares with its parts. No part adds or removes a peer in the view.
type part[H host] struct {
	host    H
	id      pki.ID
	cfg     *Config // signedRecords may renew Chain, and reachability may change Addresses
	view    *view.View
	cache   *addressCache
	effects *Effects // of the current turn
}

func (p *part[H]) mode() pki.Mode { return p.cfg.Chain.Mode() }

// emit emits an event with a formatted description.
func (p *part[H]) emit(k Kind, s Severity, peer pki.ID, format string, args ...any) {
	if p.cfg.reports(k, s) {
		p.host.emitEvent(Event{Kind: k, Severity: s, Peer: peer, Detail: fmt.Sprintf(format, args...)})
	}
}

// pushTargets returns up to limit random active peers that are eligible, or all of those if limit is 0.
func (p *part[H]) pushTargets(limit int, eligible func(*view.Entry) bool) (targets []pki.ID) {
	ids := p.host.ActivePeers()
	if limit > 0 {
		ids = lists.Map(p.cfg.Random.Perm(len(ids)), func(i int) pki.ID { return ids[i] })
	}
	for _, id := range ids {
		if e := p.view.Get(id); e == nil || !eligible(e) {
			continue
		}
		targets = append(targets, id)
		if len(targets) == limit {
			break
		}
	}
	return targets
}

// A peerTable holds state for each peer. The machine limits its size; see [Machine.sweep].
type peerTable[T any] map[pki.ID]*T

// of returns the state of a peer, which it creates if there is none.
func (t peerTable[T]) of(id pki.ID) *T {
	state := t[id]
	if state == nil {
		state = new(T)
		t[id] = state
	}
	return state
}

// sweep drops the state of the unused peers.
func (t peerTable[T]) sweep(unused func(pki.ID) bool) {
	maps.DeleteFunc(t, func(id pki.ID, _ *T) bool { return unused(id) })
}

// checkChain returns an error if a record in t revokes a chain, or if the chain has expired.
func checkChain(now time.Time, t *records.RevocationTable, c pki.Chain) error {
	ends, err := t.Set().Judge(c)
	if err != nil {
		return err
	}
	return pki.Over(ends, now)
}
