package driver

import (
	"slices"

	"github.com/g2g-net/g2g/node/broadcasts"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/node/tokens"
	"github.com/g2g-net/g2g/pki"
)

// statements identifies the signed statements that operations on this node have made. No peer may
// receive one before it is saved.
type statements struct {
	nominations []pki.TokenID
	rulings     []uint64 // hashes
	broadcasts  []broadcasts.ID
}

// add records the statements in the effects of an operation. The machine held the revocation
// records with the given hashes before the operation.
func (s *statements) add(self pki.ID, e gossip.Effects, rulingsBefore []uint64) {
	for _, n := range e.Save.Nominations {
		s.nominations = append(s.nominations, n.TokenID())
	}
	for _, r := range e.Save.Rulings {
		if hash := r.Hash(); !slices.Contains(rulingsBefore, hash) {
			s.rulings = append(s.rulings, hash)
		}
	}
	for _, n := range e.Notices {
		if isDelivery(n) && n.Peer == self {
			s.broadcasts = append(s.broadcasts, broadcasts.ID{Sender: n.Sender.Subject(), Number: n.Number})
		}
	}
}

// carriesStatement reports whether a call spreads a revocation or a broadcast.
func carriesStatement(s gossip.Send) bool {
	switch req := s.Request.(type) {
	case gossip.PushRequest:
		return len(req.Rulings)+len(req.Revocations)+len(req.Broadcasts) > 0
	case gossip.BroadcastsRequest:
		return len(req.Told) > 0
	}
	return false
}

// withoutUnsaved returns a request or response without the statements that are not saved yet.
func (w *writer) withoutUnsaved(msg gossip.Message) gossip.Message {
	for _, b := range w.pending() {
		if b.operations > 0 {
			msg = b.statements.removeFrom(msg)
		}
	}
	return msg
}

func (s *statements) removeFrom(msg gossip.Message) gossip.Message {
	switch m := msg.(type) {
	case gossip.NominationsResponse:
		m.Nominations = slices.DeleteFunc(m.Nominations, func(n tokens.Sealed) bool {
			return slices.Contains(s.nominations, n.TokenID())
		})
		return m
	case gossip.RulingsResponse:
		m.Rulings = slices.DeleteFunc(m.Rulings, func(r rulings.Sealed) bool {
			return slices.Contains(s.rulings, r.Hash())
		})
		return m
	case gossip.BroadcastsResponse:
		m.Broadcasts = s.otherBroadcasts(m.Broadcasts)
		return m
	case gossip.BroadcastsRequest:
		m.Told = s.otherBroadcasts(m.Told)
		return m
	case gossip.ExchangeRequest:
		s.alterHashes(&m.NominationsHash, &m.RulingsHash, &m.BroadcastsHash)
		return m
	case gossip.ExchangeResponse:
		s.alterHashes(&m.NominationsHash, &m.RulingsHash, &m.BroadcastsHash)
		return m
	}
	return msg
}

func (s *statements) otherBroadcasts(list []broadcasts.Sealed) []broadcasts.Sealed {
	return slices.DeleteFunc(slices.Clone(list), func(b broadcasts.Sealed) bool { // calls share a list
		return slices.Contains(s.broadcasts, b.ID())
	})
}

// alterHashes changes the hashes of the tables that hold unsaved statements. A peer that asks for a
// table and gets nothing new waits a minute before it asks again, unless the hash changes. The hash
// must therefore change when the statements become available.
func (s *statements) alterHashes(nominations, rulings, broadcasts *uint64) {
	*nominations += uint64(len(s.nominations))
	*rulings += uint64(len(s.rulings))
	*broadcasts += uint64(len(s.broadcasts))
}
