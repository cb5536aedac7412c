package e2e

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A hostShell is a user's shell on a host of a lab, with its own home directory.
type hostShell struct {
	console
	node *site // the node in ~/.g2g
}

// needShells checks that openShell can work, and that the programs are installed.
func needShells(t *testing.T, programs ...string) {
	t.Helper()
	testenv.NeedPrograms(t, append(programs, "bash", "unshare")...)
	if out, err := exec.Command("unshare", "--pid", "--ipc", "--mount", "--fork", "true").CombinedOutput(); err != nil {
		testenv.Missing(t, "cannot create namespaces: %v: %s", err, out)
	}
}

// openShell starts a shell that exits at the first failing command. Its background processes end with
// it. In the shell, ssh NAME runs a command in the home directory homes/NAME.
func (h *host) openShell(homes, name string) hostShell {
	h.t.Helper()
	home := filepath.Join(homes, name)
	if err := os.Mkdir(home, 0o700); err != nil {
		h.t.Fatal(err)
	}
	node := h.site(name)
	node.dir, node.log = filepath.Join(home, ".g2g"), filepath.Join(home, "g2g.log")
	c := node.command("unshare", "--pid", "--ipc", "--fork", "--kill-child", "bash", "-euo", "pipefail")
	c.Dir, c.Env = home, append(c.Env, "HOME="+home, "G2G_DIR=")
	s := hostShell{startConsole(h.t, c), node}
	s.run(`ssh() { [ "$1" != -n ] || shift; HOME=${HOME%/*}/$1 "${@:2}"; }`)
	return s
}

// run executes commands and returns what they printed.
func (s hostShell) run(commands string) string {
	s.t.Helper()
	const end = "end of commands\n"
	fmt.Fprintf(s.in, "{ %s\n} </dev/null\necho %s", commands, end)
	var output strings.Builder
	for {
		line, err := s.out.ReadString('\n')
		if err != nil {
			s.t.Fatalf("%s\nfailed on %s: %v\n%s", commands, s.node.name, err, output.String())
		}
		if rest, ok := strings.CutSuffix(line, end); ok { // a background process may have begun the line
			return output.String() + rest
		}
		output.WriteString(line)
	}
}

// startPostgres starts a server on the host's default port, with the user and database "app".
func (s hostShell) startPostgres() {
	s.t.Helper()
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if len(found) == 0 {
		testenv.Missing(s.t, "Debian's postgresql package is not installed")
	}
	// The data directory is a private tmpfs, which disappears with the server.
	s.run(fmt.Sprintf(`unshare --mount sh -ec '
		mount -t tmpfs -o mode=1777 tmpfs /dev/shm
		cd /dev/shm
		nobody="setpriv --reuid nobody --regid nogroup --clear-groups"
		$nobody %[1]s/initdb --no-sync --no-locale -A trust -U app -D data
		$nobody %[1]s/pg_ctl start --wait -D data -l log -o "-F -h 127.0.0.1 -k /dev/shm"
		createdb -h 127.0.0.1 -U app app'`, filepath.Dir(found[0])))
}

// notRunOnHosts matches the blocks that name no host. Most need a package manager, systemd or Docker.
var notRunOnHosts = regexp.MustCompile(`^(TARGETS=|apt-get |install |useradd |sudo |ssh -o |mkdir -p image |nft add |g2g nominate \| g2g join - --dir )` +
	`|--source 172\.17|--listen :443|--outbound-proxy|systemd-run|g2g leave; exec g2g serve`)

// hostMention matches a paragraph that says where the commands after it run.
var hostMention = regexp.MustCompile("(?s).*\\b[Oo]n\\s`([\\w-]+)`")

// TestDeploymentPages runs the commands of the deployment and services pages as printed, in the order that a reader meets
// them, on two public hosts and two behind NAT. No node may be marked dead along the way.
func TestDeploymentPages(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	l, homes := newLab(t, 0), t.TempDir()
	needShells(t, "createdb", "mount", "psql", "setpriv")
	interpreter, hello := python(t), readRepoFile(t, "cmd/e2e/testdata/python/hello.py")
	shells := map[string]hostShell{}
	for name, h := range map[string]*host{
		"vm": l.add(), "vm-2": l.add(), "db": l.addNAT("192.168.1").addHost(), "laptop": l.addNAT("192.168.2").addHost(),
	} {
		shells[name] = h.openShell(homes, name)
		// Unlike g2g, gRPC for Python would use the lab's unreachable proxy.
		shells[name].run(fmt.Sprintf(`python3() { no_proxy=127.0.0.1 command %s "$@"; }`, interpreter))
		if err := os.WriteFile(filepath.Join(homes, name, "hello.py"), []byte(hello), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	shells["db"].startPostgres()

	compared := 0
	for _, page := range []string{"docs/deploy.md", "docs/services.md", "docs/reference/deployment.md"} {
		compared += runOnHosts(t, page, shells)
	}
	if compared == 0 {
		t.Error("the pages show no output")
	}
	checkNeverDead(t, shells["vm"].node, shells["vm-2"].node, shells["db"].node, shells["laptop"].node)
}

// runOnHosts runs each block of a page in the shell that the paragraph before it names, and returns the number of outputs
// that it compared. If the page shows output, the commands must print each of its lines, up to a final "…".
func runOnHosts(t *testing.T, name string, shells map[string]hostShell) (compared int) {
	t.Helper()
	page := readRepoFile(t, name)
	starts := tutorialStep.FindAllStringIndex(page, -1)
	for i, step := range tutorialStep.FindAllStringSubmatch(page, -1) {
		commands, want := step[1], step[2]
		if notRunOnHosts.MatchString(commands) {
			continue
		}
		shell, ok := shells[hostNamedLast(page[:starts[i][0]])]
		if !ok {
			t.Fatalf("the paragraph before this block of %s does not name its host:\n%s", name, commands)
		}
		output := shell.run(commands)
		t.Logf("%s%s", commands, output)
		for line := range strings.Lines(want) {
			line = strings.TrimSuffix(strings.Join(strings.Fields(line), " "), "…")
			if !strings.Contains(strings.Join(strings.Fields(output), " "), line) {
				t.Errorf("%s: the output lacks %q", name, line)
			}
		}
		if want != "" {
			compared++
		}
		// A reader takes a moment to change hosts, so the next block may assume that a relay or a server is up.
		switch {
		case strings.Contains(commands, "--name vm-2"):
			shells["db"].node.awaitRelay(shell.node)
		case strings.Contains(commands, "hello.py serve"):
			shell.run(`until (: </dev/tcp/127.0.0.1/9000) 2>/dev/null; do sleep 0.05; done`)
		}
	}
	if shown := strings.Count(page, "```text"); compared != shown {
		t.Errorf("compared %d of the %d outputs of %s", compared, shown, name)
	}
	return compared
}

// hostNamedLast returns the last host that the final paragraph of text mentions, or "".
func hostNamedLast(text string) string {
	paragraphs := strings.Split(strings.TrimSpace(text), "\n\n")
	if m := hostMention.FindStringSubmatch(paragraphs[len(paragraphs)-1]); m != nil {
		return m[1]
	}
	return ""
}
