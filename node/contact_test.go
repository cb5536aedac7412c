package node

import (
	"context"
	"encoding/binary"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

func (a *attacker) push(victim *testNode, beats []byte, contacts ...*gossippb.Envelope) error {
	_, err := a.gossip(victim).Push(context.Background(), &gossippb.PushRequest{Contacts: contacts, Beats: beats})
	return err
}

// invalid wants a message to be refused as a whole, with the reason.
func invalid(t *testing.T, err error, reason string) {
	t.Helper()
	if status.Code(err) != codes.InvalidArgument || status.Convert(err).Message() != reason {
		t.Errorf("got  %v\nwant %s", err, reason)
	}
}

// The attack: a server-mode member tells of others what they never said: contacts with a bent seal, sealed by itself in their
// name, of another network, or with a chain that was not given to them; and it introduces itself with somebody else's.
func TestMemberForgesContacts(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		nw.settle()
		mallory, other := nw.admittedAttacker("10.0.9.1", f, pki.Server), nw.other(f)
		real := n1.self.Contact()
		theirs := wire.Envelope(real.Sealed)
		// The same payload, sealed by mallory.
		envelope, err := mallory.identity.Seal(pki.DomainContact, mallory.genesis.Network(), real.Sealed.Payload)
		if err != nil {
			t.Fatal(err)
		}
		// A stranger's contact, to which mallory lends its own chain, and one that is past its life.
		stranger := nw.unauthenticatedAttacker("10.0.9.2", f)
		lent := stranger.bent(func(pb *gossippb.Contact) { pb.Chain = mallory.chain.Bytes() })
		expired := mallory.contact(func(c *view.Contact) { c.NotAfter = time.Now().Add(-time.Hour).Unix() })
		check := expectUnchanged(f, n1)
		for _, c := range []struct {
			contact *gossippb.Envelope
			reason  string
		}{
			{forged(theirs), "read member record: invalid signature"},
			{wire.Envelope(envelope), "read member record: the key in the record does not match the signing key"},
			{wire.Envelope(other.contact().Sealed), "read member record: invalid signature"},
			{wire.Envelope(stranger.contact().Sealed), "read member record of " + stranger.ID().Short() + ": missing admission chain"},
			{lent, "read member record of " + stranger.ID().Short() + ": the admission chain belongs to another node (" + mallory.ID().Short() + ")"},
		} {
			invalid(t, mallory.push(f, nil, theirs, c.contact), "read push: "+c.reason)
			_, err := mallory.gossip(f).Join(context.Background(), &gossippb.JoinRequest{Contact: c.contact})
			invalid(t, err, "read join: "+c.reason)
		}
		// Past its life a contact is left out: the clock that says so may be this node's, and wrong.
		if err := mallory.push(f, nil, theirs, wire.Envelope(expired.Sealed)); err != nil {
			t.Errorf("a push with an expired contact: %v", err)
		}
		_, err = mallory.gossip(f).Join(context.Background(), &gossippb.JoinRequest{Contact: wire.Envelope(expired.Sealed)})
		invalid(t, err, "read join: read member record of "+mallory.ID().Short()+": the record expired 1h ago")
		_, err = mallory.gossip(f).Join(context.Background(), &gossippb.JoinRequest{Contact: theirs})
		invalid(t, err, "read join: the contact is not the caller's")
		check()
		stopAll([]*testNode{f, n1})
	})
}

// bent is the attacker's contact after a change that the gate at home would not let through, with a seal that fits.
func (a *attacker) bent(change func(*gossippb.Contact)) *gossippb.Envelope {
	a.nw.t.Helper()
	var pb gossippb.Contact
	if err := proto.Unmarshal(a.contact().Sealed.Payload, &pb); err != nil {
		a.nw.t.Fatal(err)
	}
	change(&pb)
	payload, err := proto.Marshal(&pb)
	if err != nil {
		a.nw.t.Fatal(err)
	}
	envelope, err := a.identity.Seal(pki.DomainContact, a.genesis.Network(), payload)
	if err != nil {
		a.nw.t.Fatal(err)
	}
	return wire.Envelope(envelope)
}

