package store

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/pki"
)

// Each origin can name the columns of its samples. The names have a label, like a sample, and are valid while the
// origin's manifest lists it. Whatever deletes all of an origin's samples therefore deletes its names too.

// MaxColumnBytes limits the encoded names that replicate, so that they fit in one message.
const MaxColumnBytes = 48 << 10

// columnNames are the names that one origin has given to the columns.
type columnNames struct {
	label
	encoded []byte // a JSON array
}

// parseColumnNames validates the label and the names in an item from a peer.
func parseColumnNames(b []byte) (columnNames, error) {
	if len(b) < labelSize || len(b) > labelSize+MaxColumnBytes {
		return columnNames{}, fmt.Errorf("invalid length of column names (%d bytes)", len(b))
	}
	l, _ := parseLabel(b[:labelSize])
	c := columnNames{label: l, encoded: b[labelSize:]}
	if names := c.decode(); len(names) == 0 || len(names) > signature.MaxDimension {
		return columnNames{}, errors.New("invalid column names")
	}
	return c, nil
}

// decode returns the names, or nil if they are invalid.
func (c columnNames) decode() (names []string) {
	if json.Unmarshal(c.encoded, &names) != nil {
		return nil
	}
	return names
}

// item returns the item that carries the names to a peer, or nil if they are too long.
func (c columnNames) item() []byte {
	if len(c.encoded) > MaxColumnBytes {
		return nil
	}
	return append(c.append([]byte{itemColumns}), c.encoded...)
}

// prefix returns the number from which a request derives its name for c.
func (c columnNames) prefix() uint64 { return c.origin.Prefix() ^ c.serial }

// namesOf returns the stored names of an origin. They are valid only during the transaction.
func (t *sampleTx) namesOf(origin pki.ID) (c columnNames, ok bool) {
	stored := t.bucket(bucketColumns)
	if stored == nil {
		return columnNames{}, false
	}
	v := stored.Get(origin[:])
	if len(v) <= 8 {
		return columnNames{}, false
	}
	return columnNames{label: label{origin, binary.BigEndian.Uint64(v)}, encoded: v[8:]}, true
}

// hasValidNames reports whether an origin has names that its manifest lists. Release 0.8 changes the manifests
// without deleting any names.
func (t *sampleTx) hasValidNames(origin pki.ID) (bool, error) {
	c, ok := t.namesOf(origin)
	if !ok {
		return false, nil
	}
	return t.isLive(c.label)
}

// setNames replaces the names of an origin. They count toward the limit on manifests.
func (t *sampleTx) setNames(c columnNames) error {
	if err := t.deleteNames(c.origin); err != nil {
		return err
	}
	t.index.ManifestBytes += int64(len(c.encoded))
	return t.bucket(bucketColumns).Put(c.origin[:], append(binary.BigEndian.AppendUint64(nil, c.serial), c.encoded...))
}

func (t *sampleTx) deleteNames(origin pki.ID) error {
	c, _ := t.namesOf(origin)
	t.index.ManifestBytes -= int64(len(c.encoded))
	return t.bucket(bucketColumns).Delete(origin[:])
}

// nameOwnColumns stores this node's names under a serial number, unless it has valid ones already.
func (t *sampleTx) nameOwnColumns(serial uint64, names []string) error {
	if named, err := t.hasValidNames(t.index.Owner); err != nil || named {
		return err
	}
	encoded, err := json.Marshal(names)
	if err != nil {
		return err
	}
	return t.setNames(columnNames{label: label{t.index.Owner, serial}, encoded: encoded})
}

// acceptNames stores names from a peer if the origin's manifest lists them and they are its latest. A peer cannot
// replace this node's own names, but it returns them after a restore.
func (t *sampleTx) acceptNames(c columnNames, took *Accepted) error {
	if live, err := t.isLive(c.label); err != nil || !live {
		return err
	}
	named, err := t.hasValidNames(c.origin)
	if err != nil {
		return err
	}
	held, _ := t.namesOf(c.origin)
	if named && (c.origin == t.index.Owner || held.serial >= c.serial) {
		return nil
	}

	if t.index.ManifestBytes+int64(len(c.encoded)) > t.s.limits.manifestBytes {
		took.NoRoom = true
		return nil
	}
	if err := t.setNames(c); err != nil {
		return err
	}

	_, swapped, err := t.columns(len(c.decode()))
	took.SwappedColumns = took.SwappedColumns || swapped
	return err
}

// Columns returns the names of the columns of the stored samples: this node's own, or else the oldest. They are nil
// if no origin has any. swapped reports that another origin has one of them in another position.
func (s *Samples) Columns() (names []string, swapped bool, err error) {
	err = s.use("read column names", func(*Dir) error {
		return s.read(func(t *sampleTx) (err error) {
			names, swapped, err = t.columns(t.stat.Dimension)
			return err
		})
	})
	return names, swapped, err
}

// columns is like [Samples.Columns] for the samples of a dimension.
func (t *sampleTx) columns(dimension int) (names []string, swapped bool, err error) {
	compared := map[string]bool{} // most origins have the same names, and a manifest is slow to verify
	for _, c := range t.namesByPrecedence() {
		if compared[string(c.encoded)] {
			continue
		}
		live, err := t.isLive(c.label)
		if err != nil {
			return nil, false, err
		}
		if !live {
			continue
		}
		compared[string(c.encoded)] = true

		switch candidate := c.decode(); {
		case len(candidate) != dimension:
		case names == nil:
			names = candidate
		case ColumnsSwapped(names, candidate):
			return names, true, nil
		}
	}
	return names, false, nil
}

// ColumnsSwapped reports whether two lists of the same length have a name in different positions. Like a load, it
// ignores case.
func ColumnsSwapped(a, b []string) bool {
	inA := map[string]bool{}
	for _, name := range a {
		inA[strings.ToLower(name)] = true
	}
	for position, name := range b {
		if inA[strings.ToLower(name)] && !strings.EqualFold(a[position], name) {
			return true
		}
	}
	return false
}

// namesByPrecedence returns the stored names: this node's own first, and then the others from the oldest on.
func (t *sampleTx) namesByPrecedence() (all []columnNames) {
	if t.bucket(bucketColumns) == nil {
		return nil
	}
	cursor := t.bucket(bucketColumns).Cursor()
	for k, _ := cursor.First(); len(k) == len(pki.ID{}); k, _ = cursor.Next() {
		if c, ok := t.namesOf(pki.ID(k)); ok {
			all = append(all, c)
		}
	}

	order := func(c columnNames) uint64 {
		if c.origin == t.index.Owner {
			return 0
		}
		return c.serial // serial numbers follow the clock
	}
	slices.SortFunc(all, func(a, b columnNames) int { return cmp.Compare(order(a), order(b)) })
	return all
}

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
