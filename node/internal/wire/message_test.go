package wire

import (
	"encoding/binary"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// heartbeat returns a heartbeat for the entry at index. recordSequence is the low 16 bits of the member record's sequence, which
// is 2 for the records of testNetwork.
func heartbeat(index int, recordSequence uint16) gossip.IndexedHeartbeat {
	return gossip.IndexedHeartbeat{Index: index, RecordSequence: recordSequence, Heartbeat: view.Heartbeat{Sequence: 17, Age: 250 * time.Millisecond, Link: view.Link{1, 2, 3}}}
}

// requests returns valid requests of every kind, with most fields set. Tests select the first four by index: the join (0),
// the exchange (1), the push (2) and the pull of nominations (3).
func (nw *testNetwork) requests() []gossip.Message {
	oak := nw.signedServerRecord()
	return []gossip.Message{
		gossip.JoinRequest{MemberRecord: oak, Heartbeat: heartbeat(0, 2).Heartbeat, Active: true, Urgent: true, Sample: true, Parted: true},
		gossip.ExchangeRequest{
			Salt: 1<<64 - 1, Digest: []view.Version{{Hash: 1, RecordSequence: 1<<31 - 1, Heartbeat: 3}, {Hash: 1<<32 - 1, RecordSequence: 1<<32 - 1, Heartbeat: 4096}},
			Heartbeats: []gossip.IndexedHeartbeat{heartbeat(1, 9), heartbeat(0, 8)}, AliveHash: 5, Hashes: gossip.Hashes{6, 9, 15, 11, 17}, Hints: hints(1),
			Summary: nw.summary(200), SummaryHeld: 7, Full: true, Active: true, Returning: true, Gives: true, DataHash: 12, Refill: gossip.MaxMemberRecords,
		},
		gossip.PushRequest{
			MemberRecords: []*view.MemberRecord{oak, nw.sign(nw.client, nw.clientRecord)}, Heartbeats: []gossip.IndexedHeartbeat{heartbeat(1, 2)},
			LeaveNotices: leaveNotices(2), FullLeaves: gossip.MaxFullLeaves,
			Reached: true, Parted: true, Hashes: gossip.Hashes{gossip.Revocations: 1, gossip.Grants: 2},
			Absences: []records.AbsenceReport{{ID: oak.ID, Absence: records.Absence{Silent: true, Since: 7}}},
			Records: gossip.Records{
				Revocations: nw.revocations(), CertRevocations: []*view.MemberRecord{oak}, Broadcasts: nw.broadcasts(), Grants: nw.grants(),
			},
		},
		gossip.PullRequest{Kind: gossip.Nominations, Versions: []records.NominationVersion{{Token: pki.TokenID{1}, Version: 2}, {Token: pki.TokenID{3}, Version: 1<<64 - 1}}},
		gossip.ReachRequest{Address: "10.0.0.1:7401"},
		gossip.ProbeRequest{RecordSequence: 1<<16 - 1, Heartbeat: heartbeat(0, 3)},
		gossip.HintRequest{Hints: hints(2)},
		gossip.SignatureRequest{},
		gossip.PullRequest{Kind: gossip.Revocations, Held: []uint64{1, 1<<64 - 1}, Offered: gossip.Records{Revocations: nw.revocations()}, Offset: 1, Total: 9, Saved: true},
		gossip.PullRequest{Kind: gossip.Broadcasts, Held: []uint64{1, 1<<64 - 1}, Hashes: gossip.Hashes{gossip.Revocations: 1, gossip.Grants: 2}, Offered: gossip.Records{Broadcasts: nw.broadcasts()}},
		gossip.PullRequest{Kind: gossip.CertRevocations, Held: []uint64{1, 1<<64 - 1}, Offered: gossip.Records{CertRevocations: []*view.MemberRecord{oak}}, Offset: 1, Total: 9},
		gossip.PullRequest{Kind: gossip.Grants, Held: []uint64{1, 1<<64 - 1}, Offered: gossip.Records{Grants: nw.grants()}, Offset: 1, Total: 9, Saved: true},
	}
}

// hints returns n hints that alternate between exited and stalled.
func hints(n int) (list []gossip.Hint) {
	for i := range n {
		list = append(list, gossip.Hint{
			ID: pki.ID{byte(i)}, Incarnation: 1<<64 - 1, Sequence: view.HashChainLength,
			Stalled: i%2 == 1, Exited: i%2 == 0,
		})
	}
	return list
}

// responses returns a valid response for each element of requests, in the same order.
func (nw *testNetwork) responses() []gossip.Message {
	oak := nw.signedServerRecord()
	return []gossip.Message{
		gossip.JoinResponse{MemberRecord: oak, Heartbeat: heartbeat(0, 2).Heartbeat, Observed: "10.0.0.9", Active: true, MemberRecords: []*view.MemberRecord{nw.sign(nw.client, nw.clientRecord)}},
		gossip.ExchangeResponse{LeaveNotices: leaveNotices(9), FullLeaves: time.Second, Heartbeats: []gossip.IndexedHeartbeat{heartbeat(2, 2), heartbeat(1, 77)}, MemberRecords: []*view.MemberRecord{oak}, AliveHash: 1, Hashes: gossip.Hashes{2, 10, 16, 13, 18}, Summary: nw.summary(3), SummaryHeld: 8, Passive: true, Hints: hints(2), Returning: true, Gives: true, DataHash: 14},
		gossip.PushResponse{},
		gossip.PullResponse{Kind: gossip.Nominations, Records: gossip.Records{Nominations: []records.SignedNomination{{Nomination: nw.nomination, Envelope: testutil.Must(nw.nomination.Sign(nw.server))}}}},
		gossip.ReachResponse{Error: "dial 10.0.0.1:7401: refused"},
		gossip.ProbeResponse{Heartbeat: heartbeat(0, 2), MemberRecord: oak},
		gossip.HintResponse{Heartbeats: []gossip.IndexedHeartbeat{heartbeat(2, 2), heartbeat(1, 77)}, MemberRecords: []*view.MemberRecord{oak}, Hints: hints(2), LeaveNotices: leaveNotices(1)},
		gossip.SignatureResponse{Full: nw.full(1024)},
		gossip.PullResponse{Kind: gossip.Revocations, Wanted: []byte{2}, Records: gossip.Records{Revocations: nw.revocations()}},
		gossip.PullResponse{Kind: gossip.Broadcasts, Records: gossip.Records{Broadcasts: nw.broadcasts()}},
		gossip.PullResponse{Kind: gossip.CertRevocations, Wanted: []byte{2}, Records: gossip.Records{CertRevocations: []*view.MemberRecord{oak}}},
		gossip.PullResponse{Kind: gossip.Grants, Wanted: []byte{2}, Records: gossip.Records{Grants: nw.grants(), More: true}},
	}
}

// Every kind of request and response passes through Encode, protobuf and the gate unchanged.
func TestMessagesRoundTrip(t *testing.T) {
	nw := newNetwork()
	requests := nw.requests()
	for i, request := range requests {
		got, err := nw.gate.Request(now, roundTrip(t, Encode(request)))
		if err != nil || !reflect.DeepEqual(got, request) {
			t.Errorf("%T: %v\ngot  %+v\nwant %+v", request, err, got, request)
		}
		response := nw.responses()[i]
		got, err = nw.gate.Response(now, roundTrip(t, Encode(response)), request)
		if err != nil || !reflect.DeepEqual(got, response) {
			t.Errorf("%T: %v\ngot  %+v\nwant %+v", response, err, got, response)
		}
	}
}

// The sample messages that the other tests encode, measure and parse include every kind of record. The gate also refuses
// the response for one kind if the pull asked for another.
func TestSamplesCoverEveryRecordKind(t *testing.T) {
	nw := newNetwork()
	requests, responses := nw.requests(), nw.responses()
	for kind := range gossip.NumRecordKinds {
		// Index 1 is the exchange.
		if requests[1].(gossip.ExchangeRequest).Hashes[kind] == 0 || responses[1].(gossip.ExchangeResponse).Hashes[kind] == 0 {
			t.Errorf("kind %d has no hash in the exchange", kind)
		}
		for i, req := range requests {
			pull, ok := req.(gossip.PullRequest)
			if !ok || pull.Kind != kind {
				continue
			}
			otherKind := gossip.PullRequest{Kind: (kind + 1) % gossip.NumRecordKinds}
			if _, err := nw.gate.Response(now, Encode(responses[i]), otherKind); err == nil {
				t.Errorf("kind %d is accepted as the response to a pull of another kind", kind)
			}
		}
		if !slices.ContainsFunc(responses, func(m gossip.Message) bool {
			pull, ok := m.(gossip.PullResponse)
			return ok && pull.Kind == kind && !pull.IsZero()
		}) {
			t.Errorf("kind %d has no pull", kind)
		}
	}
}

// Requests without mandatory fields may be empty. A join needs a member record, but no heartbeat.
func TestEmptyMessages(t *testing.T) {
	nw := newNetwork()
	for _, m := range []proto.Message{&gossippb.ExchangeRequest{}, &gossippb.PushRequest{}, &gossippb.NominationsRequest{}} {
		if _, err := nw.gate.Request(now, m); err != nil {
			t.Errorf("empty %T: got error %v, want none", m, err)
		}
	}
	noHeartbeat := nw.requests()[0].(gossip.JoinRequest)
	noHeartbeat.Heartbeat = view.Heartbeat{}
	got, err := nw.gate.Request(now, Encode(noHeartbeat))
	if err != nil || !reflect.DeepEqual(got, noHeartbeat) {
		t.Errorf("join without a heartbeat: got %+v, %v; want %+v", got, err, noHeartbeat)
	}
	var nilJoin *gossippb.JoinRequest
	got, err = nw.gate.Request(now, nilJoin)
	expectError(t, err, "read join: read member record: missing envelope")
	if got != nil {
		t.Errorf("got %+v along with the error, want the zero value", got)
	}
}

// The receiver takes a request's Observed address from the connection, so the sender's value must not be encoded.
func TestObservedAddressIsNotEncodedInRequests(t *testing.T) {
	nw := newNetwork()
	reach := Encode(gossip.ReachRequest{Address: "10.0.0.1:1", Observed: "10.0.0.1"})
	if got := testutil.Must(nw.gate.Request(now, reach)).(gossip.ReachRequest); got.Observed != "" {
		t.Errorf("reach request: got Observed %q, want it empty", got.Observed)
	}
	if got := testutil.Must(nw.gate.Response(now, Encode(gossip.ReachResponse{}), gossip.ReachRequest{})); got != (gossip.ReachResponse{}) {
		t.Errorf("empty reach response: got %+v, want the zero value", got)
	}
	m := nw.requests()[0].(gossip.JoinRequest)
	m.Observed = "10.0.0.1"
	if got := testutil.Must(nw.gate.Request(now, Encode(m))).(gossip.JoinRequest); got.Observed != "" {
		t.Errorf("join request: got Observed %q, want it empty", got.Observed)
	}
}

// The gate refuses a request of an unknown type, or with any malformed or oversized field, and returns no partial message.
func TestRequestRefusals(t *testing.T) {
	nw := newNetwork()
	oak := Envelope(nw.signedServerRecord().Envelope)
	// heartbeat(i, s) is a heartbeat for index i and a member record with sequence s. oak's record has sequence 2 in its low 16
	// bits. An encoded hint has 43 bytes, and ends with its sequence (2 bytes) and its kind.
	for name, c := range map[string]struct {
		pb   proto.Message
		want string
	}{
		"kind":                      {&gossippb.ClaimRequest{}, "read request: unsupported request type *gossippb.ClaimRequest"},
		"answer":                    {&gossippb.JoinResponse{}, "read request: unsupported request type *gossippb.JoinResponse"},
		"nothing":                   {nil, "read request: unsupported request type <nil>"},
		"join without a record":     {&gossippb.JoinRequest{}, "read join: read member record: missing envelope"},
		"join duplicate heartbeat":  {&gossippb.JoinRequest{Contact: oak, Beat: heartbeatBytes([]gossip.IndexedHeartbeat{heartbeat(0, 2), heartbeat(0, 2)})}, "read join: duplicate heartbeat at index 0"},
		"join heartbeat index":      {&gossippb.JoinRequest{Contact: oak, Beat: heartbeatBytes([]gossip.IndexedHeartbeat{heartbeat(1, 2)})}, "read join: heartbeat index 1 is out of range (1 entries)"},
		"join mismatched heartbeat": {&gossippb.JoinRequest{Contact: oak, Beat: heartbeatBytes([]gossip.IndexedHeartbeat{heartbeat(0, 3)})}, "read join: heartbeat at index 0 does not match its member record"},
		"digest":                    {&gossippb.ExchangeRequest{Digest: make([]byte, 13)}, "read exchange: digest entry is truncated"},
		"digest sequence":           {&gossippb.ExchangeRequest{Digest: binary.AppendVarint(make([]byte, 6), 1<<31)}, "read exchange: sequence delta in digest entry is not a valid 32-bit varint"},
		"long digest":               {&gossippb.ExchangeRequest{Digest: make([]byte, minDigestEntry*(gossip.MaxDigest+1))}, fmt.Sprintf("read exchange: digest has too many entries (maximum %d)", gossip.MaxDigest)},
		"exchange heartbeat index":  {&gossippb.ExchangeRequest{Digest: make([]byte, 2*minDigestEntry), Beats: heartbeatBytes([]gossip.IndexedHeartbeat{heartbeat(2, 0)})}, "read exchange: heartbeat index 2 is out of range (2 entries)"},
		"push too many records":     {&gossippb.PushRequest{Contacts: make([]*gossippb.Envelope, 65)}, "read push: too many member records: 65 (maximum 64)"},
		"push absences":             {&gossippb.PushRequest{Absences: make([]*gossippb.Absence, 257)}, "read push: too many absences: 257 (maximum 256)"},
		"push absence ID":           {&gossippb.PushRequest{Absences: []*gossippb.Absence{{Node: []byte{1}, SinceMs: 1}}}, "read push: absence: invalid node ID or timestamp"},
		"push absence time":         {&gossippb.PushRequest{Absences: []*gossippb.Absence{{Node: make([]byte, len(pki.ID{}))}}}, "read push: absence: invalid node ID or timestamp"},
		"push missing record":       {&gossippb.PushRequest{Contacts: make([]*gossippb.Envelope, 1)}, "read push: read member record: missing envelope"},
		"push heartbeat index":      {&gossippb.PushRequest{Beats: heartbeatBytes([]gossip.IndexedHeartbeat{heartbeat(0, 0)})}, "read push: heartbeat index 0 is out of range (0 entries)"},
		"push mismatched heartbeat": {&gossippb.PushRequest{Contacts: []*gossippb.Envelope{oak}, Beats: heartbeatBytes([]gossip.IndexedHeartbeat{heartbeat(0, 1)})}, "read push: heartbeat at index 0 does not match its member record"},
		"versions":                  {&gossippb.NominationsRequest{Versions: make([]*gossippb.NominationVersion, records.MaxNominations+1)}, "read nominations: too many nomination versions: 2049 (maximum 2048)"},
		"token ID":                  {&gossippb.NominationsRequest{Versions: []*gossippb.NominationVersion{{TokenId: make([]byte, 9)}}}, "read nominations: token ID is 9 bytes long, expected 8"},
		"reach":                     {&gossippb.ReachRequest{}, `read reach: address "": missing port`},
		"reach address":             {&gossippb.ReachRequest{Address: "10.0.0.1:0"}, `read reach: address "10.0.0.1:0": port "0" must be a number from 1 to 65535 without leading zeros`},
		"probe":                     {&gossippb.ProbeRequest{Contact: 1 << 16}, "read probe: member record sequence 65536 does not fit in 16 bits"},
		"probe duplicate heartbeat": {&gossippb.ProbeRequest{Beat: heartbeatBytes([]gossip.IndexedHeartbeat{heartbeat(0, 1), heartbeat(0, 1)})}, "read probe: duplicate heartbeat at index 0"},
		"probe heartbeat index":     {&gossippb.ProbeRequest{Beat: heartbeatBytes([]gossip.IndexedHeartbeat{heartbeat(1, 1)})}, "read probe: heartbeat index 1 is out of range (1 entries)"},
		"hint size":                 {&gossippb.HintRequest{Hints: make([]byte, 44)}, "read hint: hints: length 44 is not a multiple of 43 bytes"},
		"hint kind":                 {&gossippb.HintRequest{Hints: make([]byte, 43)}, "read hint: unknown hint type 0, expected 1 or 2"},
		"hint sequence":             {&gossippb.HintRequest{Hints: append(append(make([]byte, 40), 0x10, 1), 1)}, "read hint: hint sequence 4097 is out of range (0 to 4096)"},
		"hints":                     {&gossippb.HintRequest{Hints: make([]byte, 43*65)}, "read hint: 65 hints exceed the limit of 64"},
		"exchange hints":            {&gossippb.ExchangeRequest{Hints: make([]byte, 42)}, "read exchange: hints: length 42 is not a multiple of 43 bytes"},
		"no version":                {&gossippb.NominationsRequest{Versions: make([]*gossippb.NominationVersion, 1)}, "read nominations: token ID is 0 bytes long, expected 8"},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := nw.gate.Request(now, c.pb)
			expectError(t, err, c.want)
			if got != nil {
				t.Errorf("got %+v along with the error, want the zero value", got)
			}
		})
	}
}

