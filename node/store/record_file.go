package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io"
	"io/fs"
	"os"
)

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
