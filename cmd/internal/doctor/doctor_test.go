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
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// Doctor reports a handler program that cannot run, or that other users can replace.
func TestDoctorOfHandlerPrograms(t *testing.T) {
	testenv.NeedPrograms(t, "/bin/sh")
	top, err := filepath.EvalSymlinks(t.TempDir()) // the findings name resolved paths
	if err != nil {
		t.Fatal(err)
	}
	file := func(name string, mode os.FileMode) string {
		path := filepath.Join(top, name)
		if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, []byte("#!/bin/sh\n"), 0o600), os.Chmod(path, mode)); err != nil {
			t.Fatal(err)
		}
		return path
	}
	fine, plain, open, group := file("fine", 0o700), file("plain", 0o600), file("open", 0o777), file("group", 0o770)
	moved := file("shared/moved", 0o700)
	if err := errors.Join(os.Chmod(filepath.Dir(moved), 0o777), os.Symlink(open, filepath.Join(top, "link"))); err != nil {
		t.Fatal(err)
	}
	for _, c := range []struct {
		run  []string
		want string
	}{
		{[]string{fine, "/dev/null", "word"}, "ok on 1 handler can run\n"},
		{[]string{"/bin/sh", plain}, "ok on 1 handler can run\n"},
		{[]string{filepath.Join(top, "none")}, "problem on cannot run the handler for dead events: "},
		{[]string{plain}, "problem on cannot run the handler for dead events: "},
		{[]string{open}, "problem on " + open + " has mode 0777: other users can replace the handler program\n"},
		{[]string{"/bin/sh", filepath.Join(top, "link")}, "problem on " + open + " has mode 0777: "},
		{[]string{group}, "warning on " + group + " has mode 0770: users in its group can replace"},
		{[]string{moved}, "problem on " + filepath.Dir(moved) + " has mode 0777: other users"},
	} {
		d := &doctor{dir: top}
		d.programs(config.Config{On: []config.Handler{{Event: []string{"dead"}, Run: c.run}}})
		if len(d.found) != 1 || !strings.HasPrefix(d.found[0].Level+" on "+d.found[0].What+"\n", c.want) {
			t.Errorf("%q: %+v, want %s", c.run, d.found, c.want)
		}
	}
}

func TestDoctorChecksCertificateAndClock(t *testing.T) {
	for want, change := range map[string]func(*adminpb.Snapshot){
		"ok leaf epoch 6": func(*adminpb.Snapshot) {},
		"problem clock the certificate is not valid for another 2m00s":          func(s *adminpb.Snapshot) { s.TimeMs = 1_699_999_880_000 },
		"problem leaf the certificate expired 2.0s ago":                         func(s *adminpb.Snapshot) { s.TimeMs = 1_700_086_402_000 },
		"warning leaf the certificate is overdue for rotation":                  func(s *adminpb.Snapshot) { s.TimeMs = 1_700_080_000_000 },
		"problem leaf the node has no certificate":                              func(s *adminpb.Snapshot) { s.Self.Leaf = nil },
		"warning clock the certificate of node-b is dated 16m38s in the future": func(s *adminpb.Snapshot) { s.Peers[0].Leaf.NotBefore = 1_700_000_000 - 2600 },
	} {
		s := clitest.FakePicture()
		change(s)
		d := &doctor{a: &cli.App{}}
		d.certificate(api.PictureOf(s))
		var found strings.Builder
		for _, f := range d.found {
			fmt.Fprintf(&found, "%s %s %s\n", f.Level, f.Check, f.What)
		}
		clitest.WantContains(t, found.String(), want)
	}
}

func TestDoctorChecksTheDisk(t *testing.T) {
	for want, err := range map[string]error{
		"ok disk the data directory is writable": nil,
		"problem disk disk writes fail, so the node cannot issue tokens, admit nodes or revoke access: no space left on device": syscall.ENOSPC,
		"problem disk the current user cannot write to the data directory: permission denied":                                   syscall.EACCES,
	} {
		d := &doctor{a: &cli.App{}}
		d.disk(err)
		if got := d.found[0].Level + " disk " + d.found[0].What; got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	if err := tryWrite(filepath.Join(t.TempDir(), "none")); err == nil {
		t.Error("tryWrite succeeded in a directory that does not exist")
	}
}

func TestDoctorFindsDuplicatePeerNames(t *testing.T) {
	s := clitest.FakePicture()
	for _, p := range s.Peers {
		p.Name = "twin"
	}
	d := &doctor{a: &cli.App{}}
	d.names(api.PictureOf(s))
	if len(d.found) != 1 || d.found[0].What != "2 peers share the name twin" { // the third is dead
		t.Errorf("got %+v, want one finding that 2 peers share the name", d.found)
	}
}

func TestBoundAs(t *testing.T) {
	for _, c := range []struct {
		wanted, bound string
		fits          bool
	}{
		{":7401", "[::]:7401", true}, {":7401", "0.0.0.0:7401", true}, {":7401", "127.0.0.1:7401", false}, {":7401", "[::]:7402", false},
		{":0", "[::]:31234", true}, {"127.0.0.1:0", "127.0.0.1:9", true}, {"127.0.0.1:0", "[::]:9", false}, {"0.0.0.0:1", "[::]:1", true},
		{"localhost:1", "127.0.0.1:1", true}, {"localhost:1", "127.0.0.1:2", false}, {"nonsense", "127.0.0.1:2", false},
	} {
		if boundAs(c.wanted, c.bound) != c.fits {
			t.Errorf("boundAs(%q, %q) = %t, want %t", c.wanted, c.bound, !c.fits, c.fits)
		}
	}
}

func TestKindsOfAddresses(t *testing.T) {
	for address, want := range map[string]string{
		"127.0.0.1:1": "loopback", "[::1]:1": "loopback", "10.1.2.3:1": "private", "192.168.0.1:1": "private", "[fd00::1]:1": "private",
		"[fe80::1]:1": "private", "192.0.2.1:1": "public", "[2001:db8::1]:1": "public", "localhost:1": "name",
	} {
		if got, err := kindOf(t.Context(), address); got != want || err != nil {
			t.Errorf("kindOf(%q) = %s, %v; want %s", address, got, err, want)
		}
	}
	if _, err := kindOf(t.Context(), "does-not-exist.invalid:1"); err == nil {
		t.Error("kindOf resolved a name that does not exist")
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
