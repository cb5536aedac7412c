package integration

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/store"
)

// Doctor reports files that do not belong to the owner of the data directory. The test runs as root, and first gives
// only the directory to another user.
func TestDoctorOfAnotherUsersFiles(t *testing.T) {
	clitest.NeedOtherUser(t)
	dir := founderDir(t)
	if err := os.Chown(dir, clitest.OtherUser, clitest.OtherUser); err != nil {
		t.Fatal(err)
	}
	found, code := runDoctor(t, dir)
	clitest.WantContains(t, found, "problem files state.db is owned by user 0, so the node cannot use it when running as the directory's owner, user 4242", "problem files identity.key is owned by user 0")
	if code != cli.ExitUnhealthy {
		t.Errorf("doctor: exit %d (want %d)", code, cli.ExitUnhealthy)
	}

	// Giving the files to that user too resolves the problem.
	for _, name := range []string{store.StateFile, store.IdentityFile, store.FounderFile, store.ConfigFile} {
		if err := os.Chown(filepath.Join(dir, name), clitest.OtherUser, clitest.OtherUser); err != nil {
			t.Fatal(err)
		}
	}
	if found, _ = runDoctor(t, dir); strings.Contains(found, "is owned by") {
		t.Errorf("doctor still reports an owner after the chown:\n%s", found)
	}
}