// The attack: a member replays old contacts and beats of a peer, to bring back its old addresses while it lives, and the peer
// itself when it is long gone.
func TestReplayedContactsBringNobodyBack(t *testing.T) {
	testenv.Long(t)
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1, n2 := nw.joinServer(1, f), nw.joinServer(2, f)
		nodes := []*testNode{f, n1, n2}
		nw.waitForAlivePeers(10*time.Second, nodes, 2)
		mallory := nw.admittedAttacker("10.0.9.1", f, pki.Server)
		old := wire.Envelope(n2.self.Contact().Sealed)
		id := n2.ID()
		n2.stop()
		n2.start() // a new contact
		nw.waitForAlivePeers(10*time.Second, nodes, 2)
		sequence := f.peer(id).Sequence
		if err := mallory.push(f, nil, old); err != nil {
			t.Error(err)
		}
		if p := f.peer(id); p.Sequence != sequence || p.State != view.Alive {
			t.Errorf("sequence %d, %s", p.Sequence, p.State)
		}
		last, beat := wire.Envelope(n2.self.Contact().Sealed), mallory.lastBeat(f, n2)
		n2.kill()
		nw.waitFor(time.Minute, "n2 is dead", func() bool { return f.peer(id) != nil && f.peer(id).State == view.Dead })
		if err := mallory.push(f, beat, last); err != nil {
			t.Error(err)
		}
		if p := f.peer(id); p.State != view.Dead {
			t.Errorf("a replayed beat made it %s", p.State)
		}
		nw.advance(view.Forget + time.Minute)
		if p := f.peer(id); p != nil {
			t.Fatalf("it is still listed: %s", p.State)
		}
		for contact, beat := range map[*gossippb.Envelope][]byte{old: nil, last: beat} {
			if err := mallory.push(f, beat, contact); err != nil {
				t.Error(err)
			}
			nw.settle()
			if f.alivePeers() != 1 || f.peer(id) != nil {
				t.Errorf("a replay brought it back: %d alive", f.alivePeers())
			}
		}
		stopAll([]*testNode{f, n1})
	})
}

// lastBeat asks the victim, as an exchange does, for the newest beat of a peer, and turns it into one for a push.
func (a *attacker) lastBeat(victim, of *testNode) []byte {
	a.nw.t.Helper()
	c := of.self.Contact()
	asked := wire.Encode(gossip.ExchangeRequest{Salt: 1, Digest: []view.Version{{Hash: view.SaltedHash(1, of.ID()), Contact: uint32(c.Sequence)}}})
	resp, err := a.gossip(victim).Exchange(context.Background(), asked.(*gossippb.ExchangeRequest))
	if err != nil {
		a.nw.t.Fatal(err)
	}
	for b := resp.GetBeats(); len(b) >= 24; b = b[24:] {
		if binary.BigEndian.Uint16(b) == 0 {
			return b[:24]
		}
	}
	a.nw.t.Fatalf("no beat of %s", of.name)
	return nil
}

// The attack: a member makes up beats, to keep a peer alive that has stopped, or to run ahead of one that lives. Only the peer
// itself knows the next rung of its ladder; the liar is named to the operator.
func TestMemberMakesUpBeats(t *testing.T) {
	runNetwork(t, 5*time.Millisecond, func(nw *testNetwork) {
		f := nw.startFounder()
		n1 := nw.joinServer(1, f)
		nw.waitForAlivePeers(10*time.Second, []*testNode{f, n1}, 1)
		mallory := nw.admittedAttacker("10.0.9.1", f, pki.Server)
		beat := mallory.lastBeat(f, n1)
		id := n1.ID()
		before := f.peer(id).BeatSequence
		sequence := binary.BigEndian.Uint16(beat[4:])
		contact := wire.Envelope(n1.self.Contact().Sealed)
		for _, ahead := range []uint16{1, 100, view.LadderLength - sequence} {
			binary.BigEndian.PutUint16(beat[4:], sequence+ahead)
			if err := mallory.push(f, beat, contact); err != nil {
				t.Error(err)
			}
		}
		if after := f.peer(id).BeatSequence; after > before+1 { // its own next may have come
			t.Errorf("it went from %d to %d", before, after)
		}
		if got := f.eventDetails(gossip.KindMisbehaved); len(got) != 1 || got[0] != "sent a heartbeat for n1 that failed hash chain verification" {
			t.Errorf("the operator is told %q", got)
		}
		stopAll([]*testNode{f, n1})
	})
}
