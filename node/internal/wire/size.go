package wire

import (
	"fmt"

	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// Size returns the encoded size of a message, without gRPC, TLS or TCP framing. It avoids encoding
// the messages that are most frequent in a simulation.
func Size(m gossip.Message) int {
	switch m := m.(type) {
	case gossip.ExchangeRequest:
		return fixedSize(m.Salt, m.AliveHash, m.SummaryHeld) + hashesSize(m.Hashes) +
			longTagFixedSize(m.DataHash, exitedBits(m.Hints)) + bytesSize(digestSize(m.Digest)) +
			bytesSize(len(m.Heartbeats)*heartbeatSize) + bytesSize(len(m.Hints)*hintSize) + summarySize(m.Summary) +
			flagSize(m.Full) + flagSize(m.Active) + flagSize(m.Gives) + longTag(flagSize(m.Returning)) + longTag(smallNumberSize(m.Refill))
	case gossip.ExchangeResponse:
		return fixedSize(m.AliveHash, m.SummaryHeld) + hashesSize(m.Hashes) +
			longTagFixedSize(m.DataHash, exitedBits(m.Hints)) + bytesSize(len(m.Heartbeats)*heartbeatSize) + envelopesSize(m.MemberRecords) +
			bytesSize(len(m.Hints)*hintSize) + summarySize(m.Summary) + flagSize(m.Passive) +
			flagSize(m.Gives) + longTag(flagSize(m.Idle)) + longTag(flagSize(m.Returning)) +
			longTag(leaveNoticesSize(m.LeaveNotices)) + longTag(smallNumberSize(fullLeavesSeconds(m.FullLeaves)))
	case gossip.PushRequest:
		if !m.IsZero() || len(m.Absences) > 0 {
			break // a push with signed records or absences is encoded below
		}
		return bytesSize(len(m.Heartbeats)*heartbeatSize) + envelopesSize(m.MemberRecords) + flagSize(m.Reached) + flagSize(m.Parted) +
			leaveNoticesSize(m.LeaveNotices) + smallNumberSize(fullLeavesSeconds(m.FullLeaves))
	case gossip.HintRequest:
		return bytesSize(len(m.Hints)*hintSize) + fixedSize(exitedBits(m.Hints))
	case gossip.HintResponse:
		return bytesSize(len(m.Heartbeats)*heartbeatSize) + envelopesSize(m.MemberRecords) + bytesSize(len(m.Hints)*hintSize) +
			fixedSize(exitedBits(m.Hints)) + leaveNoticesSize(m.LeaveNotices)
	case gossip.ProbeRequest:
		return probeRequestSize(m)
	case gossip.ProbeResponse:
		return probeResponseSize(m)
	case gossip.PushResponse:
		return 0
	}
	return proto.Size(Encode(m))
}

func probeRequestSize(m gossip.ProbeRequest) (n int) {
	if m.RecordSequence != 0 {
		n = 1 + protowire.SizeVarint(uint64(m.RecordSequence))
	}
	return n + probeHeartbeatSize(m.Heartbeat)
}

func probeResponseSize(m gossip.ProbeResponse) (n int) {
	if m.MemberRecord != nil {
		n = envelopeSize(m.MemberRecord.Envelope)
	}
	if m.Suspected {
		n += 1 + protowire.SizeVarint(1)
	}
	return n + probeHeartbeatSize(m.Heartbeat)
}

// probeHeartbeatSize returns the size of the optional heartbeat in a probe or its response.
func probeHeartbeatSize(b gossip.IndexedHeartbeat) int {
	if b.Sequence == 0 {
		return 0
	}
	return bytesSize(heartbeatSize)
}

// fixedSize returns the size of 8-byte fields with numbers below 16, whose tags take one byte. Like
// the other size functions, it counts nothing for a zero value, which protobuf omits.
func fixedSize(values ...uint64) (n int) {
	for _, v := range values {
		if v != 0 {
			n += 1 + 8
		}
	}
	return n
}

// longTagFixedSize is fixedSize for field numbers from 16 on, whose tags take two bytes.
func longTagFixedSize(values ...uint64) (n int) {
	for _, v := range values {
		if v != 0 {
			n += 2 + 8
		}
	}
	return n
}

// hashesSize returns the size of the table hashes. Only the first two have field numbers below 16.
func hashesSize(h gossip.Hashes) int { return fixedSize(h[:2]...) + longTagFixedSize(h[2:]...) }

// flagSize returns the size of a boolean field with a one-byte tag.
func flagSize(set bool) int {
	if set {
		return 2
	}
	return 0
}

// bytesSize returns the size of a field of n bytes, including its one-byte tag and its length.
func bytesSize(n int) int {
	if n == 0 {
		return 0
	}
	return 1 + protowire.SizeBytes(n)
}

func envelopesSize(records []*view.MemberRecord) (n int) {
	for _, c := range records {
		n += envelopeSize(c.Envelope)
	}
	return n
}

// envelopeSize returns the size of a field that holds e, including its one-byte tag and its length.
func envelopeSize(e pki.Envelope) int {
	return 1 + protowire.SizeBytes(bytesSize(len(e.Key))+bytesSize(len(e.Payload))+bytesSize(len(e.Signature)))
}

func summarySize(s *view.Summary) int {
	if s == nil {
		return 0
	}
	return envelopeSize(s.Envelope)
}

// zeroSignature replaces a signature. It is shared and never modified.
var zeroSignature = make([]byte, pki.SignatureSize)

// UnsignedMemberRecord is SignMemberRecord for simulations, with zeros for the signature, which no gate
// accepts. Signing would cost more than everything else that a simulated node does in a second. All
// holders of the record share its memory.
func UnsignedMemberRecord(identity *pki.Identity, network pki.NetworkID, c view.MemberRecord) (*view.MemberRecord, error) {
	signed, err := unsignedRecord(identity, network, c)
	if err != nil {
		return nil, fmt.Errorf("create member record: %w", err)
	}
	signed.Envelope.Signature = zeroSignature
	signed.Share()
	return signed, nil
}

// longTag converts the size of a field with a one-byte tag to that of a field with a two-byte tag.
func longTag(size int) int { return size + min(1, size) }

// smallNumberSize returns the size of a field with a one-byte tag that holds a number below 128.
func smallNumberSize[T int | uint32](n T) int { return flagSize(n != 0) }

func leaveNoticesSize(notices []view.LeaveNotice) int {
	return bytesSize(len(notices) * leaveNoticeSize)
}
