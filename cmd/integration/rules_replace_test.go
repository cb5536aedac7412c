package integration

import (
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// When --replace would delete a forward to other members, it fails with a command that changes only the named ones.
func TestReplaceSuggestsACommandThatKeepsOtherForwards(t *testing.T) {
	shell, err := exec.LookPath("sh")
	if err != nil || runtime.GOOS == "windows" {
		t.Skip("the suggestion needs a POSIX shell and a forward on a Unix socket")
	}
	forward := func(service, listen, options string) string {
		return "[[forward]]\nservice = '" + service + "'\nlisten = '" + listen + "'\n" + options + "\n"
	}
	const staging = "unix:/run/a b.sock"
	dir := testenv.ShortTempDir(t)
	file := forward("a.B?x=1&y=2", "127.0.0.1:1", "allow = ['role:prod']") + forward("a.C", "127.0.0.1:1", "allow = ['role:prod']") +
		forward("a.B?x=1&y=2", staging, "allow = ['*', 'role:staging']\npick = 'order'") + forward("a.C", staging, "allow = []")
	if err := clitest.WriteFile(dir, config.FileName, file); err != nil {
		t.Fatal(err)
	}
	forwards := func() []config.Rule {
		layer, err := config.LoadFile(filepath.Join(dir, config.FileName))
		if err != nil {
			t.Fatal(err)
		}
		return layer.Config.Forwards
	}
	want := forwards()

	got := run(t, "", nil, "forward", "add", "a.B?x=1&y=2", "a.C", "--listen", staging, "--wait", "--replace", "-q", "--dir", dir)
	_, suggestion, found := strings.Cut(got.err, ", run: ")
	if got.code != cli.ExitUsage || !found || !slices.Equal(forwards(), want) {
		t.Fatalf("got %+v and %+v, want a usage error with a command, and no change", got, forwards())
	}

	// The shell splits the command into words, and prints each call of g2g on a line.
	calls, err := exec.CommandContext(t.Context(), shell, "-c", `g2g() { printf '%s\t' "$@"; echo; }; `+suggestion).Output()
	if err != nil {
		t.Fatalf("%s: %v", suggestion, err)
	}
	for line := range strings.Lines(string(calls)) {
		if got := run(t, "", nil, strings.Split(strings.TrimSuffix(line, "\t\n"), "\t")...); got.code != 0 {
			t.Fatalf("g2g %s: %+v", line, got)
		}
	}
	want[2].Wait = true
	want[3].Wait = true
	after := forwards()
	if len(after) != len(want) || slices.ContainsFunc(want, func(p config.Rule) bool { return !slices.Contains(after, p) }) {
		t.Errorf("after %s: got %+v, want %+v", suggestion, after, want)
	}
}

// A proxy's rule changes in one step, and neither deletes nor is deleted by a forward at another address.
func TestReplaceChangesAProxyRuleInPlace(t *testing.T) {
	dir := testenv.ShortTempDir(t)
	if err := clitest.WriteFile(dir, config.FileName, ""); err != nil {
		t.Fatal(err)
	}
	want := []config.Rule{
		{Service: "*", Address: "127.0.0.1:1", Protocol: config.ProtocolHTTPProxy, Allow: config.Allow("*")},
		{Service: "site", Address: "127.0.0.1:1", Protocol: config.ProtocolHTTPProxy, Allow: config.Allow("role:web")},
		{Service: "site", Address: "127.0.0.1:2", Protocol: config.ProtocolTCP, Allow: config.Allow("role:other")},
	}
	for _, p := range want {
		if got := run(t, "", nil, "forward", "add", p.Service, "--listen", p.Address, "--protocol", p.Protocol, "--allow", p.Allow.Entries()[0], "--dir", dir); got.code != 0 {
			t.Fatalf("add %+v: %+v", p, got)
		}
	}
	for i := 1; i < len(want); i++ {
		want[i].Wait = true
		got := run(t, "", nil, "forward", "add", "site", "--listen", want[i].Address, "--wait", "--replace", "--dir", dir)
		after, err := config.LoadFile(filepath.Join(dir, config.FileName))
		if got.code != 0 || err != nil || !slices.Equal(after.Config.Forwards, want) {
			t.Fatalf("got %+v and %+v, %v; want %+v", got, after.Config.Forwards, err, want)
		}
	}
}

// The commands that g2g why suggests for one forward leave the service's other forwards alone.
func TestSuggestedCommandsChangeOneForward(t *testing.T) {
	dir := testenv.ShortTempDir(t)
	const rule = "[[forward]]\nservice = 'db'\nprotocol = 'tcp'\nallow = ['role:db']\nlisten = "
	const second = "127.0.0.1:2" // the node is stopped, so nothing listens there
	if err := clitest.WriteFile(dir, config.FileName, rule+"'127.0.0.1:1'\n"+rule+"'127.0.0.1:2'\n"); err != nil {
		t.Fatal(err)
	}
	for _, args := range [][]string{{"add", "db", "--replace", "--local"}, {"allow", "db", "role:other"}} {
		if got := run(t, "", nil, slices.Concat([]string{"forward"}, args, []string{"--listen", second, "--dir", dir})...); got.code != 0 {
			t.Fatalf("%q: %+v", args, got)
		}
	}
	want := []config.Rule{
		{Service: "db", Address: "127.0.0.1:1", Protocol: config.ProtocolTCP, Allow: config.Allow("role:db")},
		{Service: "db", Address: second, Protocol: config.ProtocolTCP, Allow: config.Allow("role:db", "role:other"), Local: true},
	}
	if after, err := config.LoadFile(filepath.Join(dir, config.FileName)); err != nil || !slices.Equal(after.Config.Forwards, want) {
		t.Errorf("got %+v, %v; want %+v", after.Config.Forwards, err, want)
	}
}
