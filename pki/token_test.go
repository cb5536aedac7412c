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

// minted encodes an arbitrary body as a token string with a valid checksum.
func minted(prefix string, body []byte) string {
	return prefix + text.EncodeToString(append(body[:len(body):len(body)], checksum(prefix, body)...))
}

// body returns the decoded bytes of a token without the checksum.
func body(t testing.TB, token Token) []byte {
	t.Helper()
	b, err := text.DecodeString(token.Reveal()[len(serverTokenPrefix):])
	noError(t, err)
	return b[:len(b)-checksumSize]
}

func TestTokensPrintAndParse(t *testing.T) {
	nw := newNetwork(t, "home")
	name := longest + ":65535"
	for _, token := range []Token{
		nw.token(t, Server), nw.token(t, Client), nw.token(t, Server, "192.0.2.1:7402"), nw.token(t, Client, "[2001:db8::1]:1", "a.example:65535"),
		nw.token(t, Server, name, name, name, name, name, name, name, name),
		nw.standing(t, 0, Server), nw.standing(t, 1, Client, "192.0.2.1:7402"),
		nw.standing(t, MaxDepth-2, Server, name, name, name, name, name, name, name, name), // the longest possible token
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
	if got := nw.token(t, Server, "192.0.2.1:7402").NotAfter; got != testTime.Unix()+1800 {
		t.Errorf("NotAfter = %d, want %d", got, testTime.Unix()+1800)
	}
}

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

func TestParseTokenRefuses(t *testing.T) {
	const (
		neither   = `parse token: not a g2g token: expected a prefix such as "g2gs1_" or "g2gc1_"`
		malformed = "parse token: a character is wrong or missing"
		checksum  = "parse token: checksum mismatch: a character is wrong or missing"
	)
	nw := newNetwork(t, "home")
	server, client := nw.token(t, Server, "192.0.2.1:7402").Reveal(), nw.token(t, Client, "192.0.2.1:7402").Reveal()
	head := body(t, nw.token(t, Server)) // ends with the count of addresses, 0
	standing := body(t, nw.standing(t, 1, Server))
	with := func(count byte, addresses string) string {
		return minted(serverTokenPrefix, append(append(head[:56:56], count), addresses...))
	}
	for _, c := range []struct{ text, want string }{
		{"", neither},
		{" " + server, neither},
		{strings.ToUpper(server), neither},
		{"g2gs3_" + server[6:], neither},
		{"g2gs2_" + server[6:], checksum},
		{nw.root.ID().String(), neither},
		{"g2gs1_", checksum},
		{"g2gs1_aaaaaa", malformed},
		{"g2gs1_aaaaaaaa", checksum},
		{server + " ", malformed},
		{server + "\n", malformed},
		{server[:30] + "\n" + server[30:], malformed},
		{server[:30] + "\r\n" + server[30:], malformed},
		{server[:6] + strings.ToUpper(server[6:]), malformed},
		{server + "=", malformed},
		{"g2gc1_" + server[6:], checksum},
		{"g2gs1_" + client[6:], checksum},
		{"g2gs1_" + server, malformed},
		{"g2gs1_" + strings.Repeat("a", 8180), "parse token: input is too long (8180 characters)"},
		{"g2gs1_" + strings.Repeat("a", 8187), "parse token: input is too long: 8193 characters (maximum 8192)"},
		{"g2gs1_" + strings.Repeat("a", 1<<20-6), "parse token: input is too long: 1048576 characters (maximum 8192)"},
		{minted("g2gs1_", nil), "parse token: truncated input: 0 bytes left, need 8"},
		{minted("g2gs1_", head[:20]), "parse token: truncated input: 12 bytes left, need 16"},
		{minted("g2gs1_", head[:30]), "parse token: truncated input: 6 bytes left, need 16"},
		{minted("g2gs1_", head[:55]), "parse token: truncated input: 15 bytes left, need 16"},
		{minted("g2gs1_", head[:56]), "parse token: truncated input: 0 bytes left, need 1"},
		{minted("g2gs1_", append(head[:57:57], 0)), "parse token: unexpected trailing bytes"},
		{with(1, ""), "parse token: truncated input: 0 bytes left, need 1"},
		{with(9, ""), "parse token: too many addresses: 9 (maximum 8)"},
		{with(1, "\x07"), "parse token: unknown address type 7"},
		{with(1, "\x01\x09192.0.2.1\x00\x50"), "parse token: malformed address"},
		{with(1, "\x01\x06secret\x00\x00"), "parse token: malformed address"},
		{with(1, "\x04\xc0\x00\x02\x01\x00\x50\x00"), "parse token: unexpected trailing bytes"},
		{minted("g2gs1_", standing), "parse token: unexpected trailing bytes"},
		{minted("g2gs2_", head[:56]), "parse token: truncated input: 0 bytes left, need 1"},
		{minted("g2gs2_", append(head[:56:56], 1, 7)), "parse token: unknown address type 7"},
		{minted("g2gs2_", head), "parse token: truncated input: 0 bytes left, need 1"},
		{minted("g2gs2_", append(head[:57:57], 17)), "parse token: chain has 17 links, expected 1 to 16"},
		{minted("g2gs2_", append(standing[:len(standing):len(standing)], 0)), "parse token: unexpected trailing bytes"},
		{minted("g2gs2_", append(head[:57:57], nw.rootChain.Bytes()...)), "parse token: the embedded chain does not end in a standing token of the same mode"},
		{minted("g2gc2_", standing), "parse token: the embedded chain does not end in a standing token of the same mode"},
	} {
		got, err := ParseToken(c.text)
		expectRejected(t, got, err, c.want)
	}
}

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
