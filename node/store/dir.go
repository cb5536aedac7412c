// Package store owns a node's data directory: its lock, bbolt databases, key files, record files,
// samples and backups. It must not use the network or make gossip decisions. The caller decides
// what to save and when.
// This package is not meant for programs to import.
//
// Writes are durable: when a function returns without an error, any state that must survive a crash
// is on disk. Each file is updated atomically, so a process that is killed during a write leaves
// either the old or the new contents.
//
// Samples have their own database. Damage to one database then does not affect the other, a backup
// can omit the samples, and a long load does not block changes of state.
package store

import (
	"cmp"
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

	"github.com/g2g-net/g2g/pki"
)

// The files in a data directory.
const (
	IdentityFile        = "identity.key" // PEM, PKCS #8, mode 0600
	FounderFile         = "founder.key"  // same format; only on the node that created the network
	ConfigFile          = "g2g.toml"
	LastConfigFile      = "g2g.toml.last" // a copy, by which commands notice that ConfigFile was lost
	StateFile           = "state.db"
	SamplesFile         = "samples.db"     // the node's data; created by the first load
	SeedsFile           = "seeds"          // addresses for rejoining the network; optional
	TagsFile            = "tags"           // the tags from g2g tags set; created with the first one
	HeardFile           = "heard"          // IDs of recently delivered broadcasts
	BroadcastsFile      = "broadcasts.db"  // unexpired broadcasts; created with the first one
	CertRevocationsFile = "revocations.db" // revoked certificates; created by the first revocation
	AdmissionsFile      = "admissions.db"  // the members that the node has seen
	QueriesFile         = "queries"        // the latest signed queries
	GrantsFile          = "grants.db"      // grants of roles
	RevocationsFile     = "rulings.db"     // revocation records; created with the first one
)

// ConfigLockFile is an empty file that commands lock on Windows while they edit the configuration.
const ConfigLockFile = "g2g.toml.lock"

// networkFiles are the files other than the state that belong to one network.
var networkFiles = slices.Concat([]string{SeedsFile}, tableFileNames(), []string{
	AdmissionsFile, BroadcastsFile, ColumnsFile, HeardFile, QueriesFile, HandlerMembersFile, HandlerQueueFile, TagsFile, restoredFile,
})

// recreatedFiles are the files that g2g serve recreates at every start.
var recreatedFiles = []string{"admin.sock", "admin.path", LastConfigFile}

// Files returns the names of all files that a node keeps in its data directory.
func Files() []string {
	return slices.Concat([]string{IdentityFile, FounderFile, ConfigFile, StateFile, SamplesFile}, networkFiles, recreatedFiles)
}

// recordFiles returns the files that must be readable if they exist. A node that started without reading one of them
// would replace it and lose its records.
func recordFiles() []string {
	return slices.DeleteFunc(append([]string{IdentityFile, StateFile}, networkFiles...), func(name string) bool {
		return name == SeedsFile || name == restoredFile
	})
}

var (
	// ErrBusy means that another process, or another Dir in this one, has the directory open.
	// Nothing was changed.
	ErrBusy = errors.New("the data directory is in use by another process")
	// ErrHasNetwork means that the directory already belongs to a network. Nothing was changed.
	ErrHasNetwork = errors.New("the data directory already belongs to a network")
	// ErrNoNetwork means that the directory belongs to no network. Nothing was changed.
	ErrNoNetwork = errors.New("the data directory does not belong to a network")
	// ErrDamaged means that a database is corrupt. None of it is trusted, and nothing was changed.
	// The remedy is to restore a backup.
	ErrDamaged = errors.New(StateFile + " is damaged")
)

// A Dir is an open data directory. It is safe for concurrent use, and maintains these invariants:
//
//   - While it is open, bbolt's lock on state.db keeps other processes out.
//   - No file is ever seen half written, because each is created under a temporary name and then
//     renamed.
//   - A key file is never replaced.
type Dir struct {
	path string
	root *os.Root
	file *os.File // the file behind db, which holds the lock
	db   *bbolt.DB

	ordinary bool // not a data directory, so new files belong to this process

	database string                // name of that file
	lost     atomic.Pointer[error] // why db could not be reopened; see Err

	mu     sync.Mutex
	broken error // set by the first access that finds corrupt pages; db is not used afterward

	samples   Samples
	snapshots []*snapshot // those that are open; guarded by samples.mu
	notes     []string    // see Notes

	restoredAt time.Time // set by Open

	stateLost bool // Open found an identity key without state.db
}

// Create creates a directory that only this user can access, along with any missing parents. An
// existing directory keeps its permissions, unless it is only the mount point of g2g.toml.
func Create(path string) error {
	_, statErr := os.Stat(path)
	err := os.MkdirAll(path, 0o700)
	if err == nil && statErr != nil {
		err = RestrictAccess(path)
	} else if err == nil {
		err = takeOver(path)
	}
	if err != nil {
		return fmt.Errorf("create data directory: %w", err)
	}
	return nil
}

