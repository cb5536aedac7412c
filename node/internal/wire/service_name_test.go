package wire

import (
	"reflect"
	"slices"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// offer signs the server's record with the given services.
func (nw *testNetwork) offer(offers ...view.Offer) (*view.MemberRecord, error) {
	c := nw.serverRecord
	c.Offers, c.Serves = offers, view.Available(offers)
	return SignMemberRecord(nw.server, nw.genesis.Network(), c)
}

// A TCP service name with a hyphen is escaped on the wire, and restored in both signed records and unsigned summaries.
// Other names are sent as they are.
func TestHyphenatedServicesInRecords(t *testing.T) {
	nw := newNetwork()
	offers := []view.Offer{
		{Name: "a_b.c-d", Flags: view.OfferTCP | view.OfferUnhealthy},
		{Name: "g2g_x.a__b", Flags: view.OfferTCP}, // only looks escaped
		{Name: "pkg.Search", Flags: view.OfferGzip},
		{Name: "redis-cache", Flags: view.OfferTCP},
		{Name: "redis_cache", Flags: view.OfferTCP},
	}
	own := testutil.Must(nw.offer(offers...))
	var pb gossippb.Contact
	testutil.NoError(t, proto.Unmarshal(own.Envelope.Payload, &pb))
	// The flags follow the sorted wire names: 1 is TCP, 2 is gzip, and 17 is TCP with the escape flag.
	if !slices.Equal(pb.GetServes(), []string{"g2g_x.a__b", "g2g_x.redis__cache", "pkg.Search", "redis_cache"}) ||
		!slices.Equal(pb.GetUnhealthy(), []string{"g2g_x.a_0b.c__d"}) || !slices.Equal(pb.GetServiceFlags(), []byte{17, 1, 17, 2, 1}) {
		t.Errorf("sent %q and %q with flags %v", pb.GetServes(), pb.GetUnhealthy(), pb.GetServiceFlags())
	}
	summary := EncodeRecord(Record{MemberRecord: own, State: view.Alive}, false)
	for what, c := range map[string]*view.MemberRecord{
		"own record": own,
		"received":   testutil.Must(nw.verify(own.Envelope)),
		"summary":    testutil.Must(ParseRecord(own.ID, own.Name, summary, nil)).MemberRecord,
	} {
		if !slices.Equal(c.Offers, offers) || !slices.Equal(c.Serves, view.Available(offers)) {
			t.Errorf("%s: got offers %v and served names %q, want the original ones", what, c.Offers, c.Serves)
		}
	}
}

// A node cannot offer a gRPC service with a hyphen, a reserved name, or two services that have the same wire form.
func TestServicesThatCannotBeEscaped(t *testing.T) {
	for want, offers := range map[string][]view.Offer{
		`service name "a-b"`:  {{Name: "a-b"}}, // gRPC
		"are reserved":        {{Name: "g2g.a-b", Flags: view.OfferTCP}},
		"cannot provide both": {{Name: "a-b", Flags: view.OfferTCP}, {Name: "g2g_x.a__b"}},
	} {
		if _, err := newNetwork().offer(offers...); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v: got %v, want %s", offers, err, want)
		}
	}
}

// A name is read as it is unless it has both the TCP flag (1) and the escape flag (16), and is exactly the wire form of a
// valid name with a hyphen.
func TestOnlyCanonicalEscapesAreDecoded(t *testing.T) {
	read := func(name string, flags byte) (*view.MemberRecord, error) {
		nw := newNetwork()
		return nw.gate.MemberRecord(now, nw.editedServerRecord(func(c *gossippb.Contact) { c.Serves, c.ServiceFlags = []string{name}, []byte{flags} }))
	}
	for _, c := range []struct {
		name  string
		flags byte
	}{
		{"g2g_x.a__b", 1}, {"g2g_x.a__b", 16}, // only one of the flags
		{"a__b", 17},                               // no prefix
		{"g2g_x.postgres", 17}, {"g2g_x.a_0b", 17}, // no hyphen
		{"g2g_x.a__b_c", 17},                             // an unescaped underscore
		{"g2g_x.g2g.Gossip", 17}, {"g2g_x.g2g.a__b", 17}, // reserved
		{"g2g_x.__a", 17}, // a leading hyphen
		{"g2g_x.a__" + strings.Repeat("b", 59), 17}, // too long for a name with a hyphen
	} {
		if got, err := read(c.name, c.flags); err != nil || !slices.Equal(got.Serves, []string{c.name}) {
			t.Errorf("%v: got %+v, %v; want the name unchanged", c, got, err)
		}
	}
	if _, err := read("a-b", 1); err == nil {
		t.Error("accepted a record with an unescaped hyphen")
	}
}

// A service name with a hyphen and a name that only looks escaped are sent as the same text, but a lookup still
// distinguishes them. An unescaped hyphen on the wire is rejected.
func TestHyphenatedServicesInLookups(t *testing.T) {
	for _, service := range []string{"redis-cache", "g2g_x.redis__cache"} {
		l := Lookup{Service: service}
		payload := testutil.Must(EncodeLookup(l))
		var pb gossippb.LookupRequest
		testutil.NoError(t, proto.Unmarshal(payload, &pb))
		if got, err := ParseLookup(payload); err != nil || !reflect.DeepEqual(got, l) || pb.GetService() != "g2g_x.redis__cache" {
			t.Errorf("%s was sent as %s and read as %+v, %v", service, pb.GetService(), got, err)
		}
	}
	if _, err := ParseLookup(testutil.Must(proto.Marshal(&gossippb.LookupRequest{Service: "redis-cache"}))); err == nil {
		t.Error("accepted a lookup with an unescaped hyphen")
	}
}

// Every valid name has one wire form, which passes the check of release 0.8, and nothing else decodes.
func FuzzServiceName(f *testing.F) {
	for _, seed := range []string{"a-b", "a_-_0.b--c", "a-b?c=d", "g2g_x.a__b", "g2g_x.a___b", "_-" + strings.Repeat("_", 58)} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		valid := func(name string) bool {
			s, err := pki.ParseSelector(name)
			return err == nil && s.Service == name
		}
		wire, escaped := escapeService(text)
		// Exactly the valid names have an acceptable wire form, and only those that need it are escaped.
		if err := pki.CheckServiceName(wire); valid(text) != (err == nil) || (escaped && pki.CheckServiceName(text) == nil) {
			t.Fatalf("%q is sent as %q: %v", text, wire, err)
		}
		if name, _ := unescapeService(wire); escaped && name != text {
			t.Fatalf("%q is sent as %q and read as %q", text, wire, name)
		}
		// Any text that decodes is the wire form of a valid name that needs escaping.
		if name, decoded := unescapeService(text); decoded {
			if again, _ := escapeService(name); again != text || !valid(name) || pki.CheckServiceName(name) == nil {
				t.Fatalf("%q is read as %q, which is sent as %q", text, name, again)
			}
		}
	})
}
