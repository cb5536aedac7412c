package wire

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// The gate returns exactly the member record that was signed, with or without its optional fields.
func TestMemberRecordRoundTrip(t *testing.T) {
	nw := newNetwork()
	left := nw.serverRecord
	left.Left = true
	atLimits := nw.serverRecord
	atLimits.Period = view.MaxPeriod
	atLimits.MinEpoch = atLimits.Epoch
	atLimits.Addresses = nil
	atLimits.Seeds = nil
	atLimits.Serves = nil
	routed := nw.serverRecord
	routed.Offers = []view.Offer{
		{Name: "a.B", Flags: view.OfferGzip | view.OfferChecked}, {Name: "db", Flags: view.OfferTCP | view.OfferUnhealthy},
		{Name: "z.Future", Flags: 1 << 7}, // a flag that this version does not know
	}
	routed.Serves = view.Available(routed.Offers)
	relayed := nw.serverRecord
	relayed.Relays = []view.Relay{{Address: "a:1"}, {Address: "b:1", Throttled: true}}
	relayed.OffersRelay = true
	for name, c := range map[string]*view.MemberRecord{
		"relayed": nw.sign(nw.server, relayed),
		"routed":  nw.sign(nw.server, routed),
		"server":  nw.signedServerRecord(),
		"client":  nw.sign(nw.client, nw.clientRecord),
		"left":    nw.sign(nw.server, left),
		"edge":    nw.sign(nw.server, atLimits),
		"largest": nw.largestRecord(100),
	} {
		got, err := nw.gate.MemberRecord(now, Envelope(c.Envelope))
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if !reflect.DeepEqual(got, c) {
			t.Errorf("%s:\ngot  %+v\nwant %+v", name, got, c)
		}
	}
	c := nw.sign(nw.joiner, nw.joinerRecord)
	got, err := nw.gate.JoinerMemberRecord(now, Envelope(c.Envelope))
	if err != nil || !reflect.DeepEqual(got, c) {
		t.Errorf("JoinerContact = %+v, %v; want %+v", got, err, c)
	}
}

// A member record with a field from a later version is accepted, and its payload keeps that field for forwarding.
func TestMemberRecordIgnoresUnknownFields(t *testing.T) {
	nw := newNetwork()
	payload := slices.Concat(nw.signedServerRecord().Envelope.Payload, []byte{0xa2, 0x06, 3, 'n', 'e', 'w'}) // field 100
	c, err := nw.gate.MemberRecord(now, nw.signPayload(nw.server, payload))
	if err != nil || c.Name != "oak" || len(c.Envelope.Payload) != len(payload) {
		t.Errorf("MemberRecord = %+v, %v; want oak's record with its payload intact", c, err)
	}
}

// A member record is accepted if its range of protocol versions includes this node's version.
func TestMemberRecordAcceptsWiderProtocolRange(t *testing.T) {
	nw := newNetwork()
	pb := nw.editedServerRecord(func(c *gossippb.Contact) { c.ProtocolMin, c.ProtocolMax = 0, 9 })
	if _, err := nw.gate.MemberRecord(now, pb); err != nil {
		t.Error(err)
	}
}

