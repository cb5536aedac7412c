package pki

import (
	"strings"
	"testing"
)

// Random node IDs and network IDs survive a round trip through their text forms.
func TestIDsPrintAndParse(t *testing.T) {
	random := seededRandom("ids")
	for range 200 {
		var id ID
		_, _ = random.Read(id[:])
		network := NetworkID(id)
		if got, err := ParseID(id.String()); err != nil || got != id {
			t.Fatalf("%s parses as %v, %v", id, got, err)
		}
		if got, err := ParseNetworkID(network.String()); err != nil || got != network {
			t.Fatalf("%s parses as %v, %v", network, got, err)
		}
	}
}

// Node IDs and token IDs differ for different keys, and a token ID also depends on the nominator. Only the zero values
// report IsZero.
func TestIDOfAKey(t *testing.T) {
	a, b := namedIdentity(t, "a").Key(), namedIdentity(t, "b").Key()
	pinA, pinB := a.ID().Pin(), b.ID().Pin()
	if a.ID() == b.ID() || a.TokenID(pinA) == b.TokenID(pinA) || a.TokenID(pinA) == a.TokenID(pinB) {
		t.Error("different keys or nominators produced the same node ID or token ID")
	}
	if a.IsZero() || !(Key{}).IsZero() || a.ID().IsZero() || !(ID{}).IsZero() || !(NetworkID{}).IsZero() || NetworkID(a.ID()).IsZero() {
		t.Error("IsZero is wrong for a Key, ID or NetworkID")
	}
	if a.TokenID(pinA).IsZero() || !(TokenID{}).IsZero() {
		t.Error("IsZero is wrong for a TokenID")
	}
	if id, token := a.ID(), a.TokenID(pinA); string(id[:8]) == string(token[:]) {
		t.Error("the token ID is a prefix of the same key's node ID")
	}
}

// Short, Pin and HasPrefix abbreviate an ID to its start, and Compare orders IDs byte by byte.
func TestIDShortForms(t *testing.T) {
	id := namedIdentity(t, "a").ID()
	s := id.String()
	if got := id.Short(); got != s[:14] || len(s) != 64 {
		t.Errorf("Short() = %q for %q, want the first 14 of 64 characters", got, s)
	}
	if got := id.Pin(); string(got[:]) != string(id[:16]) {
		t.Errorf("ID.Pin() = %x, want the first 16 bytes of %x", got, id)
	}
	if got := NetworkID(id).Pin(); string(got[:]) != string(id[:16]) {
		t.Errorf("NetworkID.Pin() = %x, want the first 16 bytes of %x", got, id)
	}
	// A prefix must have the 6 characters of "g2gn1_" and at least one more.
	for prefix, want := range map[string]bool{
		"": false, "g2gn1_": false, s[:7]: true, s[:20]: true, s: true, s + "a": false, s[6:]: false, strings.ToUpper(s[:9]): false, "g2gw1_" + s[6:9]: false,
	} {
		if id.HasPrefix(prefix) != want {
			t.Errorf("HasPrefix(%q) = %t, want %t", prefix, !want, want)
		}
	}
	low, high := ID{1}, ID{1, 0, 1}
	if low.Compare(high) != -1 || high.Compare(low) != 1 || low.Compare(ID{1}) != 0 {
		t.Error("Compare does not order IDs bytewise")
	}
}

