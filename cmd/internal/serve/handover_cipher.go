//go:build unix

package serve

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"fmt"
	"io"
	"slices"
)

// A handover holds the plaintext of paused tunnels and the password of an outbound proxy, and the blocks of its file
// outlive it on the disk. The file is therefore a series of AES-GCM records, each preceded by its length in four bytes.
// A record is authenticated together with its position. The manifest states the total size, so a truncation shows too.
const (
	maxRecord  = 64 << 10 // bytes of plaintext; a restart must not need a second copy of the handover in memory
	lengthSize = 4
)

// A handoverKey encrypts one handover.
type handoverKey [32]byte

func (k handoverKey) encrypt(w io.Writer) io.Writer {
	return &recordWriter{records: k.records(), to: w}
}

func (k handoverKey) decrypt(r io.Reader) io.Reader {
	return &recordReader{records: k.records(), from: r}
}

func (k handoverKey) records() records {
	block, _ := aes.NewCipher(k[:])                // cannot fail for this size
	aead, _ := cipher.NewGCMWithRandomNonce(block) // cannot fail for AES
	return records{aead: aead}
}

// records is the state that both directions keep.
type records struct {
	aead   cipher.AEAD
	count  uint64
	buffer []byte // reused for each record
}

// nextPosition returns the additional data of the next record.
func (r *records) nextPosition() []byte {
	r.count++
	return binary.BigEndian.AppendUint64(nil, r.count)
}

type recordWriter struct {
	records
	to io.Writer
}

func (w *recordWriter) Write(p []byte) (written int, err error) {
	for plaintext := range slices.Chunk(p, maxRecord) {
		length := uint32(len(plaintext) + w.aead.Overhead()) //nolint:gosec // about maxRecord at most
		w.buffer = binary.BigEndian.AppendUint32(w.buffer[:0], length)
		w.buffer = w.aead.Seal(w.buffer, nil, plaintext, w.nextPosition()) //nolint:gosec // the AEAD chooses a random nonce
		if _, err := w.to.Write(w.buffer); err != nil {
			return written, err
		}
		written += len(plaintext)
	}
	return written, nil
}

type recordReader struct {
	records
	from   io.Reader
	unread []byte // of the current record
}

func (r *recordReader) Read(p []byte) (n int, err error) {
	if len(r.unread) == 0 {
		if r.unread, err = r.next(); err != nil {
			return 0, err
		}
	}
	n = copy(p, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// next returns the plaintext of the next record, which is valid until the following call.
func (r *recordReader) next() ([]byte, error) {
	var header [lengthSize]byte
	if _, err := io.ReadFull(r.from, header[:]); err != nil {
		return nil, err
	}
	length := int64(binary.BigEndian.Uint32(header[:]))
	if length > int64(maxRecord+r.aead.Overhead()) {
		return nil, fmt.Errorf("decrypt the handover: a record has %d bytes", length)
	}

	r.buffer = slices.Grow(r.buffer[:0], int(length))[:length]
	if _, err := io.ReadFull(r.from, r.buffer); err != nil {
		return nil, err
	}
	plaintext, err := r.aead.Open(r.buffer[:0], nil, r.buffer, r.nextPosition())
	if err != nil {
		return nil, fmt.Errorf("decrypt the handover: %w", err)
	}
	return plaintext, nil
}
