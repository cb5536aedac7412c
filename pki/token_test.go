package pki

import (
	"reflect"
	"strings"
	"testing"
	"time"
)

// token returns a token issued by the root that is valid for 30 minutes. Its seed is always the same.
func (nw testNetwork) token(t testing.TB, mode Mode, addresses ...string) Token {
	t.Helper()
	token, err := NewToken(seededRandom("seed"), mode, testTime.Add(30*time.Minute), nw.genesis.Network(), nw.root.ID(), addresses)
	noError(t, err)
	return token
}

// tokenText encodes an arbitrary body as a token string with a valid checksum.
func tokenText(prefix string, body []byte) string {
	return prefix + text.EncodeToString(append(body[:len(body):len(body)], checksum(prefix, body)...))
}

// body returns the decoded bytes of a token without the checksum.
func body(t testing.TB, token Token) []byte {
	t.Helper()
	b, err := text.DecodeString(token.Reveal()[len(serverTokenPrefix):])
	noError(t, err)
	return b[:len(b)-checksumSize]
}

// Ordinary and standing tokens survive a round trip through their text form, which never exceeds MaxToken.
func TestTokensPrintAndParse(t *testing.T) {
	nw := newNetwork(t, "home")
	addr := longest + ":65535" // the longest possible address
	for _, token := range []Token{
		nw.token(t, Server), nw.token(t, Client), nw.token(t, Server, "192.0.2.1:7402"), nw.token(t, Client, "[2001:db8::1]:1", "a.example:65535"),
		nw.token(t, Server, addr, addr, addr, addr, addr, addr, addr, addr),
		nw.standing(t, 0, Server), nw.standing(t, 1, Client, "192.0.2.1:7402"),
		nw.standing(t, MaxDepth-2, Server, addr, addr, addr, addr, addr, addr, addr, addr), // the longest possible token
	} {
		s := token.Reveal()
		got, err := ParseToken(s)
		noError(t, err)
		if !reflect.DeepEqual(got, token) || got.Reveal() != s || got.Key() != token.Key() || got.ID() != token.ID() {
			t.Errorf("a token of %d characters changed in a round trip: got %v with addresses %v", len(s), got, got.Addresses)
		}
		if len(s) > MaxToken {
			t.Errorf("the token has %d characters, want at most %d", len(s), MaxToken)
		}
	}
	// nw.token expires 30 minutes after testTime.
	if got := nw.token(t, Server, "192.0.2.1:7402").NotAfter; got != testTime.Unix()+1800 {
		t.Errorf("NotAfter = %d, want %d", got, testTime.Unix()+1800)
	}
}

// The key of a token changes with its seed and its network, but not with its mode. nw.token always uses the same seed.
func TestTokenKeyDependsOnSeedAndNetworkOnly(t *testing.T) {
	nw, away := newNetwork(t, "home"), newNetwork(t, "away")
	token := nw.token(t, Server)
	if token.Key() != nw.token(t, Client).Key() {
		t.Error("the token key depends on the mode") // the nomination determines the mode
	}
	if token.Key() == away.token(t, Server).Key() {
		t.Error("the same seed produces the same key in two networks")
	}
	if other, err := NewToken(seededRandom("other"), Server, testTime, nw.genesis.Network(), nw.root.ID(), nil); err != nil || other.Key() == token.Key() {
		t.Errorf("NewToken with another seed: got error %v, want none and a different key", err)
	}
	if (Token{}).Key().IsZero() {
		t.Error("Key of the zero Token is zero, want a derived key")
	}
}

// NewToken rejects an invalid mode or address list, and fails if it gets fewer than 16 random bytes.
func TestNewTokenRefuses(t *testing.T) {
	nw := newNetwork(t, "home")
	for _, c := range []struct {
		mode      Mode
		addresses []string
		random    string
		want      string
	}{
		{0, nil, "0123456789abcdef", "create token: unknown mode(0)"},
		{3, nil, "0123456789abcdef", "create token: unknown mode(3)"},
		{Server, make([]string, 9), "0123456789abcdef", "create token: too many addresses: 9 (maximum 8)"},
		{Server, []string{"a.example:1", "a.example"}, "0123456789abcdef", `create token: address "a.example": missing port`},
		{Server, nil, "0123456789abcde", "create token: unexpected EOF"},
	} {
		got, err := NewToken(strings.NewReader(c.random), c.mode, testTime, nw.genesis.Network(), nw.root.ID(), c.addresses)
		expectRejected(t, got, err, c.want)
	}
}

