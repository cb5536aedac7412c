package e2e

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A node starts from a data directory with three samples that an earlier version wrote. It keeps its name, and exchanges samples
// with a new peer.
func TestOldDataDirectoryOpens(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	testenv.NeedPrograms(t, "gzip", "tar")
	old, peer := newSite(t, "old"), newSite(t, "peer")
	if err := os.Mkdir(old.dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("tar", "-xzf", "testdata/released.tar.gz", "-C", old.dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if out := old.run("data", "stat"); !strings.Contains(out, "samples    3") || !strings.Contains(out, "received   0") {
		t.Errorf("data stat before the start: want 3 samples and none received, got %s", out)
	}
	// The peer brings two samples of its own.
	old.start()
	peer.join(old)
	load := peer.command("g2g", "data", "load", "--dir", peer.dir, "-")
	load.Stdin = strings.NewReader("7,8\n9,10.5\n")
	if out, err := load.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	peer.start()
	await(t, []*site{old, peer}, "replicated")
	await(t, []*site{old, peer}, "signatures<0.0001") // status takes its counts from the data signature
	if out := old.run("status"); old.ready["name"] != "old" || !strings.Contains(out, "3 local, 2 received") {
		t.Errorf("status after replication: want the name old with 3 local and 2 received samples, got %s", out)
	}
	if out := peer.run("data", "stat"); !strings.Contains(out, "samples    5") {
		t.Errorf("data stat on the peer: want 5 samples, got %s", out)
	}
}
