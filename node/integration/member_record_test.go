package integration

import (
	"context"
	"encoding/binary"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// push sends heartbeats and member records to the victim in a Push call.
func (a *attacker) push(victim *testNode, heartbeats []byte, memberRecords ...*gossippb.Envelope) error {
	_, err := a.gossip(victim).Push(context.Background(), &gossippb.PushRequest{Contacts: memberRecords, Beats: heartbeats})
	return err
}

// expectInvalid checks that a whole message was refused as InvalidArgument, for the given reason.
func expectInvalid(t *testing.T, err error, reason string) {
	t.Helper()
	if status.Code(err) != codes.InvalidArgument || status.Convert(err).Message() != reason {
		t.Errorf("got  %v\nwant %s", err, reason)
	}
}

// A server-mode member forges the records of others: with a corrupt signature, signed with its own key, from another
// network, or with another node's chain. It also introduces itself with another member's record. A record must be
// signed by the member that it describes, so all are rejected.
func TestForgedMemberRecordsAreRejected(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		n1 := nw.joinServer(1, founder)
		nw.settle()
		mallory, foreigner := nw.admittedAttacker("10.0.9.1", founder, pki.Server), nw.foreignFounder(founder)
		record := n1.parts.Self.MemberRecord()
		genuine := wire.Envelope(record.Envelope)
		// The same payload, signed by mallory.
		resigned, err := mallory.identity.Sign(pki.DomainMemberRecord, mallory.genesis.Network(), record.Envelope.Payload)
		if err != nil {
			t.Fatal(err)
		}
		// A non-member's record that carries mallory's chain, and a record that has expired.
		outsider := nw.unauthenticatedAttacker("10.0.9.2", founder)
		borrowedChain := outsider.malformedRecord(func(pb *gossippb.Contact) { pb.Chain = mallory.chain.Bytes() })
		expired := mallory.memberRecord(func(c *view.MemberRecord) { c.NotAfter = time.Now().Add(-time.Hour).Unix() })
		check := expectUnchanged(founder, n1)
		for _, c := range []struct {
			memberRecord *gossippb.Envelope
			reason       string
		}{
			{forged(genuine), "read member record: invalid signature"},
			{wire.Envelope(resigned), "read member record: the key in the record does not match the signing key"},
			{wire.Envelope(foreigner.memberRecord().Envelope), "read member record: invalid signature"},
			{wire.Envelope(outsider.memberRecord().Envelope), "read member record of " + outsider.ID().Short() + ": missing admission chain"},
			{borrowedChain, "read member record of " + outsider.ID().Short() + ": the admission chain belongs to another node (" + mallory.ID().Short() + ")"},
		} {
			expectInvalid(t, mallory.push(founder, nil, genuine, c.memberRecord), "read push: "+c.reason)
			_, err := mallory.gossip(founder).Join(context.Background(), &gossippb.JoinRequest{Contact: c.memberRecord})
			expectInvalid(t, err, "read join: "+c.reason)
		}
		// An expired record in a push is skipped without an error, because the receiver's own clock may be wrong.
		if err := mallory.push(founder, nil, genuine, wire.Envelope(expired.Envelope)); err != nil {
			t.Errorf("a push with an expired member record: %v", err)
		}
		_, err = mallory.gossip(founder).Join(context.Background(), &gossippb.JoinRequest{Contact: wire.Envelope(expired.Envelope)})
		expectInvalid(t, err, "read join: read member record of "+mallory.ID().Short()+": the record expired 1h ago")
		_, err = mallory.gossip(founder).Join(context.Background(), &gossippb.JoinRequest{Contact: genuine})
		expectInvalid(t, err, "read join: the contact is not the caller's")
		check()
		stopAll([]*testNode{founder, n1})
	})
}

// malformedRecord returns the attacker's member record, validly signed, after a change that wire.SignMemberRecord would
// reject.
func (a *attacker) malformedRecord(change func(*gossippb.Contact)) *gossippb.Envelope {
	a.nw.t.Helper()
	var pb gossippb.Contact
	if err := proto.Unmarshal(a.memberRecord().Envelope.Payload, &pb); err != nil {
		a.nw.t.Fatal(err)
	}
	change(&pb)
	payload, err := proto.Marshal(&pb)
	if err != nil {
		a.nw.t.Fatal(err)
	}
	envelope, err := a.identity.Sign(pki.DomainMemberRecord, a.genesis.Network(), payload)
	if err != nil {
		a.nw.t.Fatal(err)
	}
	return wire.Envelope(envelope)
}