// The gate refuses a response that does not match the request, or that has any malformed or oversized field, and returns no
// partial message.
func TestResponseRefusals(t *testing.T) {
	nw := newNetwork()
	oak := Envelope(nw.signedServerRecord().Envelope)
	requests := nw.requests()
	join, exchange, push, nominations := requests[0], requests[1], requests[2], requests[3]
	badSignature := Envelope(testutil.Must(nw.nomination.Sign(nw.server)))
	badSignature.Seal[0]++
	// heartbeat(i, s) is a heartbeat for index i and a member record with sequence s. oak's record has sequence 2 in its low 16
	// bits. The digest of the exchange has two entries, so index 2 is the response's first member record. An encoded
	// heartbeat has 24 bytes, and a hint has 43.
	for name, c := range map[string]struct {
		pb   proto.Message
		sent gossip.Message
		want string
	}{
		"other answer":                {&gossippb.JoinResponse{}, exchange, "read response: *gossippb.JoinResponse is not a valid response to gossip.ExchangeRequest"},
		"exchange for push":           {&gossippb.ExchangeResponse{}, push, "read response: *gossippb.ExchangeResponse is not a valid response to gossip.PushRequest"},
		"push for nothing":            {&gossippb.PushResponse{}, nil, "read response: *gossippb.PushResponse is not a valid response to <nil>"},
		"nominations":                 {&gossippb.NominationsResponse{}, join, "read response: *gossippb.NominationsResponse is not a valid response to gossip.JoinRequest"},
		"a request":                   {&gossippb.JoinRequest{}, join, "read response: *gossippb.JoinRequest is not a valid response to gossip.JoinRequest"},
		"join without a record":       {&gossippb.JoinResponse{}, join, "read join response: read member record: missing envelope"},
		"join heartbeat":              {&gossippb.JoinResponse{Contact: oak, Beat: make([]byte, 23)}, join, "read join response: heartbeats: length 23 is not a multiple of 24 bytes"},
		"introduced":                  {&gossippb.JoinResponse{Contact: oak, Contacts: make([]*gossippb.Envelope, 9)}, join, "read join response: too many member records: 9 (maximum 8)"},
		"observed":                    {&gossippb.JoinResponse{Contact: oak, ObservedAddress: "host.example.org"}, join, `read join response: observed address "host.example.org" is not a canonical IP address`},
		"observed port":               {&gossippb.JoinResponse{Contact: oak, ObservedAddress: "10.0.0.1:80"}, join, `read join response: observed address "10.0.0.1:80" is not a canonical IP address`},
		"observed zone":               {&gossippb.JoinResponse{Contact: oak, ObservedAddress: "fe80::1%eth0"}, join, `read join response: observed address "fe80::1%eth0" is not a canonical IP address`},
		"observed mapped":             {&gossippb.JoinResponse{Contact: oak, ObservedAddress: "::ffff:10.0.0.1"}, join, `read join response: observed address "::ffff:10.0.0.1" is not a canonical IP address`},
		"observed long":               {&gossippb.JoinResponse{Contact: oak, ObservedAddress: strings.Repeat("1", 9999)}, join, `read join response: observed address "` + strings.Repeat("1", 64) + `" is not a canonical IP address`},
		"heartbeat index":             {&gossippb.ExchangeResponse{Beats: heartbeatBytes([]gossip.IndexedHeartbeat{heartbeat(2, 2)})}, exchange, "read exchange response: heartbeat index 2 is out of range (2 entries)"},
		"heartbeat index of record":   {&gossippb.ExchangeResponse{Contacts: []*gossippb.Envelope{oak}, Beats: heartbeatBytes([]gossip.IndexedHeartbeat{heartbeat(3, 2)})}, exchange, "read exchange response: heartbeat index 3 is out of range (3 entries)"},
		"mismatched heartbeat":        {&gossippb.ExchangeResponse{Contacts: []*gossippb.Envelope{oak}, Beats: heartbeatBytes([]gossip.IndexedHeartbeat{heartbeat(2, 3)})}, exchange, "read exchange response: heartbeat at index 2 does not match its member record"},
		"too many records":            {&gossippb.ExchangeResponse{Contacts: make([]*gossippb.Envelope, 65)}, exchange, "read exchange response: too many member records: 65 (maximum 64)"},
		"too many heartbeats":         {&gossippb.ExchangeResponse{Beats: make([]byte, 65*24)}, exchange, "read exchange response: 65 heartbeats exceed the limit of 64"},
		"batch":                       {&gossippb.NominationsResponse{Nominations: make([]*gossippb.Envelope, 65)}, nominations, "read nominations response: too many nominations: 65 (maximum 64)"},
		"reach for push":              {&gossippb.ReachResponse{}, push, "read response: *gossippb.ReachResponse is not a valid response to gossip.PushRequest"},
		"reach reason":                {&gossippb.ReachResponse{Error: "a\x1b[2J"}, gossip.ReachRequest{}, `read reachability response: reason "a\x1b[2J" contains non-printable characters`},
		"long reason":                 {&gossippb.ReachResponse{Error: strings.Repeat("x", 513)}, gossip.ReachRequest{}, "read reachability response: reason is 513 bytes long, expected 1 to 512"},
		"probe heartbeat":             {&gossippb.ProbeResponse{Contact: oak, Beat: heartbeatBytes([]gossip.IndexedHeartbeat{heartbeat(0, 3)})}, gossip.ProbeRequest{}, "read probe response: heartbeat at index 0 does not match its member record"},
		"probe record":                {&gossippb.ProbeResponse{Contact: &gossippb.Envelope{}}, gossip.ProbeRequest{}, "read probe response: read member record: envelope: public key is 0 bytes long, expected 32"},
		"hint heartbeat index":        {&gossippb.HintResponse{Beats: heartbeatBytes([]gossip.IndexedHeartbeat{heartbeat(1, 2)})}, gossip.HintRequest{Hints: hints(1)}, "read hint response: heartbeat index 1 is out of range (1 entries)"},
		"hint's hints":                {&gossippb.HintResponse{Hints: make([]byte, 44)}, gossip.HintRequest{}, "read hint response: hints: length 44 is not a multiple of 43 bytes"},
		"exchange's hints":            {&gossippb.ExchangeResponse{Hints: make([]byte, 43*65)}, exchange, "read exchange response: 65 hints exceed the limit of 64"},
		"hint's records":              {&gossippb.HintResponse{Contacts: make([]*gossippb.Envelope, 65)}, gossip.HintRequest{}, "read hint response: too many member records: 65 (maximum 64)"},
		"no nomination":               {&gossippb.NominationsResponse{Nominations: make([]*gossippb.Envelope, 1)}, nominations, "read nominations response: missing envelope"},
		"member record as nomination": {&gossippb.NominationsResponse{Nominations: []*gossippb.Envelope{oak}}, nominations, "read nominations response: parse nomination: invalid signature"},
		"nomination's signature":      {&gossippb.NominationsResponse{Nominations: []*gossippb.Envelope{badSignature}}, nominations, "read nominations response: parse nomination: invalid signature"},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := nw.gate.Response(now, c.pb, c.sent)
			expectError(t, err, c.want)
			if got != nil {
				t.Errorf("got %+v along with the error, want the zero value", got)
			}
		})
	}
}

