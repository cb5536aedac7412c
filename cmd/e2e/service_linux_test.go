package e2e

import (
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
)

const (
	rootUser     = 0
	serviceUser  = 64001
	ordinaryUser = 64002
)

// A packagedHost has the service's data directory, and a home directory for each user.
type packagedHost struct {
	t            *testing.T
	top, service string
}

func newPackagedHost(t *testing.T) packagedHost {
	t.Helper()
	testenv.NeedRoot(t, "run commands as other users")
	testenv.NeedPrograms(t, "setpriv", "install")
	top := testenv.ShortTempDir(t)
	h := packagedHost{t, top, filepath.Join(top, strconv.Itoa(serviceUser))}
	// Other users cannot reach the test binary where it is.
	c := exec.Command("sh", "-ec", `chmod 755 . && install -m 755 "$(command -v g2g)" g2g
		for id; do install -d -m 700 -o $id -g $id $id; done`, "sh", "0", strconv.Itoa(serviceUser), strconv.Itoa(ordinaryUser))
	c.Dir = top
	if out, err := c.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	return h
}

// ownDir returns ~/.g2g of a user.
func (h packagedHost) ownDir(uid int) string { return filepath.Join(h.top, strconv.Itoa(uid), ".g2g") }

// expect runs a command as a user, and checks its exit code and that its output contains text.
func (h packagedHost) expect(uid int, command string, code int, text string, environ ...string) {
	h.t.Helper()
	id := strconv.Itoa(uid)
	c := exec.Command("setpriv", append([]string{"--reuid", id, "--regid", id, "--clear-groups", "./g2g"}, strings.Fields(command)...)...)
	c.Dir = h.top
	c.Env = append(os.Environ(), "HOME="+filepath.Dir(h.ownDir(uid)), "G2G_DIR=", serviceVariable+"="+h.service,
		"G2G_GOSSIP_LISTEN=127.0.0.1:0", "G2G_REGISTER_LISTEN=127.0.0.1:0")
	c.Env = append(c.Env, environ...)
	var out strings.Builder
	c.Stdout, c.Stderr = &out, &out
	if err := c.Start(); err != nil {
		h.t.Fatal(err)
	}
	if got := awaitStatus(h.t, c).ExitStatus(); got != code || !strings.Contains(out.String(), text) {
		h.t.Errorf("user %d: g2g %s: exit %d, want %d and %q in:\n%s", uid, command, got, code, text, &out)
	}
}

// On a host with the g2g service, commands without --dir use the service's data directory for root and the service user, and
// ~/.g2g for other users. Root must name the service's directory to run destructive commands on it.
func TestDefaultDirOnPackagedHost(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	h := newPackagedHost(t)
	// selects checks which data directory a user's commands use, by the error message of g2g status.
	selects := func(uid int, dir string, environ ...string) {
		t.Helper()
		h.expect(uid, "status", cli.ExitUnreachable, "no node is running in "+dir+"\n", environ...)
	}
	selects(rootUser, h.service)
	selects(rootUser, h.service, "HOME=")
	selects(rootUser, h.top, "G2G_DIR="+h.top)
	selects(serviceUser, h.service)
	selects(ordinaryUser, h.ownDir(ordinaryUser))
	h.expect(ordinaryUser, "status", cli.ExitUnreachable, "with sudo")
	h.expect(ordinaryUser, "doctor", cli.ExitUnhealthy, "with sudo")
	h.expect(ordinaryUser, "init", cli.ExitDone, filepath.Join(h.ownDir(ordinaryUser), store.IdentityFile))

	// While the service has no node, root's serve uses root's own directory.
	h.expect(rootUser, "serve --join bogus", cli.ExitRefused, "")
	_ = os.RemoveAll(h.ownDir(rootUser))
	if files, err := os.ReadDir(h.service); len(files) > 0 || err != nil {
		t.Errorf("serve as root used the service's directory: %v, %v", files, err)
	}

	// Once the service has a node, root cannot run or overwrite that node by accident.
	h.expect(rootUser, "init", cli.ExitDone, "next: systemctl")
	h.expect(rootUser, "serve", cli.ExitUsage, "start that node with systemctl")
	for _, command := range []string{
		"agent", "init --force --yes", "join --leave-network -", "restore --force -", "data clear", "data load --replace -",
	} {
		h.expect(rootUser, command, cli.ExitUsage, "belongs to the g2g service")
	}
	h.expect(rootUser, "init --force --yes --dir "+h.service, cli.ExitDone, "")

	// A directory of one's own takes precedence.
	h.expect(rootUser, "init --dir ~/.g2g", cli.ExitDone, "")
	selects(rootUser, h.ownDir(rootUser))
	h.expect(rootUser, "status", cli.ExitUnreachable, "add --dir "+h.service)
	h.expect(rootUser, "init --force --yes", cli.ExitDone, filepath.Join(h.ownDir(rootUser), store.FounderFile))

	// A directory that belongs to root is not the service's.
	if err := os.RemoveAll(h.ownDir(rootUser)); err != nil {
		t.Fatal(err)
	}
	selects(rootUser, h.ownDir(rootUser), serviceVariable+"="+h.top)
}

// g2g bench works without root, although nodes are not dumpable, which hides parts of /proc from their own user.
func TestBenchAsOrdinaryUser(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	h := newPackagedHost(t)
	h.expect(ordinaryUser, "bench --nodes 2 --settle 1s --seconds 1", cli.ExitDone, "memory", "TMPDIR="+filepath.Dir(h.ownDir(ordinaryUser)))
}
