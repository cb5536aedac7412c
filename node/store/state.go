package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"time"

	"go.etcd.io/bbolt"
	bbolterrors "go.etcd.io/bbolt/errors"

	"github.com/g2g-net/g2g/node/internal/base"
)

// schema is the version of state.db's layout. Increase it for any change that an older g2g would
// misread.
const schema = 2

// lockWait is how long Open waits for the lock, in case its holder is just exiting.
const lockWait = 200 * time.Millisecond

// initialMapping is the initial size of a database's memory map, which is more than a small network
// needs. Remapping as the file grows would take much of the write time at startup. The file has the
// same length, but is sparse.
const initialMapping = 256 << 10

// The buckets of state.db, and the keys of those that hold single values.
const (
	bucketMeta         = "meta"
	bucketNetwork      = "network"
	bucketOwn          = "own"
	bucketNominations  = "nominations" // token ID -> envelope
	bucketClaims       = "claims"      // token ID, joiner's ID -> time, chain
	bucketAddressCache = "reserve"     // ID -> time, lowest epoch, addresses, hash of the chain

	keySchema   = "schema"
	keyMember   = "member"   // the network ID, so that a lost membership is detected as damage
	keyArchived = "archived" // the new name of founder.key, while Archive is in progress
	keyGenesis  = "genesis"
	keyChain    = "chain"
	keyNumbers  = "numbers"
	keyPorts    = "ports"
	keyServices = "services"

	keyArchivedSamples = "archived samples" // like keyArchived, for samples.db
)

// keys lists the keys allowed in each bucket. Buckets with a nil list have fixed-length keys.
var keys = map[string][]string{
	bucketMeta:         {keySchema, keyMember, keyArchived, keyArchivedSamples},
	bucketNetwork:      {keyGenesis, keyChain},
	bucketOwn:          {keyNumbers, keyPorts, keyServices},
	bucketNominations:  nil,
	bucketClaims:       nil,
	bucketAddressCache: nil,
}

// createState creates a database with the given schema version and empty buckets. If another
// process creates the file first, that file is kept.
func (d *Dir) createState(file string, schemaVersion uint32, buckets []string) error {
	temporary := temporaryName(file)
	defer func() { _ = d.root.Remove(temporary) }() // already gone on success
	if err := d.step("make %s", file); err != nil {
		return err
	}

	db, err := openBolt(temporary, func(int) (*os.File, error) { return d.create(temporary) })
	if err != nil {
		return err
	}

	err = db.Update(func(tx *bbolt.Tx) error {
		for _, name := range buckets {
			if _, err := tx.CreateBucket([]byte(name)); err != nil {
				return err
			}
		}
		return put(tx, bucketMeta, keySchema, binary.BigEndian.AppendUint32(nil, schemaVersion))
	})
	if err := errors.Join(err, db.Close()); err != nil {
		return err
	}

	if err := d.moveIntoPlace(temporary, file, false); err != nil {
		// The other process may also have swept away the temporary file.
		if _, statErr := d.root.Stat(file); statErr != nil {
			return err
		}
	}
	return d.syncDir(file)
}

// openBolt opens a database. It calls open once, with the flags for os.OpenFile, to get the file.
func openBolt(path string, open func(flag int) (*os.File, error)) (*bbolt.DB, error) {
	return bbolt.Open(path, 0o600, &bbolt.Options{
		Timeout:         lockWait,
		FreelistType:    bbolt.FreelistMapType,
		NoStatistics:    true,
		NoSync:          noSync.Load(),
		InitialMmapSize: initialMapping,
		OpenFile:        func(_ string, flag int, _ fs.FileMode) (*os.File, error) { return open(flag) },
	})
}

func (d *Dir) openState(name string) error {
	d.database = name
	return d.openDatabase(nil)
}

// openDatabase opens d.database. If file is not nil, bbolt takes it over instead of opening its own.
func (d *Dir) openDatabase(file *os.File) error {
	open := func(flag int) (_ *os.File, err error) {
		if file == nil {
			file, err = d.root.OpenFile(d.database, flag&^os.O_CREATE, 0o600)
		}
		return file, err
	}

	err := guard(func() (err error) {
		d.db, err = openBolt(filepath.Join(d.path, d.database), open)
		return err
	})
	switch {
	case err == nil:
		d.file = file
		return nil
	case errors.Is(err, bbolterrors.ErrTimeout):
		return ErrBusy
	case errors.Is(err, ErrDamaged): // bbolt panicked partway
		d.file = file // Close releases it
		return err
	case errors.Is(err, bbolterrors.ErrInvalid), errors.Is(err, bbolterrors.ErrChecksum), errors.Is(err, bbolterrors.ErrVersionMismatch),
		base.DatabaseTruncated(err):
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return err
}

// guard calls access and converts a panic to ErrDamaged. bbolt panics on corrupt pages, and a
// truncated file causes a memory fault.
func guard(access func() error) (err error) {
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		p := recover()
		if _, ok := p.(interface{ Addr() uintptr }); ok { // a fault in the mapped file
			p = "the file is truncated"
		}
		if p != nil {
			err = fmt.Errorf("%w: %v", ErrDamaged, p)
		}
	}()
	return access()
}

// view runs a read-only transaction.
func (d *Dir) view(read func(*bbolt.Tx) error) error {
	return d.access(func(db *bbolt.DB) error { return db.View(read) })
}

