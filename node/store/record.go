package store

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
	"sync"
	"unicode"

	"go.etcd.io/bbolt"
)

// A value in state.db consists of a version byte, a body and a 4-byte checksum over its bucket,
// key, version and body. The checksum detects corruption but not tampering, since anyone who can
// write the file can also recompute it.
const (
	recordVersion = 1
	recordExtra   = 1 + 4
)

// castagnoli builds its table on the first call, so that commands do not pay for it at their start.
var castagnoli = sync.OnceValue(func() *crc32.Table { return crc32.MakeTable(crc32.Castagnoli) })

// recordSum returns the checksum of a value, which also covers the bucket and key that it is stored under.
func recordSum(bucket, key string, b []byte) uint32 {
	sum := crc32.Update(0, castagnoli(), []byte(bucket+"/"+key))
	return crc32.Update(sum, castagnoli(), b)
}

// put writes one value.
func put(tx *bbolt.Tx, bucket, key string, body []byte) error {
	b := append(make([]byte, 0, len(body)+recordExtra), recordVersion)
	b = append(b, body...)
	b = binary.BigEndian.AppendUint32(b, recordSum(bucket, key, b))
	return tx.Bucket([]byte(bucket)).Put([]byte(key), b)
}

// get returns the body of a value, or nil if it is missing. The bytes are valid only within the
// transaction.
func get(tx *bbolt.Tx, bucket, key string) ([]byte, error) {
	b := tx.Bucket([]byte(bucket))
	if b == nil {
		return nil, fmt.Errorf("%w: bucket %s is missing", ErrDamaged, bucket)
	}
	v := b.Get([]byte(key))
	if v == nil {
		return nil, nil
	}
	return body(bucket, key, v)
}

// getFixed is like get for a body that must have the given size.
func getFixed(tx *bbolt.Tx, bucket, key string, size int) ([]byte, error) {
	b, err := get(tx, bucket, key)
	if b != nil && len(b) != size {
		return nil, damaged(bucket, key, "value is %d bytes long, expected %d", len(b), size)
	}
	return b, err
}

// body verifies a value and returns its body.
func body(bucket, key string, v []byte) ([]byte, error) {
	if len(v) < recordExtra {
		return nil, damaged(bucket, key, "record is too short (%d bytes)", len(v))
	}
	end := len(v) - 4
	if binary.BigEndian.Uint32(v[end:]) != recordSum(bucket, key, v[:end]) {
		return nil, damaged(bucket, key, "checksum mismatch")
	}
	if v[0] != recordVersion {
		return nil, fmt.Errorf("%s: %s: unsupported record version %d (expected %d); "+
			"use the g2g version that wrote the file, or a newer one", StateFile, named(bucket, key), v[0], recordVersion)
	}
	return v[1:end], nil
}

// damaged returns an ErrDamaged that names a value and describes its problem.
func damaged(bucket, key, format string, args ...any) error {
	return fmt.Errorf("%w: %s: %w", ErrDamaged, named(bucket, key), fmt.Errorf(format, args...))
}

// named formats a key for an error message, in hex unless it is a word.
func named(bucket, key string) string {
	for _, c := range key {
		if c > unicode.MaxASCII || !unicode.IsLower(c) {
			return bucket + "/" + hex.EncodeToString([]byte(key[:min(len(key), 8)]))
		}
	}
	return bucket + "/" + key
}

// each calls read for every value in a bucket with fixed-length keys, in key order. It fails if
// there are more than bound.
func each(tx *bbolt.Tx, bucket string, keySize, bound int, read func(key string, body []byte) error) error {
	n := 0
	return tx.Bucket([]byte(bucket)).ForEach(func(k, v []byte) error {
		n++
		if n > bound {
			return fmt.Errorf("%w: more than %d entries in bucket %s", ErrDamaged, bound, bucket)
		}
		key := string(k)
		if len(key) != keySize {
			return damaged(bucket, key, "key is %d bytes long, expected %d", len(key), keySize)
		}
		b, err := body(bucket, key, v)
		if err != nil {
			return err
		}
		return read(key, b)
	})
}

// clearBucket drops all values of a bucket.
func clearBucket(tx *bbolt.Tx, bucket string) error {
	if err := tx.DeleteBucket([]byte(bucket)); err != nil {
		return err
	}
	_, err := tx.CreateBucket([]byte(bucket))
	return err
}

func deleteKeys(b *bbolt.Bucket, keys ...[]byte) error {
	for _, k := range keys {
		if err := b.Delete(k); err != nil {
			return err
		}
	}
	return nil
}

// A recordFormat describes a file that consists of a header line and a list of records, each
// preceded by its length in four bytes.
type recordFormat struct {
	name       string
	header     string
	maxRecords int
	maxBytes   int64
}

func withChecksum(b []byte) []byte { return binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b)) }

// cutChecksum undoes withChecksum, and reports whether the checksum is correct.
func cutChecksum(record []byte) (content []byte, ok bool) {
	end := len(record) - crc32.Size
	if end < 0 {
		return nil, false
	}
	return record[:end], crc32.ChecksumIEEE(record[:end]) == binary.BigEndian.Uint32(record[end:])
}

func encodeRecords(b []byte, records [][]byte) []byte {
	for _, record := range records {
		b = binary.BigEndian.AppendUint32(b, uint32(len(record))) //nolint:gosec // a few thousand at most
		b = append(b, record...)
	}
	return b
}

// saveRecords replaces the file atomically.
func (d *Dir) saveRecords(format recordFormat, records [][]byte) error {
	return saveError(format.name, d.writeAtomic(format.name, true, contents(encodeRecords([]byte(format.header), records))))
}

// appendRecords adds records to an existing file. A crash can leave the last one truncated.
func (d *Dir) appendRecords(format recordFormat, records [][]byte) error {
	err := d.step("append to %s", format.name)
	var f *os.File
	if err == nil {
		f, err = d.root.OpenFile(format.name, os.O_WRONLY|os.O_APPEND, 0)
	}
	if err == nil {
		_, err = f.Write(encodeRecords(nil, records))
		err = errors.Join(err, syncFile(f), f.Close())
	}
	return saveError(format.name, err)
}

// readUpTo returns the first limit bytes of a file.
func (d *Dir) readUpTo(name string, limit int64) ([]byte, error) {
	f, err := d.root.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	return io.ReadAll(io.LimitReader(f, limit))
}

// readRecords passes each record to read, and stops at the first error. A missing file is empty.
func (d *Dir) readRecords(format recordFormat, read func(record []byte) error) error {
	b, err := d.readUpTo(format.name, format.maxBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	b, ok := bytes.CutPrefix(b, []byte(format.header))
	if !ok {
		return errors.New("invalid file header")
	}
	for count := 0; len(b) > 0 && count < format.maxRecords; count++ {
		if len(b) < 4 || int64(binary.BigEndian.Uint32(b)) > int64(len(b)-4) {
			return errors.New("truncated record")
		}
		end := 4 + int(binary.BigEndian.Uint32(b))
		if err := read(b[4:end]); err != nil {
			return err
		}
		b = b[end:]
	}
	return nil
}
