package integration

import (
	"encoding/base64"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// The error for a valid token in the wrong form names that form. It does not advise a new token, or show this one.
func TestWrappedTokensNameTheCause(t *testing.T) {
	token, _ := realToken(t, time.Now().Add(time.Hour))
	text := token.Reveal()
	encoded := base64.StdEncoding.EncodeToString([]byte(text))

	for _, c := range []struct{ in, want string }{
		{"G2G_TOKEN=" + text, "contains a variable assignment, as in G2G_TOKEN=TOKEN"},
		{"# for web\nexport TOKEN='" + text + "'\n", "contains a variable assignment"},
		{`$env:G2G_TOKEN = "` + text + `"`, "contains a variable assignment"},
		{encoded, "encoded in Base64"},
		{encoded[:76] + "\n" + encoded[76:], "encoded in Base64"},
		{"\u200b" + text, "contains the invisible character U+200B"},
		{text[:30] + "\u00ad" + text[30:], "contains the invisible character U+00AD"},
		{"{\\rtf1\\ansi\n" + text + "}", "is rich text (RTF)"},
		{`{"token":"` + text + `"}`, "is a JSON object"},
		{text + "\n" + text, "contains 2 tokens"},
		{"# for web\n" + text, "contains a comment besides the token"},
		{text + "\n# for web", "contains a comment besides the token"},
		{"g2g: issued a token\n" + text, "contains other text besides the token"},
		{"token: " + text, "contains other text besides the token"},
	} {
		got := run(t, c.in, nil, "token", "inspect", "-")
		if got.code != cli.ExitRefused || !strings.Contains(got.err, c.want) || strings.Contains(got.err, "new token") {
			t.Errorf("got exit %d and %q, want %d and %q without the advice to issue a token", got.code, got.err, cli.ExitRefused, c.want)
		}
		if strings.Contains(got.err, text[6:16]) || strings.Contains(got.err, encoded[8:18]) {
			t.Errorf("the error for %q quotes the token", c.want)
		}
	}
}
