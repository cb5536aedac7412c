package store

import (
	"bufio"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// If childVariable is set, the test binary runs as a child process and performs the command in its value.
const childVariable = "G2G_STORE_TEST_CHILD"

// exitKilled is the exit status of a child that simulated a crash at the requested step.
const exitKilled = 42

func TestMain(m *testing.M) {
	if command := os.Getenv(childVariable); command != "" {
		child(command) // never returns, and does not skip syncs, because it is killed between and during them
	}
	SkipSync()
	os.Exit(m.Run())
}

// child runs the command "write PATH", which saves until it is killed, or "OPERATION STEP PATH", which exits at that step.
func child(command string) {
	words := strings.SplitN(command, " ", 3)
	if words[0] == "write" {
		writeForever(strings.TrimPrefix(command, "write "))
	}
	exitStep := testutil.Must(strconv.Atoi(words[1]))
	n := 0
	InjectFaults(words[2], func(string, string) error {
		if n++; n == exitStep {
			os.Exit(exitKilled) // no deferred function runs
		}
		return nil
	})
	if err := operate(words[0], words[2]); err != nil {
		panic(err)
	}
	os.Exit(0)
}

// childCommand returns the command for a child process. It does not start it.
func childCommand(t *testing.T, command string) *exec.Cmd {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), testutil.Must(os.Executable()), "-test.run=^$")
	cmd.Env = append(os.Environ(), childVariable+"="+command)
	cmd.Stderr = os.Stderr
	return cmd
}

// operations are the changes that must be atomic. All but "create" run in a member's data directory.
var operations = map[string]func(*Dir) error{
	"create": func(*Dir) error { return nil },
	"finish": func(*Dir) error { return nil },
	"save":   func(d *Dir) error { return d.Save(exampleSave(d)) },
	"ports":  func(d *Dir) error { return d.SavePorts(1, 2) },
	"rule":   func(d *Dir) error { return d.Save(revocationSave(newRevocations(d, 3))) },
	"config": func(d *Dir) error { return d.writeAtomic(ConfigFile, true, contents([]byte("# another"))) },
	"chain": func(d *Dir) error {
		founder, err := d.Founder()
		if err != nil {
			return err
		}
		genesis, chain, _, err := d.Membership()
		if err != nil {
			return err
		}
		renewed, err := pki.AdmitRoot(founder, genesis, chain.Subject(), now.Add(1e9))
		if err != nil {
			return err
		}
		return d.SaveMembership(genesis, renewed)
	},
	"archive": func(d *Dir) error {
		_, err := d.Archive(now)
		return err
	},
	"receive": receive,
	"replace": func(d *Dir) error { // one own sample, the peer's sample and a new one
		l, err := d.Samples().Begin(sampleTime, LoadOptions{Replace: true})
		for _, x := range []float32{1, 100, 200} {
			if err == nil {
				err = l.Add([]float32{x})
			}
		}
		if err == nil {
			_, err = l.Commit()
		}
		return err
	},
	"load": func(d *Dir) error { // more than one batch, so it needs a temporary file
		d.samples.limits.batch = 3
		_, _, err := loadSamples(d.Samples(), series(96, 7, 1))
		return err
	},
	"clear": func(d *Dir) error {
		_, err := d.Samples().Clear(sampleTime, ownSamples)
		return err
	},
}

// receive accepts 40 new samples from a peer, and a tombstone for the peer's sample that addExampleSamples added.
func receive(d *Dir) error {
	key := sha256.Sum256(itemFor(1, 100)[3:]) // the values follow the kind and the version
	items := [][]byte{entry{key: key[:], version: 2, day: 0xffff}.encode()}
	for _, sample := range series(101, 40, 1) {
		items = append(items, itemFor(1, sample...))
	}
	_, err := d.Samples().Accept(sampleTime, &Pull{}, items)
	return err
}

// addExampleSamples adds five own samples and one from a peer.
func addExampleSamples(t *testing.T, d *Dir) {
	t.Helper()
	_, _, err := loadSamples(d.Samples(), series(1, 5, 1))
	testutil.NoError(t, err)
	_, err = d.Samples().Accept(sampleTime, &Pull{}, [][]byte{itemFor(1, 100)})
	testutil.NoError(t, err)
}

// prepareFinish sets up the "finish" operation, and does nothing for the others. It leaves what a crash would: a
// partial archive that the next Open must complete, and a temporary file.
func prepareFinish(t *testing.T, operation, dir string) {
	t.Helper()
	if operation != "finish" {
		return
	}
	undo := InjectFaults(dir, func(_, step string) error {
		if step == "remove "+FounderFile {
			return errFault
		}
		return nil
	})
	if err := operate("archive", dir); !errors.Is(err, errFault) {
		t.Fatal(err)
	}
	undo()
	testutil.NoError(t, os.WriteFile(filepath.Join(dir, IdentityFile+"."+rand.Text()+temporarySuffix), []byte("half a key"), 0o600))
}