// The gate refuses a correctly signed member record with any one invalid field. Each case changes the server's valid
// record, which has three addresses, two services, epoch 7 and minimum epoch 5.
func TestMemberRecordRefusals(t *testing.T) {
	nw := newNetwork()
	id := nw.server.ID().Short()
	other := newOtherNetwork()
	longName := strings.Repeat("a", 64)
	for name, c := range map[string]struct {
		change func(*gossippb.Contact)
		want   string
	}{
		"network":              {func(c *gossippb.Contact) { c.Network[0]++ }, "read member record: the record belongs to another network"},
		"network length":       {func(c *gossippb.Contact) { c.Network = nil }, "read member record: the record belongs to another network"},
		"key":                  {func(c *gossippb.Contact) { c.Key = keyBytes(nw.client.Key()) }, "read member record: the key in the record does not match the signing key"},
		"no name":              {func(c *gossippb.Contact) { c.Name = "" }, `read member record: name "": must be 1 to 63 characters long`},
		"long name":            {func(c *gossippb.Contact) { c.Name = longName }, `read member record: name "` + longName + `": must be 1 to 63 characters long`},
		"name":                 {func(c *gossippb.Contact) { c.Name = "Oak\n" }, `read member record: name "Oak\n": must contain only lowercase letters, digits, hyphens and dots`},
		"no mode":              {func(c *gossippb.Contact) { c.Mode = 0 }, "read member record: unknown mode 0"},
		"mode":                 {func(c *gossippb.Contact) { c.Mode = 3 }, "read member record: unknown mode 3"},
		"chain's mode":         {func(c *gossippb.Contact) { c.Mode, c.Addresses, c.Serves = gossippb.Mode_MODE_CLIENT, nil, nil }, "read member record of " + id + ": the record specifies client mode, but its admission chain grants server mode"},
		"sequence":             {func(c *gossippb.Contact) { c.Sequence = 0 }, "read member record: sequence must be at least 1"},
		"incarnation":          {func(c *gossippb.Contact) { c.Incarnation = 0 }, "read member record: incarnation must be at least 1"},
		"epoch":                {func(c *gossippb.Contact) { c.Epoch = 4 }, "read member record: certificate epoch 4 is below the record's minimum epoch 5"},
		"no anchor":            {func(c *gossippb.Contact) { c.Anchor = nil }, "read member record: hash chain anchor is 0 bytes long, expected 16"},
		"anchor":               {func(c *gossippb.Contact) { c.Anchor = make([]byte, 17) }, "read member record: hash chain anchor is 17 bytes long, expected 16"},
		"short period":         {func(c *gossippb.Contact) { c.PeriodMs = 9 }, "read member record: heartbeat interval 9ms is out of range (10ms to 24h0m0s)"},
		"long period":          {func(c *gossippb.Contact) { c.PeriodMs = 1<<32 - 1 }, "read member record: heartbeat interval 1193h2m47.295s is out of range (10ms to 24h0m0s)"},
		"addresses":            {func(c *gossippb.Contact) { c.Addresses = make([]string, 17) }, "read member record: 17 addresses exceed the limit of 16"},
		"address":              {func(c *gossippb.Contact) { c.Addresses[0] = "10.0.0.1" }, `read member record: addresses: address "10.0.0.1": missing port`},
		"address twice":        {func(c *gossippb.Contact) { c.Addresses[1] = c.Addresses[0] }, `read member record: addresses: duplicate address "10.0.0.1:7401"`},
		"relays":               {func(c *gossippb.Contact) { c.Relays = make([]string, 5) }, "read member record: 5 relay addresses exceed the limit of 4"},
		"relay":                {func(c *gossippb.Contact) { c.Relays = []string{"a"} }, `read member record: relay addresses: address "a": missing port`},
		"services":             {func(c *gossippb.Contact) { c.Services = make([]string, 65) }, "read member record: 65 seed addresses exceed the limit of 64"},
		"service":              {func(c *gossippb.Contact) { c.Services = []string{"A:1"} }, `read member record: seed addresses: address "A:1": host "A" is not a valid lowercase DNS name`},
		"service twice":        {func(c *gossippb.Contact) { c.Services = []string{"a:1", "a:1"} }, `read member record: seed addresses: duplicate address "a:1"`},
		"serves":               {func(c *gossippb.Contact) { c.Serves = make([]string, 65) }, "read member record: too many gRPC services: 65 (maximum 64)"},
		"invalid service name": {func(c *gossippb.Contact) { c.Serves = []string{"a/b"} }, `read member record: service name "a/b": each part must contain only letters, digits and underscores, and must not start with a digit`},
		"serves twice":         {func(c *gossippb.Contact) { c.Serves = []string{"a.B", "a.B"} }, `read member record: service name "a.B": names must be unique and sorted`},
		"serves unordered":     {func(c *gossippb.Contact) { c.Serves = []string{"b.A", "a.B"} }, `read member record: service name "a.B": names must be unique and sorted`},
		"too few flags":        {func(c *gossippb.Contact) { c.ServiceFlags = []byte{1} }, "read member record: 1 service flags for 2 services (maximum 64)"},
		"unhealthy and served": {
			func(c *gossippb.Contact) { c.Unhealthy, c.ServiceFlags = c.Serves[1:], make([]byte, 3) },
			`read member record: service name "pkg.Search": names must be unique and sorted`,
		},
		"too many unhealthy": {
			func(c *gossippb.Contact) { c.Unhealthy, c.ServiceFlags = make([]string, 63), make([]byte, 65) },
			"read member record: 65 service flags for 65 services (maximum 64)",
		},
		"no protocol":        {func(c *gossippb.Contact) { c.ProtocolMin, c.ProtocolMax = 0, 0 }, "read member record: the peer supports protocol versions 0 to 0, but this node uses version 1"},
		"later protocol":     {func(c *gossippb.Contact) { c.ProtocolMin, c.ProtocolMax = 2, 3 }, "read member record: the peer supports protocol versions 2 to 3, but this node uses version 1"},
		"protocols reversed": {func(c *gossippb.Contact) { c.ProtocolMin, c.ProtocolMax = 3, 0 }, "read member record: the peer supports protocol versions 3 to 0, but this node uses version 1"},
		"no chain":           {func(c *gossippb.Contact) { c.Chain = nil }, "read member record of " + id + ": missing admission chain"},
		"broken chain":       {func(c *gossippb.Contact) { c.Chain[len(c.Chain)-1]++ }, "read member record: verify chain: link 1: invalid signature"},
		"no links":           {func(c *gossippb.Contact) { c.Chain = []byte{0} }, "read member record: parse chain: chain has 0 links, expected 1 to 16"},
		"other's chain":      {func(c *gossippb.Contact) { c.Chain = nw.clientChain.Bytes() }, "read member record of " + id + ": the admission chain belongs to another node (" + nw.client.ID().Short() + ")"},
		"other network's chain": {
			func(c *gossippb.Contact) { c.Chain = other.serverChain.Bytes() },
			"read member record: verify chain: link 1: belongs to network " + other.genesis.Network().String() + ", expected " + nw.genesis.Network().String(),
		},
		// One second beyond pki.Tolerance, or beyond MaxMemberRecordLife.
		"expired":              {func(c *gossippb.Contact) { c.NotAfter = now.Unix() - 301 }, "read member record of " + id + ": the record expired 5m1s ago"},
		"long ago expired":     {func(c *gossippb.Contact) { c.NotAfter = -1 << 63 }, "read member record of " + id + ": the record expired 500000h ago"},
		"expiry too far ahead": {func(c *gossippb.Contact) { c.NotAfter = now.Unix() + 90*86400 + 1 }, "read member record of " + id + ": the record expires more than 90 days from now; check the clocks on both nodes"},
		"maximum expiry":       {func(c *gossippb.Contact) { c.NotAfter = 1<<63 - 1 }, "read member record of " + id + ": the record expires more than 90 days from now; check the clocks on both nodes"},
	} {
		t.Run(name, func(t *testing.T) {
			for range 2 { // the second read checks that a refused record is not cached as valid
				got, err := nw.gate.MemberRecord(now, nw.editedServerRecord(c.change))
				expectError(t, err, c.want)
				if got != nil {
					t.Errorf("got %+v along with the error, want the zero value", got)
				}
			}
		})
	}
}

