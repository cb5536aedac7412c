package store

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"io"
	"io/fs"
	"time"
)

// ColumnsFile is where releases 0.4 to 0.8 kept the column names, as a JSON array. Since 0.5, a second array holds a
// sample that was loaded under those names.
const ColumnsFile = "columns"

const maxColumnsFile = 4 << 20

// importColumns moves the names from ColumnsFile into samples.db. It drops those that are invalid, or whose sample
// has been deleted. The caller holds s.mu and has opened the database.
func (s *Samples) importColumns(now time.Time) error {
	f, err := s.dir.root.Open(ColumnsFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	var names []string
	var sample []float32
	in := json.NewDecoder(io.LimitReader(f, maxColumnsFile))
	valid := in.Decode(&names) == nil && (!in.More() || in.Decode(&sample) == nil)
	if err := f.Close(); err != nil {
		return err
	}

	err = s.write("import column names", now, func(t *sampleTx) error {
		if !valid || len(names) != t.stat.Dimension {
			return nil
		}
		// The names share the serial number of a sample. A number of their own would need a new manifest, which in a
		// restored file could undo a later deletion.
		if serial, ok := t.ownSerialOf(sample); ok {
			return t.nameOwnColumns(serial, names)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return s.dir.remove(ColumnsFile)
}

// ownSerialOf returns the serial number of a sample that was loaded here, or of any such sample if it is nil.
func (t *sampleTx) ownSerialOf(sample []float32) (serial uint64, ok bool) {
	if sample == nil {
		serials := t.ownSerials()
		if len(serials) == 0 {
			return 0, false
		}
		return serials[0], true
	}

	key := sha256.Sum256(appendValues(nil, sample))
	l, labeled := t.label(key[:])
	return l.serial, labeled && l.origin == t.index.Owner
}
