package knn

import (
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"unicode/utf8"
)

// Limits of a record.
const (
	MaxText      = 255  // bytes in a key or a label
	MaxDimension = 4096 // coordinates in a vector
)

// A Record is one version of the value of a key. A record without a vector is a tombstone: it marks
// the key as deleted, so that a peer cannot restore an older version.
type Record struct {
	Key     string
	Label   string
	Vector  []float32
	Version int64 // assigned by Store.Put
}

// Deleted reports whether r is a tombstone.
func (r Record) Deleted() bool { return len(r.Vector) == 0 }

// Check returns an error unless r is valid in a store of the given dimension.
func (r Record) Check(dimension int) error {
	switch {
	case r.Key == "":
		return errors.New("empty key")
	case len(r.Key) > MaxText || len(r.Label) > MaxText:
		return fmt.Errorf("key or label is longer than %d bytes", MaxText)
	case !utf8.ValidString(r.Key) || !utf8.ValidString(r.Label):
		return errors.New("key or label is not valid UTF-8")
	case r.Version < 0:
		return errors.New("version out of range")
	case r.Deleted():
		return nil
	}
	return checkVector(r.Vector, dimension)
}

func checkVector(vector []float32, dimension int) error {
	if len(vector) != dimension {
		return fmt.Errorf("vector has %d coordinates, want %d", len(vector), dimension)
	}
	for i, x := range vector {
		if math.IsNaN(float64(x)) || math.IsInf(float64(x), 0) {
			return fmt.Errorf("coordinate %d is not finite", i+1)
		}
	}
	return nil
}

// An entry is a valid record together with its hashes.
type entry struct {
	Record
	keyHash uint64 // decides the record's bucket and shard
	hash    uint64 // covers all fields
}

func (e entry) bucket() uint64 { return e.keyHash % numBuckets }

// replaces reports whether e wins over another version of the same key. The hash breaks ties, so
// all nodes pick the same winner regardless of the order in which records arrive.
func (e entry) replaces(old entry) bool {
	if e.Version != old.Version {
		return e.Version > old.Version
	}
	return e.hash > old.hash
}

// encode returns the form of a valid record that is stored and sent to peers: the version, the key
// and the label, each after its length, and the vector.
func (r Record) encode() []byte {
	b := binary.BigEndian.AppendUint64(make([]byte, 0, r.size()), uint64(r.Version)) //nolint:gosec // not negative
	for _, text := range []string{r.Key, r.Label} {
		b = append(append(b, byte(len(text))), text...) //nolint:gosec // at most MaxText
	}
	return appendVector(b, r.Vector)
}

// size returns the length of the encoded record.
func (r Record) size() int { return 8 + 1 + len(r.Key) + 1 + len(r.Label) + 4*len(r.Vector) }

// decode parses and validates an encoded record. The result does not refer to item.
func decode(item []byte, dimension int) (e entry, err error) {
	if len(item) < 8 {
		return entry{}, errors.New("truncated record")
	}
	e.Version = int64(binary.BigEndian.Uint64(item)) //nolint:gosec // Check rejects negative versions
	rest := item[8:]
	// The key and the label each follow one byte that holds their length.
	for _, text := range []*string{&e.Key, &e.Label} {
		if len(rest) == 0 || len(rest) <= int(rest[0]) {
			return entry{}, errors.New("truncated record")
		}
		end := 1 + int(rest[0])
		*text, rest = string(rest[1:end]), rest[end:]
	}
	if e.Vector, err = parseVector(rest); err != nil {
		return entry{}, err
	}
	e.keyHash = hash64([]byte(e.Key))
	e.hash = hash64(item)
	return e, e.Check(dimension)
}

func appendVector(b []byte, vector []float32) []byte {
	for _, x := range vector {
		b = binary.BigEndian.AppendUint32(b, math.Float32bits(x))
	}
	return b
}

func parseVector(b []byte) ([]float32, error) {
	if len(b)%4 != 0 {
		return nil, errors.New("truncated vector")
	}
	vector := make([]float32, len(b)/4)
	_, err := binary.Decode(b, binary.BigEndian, vector)
	return vector, err
}

func hash64(b []byte) uint64 {
	sum := sha256.Sum256(b)
	return binary.BigEndian.Uint64(sum[:])
}