// newOtherNetwork returns a second network with the same keys.
func newOtherNetwork() *testNetwork {
	nw := newNetwork()
	nw.genesis = testutil.Must(pki.Found(strings.NewReader(strings.Repeat("x", 16)), nw.founder, "away", now))
	nw.serverChain = testutil.Must(pki.AdmitRoot(nw.founder, nw.genesis, nw.server.Key(), now))
	nw.serverRecord.Chain = nw.serverChain
	nw.gate = NewGate(nw.genesis)
	return nw
}

// The gate refuses a member record whose envelope is malformed, whose signature is invalid for this key, network and
// domain, or whose payload is not valid protobuf.
func TestEnvelopeRefusals(t *testing.T) {
	nw := newNetwork()
	good := nw.signedServerRecord().Envelope
	other := newOtherNetwork()
	for name, c := range map[string]struct {
		pb   *gossippb.Envelope
		want string
	}{
		"none":            {nil, "read member record: missing envelope"},
		"empty":           {&gossippb.Envelope{}, "read member record: envelope: public key is 0 bytes long, expected 32"},
		"payload":         {&gossippb.Envelope{Key: good.Key[:], Payload: make([]byte, pki.MaxPayload+1), Seal: good.Signature}, "read member record: envelope: payload is too large: 6145 bytes (maximum 6144)"},
		"short signature": {&gossippb.Envelope{Key: good.Key[:], Payload: good.Payload, Seal: good.Signature[1:]}, "read member record: envelope: signature is 63 bytes long, expected 64"},
		"wrong signature": {&gossippb.Envelope{Key: good.Key[:], Payload: good.Payload, Seal: append(good.Signature[:63:63], good.Signature[63]^1)}, "read member record: invalid signature"},
		"other's key":     {&gossippb.Envelope{Key: keyBytes(nw.client.Key()), Payload: good.Payload, Seal: good.Signature}, "read member record: invalid signature"},
		"other network":   {Envelope(other.signedServerRecord().Envelope), "read member record: invalid signature"},
		"other domain":    {Envelope(testutil.Must(nw.server.Sign(pki.DomainNomination, nw.genesis.Network(), good.Payload))), "read member record: invalid signature"},
		"no protobuf":     {nw.signPayload(nw.server, []byte{0xff}), "read member record: malformed protobuf payload"},
		"no UTF-8":        {nw.signPayload(nw.server, []byte{0x1a, 1, 0xff}), "read member record: malformed protobuf payload"},
	} {
		t.Run(name, func(t *testing.T) {
			got, err := nw.gate.MemberRecord(now, c.pb)
			expectError(t, err, c.want)
			if got != nil {
				t.Errorf("got %+v along with the error, want the zero value", got)
			}
		})
	}
}