// parseHeartbeats rejects a wrong length or count, an index that is repeated or not below the limit (here 3), and a
// sequence that is out of range.
func TestHeartbeatRefusals(t *testing.T) {
	encode := func(index, recordSequence, sequence, age uint16) []byte {
		b := make([]byte, heartbeatSize)
		for i, v := range []uint16{index, recordSequence, sequence, age} {
			binary.BigEndian.PutUint16(b[2*i:], v)
		}
		return b
	}
	for name, c := range map[string]struct {
		b    []byte
		want string
	}{
		"cut":           {encode(0, 0, 1, 0)[:23], "heartbeats: length 23 is not a multiple of 24 bytes"},
		"too many":      {make([]byte, 65*heartbeatSize), "65 heartbeats exceed the limit of 64"},
		"index":         {encode(3, 0, 1, 0), "heartbeat index 3 is out of range (3 entries)"},
		"maximum index": {encode(65535, 0, 1, 0), "heartbeat index 65535 is out of range (3 entries)"},
		"twice":         {slices.Concat(encode(1, 0, 1, 0), encode(0, 0, 1, 0), encode(1, 0, 2, 0)), "duplicate heartbeat at index 1"},
		"zero":          {encode(0, 0, 0, 0), "heartbeat sequence 0 is out of range (1 to 4096)"},
		"too high":      {encode(0, 0, 4097, 0), "heartbeat sequence 4097 is out of range (1 to 4096)"},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := parseHeartbeats(c.b, 3)
			expectError(t, err, c.want)
			if got != nil {
				t.Errorf("got %v along with the error, want the zero value", got)
			}
		})
	}

	// The largest valid values are accepted. An age is in units of 10 ms.
	got, err := parseHeartbeats(slices.Concat(encode(2, 65535, 4096, 65535), encode(0, 1, 1, 1)), 3)
	if err != nil || got[0].Sequence != 4096 || got[0].Age != 655350*time.Millisecond || got[0].RecordSequence != 65535 || got[1].Age != 10*time.Millisecond {
		t.Errorf("parseHeartbeats = %+v, %v; want the maximum values in the first heartbeat and age 10ms in the second", got, err)
	}
}

