package view

import (
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// A peerModel is the reference model of one peer. It keeps the highest versions ever accepted and forgets nothing.
type peerModel struct {
	known                           bool
	sequence, incarnation, minEpoch uint64
	heartbeat                       map[uint64]uint64 // by incarnation
}

// The test applies random records, heartbeats, drops and expirations to a few peers, with repeats and in any order. The view
// must accept every newer version and no older one.
func TestVersionsNeverGoBack(t *testing.T) {
	g := newNetwork()
	writers := make([]*writer, 5)
	memberRecords := make([][]*MemberRecord, len(writers))
	hashChains := make([][]*HashChain, len(writers)) // by writer, and then by incarnation from 1

	// Each writer has 12 records in three incarnations. The minimum epoch rises, and every fifth record is a leave.
	for i := range writers {
		w := g.writer(i, pki.Server)
		writers[i] = w
		hashChains[i] = []*HashChain{nil}
		epoch := uint64(0)
		for s := range uint64(12) {
			if s%4 == 0 {
				if s > 0 {
					w.nextIncarnation()
				}
				hashChains[i] = append(hashChains[i], w.hashChain)
			}
			epoch += s % 2
			memberRecords[i] = append(memberRecords[i], w.memberRecord(s+1, func(c *MemberRecord) { c.MinEpoch, c.Left = epoch, s%5 == 4 }))
		}
	}
	accepted := 0
	for seed := range uint64(200) {
		r := seeded(seed)
		v, model, now := New(pki.ID{}), make([]peerModel, len(writers)), start
		for i := range model {
			model[i].heartbeat = map[uint64]uint64{}
		}
		for range 300 {
			now = now.Add(time.Duration(r.IntN(3000)) * time.Millisecond)
			i := r.IntN(len(writers))
			m, id := &model[i], writers[i].id.ID()
			switch r.IntN(10) {
			default: // a heartbeat
				sequence := 1 + r.Uint64N(9)
				e := v.Get(id)
				if e == nil {
					break
				}
				heartbeat := Heartbeat{Sequence: sequence, Link: hashChains[i][e.Incarnation].Link(sequence)}
				before := e.HeartbeatSequence
				verdict := v.Advance(now, id, uint16(e.Sequence), heartbeat)
				advanced := verdict == Advanced || verdict == Revived || e.HeartbeatSequence > before
				wantAdvanced := sequence > m.heartbeat[e.Incarnation]
				if advanced != wantAdvanced {
					t.Fatalf("seed %d: heartbeat %d of incarnation %d: got verdict %d, which is wrong after heartbeat %d",
						seed, sequence, e.Incarnation, verdict, m.heartbeat[e.Incarnation])
				}
				m.heartbeat[e.Incarnation] = max(sequence, m.heartbeat[e.Incarnation])
				if verdict == Revived {
					v.Revive(now, id)
				}
			case 0, 1, 2, 3, 4: // a member record
				c := memberRecords[i][r.IntN(len(memberRecords[i]))]
				verdict := v.Judge(now, c)
				// The model has no rate limit, so it says nothing about a Hasty verdict.
				if verdict != Hasty && (verdict == Newer) != m.accepts(v.Get(id), c) {
					t.Fatalf("seed %d: record %d of incarnation %d, epoch %d: got verdict %s, which disagrees with model %+v",
						seed, c.Sequence, c.Incarnation, c.MinEpoch, verdict, *m)
				}
				if verdict == Newer {
					accepted++
					v.Put(now, c)
					m.known = true
					m.sequence = c.Sequence
					m.incarnation = c.Incarnation
					m.minEpoch = max(m.minEpoch, c.MinEpoch)
				}
			case 5:
				v.Drop(id)
			case 6:
				v.Expire(now)
			}

			// After every step, the view agrees with the model.
			if m.known && v.MinEpochs()[id] != m.minEpoch {
				t.Fatalf("seed %d: got minimum epoch %d, want that of model %+v", seed, v.MinEpochs()[id], *m)
			}
			e := v.Get(id)
			if e == nil {
				continue
			}
			aliveWithoutHeartbeat := e.State == Alive && len(m.heartbeat) == 0
			if e.Sequence != m.sequence || e.HeartbeatSequence != m.heartbeat[e.Incarnation] || aliveWithoutHeartbeat {
				t.Fatalf("seed %d: got record %d, heartbeat %d and state %s, which disagree with model %+v",
					seed, e.Sequence, e.HeartbeatSequence, e.State, *m)
			}
		}
		checkBounds(t, v)
	}
	if accepted < 1000 {
		t.Errorf("%d records were accepted, want at least 1000 for a meaningful test", accepted)
	}
}

// accepts reports whether the view should accept c: it is newer than all earlier records, or it repeats the latest record of a
// peer that was dropped.
func (m *peerModel) accepts(held *Entry, c *MemberRecord) bool {
	if !m.known {
		return true
	}
	atLeast := c.Sequence >= m.sequence && c.Incarnation >= m.incarnation
	return atLeast && (held == nil || c.Sequence > m.sequence)
}
