package store

import (
	"archive/tar"
	"bytes"
	"compress/gzip"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// backupSource returns a member's directory with tokens, revocation records and samples.
func backupSource(t testing.TB, samples int) *Dir {
	t.Helper()
	d := populatedDir(t)
	testutil.NoError(t, d.Save(revocationSave(records.NewRevocationTable(pki.Key{}, newRevocations(d, 2)).All())))
	_, _, err := loadSamples(d.Samples(), randomSamples(1, samples))
	testutil.NoError(t, err)
	return d
}

func backupOf(t testing.TB, d *Dir, opt BackupOptions) []byte {
	t.Helper()
	var archive bytes.Buffer
	testutil.NoError(t, d.Backup(context.Background(), &archive, now, opt))
	return archive.Bytes()
}

// The values for the last argument of restoreTo.
const (
	keepExisting    = false
	replaceExisting = true
)

func restoreTo(path string, archive []byte, replace bool) (Restored, error) {
	return Restore(context.Background(), path, bytes.NewReader(archive), now, RestoreOptions{Replace: replace})
}

// treeOf returns the mode and hash of everything in a directory, by relative path.
func treeOf(t testing.TB, dir string) map[string]string {
	t.Helper()
	tree := map[string]string{}
	testutil.NoError(t, fs.WalkDir(os.DirFS(dir), ".", func(name string, e fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		data, _ := os.ReadFile(filepath.Join(dir, name))
		tree[name] = fmt.Sprintf("%v %x", testutil.Must(e.Info()).Mode(), sha256.Sum256(data))
		return nil
	}))
	return tree
}

// The manifest lists the operator's files and skipped samples as left out. It lists neither files that the node
// recreates nor the handlers' state, and the backup does not contain that state.
func TestBackupReportsWhatItLeavesOut(t *testing.T) {
	d := backupSource(t, 5)
	for _, name := range []string{"admin.path", HandlerQueueFile, HandlerMembersFile, "handler.sh", "archive-1.db"} {
		testutil.NoError(t, d.root.WriteFile(name, []byte("x"), 0o600))
	}
	m := testutil.Must(VerifyBackup(bytes.NewReader(backupOf(t, d, BackupOptions{SkipSamples: true}))))
	if want := []string{"archive-1.db", "handler.sh", SamplesFile}; !slices.Equal(m.LeftOut, want) || m.Has(SamplesFile) {
		t.Errorf("left out %q, want %q", m.LeftOut, want)
	}
	if m.Has(HandlerQueueFile) || m.Has(HandlerMembersFile) {
		t.Errorf("the backup has %v, want none of the handlers' files", m.Files)
	}
}

// A backup fails without a network or with a damaged sample, unless it skips the samples.
func TestBackupRefusesWhatCannotBeRestored(t *testing.T) {
	if err := openDir(t, t.TempDir()).Backup(t.Context(), io.Discard, now, BackupOptions{}); !errors.Is(err, ErrNoNetwork) {
		t.Errorf("backup of a directory without a network: got %v, want ErrNoNetwork", err)
	}
	d := backupSource(t, 5)
	damageSample(t, d)
	if err := d.Backup(t.Context(), io.Discard, now, BackupOptions{}); !errors.Is(err, ErrDamaged) {
		t.Errorf("backup with a damaged sample: got %v, want ErrDamaged", err)
	}
	backupOf(t, d, BackupOptions{SkipSamples: true}) // fails the test on an error
}

// damageSample appends a value to the last stored sample, which then no longer matches its hash.
func damageSample(t *testing.T, d *Dir) {
	t.Helper()
	testutil.NoError(t, editSamples(d.Samples(), func(tx *sampleTx) error {
		k, v := tx.bucket(bucketSamples).Cursor().Last()
		return tx.bucket(bucketSamples).Put(bytes.Clone(k), append(bytes.Clone(v), 1, 2, 3, 4))
	}))
}

// Wherever a file ends within its last record, wholeRecords returns only the records before that one.
func TestBackupOmitsAPartlyAppendedRecord(t *testing.T) {
	whole := encodeRecords([]byte(admissionsFormat.header), [][]byte{sinceRecord(1)})
	file := encodeRecords(bytes.Clone(whole), [][]byte{[]byte("next record")})
	for end := len(whole); end < len(file); end++ {
		if got := wholeRecords(admissionsFormat, file[:end]); !bytes.Equal(got, whole) {
			t.Errorf("%d bytes were cut to %d, want %d", end, len(got), len(whole))
		}
	}
	if got := wholeRecords(admissionsFormat, file); !bytes.Equal(got, file) {
		t.Errorf("a complete file was cut to %d bytes", len(got))
	}
}

// stallingWriter calls stall before its first write, like a client that stops reading.
type stallingWriter struct {
	bytes.Buffer
	stall func()
}

func (w *stallingWriter) Write(p []byte) (int, error) {
	if w.Len() == 0 {
		w.stall()
	}
	return w.Buffer.Write(p)
}

// While the reader of a backup stalls, both databases accept writes, and the backup keeps the samples from its start.
// The writes run on the goroutine of the backup, so they deadlock if it holds a lock or transaction.
func TestStalledBackupBlocksNoWriter(t *testing.T) {
	testenv.Medium(t)
	d := backupSource(t, 4000)
	before, filesBefore := stat(t, d.Samples()), listFiles(t, d.Path())
	w := &stallingWriter{stall: func() { // both databases outgrow their memory maps
		testutil.Must(d.Samples().Clear(now, ownSamples))
		loadAt(t, d.Samples(), 0, LoadOptions{}, randomSamples(2, 12_000))
		save := exampleSave(d)
		for i := range 200 {
			claim := save.Claims[0]
			claim.Joiner[1], claim.Chain = byte(i), make([]byte, maxChain)
			save.Claims = append(save.Claims, claim)
		}
		testutil.NoError(t, d.Save(save))
	}}
	testutil.NoError(t, d.Backup(t.Context(), w, now, BackupOptions{}))
	if filesAfter := listFiles(t, d.Path()); !slices.Equal(filesAfter, filesBefore) {
		t.Errorf("the directory has %q after the backup, want %q", filesAfter, filesBefore)
	}
	path := t.TempDir()
	testutil.Must(restoreTo(path, w.Bytes(), keepExisting))
	restored := openDir(t, path).Samples()
	testutil.NoError(t, scanSamples(restored))
	if got := stat(t, restored); !got.Sum.SameSamples(before.Sum) {
		t.Errorf("restored %d samples, want the %d from the start of the backup", got.Count, before.Count)
	}
}

// A write during a backup must first copy the unread samples. If the disk has no space for that copy, the write
// succeeds and the backup fails.
func TestFullDiskFailsTheBackupButNotTheWrite(t *testing.T) {
	d := backupSource(t, 4000)
	defer InjectFaults(d.Path(), func(dir, step string) error {
		if dir == d.Path() && step == "copy "+SamplesFile {
			return syscall.ENOSPC
		}
		return nil
	})()
	w := &stallingWriter{stall: func() { testutil.Must(d.Samples().Clear(now, ownSamples)) }}
	if err := d.Backup(t.Context(), w, now, BackupOptions{}); !errors.Is(err, ErrNoRoom) {
		t.Errorf("got %v, want ErrNoRoom", err)
	}
}

// Neither a refused replacement nor a write that fails partway changes the directory.
func TestWritePrivateFileKeepsTheOldFileOnFailure(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "backup")
	testutil.NoError(t, WritePrivateFile(path, false, contents([]byte("old"))))
	before := treeOf(t, dir)
	if err := WritePrivateFile(path, false, contents([]byte("new"))); !errors.Is(err, fs.ErrExist) {
		t.Errorf("existing file without replace: got %v, want fs.ErrExist", err)
	}
	err := WritePrivateFile(path, true, func(f *os.File) error { return errors.Join(contents([]byte("new"))(f), errFault) })
	if after := treeOf(t, dir); !errors.Is(err, errFault) || !maps.Equal(before, after) {
		t.Errorf("a failed write returned %v and left %v", err, after)
	}
}