// A heartbeat's age is rounded up to units of 10 ms, and limited to the range of 16 bits.
func TestAgesRoundUpAndSaturate(t *testing.T) {
	for age, want := range map[time.Duration]uint16{
		-time.Hour: 0, 0: 0, 1: 1, 10 * time.Millisecond: 1, 10*time.Millisecond + 1: 2, time.Second: 100,
		655350 * time.Millisecond: 65535, 655350*time.Millisecond + 1: 65535, time.Hour: 65535, math.MaxInt64: 65535,
	} {
		if got := ageUnits(age); got != want {
			t.Errorf("ageUnits(%s) = %d, want %d", age, got, want)
		}
	}
}

// Every message stays below MaxMessage when its fields are at their limits.
func TestLargestMessagesFit(t *testing.T) {
	nw := newNetwork()
	var memberRecords []*view.MemberRecord
	for i := range gossip.MaxIntroduced + 1 {
		memberRecords = append(memberRecords, nw.largestRecord(byte(20*i+10)))
	}
	fitting := memberRecords[:gossip.MaxMemberRecordBytes/memberRecords[0].Size()] // as many as one message may carry; all have the same size
	var heartbeats []gossip.IndexedHeartbeat
	for i := range gossip.MaxHeartbeats {
		heartbeats = append(heartbeats, gossip.IndexedHeartbeat{Index: i, Heartbeat: view.Heartbeat{Sequence: view.HashChainLength, Age: time.Hour}})
	}
	versions := make([]records.NominationVersion, records.MaxNominations)
	for i := range versions {
		versions[i].Version = 1<<64 - 1
	}
	n := nw.nomination
	n.Label = strings.Repeat("l", pki.MaxLabel)
	n.Uses = pki.MaxUses
	n.Used = pki.MaxUses
	n.For = nw.joiner.ID()
	n.Version = 1<<64 - 1
	n.Users = make([]pki.TokenUse, pki.MaxUsers)
	nominations := slices.Repeat([]records.SignedNomination{{Envelope: testutil.Must(n.Sign(nw.server))}}, records.MaxNominationBatch)
	notices := leaveNotices(gossip.MaxLeaveNotices)
	claim, _ := nw.validClaim()
	longestAddress := strings.Repeat("a", 63) + "." + strings.Repeat("b", 63) + "." + strings.Repeat("c", 63) + "." + strings.Repeat("d", 61) + ":65535"
	token := nw.token
	token.Addresses = slices.Repeat([]string{longestAddress}, pki.MaxTokenAddresses)
	observed := "2001:db8:1111:2222:3333:4444:5555:6666"
	for name, pb := range map[string]proto.Message{
		"join":                 Encode(gossip.JoinRequest{MemberRecord: memberRecords[0], Heartbeat: heartbeats[0].Heartbeat, Active: true, Urgent: true}),
		"join response":        Encode(gossip.JoinResponse{MemberRecord: memberRecords[0], Heartbeat: heartbeats[0].Heartbeat, Observed: observed, Active: true, MemberRecords: memberRecords[1:]}),
		"exchange":             Encode(gossip.ExchangeRequest{Salt: 1, Digest: farApart(gossip.MaxDigest), Heartbeats: heartbeats, AliveHash: 1, Hashes: gossip.Hashes{gossip.Nominations: 1}, Hints: hints(gossip.MaxHints)}),
		"hint":                 Encode(gossip.HintRequest{Hints: hints(gossip.MaxHints)}),
		"hint response":        Encode(gossip.HintResponse{Heartbeats: heartbeats, MemberRecords: fitting, LeaveNotices: notices, Hints: hints(gossip.MaxHints)}),
		"probe response":       Encode(gossip.ProbeResponse{Heartbeat: heartbeats[0], MemberRecord: memberRecords[0]}),
		"exchange response":    Encode(gossip.ExchangeResponse{Heartbeats: heartbeats, MemberRecords: fitting, LeaveNotices: notices, AliveHash: 1, Hashes: gossip.Hashes{gossip.Nominations: 1}, Hints: hints(gossip.MaxHints)}),
		"push":                 Encode(gossip.PushRequest{MemberRecords: fitting, Heartbeats: heartbeats, LeaveNotices: notices}),
		"nominations":          Encode(gossip.PullRequest{Kind: gossip.Nominations, Versions: versions}),
		"nominations response": Encode(gossip.PullResponse{Kind: gossip.Nominations, Records: gossip.Records{Nominations: nominations}}),
		"claim":                EncodeClaim(claim, memberRecords[0]),
		"register claim":       EncodeRegisterClaim(claim, memberRecords[0], token),
		"admitted":             &gossippb.RegisterAdmitted{Chain: memberRecords[0].Chain.Bytes(), ObservedAddress: observed, Contacts: envelopes(memberRecords[1:])},
		"welcome":              &gossippb.RegisterWelcome{Protocol: 1, Genesis: nw.genesis.Bytes(), Contact: Envelope(memberRecords[0].Envelope), Nonce: make([]byte, 32), TimeMs: 1 << 62},
	} {
		size := proto.Size(pb)
		t.Logf("%s: %d bytes", name, size)
		if size >= MaxMessage {
			t.Errorf("%s: got %d bytes, want fewer than %d", name, size, MaxMessage)
		}
	}
}

