package view

import (
	"bytes"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

var start = time.Unix(1_800_000_000, 0)

// identity derives an identity from n.
func identity(n int) *pki.Identity {
	return testutil.Identity(fmt.Sprintf("identity %d", n))
}

// A testNetwork holds a network's genesis and its first member.
type testNetwork struct {
	genesis pki.Genesis
	root    *pki.Identity
	chain   pki.Chain // of root
}

// newNetwork returns a network whose founder has admitted one root. Every call returns the same network.
func newNetwork() testNetwork {
	founder, root := identity(-1), identity(-2)
	genesis := testutil.Must(pki.Found(bytes.NewReader(make([]byte, 16)), founder, "test", start))
	return testNetwork{genesis, root, testutil.Must(pki.AdmitRoot(founder, genesis, root.Key(), start))}
}

// admit returns the chain of key, admitted by the owner of chain.
func (g testNetwork) admit(by *pki.Identity, chain pki.Chain, key pki.Key, mode pki.Mode) pki.Chain {
	n := pki.Nomination{Network: g.genesis.Network(), Nominator: by.Key(), Mode: mode, MayNominate: mode == pki.Server}
	return testutil.Must(chain.Admit(by, key, n, start))
}

// A writer produces the member records and heartbeats of one member.
type writer struct {
	id          *pki.Identity
	chain       pki.Chain
	mode        pki.Mode
	incarnation uint64
	hashChain   *HashChain
}

// writer returns the writer of identity n, which the root has admitted, in its first incarnation.
func (g testNetwork) writer(n int, mode pki.Mode) *writer {
	id := identity(n)
	w := &writer{id: id, chain: g.admit(g.root, g.chain, id.Key(), mode), mode: mode}
	w.nextIncarnation()
	return w
}

// nextIncarnation starts a new incarnation with a new hash chain.
func (w *writer) nextIncarnation() {
	w.incarnation++
	seed := fmt.Appendf(nil, "%16x", w.incarnation)
	w.hashChain = testutil.Must(NewHashChain(bytes.NewReader(seed), w.id.ID(), w.incarnation))
}

// memberRecord returns a member record with the given sequence and changes. Its payload is derived from the changed fields, so
// that different records have different payloads.
func (w *writer) memberRecord(sequence uint64, changes ...func(*MemberRecord)) *MemberRecord {
	c := &MemberRecord{
		ID: w.id.ID(), Key: w.id.Key(), Name: "n", Mode: w.mode, Sequence: sequence, NotAfter: start.Add(72 * time.Hour).Unix(),
		Incarnation: w.incarnation, Anchor: w.hashChain.Anchor(), Period: time.Second, Chain: w.chain,
	}
	for _, change := range changes {
		change(c)
	}
	c.Envelope.Payload = fmt.Appendf(nil, "%x %d %d %d %v %d %x", c.ID, c.Sequence, c.Incarnation, c.MinEpoch, c.Left, c.NotAfter, c.Anchor)
	return c
}

// heartbeat returns the heartbeat with the given sequence number from the writer's current hash chain.
func (w *writer) heartbeat(sequence uint64) Heartbeat {
	return Heartbeat{Sequence: sequence, Link: w.hashChain.Link(sequence)}
}

// left is a change for writer.memberRecord that turns the record into a graceful leave.
func left(c *MemberRecord) { c.Left = true }

// put adds c to the view, and stops the test unless Judge returns Newer.
func put(t *testing.T, v *View, now time.Time, c *MemberRecord) *Entry {
	t.Helper()
	if verdict := v.Judge(now, c); verdict != Newer {
		t.Fatalf("record %d: Judge = %s, want Newer", c.Sequence, verdict)
	}
	e, _ := v.Put(now, c)
	return e
}

// expectHeartbeat passes a heartbeat of record c to the view, and stops the test unless the verdict is want. If the verdict
// is Revived, it also revives the peer.
func expectHeartbeat(t *testing.T, v *View, now time.Time, c *MemberRecord, b Heartbeat, want HeartbeatVerdict) {
	t.Helper()
	got := v.Advance(now, c.ID, uint16(c.Sequence), b)
	if got != want {
		t.Fatalf("heartbeat %d: Advance = %d, want %d", b.Sequence, got, want)
	}
	if got == Revived {
		v.Revive(now, c.ID)
	}
}

// fakeRecord returns a fabricated member record with sequence 1, whose ID depends only on n. The ID has no key, and the chain
// belongs to another member. View checks neither, so tests can create 100,000 records without signing them.
func fakeRecord(n int, chain pki.Chain, now time.Time) *MemberRecord {
	var b [8]byte
	binary.BigEndian.PutUint64(b[:], uint64(n))
	id := pki.ID(sha256.Sum256(b[:]))
	return &MemberRecord{
		ID: id, Mode: chain.Mode(), Sequence: 1, NotAfter: now.Add(72 * time.Hour).Unix(), Incarnation: 1,
		Period: time.Second, Chain: chain, Envelope: pki.Envelope{Payload: id[:]},
	}
}

// seeded returns a deterministic random number generator.
func seeded(seed uint64) *rand.Rand { return rand.New(rand.NewPCG(seed, 0)) }

// Advance passes a heartbeat to the entry of a peer. recordSequence is that of the heartbeat's member record.
func (v *View) Advance(now time.Time, id pki.ID, recordSequence uint16, b Heartbeat) HeartbeatVerdict {
	return v.Get(id).Advance(now, recordSequence, b)
}
