package store

import (
	"bytes"
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// stateAt returns the state of a stopped node, or the error that keeps it from starting.
func stateAt(path string) (string, error) {
	d, err := Open(path)
	if err != nil {
		return "", err
	}
	defer d.Close()
	return describeState(d), nil
}

// A restore yields the same files and state, accessible only to their owner, except that the node's two tokens are
// revoked.
func TestRestoreReproducesTheNode(t *testing.T) {
	d := backupSource(t, 50)
	archive := backupOf(t, d, BackupOptions{})
	path := t.TempDir() // like a mount point: it exists, is open to others and is not quite empty
	testutil.NoError(t, errors.Join(os.Chmod(path, 0o755), os.Mkdir(filepath.Join(path, "lost+found"), 0o700)))
	r := testutil.Must(restoreTo(path, archive, keepExisting))
	if len(r.RevokedTokens) != 2 || r.Previous != "" || len(r.Warnings) != 0 {
		t.Errorf("got %+v, want two revoked tokens and nothing else to report", r)
	}
	for name, entry := range treeOf(t, path) {
		mode, _, _ := strings.Cut(entry, " ")
		if runtime.GOOS != "windows" && mode != "-rw-------" && mode != "drwx------" {
			t.Errorf("%s has mode %s, want access for the owner only", name, mode)
		}
	}
	if got, want := listFiles(t, path), append(listFiles(t, d.Path()), "lost+found", QueriesFile, restoredFile); !slices.Equal(got, slices.Sorted(slices.Values(want))) {
		t.Errorf("restored %q, want %q", got, want)
	}
	restored := openDir(t, path)
	nominations := testutil.Must(restored.Load()).Nominations
	if slices.ContainsFunc(nominations, func(n records.SignedNomination) bool { return n.RevokedAt == 0 }) {
		t.Errorf("a token is still usable: %+v", nominations)
	}
	// Revoke the tokens in the original too, so that the rest of the state can be compared.
	testutil.NoError(t, d.Save(gossip.Save{Nominations: nominations}))
	if got, want := describeState(restored), describeState(d); got != want {
		t.Errorf("apart from its tokens, the node changed from\n%s\nto\n%s", want, got)
	}
}

// A restore never replaces a running node, and replaces keys or samples only on request. It then keeps the previous
// files in a subdirectory.
func TestRestoreProtectsAnExistingNode(t *testing.T) {
	archive := backupOf(t, backupSource(t, 5), BackupOptions{SkipSamples: true})
	_, path := stoppedNode(t)
	before := treeOf(t, path)
	running := openDir(t, path)
	if _, err := restoreTo(path, archive, replaceExisting); !errors.Is(err, ErrBusy) {
		t.Errorf("restore over a running node: got %v, want ErrBusy", err)
	}
	testutil.NoError(t, running.Close())
	// Each of these files protects a directory by itself.
	for _, name := range []string{IdentityFile, FounderFile, SamplesFile} {
		alone := t.TempDir()
		testutil.NoError(t, os.Link(filepath.Join(path, name), filepath.Join(alone, name)))
		if _, err := restoreTo(alone, archive, keepExisting); !errors.Is(err, ErrOccupied) || len(listFiles(t, alone)) != 1 {
			t.Errorf("restore into a directory with %s: got %v, want ErrOccupied and no new files", name, err)
		}
	}
	if _, err := restoreTo(path, archive, keepExisting); !errors.Is(err, ErrOccupied) || !maps.Equal(before, treeOf(t, path)) {
		t.Errorf("restore over a stopped node: got %v, want ErrOccupied and no change", err)
	}

	// Replace the node. The link to its identity key fails, so that file has to be copied.
	undo := InjectFaults(path, func(_, step string) error { // some file systems have no hard links
		if step == "link "+IdentityFile {
			return errors.ErrUnsupported
		}
		return nil
	})
	r, err := restoreTo(path, archive, replaceExisting)
	undo()
	testutil.NoError(t, err)
	delete(before, ConfigFile) // it is the same in the backup
	if kept := treeOf(t, r.Previous); !maps.Equal(before, kept) {
		t.Errorf("kept %v, want %v", kept, before)
	}
	if slices.Contains(listFiles(t, path), SamplesFile) {
		t.Errorf("the restored node has the samples of the replaced one")
	}
}

// A restore over the same node must not undo what the directory knows and the backup does not.
func TestRestoreKeepsNewerRecordsOfTheSameNode(t *testing.T) {
	for _, damaged := range []bool{false, true} {
		d := backupSource(t, 5)
		path := d.Path()
		// Make a backup without the founder key and the samples.
		founder := testutil.Must(d.root.ReadFile(FounderFile))
		testutil.NoError(t, errors.Join(d.root.Remove(FounderFile), d.saveHeard(nil)))
		archive := backupOf(t, d, BackupOptions{SkipSamples: true})

		// Afterward, the node issues a third token, has 5 revocation records, regains its founder key and changes
		// HeardFile.
		genesis, _, _, _ := d.Membership()
		later := testutil.Must(newNomination(testutil.Must(d.Identity()), genesis, 3))
		testutil.NoError(t, d.Save(gossip.Save{Nominations: []records.SignedNomination{later}, Tables: gossip.Tables{Revocations: newRevocations(d, 5)}, Changed: revocationSave(nil).Changed}))
		testutil.NoError(t, errors.Join(d.root.WriteFile(FounderFile, founder, 0o600), d.root.WriteFile(HeardFile, nil, 0o600)))
		// The third token is recorded only in state.db, so it cannot be revoked if that file is damaged.
		wantRevoked := 3
		if damaged {
			wantRevoked = 2
		}
		testutil.NoError(t, d.Close())
		if damaged {
			testutil.NoError(t, os.WriteFile(filepath.Join(path, StateFile), bytes.Repeat([]byte("x"), 32<<10), 0o600))
		}

		before := treeOf(t, path)
		if r := testutil.Must(restoreTo(path, archive, replaceExisting)); len(r.RevokedTokens) != wantRevoked {
			t.Errorf("revoked %q, want %d tokens", r.RevokedTokens, wantRevoked)
		}
		after := treeOf(t, path)
		for _, name := range []string{FounderFile, SamplesFile, HeardFile} {
			if after[name] != before[name] {
				t.Errorf("%s changed", name)
			}
		}
		if got := testutil.Must(openDir(t, path).Revocations(genesis)); len(got) != 5 {
			t.Errorf("%d of 5 revocation records remain", len(got))
		}
	}
}

// A crash at any step of a restore leaves the old node, the new node or ErrRestoreInterrupted. Repeating the restore
// then yields the new node and loses no previous file. A copy of the directory before each step stands for a crash
// there.
func TestInterruptedRestoreCanBeRepeated(t *testing.T) {
	testenv.Medium(t)
	archive := backupOf(t, backupSource(t, 5), BackupOptions{})
	_, replaced := stoppedNode(t)
	for _, path := range []string{t.TempDir(), replaced} {
		oldFiles := treeOf(t, path)
		oldState := testutil.Must(stateAt(copyTree(t, path)))
		var crashes []string
		undo := InjectFaults(path, func(dir, step string) error {
			// Of the steps in subdirectories, test only the one that names the identity key.
			if dir == path || step == "name "+IdentityFile {
				crashes = append(crashes, copyTree(t, path))
			}
			return nil
		})
		_, err := restoreTo(path, archive, replaceExisting)
		undo()
		testutil.NoError(t, err)
		newState := testutil.Must(stateAt(path))

		interrupted := 0
		for _, crash := range crashes {
			got, err := stateAt(copyTree(t, crash))
			if errors.Is(err, ErrRestoreInterrupted) {
				interrupted++
			} else if got != oldState && got != newState {
				t.Fatalf("a crash left neither the old nor the new node: %v\n%s", err, got)
			}
			// Replace is needed only if the crash left a complete node. An interrupted restore continues without it.
			testutil.Must(restoreTo(crash, archive, err == nil && (path == replaced || got == newState)))
			tree := treeOf(t, crash)
			for name, entry := range oldFiles {
				if name != "." && !slices.Contains(slices.Collect(maps.Values(tree)), entry) {
					t.Errorf("the previous %s is lost", name)
				}
			}
			if got := testutil.Must(stateAt(crash)); got != newState || slices.ContainsFunc(listFiles(t, crash), isTemporary) {
				t.Fatalf("the repeated restore left %q with\n%s", listFiles(t, crash), got)
			}
		}
		if interrupted == 0 {
			t.Errorf("none of %d crashes happened while files were being replaced", len(crashes))
		}
	}
}

func copyTree(t testing.TB, from string) string {
	t.Helper()
	to := t.TempDir()
	testutil.NoError(t, fs.WalkDir(os.DirFS(from), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() {
			return errors.Join(err, os.MkdirAll(filepath.Join(to, name), 0o700))
		}
		return os.WriteFile(filepath.Join(to, name), testutil.Must(os.ReadFile(filepath.Join(from, name))), 0o600)
	}))
	return to
}