// ParseID and ParseNetworkID reject a wrong prefix, length, alphabet or checksum. The text form of an ID has a prefix of 6
// characters, followed by 58 in base32.
func TestParseIDRefuses(t *testing.T) {
	const badChecksum = "parse node ID: checksum mismatch: a character is wrong or missing"
	const malformed = "parse node ID: a character is wrong or missing"
	id := namedIdentity(t, "a").ID()
	s := id.String()
	// The last base32 character has two padding bits, which must be zero. Set the lower one.
	paddingSet := s[:63] + string("abcdefghijklmnopqrstuvwxyz234567"[strings.IndexByte("abcdefghijklmnopqrstuvwxyz234567", s[63])|1])
	for _, c := range []struct{ text, want string }{
		{"", `parse node ID: must start with "g2gn1_"`},
		{NetworkID(id).String(), `parse node ID: must start with "g2gn1_"`},
		{strings.ToUpper(s), `parse node ID: must start with "g2gn1_"`},
		{" " + s, `parse node ID: must start with "g2gn1_"`},
		{"g2gn2_" + s[6:], `parse node ID: must start with "g2gn1_"`},
		{"g2gn1_", "parse node ID: got 0 characters after the prefix, expected 58"},
		{s[:6+56], "parse node ID: got 56 characters after the prefix, expected 58"},
		{s[:63], malformed},
		{s + "a", "parse node ID: input is too long (59 characters)"},
		{s + strings.Repeat("a", 1<<20), "parse node ID: input is too long (1048634 characters)"},
		{s[:20] + "\n" + s[21:], malformed},
		{s[:20] + "1" + s[21:], malformed},
		{s[:20] + "=" + s[21:], malformed},
		{s[:6] + strings.ToUpper(s[6:]), malformed},
		{paddingSet, malformed},
		{"g2gn1_" + NetworkID(id).String()[6:], badChecksum},
	} {
		got, err := ParseID(c.text)
		expectRejected(t, got, err, c.want)
	}
	network, err := ParseNetworkID(s)
	expectRejected(t, network, err, `parse network ID: must start with "g2gw1_"`)
	network, err = ParseNetworkID("g2gw1_" + s[6:])
	expectRejected(t, network, err, "parse network ID: checksum mismatch: a character is wrong or missing")
}

// An ID is rejected if the character at any position is replaced, or if it is cut off at any length.
func TestParseIDRefusesEveryWrongCharacter(t *testing.T) {
	s := namedIdentity(t, "a").ID().String()
	for i := range s {
		for _, c := range "a7z_" {
			changed := s[:i] + string(c) + s[i+1:]
			if got, err := ParseID(changed); changed != s && (err == nil || !got.IsZero()) {
				t.Errorf("ParseID with character %d changed to %c = %v, %v; want an error", i, c, got, err)
			}
		}
		if got, err := ParseID(s[:i]); err == nil || !got.IsZero() {
			t.Errorf("ParseID of the first %d characters = %v, %v; want an error", i, got, err)
		}
	}
}

// KeyFrom accepts exactly 32 bytes.
func TestKeyFromRefuses(t *testing.T) {
	want := namedIdentity(t, "a").Key()
	if got, err := KeyFrom(want[:]); err != nil || got != want {
		t.Errorf("KeyFrom = %v, %v; want %v", got, err, want)
	}
	for _, c := range []struct {
		b    []byte
		want string
	}{
		{nil, "public key is 0 bytes long, expected 32"},
		{want[:31], "public key is 31 bytes long, expected 32"},
		{make([]byte, 33), "public key is 33 bytes long, expected 32"},
	} {
		got, err := KeyFrom(c.b)
		expectRejected(t, got, err, c.want)
	}
}

// The two valid modes survive a round trip through their names. Other values are invalid, and other names do not parse.
func TestModesPrintAndParse(t *testing.T) {
	for _, m := range []Mode{Server, Client} {
		if got, err := ParseMode(m.String()); err != nil || got != m || !m.Valid() {
			t.Errorf("%s parses as %s, %v", m, got, err)
		}
	}
	for _, m := range []Mode{0, 3, 255} {
		if m.Valid() {
			t.Errorf("%s.Valid() = true, want false", m)
		}
	}
	if got := Mode(3).String(); got != "mode(3)" {
		t.Errorf("an unknown mode prints as %q", got)
	}
	for _, s := range []string{"", "Server", "mode(3)", "client "} {
		got, err := ParseMode(s)
		expectRejected(t, got, err, `invalid mode "`+s+`": must be "server" or "client"`)
	}
}