// Encode takes messages by value, so a pointer to one is an unknown type. The panic names that type.
func TestEncodePanicsOnUnknownType(t *testing.T) {
	defer func() {
		if got := recover(); got != "wire: cannot encode message type *gossip.PushResponse" {
			t.Errorf("got panic %v, want one that names the unknown type", got)
		}
	}()
	Encode(&gossip.PushResponse{})
}

// A record that is valid except for its expiry is dropped from a list, with its heartbeat, and the rest of the message is
// accepted. The sender's own record must be valid.
func TestRecordsWithBadExpiryAreDropped(t *testing.T) {
	nw := newNetwork()
	oak := nw.signedServerRecord()
	// Each expiry is one second beyond a limit: MaxMemberRecordLife or pki.Tolerance.
	for what, notAfter := range map[string]int64{"lives too long": now.Unix() + 90*86400 + 1, "expired": now.Unix() - 301} {
		unsigned := nw.clientRecord
		unsigned.NotAfter = notAfter
		badExpiry := nw.sign(nw.client, unsigned)

		// In a push, records 0 and 2 are dropped. The heartbeats of records 1 and 3 get the indexes 0 and 1.
		push := gossip.PushRequest{MemberRecords: []*view.MemberRecord{badExpiry, oak, badExpiry, oak}, Heartbeats: []gossip.IndexedHeartbeat{heartbeat(2, lowSequence(badExpiry)), heartbeat(3, 2), heartbeat(1, 2), heartbeat(0, lowSequence(badExpiry))}}
		got, err := nw.gate.Request(now, roundTrip(t, Encode(push)))
		want := gossip.PushRequest{MemberRecords: []*view.MemberRecord{oak, oak}, Heartbeats: []gossip.IndexedHeartbeat{heartbeat(1, 2), heartbeat(0, 2)}}
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s, pushed: %v\ngot  %+v\nwant %+v", what, err, got, want)
		}

		// In an exchange response, indexes 0 and 1 refer to the digest and stay. Index 2 is dropped, and 3 becomes 2.
		request := gossip.ExchangeRequest{Digest: make([]view.Version, 2)}
		response := gossip.ExchangeResponse{MemberRecords: []*view.MemberRecord{badExpiry, oak}, Heartbeats: []gossip.IndexedHeartbeat{heartbeat(1, 9), heartbeat(2, lowSequence(badExpiry)), heartbeat(3, 2)}}
		got, err = nw.gate.Response(now, roundTrip(t, Encode(response)), request)
		if want := (gossip.ExchangeResponse{MemberRecords: []*view.MemberRecord{oak}, Heartbeats: []gossip.IndexedHeartbeat{heartbeat(1, 9), heartbeat(2, 2)}}); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s, in an answer: %v\ngot  %+v\nwant %+v", what, err, got, want)
		}

		// In a join response, an introduced member's record is dropped. A join with such a record as its own is refused.
		joined := gossip.JoinResponse{MemberRecord: oak, MemberRecords: []*view.MemberRecord{badExpiry, oak}}
		got, err = nw.gate.Response(now, roundTrip(t, Encode(joined)), gossip.JoinRequest{})
		if want := (gossip.JoinResponse{MemberRecord: oak, MemberRecords: []*view.MemberRecord{oak}}); err != nil || !reflect.DeepEqual(got, want) {
			t.Errorf("%s, introduced: %v\ngot  %+v\nwant %+v", what, err, got, want)
		}
		if got, err := nw.gate.Request(now, roundTrip(t, Encode(gossip.JoinRequest{MemberRecord: badExpiry}))); err == nil {
			t.Errorf("%s: a join with that record was accepted: %+v", what, got)
		}
		// If the record has another defect too, the whole message is refused.
		forged := roundTrip(t, Encode(push)).(*gossippb.PushRequest)
		forged.Contacts[0].Seal[0]++
		if got, err := nw.gate.Request(now, forged); err == nil {
			t.Errorf("%s: a push with an invalid signature was accepted: %+v", what, got)
		}
	}
}

// farApart returns the digest of n versions with the longest encoding: consecutive sequences differ as much as possible.
func farApart(n int) []view.Version {
	digest := make([]view.Version, n)
	for i := range digest {
		digest[i].RecordSequence = uint32(i%2) << 31
	}
	return digest
}