// ParseToken rejects a wrong prefix, alphabet, length or checksum, and a malformed body behind a valid checksum.
func TestParseTokenRefuses(t *testing.T) {
	const (
		badPrefix   = `parse token: not a g2g token: expected a prefix such as "g2gs1_" or "g2gc1_"`
		malformed   = "parse token: a character is wrong or missing"
		badChecksum = "parse token: checksum mismatch: a character is wrong or missing"
	)
	nw := newNetwork(t, "home")
	server, client := nw.token(t, Server, "192.0.2.1:7402").Reveal(), nw.token(t, Client, "192.0.2.1:7402").Reveal()
	// The 57 bytes of a token without addresses: expiry (8), network pin (16), nominator pin (16), seed (16) and a count of 0.
	head := body(t, nw.token(t, Server))
	standingBody := body(t, nw.standing(t, 1, Server))
	withAddresses := func(count byte, addresses string) string {
		return tokenText(serverTokenPrefix, append(append(head[:56:56], count), addresses...))
	}
	for _, c := range []struct{ text, want string }{
		{"", badPrefix},
		{" " + server, badPrefix},
		{strings.ToUpper(server), badPrefix},
		{"g2gs3_" + server[6:], badPrefix},
		{"g2gs2_" + server[6:], badChecksum},
		{nw.root.ID().String(), badPrefix},
		{"g2gs1_", badChecksum},
		{"g2gs1_aaaaaa", malformed},
		{"g2gs1_aaaaaaaa", badChecksum},
		{server + " ", malformed},
		{server + "\n", malformed},
		{server[:30] + "\n" + server[30:], malformed},
		{server[:30] + "\r\n" + server[30:], malformed},
		{server[:6] + strings.ToUpper(server[6:]), malformed},
		{server + "=", malformed},
		{"g2gc1_" + server[6:], badChecksum},
		{"g2gs1_" + client[6:], badChecksum},
		{"g2gs1_" + server, malformed},
		{"g2gs1_" + strings.Repeat("a", 8180), "parse token: input is too long (8180 characters)"},
		{"g2gs1_" + strings.Repeat("a", 8187), "parse token: input is too long: 8193 characters (maximum 8192)"},
		{"g2gs1_" + strings.Repeat("a", 1<<20-6), "parse token: input is too long: 1048576 characters (maximum 8192)"},
		// From here on, the checksum is valid and the body is malformed.
		{tokenText("g2gs1_", nil), "parse token: truncated input: 0 bytes left, need 8"},
		{tokenText("g2gs1_", head[:20]), "parse token: truncated input: 12 bytes left, need 16"},
		{tokenText("g2gs1_", head[:30]), "parse token: truncated input: 6 bytes left, need 16"},
		{tokenText("g2gs1_", head[:55]), "parse token: truncated input: 15 bytes left, need 16"},
		{tokenText("g2gs1_", head[:56]), "parse token: truncated input: 0 bytes left, need 1"},
		{tokenText("g2gs1_", append(head[:57:57], 0)), "parse token: unexpected trailing bytes"},
		{withAddresses(1, ""), "parse token: truncated input: 0 bytes left, need 1"},
		{withAddresses(9, ""), "parse token: too many addresses: 9 (maximum 8)"},
		{withAddresses(1, "\x07"), "parse token: unknown address type 7"},
		{withAddresses(1, "\x01\x09192.0.2.1\x00\x50"), "parse token: malformed address"},
		{withAddresses(1, "\x01\x06secret\x00\x00"), "parse token: malformed address"},
		{withAddresses(1, "\x04\xc0\x00\x02\x01\x00\x50\x00"), "parse token: unexpected trailing bytes"},
		// The prefixes g2gs2_ and g2gc2_ mark a standing token, whose body ends with a chain.
		{tokenText("g2gs1_", standingBody), "parse token: unexpected trailing bytes"},
		{tokenText("g2gs2_", head[:56]), "parse token: truncated input: 0 bytes left, need 1"},
		{tokenText("g2gs2_", append(head[:56:56], 1, 7)), "parse token: unknown address type 7"},
		{tokenText("g2gs2_", head), "parse token: truncated input: 0 bytes left, need 1"},
		{tokenText("g2gs2_", append(head[:57:57], 17)), "parse token: chain has 17 links, expected 1 to 16"},
		{tokenText("g2gs2_", append(standingBody[:len(standingBody):len(standingBody)], 0)), "parse token: unexpected trailing bytes"},
		{tokenText("g2gs2_", append(head[:57:57], nw.rootChain.Bytes()...)), "parse token: the embedded chain does not end in a standing token of the same mode"},
		{tokenText("g2gc2_", standingBody), "parse token: the embedded chain does not end in a standing token of the same mode"},
	} {
		got, err := ParseToken(c.text)
		expectRejected(t, got, err, c.want)
	}
}

// A token is rejected if a character is replaced or inserted at any position, or if it is cut off at any length. The error
// for a replaced character does not quote the token.
func TestParseTokenRefusesEveryChange(t *testing.T) {
	nw := newNetwork(t, "home")
	for _, token := range []Token{nw.token(t, Server, "192.0.2.1:7402"), nw.token(t, Client), nw.standing(t, 0, Server)} {
		s := token.Reveal()
		for i := range s {
			for _, c := range "abcdefghijklmnopqrstuvwxyz234567_A1= \x00" {
				changed := s[:i] + string(c) + s[i+1:]
				got, err := ParseToken(changed)
				if changed != s && (err == nil || !reflect.ValueOf(got).IsZero()) {
					t.Errorf("character %d changed to %q: accepted", i, c)
				}
				if err != nil && strings.Contains(err.Error(), changed[6:]) {
					t.Errorf("character %d changed to %q: the error quotes the token", i, c)
				}
				if longer, err := ParseToken(s[:i] + string(c) + s[i:]); err == nil {
					t.Errorf("ParseToken accepted %q inserted at position %d: got %v", c, i, longer)
				}
			}
			if got, err := ParseToken(s[:i]); err == nil || !reflect.ValueOf(got).IsZero() {
				t.Errorf("ParseToken accepted the first %d characters", i)
			}
		}
	}
}
