package reason

import (
	"slices"
	"testing"

	"github.com/g2g-net/g2g/pki"
)

// The messages are those of release 0.8, so this test also fails if a format changes.
func TestMatch(t *testing.T) {
	for _, c := range []struct {
		format, message string
		want            []string // nil if the message does not match
	}{
		{RefusedFormat, "refused: no", []string{"no"}},
		{RefusedFormat, "connection refused: no", nil},
		{WrongNodeFormat, "expected node a, found b", []string{"a", "b"}},
		{WrongNodeFormat, "expected node a", nil},
		{UndecidedFormat, pki.ErrUniform, []string{TokenRejected.Error()}},
		{DeniedFormat, "db: node a is not listed", []string{"db", "a is not listed"}},
		{DrainingFormat, "route db is draining", []string{"db"}},
		{DrainingFormat, "route is draining", nil},
		{NoMethodFormat, "no method /a/B here", []string{"/a/B"}},
		{TooLargeFormat, "a; raise proxy.max_message on both nodes, and check the backend's own limit", []string{"a"}},
		{ProviderStoppingFormat, "the provider is stopping", []string{}},
		{CallerStoppingFormat, "this node is stopping", []string{}},
		{CallerStoppingFormat, "", nil},
		{RelayRestartingFormat, "it is restarting", []string{}},
	} {
		if got, ok := Match(c.format, c.message); ok != (c.want != nil) || !slices.Equal(got, c.want) {
			t.Errorf("Match(%q, %q) = %q, %t, want %q", c.format, c.message, got, ok, c.want)
		}
	}
}

func TestCodeOutranksItsPhrase(t *testing.T) {
	for code := range phrases {
		message := "dial through " + code.Error()
		if !code.Explains("", message) {
			t.Errorf("%q lacks the phrase that identifies it", message)
		}
		if !code.Explains(code, "reworded") || code.Explains("newer", message) {
			t.Errorf("%s: the message decided although a code came with it", string(code))
		}
	}
}
