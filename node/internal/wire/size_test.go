package wire

import (
	"bytes"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// anyMessage returns a random message of one of the kinds that the simulator sends most often.
func anyMessage(r *rand.Rand, memberRecords []*view.MemberRecord) gossip.Message {
	// maybeZero returns v or 0 with equal probability, because protobuf omits zero fields.
	maybeZero := func(v uint64) uint64 { return v * uint64(r.IntN(2)) }
	heartbeats := make([]gossip.IndexedHeartbeat, r.IntN(gossip.MaxHeartbeats+1))
	someRecords := memberRecords[:r.IntN(len(memberRecords)+1)]
	hints := make([]gossip.Hint, r.IntN(gossip.MaxHints+1))
	for i := range hints {
		hints[i].Exited = r.IntN(32) == 0
	}
	switch r.IntN(6) {
	case 0:
		return gossip.ExchangeRequest{
			Salt: maybeZero(r.Uint64()), AliveHash: maybeZero(r.Uint64()), Hashes: gossip.Hashes{gossip.Nominations: maybeZero(r.Uint64())}, Heartbeats: heartbeats,
			Digest: make([]view.Version, r.IntN(gossip.MaxDigest+1)), Full: r.IntN(2) > 0, Active: r.IntN(2) > 0, Hints: hints,
		}
	case 1:
		return gossip.ExchangeResponse{AliveHash: maybeZero(1), Hashes: gossip.Hashes{gossip.Nominations: maybeZero(2)}, Heartbeats: heartbeats, MemberRecords: someRecords, Passive: r.IntN(2) > 0, Hints: hints}
	case 2:
		return gossip.HintRequest{Hints: hints}
	case 3:
		return gossip.HintResponse{Heartbeats: heartbeats, MemberRecords: someRecords, Hints: hints}
	case 4:
		m := gossip.ProbeRequest{RecordSequence: uint16(maybeZero(r.Uint64() >> r.IntN(64))), Heartbeat: heartbeat(0, 2)}
		m.Heartbeat.Sequence *= uint64(r.IntN(2)) // 0 means that there is no heartbeat
		return m
	}
	return gossip.PushRequest{
		Heartbeats: heartbeats, MemberRecords: someRecords, Parted: r.IntN(2) > 0,
		LeaveNotices: leaveNotices(r.IntN(10)), FullLeaves: time.Duration(maybeZero(uint64(gossip.MaxFullLeaves))),
	}
}

// Size equals the length of the protobuf encoding, for the sample messages of every kind and for random ones.
func TestSizeMatchesEncoding(t *testing.T) {
	nw := newNetwork()
	r := rand.New(rand.NewPCG(1, 2))
	messages := slices.Concat(nw.requests(), nw.responses())
	count := testenv.ByTier(20, 200, 200)
	for range count {
		messages = append(messages, anyMessage(r, []*view.MemberRecord{nw.signedServerRecord(), nw.largestRecord(20), nw.sign(nw.client, nw.clientRecord)}))
	}
	for _, m := range messages {
		if got, want := Size(m), len(testutil.Must(proto.Marshal(Encode(m)))); got != want {
			t.Errorf("%T: Size = %d, want the %d bytes of its encoding", m, got, want)
		}
	}
}

// An unsigned record has the same payload and encoded size as the signed one, but the gate refuses it.
func TestUnsignedRecordHasSameSize(t *testing.T) {
	nw := newNetwork()
	signed := nw.signedServerRecord()
	c := testutil.Must(UnsignedMemberRecord(nw.server, nw.genesis.Network(), nw.serverRecord))
	if !bytes.Equal(c.Envelope.Payload, signed.Envelope.Payload) || c.ID != signed.ID {
		t.Errorf("got  %+v\nwant %+v", c, signed)
	}
	push := func(c *view.MemberRecord) gossip.Message {
		return gossip.PushRequest{MemberRecords: []*view.MemberRecord{c}}
	}
	if got, want := Size(push(c)), Size(push(signed)); got != want {
		t.Errorf("Size of the unsigned record's push = %d, want %d", got, want)
	}
	if _, err := nw.gate.MemberRecord(now, Envelope(c.Envelope)); err == nil {
		t.Error("the gate accepted an unsigned record")
	}

	// UnsignedMemberRecord still validates the fields.
	badName := nw.serverRecord
	badName.Name = "no name"
	_, err := UnsignedMemberRecord(nw.server, nw.genesis.Network(), badName)
	expectError(t, err, "create member record: "+pki.CheckName("no name").Error())
}
