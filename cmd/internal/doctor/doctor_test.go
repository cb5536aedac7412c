package doctor

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// Doctor reports a handler program that cannot run, or that other users can replace.
func TestDoctorOfHandlerPrograms(t *testing.T) {
	testenv.NeedPrograms(t, "/bin/sh")
	root, err := filepath.EvalSymlinks(t.TempDir()) // the findings name resolved paths
	if err != nil {
		t.Fatal(err)
	}
	writeScript := func(name string, mode os.FileMode) string {
		path := filepath.Join(root, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte("#!/bin/sh\n"), 0o600), os.Chmod(path, mode)); err != nil {
			t.Fatal(err)
		}
		return path
	}
	private := writeScript("fine", 0o700)
	notExecutable := writeScript("plain", 0o600)
	worldWritable := writeScript("open", 0o777)
	groupWritable := writeScript("group", 0o770)
	inSharedDir := writeScript("shared/moved", 0o700)
	// Let everyone write to the shared directory, and link to the world-writable script.
	if err := errors.Join(os.Chmod(filepath.Dir(inSharedDir), 0o777), os.Symlink(worldWritable, filepath.Join(root, "link"))); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		run  []string
		want string // a prefix of "LEVEL on FINDING\n"
	}{
		{[]string{private, "/dev/null", "word"}, "ok on 1 handler can run\n"},
		{[]string{"/bin/sh", notExecutable}, "ok on 1 handler can run\n"},
		{[]string{filepath.Join(root, "none")}, "problem on cannot run the handler for dead events: "},
		{[]string{notExecutable}, "problem on cannot run the handler for dead events: "},
		{[]string{worldWritable}, "problem on " + worldWritable + " has mode 0777: other users can replace the handler program\n"},
		{[]string{"/bin/sh", filepath.Join(root, "link")}, "problem on " + worldWritable + " has mode 0777: "},
		{[]string{groupWritable}, "warning on " + groupWritable + " has mode 0770: users in its group can replace"},
		{[]string{inSharedDir}, "problem on " + filepath.Dir(inSharedDir) + " has mode 0777: other users"},
	} {
		d := &doctor{dir: root}
		d.programs(config.Config{On: []config.Handler{{Event: []string{"dead"}, Run: c.run}}})
		if len(d.found) != 1 || !strings.HasPrefix(d.found[0].Level+" on "+d.found[0].What+"\n", c.want) {
			t.Errorf("%q: %+v, want %s", c.run, d.found, c.want)
		}
	}
}

// Doctor reports a certificate that is missing, not yet valid, overdue or expired, and a peer whose clock is
// ahead.
func TestDoctorChecksCertificateAndClock(t *testing.T) {
	// In the fixture, the node's certificate is valid from Unix time 1,700,000,000 to 1,700,086,400, and the time
	// is 2 seconds after the start. Each key is the expected level, check and finding.
	for want, change := range map[string]func(*adminpb.Snapshot){
		"ok leaf epoch 6": func(*adminpb.Snapshot) {},
		"problem clock the certificate is not valid for another 2m00s": func(s *adminpb.Snapshot) { s.TimeMs = 1_699_999_880_000 },
		"problem leaf the certificate expired 2.0s ago":                func(s *adminpb.Snapshot) { s.TimeMs = 1_700_086_402_000 },
		"warning leaf the certificate is overdue for rotation":         func(s *adminpb.Snapshot) { s.TimeMs = 1_700_080_000_000 },
		"problem leaf the node has no certificate":                     func(s *adminpb.Snapshot) { s.Self.Leaf = nil },
		// Certificates are backdated by 3600 seconds, so node-b issued this one 998 seconds after the current
		// time.
		"warning clock the certificate of node-b is dated 16m38s in the future": func(s *adminpb.Snapshot) { s.Peers[0].Leaf.NotBefore = 1_700_000_000 - 2600 },
	} {
		s := clitest.FakeSnapshot()
		change(s)
		d := &doctor{a: &cli.App{}}
		d.certificate(api.SnapshotOf(s))
		var found strings.Builder
		for _, f := range d.found {
			fmt.Fprintf(&found, "%s %s %s\n", f.Level, f.Check, f.What)
		}
		clitest.WantContains(t, found.String(), want)
	}
}

