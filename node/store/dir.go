// Package store manages a node's data directory, including its bbolt databases and key files.
//
// Writes are durable: when a function returns without an error, any state that must survive a crash
// is on disk. Each file is updated atomically, so a process that is killed during a write leaves
// either the old or the new contents.
package store

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/bbolt"
)

// The files of a folder.
const (
	IdentityFile    = "identity.key" // PEM, PKCS #8, mode 0600
	FounderFile     = "founder.key"  // the same; only a founder's folder has one
	ConfigFile      = "g2g.toml"
	StateFile       = "state.db"
	SamplesFile     = "samples.db"     // the node's data; none before the first load
	SeedsFile       = "seeds"          // ways back to the network; none needed
	HeardFile       = "heard"          // broadcasts of the last minutes
	RevocationsFile = "revocations.db" // revoked certificates; none before the first revocation
	AdmissionsFile  = "admissions.db"  // the members that the node has seen
	QueriesFile     = "queries"        // the latest signed queries; none before the first restricted one
	RulingsFile     = "rulings.db"     // who is out of the network; none before the first ruling
)

// networkFiles are the files other than the state that belong to one network.
var networkFiles = slices.Concat([]string{SeedsFile}, tableFileNames(), []string{
	AdmissionsFile, HeardFile, QueriesFile, HandlerMembersFile, HandlerQueueFile, restoredFile,
})

var (
	// ErrBusy is a folder that another process, or another Dir of this one, holds open. Nothing was changed.
	ErrBusy = errors.New("the data directory is in use by another process")
	// ErrHasNetwork is a folder that belongs to a network already. Nothing was changed.
	ErrHasNetwork = errors.New("the data directory already belongs to a network")
	// ErrNoNetwork is a folder that belongs to no network. Nothing was changed.
	ErrNoNetwork = errors.New("the data directory does not belong to a network")
	// ErrDamaged is a state file that is not as it was written. Nothing of it is believed, and nothing was changed: the
	// way out is a backup.
	ErrDamaged = errors.New(StateFile + " is damaged")
)

// A Dir is an open folder. It is safe for concurrent use.
//
//  1. While it is open no other process opens the folder: bbolt's lock on state.db says so.
//  2. No file is ever seen half written: each is made under another name and then given its own.
//  3. A key file is never replaced.
type Dir struct {
	path string
	root *os.Root
	file *os.File // under db: it holds the lock
	db   *bbolt.DB

	database string                // name of the file under db
	lost     atomic.Pointer[error] // why db could not be reopened; see Err

	mu     sync.Mutex
	broken error // set by the first access that found the file's pages damaged; nothing touches db afterwards

	samples   Samples
	snapshots []*snapshot // those that still read samples.db itself; guarded by samples.mu
	notes     []string    // Open's own

	restoredAt time.Time // set by Open
}

// Create creates a directory that only this user can access, along with any missing parents. An
// existing directory keeps its permissions.
func Create(path string) error {
	_, missing := os.Stat(path)
	err := os.MkdirAll(path, 0o700)
	if err == nil && missing != nil {
		err = RestrictAccess(path)
	}
	if err != nil {
		return fmt.Errorf("create data directory: %w", err)
	}
	return nil
}

// Open takes the folder, which must exist, for this process. It makes the state file if there is none, and finishes what a
// process that was killed left undone.
func Open(path string) (*Dir, error) {
	absolute, err := filepath.Abs(path)
	if err != nil {
		return nil, fmt.Errorf("open data directory: %w", err)
	}
	root, err := os.OpenRoot(absolute)
	if err != nil {
		return nil, fmt.Errorf("open data directory: %w", err)
	}
	d := newDir(absolute, root)
	if err := d.open(); err != nil {
		_ = d.Close()
		return nil, fmt.Errorf("open data directory %s: %w", absolute, err)
	}
	return d, nil
}

func newDir(path string, root *os.Root) *Dir {
	d := &Dir{path: path, root: root}
	d.samples.folder, d.samples.limits = d, defaultLimits
	return d
}

func (d *Dir) open() error {
	info, err := d.root.Stat(StateFile)
	if errors.Is(err, fs.ErrNotExist) {
		if err := d.createState(StateFile, schema, slices.Sorted(maps.Keys(keys))); err != nil {
			return fmt.Errorf("create %s: %w", StateFile, err)
		}
		info, err = d.root.Stat(StateFile)
	}
	switch {
	case err != nil:
		return err
	case info.Size() == 0: // bbolt would take it for a new one
		return fmt.Errorf("%w: the file is empty", ErrDamaged)
	}
	if err := d.lockState(); err != nil {
		return err
	}
	if err := d.checkSchema(); err != nil {
		return err
	}
	if err := d.finishArchive(); err != nil {
		return err
	}
	if err := d.closeKeys(); err != nil {
		return err
	}
	d.readRestoredAt()
	return d.sweep()
}

// lockState opens state.db, which locks the directory.
func (d *Dir) lockState() error {
	if err := d.openState(StateFile); err != nil {
		return err
	}
	// A restore may have replaced the file while this process was waiting for its lock.
	locked, err := d.file.Stat()
	if err != nil {
		return err
	}
	if current, err := d.root.Stat(StateFile); err != nil || !os.SameFile(locked, current) {
		return ErrBusy
	}
	return d.checkRestoring()
}

// Close lets go of the folder.
func (d *Dir) Close() error {
	return errors.Join(d.samples.close(), d.closeState(), d.root.Close())
}

func (d *Dir) closeState() (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.db != nil && d.broken == nil:
		err = guard(d.db.Close)
	case d.file != nil: // the database may hold its own locks for ever: let go of the file only
		unlock(d.file)
		err = d.file.Close()
	}
	d.db, d.file = nil, nil
	d.broken = fs.ErrClosed
	return err
}

// Path is the folder's absolute path.
func (d *Dir) Path() string { return d.path }
