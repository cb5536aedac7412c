package integration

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
	failing := clitest.ServeFake(t, &clitest.FakeNode{Shows: shows}) // FakeNode does not implement Backup
	truncating := &clitest.FakeNode{Shows: shows}
	clitest.ServeAdmin(t, truncating, truncatingNode{truncating})
	for want, node := range map[string]*clitest.FakeNode{
		"method Backup not implemented": failing,
		"the archive is truncated":      truncating,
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

// archivingNode sends a valid archive.
type archivingNode struct {
	*clitest.FakeNode
	archive []byte
}

func (n archivingNode) Backup(_ *adminpb.BackupRequest, stream grpc.ServerStreamingServer[adminpb.BackupResponse]) error {
	return stream.Send(&adminpb.BackupResponse{Data: n.archive})
}

// The command warns unless the running node has saved its pending changes for the backup.
func TestBackupWarnsOfUnsavedChanges(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "node")
	if got := run(t, "", nil, "init", "--dir", dir, "--listen", "127.0.0.1:0", "--register", "127.0.0.1:0"); got.code != 0 {
		t.Fatalf("init: got exit %d and %q, want 0", got.code, got.err)
	}
	archive := []byte(run(t, "", nil, "backup", "-", "--dir", dir).out)
	for _, c := range []struct {
		self  *adminpb.Self
		warns bool
	}{
		{&adminpb.Self{}, false},
		{&adminpb.Self{DiskError: "no space left on device"}, true},
	} {
		node := &clitest.FakeNode{Shows: []*adminpb.Snapshot{{Self: c.self}}}
		clitest.ServeAdmin(t, node, archivingNode{node, archive})
		got := run(t, "", nil, "backup", "-", "--dir", node.Dir)
		if warned := strings.Contains(got.err, "may lack recent changes"); got.code != 0 || warned != c.warns {
			t.Errorf("%v: got exit %d and %q, want 0 and a warning: %t", c.self, got.code, got.err, c.warns)
		}
	}
}
