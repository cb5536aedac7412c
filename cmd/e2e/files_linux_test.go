package e2e

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/cmd/internal/doctor"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/node/store"
)

// An outcome is how a node handles damage to one of its files.
type outcome bool

const (
	heals outcome = false // the node starts and works, and doctor says nothing about the file
	named outcome = true  // doctor names the file, with a remedy
)

// outcomes has a row for every file, and a column for each of the accidents.
var outcomes = map[string][4]outcome{
	//                      missing, empty, truncated, root's
	"identity.key":        {named, named, named, named},
	"founder.key":         {heals, named, named, named},
	"state.db":            {named, named, named, named},
	"g2g.toml":            {named, named, named, named},
	"g2g.toml.last":       {heals, heals, heals, named},
	"samples.db":          {heals, named, named, named},
	"grants.db":           {heals, heals, heals, named},
	"grants-copy.db":      {heals, heals, heals, named},
	"rulings.db":          {heals, heals, heals, named},
	"rulings-copy.db":     {heals, heals, heals, named},
	"revocations.db":      {heals, heals, heals, named},
	"revocations-copy.db": {heals, heals, heals, named},
	"admissions.db":       {heals, heals, heals, named},
	"queries":             {heals, heals, heals, named},
	"seeds":               {heals, heals, heals, named},
	"tags":                {heals, heals, heals, named},
	"restored":            {heals, heals, heals, named},
	"broadcasts.db":       {heals, heals, heals, named},
	"heard":               {heals, heals, heals, named},
	"handler-members":     {heals, heals, heals, named},
	"handler-queue":       {heals, heals, heals, named},
	"admin.sock":          {heals, heals, named, named},
	"admin.path":          {heals, heals, heals, named},
}

// accidents lists the kinds of damage to a file, in the order of the columns of outcomes.
var accidents = [4]struct {
	name  string
	apply func(path string) error
}{
	{"missing", os.Remove},
	{"empty", func(path string) error { return replaceFile(path, nil) }},
	{"truncated", truncate},
	{"root's", func(path string) error { return os.Chown(path, 0, 0) }},
}

// truncate cuts a file in the middle of its data. A database file is mostly unused space.
func truncate(path string) error {
	data, err := os.ReadFile(path)
	if err != nil { // a socket
		data = []byte("something else")
	}
	size := min(len(data)/2, 3*os.Getpagesize())
	for data[size-1] == '\n' || data[size] == '\n' { // a text file that ends with a whole line looks edited
		size--
	}
	return replaceFile(path, data[:size])
}

// replaceFile replaces whatever is at path with a regular file of the service user.
func replaceFile(path string, data []byte) error {
	return errors.Join(os.Remove(path), os.WriteFile(path, data, 0o600), os.Chown(path, clitest.OtherUser, clitest.OtherUser))
}