// The gate refuses the record of a client-mode member that lists an address, a service or a relay.
func TestClientHasNoAddresses(t *testing.T) {
	nw := newNetwork()
	pb := memberRecordPayload(nw.genesis.Network(), nw.sign(nw.client, nw.clientRecord))
	pb.Addresses = []string{"10.0.0.1:1"}
	_, err := nw.gate.MemberRecord(now, nw.signPayload(nw.client, testutil.Must(proto.Marshal(pb))))
	expectError(t, err, "read member record: a client-mode member cannot advertise addresses")
	pb.Addresses, pb.Serves = nil, []string{"a.B"}
	_, err = nw.gate.MemberRecord(now, nw.signPayload(nw.client, testutil.Must(proto.Marshal(pb))))
	expectError(t, err, "read member record: a client-mode member cannot serve gRPC services")
	pb.Serves, pb.Relays = nil, []string{"10.0.0.1:1"}
	_, err = nw.gate.MemberRecord(now, nw.signPayload(nw.client, testutil.Must(proto.Marshal(pb))))
	expectError(t, err, "read member record: a client-mode member cannot use or offer a relay")
}

// The gate caches verified records, but checks membership and expiry again on every read.
func TestCachedRecordIsRecheckedForMembershipAndExpiry(t *testing.T) {
	nw := newNetwork()
	member, joiner := Envelope(nw.signedServerRecord().Envelope), Envelope(nw.sign(nw.joiner, nw.joinerRecord).Envelope)
	for range 2 { // the second round hits the cache
		if _, err := nw.gate.MemberRecord(now, member); err != nil {
			t.Fatal(err)
		}
		if _, err := nw.gate.JoinerMemberRecord(now, joiner); err != nil {
			t.Fatal(err)
		}
		// Neither cached record is accepted in the role of the other.
		_, err := nw.gate.JoinerMemberRecord(now, member)
		expectError(t, err, "read member record of "+nw.server.ID().Short()+": a joining node must not already have an admission chain")
		_, err = nw.gate.MemberRecord(now, joiner)
		expectError(t, err, "read member record of "+nw.joiner.ID().Short()+": missing admission chain")
		// The record is valid for 72 hours.
		_, err = nw.gate.MemberRecord(now.Add(72*time.Hour+pki.Tolerance+time.Second), member)
		expectError(t, err, "read member record of "+nw.server.ID().Short()+": the record expired 5m1s ago")
	}
}

