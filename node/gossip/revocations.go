package gossip

import (
	"errors"
	"time"

	"golang.org/x/time/rate"

	"github.com/g2g-net/g2g/node/internal/revocations"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// A node pushes this many new revocations to its active peers. Exchanges spread any others, so a
// member that revokes certificates in a loop cannot flood the network.
const (
	revocationRate  = 4 // per second
	revocationBurst = 64
)

// errRevocationsFull means that only the nodes that list this one will enforce its revocation.
var errRevocationsFull = errors.New("the network holds too many certificate revocations, so only the members " +
	"that list this node will reject its earlier certificates; evict this node to revoke them everywhere")

// revoked holds the network's certificate revocations and the state of spreading and saving them.
type revoked struct {
	*revocations.Table
	pushes   *rate.Limiter
	unsaved  bool
	nextSave time.Time
}

func newRevoked(now time.Time, saved []*view.Contact) revoked {
	r := revoked{Table: revocations.New(), pushes: rate.NewLimiter(revocationRate, revocationBurst)}
	for _, c := range saved {
		r.Add(now, c)
	}
	return r
}

// takeRevocations stores and enforces the new revocations in the given member records, and pushes
// them to the active peers. It returns how many were new.
func (m *Machine) takeRevocations(now time.Time, from pki.ID, records ...*view.Contact) (taken int) {
	var news []*view.Contact
	for _, c := range records {
		if m.revoked.Covers(now, c) || m.revoked.Crowded() && m.cut(now, c.Chain) != nil || !m.revoked.Add(now, c) {
			continue
		}
		if taken++; m.revoked.pushes.AllowN(now, 1) {
			news = append(news, c)
		}
	}
	if taken == 0 {
		return 0
	}
	m.effects.Trust, m.revoked.unsaved = true, true
	m.saveRevocations(now, from == m.id)
	m.stir(now)
	if len(news) == 0 || m.mode() == pki.Client {
		return taken
	}
	for i, id := range m.active.ids {
		if e := m.linked(i); id != from && e != nil && e.Features&view.FeatureRevocations != 0 {
			m.send(now, id, PushRequest{Revocations: revocations.Batch(news)})
		}
	}
	return taken
}

// saveRevocations saves the table if it has changed. Each save rewrites the whole file, so saves
// are spaced out unless they are urgent.
func (m *Machine) saveRevocations(now time.Time, urgent bool) {
	if m.revoked.unsaved && (urgent || !now.Before(m.revoked.nextSave)) {
		m.revoked.unsaved, m.revoked.nextSave = false, now.Add(saveReserve)
		m.effects.Save.RevocationsChanged = true
	}
}

func (m *Machine) pruneRevocations(now time.Time) {
	if m.revoked.Prune(now, func(c pki.Chain) bool { return m.cut(now, c) != nil }) {
		m.effects.Trust, m.revoked.unsaved = true, true
	}
}

// toldRevocations asks a peer for its revocations if their hash differs from the local one.
func (m *Machine) toldRevocations(now time.Time, from pki.ID, hash uint64) {
	if hash == 0 || hash == m.revoked.Hash() {
		return
	}
	if e := m.view.Get(from); e != nil && e.Server() && m.attempt(from).revocations.due(now, hash, m.revoked.Hash()) {
		m.send(now, from, RevocationsRequest{Held: m.revoked.Held()})
	}
}

// broughtRevocations takes a peer's response, and asks for more until one brings nothing new.
func (m *Machine) broughtRevocations(now time.Time, from pki.ID, records []*view.Contact) {
	s := &m.attempt(from).revocations
	if m.takeRevocations(now, from, records...) == 0 {
		s.vain = [2]uint64{s.hash, m.revoked.Hash()}
	} else if s.hash != m.revoked.Hash() {
		m.send(now, from, RevocationsRequest{Held: m.revoked.Held()})
	}
}