// Open locks and opens a data directory, which must exist. It creates state.db if necessary, and
// finishes any work that a killed process left incomplete.
func Open(path string) (*Dir, error) { return OpenLocked(path, nil) }

// OpenLocked is like Open for a directory whose lock has been kept by [Dir.CloseLocked], even in an earlier program of
// this process. If it succeeds, it owns the lock, which may be nil.
func OpenLocked(path string, lock *os.File) (*Dir, error) {
	absolute, err := filepath.Abs(path)
	if err != nil {
		return nil, fmt.Errorf("open data directory: %w", err)
	}
	root, err := os.OpenRoot(absolute)
	if err != nil {
		return nil, fmt.Errorf("open data directory: %w", err)
	}
	d := newDir(absolute, root)
	if err = CheckReadable(absolute, recordFiles()...); err == nil {
		err = d.open(lock)
	}
	if err != nil {
		_ = d.Close()
		return nil, fmt.Errorf("open data directory %s: %w", absolute, err)
	}
	return d, nil
}

func newDir(path string, root *os.Root) *Dir {
	d := &Dir{path: path, root: root}
	d.samples.dir, d.samples.limits = d, defaultLimits
	return d
}

// open creates state.db if it is missing, locks and checks it, and finishes the work of a killed process.
func (d *Dir) open(lock *os.File) error {
	info, err := d.root.Stat(StateFile)
	if errors.Is(err, fs.ErrNotExist) {
		d.stateLost = d.contains(IdentityFile)
		if err := d.createState(StateFile, schema, slices.Sorted(maps.Keys(keys))); err != nil {
			return fmt.Errorf("create %s: %w", StateFile, err)
		}
		info, err = d.root.Stat(StateFile)
	}
	switch {
	case err != nil:
		return err
	case info.Size() == 0: // bbolt would treat it as a new database
		return fmt.Errorf("%w: the file is empty", ErrDamaged)
	}

	if err := d.lockState(lock); err != nil {
		return err
	}
	if err := d.checkSchema(); err != nil {
		return err
	}

	if err := d.finishArchive(); err != nil {
		return err
	}
	if err := d.restrictKeys(); err != nil {
		return err
	}
	d.readRestoredAt()
	return d.sweep()
}

// lockState opens state.db, which locks the directory. If file is not nil, it is state.db and has the lock already.
func (d *Dir) lockState(file *os.File) error {
	d.database = StateFile
	if err := d.openDatabase(file); err != nil {
		return err
	}
	if !d.holdsState() { // a restore may have replaced the file while this process was waiting for its lock
		return ErrBusy
	}
	return d.checkRestoring()
}

// holdsState reports whether the open file is still state.db.
func (d *Dir) holdsState() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	locked, _ := d.file.Stat()
	current, _ := os.Stat(filepath.Join(d.path, StateFile))
	return os.SameFile(locked, current) // false if either is missing
}

// CheckReopen returns an error if the node with the ID could not open the directory again, because its files have been
// changed while it was running.
func (d *Dir) CheckReopen(id pki.ID) error {
	if !d.holdsState() {
		return fmt.Errorf("%s has been replaced or deleted", filepath.Join(d.path, StateFile))
	}
	if err := cmp.Or(CheckReadable(d.path, recordFiles()...), d.restrictKeys()); err != nil {
		return err
	}
	identity, err := d.Identity()
	if err == nil && identity.ID() != id {
		err = fmt.Errorf("%s holds the key of another node", filepath.Join(d.path, IdentityFile))
	}
	return err
}

// Close closes the directory and releases its lock.
func (d *Dir) Close() error {
	return errors.Join(d.samples.close(), d.closeState(), d.root.Close())
}

// CloseLocked is like Close, but returns the file that holds the lock, or nil if the database is unusable. bbolt would
// release the lock, so its handle is abandoned with its memory map. That is for a program that is about to be replaced.
func (d *Dir) CloseLocked() (lock *os.File, err error) {
	d.mu.Lock()
	if d.broken == nil {
		lock = d.file
		d.db, d.file = nil, nil
		d.broken = fs.ErrClosed
	}
	d.mu.Unlock()
	return lock, d.Close()
}

// closeState closes the database and releases its lock. Later transactions fail with fs.ErrClosed.
func (d *Dir) closeState() (err error) {
	d.mu.Lock()
	defer d.mu.Unlock()
	switch {
	case d.db != nil && d.broken == nil:
		err = guard(d.db.Close)
	case d.file != nil: // the database may be stuck on its own locks, so release only the file
		unlock(d.file)
		err = d.file.Close()
	}
	d.db, d.file = nil, nil
	d.broken = fs.ErrClosed
	return err
}

// staysMapped reports whether bbolt has panicked on the database, so that closeState cannot unmap it.
func (d *Dir) staysMapped() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.file != nil && (d.db == nil || d.broken != nil)
}

// Path returns the directory's absolute path.
func (d *Dir) Path() string { return d.path }
