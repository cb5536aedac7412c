package e2e

import (
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/testenv"
)

// TestOldFolderOpens runs a node in a folder that g2g of commit 43d13df made, with three samples. It is the same node, takes data of a peer, and gives its
// own.
func TestOldFolderOpens(t *testing.T) {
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
		t.Errorf("before the start it has %s", out)
	}
	old.start()
	peer.join(old)
	load := peer.command("g2g", "data", "load", "--dir", peer.dir, "-")
	load.Stdin = strings.NewReader("7,8\n9,10.5\n")
	if out, err := load.CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	peer.start()
	await(t, []*site{old, peer}, "signatures<0.0001")
	if out := old.run("status"); old.ready["name"] != "old" || !strings.Contains(out, "3 local, 2 received") {
		t.Errorf("after it: %s", out)
	}
	if out := peer.run("data", "stat"); !strings.Contains(out, "samples    5") {
		t.Errorf("the peer has %s", out)
	}
}