// TestAccidentsToEveryFile damages each file of a node that has no peer to help it. Afterward, the
// node must be the same node, with its evictions, its revocations and its settings.
func TestAccidentsToEveryFile(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	testenv.NeedPrograms(t, "sh", "cp", "chown", "setpriv", "sleep")
	clitest.NeedOtherUser(t)
	// Every case starts from a copy of the data directory model. The setup is a subtest, so that it releases its slot and
	// stops its nodes before the cases run.
	var model, backup, facts string
	t.Run("setup", func(setup *testing.T) {
		slots.hold(setup)
		model, backup = filepath.Join(sharedDir(t), "model"), filepath.Join(sharedDir(t), "backup.tar.gz")
		facts = makeEveryFile(setup, model, backup)
	})
	if t.Failed() {
		return
	}
	// The table must cover every file that a node can have, except the one that it only imports.
	known := slices.Sorted(maps.Keys(outcomes))
	current := slices.DeleteFunc(store.Files(), func(name string) bool { return name == store.ColumnsFile })
	if files := slices.Sorted(slices.Values(current)); !slices.Equal(files, known) {
		t.Fatalf("the store has the files\n%v, but the table has\n%v", files, known)
	}
	if files := namesIn(t, model); !slices.Equal(files, known) {
		t.Fatalf("a node that uses every feature has the files\n%v, but the table has\n%v", files, known)
	}
	// Each case spends most of its time waiting for absent peers, so the cases do not take the package's slots.
	running := make(semaphore, cap(slots))
	for name, row := range outcomes {
		for i, accident := range accidents {
			t.Run(name+"/"+accident.name, func(t *testing.T) {
				t.Parallel()
				running.hold(t)
				s := serviceSite(t, "a")
				asRoot(t, "cp", "-a", model, s.dir)
				if err := accident.apply(filepath.Join(s.dir, name)); err != nil {
					t.Fatal(err)
				}
				finding, reported := s.findingAbout(name)
				if outcome(reported) != row[i] {
					t.Fatalf("doctor names the file: %t, want %t: %+v", reported, row[i], finding)
				}
				if reported {
					s.tryToStart(name)
					if _, still := s.findingAbout(name); still { // the start may have replaced a file that holds nothing of value
						s.applyRemedy(finding.Hint, backup)
					}
				}
				s.start()
				if _, err := os.Stat(filepath.Join(s.dir, store.SamplesFile)); err != nil {
					s.loadSamples() // no peer has them
				}
				s.awaitFacts(facts)
				if found, ok := s.findingAbout(name); ok {
					t.Errorf("doctor still reports %+v", found)
				}
			})
		}
	}
}

// sharedDir returns a directory with a short path, in which every user can create files.
func sharedDir(t *testing.T) string {
	t.Helper()
	dir := testenv.ShortTempDir(t)
	if err := os.Chmod(dir, 0o777); err != nil {
		t.Fatal(err)
	}
	return dir
}

// serviceSite returns a site whose commands run as a user other than root.
func serviceSite(t *testing.T, name string) *site {
	t.Helper()
	program, err := exec.LookPath("g2g")
	if bin := filepath.Dir(program); errors.Join(err, os.Chmod(bin, 0o755), os.Chmod(filepath.Dir(bin), 0o755)) != nil {
		t.Fatalf("cannot share %s with other users", program)
	}
	top := sharedDir(t) // before the site, so that it is removed after the node has stopped
	s, user := newSite(t, name), strconv.Itoa(clitest.OtherUser)
	s.dir = filepath.Join(top, name)
	s.enter = []string{"setpriv", "--reuid", user, "--regid", user, "--clear-groups", "--pdeathsig", "KILL"}
	return s
}

// asRoot runs a program as the test's own user, which is root, rather than as the service user.
func asRoot(t testing.TB, program string, args ...string) {
	t.Helper()
	if out, err := exec.Command(program, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %q: %v: %s", program, args, err, out)
	}
}

