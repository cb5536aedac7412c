package doctor

import (
	"path/filepath"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
)

// A user who cannot read the data directory gets that one finding, and none of the failures that follow from it.
func TestDoctorOfAnotherUsersDirectory(t *testing.T) {
	clitest.NeedOtherUser(t)
	d := &doctor{a: &cli.App{}, dir: filepath.Join(t.TempDir(), "a")}
	c := config.Default()
	c.Name, c.Gossip.Listen, c.Register.Listen = "a", "127.0.0.1:0", "127.0.0.1:0"
	if _, err := local.Found(d.dir, c, local.FoundOptions{}); err != nil {
		t.Fatal(err)
	}
	// Run the checks as another user. The file system user ID applies to one thread, so stay on that thread.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	if err := syscall.Setfsuid(clitest.OtherUser); err != nil {
		t.Fatal(err)
	}
	d.examine(t.Context())
	if err := syscall.Setfsuid(0); err != nil {
		t.Fatal(err)
	}
	if len(d.found) != 1 || !strings.HasSuffix(d.found[0].What, ": permission denied") || !strings.Contains(d.found[0].Hint, "runuser") {
		t.Errorf("got %+v, want one finding: permission denied, with a hint about runuser", d.found)
	}
}
