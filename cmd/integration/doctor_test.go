package integration

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/cmd/internal/doctor"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// runDoctor runs g2g doctor on dir. It returns the findings, one "level check what" per line, and the exit code. It fails the
// test if a warning or a problem has no hint.
func runDoctor(t *testing.T, dir string) (found string, code int) {
	t.Helper()
	got := run(t, "", nil, "doctor", "--dir", dir, "-o", "jsonl")
	var b strings.Builder
	for line := range strings.Lines(got.out) {
		var f doctor.Finding
		if err := json.Unmarshal([]byte(line), &f); err != nil {
			t.Fatalf("parse finding %q: %v", line, err)
		}
		if f.Level != doctor.LevelOK && f.Hint == "" {
			t.Errorf("%s %s: %s: no hint", f.Level, f.Check, f.What)
		}
		fmt.Fprintf(&b, "%s %s %s\n", f.Level, f.Check, f.What)
	}
	return b.String(), got.code
}

// founderDir runs g2g init with ephemeral ports and returns the data directory.
func founderDir(t *testing.T) string {
	t.Helper()
	return founderDirIn(t, t.TempDir())
}

func founderDirIn(t *testing.T, parent string) string {
	t.Helper()
	dir := filepath.Join(parent, "a")
	got := run(t, "", nil, "init", "-q", "--dir", dir, "--name", "a", "--listen", "127.0.0.1:0", "--register", "127.0.0.1:0")
	if got.code != cli.ExitDone {
		t.Fatal(got.err)
	}
	return dir
}

// A missing data directory is a problem. An empty one only causes warnings, and doctor creates no files in it.
func TestDoctorWithoutState(t *testing.T) {
	found, code := runDoctor(t, filepath.Join(t.TempDir(), "none"))
	clitest.WantContains(t, found, "problem folder data directory ", "none does not exist\n")
	if code != cli.ExitUnhealthy || strings.Count(found, "\n") != 1 {
		t.Errorf("missing directory: got exit %d, want %d and one finding:\n%s", code, cli.ExitUnhealthy, found)
	}
	empty := t.TempDir()
	if err := os.Chmod(empty, 0o700); err != nil {
		t.Fatal(err)
	}
	found, code = runDoctor(t, empty)
	clitest.WantContains(t, found, "warning identity identity.key does not exist yet", "warning node no node is running", "ok state state.db does not exist yet", "the default settings apply")
	if code != cli.ExitDone && !strings.Contains(found, "problem ports") { // the default ports may be in use
		t.Errorf("empty directory: got exit %d, want %d:\n%s", code, cli.ExitDone, found)
	}
	if files, err := os.ReadDir(empty); err != nil || len(files) > 0 {
		t.Errorf("doctor created files in the empty directory: %v, %v", files, err)
	}
}

// After g2g init, doctor finds no problem, but warns for as long as the founder key is in the data directory.
func TestDoctorOfAFounder(t *testing.T) {
	dir := founderDir(t)
	found, code := runDoctor(t, dir)
	clitest.WantContains(t, found, "ok identity g2gn1_", "warning founder founder.key is in the data directory", "ok config ", "ok clock ", "warning node no node is running",
		"ok state the node is a member of g2gw1_", "ok ports gossip.listen 127.0.0.1:0 is free", "ok ports register.listen 127.0.0.1:0 is free")
	if code != cli.ExitDone {
		t.Errorf("got exit %d, want %d:\n%s", code, cli.ExitDone, found)
	}
	if err := os.Remove(filepath.Join(dir, store.FounderFile)); err != nil {
		t.Fatal(err)
	}
	if found, _ = runDoctor(t, dir); strings.Contains(found, "founder") {
		t.Errorf("doctor still reports the founder key after its removal:\n%s", found)
	}
}

