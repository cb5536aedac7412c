package wire

import (
	"reflect"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// The gate accepts only member records that SignMemberRecord would sign with the same fields. The fuzzed payload is correctly
// signed, as a malicious member's could be.
func FuzzMemberRecord(f *testing.F) {
	nw := newNetwork()
	f.Add(nw.signedServerRecord().Envelope.Payload, false)
	f.Add(nw.sign(nw.joiner, nw.joinerRecord).Envelope.Payload, true)
	f.Add(nw.largestRecord(100).Envelope.Payload, false)
	f.Fuzz(func(t *testing.T, payload []byte, asJoiner bool) {
		if len(payload) > pki.MaxPayload {
			t.Skip()
		}
		gate := NewGate(nw.genesis) // a new gate, so that one input's cached state cannot affect the next
		read, owner := gate.MemberRecord, nw.server
		if asJoiner {
			read, owner = gate.JoinerMemberRecord, nw.joiner
		}
		c, err := read(now, nw.signPayload(owner, payload))
		if err != nil {
			if c != nil {
				t.Fatalf("got %+v with error %v, want nil", c, err)
			}
			return
		}
		again, err := SignMemberRecord(owner, nw.genesis.Network(), *c)
		if err != nil {
			t.Fatalf("the gate accepted a record that SealContact refuses: %v", err)
		}
		// Compare only the fields, because one record can have several encodings. Copying turns empty slices into nil.
		again.Envelope = c.Envelope
		normalized := *c
		normalized.Addresses, normalized.Seeds = append([]string(nil), c.Addresses...), append([]string(nil), c.Seeds...)
		normalized.Serves = append([]string(nil), c.Serves...)
		if !reflect.DeepEqual(again, &normalized) {
			t.Fatalf("\ngot  %+v\nwant %+v", again, c)
		}
	})
}

// fuzzMessage fuzzes the bytes of a whole message. Every accepted message must survive a round trip unchanged.
func fuzzMessage(f *testing.F, empty func() proto.Message, read func(proto.Message) (gossip.Message, error), seeds ...gossip.Message) {
	for _, m := range seeds {
		f.Add(testutil.Must(proto.Marshal(Encode(m))))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		pb := empty()
		if proto.Unmarshal(b, pb) != nil {
			return
		}
		m, err := read(pb)
		if err != nil {
			if m != nil {
				t.Fatalf("got %+v with error %v, want nil", m, err)
			}
			return
		}
		again, err := read(roundTrip(t, Encode(m)))
		if err != nil || !reflect.DeepEqual(again, m) {
			t.Fatalf("%v\ngot  %+v\nwant %+v", err, again, m)
		}
	})
}

// Every exchange response that the gate accepts survives a round trip.
func FuzzDelta(f *testing.F) {
	nw := newNetwork()
	sent := nw.requests()[1] // the exchange
	fuzzMessage(f, func() proto.Message { return &gossippb.ExchangeResponse{} },
		func(pb proto.Message) (gossip.Message, error) { return NewGate(nw.genesis).Response(now, pb, sent) },
		nw.responses()[1])
}

// Every exchange request that the gate accepts survives a round trip.
func FuzzExchangeRequest(f *testing.F) {
	nw := newNetwork()
	fuzzMessage(f, func() proto.Message { return &gossippb.ExchangeRequest{} },
		func(pb proto.Message) (gossip.Message, error) { return NewGate(nw.genesis).Request(now, pb) },
		nw.requests()[1])
}

// Every hint request that the gate accepts survives a round trip.
func FuzzHint(f *testing.F) {
	nw := newNetwork()
	fuzzMessage(f, func() proto.Message { return &gossippb.HintRequest{} },
		func(pb proto.Message) (gossip.Message, error) { return NewGate(nw.genesis).Request(now, pb) },
		gossip.HintRequest{Hints: hints(2)})
}

// Every response to two hints that the gate accepts survives a round trip.
func FuzzRefutation(f *testing.F) {
	nw := newNetwork()
	fuzzMessage(f, func() proto.Message { return &gossippb.HintResponse{} },
		func(pb proto.Message) (gossip.Message, error) {
			return NewGate(nw.genesis).Response(now, pb, gossip.HintRequest{Hints: hints(2)})
		},
		gossip.HintResponse{Heartbeats: []gossip.IndexedHeartbeat{heartbeat(2, 2), heartbeat(1, 77)}, MemberRecords: []*view.MemberRecord{nw.signedServerRecord()}})
}

// Every probe response that the gate accepts survives a round trip.
func FuzzProbed(f *testing.F) {
	nw := newNetwork()
	fuzzMessage(f, func() proto.Message { return &gossippb.ProbeResponse{} },
		func(pb proto.Message) (gossip.Message, error) {
			return NewGate(nw.genesis).Response(now, pb, gossip.ProbeRequest{})
		},
		gossip.ProbeResponse{Heartbeat: heartbeat(0, 2), MemberRecord: nw.signedServerRecord()}, gossip.ProbeResponse{})
}

