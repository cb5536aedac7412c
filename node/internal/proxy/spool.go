package proxy

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"os"
	"sync"
	"sync/atomic"

	"golang.org/x/time/rate"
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

const (
	// maxSpoolFiles limits the total size of a node's spool files, in bytes.
	maxSpoolFiles = 1 << 30

	// Spool files leave diskReserve bytes free for the node's state and its handover, or half of a smaller disk.
	diskReserve = 256 << 20
)

var (
	errSpoolFilesFull = fmt.Errorf("the files of paused connections have reached their limit of %d MiB", maxSpoolFiles>>20)
	errDiskLow        = errors.New("the disk of the data directory is nearly full")
)

// A SpoolDir holds the data of paused tunnels while memory is scarce. It is safe for concurrent use. With a nil SpoolDir,
// that data stays in memory.
//
// Memory cannot always hold it. A pause moves the sender's queue to the receiver as well, and HTTP/2 gives the next stream
// a whole window although the spool is still full. Each pause thus adds to what a stalled tunnel holds.
type SpoolDir struct {
	path   string
	log    *slog.Logger
	logged rate.Sometimes
	used   atomic.Int64 // bytes
}

// NewSpoolDir returns a SpoolDir whose files are in a private directory.
func NewSpoolDir(path string, log *slog.Logger) *SpoolDir {
	return &SpoolDir{path: path, log: log, logged: rate.Sometimes{First: 1, Interval: logEvery}}
}

// reserve adds size to the bytes in use, or returns why there is no capacity for them.
func (d *SpoolDir) reserve(size int64) error {
	if free, total := diskSpace(d.path); total > 0 && free-size < min(diskReserve, total/2) {
		return errDiskLow
	}
	if d.used.Add(size) > maxSpoolFiles {
		d.used.Add(-size)
		return errSpoolFilesFull
	}
	return nil
}

func (d *SpoolDir) logFailure(err error) {
	d.logged.Do(func() {
		d.log.Warn("cannot move the data of a paused connection to disk, so it counts toward proxy.memory", "error", err)
	})
}

// A spoolFile is a queue of bytes in an unlinked file. They are encrypted, because the blocks on the disk outlive the file.
type spoolFile struct {
	spoolExtent
	dir  *SpoolDir
	file *os.File // nil once it is closed
}

// A spoolExtent says how to read a spoolFile. Its JSON encoding passes between releases.
type spoolExtent struct {
	Key   []byte `json:"key"`   // for AES-CTR, whose counter is zero at the start of the file
	Start int64  `json:"start"` // the offset of the first unread byte
	End   int64  `json:"end"`
}

const spoolKeySize = 32

// create returns a new file that holds data.
func (d *SpoolDir) create(data []byte) (*spoolFile, error) {
	file, err := os.CreateTemp(d.path, ".spool-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(file.Name()); err != nil { // Windows cannot unlink an open file
		_ = file.Close()
		return nil, errors.Join(err, os.Remove(file.Name()))
	}

	f := &spoolFile{Key: make([]byte, spoolKeySize), dir: d, file: file}
	_, _ = rand.Read(f.Key) // never fails
	if err := f.add(data); err != nil {
		f.close()
		return nil, err
	}
	return f, nil
}

// inherit takes over a file of the previous program. It returns nil if the extent is malformed, or the file is missing.
func (d *SpoolDir) inherit(file *os.File, extent spoolExtent) *spoolFile {
	wellFormed := len(extent.Key) == spoolKeySize && 0 <= extent.Start && extent.Start < extent.End
	if file == nil || !wellFormed {
		return nil
	}
	d.used.Add(extent.End)
	return &spoolFile{spoolExtent: extent, dir: d, file: file}
}

// add appends all of data, or none.
func (f *spoolFile) add(data []byte) error {
	size := int64(len(data))
	if err := f.dir.reserve(size); err != nil {
		return err
	}
	if err := f.writeAt(data, f.End); err != nil {
		f.dir.used.Add(-size)
		return err
	}
	f.End += size
	return nil
}

// writeAt encrypts data in chunks, so that a large write needs no more memory.
func (f *spoolFile) writeAt(data []byte, offset int64) error {
	buffer := chunks.Get(chunkSize)
	defer chunks.Put(buffer)

	stream := f.streamAt(offset)
	for len(data) > 0 {
		encrypted := (*buffer)[:min(len(data), chunkSize)]
		stream.XORKeyStream(encrypted, data[:len(encrypted)])
		if _, err := f.file.WriteAt(encrypted, offset); err != nil {
			return err
		}
		data = data[len(encrypted):]
		offset += int64(len(encrypted))
	}
	return nil
}

// peek reads as many of the oldest bytes as fit into buffer, and returns them.
func (f *spoolFile) peek(buffer []byte) ([]byte, error) {
	data := buffer[:min(int64(len(buffer)), f.End-f.Start)]
	if _, err := f.file.ReadAt(data, f.Start); err != nil { // also for a nil file
		return nil, fmt.Errorf("read the data of a paused connection: %w", err)
	}
	f.streamAt(f.Start).XORKeyStream(data, data)
	return data, nil
}

// discard removes the n oldest bytes, and returns how many are left.
func (f *spoolFile) discard(n int) int64 {
	f.Start += int64(n)
	return f.End - f.Start
}

// streamAt returns the key stream from an offset in the file.
func (f *spoolFile) streamAt(offset int64) cipher.Stream {
	block, _ := aes.NewCipher(f.Key) // the key has a valid size
	var counter, skipped [aes.BlockSize]byte
	binary.BigEndian.PutUint64(counter[aes.BlockSize/2:], uint64(offset/aes.BlockSize)) //nolint:gosec // not negative
	stream := cipher.NewCTR(block, counter[:])                                          //nolint:gosec // each file has its own key, and is only appended to
	stream.XORKeyStream(skipped[:], skipped[:offset%aes.BlockSize])
	return stream
}

// take returns the file, which the caller then owns, or nil if it is closed.
func (f *spoolFile) take() *os.File {
	file := f.file
	if file != nil {
		f.file = nil
		f.dir.used.Add(-f.End)
	}
	return file
}

// close frees the space of the file. It can be called more than once.
func (f *spoolFile) close() { _ = f.take().Close() } // a nil file is only an error
