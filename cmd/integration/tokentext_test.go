package integration

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/pki"
)

// realToken returns a well-formed server token that expires at the given time, and its network. Its nominator is
// pki.ID{4, 5, 6}.
func realToken(t *testing.T, expiry time.Time) (pki.Token, pki.NetworkID) {
	t.Helper()
	network := pki.NetworkID{1, 2, 3}
	token, err := pki.NewToken(rand.Reader, pki.Server, expiry, network, pki.ID{4, 5, 6}, []string{"192.0.2.7:7402"})
	if err != nil {
		t.Fatal(err)
	}
	return token, network
}

// A token can come from standard input, a file, the environment or an argument. Only an argument causes a hint, because
// other users can see it in the process list.
func TestTokenIsReadFromEverySource(t *testing.T) {
	token, _ := realToken(t, time.Now().Add(time.Hour))
	text := token.Reveal()
	file := filepath.Join(t.TempDir(), "token")
	if err := os.WriteFile(file, []byte("\n  "+text+" \r\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		name, in string
		environ  []string
		args     []string
		hints    bool
	}{
		{"stdin", text + "\n", nil, []string{"-"}, false},
		{"file", "", nil, []string{"@" + file}, false},
		{"environment", "", []string{"G2G_TOKEN=" + text}, nil, false},
		{"file in the environment", "", []string{"G2G_TOKEN=@" + file}, nil, false},
		{"argument", "", nil, []string{text}, true},
	} {
		got := run(t, c.in, c.environ, append([]string{"token", "inspect", "-o", "name"}, c.args...)...)
		if got.code != cli.ExitDone || got.out != token.ID().String()+"\n" {
			t.Errorf("%s: exit %d (want %d), stdout %q, stderr %q", c.name, got.code, cli.ExitDone, got.out, got.err)
		}
		if hinted := strings.Contains(got.err, "process list"); hinted != c.hints {
			t.Errorf("%s: got stderr %q, want a hint about the process list: %t", c.name, got.err, c.hints)
		}
	}
}

// A token survives the changes that mail, documents and shells make to pasted text.
func TestPastedTokensAreAccepted(t *testing.T) {
	token, _ := realToken(t, time.Now().Add(time.Hour))
	text := token.Reveal()
	utf16 := "\xff\xfe"
	for _, c := range text {
		utf16 += string(c) + "\x00"
	}
	for name, in := range map[string]string{
		"folded": text[:76] + "\n" + text[76:] + "\n", "folded by Windows": text[:40] + "\r\n  " + text[40:80] + "\r\n  " + text[80:] + "\r\n",
		"capitals": strings.ToUpper(text), "quotes": "\"" + text + "\"\n", "quotes of documents": "\n“" + text + "”", "byte order mark": "\ufeff" + text,
		"full stop": text + ".\n", "PowerShell": utf16 + "\r\x00\n\x00",
		"over the size limit only as UTF-16": utf16 + strings.Repeat(" \x00", pki.MaxToken/2),
	} {
		got := run(t, in, nil, "token", "inspect", "-", "-o", "name")
		if got.code != cli.ExitDone || got.out != token.ID().String()+"\n" {
			t.Errorf("%s: exit %d (want %d), stdout %q, stderr %q", name, got.code, cli.ExitDone, got.out, got.err)
		}
	}
}

// Each malformed token is refused locally, with a reason, and the error never quotes it.
func TestBadTokensAreRefused(t *testing.T) {
	token, _ := realToken(t, time.Now().Add(time.Hour))
	text := token.Reveal()
	changed := text[:len(text)-10] + flip(text[len(text)-10:])
	for _, c := range []struct {
		name, in string
		code     int
		why      string
	}{
		{"empty", "", cli.ExitUsage, "no token found in standard input"},
		{"white space", " \n\t", cli.ExitUsage, "no token found in standard input"},
		{"1 MB long", strings.Repeat("a", 1<<20), cli.ExitRefused, "parse token: standard input exceeds the maximum token size of 8192 bytes"},
		{"1 MB behind a token", text + strings.Repeat("a", 1<<20), cli.ExitRefused, "parse token: standard input exceeds the maximum token size of 8192 bytes"},
		{"two tokens", text + "\n" + text, cli.ExitRefused, "parse token: standard input contains 2 tokens"},
		{"two words", "two words", cli.ExitRefused, "parse token: standard input contains more than one word"},
		{"invalid UTF-8", "g2gs1_\xff\xfe", cli.ExitRefused, "parse token: standard input is not valid UTF-8 text"},
		{"another kind of text", "hello", cli.ExitRefused, `parse token: not a g2g token: expected a prefix such as "g2gs1_" or "g2gc1_"`},
		{"one character changed", changed, cli.ExitRefused, "parse token: checksum mismatch: a character is wrong or missing"},
		{"truncated", text[:len(text)-3], cli.ExitRefused, "parse token: "},
		{"the other mode", "g2gc1_" + text[6:], cli.ExitRefused, "parse token: checksum mismatch: a character is wrong or missing"},
	} {
		for _, command := range [][]string{{"token", "inspect", "-"}, {"join", "-", "--dir", t.TempDir()}} {
			got := run(t, c.in, nil, command...)
			if got.code != c.code || !strings.Contains(got.err, c.why) || got.out != "" {
				t.Errorf("%s, %s: exit %d, %q; want %d, %q", c.name, command[0], got.code, got.err, c.code, c.why)
			}
			// Look for the characters that follow the six-character prefix.
			if len(c.in) > 20 && strings.Contains(got.err, c.in[6:20]) {
				t.Errorf("%s: the error quotes the token", c.name)
			}
		}
	}
}

// flip replaces the first character with a different letter.
func flip(text string) string {
	if text[0] == 'a' {
		return "b" + text[1:]
	}
	return "a" + text[1:]
}

// g2g token inspect shows the public parts of a token, here an expired one, but no part of its secret seed in any
// format.
func TestInspectNeverPrintsTheSecret(t *testing.T) {
	token, network := realToken(t, time.Now().Add(-time.Hour))
	text := token.Reveal()
	for _, format := range []string{cli.AsTable, cli.AsJSON, cli.AsLines, cli.AsName} {
		got := run(t, text, nil, "token", "inspect", "-", "-o", format)
		if got.code != cli.ExitDone {
			t.Fatalf("token inspect: exit %d (want %d): stderr %s", got.code, cli.ExitDone, got.err)
		}
		// The seed follows the expiry (8 bytes) and the pins (32 bytes), and takes 25 base32 characters. Any eight of them would
		// be a leak.
		for i := len("g2gs1_") + (8+32)*8/5 + 1; i+8 <= len("g2gs1_")+(8+32+16)*8/5; i++ {
			if strings.Contains(got.out+got.err, text[i:i+8]) {
				t.Fatalf("-o %s shows %q of the seed: %s", format, text[i:i+8], got.out)
			}
		}
	}
	var view local.TokenView
	got := run(t, text, nil, "token", "inspect", "-", "-o", "json")
	if err := json.Unmarshal([]byte(got.out), &view); err != nil {
		t.Fatal(err)
	}
	if !view.Expired || view.Mode != "server" || !strings.HasPrefix(network.String(), view.NetworkPrefix) ||
		!strings.HasPrefix(pki.ID{4, 5, 6}.String(), view.NominatorPrefix) || len(view.Addresses) != 1 {
		t.Errorf("got %+v, want an expired server token with its network, its nominator and one address", view)
	}
	if parsed, err := local.ParseToken(text); err != nil || !parsed.Fits(network.String()) || parsed.Fits(pki.NetworkID{9}.String()) || parsed.Fits("") {
		t.Errorf("Fits must accept only the token's own network: %+v, %v", parsed, err)
	}
}

func TestReadingATokenCanBeInterrupted(t *testing.T) {
	ctx, cancel := context.WithCancelCause(t.Context())
	in, out := io.Pipe() // nobody ever writes
	defer out.Close()
	var stdout, stderr bytes.Buffer
	done := make(chan int)
	go func() { done <- newApp(in, &stdout, &stderr, nil).Run(ctx, []string{"token", "inspect", "-"}) }()
	cancel(cli.ErrInterrupted)
	if code := <-done; code != cli.ExitInterrupted {
		t.Errorf("exit %d, want %d: %s", code, cli.ExitInterrupted, stderr.String())
	}
}

func TestMissingTokenFile(t *testing.T) {
	got := run(t, "", nil, "token", "inspect", "@"+filepath.Join(t.TempDir(), "none"))
	if got.code != cli.ExitFailed || !strings.Contains(got.err, "read token: open ") {
		t.Errorf("token inspect: exit %d (want %d), stderr %q", got.code, cli.ExitFailed, got.err)
	}
}

// A node does not give up its network for a token that cannot admit it to another.
func TestExpiredTokenKeepsTheNetwork(t *testing.T) {
	dir := t.TempDir()
	runAt(t, dir, cli.ExitDone, "init")
	token, _ := realToken(t, time.Now().Add(-time.Hour))

	runAt(t, dir, cli.ExitRefused, "join", token.Reveal(), "--leave-network")
	if m, err := local.MembershipIn(dir); err != nil || m.ID == "" {
		t.Errorf("got the membership %+v and %v, want the node's earlier one", m, err)
	}
}