// operate opens a data directory, runs an operation and closes the directory.
func operate(operation, path string) error {
	d, err := Open(path)
	if err != nil {
		return err
	}
	return errors.Join(operations[operation](d), d.Close())
}

// baseline creates the data directory for an operation, and describes its state before and after the operation.
func baseline(t *testing.T, operation string) (dir, before, after string) {
	t.Helper()
	dir = t.TempDir()
	if operation != "create" {
		d := foundedDir(t)
		dir = d.Path()
		addExampleSamples(t, d)
		before = describeState(d)
		testutil.NoError(t, d.Close())
	}
	prepareFinish(t, operation, dir)
	done := copyDataDir(t, dir)
	testutil.NoError(t, operate(operation, done))
	d := openDir(t, done)
	after = describeState(d)
	testutil.NoError(t, d.Close())
	if operation == "create" || operation == "finish" { // Open itself does the work
		before = after
	}
	return dir, before, after
}

// The process exits at each disk operation in turn. The data directory must then be in the old or the new state.
func TestKilledAtEveryStep(t *testing.T) {
	testenv.Long(t)
	for operation := range operations {
		t.Run(operation, func(t *testing.T) {
			checkEveryStep(t, operation, func(n int, dir string) (done bool) {
				err := childCommand(t, fmt.Sprintf("%s %d %s", operation, n, dir)).Run()
				var exit *exec.ExitError
				if err != nil && (!errors.As(err, &exit) || exit.ExitCode() != exitKilled) {
					t.Fatal(err)
				}
				return err == nil
			})
		})
	}
}

// ignorableStep matches the steps that may fail without an error. The leftover of a new database is cleaned up later,
// and a file that cannot be linked is copied.
var ignorableStep = regexp.MustCompile(`^(unlink state\.db|unlink samples\.db\.\w+\.new|link samples\.db)$`)

// Each disk operation fails in turn, and the process continues. The failure must be reported, and checkEveryStep
// checks that the data directory is in the old or the new state.
func TestFaultAtEveryStep(t *testing.T) {
	for operation := range operations {
		t.Run(operation, func(t *testing.T) {
			checkEveryStep(t, operation, func(n int, dir string) (done bool) {
				steps, undo := failAtStep(dir, n)
				err := operate(operation, dir)
				undo()
				if err != nil && !errors.Is(err, errFault) {
					t.Fatal(err)
				}
				if err == nil && len(*steps) >= n && !ignorableStep.MatchString((*steps)[n-1]) {
					t.Errorf("step %d, %s: the injected failure was not reported", n, (*steps)[n-1])
				}
				// The operation is done once it has fewer steps than the one that was to fail.
				return len(*steps) < n
			})
		})
	}
}

// checkEveryStep calls attempt with a fresh copy of the data directory for n = 1, 2, ... until it reports that the operation
// completed. Each attempt must leave the old or the new state, and no temporary file.
func checkEveryStep(t *testing.T, operation string, attempt func(n int, dir string) (done bool)) {
	dir, before, after := baseline(t, operation)
	statesSeen := map[string]bool{}
	for n := 1; ; n++ {
		if n > 100 {
			t.Fatal("the operation did not complete within 100 steps")
		}
		damagedDir := copyDataDir(t, dir)
		done := attempt(n, damagedDir)
		d, err := Open(damagedDir)
		if err != nil {
			t.Fatalf("step %d: %v", n, err)
		}
		got := describeState(d)
		testutil.NoError(t, d.Close())
		switch {
		case got != before && got != after:
			t.Fatalf("step %d: neither old nor new:\n%s\nold:\n%s\nnew:\n%s", n, got, before, after)
		case done && got != after:
			t.Fatalf("step %d: the operation completed, but the state is not the new one:\n%s", n, got)
		}
		statesSeen[got] = true
		for _, name := range listFiles(t, damagedDir) {
			if isTemporary(name) {
				t.Errorf("step %d: temporary file %s was left behind", n, name)
			}
		}
		if done {
			if n == 1 || before != after && len(statesSeen) != 2 {
				t.Errorf("after %d steps: no step was interrupted, or the attempts did not produce both the old and the new state",
					n)
			}
			return
		}
	}
}