// update runs a writable transaction, which is durable if it returns nil. The error is ErrNoRoom if
// the disk rejects writes.
func (d *Dir) update(what string, write func(*bbolt.Tx) error) error {
	return wrapDiskError(d.access(func(db *bbolt.DB) error {
		if err := d.step("begin %s", what); err != nil {
			return err
		}
		var committedSize int64
		err := db.Update(func(tx *bbolt.Tx) error {
			committedSize = tx.Size()
			if err := write(tx); err != nil {
				return err
			}
			return d.step("commit %s", what)
		})
		if err != nil && committedSize > 0 && isUnmapped(db) {
			return d.recoverMapping(committedSize, err)
		}
		if err != nil {
			return err
		}
		return d.step("end %s", what)
	}))
}

// isUnmapped reports whether db has lost its memory map. To grow the map, bbolt releases it first.
// If the larger one is then refused, every later transaction fails.
func isUnmapped(db *bbolt.DB) bool {
	return errors.Is(db.View(func(*bbolt.Tx) error { return nil }), bbolterrors.ErrInvalidMapping)
}

// recoverMapping reopens the database after a write lost the memory map, and returns the error for that write. The
// first committedSize bytes of the file hold all of its data. The caller holds d.mu.
//
// When a database outgrows its map, bbolt doubles the map, or adds 1 GiB once it has reached that size. A limit on
// virtual memory can make that fail.
func (d *Dir) recoverMapping(committedSize int64, cause error) error {
	if err := d.reopen(committedSize); err != nil {
		lost := fmt.Errorf("cannot reopen %s after failing to map it into memory: %w; %s, then stop and start the node",
			d.database, err, memoryAdvice)
		d.broken = lost
		d.lost.Store(&lost)
		return lost
	}
	return mappingError{cause}
}

// reopen truncates the database file to committedSize bytes and opens it again.
func (d *Dir) reopen(committedSize int64) error {
	if err := d.step("reopen %s", d.database); err != nil {
		return err
	}
	// bbolt extends the file ahead of its data and maps the whole file when it opens. Without the
	// truncation, it could ask for the very size that was just refused.
	if err := d.file.Truncate(committedSize); err != nil {
		return err
	}
	// The old handle owns nothing but the file. Reusing the file keeps the data directory locked.
	db, file := d.db, d.file
	d.db, d.file = nil, nil
	if !canRelock {
		if err := db.Close(); err != nil {
			return err
		}
		file = nil
	}
	return d.openDatabase(file)
}

// ErrNoMemory means that a database could not grow because the system refused a larger memory map.
// Nothing was changed, and the database remains usable. Such an error also matches [ErrNoRoom].
var ErrNoMemory = errors.New("cannot map more of the database into memory")

const memoryAdvice = "raise the process's virtual memory limit (ulimit -v, or LimitAS in systemd)"

type mappingError struct{ cause error }

func (e mappingError) Error() string {
	return fmt.Sprintf("%v (%v); %s", ErrNoMemory, e.cause, memoryAdvice)
}

func (e mappingError) Unwrap() []error { return []error{ErrNoMemory, ErrNoRoom, e.cause} }

// Err returns an error if state.db or samples.db lost its memory map and could not be reopened. The
// directory is then unusable and must be closed. Err does not block, so it may miss a failure of
// samples.db while another goroutine is using that database.
func (d *Dir) Err() error {
	if lost := d.lost.Load(); lost != nil {
		return *lost
	}
	if !d.samples.mu.TryLock() {
		return nil
	}
	defer d.samples.mu.Unlock()
	if d.samples.inner == nil {
		return nil
	}
	return d.samples.inner.Err()
}

// access runs one transaction at a time, so that a corrupt file is never touched again after the
// first panic. A node has too few transactions for that to cost much.
func (d *Dir) access(use func(*bbolt.DB) error) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.broken != nil {
		return d.broken
	}
	finished := false
	err := guard(func() error {
		err := use(d.db)
		finished = true
		return err
	})
	if !finished { // use panicked
		d.broken = err
	}
	return err
}

// checkSchema rejects a state.db with another schema version, or with unknown buckets or keys.
func (d *Dir) checkSchema() error {
	return d.view(func(tx *bbolt.Tx) error {
		b, err := get(tx, bucketMeta, keySchema)
		if err != nil {
			return err
		}
		if len(b) != 4 {
			return damaged(bucketMeta, keySchema, "value is %d bytes long, expected 4", len(b))
		}
		if v := binary.BigEndian.Uint32(b); v != schema {
			return fmt.Errorf("%s has unsupported schema version %d (expected %d); "+
				"use the g2g version that wrote the file, or a newer one", StateFile, v, schema)
		}
		return checkNames(tx)
	})
}

// checkNames returns ErrDamaged if state.db has an unknown bucket or key, or lacks a bucket.
func checkNames(tx *bbolt.Tx) error {
	err := tx.ForEach(func(name []byte, b *bbolt.Bucket) error {
		known, ok := keys[string(name)]
		if !ok {
			return fmt.Errorf("%w: unknown bucket %.40q", ErrDamaged, name)
		}
		if known == nil {
			return nil
		}
		return b.ForEach(func(k, _ []byte) error {
			if !slices.Contains(known, string(k)) {
				return fmt.Errorf("%w: unknown key %.40q in bucket %s", ErrDamaged, k, name)
			}
			return nil
		})
	})
	if err != nil {
		return err
	}

	for name := range keys {
		if tx.Bucket([]byte(name)) == nil {
			return fmt.Errorf("%w: bucket %s is missing", ErrDamaged, name)
		}
	}
	return nil
}
