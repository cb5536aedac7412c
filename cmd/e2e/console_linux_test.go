package e2e

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/tui/ptytest"
)

// A consoleNetwork is a set of running nodes, founded by "root".
type consoleNetwork struct {
	*killer
	base  string
	nodes map[string]*exec.Cmd
}

// startConsoleNetwork starts root and one node for each member, and waits until all list each other. A member is written
// "NAME<ISSUER", for the node NAME that joins with a token from the node ISSUER.
func startConsoleNetwork(t *testing.T, members ...string) *consoleNetwork {
	t.Helper()
	n := &consoleNetwork{killer: &killer{t: t}, base: testenv.ShortTempDir(t), nodes: map[string]*exec.Cmd{}}
	t.Cleanup(func() {
		for _, node := range n.nodes {
			_ = node.Process.Kill()
			_ = node.Wait()
		}
	})
	n.add("root", "init")
	for _, member := range members {
		name, issuer, _ := strings.Cut(member, "<")
		n.add(name, "join", strings.TrimSpace(n.on(issuer, "nominate", "-q")))
	}
	for name := range n.nodes {
		for other := range n.nodes {
			if other != name {
				n.waitFor(name, "peer:"+other+"=alive")
			}
		}
	}
	return n
}

// add creates a node by running command, which is init or join, and starts it.
func (n *consoleNetwork) add(name string, command ...string) {
	n.on(name, append(command, "--name", name, "--listen", "127.0.0.1:0", "--register", "127.0.0.1:0")...)
	n.nodes[name], _ = n.start(filepath.Join(n.base, name))
}

// on runs a command against a node and returns its output.
func (n *consoleNetwork) on(name string, args ...string) string {
	n.t.Helper()
	return n.must(append(args, "--dir", filepath.Join(n.base, name))...)
}

// waitFor blocks until a condition of g2g wait holds on the named node.
func (n *consoleNetwork) waitFor(name, condition string) {
	n.t.Helper()
	n.on(name, "wait", "--for", condition, "--timeout", clitest.Timeout.String())
}

// stop shuts a node down gracefully.
func (n *consoleNetwork) stop(name string) {
	_ = n.nodes[name].Process.Signal(syscall.SIGTERM)
	_ = n.nodes[name].Wait()
}

// wantNames checks the sorted output of a command that lists names on root.
func (n *consoleNetwork) wantNames(want string, args ...string) {
	n.t.Helper()
	got := strings.Fields(n.on("root", append(args, "-o", "name")...))
	slices.Sort(got)
	if strings.Join(got, " ") != want {
		n.t.Fatalf("g2g %s lists %q, want %q", strings.Join(args, " "), got, want)
	}
}

// A topSession is g2g top in an 80x24 terminal.
type topSession struct{ term *ptytest.Terminal }

// openConsole starts g2g top for the named node, and waits until the dashboard is drawn.
func (n *consoleNetwork) openConsole(name string, flags ...string) topSession {
	n.t.Helper()
	c := topSession{ptytest.Open(n.t, 80, 24)}
	onTerminal(n.t, c.term, n.t.TempDir(), append([]string{"top", "--dir", filepath.Join(n.base, name)}, flags...)...)
	c.term.Until(`(?s)Latency groups.*Query order.*Signature staleness`, terminalTime)
	return c
}

// press types keys and waits until the given texts are drawn, in that order.
func (c topSession) press(keys string, want ...string) {
	c.term.Type(keys)
	for i, text := range want {
		want[i] = strings.ReplaceAll(regexp.QuoteMeta(text), " ", `\s+`)
	}
	c.term.Until("(?s)"+strings.Join(want, ".*"), terminalTime)
}

// choose selects a peer by filtering for it, and clears the filter again.
func (c topSession) choose(name string) {
	c.press("/", "/█")
	c.press("name:"+name+"\r", "1-1 of 1", "q quit")
	c.press("/", name+"█")
	c.press("\x15\r", "q quit") // Ctrl-U, Enter
}

func (c topSession) closeDialog() { c.press("\r", "q quit") }