// The directory stays locked throughout a restore, both while the backup is staged and while its files are installed.
func TestNothingStartsDuringARestore(t *testing.T) {
	archive := backupOf(t, backupSource(t, 5), BackupOptions{})
	_, path := stoppedNode(t)
	var errs []error
	defer InjectFaults(path, func(_, step string) error {
		if step == "name "+IdentityFile { // once in the staging directory, and once in the target
			_, err := stateAt(path)
			errs = append(errs, err)
		}
		return nil
	})()
	testutil.Must(restoreTo(path, archive, replaceExisting))

	inTarget := ErrBusy
	if runtime.GOOS == "windows" { // the restore has had to unlock the marker, which still keeps a node from starting
		inTarget = ErrRestoreInterrupted
	}
	if len(errs) != 2 || !errors.Is(errs[0], ErrBusy) || !errors.Is(errs[1], inTarget) {
		t.Errorf("got %v, want %v and %v", errs, ErrBusy, inTarget)
	}
}

// A restored node refuses a query sent 1 ms before the restore as a replay, and accepts one sent 1 ms after it.
func TestRestoreRefusesEarlierQueries(t *testing.T) {
	path := t.TempDir()
	testutil.Must(restoreTo(path, backupOf(t, populatedDir(t), BackupOptions{}), keepExisting))
	d := openDir(t, path)
	guard := engine.NewReplayGuard(testutil.Must(d.QueryMarks()), d.SaveQueryMarks)
	if err := guard.Accept(now, pki.ID{1}, [16]byte{1}, now.UnixMilli()-1); !errors.Is(err, engine.ErrReplayed) {
		t.Errorf("query from before the restore: got %v, want ErrReplayed", err)
	}
	testutil.NoError(t, guard.Accept(now, pki.ID{1}, [16]byte{2}, now.UnixMilli()+1))
}

