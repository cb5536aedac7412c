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

// A snapshot reads samples.db as it was at one moment, however slow its reader is.
//
// It holds no transaction, because an open one would block every writer that has to grow the
// memory map. Instead, it reads the file itself for as long as nothing changes it. The first write
// moves the unread part to a temporary file, and so waits for the disk but never for the reader.
type snapshot struct {
	samples *Samples
	size    int64

	mu        sync.Mutex
	unread    io.Reader
	temporary *os.File // nil until the snapshot is detached
	name      string   // of the temporary file
	err       error
}

// snapshot starts a snapshot, which the caller must close. It returns nil if there is no database.
func (s *Samples) snapshot() (snap *snapshot, err error) {
	err = s.use("copy samples", func(d *Dir) error {
		return d.view(func(tx *bbolt.Tx) error {
			snap = &snapshot{samples: s, size: tx.Size(), unread: io.NewSectionReader(d.file, 0, tx.Size())}
			s.dir.snapshots = append(s.dir.snapshots, snap)
			return nil
		})
	})
	return snap, err
}

// detachSnapshots must be called before each write to the database. The caller holds s.mu. If the
// disk has no space for the copy, the snapshot fails and the write goes ahead.
func (s *Samples) detachSnapshots() {
	for _, snap := range s.dir.snapshots {
		snap.mu.Lock()
		if snap.err == nil {
			snap.err = snap.detach()
		}
		snap.mu.Unlock()
	}
	s.dir.snapshots = nil
}

// detach copies the unread part of the snapshot to a temporary file, and reads from that file from then on. The caller
// holds s.mu.
func (s *snapshot) detach() (err error) {
	d := s.samples.dir
	s.name = temporaryName(SamplesFile)
	if err = d.step("copy %s", SamplesFile); err == nil {
		s.temporary, err = d.create(s.name)
	}
	var size int64
	// Copy in batches until one is short.
	for n := int64(batchBytes); n == batchBytes && err == nil; size += n {
		s.samples.steps.Add(1) // keeps the heartbeats going
		n, err = io.Copy(s.temporary, io.LimitReader(s.unread, batchBytes))
	}
	if err != nil {
		s.discard()
		return fmt.Errorf("%s changed during the backup, and a temporary copy of it failed: %w", SamplesFile, wrapDiskError(err))
	}
	s.unread = io.NewSectionReader(s.temporary, 0, size)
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
		_ = s.samples.dir.root.Remove(s.name) // if this fails, the next Open removes it
		s.temporary = nil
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
				c := t.bucket(bucketSamples).Cursor()
				k, v := c.Seek(from)
				for size := 0; k != nil && size < passBytes; k, v = c.Next() {
					if _, err := sampleOf(k, v); err != nil {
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
