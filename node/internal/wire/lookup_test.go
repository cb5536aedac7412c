package wire

import (
	"bytes"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// verify reads an envelope as a member record through the network's gate.
func (nw *testNetwork) verify(e pki.Envelope) (*view.MemberRecord, error) {
	return nw.gate.MemberRecord(now, Envelope(e))
}

// A valid lookup survives a round trip. Even with MaxKnown records or MaxSubjects subjects, it fits into a
// query. EncodeLookup rejects malformed and oversized fields.
func TestLookupRoundTrip(t *testing.T) {
	known := slices.Repeat([]Version{{1 << 63, 1 << 62}}, MaxKnown)
	for _, l := range []Lookup{
		{},
		{Peer: "oak", Signed: true, Known: known},
		{Service: "pkg.Search", Tags: []string{"a=b"}},
		{Admissions: true, Subjects: make([]uint64, MaxSubjects)},
		{Admissions: true, RivalsOf: make([]pki.ID, MaxRivalsOf)},
		{Admissions: true, Sender: testutil.Must(testutil.Identity("oak").Sign(pki.DomainMemberRecord, pki.NetworkID{}, []byte("record")))},
	} {
		payload := testutil.Must(EncodeLookup(l))
		if got, err := ParseLookup(payload); err != nil || !reflect.DeepEqual(got, l) || len(payload) > fanout.MaxQuestion {
			t.Errorf("round trip of %d bytes (maximum MaxQuestion): error %v, got %+v, want %+v", len(payload), err, got, l)
		}
	}
	for _, l := range []Lookup{
		{Peer: strings.Repeat("a", 129)}, // one byte more than maxPeerText
		{Service: "a b"},
		{RivalsOf: make([]pki.ID, MaxRivalsOf+1)},
		{Tags: []string{"b=1", "a=1"}}, // not sorted
		{Known: append(known, Version{})},
		{Subjects: make([]uint64, MaxSubjects+1)},
	} {
		if _, err := EncodeLookup(l); err == nil {
			t.Errorf("accepted %+v", l)
		}
	}
}

// A signed record cannot be forged, left out or passed off as another member's. Searches and g2g evict NAME rely on
// this, because any member that relays a lookup could forge its result.
func TestLookupRecordsAreVerified(t *testing.T) {
	nw := newNetwork()
	oak := Record{MemberRecord: nw.signedServerRecord(), State: view.Dead, Stalled: true, Age: time.Second, Depth: 1}
	// A valid answer is read in both forms: as a signed record, and as an unsigned summary.
	for _, signed := range []bool{true, false} {
		verify := nw.verify
		if !signed {
			verify = nil
		}
		got, err := ParseRecord(oak.ID, "oak", EncodeRecord(oak, signed), verify)
		if err != nil || got.Name != "oak" || !slices.Equal(got.Serves, oak.Serves) || got.State != view.Dead || !got.Stalled || got.Age != time.Second {
			t.Errorf("signed %t: ParseRecord returned error %v and %+v, want %+v", signed, err, got, oak)
		}
	}

	// A caller that asks for a signed record rejects all of these.
	forged := *oak.MemberRecord
	forged.Envelope.Signature = make([]byte, pki.SignatureSize)
	for what, c := range map[string]struct {
		id   pki.ID
		body []byte
	}{
		"another member's": {pki.ID{7}, EncodeRecord(oak, true)},
		"unsigned":         {oak.ID, EncodeRecord(oak, false)},
		"forged":           {oak.ID, EncodeRecord(Record{MemberRecord: &forged, State: view.Alive}, true)},
		"unknown state":    {oak.ID, EncodeRecord(Record{MemberRecord: oak.MemberRecord, State: 9}, true)},
	} {
		if _, err := ParseRecord(c.id, "oak", c.body, nw.verify); err == nil {
			t.Errorf("accepted a record that is %s", what)
		}
	}
}

// Only a member can revoke its certificates, and its record does so even after it has expired.
func TestRevocationsAreVerified(t *testing.T) {
	nw := newNetwork()
	// pushRevocations passes the records to the gate at the given time, and returns how many it accepted.
	pushRevocations := func(at time.Time, list ...*gossippb.Envelope) (int, error) {
		m, err := nw.gate.Request(at, &gossippb.PushRequest{Revocations: list})
		push, _ := m.(gossip.PushRequest)
		return len(push.CertRevocations), err
	}
	good := Envelope(nw.signedServerRecord().Envelope) // has a MinEpoch, and expires in 72 hours
	if n, err := pushRevocations(now.Add(20*24*time.Hour), good); n != 1 || err != nil {
		t.Errorf("expired record: got %d revocations, %v; want 1", n, err)
	}
	// By this earlier clock, the record expires more than MaxMemberRecordLife from now.
	if n, err := pushRevocations(now.Add(-MaxMemberRecordLife), good); n != 0 || err != nil {
		t.Errorf("record from the far future: got %d revocations, %v; want 0 and no error", n, err)
	}
	forged := Envelope(nw.signedServerRecord().Envelope)
	forged.Seal = make([]byte, pki.SignatureSize)
	for what, list := range map[string][]*gossippb.Envelope{
		"forged":          {forged},
		"of a non-member": {Envelope(nw.sign(nw.joiner, nw.joinerRecord).Envelope)},
		"without effect":  {nw.editedServerRecord(func(c *gossippb.Contact) { c.MinEpoch = 0 })},
		"too many":        slices.Repeat([]*gossippb.Envelope{good}, 65),
	} {
		if _, err := pushRevocations(now, list...); err == nil {
			t.Errorf("accepted revocations that are %s", what)
		}
	}
}

// The input is tried as a lookup, which must survive a round trip if it parses, and as an unsigned answer, whose fields
// must be valid if it parses.
func FuzzLookup(f *testing.F) {
	nw := newNetwork()
	f.Add(testutil.Must(EncodeLookup(Lookup{Peer: "oak", Tags: []string{"a=b"}, Known: []Version{{1, 2}}})))
	f.Add(EncodeRecord(Record{MemberRecord: nw.signedServerRecord(), State: view.Alive}, false))
	f.Fuzz(func(t *testing.T, b []byte) {
		if l, err := ParseLookup(b); err == nil {
			if again, err := ParseLookup(testutil.Must(EncodeLookup(l))); err != nil || again.Peer != l.Peer || len(again.Known) != len(l.Known) {
				t.Errorf("%+v does not survive a round trip: %v", l, err)
			}
		}
		if r, err := ParseRecord(pki.ID{1}, "oak", b, nil); err == nil && (checkDescription(escapeOffers(*r.MemberRecord)) != nil || r.Age < 0) {
			t.Errorf("accepted %+v", r)
		}
	})
}

// A relay cannot attach a name to another member's chain, or invent a chain.
func TestAdmissionRecordsAreVerified(t *testing.T) {
	nw := newNetwork()
	oak := nw.signedServerRecord()
	signed := records.Admission{Chain: oak.Chain, Name: oak.Name, Signed: oak.Envelope, Seen: 7, Witnessed: true}
	// A record with a signed name and one with only a chain both survive a round trip.
	for _, want := range []records.Admission{signed, {Chain: oak.Chain, Running: true}} {
		sent := Admission{Admission: want, Since: 3, RemovalsHash: 5}
		body := EncodeAdmission(sent)
		got, err := NewGate(nw.genesis).Admission(body, records.Admission{})
		if err != nil || !reflect.DeepEqual(got, sent) {
			t.Errorf("Admission returned error %v and %+v, want %+v", err, got, sent)
		}
		// Change the name, or the chain if the record has no name.
		forged := bytes.Replace(body, []byte("oak"), []byte("elm"), 1)
		if want.Name == "" {
			forged[len(oak.Chain.Bytes())] ^= 1 // in the last signature
		}
		if got, err := NewGate(nw.genesis).Admission(forged, signed); err == nil {
			t.Errorf("accepted %+v", got)
		}
	}

	// An outsider signs a member record that has its own key and name, but oak's chain.
	outsider := seededIdentity(77)
	var pb gossippb.Contact
	testutil.NoError(t, proto.Unmarshal(oak.Envelope.Payload, &pb))
	pb.Key, pb.Name = keyBytes(outsider.Key()), "laptop"
	signed.Signed = testutil.Must(ParseEnvelope(nw.signPayload(outsider, testutil.Must(proto.Marshal(&pb)))))
	if got, err := NewGate(nw.genesis).Admission(EncodeAdmission(Admission{Admission: signed}), records.Admission{}); err == nil {
		t.Errorf("accepted the name %q, which another key signed for the chain", got.Name)
	}
}