// Every join request that the gate accepts survives a round trip.
func FuzzJoin(f *testing.F) {
	nw := newNetwork()
	fuzzMessage(f, func() proto.Message { return &gossippb.JoinRequest{} },
		func(pb proto.Message) (gossip.Message, error) { return NewGate(nw.genesis).Request(now, pb) },
		nw.requests()[0])
}

// Every response to a pull of nominations that the gate accepts survives a round trip.
func FuzzNominations(f *testing.F) {
	nw := newNetwork()
	sent := nw.requests()[3] // the pull of nominations
	fuzzMessage(f, func() proto.Message { return &gossippb.NominationsResponse{} },
		func(pb proto.Message) (gossip.Message, error) { return NewGate(nw.genesis).Response(now, pb, sent) },
		nw.responses()[3])
}

// Any list of heartbeats that parses encodes to the same bytes, and has only indexes below the limit.
func FuzzHeartbeats(f *testing.F) {
	f.Add(heartbeatBytes([]gossip.IndexedHeartbeat{heartbeat(1, 9), heartbeat(0, 8)}), 2)
	f.Add([]byte{}, 0)
	f.Fuzz(func(t *testing.T, b []byte, limit int) {
		heartbeats, err := parseHeartbeats(b, limit)
		if err != nil {
			if heartbeats != nil {
				t.Fatalf("got %v with error %v, want nil", heartbeats, err)
			}
			return
		}
		if got := heartbeatBytes(heartbeats); string(got) != string(b) {
			t.Fatalf("got  %x\nwant %x", got, b)
		}
		for _, heartbeat := range heartbeats {
			if heartbeat.Index < 0 || heartbeat.Index >= limit {
				t.Fatalf("got heartbeat index %d, want it in [0, %d)", heartbeat.Index, limit)
			}
		}
	})
}

// Every claim that the gate accepts survives a round trip. A rejected claim yields zero values.
func FuzzClaim(f *testing.F) {
	nw := newNetwork()
	claim, memberRecord := nw.validClaim()
	f.Add(testutil.Must(proto.Marshal(EncodeClaim(claim, memberRecord))))
	f.Fuzz(func(t *testing.T, b []byte) {
		var pb gossippb.ClaimRequest
		if proto.Unmarshal(b, &pb) != nil {
			return
		}
		got, record, err := NewGate(nw.genesis).Claim(now, &pb, nw.server.ID(), nw.token.Nominator)
		if err != nil {
			if record != nil || !reflect.DeepEqual(got, pki.Claim{}) {
				t.Fatalf("got %+v and %+v with error %v, want zero values", got, record, err)
			}
			return
		}
		again, recordAgain, err := NewGate(nw.genesis).Claim(now, roundTrip(t, EncodeClaim(got, record)), nw.server.ID(), nw.token.Nominator)
		if err != nil || !reflect.DeepEqual(again, got) || !reflect.DeepEqual(recordAgain, record) {
			t.Fatalf("%v\ngot  %+v\nwant %+v", err, again, got)
		}
	})
}

// ParseWelcome never panics, and returns the zero value with every error.
func FuzzWelcome(f *testing.F) {
	nw := newNetwork()
	f.Add(testutil.Must(proto.Marshal(nw.welcome())))
	f.Fuzz(func(t *testing.T, b []byte) {
		var pb gossippb.RegisterWelcome
		if proto.Unmarshal(b, &pb) != nil {
			return
		}
		got, err := ParseWelcome(now, &pb, nw.token.Network)
		if err != nil && !reflect.DeepEqual(got, Welcome{}) {
			t.Fatalf("got %+v with error %v, want the zero value", got, err)
		}
	})
}

// The gate accepts only data signatures that are within the size limit of their form, and that SignSummary would sign in
// the same way. The fuzzed payload is correctly signed, as a lying member's could be.
func FuzzSummary(f *testing.F) {
	nw := newNetwork()
	f.Add(nw.summary(200).Envelope.Payload, true)
	f.Add(nw.full(1024).Envelope.Payload, false)
	f.Fuzz(func(t *testing.T, payload []byte, short bool) {
		if len(payload) > pki.MaxPayload {
			t.Skip()
		}
		parse, maxSize := signature.Parse, signature.MaxStatement
		if short {
			parse, maxSize = signature.ParseShort, signature.MaxShortStatement
		}
		s, err := nw.gate.summary(nw.signAsSummary(payload), parse)
		if err != nil {
			if s != nil {
				t.Fatalf("got %+v with error %v, want nil", s, err)
			}
			return
		}
		again, err := SignSummary(nw.server, nw.genesis.Network(), s.Statement)
		if err != nil || !reflect.DeepEqual(again, s) || len(payload) > maxSize {
			t.Fatalf("%v\ngot  %+v\nwant %+v", err, again, s)
		}
	})
}
