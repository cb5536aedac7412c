package pki

import (
	"bytes"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"
)

// traces returns the start of secret in each encoding in which it could leak into output.
func traces(secret []byte) []string {
	part := secret[:8]
	return []string{
		string(part),
		hex.EncodeToString(part),
		strings.ToUpper(hex.EncodeToString(part)),
		strings.Trim(fmt.Sprintf("% x", part), " "),
		strings.Trim(fmt.Sprintf("%v", part), "[]"), // in decimal
		strings.TrimSuffix(strings.TrimPrefix(fmt.Sprintf("%#v", part), "[]byte{"), "}"),
		strings.Trim(fmt.Sprintf("%q", part), `"`),
		base64.StdEncoding.EncodeToString(part)[:8],
		text.EncodeToString(part)[:8],
	}
}

// prints returns v as rendered by the fmt verbs, slog and encoding/json.
func prints(v any) []string {
	var out []string
	for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%x", "%X", "% x", "%q", "%d", "%o", "%b", "%t", "%U", "%c", "%20v", "%p"} {
		out = append(out, fmt.Sprintf(verb, v))
	}
	var log bytes.Buffer
	slog.New(slog.NewTextHandler(&log, nil)).Info("event", "value", v)
	slog.New(slog.NewJSONHandler(&log, nil)).Info("event", "value", v, slog.Group("g", "value", v))
	out = append(out, log.String(), fmt.Sprint(v), fmt.Sprintln(v), fmt.Errorf("with %v", v).Error())
	if j, err := json.Marshal(v); err == nil {
		out = append(out, string(j))
	}
	return out
}

// No way of printing a token, identity or certificate reveals a secret, whether the value is printed directly or inside a
// pointer, slice, map or struct.
func TestSecretsNeverPrint(t *testing.T) {
	type exported struct {
		T Token
		I *Identity
		L *Certificate
	}
	// fmt calls no methods on unexported fields, so these cannot rely on String or Format for redaction.
	type unexported struct {
		t Token
		i *Identity
		l *Certificate
		v Certificate
	}
	nw := newNetwork(t, "redaction")
	i := nw.root
	token, err := NewToken(seededRandom("seed"), Client, testTime, nw.genesis.Network(), i.ID(), []string{"192.0.2.1:7402"})
	noError(t, err)
	standing := nw.standing(t, 1, Server)
	cert, err := MintCertificate(seededRandom("leaf"), i, nw.genesis.Network(), nw.rootChain, 7, testTime, time.Hour)
	noError(t, err)

	// Collect the strings that would show a leak.
	var forbidden []string
	for _, secret := range [][]byte{
		token.seed.reveal(),
		i.signer.(keySigner).key().Seed(),
		token.identity().signer.(keySigner).key().Seed(),
		cert.TLS.PrivateKey.(keySigner).key().Seed(),
		[]byte(token.Reveal()[60:]), // a part of the text form
		standing.seed.reveal(),
		standing.identity().signer.(keySigner).key().Seed(),
		[]byte(standing.Reveal()[60:]),
	} {
		forbidden = append(forbidden, traces(secret)...)
	}
	for _, v := range []any{
		token, &token, []Token{token}, map[string]Token{"a": token}, exported{token, i, cert}, &exported{token, i, cert}, unexported{token, i, cert, *cert}, &unexported{token, i, cert, *cert},
		standing, &standing, []Token{standing}, exported{standing, i, cert}, unexported{standing, i, cert, *cert}, &unexported{standing, i, cert, *cert}, standing.identity(),
		i, *i, []*Identity{i}, token.identity(), *token.identity(), cert, *cert, []Certificate{*cert}, cert.Claims,
	} {
		for _, printed := range prints(v) {
			for _, trace := range forbidden {
				if strings.Contains(printed, trace) {
					t.Errorf("%T prints its secret: %.200s", v, printed)
				}
			}
		}
	}
}

// This is the positive control for TestSecretsNeverPrint: its search finds a secret that is not redacted.
func TestSecretSearchFindsUnredactedSecrets(t *testing.T) {
	random := seededRandom("seed")
	var seed [seedSize]byte
	_, _ = random.Read(seed[:])
	for _, v := range []any{seed, seed[:], struct{ s [seedSize]byte }{seed}, text.EncodeToString(seed[:])} {
		found := false
		for _, printed := range prints(v) {
			for _, trace := range traces(seed[:]) {
				found = found || strings.Contains(printed, trace)
			}
		}
		if !found {
			t.Errorf("the search missed the unredacted secret in %T", v)
		}
	}
}

// With fmt and slog, a token prints as its prefix and public ID, and an identity prints as its node ID.
func TestSecretsPrintAsPublicIDs(t *testing.T) {
	nw := newNetwork(t, "redaction")
	token, err := NewToken(seededRandom("seed"), Client, testTime, nw.genesis.Network(), nw.root.ID(), nil)
	noError(t, err)
	for _, c := range []struct {
		v    any
		want string
	}{
		{token, "g2gc1_[" + token.ID().String() + "]"},
		{nw.standing(t, 1, Server), "g2gs2_[" + nw.standing(t, 1, Server).ID().String() + "]"},
		{nw.standing(t, 0, Client), "g2gc2_[" + nw.standing(t, 0, Client).ID().String() + "]"},
		{nw.root, nw.root.ID().String()},
	} {
		for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%x", "%q"} {
			if got := fmt.Sprintf(verb, c.v); got != c.want {
				t.Errorf("%s prints %q, want %q", verb, got, c.want)
			}
		}
		var log bytes.Buffer
		slog.New(slog.NewJSONHandler(&log, nil)).Info("event", "value", c.v)
		if !strings.HasSuffix(log.String(), `"value":"`+c.want+"\"}\n") {
			t.Errorf("logs %s, want %q", &log, c.want)
		}
		if got := c.v.(fmt.GoStringer).GoString(); got != c.want {
			t.Errorf("GoString is %q, want %q", got, c.want)
		}
	}
}
