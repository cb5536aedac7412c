package store

import (
	"fmt"
	"os"
)

// spoolFile is the stem of the name of a load's temporary file.
const spoolFile = "load"

// A spool holds the encoded values of a load's samples, in input order, until the load inserts them in key order. The
// latest batch stays in memory, and earlier ones go to a temporary file. All samples have the same size.
type spool struct {
	dir     *Dir
	file    *os.File // nil while all samples fit in one batch
	name    string   // of the file, for as long as it is in the directory
	written int64    // bytes in the file
	tail    []byte   // the values that follow those in the file
}

// add appends the values of one sample. The error is ErrNoRoom if the disk rejects writes.
func (s *spool) add(values []byte, batchSize int) error {
	if len(s.tail) >= batchSize*len(values) {
		if err := s.writeTail(); err != nil {
			return fmt.Errorf("write samples to a temporary file: %w", wrapDiskError(err))
		}
	}
	s.tail = append(s.tail, values...)
	return nil
}

// writeTail moves the values from memory to the file. It does not sync, because a crash discards the load.
func (s *spool) writeTail() error {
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
func (s *spool) create() (err error) {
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
func (s *spool) unlink() {
	if s.name != "" && s.dir.root.Remove(s.name) == nil {
		s.name = ""
	}
}

// read fills values with those of the sample at a position.
func (s *spool) read(position uint32, values []byte) error {
	offset := int64(position) * int64(len(values))
	if offset >= s.written {
		copy(values, s.tail[offset-s.written:])
		return nil
	}
	if _, err := s.file.ReadAt(values, offset); err != nil {
		return fmt.Errorf("read samples from a temporary file: %w", wrapDiskError(err))
	}
	return nil
}

// close frees the memory and the file. It can be called more than once.
func (s *spool) close() {
	if s.file != nil {
		_ = s.file.Close() // its contents are no longer needed
	}
	s.unlink()
	*s = spool{}
}
