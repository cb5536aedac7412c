package store

import (
	"fmt"
	"os"
)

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
