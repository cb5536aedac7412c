package admin

import (
	"errors"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// A valid request is converted, with defaults for the fields that it leaves out.
func TestNominateRequest(t *testing.T) {
	bob := testIdentity(t, "bob").ID()
	for _, c := range []struct {
		name string
		in   *adminpb.NominateRequest
		want gossip.NominateRequest
	}{
		{"defaults", &adminpb.NominateRequest{}, gossip.NominateRequest{Mode: pki.Server, Life: 30 * time.Minute, Uses: 1}},
		{
			"every field set", &adminpb.NominateRequest{
				Mode: "client", TtlS: 1, Uses: 10_000, For: bob.String(), Label: strings.Repeat("é", 31), NoNominate: true,
				At: []string{"10.0.0.1:7402", "[2001:db8::1]:7402", "a.example:1"},
			},
			gossip.NominateRequest{
				Mode: pki.Client, Life: time.Second, Uses: 10_000, For: bob, Label: strings.Repeat("é", 31), NoNominate: true,
				Addresses: []string{"10.0.0.1:7402", "[2001:db8::1]:7402", "a.example:1"},
			},
		},
		{
			"longest TTL", &adminpb.NominateRequest{Mode: "server", TtlS: 30 * 24 * 3600},
			gossip.NominateRequest{Mode: pki.Server, Life: pki.MaxTokenLife, Uses: 1},
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			got, err := nominateRequest(c.in)
			testutil.NoError(t, err)
			if !reflect.DeepEqual(got, c.want) {
				t.Errorf("got  %+v\nwant %+v", got, c.want)
			}
		})
	}
}

// An invalid request returns ErrInvalid with a message that names the problem, and no partial result.
func TestNominateRequestRefused(t *testing.T) {
	for _, c := range []struct {
		in   *adminpb.NominateRequest
		want string
	}{
		{&adminpb.NominateRequest{Mode: "Server"}, `nominate: invalid mode "Server": must be "server" or "client"`},
		{&adminpb.NominateRequest{TtlS: -1}, `nominate: invalid TTL of -1 seconds: must be between 1 and 2592000 seconds`},
		{&adminpb.NominateRequest{TtlS: 2592001}, `nominate: invalid TTL of 2592001 seconds: must be between 1 and 2592000 seconds`},
		{&adminpb.NominateRequest{TtlS: 1<<63 - 1}, `nominate: invalid TTL of 9223372036854775807 seconds: must be between 1 and 2592000 seconds`},
		{&adminpb.NominateRequest{TtlS: -1 << 63}, `nominate: invalid TTL of -9223372036854775808 seconds: must be between 1 and 2592000 seconds`},
		{&adminpb.NominateRequest{Uses: 10_001}, `nominate: invalid number of uses 10001: must be between 1 and 10000`},
		{&adminpb.NominateRequest{For: "node-b"}, `nominate: parse node ID: must start with "g2gn1_"`},
		{&adminpb.NominateRequest{Label: strings.Repeat("x", 64)}, `nominate: label is too long: 64 bytes (maximum 63)`},
		{&adminpb.NominateRequest{Label: "a\nb"}, `nominate: label "a\nb" contains non-printable characters`},
		{&adminpb.NominateRequest{At: make([]string, 9)}, `nominate: too many addresses: 9 (limit 8)`},
		{&adminpb.NominateRequest{At: []string{"a:1", "a"}}, `nominate: address "a": missing port`},
	} {
		got, err := nominateRequest(c.in)
		wantInvalid(t, err, c.want)
		if !reflect.DeepEqual(got, gossip.NominateRequest{}) {
			t.Errorf("got the value %+v with an error, want the zero value", got)
		}
	}
}

// wantInvalid checks that err is an ErrInvalid with exactly the given text.
func wantInvalid(t *testing.T, err error, want string) {
	t.Helper()
	if err == nil || err.Error() != want || !errors.Is(err, core.ErrInvalid) {
		t.Errorf("got error\n\t%v, want\n\t%s", err, want)
	}
}

// A malformed token, a truncated token and an unusable address are refused, and no error quotes the token.
func TestJoinRequestRefused(t *testing.T) {
	token := newWorld(t).serverToken.Reveal()
	_, err := joinRequest(&adminpb.JoinRequest{Token: "secret"})
	wantInvalid(t, err, `join: parse token: not a g2g token: expected a prefix such as "g2gs1_" or "g2gc1_"`)
	_, err = joinRequest(&adminpb.JoinRequest{Token: token[:len(token)-1]})
	wantInvalid(t, err, "join: parse token: a character is wrong or missing")
	_, err = joinRequest(&adminpb.JoinRequest{Token: token, At: "0.0.0.0:1"})
	wantInvalid(t, err, `join: address "0.0.0.0:1": cannot connect to an unspecified or multicast address`)
}

// A negative age is refused, and a huge one is clamped to the whole milliseconds that fit in a time.Duration.
func TestEventsRequest(t *testing.T) {
	_, err := eventsRequest(&adminpb.EventsRequest{SinceMs: -1})
	wantInvalid(t, err, "events: since_ms must not be negative, got -1")
	for ms, want := range map[int64]time.Duration{0: 0, 1: time.Millisecond, 1<<63 - 1: 9_223_372_036_854_000_000} {
		if got, err := eventsRequest(&adminpb.EventsRequest{SinceMs: ms}); err != nil || got != want {
			t.Errorf("since_ms %d: got %s, %v; want %s", ms, got, err, want)
		}
	}
}
