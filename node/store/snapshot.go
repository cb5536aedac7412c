package store

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"sync"

	"go.etcd.io/bbolt"
)

// A snapshot reads samples.db, or the samples in it, as of one moment, however slow its reader is.
//
// It holds no transaction, because an open one would block every writer that has to grow the
// memory map. Instead, it reads the database itself for as long as nothing changes it. The first write
// moves the unread part to a temporary file, and so waits for the disk but never for the reader.
type snapshot struct {
	samples *Samples
	purpose snapshotPurpose
	size    int64 // of the file; set only for a backup

	mu        sync.Mutex
	unread    io.Reader // must not lock samples.mu, which detach holds
	temporary *os.File  // nil until the snapshot is detached
	name      string    // of the temporary file; empty once it is unlinked
	err       error
}

// A snapshotPurpose names the operation that reads a snapshot.
type snapshotPurpose string

const (
	forBackup snapshotPurpose = "backup"
	forExport snapshotPurpose = "export"
)

// snapshot starts a snapshot of the file, which the caller must close. It returns nil if there is no database.
func (s *Samples) snapshot() (snap *snapshot, err error) {
	err = s.use("copy samples", func(d *Dir) error {
		return d.view(func(tx *bbolt.Tx) error {
			snap = s.startSnapshot(forBackup, io.NewSectionReader(d.file, 0, tx.Size()))
			snap.size = tx.Size()
			return nil
		})
	})
	return snap, err
}

// startSnapshot returns a snapshot of what contents reads from the database. The caller holds s.mu, and must close the
// snapshot after releasing it.
func (s *Samples) startSnapshot(purpose snapshotPurpose, contents io.Reader) *snapshot {
	snap := &snapshot{samples: s, purpose: purpose, unread: contents}
	s.dir.snapshots = append(s.dir.snapshots, snap)
	return snap
}

// detachSnapshots must be called before each write to the database. The caller holds s.mu. If the
// disk has no space for the copy, the snapshot fails and the write goes ahead.
func (s *Samples) detachSnapshots() {
	for _, snap := range s.dir.snapshots {
		snap.mu.Lock()
		if snap.err == nil && snap.temporary == nil {
			snap.err = snap.detach()
		}
		snap.mu.Unlock()
	}
}

// detach copies the unread part of the snapshot to a temporary file, and reads from that file from then on. The caller
// holds s.mu.
func (s *snapshot) detach() error {
	err := s.createTemporary()
	var size int64
	// Copy in batches until one is short.
	for n := int64(batchBytes); n == batchBytes && err == nil; size += n {
		s.samples.steps.Add(1) // keeps the heartbeats going
		n, err = io.Copy(s.temporary, io.LimitReader(s.unread, batchBytes))
	}
	if err != nil {
		s.discard()
		return fmt.Errorf("%s changed during the %s, and a temporary copy of it failed: %w", SamplesFile, s.purpose, wrapDiskError(err))
	}
	s.unread = io.NewSectionReader(s.temporary, 0, size)
	return nil
}

// createTemporary creates the temporary file. It unlinks the file at once if the system allows that, so that nothing
// remains if the node is killed, or closes its directory before the reader is done.
func (s *snapshot) createTemporary() (err error) {
	d := s.samples.dir
	if err := d.step("copy %s", SamplesFile); err != nil {
		return err
	}

	name := temporaryName(SamplesFile)
	if s.temporary, err = d.create(name); err != nil {
		return err
	}
	if d.root.Remove(name) != nil {
		s.name = name
	}
	return nil
}

func (s *snapshot) Read(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.err != nil {
		return 0, s.err
	}
	return s.unread.Read(p)
}

func (s *snapshot) close() {
	s.mu.Lock()
	s.err = os.ErrClosed
	s.discard()
	s.mu.Unlock()

	s.samples.mu.Lock()
	defer s.samples.mu.Unlock()
	d := s.samples.dir
	d.snapshots = slices.DeleteFunc(d.snapshots, func(other *snapshot) bool { return other == s })
}

// discard closes and removes the temporary file, if there is one.
func (s *snapshot) discard() {
	if s.temporary != nil {
		_ = s.temporary.Close()
		s.temporary = nil
	}
	if s.name != "" {
		_ = s.samples.dir.root.Remove(s.name) // if this fails, the next Open removes it
		s.name = ""
	}
}

// Verify checks the totals and every sample's hash, in short transactions.
func (s *Samples) Verify(ctx context.Context) error {
	// Each transaction resumes at the key next, which is nil after the last sample.
	for next := []byte{}; next != nil; {
		if err := context.Cause(ctx); err != nil {
			return err
		}

		from := next
		next = nil
		err := s.use("verify samples", func(*Dir) error {
			return s.read(func(t *sampleTx) error {
				s.steps.Add(1)
				defer readAhead(t.Tx)()
				c := t.bucket(bucketSamples).Cursor()
				k, v := c.Seek(from)
				for size := 0; k != nil && size < passBytes; k, v = c.Next() {
					if err := verifySample(k, v); err != nil {
						return err
					}
					size += len(v)
				}
				next = bytes.Clone(k)
				return nil
			})
		})
		if err != nil {
			return err
		}
	}
	return nil
}