// A record is accepted at both limits: expired by exactly the tolerance, and expiring in exactly MaxMemberRecordLife.
func TestMemberRecordExpiryBoundaries(t *testing.T) {
	nw := newNetwork()
	// The record expires 72 hours after now.
	for _, at := range []time.Time{now.Add(72*time.Hour + pki.Tolerance), now.Add(72*time.Hour - MaxMemberRecordLife)} {
		c, err := nw.gate.MemberRecord(at, Envelope(nw.signedServerRecord().Envelope))
		if err != nil {
			t.Error(err)
		} else if c.Expired(at) {
			t.Errorf("the gate accepted the record at %s, but Expired = true", at)
		}
	}
}

// SignMemberRecord refuses a record with an invalid field. For an oversized record, its error names the largest part.
func TestSignMemberRecordRefusals(t *testing.T) {
	nw := newNetwork()
	// addLongAddresses appends n distinct addresses of 184 characters.
	addLongAddresses := func(list *[]string, n int) {
		for i := range n {
			*list = append(*list, strings.Repeat("a", 60)+"."+strings.Repeat(string(rune('a'+i%26)), 60)+"."+strings.Repeat(string(rune('a'+i/26)), 60)+":1")
		}
	}
	for name, c := range map[string]struct {
		change func(*view.MemberRecord)
		want   string
	}{
		"name":   {func(c *view.MemberRecord) { c.Name = "X" }, `sign member record: name "X": must contain only lowercase letters, digits, hyphens and dots`},
		"mode":   {func(c *view.MemberRecord) { c.Mode = 0 }, "sign member record: unknown mode(0)"},
		"chain":  {func(c *view.MemberRecord) { c.Chain = nw.clientChain }, "sign member record: the admission chain belongs to another node (" + nw.client.ID().Short() + ")"},
		"period": {func(c *view.MemberRecord) { c.Period += time.Microsecond }, "sign member record: heartbeat interval 1.000001s is not a whole number of milliseconds"},
		"addresses": {func(c *view.MemberRecord) {
			addLongAddresses(&c.Seeds, 17)
			c.Addresses = nil
			addLongAddresses(&c.Addresses, 16)
			c.Addresses[0] = strings.Repeat("a", 63) + "." + strings.Repeat("b", 63) + "." + strings.Repeat("c", 63) + "." + strings.Repeat("d", 61) + ":1"
			c.Seeds = c.Seeds[:16]
		}, "sign member record: record is too large (6232 bytes, maximum 6144): 16 advertised addresses use 3015 bytes"},
		"serves": {func(c *view.MemberRecord) {
			c.Serves = nil
			for i := range 60 {
				c.Serves = append(c.Serves, fmt.Sprintf("%s%02d", strings.Repeat("a", 120), i))
			}
		}, "sign member record: record is too large (7884 bytes, maximum 6144): 60 gRPC service names use 7320 bytes"},
		"services": {func(c *view.MemberRecord) { addLongAddresses(&c.Seeds, 60) }, "sign member record: record is too large (11641 bytes, maximum 6144): 61 seed addresses use 11062 bytes"},
	} {
		t.Run(name, func(t *testing.T) {
			record := nw.serverRecord
			record.Seeds = append([]string(nil), record.Seeds...)
			c.change(&record)
			got, err := SignMemberRecord(nw.server, nw.genesis.Network(), record)
			expectError(t, err, c.want)
			if got != nil {
				t.Errorf("got %+v along with the error, want the zero value", got)
			}
		})
	}
}

// Reading the same member record twice returns the same pointer, which shows that the second read used the cache.
func TestCachedMemberRecordIsNotVerifiedAgain(t *testing.T) {
	nw := newNetwork()
	first := testutil.Must(nw.gate.MemberRecord(now, Envelope(nw.signedServerRecord().Envelope)))
	if again := testutil.Must(nw.gate.MemberRecord(now, Envelope(nw.signedServerRecord().Envelope))); again != first {
		t.Error("reading the same bytes again returned a new record, want the cached one")
	}
}

