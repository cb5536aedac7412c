package store

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"time"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/pki"
)

const maxLeftOut = 100

// BackupOptions select what a backup contains.
type BackupOptions struct {
	SkipSamples bool
}

// Backup writes an archive of the directory to w. It fails if [Restore] would refuse the result.
// The directory remains usable, and no lock is held while Backup writes to w.
//
// Each file is copied as of one moment. state.db is copied first because Save writes it after the
// revocations and admissions, so those are at least as recent, just as they are after a crash.
func (d *Dir) Backup(ctx context.Context, w io.Writer, now time.Time, opt BackupOptions) error {
	m := BackupManifest{Format: untaggedFormat, Created: now.UTC().Truncate(time.Second)}
	genesis, chain, member, err := d.Membership()
	if err != nil {
		return err
	}
	if !member {
		return ErrNoNetwork
	}

	m.ID = chain.Subject().ID().String()
	m.Network = genesis.Network().String()
	m.NetworkName = genesis.Name

	if !opt.SkipSamples {
		if err := d.samples.Verify(ctx); err != nil {
			return err
		}
	}

	files, err := d.readSmallFiles(genesis)
	if err != nil {
		return err
	}

	// Earlier releases can restore a backup without stored tags, and refuse one with them by its format.
	if tags, _ := d.Tags(); len(tags) > 0 && files[TagsFile] != nil {
		m.Format = backupFormat
	} else {
		delete(files, TagsFile)
	}

	sources := map[string]io.Reader{}
	for _, name := range slices.Sorted(maps.Keys(files)) {
		m.Files = append(m.Files, BackupFile{name, int64(len(files[name]))})
		sources[name] = bytes.NewReader(files[name])
	}

	if !opt.SkipSamples {
		samples, err := d.samples.snapshot()
		if err != nil {
			return err
		}
		if samples != nil {
			defer samples.close()
			m.Files = append(m.Files, BackupFile{SamplesFile, samples.size})
			sources[SamplesFile] = samples
		}
	}

	if err := m.check(); err != nil {
		return err
	}
	if err := d.listLeftOut(&m); err != nil {
		return err
	}

	return writeBackup(contextWriter{ctx, w}, m, sources)
}

// A contextWriter fails once its context is done.
type contextWriter struct {
	ctx context.Context
	w   io.Writer
}

func (c contextWriter) Write(p []byte) (int, error) {
	if err := context.Cause(c.ctx); err != nil {
		return 0, err
	}
	return c.w.Write(p)
}

// readSmallFiles returns the contents of all files of a backup except samples.db.
func (d *Dir) readSmallFiles(genesis pki.Genesis) (map[string][]byte, error) {
	var state bytes.Buffer
	err := d.view(func(tx *bbolt.Tx) error {
		_, err := tx.WriteTo(&state)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", StateFile, err)
	}

	// Load and Founder are called only to validate the files.
	if _, err := d.Load(); err != nil {
		return nil, err
	}
	if _, err := d.Founder(); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	files := map[string][]byte{StateFile: state.Bytes()}
	for name := range backupLimits {
		if name == StateFile || name == SamplesFile {
			continue
		}
		data, err := d.readSmallFile(name)
		switch {
		case errors.Is(err, fs.ErrNotExist):
		case err != nil:
			return nil, err
		case name == AdmissionsFile:
			files[name] = wholeRecords(admissionsFormat, data)
		default:
			files[name] = data
		}
	}

	// If a table had to be loaded from its second copy, back up that copy in its place. A table without an intact copy
	// is backed up as it is.
	for _, f := range tableFiles {
		if source, _ := d.loadTable(f, genesis, &gossip.Tables{}); source != f.name {
			if files[f.name], err = d.readUpTo(source, f.maxBytes); err != nil {
				return nil, err
			}
		}
	}
	return files, nil
}

// errDanglingLink does not match fs.ErrNotExist, so that a backup cannot leave such a file out.
var errDanglingLink = errors.New("a symbolic link whose target does not exist")

// readSmallFile reads up to one byte more than a backup allows for the file.
func (d *Dir) readSmallFile(name string) ([]byte, error) {
	open := d.root.Open
	if name == ConfigFile { // it may be a symbolic link to a file elsewhere
		open = func(name string) (*os.File, error) { return OpenFile(filepath.Join(d.path, name)) }
	}
	f, err := open(name)
	// An entry that exists but cannot be opened for lack of a file is a dangling link.
	if _, lstatErr := d.root.Lstat(name); errors.Is(err, fs.ErrNotExist) && lstatErr == nil {
		return nil, fmt.Errorf("%s is %w", filepath.Join(d.path, name), errDanglingLink)
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, backupLimits[name]+1))
}

// wholeRecords cuts off a last record that is still being appended.
func wholeRecords(format recordFormat, file []byte) []byte {
	rest, ok := bytes.CutPrefix(file, []byte(format.header))
	if !ok {
		return file
	}
	for len(rest) >= 4 && int64(binary.BigEndian.Uint32(rest)) <= int64(len(rest)-4) {
		rest = rest[4+binary.BigEndian.Uint32(rest):]
	}
	return file[:len(file)-len(rest)]
}

// listLeftOut records the files that an operator may have to back up separately. The handlers' state
// is not among them: their queued broadcasts would run a second time after a restore.
func (d *Dir) listLeftOut(m *BackupManifest) error {
	entries, err := fs.ReadDir(d.root.FS(), ".")
	if err != nil {
		return err
	}
	m.LeftOut = []string{}
	for _, e := range entries {
		name := e.Name()
		// The network's other files are left out by design. The grants are left out only on request, so they are
		// listed.
		unreported := slices.Contains(networkFiles, name) && name != GrantsFile
		if m.Has(name) || isDisposable(name) || unreported {
			continue
		}
		m.LeftOutCount++
		if len(m.LeftOut) < maxLeftOut {
			m.LeftOut = append(m.LeftOut, name)
		}
	}
	return nil
}

// isDisposable reports whether a directory entry holds nothing of the node or its operator.
func isDisposable(name string) bool {
	return isTemporary(name) || slices.Contains(recreatedFiles, name) || name == ConfigLockFile || name == "lost+found"
}