// Each case damages a new data directory. Doctor must name the problem and exit with ExitUnhealthy.
func TestDoctorFindsDamage(t *testing.T) {
	for name, c := range map[string]struct {
		damage func(t *testing.T, dir string) error
		want   string
	}{
		"readable directory":   {func(_ *testing.T, dir string) error { return os.Chmod(dir, 0o755) }, "problem folder "},
		"readable identity":    {func(_ *testing.T, dir string) error { return os.Chmod(filepath.Join(dir, store.IdentityFile), 0o644) }, "problem files identity.key has mode 0644"},
		"readable founder key": {func(_ *testing.T, dir string) error { return os.Chmod(filepath.Join(dir, store.FounderFile), 0o604) }, "problem files founder.key has mode 0604"},
		"readable state":       {func(_ *testing.T, dir string) error { return os.Chmod(filepath.Join(dir, store.StateFile), 0o644) }, "problem files state.db has mode 0644"},
		"writable config":      {func(_ *testing.T, dir string) error { return os.Chmod(filepath.Join(dir, config.FileName), 0o666) }, "problem config g2g.toml has mode 0666"},
		"missing identity":     {func(_ *testing.T, dir string) error { return os.Remove(filepath.Join(dir, store.IdentityFile)) }, "problem identity identity.key is missing, and the existing state.db cannot be used without it"},
		"damaged identity":     {func(_ *testing.T, dir string) error { return clitest.WriteFile(dir, store.IdentityFile, "-----BEGIN") }, "problem identity read key "},
		"foreign identity":     {func(t *testing.T, dir string) error { return moveIn(founderDir(t), dir, store.IdentityFile) }, "problem state read membership: identity.key belongs to node g2gn1_"},
		"empty state":          {func(_ *testing.T, dir string) error { return clitest.WriteFile(dir, store.StateFile, "") }, "problem state open data directory "},
		"truncated state": {func(_ *testing.T, dir string) error {
			return os.Truncate(filepath.Join(dir, store.StateFile), 2*int64(os.Getpagesize()))
		}, "state.db is damaged: the file is truncated"},
		"undersized state": {func(_ *testing.T, dir string) error {
			return os.Truncate(filepath.Join(dir, store.StateFile), int64(os.Getpagesize())+900)
		}, "state.db is damaged: file size too small"},
		"unknown setting": {func(_ *testing.T, dir string) error { return clitest.WriteFile(dir, config.FileName, "nam = 1") }, "problem config configuration: "},
		"clock set back": {func(_ *testing.T, dir string) error {
			return clitest.SetModTime(dir, config.FileName, time.Hour-time.Second) // a coarse clock may not advance before the check
		}, "problem clock g2g.toml has a modification time 59m"},
		"port in use": {takePort, "problem ports gossip.listen: listen tcp 127.0.0.1:"},
	} {
		t.Run(name, func(t *testing.T) {
			// A damaged database stays mapped. Windows then cannot delete it, which t.TempDir would take for a failure.
			dir := founderDirIn(t, testenv.ShortTempDir(t))
			if err := c.damage(t, dir); err != nil {
				t.Fatal(err)
			}
			if runtime.GOOS == "windows" && (strings.Contains(c.want, "mode") || name == "readable directory") {
				t.Skip("Windows has no file modes")
			}
			if runtime.GOOS == "windows" && name == "truncated state" {
				c.want = "state.db is damaged: " // bbolt pads the file before it maps it, and then finds empty pages
			}
			found, code := runDoctor(t, dir)
			clitest.WantContains(t, found, c.want)
			if code != cli.ExitUnhealthy {
				t.Errorf("doctor: exit %d (want %d)", code, cli.ExitUnhealthy)
			}
		})
	}
}

// moveIn moves the named file from one directory to another.
func moveIn(from, to, name string) error {
	return os.Rename(filepath.Join(from, name), filepath.Join(to, name))
}

// takePort occupies a port until the test ends, and configures it as the gossip port of the node in dir.
func takePort(t *testing.T, dir string) error {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return err
	}
	t.Cleanup(func() { _ = l.Close() })
	return clitest.WriteFile(dir, config.FileName, fmt.Sprintf("name = \"a\"\n[gossip]\nlisten = %q\n", l.Addr()))
}

// ownPorts points the snapshot's addresses at listeners of this test, because doctor connects to them.
func ownPorts(t *testing.T, p *adminpb.Snapshot) *adminpb.Snapshot {
	t.Helper()
	for _, at := range []*string{&p.Self.GossipAddress, &p.Self.RegisterAddress} {
		*at = ownListener(t).Addr().String()
	}
	return p
}

// ownListener returns a loopback listener that stays open until the test ends.
func ownListener(t *testing.T) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = l.Close() })
	return l
}

// closedPort returns an address that this test holds but on which nothing listens: the local end of an outgoing connection.
func closedPort(t *testing.T) string {
	t.Helper()
	conn, err := net.Dial("tcp", ownListener(t).Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = conn.Close() })
	return conn.LocalAddr().String()
}