// A node signs a new record at every restart, and can sign more at any rate. The cache keeps only its newest one.
func TestNewerMemberRecordReplacesOlderInCache(t *testing.T) {
	nw := newNetwork()
	old := Envelope(nw.signedServerRecord().Envelope)
	testutil.Must(nw.gate.MemberRecord(now, old))
	var newest *view.MemberRecord
	for range 3 {
		nw.serverRecord.Sequence++
		newest = testutil.Must(nw.gate.MemberRecord(now, Envelope(nw.sign(nw.server, nw.serverRecord).Envelope)))
	}
	testutil.Must(nw.gate.MemberRecord(now, old)) // from a member that has not seen the newer records
	if got, _ := nw.gate.verifiedRecords.Get(newest.Key); got != newest || nw.gate.verifiedRecords.Len() != 1 || nw.gate.chains.Len() != 1 {
		t.Errorf("got %d cached records, %d cached chains, newest cached = %v; want 1, 1, true",
			nw.gate.verifiedRecords.Len(), nw.gate.chains.Len(), got == newest)
	}
}

// The gate returns a cached chain without verifying it. The test caches a chain under bytes that would never verify.
func TestCachedChainIsNotVerifiedAgain(t *testing.T) {
	nw := newNetwork()
	nw.gate.chains.Put(sha256.Sum256([]byte("no chain")), nw.clientChain)
	if c, err := nw.gate.chain([]byte("no chain")); err != nil || c.Subject() != nw.client.Key() {
		t.Errorf("chain = %v, %v; want the cached chain, without verification", c, err)
	}
}

func BenchmarkMemberRecord(b *testing.B) {
	nw := newNetwork()
	chain, owner := nw.chainOfDepth(8, 30)
	c := nw.serverRecord
	c.Chain = chain
	pb := Envelope(nw.sign(owner, c).Envelope)
	b.Run("new/depth=8", func(b *testing.B) {
		for b.Loop() {
			testutil.Must(NewGate(nw.genesis).MemberRecord(now, pb))
		}
	})
	b.Run("known chain", func(b *testing.B) {
		gate := NewGate(nw.genesis)
		testutil.Must(gate.MemberRecord(now, pb))
		for b.Loop() {
			gate.verifiedRecords = base.NewCache[cacheKey, *view.MemberRecord](maxCached)
			testutil.Must(gate.MemberRecord(now, pb))
		}
	})
	b.Run("known", func(b *testing.B) {
		for b.Loop() {
			testutil.Must(nw.gate.MemberRecord(now, pb))
		}
	})
}

// Recall spares the verification of a chain that an earlier run verified. A chain that differs from it in any byte is still
// verified, and rejected.
func TestRecalledChainSkipsVerification(t *testing.T) {
	nw := newNetwork()
	good := nw.clientChain.Bytes()
	if nw.clientChain.Hash() == nw.serverChain.Hash() || testutil.Must(nw.gate.chain(good)).Hash() != nw.clientChain.Hash() {
		t.Fatal("Hash is equal for different chains, or differs for the same chain")
	}

	// After a restart, the gate recalls both prefixes of the client's chain. It ignores the zero hash.
	restarted := NewGate(nw.genesis)
	restarted.Recall(nw.serverChain.Hash())
	restarted.Recall(nw.clientChain.Hash())
	restarted.Recall(pki.Chain{}.Hash())
	for i := range good {
		changed := bytes.Clone(good)
		changed[i]++
		if _, err := restarted.chain(changed); err == nil {
			t.Fatalf("the chain was accepted with byte %d changed", i)
		}
	}

	// The count of verified chains grows only if a signature is checked.
	verifiedBefore := restarted.Counts().Chains
	if _, err := restarted.chain(good); err != nil || restarted.Counts().Chains != verifiedBefore {
		t.Errorf("the recalled chain was rejected or verified again (error %v)", err)
	}
	if restarted.links.Len() != 2 {
		t.Errorf("got %d cached chain prefixes, want 2", restarted.links.Len())
	}
}
