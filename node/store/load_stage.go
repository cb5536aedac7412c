package store

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"slices"
)

// A transaction rewrites every page that it inserts into. A load therefore inserts in key order, which writes each page
// about once. In input order, every batch would rewrite much of the file.

const (
	// bulkFill is how full a load that at least doubles the store leaves its pages. Random inserts settle at the same
	// value. With bbolt's default, sorted inserts would leave every page half empty.
	bulkFill = 0.7

	// A load is sparse if the store has over sparseRatio times as many samples as it adds. Each insert may then hold
	// pages of its own in memory, so a transaction takes at most sparseBatch samples.
	sparseRatio = 4
	sparseBatch = 2000
)

// stage compares the input with the store and, except in a dry run, stores the new samples so that they do not count
// yet. It locks the samples for one batch at a time. No sample may be added afterward.
func (l *Load) stage(ctx context.Context) error {
	defer l.spool.close()

	fresh, err := l.classify(ctx, l.keys.sorted())
	if err != nil {
		return err
	}
	if err := l.checkLimit(l.own()); err != nil || l.opt.DryRun {
		return err
	}

	l.planRelabels()
	l.assignSerials(fresh)
	if err := l.stageRelabels(ctx); err != nil {
		return err
	}
	return l.insert(ctx, fresh)
}

// classify counts each key as new, kept or claimed. It returns the new ones, in the memory of sorted.
func (l *Load) classify(ctx context.Context, sorted []keyRef) (fresh []keyRef, err error) {
	fresh = sorted[:0]
	for batch := range slices.Chunk(sorted, l.s.limits.batch) {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		if fresh, err = l.classifyBatch(fresh, batch); err != nil {
			return nil, inFile(err)
		}
	}
	l.Added = len(fresh)
	l.Duplicate += len(l.kept) + len(l.claimed)
	return fresh, nil
}

// classifyBatch appends the new keys of a batch to fresh, and records the others.
func (l *Load) classifyBatch(fresh, batch []keyRef) ([]keyRef, error) {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	if l.s.inner == nil { // a dry run without a database
		return append(fresh, batch...), nil
	}

	err := l.s.read(func(t *sampleTx) error {
		for _, ref := range batch {
			l.s.steps.Add(1)
			switch key := l.keys.at(ref.position)[:]; {
			case !t.holds(key):
				fresh = append(fresh, ref)
			case t.isReceived(key):
				l.claimed = append(l.claimed, ref)
			default:
				own, _ := t.label(key) // a sample that was loaded here has a label
				l.kept = append(l.kept, keptSample{ref, own.serial})
			}
		}
		return nil
	})
	return fresh, err
}

// assignSerials numbers the new and the relabeled samples in input order, without gaps. A later load that omits a
// contiguous part of the input then deletes one run of serial numbers, which keeps the manifest small.
func (l *Load) assignSerials(fresh []keyRef) {
	needsSerial := make([]bool, l.keys.count)
	for _, refs := range [][]keyRef{fresh, l.relabeled} {
		for _, ref := range refs {
			needsSerial[ref.position] = true
		}
	}

	l.offsets = make([]uint32, l.keys.count)
	var assigned uint32
	for position, needs := range needsSerial {
		if needs {
			l.offsets[position] = assigned
			assigned++
		}
	}
	l.next = l.first + uint64(assigned)
}

// labelOf returns the label of a new or relabeled sample.
func (l *Load) labelOf(t *sampleTx, ref keyRef) label {
	return label{t.index.Owner, l.first + uint64(l.offsets[ref.position])}
}

// insert stores the new samples, which must be in key order.
func (l *Load) insert(ctx context.Context, fresh []keyRef) error {
	batchSize := l.s.batchSize(l.dimension)
	if l.before.Count > sparseRatio*len(fresh) {
		batchSize = min(batchSize, sparseBatch)
	}

	// A stored sample consists of the load's number (8 bytes) and the values.
	records := make([][]byte, min(batchSize, len(fresh)))
	for i := range records {
		records[i] = make([]byte, 8+l.dimension*valueSize)
		binary.BigEndian.PutUint64(records[i], l.number)
	}

	l.prefixes = make([]uint64, 0, len(fresh))
	for batch := range slices.Chunk(fresh, batchSize) {
		if err := ctx.Err(); err != nil {
			return err
		}
		// Read before locking, so that other users of the samples get their turn.
		for i, ref := range batch {
			if err := l.spool.take(l.keys.at(ref.position), ref.position, records[i][8:]); err != nil {
				return err
			}
		}
		if err := l.insertBatch(batch, records); err != nil {
			return inFile(err)
		}
	}
	return nil
}

// insertBatch stores each key of a batch with the record at the same index, in one transaction.
func (l *Load) insertBatch(batch []keyRef, records [][]byte) error {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	return l.s.write("load", l.now, func(t *sampleTx) error {
		if l.Added >= l.before.Count {
			t.bucket(bucketSamples).FillPercent = bulkFill
			t.bucket(bucketLabels).FillPercent = bulkFill
		}
		sample := make([]float32, l.dimension)
		for i, ref := range batch {
			decodeInto(sample, records[i][8:])
			if err := l.insertSample(t, ref, records[i], sample); err != nil {
				return err
			}
		}
		return nil
	})
}