const (
	escape   = "\x1b"
	canceled = "canceled; nothing was changed"
)

// In the dashboard, "e" evicts the selected peer and "V" reinstates an evicted one. Neither changes anything without the right
// confirmation.
func TestConsoleEvictsAndVouches(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	n := startConsoleNetwork(t, "bravo<root", "child<bravo", "delta<root", "echo<root") // echo confirms the eviction

	// child cannot evict bravo, through which it joined.
	child := n.openConsole("child", "--allow-actions")
	child.choose("bravo")
	child.press("e", "error:", "did not join through this node", "esc closes")

	c := n.openConsole("root", "--allow-actions")
	c.choose("bravo")
	// root can, but Escape or a wrong name cancels the eviction.
	c.press("e", "evict bravo", "evict child", "Type bravo to confirm")
	c.press(escape, canceled)
	c.press("e", "Type bravo to confirm")
	c.press("y\r", "nothing was changed: the confirmation does not match bravo")
	n.wantNames("", "peers", "--evicted")

	// A peer that dies during the confirmation takes bravo's place in the first row.
	c.press("e", "Type bravo to confirm")
	_ = n.nodes["delta"].Process.Kill()
	c.press("", "✗ delta")
	c.press("bravo\r", "evicted bravo and 1 member that joined through it: child", "esc closes")
	n.wantNames("bravo", "peers", "--evicted")

	c.closeDialog()
	c.choose("delta")
	// Vouching needs the name of an evicted peer, and a confirmation with "y".
	c.vouchFor("nobody", "error:", "nobody", "esc closes")
	c.closeDialog()
	c.vouchFor("delta", "delta is not evicted; nothing was changed", "esc closes")
	c.closeDialog()
	c.vouchFor("bravo", "reinstate bravo", "Reinstate bravo?")
	c.press("\r", canceled)
	n.wantNames("bravo", "peers", "--evicted")
	c.vouchFor("bravo", "Reinstate bravo?")
	c.press("y", "bravo is reinstated", "esc closes")
	n.wantNames("", "peers", "--evicted")
}

// vouchFor enters a name in the vouch dialog, and waits until the given texts are drawn.
func (c topSession) vouchFor(name string, want ...string) {
	c.press("V", "Vouch for which evicted peer?")
	c.press(name+"\r", want...)
}

// An eviction never removes a member that joined after the preview. Here, child joins through bravo while the dashboard waits
// for the confirmation of bravo's eviction.
func TestConsoleRefusesAnOutdatedPreview(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	n := startConsoleNetwork(t, "bravo<root")
	c := n.openConsole("root", "--allow-actions")
	c.press("e", "This affects 1 known member", "Type bravo to confirm")
	n.add("child", "join", strings.TrimSpace(n.on("bravo", "nominate", "-q")))
	n.waitFor("root", "peer:child=alive")
	c.press("bravo\r", "error: the affected members changed after the preview", "esc closes")
	n.wantNames("", "peers", "--evicted")
}

// In the dashboard, "F" makes all nodes forget the selected peer, but only once it is no longer alive and the user has
// confirmed.
func TestConsoleForgets(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	n := startConsoleNetwork(t, "alpha<root", "bravo<root")
	c := n.openConsole("root", "--allow-actions")
	c.choose("bravo")
	c.press("F", "error: bravo is alive", "esc closes")
	c.closeDialog()

	n.stop("bravo")
	n.waitFor("root", "peer:bravo=left")
	n.waitFor("alpha", "peer:bravo=left")
	c.press("F", "Forget bravo", "y = yes")
	c.press("n", canceled)
	n.wantNames("alpha bravo", "peers")
	c.press("F", "y = yes")
	c.press("y", "forgotten by 2 nodes", "esc closes")
	n.wantNames("alpha", "peers")
}