// A member replays a peer's old records and heartbeats. This neither restores the old addresses of a live peer nor
// revives a dead or forgotten one.
func TestReplayedMemberRecordsReviveNobody(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		n1, n2 := nw.joinServer(1, founder), nw.joinServer(2, founder)
		nodes := []*testNode{founder, n1, n2}
		nw.waitForAlivePeers(10*time.Second, nodes, 2)
		mallory := nw.admittedAttacker("10.0.9.1", founder, pki.Server)
		oldRecord := wire.Envelope(n2.parts.Self.MemberRecord().Envelope)
		id := n2.ID()
		n2.stop()
		n2.start() // signs a new member record
		nw.waitForAlivePeers(10*time.Second, nodes, 2)
		sequence := founder.peer(id).Sequence

		// Replay the outdated record while n2 is alive.
		if err := mallory.push(founder, nil, oldRecord); err != nil {
			t.Error(err)
		}
		if p := founder.peer(id); p.Sequence != sequence || p.State != view.Alive {
			t.Errorf("after replaying an old record: got sequence %d and state %s, want %d and alive",
				p.Sequence, p.State, sequence)
		}

		// Replay the last record and heartbeat once n2 is dead.
		lastRecord, heartbeat := wire.Envelope(n2.parts.Self.MemberRecord().Envelope), mallory.lastHeartbeat(founder, n2)
		n2.kill()
		nw.waitFor(time.Minute, "n2 is dead", func() bool { return founder.peer(id) != nil && founder.peer(id).State == view.Dead })
		if err := mallory.push(founder, heartbeat, lastRecord); err != nil {
			t.Error(err)
		}
		if p := founder.peer(id); p.State != view.Dead {
			t.Errorf("after replaying a heartbeat: got state %s, want dead", p.State)
		}

		// Replay both records once n2 is forgotten.
		nw.advance(view.Forget + time.Minute)
		if p := founder.peer(id); p != nil {
			t.Fatalf("the dead peer is still listed as %s, want it forgotten", p.State)
		}
		for record, heartbeat := range map[*gossippb.Envelope][]byte{oldRecord: nil, lastRecord: heartbeat} {
			if err := mallory.push(founder, heartbeat, record); err != nil {
				t.Error(err)
			}
			nw.settle()
			if founder.alivePeers() != 1 || founder.peer(id) != nil {
				t.Errorf("a replay revived the forgotten peer: got %d alive peers, want 1", founder.alivePeers())
			}
		}
		stopAll([]*testNode{founder, n1})
	})
}

// lastHeartbeat fetches a peer's newest heartbeat from the victim with an exchange, and returns it in the form that a
// push carries.
func (a *attacker) lastHeartbeat(victim, peer *testNode) []byte {
	a.nw.t.Helper()
	record := peer.parts.Self.MemberRecord()
	request := wire.Encode(gossip.ExchangeRequest{Salt: 1,
		Digest: []view.Version{{Hash: view.SaltedHash(1, peer.ID()), RecordSequence: uint32(record.Sequence)}}})
	resp, err := a.gossip(victim).Exchange(context.Background(), request.(*gossippb.ExchangeRequest))
	if err != nil {
		a.nw.t.Fatal(err)
	}
	// Each heartbeat starts with the index of its member in the digest, which has only one entry here.
	const heartbeatSize = 24
	for b := resp.GetBeats(); len(b) >= heartbeatSize; b = b[heartbeatSize:] {
		if binary.BigEndian.Uint16(b) == 0 {
			return b[:heartbeatSize]
		}
	}
	a.nw.t.Fatalf("the exchange returned no heartbeat of %s", peer.name)
	return nil
}

// A member forges a peer's future heartbeats, which could keep a stopped peer alive or get ahead of a live one. Only
// the peer knows the next link of its hash chain, so they are rejected, and the operator gets an event.
func TestForgedHeartbeatsAreRejected(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		founder := nw.startFounder()
		n1 := nw.joinServer(1, founder)
		nw.waitForAlivePeers(10*time.Second, []*testNode{founder, n1}, 1)
		mallory := nw.admittedAttacker("10.0.9.1", founder, pki.Server)
		heartbeat := mallory.lastHeartbeat(founder, n1)
		id := n1.ID()
		before := founder.peer(id).HeartbeatSequence
		sequence := binary.BigEndian.Uint16(heartbeat[4:])
		record := wire.Envelope(n1.parts.Self.MemberRecord().Envelope)
		// Raise the sequence number, but keep the old link of the hash chain.
		for _, ahead := range []uint16{1, 100, view.HashChainLength - sequence} {
			binary.BigEndian.PutUint16(heartbeat[4:], sequence+ahead)
			if err := mallory.push(founder, heartbeat, record); err != nil {
				t.Error(err)
			}
		}
		if after := founder.peer(id).HeartbeatSequence; after > before+1 { // the peer's real next heartbeat may have arrived
			t.Errorf("the heartbeat sequence went from %d to %d, want an increase of at most 1", before, after)
		}
		if got := founder.eventDetails(gossip.KindMisbehaved); len(got) != 1 ||
			got[0] != "sent a heartbeat for n1 that failed hash chain verification" {
			t.Errorf("got misbehavior events %q, want one about the forged heartbeat", got)
		}
		stopAll([]*testNode{founder, n1})
	})
}