// Doctor distinguishes a full disk from a lack of permission by the error of its test write.
func TestDoctorChecksTheDisk(t *testing.T) {
	for wantFinding, err := range map[string]error{
		"ok disk the data directory is writable": nil,
		"problem disk disk writes fail, so the node cannot issue tokens, admit nodes or revoke access: no space left on device": syscall.ENOSPC,
		"problem disk the current user cannot write to the data directory: permission denied":                                   syscall.EACCES,
	} {
		d := &doctor{a: &cli.App{}}
		d.disk(err)
		if got := d.found[0].Level + " disk " + d.found[0].What; got != wantFinding {
			t.Errorf("got %q, want %q", got, wantFinding)
		}
	}
	if err := tryWrite(filepath.Join(t.TempDir(), "none")); err == nil {
		t.Error("tryWrite succeeded in a directory that does not exist")
	}
}

// Doctor warns of live peers that share a name, and does not count dead ones.
func TestDoctorFindsDuplicatePeerNames(t *testing.T) {
	s := clitest.FakeSnapshot()
	for _, p := range s.Peers {
		p.Name = "twin"
	}
	d := &doctor{a: &cli.App{}}
	d.names(api.SnapshotOf(s))
	if len(d.found) != 1 || d.found[0].What != "2 peers share the name twin" { // of the fixture's three peers, one is dead
		t.Errorf("got %+v, want one finding that 2 peers share the name", d.found)
	}
}

// boundAs accepts a bound address only if it can result from the configured one. Port 0 matches any port, a
// wildcard matches either wildcard, and a host name matches any IP address.
func TestBoundAs(t *testing.T) {
	for _, c := range []struct {
		configured, bound string
		want              bool
	}{
		{":7401", "[::]:7401", true}, {":7401", "0.0.0.0:7401", true}, {":7401", "127.0.0.1:7401", false}, {":7401", "[::]:7402", false},
		{":0", "[::]:31234", true}, {"127.0.0.1:0", "127.0.0.1:9", true}, {"127.0.0.1:0", "[::]:9", false}, {"0.0.0.0:1", "[::]:1", true},
		{"localhost:1", "127.0.0.1:1", true}, {"localhost:1", "127.0.0.1:2", false}, {"nonsense", "127.0.0.1:2", false},
	} {
		if boundAs(c.configured, c.bound) != c.want {
			t.Errorf("boundAs(%q, %q) = %t, want %t", c.configured, c.bound, !c.want, c.want)
		}
	}
}

// kindOf classifies advertised addresses. seenElsewhere is true only for a valid, non-loopback IP address that is
// not advertised.
func TestKindsOfAddresses(t *testing.T) {
	for address, want := range map[string]string{
		"127.0.0.1:1": "loopback", "[::1]:1": "loopback", "10.1.2.3:1": "private", "192.168.0.1:1": "private", "[fd00::1]:1": "private",
		"[fe80::1]:1": "private", "192.0.2.1:1": "public", "[2001:db8::1]:1": "public", "localhost:1": "name",
	} {
		if got, err := kindOf(address); got != want || err != nil {
			t.Errorf("kindOf(%q) = %s, %v; want %s", address, got, err, want)
		}
	}
	if err := resolve(t.Context(), "localhost:1"); err != nil {
		t.Error(err)
	}
	if resolve(t.Context(), "does-not-exist.invalid:1") == nil {
		t.Error("resolved a name that does not exist")
	}
	advertised := []string{"192.0.2.1:7401", "[2001:db8::1]:7401"}
	for host, want := range map[string]bool{"192.0.2.1": false, "2001:db8::1": false, "192.0.2.2": true, "127.0.0.1": false, "": false} {
		if got := seenElsewhere(host, advertised); got != want {
			t.Errorf("seenElsewhere(%q) = %t, want %t", host, got, want)
		}
	}
	if seenElsewhere("192.0.2.2", []string{"g2g.example:7401"}) {
		t.Error("seenElsewhere = true for an advertised DNS name, which can stand for any host")
	}
}