// Doctor checks a running node's addresses, peers, seed addresses, events and rules, and compares its settings with
// g2g.toml.
func TestDoctorOfARunningNode(t *testing.T) {
	p := ownPorts(t, clitest.FakeSnapshot())
	p.Self.Version = cli.BuildVersion().Version
	// Only the first observed address deserves a warning. The second is advertised, and the third is loopback.
	p.Self.Observed = []string{"198.51.100.7", "192.0.2.1", "127.0.0.1"}
	f := clitest.ServeFake(t, &clitest.FakeNode{
		// trips(0) is one ping without an answer.
		Shows: []*adminpb.Snapshot{p}, Shared: clitest.FakeSeeds(), Trips: trips(0),
		EventLog: []*adminpb.Event{
			{Kind: "clone", Severity: "error", Detail: "another node uses this node's identity"},
			{Kind: "refused", Severity: "warning", Name: "node-x", Detail: "token aa: used up"},
			{Kind: "refused", Severity: "warning", Name: "node-x", Detail: "token bb: expired"},
			{Kind: "dead", Severity: "error", Detail: "told by the peers"},
			{Kind: "rotated", Severity: "info", Detail: "epoch 7"},
		},
	})

	// Of the routes, a.A has a backend and a.B has none. Of the forwards, node-b provides a.C and no peer provides a.D.
	p.Peers[0].Serves = []string{"a.C"}
	p.Self.Order = []*adminpb.Place{{Position: 1, Id: p.Peers[0].Id, Name: p.Peers[0].Name}}
	backend := ownListener(t)
	p.Self.Routes = []*adminpb.ProxyRule{{Service: "a.A", Address: backend.Addr().String()}, {Service: "a.B", Address: closedPort(t)}}
	p.Self.Forwards = []*adminpb.ProxyRule{{Service: "a.C", Providers: 1}, {Service: "a.D"}}
	// The file disagrees with the running node about its name, seed addresses, gossip port and advertised address.
	if err := clitest.WriteFile(f.Dir, config.FileName, "name = \"other\"\nseeds = [\"x.example:1\"]\n[gossip]\nlisten = \":7401\"\nadvertise = [\"192.0.2.9:7401\"]\n[register]\nlisten = \":0\"\n"); err != nil {
		t.Fatal(err)
	}
	if err := clitest.SetModTime(f.Dir, config.FileName, time.Second); err != nil {
		t.Fatal(err)
	}
	found, code := runDoctor(t, f.Dir)
	clitest.WantContains(t, found,
		"ok route backend "+backend.Addr().String()+" for a.A is accepting connections",
		"problem route cannot connect to the backend for a.B: ",
		"ok forward 1 provider available for a.C",
		"warning forward no available peer serves a.D",
		"ok node node-a is running, uptime 1m05s",
		"warning config g2g.toml was modified after the node started, so some settings may not be in effect",
		"warning config name is set to other, but the running node is named node-a",
		"warning config gossip.listen is set to :7401, but the node is listening on "+p.Self.GossipAddress,
		"warning config gossip.advertise includes 192.0.2.9:7401, but the node is not advertising that address",
		"warning config seeds includes x.example:1, but the node has not loaded that seed address",
		"ok leaf epoch 6",
		"ok addresses 192.0.2.1:7401\n",
		"warning addresses peers see this node connecting from 198.51.100.7, which is not an advertised address",
		"warning peers node-c is dead (silent)",
		"warning peers node-d is late, unreachable",
		"warning peers ping to node-b failed: no answer",
		"warning services cannot reach a member at seed address c.example:1",
		`problem events 1 "clone" event in the last hour; most recent: another node uses`,
		`warning events 2 "refused" events in the last hour; most recent (peer node-x): token bb: expired`,
	)
	// Doctor reports neither the dead and rotated events nor the two harmless observed addresses.
	for _, unwanted := range []string{"told by the peers", "rotated", "from 192.0.2.1,", "from 127.0.0.1,"} {
		if strings.Contains(found, unwanted) {
			t.Errorf("unexpected %q in\n%s", unwanted, found)
		}
	}
	if code != cli.ExitUnhealthy {
		t.Errorf("doctor: exit %d (want %d)", code, cli.ExitUnhealthy)
	}
}

