package e2e

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
)

// rowsFile writes a table with the rows numbered from first to last, and returns its path.
func rowsFile(t *testing.T, first, last int) string {
	t.Helper()
	var table strings.Builder
	for i := first; i <= last; i++ {
		fmt.Fprintf(&table, "%d.5,%d.25\n", i, i%97)
	}
	path := filepath.Join(t.TempDir(), "rows.csv")
	if err := os.WriteFile(path, []byte(table.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// A dataReport has the fields that these tests read from g2g data stat and g2g data load.
type dataReport struct {
	Hash         string
	Added, Count int
	Duplicates   int
	Warnings     []string
}

// runData runs a subcommand of g2g data, and returns its JSON output.
func (s *site) runData(args ...string) (report dataReport) {
	s.t.Helper()
	if err := json.Unmarshal([]byte(s.run("data", append(args, "-o", "json")...)), &report); err != nil {
		s.t.Fatal(err)
	}
	return report
}

// holdsExactly reports whether the node stores the rows of a file and no others. It does not rely on hashes.
func (s *site) holdsExactly(file string) bool {
	s.t.Helper()
	preview := s.runData("load", "--dry-run", file)
	stored := s.runData("stat").Count
	return preview.Added+preview.Duplicates == stored && preview.Count == stored
}

// awaitRows waits until the node stores the rows of a file and no others.
func (s *site) awaitRows(file string) {
	s.t.Helper()
	pollUntil(s.t, clitest.Timeout, func() error {
		if !s.holdsExactly(file) {
			return fmt.Errorf("%s does not hold the expected rows:\n%s", s.name, s.run("data", "stat"))
		}
		return nil
	})
}

// waitReplicated runs g2g wait --for replicated, and returns its messages and whether it succeeded.
func (s *site) waitReplicated(timeout time.Duration) (messages string, met bool) {
	out, err := s.command("g2g", "wait", "--dir", s.dir, "--for", "replicated", "--timeout", timeout.String()).CombinedOutput()
	return string(out), err == nil
}

// Once replicated holds on the loading node, its replicating peers have the same hash. The wait counts a peer that does not
// replicate, and never vouches for one that is frozen or stopped.
func TestWaitForReplicated(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	origin, replica, frozen, off := newSite(t, "origin"), newSite(t, "replica"), newSite(t, "frozen"), newSite(t, "off")
	off.env = []string{"G2G_DATA_RATE=0"}
	network(t, []*site{origin, replica, frozen, off})

	origin.run("data", "load", rowsFile(t, 1, 500))
	messages, _ := origin.waitReplicated(clitest.Timeout)
	clitest.WantContains(t, messages, ": replicated (checked 3 of 3 other members: 2 same, 1 not replicating)\n")
	checkSameHash(t, origin, replica, frozen)
	if got := off.runData("stat"); got.Count != 0 || got.Hash != "" {
		t.Errorf("the node with data.rate 0 has %d samples and the hash %q, want none", got.Count, got.Hash)
	}

	if err := frozen.process.Process.Signal(syscall.SIGSTOP); err != nil {
		t.Fatal(err)
	}
	origin.run("data", "load", rowsFile(t, 501, 501))
	// On a slow machine, the frozen peer may already have stopped being active.
	if messages, met := origin.waitReplicated(time.Second); met && !strings.Contains(messages, "not checked: 1 ") {
		t.Errorf("the wait vouched for a frozen peer: %s", messages)
	}
	frozen.kill()
	messages, _ = origin.waitReplicated(clitest.Timeout)
	clitest.WantContains(t, messages, ": replicated (checked 2 of 3 other members: 1 same, 1 not replicating; not checked: 1 ")
	checkSameHash(t, origin, replica)
	checkWarnsOfDisplacement(t, replica)

	replica.stop()
	checkSameHash(t, origin, replica)
	checkRefusesDisplacement(t, replica)
}

func checkSameHash(t *testing.T, origin *site, replicas ...*site) {
	t.Helper()
	want := origin.runData("stat").Hash
	if published := origin.snapshot().Self.Status.Data.Hash; want == "" || published != want {
		t.Errorf("%s has the hash %q in data stat and %q in status, want the same nonempty one", origin.name, want, published)
	}
	for _, s := range replicas {
		if got := s.runData("stat").Hash; got != want {
			t.Errorf("%s has the hash %q, want %q", s.name, got, want)
		}
	}
}

// checkWarnsOfDisplacement previews a load that leaves no capacity for the samples that the node has received.
func checkWarnsOfDisplacement(t *testing.T, s *site) {
	t.Helper()
	preview := s.runData("load", "--dry-run", rowsFile(t, 1001, 1000+store.MaxSamples))
	clitest.WantContains(t, strings.Join(preview.Warnings, "\n"), "this load would displace samples of other nodes")
}

// checkRefusesDisplacement tries the same load on a stopped node, which cannot know whether its samples have other copies.
func checkRefusesDisplacement(t *testing.T, s *site) {
	t.Helper()
	_, messages, code := s.tryLine("data load " + rowsFile(t, 1001, 1000+store.MaxSamples))
	if code != cli.ExitFailed {
		t.Errorf("the load exited with status %d, want %d", code, cli.ExitFailed)
	}
	clitest.WantContains(t, messages, "would have to drop 501 samples of other nodes")
}

// g2g leave succeeds if only one of two members has space for the samples, but warns that a crash would now lose them.
func TestLeaveWarnsOfMissingReplicas(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	origin, large, small := newSite(t, "a"), newSite(t, "b"), newSite(t, "c")
	small.env = []string{"G2G_DATA_CAPACITY=10"}
	network(t, []*site{origin, large, small})
	origin.run("data", "load", rowsFile(t, 1, 100))

	_, messages, code := origin.tryLine("leave")
	origin.kill() // collects the process
	if code != cli.ExitDone {
		t.Errorf("g2g leave exited with status %d, want 0", code)
	}
	clitest.WantContains(t, messages, "may be on only one running member")
}

// Over capacity, replicated holds once every sample has another copy. Members that leave hand over their last copies while
// the others have space, and g2g leave says when they have not.
func TestLeaveHandsOverSamples(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	const loads = 40
	sites := []*site{newSite(t, "a"), newSite(t, "b"), newSite(t, "c"), newSite(t, "d")}
	for _, s := range sites {
		s.env = []string{"G2G_DATA_CAPACITY=110"}
	}
	network(t, sites)
	for i, s := range sites {
		s.run("data", "load", rowsFile(t, i*loads+1, (i+1)*loads))
	}
	messages, _ := sites[0].waitReplicated(clitest.Timeout)
	clitest.WantContains(t, messages, "each sample of this node has another copy")

	sites[0].leave()
	sites[1].leave()
	rows := map[string]bool{}
	for _, s := range sites[2:] {
		for row := range strings.FieldsSeq(s.run("data", "export")) {
			rows[row] = true
		}
	}
	if len(rows) != len(sites)*loads {
		t.Errorf("%d samples are left, want %d", len(rows), len(sites)*loads)
	}

	_, messages, code := sites[2].tryLine("leave")
	sites[2].kill() // collects the process
	if code != cli.ExitUnreachable {
		t.Errorf("g2g leave exited with status %d, want %d", code, cli.ExitUnreachable)
	}
	clitest.WantContains(t, messages, "has left, but could not hand over")

	_, messages, code = sites[3].tryLine("leave")
	sites[3].kill()
	if code != cli.ExitDone {
		t.Errorf("g2g leave of the last node exited with status %d, want 0", code)
	}
	clitest.WantContains(t, messages, "may hold the only copy of its 110 samples")
}
