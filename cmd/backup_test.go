package cmd

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// truncatingNode reports success after sending only the start of a gzip header.
type truncatingNode struct{ *clitest.FakeNode }

func (truncatingNode) Backup(_ *adminpb.BackupRequest, stream grpc.ServerStreamingServer[adminpb.BackupResponse]) error {
	return stream.Send(&adminpb.BackupResponse{Data: []byte{0x1f, 0x8b, 8}})
}

// A backup that fails does not overwrite the file, even with --force, and leaves no temporary file.
func TestFailedBackupKeepsTheEarlierOne(t *testing.T) {
	shows := []*adminpb.Snapshot{{Self: &adminpb.Self{}}}
	old := clitest.ServeFake(t, &clitest.FakeNode{Shows: shows}) // FakeNode does not implement Backup
	truncating := &clitest.FakeNode{Shows: shows}
	clitest.ServeAdmin(t, truncating, truncatingNode{truncating})
	for want, node := range map[string]*clitest.FakeNode{
		"the running node does not support online backups": old,
		"the archive is truncated":                         truncating,
	} {
		path := filepath.Join(t.TempDir(), "backup.tar.gz")
		if err := os.WriteFile(path, []byte("earlier"), 0o600); err != nil {
			t.Fatal(err)
		}
		for _, file := range []string{path, "-"} {
			if got := run(t, "", nil, "backup", file, "--force", "--dir", node.Dir); got.code != cli.ExitFailed || !strings.Contains(got.err, want) {
				t.Errorf("backup %s: exit %d, %q; want %q", file, got.code, got.err, want)
			}
		}
		entries, _ := os.ReadDir(filepath.Dir(path))
		if data, _ := os.ReadFile(path); string(data) != "earlier" || len(entries) != 1 {
			t.Errorf("%s: the file holds %q and its directory %v, want only the earlier backup", want, data, entries)
		}
	}
}
