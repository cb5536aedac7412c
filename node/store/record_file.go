package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
)

// A recordFormat describes a file that consists of a header line and a list of records, each
// preceded by its length in four bytes.
type recordFormat struct {
	name       string
	header     string
	maxRecords int
	maxBytes   int64
}

// saveRecords replaces the file atomically.
func (d *Dir) saveRecords(format recordFormat, records [][]byte) error {
	b := []byte(format.header)
	for _, record := range records {
		b = binary.BigEndian.AppendUint32(b, uint32(len(record))) //nolint:gosec // a few thousand at most
		b = append(b, record...)
	}
	if err := d.place(format.name, 0o600, true, contents(b)); err != nil {
		return fmt.Errorf("save %s: %w", format.name, asNoRoom(err))
	}
	return nil
}

// readRecords passes each record to read, and stops at the first error. A missing file is empty.
func (d *Dir) readRecords(format recordFormat, read func(record []byte) error) error {
	f, err := d.root.Open(format.name)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	b, err := io.ReadAll(io.LimitReader(f, format.maxBytes))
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