type tarEntry struct {
	tar.Header
	data []byte
}

// entriesOf returns the entries of a gzip-compressed tar archive.
func entriesOf(t testing.TB, archive []byte) (entries []tarEntry) {
	t.Helper()
	r := tar.NewReader(testutil.Must(gzip.NewReader(bytes.NewReader(archive))))
	for {
		header, err := r.Next()
		if errors.Is(err, io.EOF) {
			return entries
		}
		testutil.NoError(t, err)
		entries = append(entries, tarEntry{*header, testutil.Must(io.ReadAll(r))})
	}
}

// archiveOf returns a gzip-compressed tar archive of the entries, whose sizes it takes from their data.
func archiveOf(t testing.TB, entries []tarEntry) []byte {
	t.Helper()
	var b bytes.Buffer
	compressed := gzip.NewWriter(&b)
	w := tar.NewWriter(compressed)
	for _, e := range entries {
		e.Size = int64(len(e.data))
		testutil.NoError(t, w.WriteHeader(&e.Header))
		testutil.Must(w.Write(e.data))
	}
	testutil.NoError(t, errors.Join(w.Close(), compressed.Close()))
	return b.Bytes()
}

// invalidBackups returns archives that a restore must refuse, by the text of the expected error.
func invalidBackups(t *testing.T, d *Dir) map[string][]byte {
	good := backupOf(t, d, BackupOptions{})
	// edited returns the backup with one tar entry changed, and the manifest and checksums as they were.
	edited := func(name string, change func(*tarEntry)) []byte {
		entries := entriesOf(t, good)
		change(&entries[slices.IndexFunc(entries, func(e tarEntry) bool { return e.Name == BackupPrefix+name })])
		return archiveOf(t, entries)
	}
	// rebuilt returns a backup with valid checksums in which the named file holds data, or is left out if data
	// is nil. change, if not nil, edits the manifest.
	rebuilt := func(name string, data []byte, change func(*BackupManifest)) []byte {
		m, sources := testutil.Must(VerifyBackup(bytes.NewReader(good))), map[string]io.Reader{}
		for _, e := range entriesOf(t, good) {
			sources[strings.TrimPrefix(e.Name, BackupPrefix)] = bytes.NewReader(e.data)
		}
		m.Files = slices.DeleteFunc(m.Files, func(f BackupFile) bool { return f.Name == name })
		if data != nil {
			m.Files, sources[name] = append(m.Files, BackupFile{name, int64(len(data))}), bytes.NewReader(data)
		}
		if change != nil {
			change(&m)
		}
		var b bytes.Buffer
		testutil.NoError(t, writeBackup(&b, m, sources))
		return b.Bytes()
	}
	link := func(kind byte) func(*tarEntry) {
		return func(e *tarEntry) { e.Typeflag, e.Linkname, e.data = kind, "../outside", nil }
	}
	otherKey := testutil.Must(testutil.RandomIdentity().MarshalPEM())
	damageSample(t, d)
	damagedSamples := testutil.Must(d.root.ReadFile(SamplesFile))
	return map[string][]byte{
		"converted to UTF-16":                  []byte("\xff\xfe\x1f\x00\xef\x00"),
		"not a gzip file":                      []byte("this is a text file"),
		"not made by g2g backup":               edited(backupManifest, func(e *tarEntry) { e.Name = ".g2g/state.db" }),
		"manifest.json is too large":           edited(backupManifest, func(e *tarEntry) { e.data = make([]byte, maxManifestFile+1) }),
		`found the entry "../outside"`:         edited(ConfigFile, func(e *tarEntry) { e.Name = "../outside" }),
		"g2g.toml is not a regular file":       edited(ConfigFile, link(tar.TypeSymlink)),
		"state.db is not a regular file":       edited(StateFile, link(tar.TypeLink)),
		"g2g.toml has 5000 bytes, expected":    edited(ConfigFile, func(e *tarEntry) { e.data = make([]byte, 5000) }),
		"g2g.toml does not match its checksum": edited(ConfigFile, func(e *tarEntry) { e.data[0]++ }),
		"unexpected entry after":               archiveOf(t, append(entriesOf(t, good), entriesOf(t, good)[1])),
		"unexpected data after":                slices.Concat(good, archiveOf(t, []tarEntry{{tar.Header{Name: "x"}, make([]byte, maxTarPadding)}})),
		`unexpected file "../outside"`:         rebuilt("../outside", []byte("x"), nil),
		"founder.key has 4097 bytes (maximum":  rebuilt(FounderFile, make([]byte, maxKeyFile+1), nil),
		"read key founder.key":                 rebuilt(FounderFile, []byte("x"), nil),
		"identity.key is missing":              rebuilt(IdentityFile, nil, nil),
		"identity.key belongs to node":         rebuilt(IdentityFile, otherKey, nil),
		"state.db is damaged":                  rebuilt(StateFile, make([]byte, 32<<10), nil),
		"sample does not match its hash":       rebuilt(SamplesFile, damagedSamples, nil),
		"unsupported backup format 4":          rebuilt("", nil, func(m *BackupManifest) { m.Format = 4 }),
		"describes a different node":           rebuilt("", nil, func(m *BackupManifest) { m.ID = "other" }),
	}
}