// insertSample labels and stores a new sample, and adds it to the totals that count once the load is committed.
func (l *Load) insertSample(t *sampleTx, ref keyRef, record []byte, sample []float32) error {
	l.s.steps.Add(1)
	key := l.keys.at(ref.position)[:]
	if err := l.staged.Add(sample); err != nil {
		return err
	}
	if err := l.s.scan.stage(key, sample); err != nil {
		return err
	}

	l.stagedHash ^= hashOf(key)
	l.prefixes = append(l.prefixes, binary.BigEndian.Uint64(key))
	if err := t.setLabel(key, l.labelOf(t, ref)); err != nil {
		return err
	}
	return t.bucket(bucketSamples).Put(key, record)
}

// spoolFile is the stem of the name of a load's temporary files.
const spoolFile = "load"

// spoolParts is the number of files of a spool.
const spoolParts = 16

// smallSample is the size in bytes up to which a system call costs much more than copying a sample.
const smallSample = 512

// A spool holds the encoded values of a load's samples until the load inserts them in key order. The latest batch stays
// in memory, and earlier ones go to temporary files. All samples have the same size.
//
// Each file holds one part of the keys, and is freed once that part is inserted. The spool thus shrinks while samples.db
// grows, and a load needs hardly more disk space than its result.
type spool struct {
	parts    [spoolParts]spoolPart
	indexes  []uint32 // by position: the index of the sample in its part
	buffered int      // the number of samples in memory
}

// A spoolPart holds values in input order.
type spoolPart struct {
	dir     *Dir
	file    *os.File // nil while all samples fit in one batch
	name    string   // of the file, for as long as it is in the directory
	written int64    // bytes that are only in the file
	tail    []byte   // the values that follow those
	count   uint32
}

func newSpool(dir *Dir) (s spool) {
	for i := range s.parts {
		s.parts[i].dir = dir
	}
	return s
}

// partOf returns the number of the part for a key. The parts are in key order.
func partOf(key *sampleHash) int { return int(key[0]) * spoolParts / 256 }

// add appends the values of one sample. The error is ErrNoRoom if the disk rejects writes.
func (s *spool) add(key *sampleHash, values []byte, batchSize int) error {
	if s.buffered >= batchSize {
		if err := s.flush(); err != nil {
			return fmt.Errorf("write samples to a temporary file: %w", wrapDiskError(err))
		}
	}

	part := &s.parts[partOf(key)]
	part.tail = append(part.tail, values...)
	s.indexes = append(s.indexes, part.count)
	part.count++
	s.buffered++
	return nil
}

// flush moves all values from memory to the files.
func (s *spool) flush() error {
	for i := range s.parts {
		if len(s.parts[i].tail) == 0 {
			continue
		}
		if err := s.parts[i].writeTail(); err != nil {
			return err
		}
	}
	s.buffered = 0
	return nil
}

// take fills values with those of the sample with a key and a position. It frees the parts of all lower keys, so the
// samples must be taken in key order.
func (s *spool) take(key *sampleHash, position uint32, values []byte) error {
	part := partOf(key)
	for i := range part {
		s.parts[i].close()
	}
	return s.parts[part].read(s.indexes[position], values)
}

// close frees the memory and the files. It can be called more than once.
func (s *spool) close() {
	for i := range s.parts {
		s.parts[i].close()
	}
	s.indexes = nil
}

// writeTail moves the values from memory to the file. It does not sync, because a crash discards the load.
func (s *spoolPart) writeTail() error {
	if s.file == nil {
		if err := s.create(); err != nil {
			return err
		}
	}

	if err := s.dir.step("write %s", spoolFile); err != nil {
		return err
	}
	if _, err := s.file.Write(s.tail); err != nil {
		return err
	}
	s.written += int64(len(s.tail))
	s.tail = s.tail[:0]
	return nil
}

// create creates the file, and unlinks it if the system allows that, so that a killed process leaves nothing behind.
func (s *spoolPart) create() (err error) {
	if err := s.dir.step("make %s", spoolFile); err != nil {
		return err
	}
	s.name = temporaryName(spoolFile)
	if s.file, err = s.dir.create(s.name); err != nil {
		return err
	}

	if err := s.dir.step("unlink %s", spoolFile); err != nil {
		return err
	}
	s.unlink()
	return nil
}

// unlink removes the file from the directory. If it keeps failing, the next Open removes the file.
func (s *spoolPart) unlink() {
	if s.name != "" && s.dir.root.Remove(s.name) == nil {
		s.name = ""
	}
}

// read fills values with those of the sample at an index. If the samples are small, the first call moves the whole part to
// memory, provided that it is no larger than a batch.
func (s *spoolPart) read(index uint32, values []byte) error {
	readsWhole := len(values) <= smallSample && s.written+int64(len(s.tail)) <= batchBytes
	if readsWhole && s.written > 0 {
		all := make([]byte, s.written, s.written+int64(len(s.tail)))
		if err := s.readFile(all, 0); err != nil {
			return err
		}
		s.tail = append(all, s.tail...)
		s.written = 0
	}

	offset := int64(index) * int64(len(values))
	if offset >= s.written {
		copy(values, s.tail[offset-s.written:])
		return nil
	}
	return s.readFile(values, offset)
}

func (s *spoolPart) readFile(values []byte, offset int64) error {
	if _, err := s.file.ReadAt(values, offset); err != nil {
		return fmt.Errorf("read samples from a temporary file: %w", wrapDiskError(err))
	}
	return nil
}

// close frees the memory and the file. It can be called more than once.
func (s *spoolPart) close() {
	if s.file != nil {
		_ = s.file.Close() // its contents are no longer needed
	}
	s.unlink()
	*s = spoolPart{}
}