// Doctor does not claim that settings it cannot query are in effect, and does not suggest a restart for a value that the
// embedding program overrides.
func TestDoctorOfSettings(t *testing.T) {
	f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{ownPorts(t, clitest.FakeSnapshot())}})
	// configFindings writes g2g.toml, dates it age ago, and returns doctor's config findings. The fake node started 65
	// seconds ago.
	configFindings := func(text string, age time.Duration) string {
		t.Helper()
		if err := errors.Join(clitest.WriteFile(f.Dir, config.FileName, text), clitest.SetModTime(f.Dir, config.FileName, -age)); err != nil {
			t.Fatal(err)
		}
		var found strings.Builder
		for line := range strings.Lines(run(t, "", nil, "doctor", "--dir", f.Dir, "-o", "jsonl").out) {
			if strings.Contains(line, `"check":"config"`) {
				found.WriteString(line)
			}
		}
		return found.String()
	}
	for name, c := range map[string]struct {
		text           string
		age            time.Duration
		want, unwanted string
	}{
		"modified after the start":  {"[leaf]\nlife = \"2h\"\n", -time.Minute, "was modified after the node started", `"level":"problem"`},
		"modified before the start": {"[leaf]\nlife = \"2h\"\n", time.Hour, "g2g.toml is valid", "warning"},
		"name set by the program":   {"name = \"b\"\n", time.Hour, "overrides the file", "restart"},
		"no name in file":           {"", time.Hour, "g2g.toml is valid", "warning"},
	} {
		got := configFindings(c.text, c.age)
		if !strings.Contains(got, c.want) || strings.Contains(got, c.unwanted) {
			t.Errorf("%s: want %q and no %q in\n%s", name, c.want, c.unwanted, got)
		}
		if strings.Count(got, `"level":"ok"`) != 1 {
			t.Errorf("%s: want exactly one ok finding, that the file is valid:\n%s", name, got)
		}
	}
}

// Having no live peer is fine for a node that knows none, deserves a warning if its only peer has left, and is a problem
// if the node is isolated.
func TestDoctorOfANodeWithoutLivePeers(t *testing.T) {
	alone := ownPorts(t, clitest.FakeSnapshot())
	alone.Peers = nil
	isolated := ownPorts(t, clitest.FakeSnapshot())
	isolated.Peers, isolated.Self.Isolated = nil, true
	isolated.Self.Findings = health.Diagnose(isolated, health.Local{})
	isolated.Self.Findings[0].LastError = new("the link is down")
	isolated.Self.Diagnosed = true
	lastRunning := ownPorts(t, clitest.FakeSnapshot())
	lastRunning.Peers, lastRunning.Self.Isolated = lastRunning.Peers[:1], true
	lastRunning.Peers[0].State = api.StateLeft
	onlyDeadPeer := ownPorts(t, clitest.FakeSnapshot())
	onlyDeadPeer.Peers = onlyDeadPeer.Peers[1:2] // only node-c, which is dead
	for want, s := range map[string]*adminpb.Snapshot{
		"ok peers the node has no known peers":                                                       alone,
		"problem peers the node is isolated: 0 peers known, 0 alive; last error: the link is down\n": isolated,
		"warning peers this is the only running node: 1 peer left the network":                       lastRunning,
		"problem peers the node is isolated: 1 peer known, 0 alive":                                  onlyDeadPeer,
		"warning network the node is not a member of a network yet":                                  {Self: &adminpb.Self{Id: clitest.FakeID(1), Name: "node-a"}},
	} {
		f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{s}})
		found, _ := runDoctor(t, f.Dir)
		clitest.WantContains(t, found, want)
	}
}

// A stalled peer still responds, so the hint must not ask whether it is running.
func TestDoctorOfAStalledPeer(t *testing.T) {
	s := ownPorts(t, clitest.FakeSnapshot())
	s.Peers[1].Reason = "stalled"
	f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{s}})
	if got := run(t, "", nil, "doctor", "--dir", f.Dir); !strings.Contains(got.out, "the peer responds but is not producing heartbeats") {
		t.Errorf("doctor does not explain that the peer is stalled:\n%s", got.out)
	}
}

func TestDoctorOfANodeThatHangs(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	f := clitest.ServeFake(t, &clitest.FakeNode{Hangs: true})
	found, code := runDoctor(t, f.Dir)
	clitest.WantContains(t, found, "problem node the node is not responding on its admin socket")
	if code != cli.ExitUnhealthy {
		t.Errorf("doctor: exit %d (want %d)", code, cli.ExitUnhealthy)
	}
}