// stoppedNode returns the path of a stopped node's data directory, alone in its parent.
func stoppedNode(t testing.TB) (parent, path string) {
	t.Helper()
	parent = t.TempDir()
	path = filepath.Join(parent, "node")
	testutil.Must(restoreTo(path, backupOf(t, backupSource(t, 3), BackupOptions{}), keepExisting))
	return parent, path
}

// Each invalid backup is refused with its own error. An existing node stays as it was, and no new directory remains.
func TestInvalidBackupChangesNothing(t *testing.T) {
	parent, path := stoppedNode(t)
	before := treeOf(t, parent)
	for want, archive := range invalidBackups(t, backupSource(t, 5)) {
		for _, target := range []string{path, filepath.Join(parent, "new", "node")} {
			if _, err := restoreTo(target, archive, replaceExisting); err == nil || !strings.Contains(err.Error(), want) {
				t.Errorf("got %v, want %q", err, want)
			}
			if after := treeOf(t, parent); !maps.Equal(before, after) {
				t.Fatalf("%s: the directory changed from %v to %v", want, before, after)
			}
		}
	}
}

// A backup that is truncated or has a changed byte fails verification, and restoring it changes nothing.
func TestTruncatedOrCorruptBackupChangesNothing(t *testing.T) {
	testenv.Medium(t)
	archive := backupOf(t, backupSource(t, 5), BackupOptions{})
	parent, path := stoppedNode(t)
	before := treeOf(t, parent)
	const gzipHeader, edge = 10, 24 // the header's time and flags are not part of any checksum
	for offset := range archive {
		// To save time, damage every offset near the two ends, but only every seventh in between.
		atEdge := offset < edge || offset >= len(archive)-edge
		if !atEdge && offset%7 != 0 {
			continue
		}
		corrupt := bytes.Clone(archive)
		corrupt[offset] ^= 0x55
		// Damage 0 is a truncation, and damage 1 is a changed byte.
		for i, damaged := range [][]byte{archive[:offset], corrupt} {
			_, err := VerifyBackup(bytes.NewReader(damaged))
			if i == 1 && err == nil && (offset < gzipHeader || bytes.Equal(gunzip(damaged), gunzip(archive))) {
				continue // deflate has several encodings of the same data
			}
			if err == nil || i == 0 && !errors.Is(err, ErrBadBackup) {
				t.Fatalf("damage %d at offset %d of %d: VerifyBackup = %v, want an error (ErrBadBackup if truncated)",
					i, offset, len(archive), err)
			}
			// A restore is slower than a verification, so only some of the offsets get one.
			if atEdge && offset%4 == 3 || offset%(7*30) == 0 {
				if _, err := restoreTo(path, damaged, replaceExisting); err == nil || !maps.Equal(before, treeOf(t, parent)) {
					t.Fatalf("damage %d at offset %d: the restore returned %v and left %v", i, offset, err, listFiles(t, path))
				}
			}
		}
	}
}

func gunzip(b []byte) []byte {
	return testutil.Must(io.ReadAll(testutil.Must(gzip.NewReader(bytes.NewReader(b)))))
}
