package store

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"slices"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/internal/lists"
)

const (
	maxExports  = 4         // at one time, because each can hold a temporary copy of the samples
	exportBytes = 256 << 10 // of keys and values in one transaction of an export, and in one batch
)

// ErrExporting means that no further export can start until one has ended.
var ErrExporting = fmt.Errorf("%d other data exports are in progress", maxExports)

// Export reads all samples as of one moment, and verifies their hashes. It calls begin once, and then send for each
// batch, in the order of the hashes. columns is nil unless the node knows the names. send may retain the samples.
//
// Export holds no lock or transaction while it calls either function, and returns their errors unchanged. If it
// returns nil, send has received count samples.
func (s *Samples) Export(
	ctx context.Context, begin func(count, dimension int, columns []string) error, send func([][]float32) error,
) error {
	e, err := s.startExport()
	if err != nil {
		return err
	}
	if e.records == nil {
		return begin(0, 0, nil)
	}
	defer e.records.close()

	if err := begin(e.stat.Count, e.stat.Dimension, e.columns); err != nil {
		return err
	}
	for {
		if err := context.Cause(ctx); err != nil {
			return err
		}
		batch, err := e.next()
		if err != nil || len(batch) == 0 {
			return err
		}
		if err := send(batch); err != nil {
			return err
		}
	}
}

// An export decodes the records of a snapshot. A record is a sample's key, followed by its stored value.
type export struct {
	stat    Stat
	columns []string
	records *snapshot // nil if there is no database
	buffer  []byte    // holds a whole number of records
	decoded int
}

// exportRecordSize returns the size of a record, whose value begins with the number of a load.
func exportRecordSize(dimension int) int { return sha256.Size + 8 + dimension*valueSize }

// startExport takes the snapshot, which the caller must close.
func (s *Samples) startExport() (*export, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if lists.Count(s.dir.snapshots, func(snap *snapshot) bool { return snap.purpose == forExport }) >= maxExports {
		return nil, ErrExporting
	}

	e := &export{}
	err := s.locked("read samples", func(d *Dir) error {
		return s.read(func(t *sampleTx) error {
			e.stat = t.stat
			names, swapped, err := t.columns(t.stat.Dimension)
			if err != nil {
				return err
			}
			if !swapped { // no header would be right for all samples
				e.columns = names
			}

			size := exportRecordSize(t.stat.Dimension)
			e.buffer = make([]byte, exportBytes/size*size)
			e.records = s.startSnapshot(forExport, &exportCursor{database: d, load: t.load, recordSize: size, next: []byte{}})
			return nil
		})
	})
	return e, err
}

// next returns the next batch of samples, which is empty after the last one.
func (e *export) next() (batch [][]float32, err error) {
	n, err := io.ReadFull(e.records, e.buffer)
	atEnd := errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF)
	if err != nil && !atEnd {
		return nil, err
	}

	for record := range slices.Chunk(e.buffer[:n], exportRecordSize(e.stat.Dimension)) {
		keySize := min(sha256.Size, len(record)) // a truncated temporary file ends within a record
		sample, err := sampleOf(record[:keySize], record[keySize:])
		if err != nil {
			return nil, inFile(err)
		}
		batch = append(batch, sample)
	}

	e.decoded += len(batch)
	if e.decoded > e.stat.Count || (atEnd && e.decoded < e.stat.Count) {
		return nil, inFile(fmt.Errorf("%w: the stored samples do not match the saved count of %d", ErrDamaged, e.stat.Count))
	}
	return batch, nil
}

// An exportCursor reads the records of the committed samples in short transactions. They all see the same samples,
// because its snapshot is detached before the next write.
type exportCursor struct {
	database   *Dir
	load       uint64 // the number of the last committed load
	recordSize int
	next       []byte // the key at which to continue; nil after the last sample
	unread     bytes.Buffer
}

func (c *exportCursor) Read(p []byte) (int, error) {
	for c.unread.Len() == 0 && c.next != nil {
		if err := c.database.view(c.fill); err != nil {
			return 0, inFile(err)
		}
	}
	return c.unread.Read(p)
}

// fill buffers the next records. It adds none if it finds only the samples of a load in progress.
func (c *exportCursor) fill(tx *bbolt.Tx) error {
	defer readAhead(tx)()
	cursor := tx.Bucket([]byte(bucketSamples)).Cursor()
	k, v := cursor.Seek(c.next)
	for size := 0; k != nil && size < exportBytes; k, v = cursor.Next() {
		size += len(k) + len(v)
		if !committed(v, c.load) {
			continue
		}
		if len(k)+len(v) != c.recordSize {
			return damaged(bucketSamples, string(k), "invalid sample length (%d bytes)", len(v))
		}
		c.unread.Write(k)
		c.unread.Write(v)
	}
	c.next = bytes.Clone(k) // k is valid only during the transaction
	return nil
}