// Init fails at each step in turn. The network exists only after the last transaction, and a second Init reuses the keys of
// the first.
func TestInitKilledAtEveryStep(t *testing.T) {
	for n := 1; ; n++ {
		path := t.TempDir()
		steps, undo := failAtStep(path, n)
		d, err := Open(path)
		if err == nil {
			err = d.Init(rand.Reader, []byte("# config"), newFounding)
			testutil.NoError(t, d.Close())
		}
		undo()
		if err != nil && !errors.Is(err, errFault) {
			t.Fatal(err)
		}
		if err == nil && len(*steps) >= n && !ignorableStep.MatchString((*steps)[n-1]) {
			t.Errorf("step %d, %s: the injected failure was not reported", n, (*steps)[n-1])
		}
		// Remember the keys that the interrupted Init wrote.
		keysWritten := map[string]string{}
		for _, name := range []string{IdentityFile, FounderFile} {
			if data, err := os.ReadFile(filepath.Join(path, name)); err == nil {
				keysWritten[name] = string(data)
			}
		}
		// Repeat Init unless it committed the network. Either way, the network must be complete and the keys the same.
		d = openDir(t, path)
		_, _, hasNetwork, membershipErr := d.Membership()
		if membershipErr != nil {
			t.Fatalf("step %d: %v", n, membershipErr)
		}
		if !hasNetwork {
			testutil.NoError(t, d.Init(rand.Reader, []byte("# config"), newFounding))
		}
		if len(testutil.Must(d.Load()).Nominations) != 1 {
			t.Errorf("step %d: the network was stored without its nomination", n)
		}
		for name, data := range keysWritten {
			if got := testutil.Must(os.ReadFile(filepath.Join(path, name))); string(got) != data {
				t.Errorf("step %d: %s was replaced", n, name)
			}
		}
		testutil.NoError(t, d.Close())
		// No fault was injected, so every step has been tested.
		if len(*steps) < n {
			if err != nil || n < 10 {
				t.Errorf("Init ended after %d steps with error %v, want success after at least 10", n, err)
			}
			return
		}
	}
}

// writeForever saves increasing sequence numbers, each with one more claim, and prints each number once it is saved.
func writeForever(path string) {
	d := testutil.Must(Open(path))
	own := testutil.Must(d.Load()).Own
	token := testutil.Must(d.Load()).Nominations[0].TokenID()
	for {
		own.Sequence++
		own.Incarnation++
		joiner := pki.ID([]byte(fmt.Sprintf("%032d", own.Sequence)))
		save := gossip.Save{
			Own:          &own,
			Claims:       []records.ClaimRecord{{Token: token, Joiner: joiner, Chain: make([]byte, 1+own.Sequence%3000)}},
			AddressCache: []gossip.Address{cachedAddress(joiner, "10.0.0.1:1")}, AddressCacheChanged: true,
		}
		if err := d.Save(save); err != nil {
			panic(err)
		}
		fmt.Println(own.Sequence)
	}
}

// A process that saves in a loop is killed 20 times. Every reported save must be durable, and none may be partial.
func TestKilledWhileWriting(t *testing.T) {
	testenv.Long(t)
	d := foundedDir(t)
	start := testutil.Must(d.Load()).Own
	path := d.Path()
	testutil.NoError(t, d.Close())
	lastReported := start.Sequence
	for round := range 20 {
		cmd := childCommand(t, "write "+path)
		out := testutil.Must(cmd.StdoutPipe())
		testutil.NoError(t, cmd.Start())
		lines := bufio.NewScanner(out)
		// Let the child finish more saves in each round, then kill it and read the rest of its output.
		for n := 0; n < 3+round*5 && lines.Scan(); n++ {
			lastReported = testutil.Must(strconv.ParseUint(lines.Text(), 10, 64))
		}
		testutil.NoError(t, cmd.Process.Kill())
		for lines.Scan() {
			lastReported = testutil.Must(strconv.ParseUint(lines.Text(), 10, 64))
		}
		_ = cmd.Wait() // killed
		d := openDir(t, path)
		saved := testutil.Must(d.Load())
		testutil.NoError(t, d.Close())
		// The child may have finished one more save than it could report.
		if saved.Own.Sequence < lastReported || saved.Own.Sequence > lastReported+1 {
			t.Fatalf("round %d: the child reported sequence %d, but %d is stored", round, lastReported, saved.Own.Sequence)
		}
		// Each save increases both counters, adds one claim and replaces the address cache, so these must all agree.
		increase := saved.Own.Sequence - start.Sequence
		joiner := pki.ID([]byte(fmt.Sprintf("%032d", saved.Own.Sequence)))
		if saved.Own.Incarnation-start.Incarnation != increase || uint64(len(saved.Claims)) != increase || len(saved.AddressCache) != 1 || saved.AddressCache[0].ID != joiner {
			t.Fatalf("round %d: partial save: %+v, %d claims, address cache %+v",
				round, saved.Own, len(saved.Claims), saved.AddressCache)
		}
		lastReported = saved.Own.Sequence
	}
}