// In the dashboard, "5" shows the tokens, "D" revokes the selected one, and "N" issues a new one.
func TestConsoleIssuesAndRevokesTokens(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	n := startConsoleNetwork(t, "alpha<root")
	standing := strings.TrimSpace(n.on("root", "nominate", "-q", "--standing", "--label", "web"))
	n.add("pod", "join", standing)
	n.waitFor("alpha", "peer:pod=alive")

	other := n.openConsole("alpha", "--allow-actions")
	// alpha lists the standing token, but only its issuer root can revoke it.
	other.press("D", "no token is selected")
	other.press("5", "standing", "web", "members pod")
	other.press("D", "error:", "run this on root", "esc closes")

	c := n.openConsole("root", "--allow-actions")
	// The token that is used up is the one with which alpha joined.
	c.press("5", "standing", "web", "used up", "members pod")
	c.press("D", "keep pod", "y = yes")
	c.press(escape, canceled)
	n.wantTokens("standing web", "used up")

	// A token with a later expiry takes the first row during the confirmation.
	c.press("D", "y = yes")
	n.on("root", "nominate", "-q", "--standing", "--ttl", "200d", "--label", "batch")
	c.press("y", "revoked", "esc closes")
	n.wantTokens("used up", "revoked web", "standing batch")
	n.waitFor("root", "peer:pod=alive")

	c.closeDialog()
	c.press("N", "y = yes")
	c.press("y", "This token is shown only once", "y copies")
	n.wantTokens("used up", "revoked web", "standing batch", "open")
}

// wantTokens checks that root has exactly the given tokens. Each is a state and an optional label.
func (n *consoleNetwork) wantTokens(want ...string) {
	n.t.Helper()
	var tokens []api.NominationView
	n.decode(n.on("root", "token", "list", "-o", "json"), &tokens)
	var got []string
	for _, token := range tokens {
		state := "open"
		switch {
		case token.RevokedAt != nil:
			state = "revoked"
		case token.Standing:
			state = "standing"
		case token.UsesLeft == 0:
			state = "used up"
		}
		got = append(got, strings.TrimSpace(state+" "+token.Label))
	}
	slices.Sort(got)
	if !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		n.t.Fatalf("the tokens are %q, want %q", got, want)
	}
}

// In the dashboard, "T" edits the node's tags. An invalid or canceled edit changes nothing.
func TestConsoleEditsTags(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	n := startConsoleNetwork(t, "alpha<root")
	n.on("root", "tags", "set", "old=1")
	c := n.openConsole("root", "--allow-actions")
	edit := func(changes string, want ...string) {
		c.press("T", "Current tags:", "Changes: █")
		c.press(changes+"\r", want...)
	}
	edit("no good", "error:", "esc closes")
	c.closeDialog()
	edit("old=2, -old", "error: cannot both set and remove the tag old", "esc closes")
	c.closeDialog()
	edit("zone=eu, -missing", "Change the tags?")
	c.press("y", "error:", "missing", "esc closes")
	c.closeDialog()
	edit("zone=eu", "set zone=eu", "Change the tags?")
	c.press("n", canceled)
	n.wantNames("old", "tags")

	edit("zone=eu, -old", "set zone=eu", "remove old", "Change the tags?")
	c.press("y", "removed old", "esc closes")
	n.wantNames("zone", "tags")

	// The tag reaches the filter and the details of another node's dashboard.
	other := n.openConsole("alpha", "--filter", "tag:zone=eu")
	other.press("/", "zone=eu█")
	other.press("\r", "q quit")
	other.press("2", "Peer root", "zone=eu", "Why", "heartbeat:")
}

// Without --allow-actions, the dashboard refuses the keys of actions. Keys that only show information still work.
func TestConsoleIsReadOnlyByDefault(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	n := startConsoleNetwork(t, "alpha<root")
	n.on("root", "nominate", "-q")
	c := n.openConsole("root")
	for _, key := range "eVFTRNp" {
		c.press(string(key), "read-only; run g2g top --allow-actions")
		c.press("1", "q quit")
	}
	c.press("w", "Why alpha", "heartbeat", "esc closes")
	c.closeDialog()
	c.press("5", "open", "used up")
	c.press("D", "read-only; run g2g top --allow-actions")
	n.wantTokens("open", "used up")
}