func namesIn(t *testing.T, dir string) (names []string) {
	t.Helper()
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

const everyHandler = `
[[on]]
event = ["alive", "dead", "left"]
run = ["/bin/sh", "-c", "true"]
[[on]]
event = ["broadcast:job"]
allow = ["*"]
run = ["/bin/sh", "-c", 'read -r job; [ "$job" != blocks ] || exec sleep 300']
timeout = "5m"
`

// makeEveryFile leaves at model the data directory of a node that has used every feature, and returns
// the node's facts. Root does all of it, in a directory of the service user, who must own every file.
func makeEveryFile(t *testing.T, model, backup string) string {
	t.Helper()
	first, a, b, evicted := newSite(t, "a"), newSite(t, "a"), newSite(t, "b"), newSite(t, "evicted")
	a.dir = model
	for _, s := range []*site{first, a} {
		if err := errors.Join(os.Mkdir(s.dir, 0o700), os.Chown(s.dir, clitest.OtherUser, clitest.OtherUser)); err != nil {
			t.Fatal(err)
		}
	}
	// Node a is restored from a backup of first, because only a restore creates the file "restored".
	first.found()
	wantOwner(t, first.dir)
	first.run("backup", backup)
	a.run("restore", backup)
	file, err := os.OpenFile(filepath.Join(a.dir, store.ConfigFile), os.O_WRONLY|os.O_APPEND, 0)
	if err == nil {
		_, err = file.WriteString(everyHandler)
	}
	if err := errors.Join(err, file.Close(), os.Remove(backup)); err != nil {
		t.Fatal(err)
	}
	a.run("config", "set", "data.rate", "0")
	a.loadSamples()
	a.start()
	for _, s := range []*site{b, evicted} {
		s.join(a)
		s.start()
	}
	await(t, []*site{a, b}, "alive==2")
	// Use the features that create the remaining files. The handler blocks on the first broadcast, so the second stays queued.
	a.run("evict", "evicted", "--yes")
	a.run("cert", "rotate", "--revoke")
	a.run("roles", "set", "b", "web")
	a.run("tags", "set", "zone=eu")
	b.run("seeds", "add", b.ready["gossip"])
	a.run("broadcast", "job", "blocks")
	a.run("broadcast", "job", "queued")
	pollUntil(t, clitest.Timeout, func() (err error) {
		for _, name := range []string{store.SeedsFile, store.CertRevocationsFile, store.HandlerMembersFile, store.HandlerQueueFile} {
			_, missing := os.Stat(filepath.Join(a.dir, name))
			err = errors.Join(err, missing)
		}
		return err
	})
	facts := a.facts()
	clitest.WantContains(t, facts, "heartbeats: true", "evicted: 1", "bytes, <nil>", `"count": 2`, "data.rate 0")
	a.run("backup", backup)
	a.stop()
	wantOwner(t, a.dir)
	// admin.sock and admin.path remain only after a crash, so create them here.
	socket := filepath.Join(a.dir, "admin.sock")
	if err := errors.Join(syscall.Mknod(socket, syscall.S_IFSOCK|0o600, 0), clitest.WriteFile(a.dir, "admin.path", socket)); err != nil {
		t.Fatal(err)
	}
	asRoot(t, "chown", "-R", fmt.Sprint(clitest.OtherUser), a.dir, backup)
	return facts
}

// wantOwner checks that the service user owns every file in dir.
func wantOwner(t *testing.T, dir string) {
	t.Helper()
	for _, name := range namesIn(t, dir) {
		if info, err := os.Lstat(filepath.Join(dir, name)); err != nil || store.OwnerOf(info).User != clitest.OtherUser {
			t.Errorf("root did not give %s to the directory's owner (%v)", name, err)
		}
	}
}

// loadSamples stores two samples on the node.
func (s *site) loadSamples() {
	s.t.Helper()
	c := s.command("g2g", "data", "load", "-", "--dir", s.dir)
	c.Stdin = strings.NewReader("x,y\n0.5,1.5\n2.5,3.5\n")
	if out, err := c.CombinedOutput(); err != nil {
		s.t.Fatalf("data load: %v: %s", err, out)
	}
}

// facts describes what a running node must not lose: its identity, heartbeats, evictions, revocations, samples and settings.
func (s *site) facts() string {
	s.t.Helper()
	p := s.snapshot()
	evicted, _ := s.command("g2g", "peers", "--evicted", "-o", "name", "--dir", s.dir).Output() // fails without a peer to compare with
	revocations, err := os.ReadFile(filepath.Join(s.dir, store.CertRevocationsFile))
	return fmt.Sprintf("node %s of %s\nheartbeats: %t\nevicted: %d\nrevocations: %d bytes, %v\n%s\n%s",
		p.Self.ID, p.Self.Network, p.Self.Status.Signature.Sequence > 0, len(strings.Fields(string(evicted))), len(revocations), err,
		regexp.MustCompile(`"count": \d+`).FindString(s.run("data", "stat", "-o", "json")),
		strings.Fields(strings.Join(regexp.MustCompile(`(?m)^(data.rate|on) .*`).FindAllString(s.run("config", "view", "-o", "wide"), -1), " ")))
}

func (s *site) awaitFacts(want string) {
	s.t.Helper()
	pollUntil(s.t, clitest.Timeout, func() error {
		if got := s.facts(); got != want {
			return fmt.Errorf("the node has the facts\n%s\nwant\n%s", got, want)
		}
		return nil
	})
}

// findingAbout returns doctor's first finding about a file.
func (s *site) findingAbout(name string) (doctor.Finding, bool) {
	s.t.Helper()
	out, _ := s.command("g2g", "doctor", "-o", "json", "--dir", s.dir).Output()
	var findings []doctor.Finding
	if err := json.Unmarshal(out, &findings); err != nil {
		s.t.Fatalf("doctor: %v: %s", err, out)
	}
	for _, f := range findings {
		advice := f.Check == "founder" && f.Level == doctor.LevelWarning // to move the key elsewhere
		if f.Level != doctor.LevelOK && !advice && strings.Contains(f.What, name) {
			return f, true
		}
	}
	return doctor.Finding{}, false
}

// tryToStart starts the node before the remedy, as a service manager would, and stops it again. If the start fails, its error
// must name the damaged file. In any case, the start must not keep the remedy from working.
func (s *site) tryToStart(damagedFile string) {
	s.t.Helper()
	var stderr strings.Builder
	c := s.command("g2g", append([]string{"serve", "--dir", s.dir}, s.flags...)...)
	c.Stderr = &stderr
	if err := c.Start(); err != nil {
		s.t.Fatal(err)
	}
	ended := make(chan error, 1)
	go func() { ended <- c.Wait() }()
	pollUntil(s.t, clitest.Timeout, func() error {
		select {
		case err := <-ended:
			ended <- nil // for the receive at the end of the function
			if err == nil || !strings.Contains(stderr.String(), damagedFile) {
				s.t.Errorf("serve ended with %v, and did not name the file: %s", err, stderr.String())
			}
			return nil
		default:
			return s.command("g2g", "status", "--dir", s.dir).Run()
		}
	})
	_ = c.Process.Signal(os.Interrupt) // it may have ended
	<-ended
}

// applyRemedy does what a hint of doctor says first.
func (s *site) applyRemedy(hint, backup string) {
	s.t.Helper()
	command := regexp.MustCompile(`(chown \d+|cp -p \S+) [^ ;]+`).FindString(hint)
	move := regexp.MustCompile(`move (\S+) out of \w+ data directory`).FindStringSubmatch(hint)
	switch {
	case command != "":
		asRoot(s.t, "sh", "-c", command)
	case strings.HasPrefix(hint, "restore a backup with g2g restore --force FILE"):
		s.run("restore", "--force", backup)
	case move != nil:
		if err := os.Rename(filepath.Join(s.dir, move[1]), filepath.Join(s.dir, "..", move[1])); err != nil {
			s.t.Fatal(err)
		}
	default:
		s.t.Fatalf("cannot follow the hint %q", hint)
	}
}

// Some network shares fail every sync of a directory with EINVAL, which strace simulates here. g2g init and g2g doctor must
// succeed there, and each must warn exactly once.
func TestDirectoryThatCannotBeSynced(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	testenv.NeedRoot(t, "trace a process")
	testenv.NeedPrograms(t, "strace")
	s := newSite(t, "a")
	if err := os.Mkdir(s.dir, 0o700); err != nil {
		t.Fatal(err)
	}
	s.enter = []string{"strace", "-f", "-qq", "-o", os.DevNull, "-P", s.dir, "-e", "trace=fsync", "-e", "inject=fsync:error=EINVAL"}
	for _, args := range [][]string{append([]string{"init"}, s.flags...), {"doctor"}} {
		out, err := s.command("g2g", append(args, "--dir", s.dir)...).CombinedOutput()
		if err != nil || strings.Count(string(out), "cannot sync a directory") != 1 {
			t.Errorf("%s: %v: %s", args[0], err, out)
		}
	}
}