// A restore over the same node keeps the admissions that it recorded after the backup.
func TestRestoreKeepsLaterAdmissions(t *testing.T) {
	d := foundedDir(t)
	genesis, chain, _, err := d.Membership()
	testutil.NoError(t, errors.Join(err, d.saveAdmissions(records.AdmissionLog{Rewrite: true})))
	archive := backupOf(t, d, BackupOptions{})
	later := records.AdmissionLog{Records: []records.Admission{{Chain: chain, Seen: 7}}}
	testutil.NoError(t, errors.Join(d.saveAdmissions(later), d.Close()))
	testutil.Must(restoreTo(d.Path(), archive, replaceExisting))
	if got := testutil.Must(openDir(t, d.Path()).Admissions(genesis)); !reflect.DeepEqual(got, later) {
		t.Errorf("got %+v, want %+v", got, later)
	}
}

// A restore replaces a database on which bbolt panics, although that leaves the file mapped.
func TestRestoreReplacesBrokenPages(t *testing.T) {
	archive := backupOf(t, backupSource(t, 5), BackupOptions{})
	path := testenv.ShortTempDir(t) // t.TempDir would fail on Windows, which cannot delete the mapped file
	testutil.Must(restoreTo(path, archive, keepExisting))
	state := filepath.Join(path, StateFile)
	broken := testutil.Must(os.ReadFile(state))
	clear(broken[2*os.Getpagesize():]) // only the two meta pages remain
	testutil.NoError(t, os.WriteFile(state, broken, 0o600))

	r := testutil.Must(restoreTo(path, archive, replaceExisting))
	testutil.Must(openDir(t, path).Load())
	if kept := testutil.Must(os.ReadFile(filepath.Join(r.Previous, StateFile))); !bytes.HasPrefix(kept, broken) {
		t.Errorf("%s lacks the damaged database", r.Previous)
	}
}

