package store

import (
	"os"
	"slices"
)

// Losses describes the records that a data directory has lost permanently.
type Losses struct {
	Tables    []string // the files with signed records of which no copy is intact
	WasMember bool     // the node has seen members; without a membership, it must have lost state.db
}

// FindLosses examines the data directory at path, which may be in use. It checks the structure of
// the files, but no signatures.
func FindLosses(path string) (l Losses) {
	root, err := os.OpenRoot(path)
	if err != nil {
		return l
	}
	defer root.Close()
	d := newDir(path, root)
	count := func(format recordFormat) (n int, err error) {
		err = d.readRecords(format, func([]byte) error { n++; return nil })
		return n, err
	}
	for _, f := range tableFiles {
		copies := slices.DeleteFunc([]recordFormat{f.recordFormat, f.secondCopy()}, func(c recordFormat) bool { return !d.has(c.name) })
		// A file that this process may not read is not known to be damaged.
		intact := func(c recordFormat) bool { _, err := count(c); return err == nil || os.IsPermission(err) }
		if len(copies) > 0 && !slices.ContainsFunc(copies, intact) {
			l.Tables = append(l.Tables, f.name)
		}
	}
	records, _ := count(admissionsFormat) // the records before any damage are enough
	l.WasMember = records > 1             // the first record is not an admission
	return l
}
