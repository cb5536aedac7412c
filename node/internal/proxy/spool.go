package proxy

import (
	"net"
	"sync"
)

// A spool is the queue of the bytes that a pausing tunnel has received but not yet written. The older ones may be in a file.
// One goroutine at a time uses it, but any may call release.
type spool struct {
	mu     sync.Mutex
	file   *spoolFile // nil unless it has unread bytes
	tail   []byte     // follows the bytes in file
	noFile bool       // the spool has been released, or the disk has failed since it was last empty
}

func (s *spool) isEmpty() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.file == nil && len(s.tail) == 0
}

// inMemory returns how many of the bytes are not in the file.
func (s *spool) inMemory() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.tail)
}

// add appends a copy of data.
func (s *spool) add(data net.Buffers) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, b := range data {
		s.tail = append(s.tail, b...)
	}
}

// spill moves the bytes in memory to the file, which it creates in dir if necessary. If that fails, they stay in memory.
func (s *spool) spill(dir *SpoolDir) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.tail) == 0 || s.noFile {
		return
	}

	var err error
	if s.file == nil {
		s.file, err = dir.create(s.tail)
	} else {
		err = s.file.add(s.tail)
	}
	if err != nil {
		s.noFile = true
		dir.logFailure(err)
		return
	}
	s.tail = nil
}

// peek returns some of the oldest bytes without removing them. It reads those of the file into buffer.
func (s *spool) peek(buffer []byte) ([]byte, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file != nil {
		return s.file.peek(buffer)
	}
	return s.tail, nil
}

// discard removes the first n of the bytes that peek has returned.
func (s *spool) discard(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.file == nil {
		s.tail = s.tail[n:]
	} else if s.file.discard(n) == 0 {
		s.file.close()
		s.file = nil
	}

	if s.file == nil && len(s.tail) == 0 {
		s.tail = nil // frees its array
		s.noFile = false
	}
}

// release closes the file. Its bytes still count as unwritten, so that their loss cannot pass for a normal end.
func (s *spool) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.noFile = true
	if s.file != nil {
		s.file.close()
	}
}