// Only a backup with stored tags has format 3. The same node keeps its later tags and removals, unless it has lost them.
func TestTagsInBackups(t *testing.T) {
	d := foundedDir(t)
	earlier := map[string]Tag{"state": {Value: "maintenance", Overrides: "state=ready"}}
	testutil.NoError(t, d.SaveTags(earlier))
	tagged := backupOf(t, d, BackupOptions{})
	testutil.NoError(t, d.SaveTags(nil))
	for want, archive := range map[int][]byte{3: tagged, 2: backupOf(t, d, BackupOptions{})} {
		if m := testutil.Must(VerifyBackup(bytes.NewReader(archive))); m.Format != want || m.LeftOutCount > 0 {
			t.Errorf("got format %d without %q, want format %d with everything", m.Format, m.LeftOut, want)
		}
	}
	testutil.NoError(t, d.Close())

	damaged := copyTree(t, d.Path())
	testutil.NoError(t, os.WriteFile(filepath.Join(damaged, TagsFile), []byte("damaged"), 0o600))
	for path, want := range map[string]map[string]Tag{t.TempDir(): earlier, damaged: earlier, d.Path(): nil} {
		testutil.Must(restoreTo(path, tagged, replaceExisting))
		restored := openDir(t, path)
		if got, err := restored.Tags(); err != nil || !maps.Equal(got, want) {
			t.Errorf("restored the tags %v, %v; want %v", got, err, want)
		}
		testutil.NoError(t, restored.Close())
	}
}

// Only the same node keeps its configuration and seed addresses, and goes without a founder key that was removed.
func TestRestoreUndoesNoLocalChange(t *testing.T) {
	d := foundedDir(t)
	testutil.NoError(t, d.Save(gossip.Save{AddedSeeds: []string{"old:1"}, AddedSeedsChanged: true}))
	archive := backupOf(t, d, BackupOptions{})
	testutil.NoError(t, d.Save(gossip.Save{AddedSeeds: []string{"new:1"}, AddedSeedsChanged: true}))
	testutil.NoError(t, errors.Join(d.root.Remove(FounderFile), d.root.WriteFile(ConfigFile, []byte("# later\n"), 0o600), d.Close()))
	_, otherNode := stoppedNode(t)
	withoutIdentity := copyTree(t, d.Path())
	testutil.NoError(t, os.Remove(filepath.Join(withoutIdentity, IdentityFile)))

	for path, same := range map[string]bool{d.Path(): true, withoutIdentity: true, otherNode: false, t.TempDir(): false} {
		r := testutil.Must(Restore(t.Context(), path, bytes.NewReader(archive), now, RestoreOptions{Replace: true, ConfigIntact: true}))
		restored := openDir(t, path)
		kept := map[string]bool{
			"configuration":              string(testutil.Must(restored.readSmallFile(ConfigFile))) == "# later\n",
			"seed addresses":             slices.Equal(testutil.Must(restored.Load()).AddedSeeds, []string{"new:1"}),
			"removal of the key":         !restored.has(FounderFile),
			"report of the unused files": r.ConfigDiffers && r.FounderOmitted,
		}
		for what, got := range kept {
			if got != same {
				t.Errorf("same node: %t; kept the %s: %t", same, what, got)
			}
		}
		testutil.NoError(t, restored.Close())
	}
}

// Leaving a network sets the founder key aside, which is no removal.
func TestRestoreReturnsAnArchivedFounderKey(t *testing.T) {
	d := foundedDir(t)
	archive := backupOf(t, d, BackupOptions{})
	testutil.Must(d.Archive(now))
	testutil.NoError(t, d.Close())
	testutil.Must(restoreTo(d.Path(), archive, replaceExisting))
	if !slices.Contains(listFiles(t, d.Path()), FounderFile) {
		t.Error("the restored node lacks its founder key")
	}
}
