package store

import (
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/signature"
)

// What two nodes say to each other of their samples. The one that asks covers a range of hashes, and names what it has there. The one that gives goes
// along that range, and sends what was not named.
const (
	questionVersion = 1
	questionHead    = 1 + 4 + 4*8 + 2
	maxNamed        = 1000   // samples and deletions that a question names
	maxWalk         = 10_000 // that a question or an answer looks at

	// ItemFrame is what a message needs for an item beside its bytes.
	ItemFrame = 4
)

// ErrItems are a peer's items or a question that are not what they should be. Nothing was changed.
var ErrItems = errors.New("invalid sample data")

// A question is what the asker wants. A range ends before to; 0 is the end of all.
type question struct {
	salt      uint32 // of the names, drawn for each question: two samples with one name do not hide each other for long
	from, to  uint64 // how the hashes begin
	ranks     uint64 // the asker's, where its set is full: it has no place for samples of a rank above highest
	highest   uint64
	dimension uint16 // 0 for any
	named     map[uint32]bool
}

// name stands for one version of a sample or of its deletion.
func name(salt uint32, prefix uint64, version uint16) uint32 {
	return uint32(signature.Mix(prefix ^ uint64(salt)<<32 ^ uint64(version))) //nolint:gosec // 32 bits are meant
}

// An entry is a sample or a deletion in the order of the hashes.
type known struct {
	key     []byte
	version uint16
	day     uint32 // of a deletion
	values  []byte // of a sample
}

func (k known) prefix() uint64 { return binary.BigEndian.Uint64(k.key) }

// along goes over the samples that count and the deletions, from a hash on, until f ends it or most entries were seen. It returns the hash that it would
// go on from, 0 at the end of all.
func along(tx *bbolt.Tx, load, from uint64, most int, f func(known) bool) (end uint64) {
	begin := binary.BigEndian.AppendUint64(nil, from)
	samples := tx.Bucket([]byte(bucketSamples)).Cursor()
	sk, sv := samples.Seek(begin)
	var vk, vv []byte
	var versions *bbolt.Cursor
	if b := tx.Bucket([]byte(bucketVersions)); b != nil {
		versions = b.Cursor()
		vk, vv = versions.Seek(begin)
	}
	for seen := 0; sk != nil || vk != nil; seen++ {
		order := cmp.Compare(len(vk), len(sk)) // the one that has ended comes last
		if sk != nil && vk != nil {
			order = bytes.Compare(sk, vk)
		}
		k := known{key: sk, version: 1}
		if order >= 0 && len(vv) == 6 {
			k = known{key: vk, version: binary.BigEndian.Uint16(vv), day: binary.BigEndian.Uint32(vv[2:])}
		}
		if order <= 0 && counts(sv, load) {
			k.values, k.version = sv[8:], k.version|1 // as received.version has it
		}
		if order <= 0 {
			sk, sv = samples.Next()
		}
		if order >= 0 {
			vk, vv = versions.Next()
		}
		there := (k.values != nil) == (k.version%2 == 1) // else it is of a load under way
		if seen == most || there && !f(k) {
			return k.prefix()
		}
	}
	return 0
}

// Question says what is held from a hash on, for a peer to give the rest. It covers as much as fits. During a load it is ErrLoading: Accept would be, too.
func (s *Samples) Question(from uint64) (b []byte, err error) {
	q := question{salt: rand.Uint32(), from: from}
	var names []byte
	err = s.use("build data request", func(d *Dir) error {
		if s.loading {
			return ErrLoading
		}
		return d.view(func(tx *bbolt.Tx) error {
			stat, load, err := readState(tx)
			if err != nil {
				return err
			}
			q.dimension = uint16(stat.Dimension) //nolint:gosec // at most signature.MaxDimension
			if stat.Count >= MaxSamples {
				q.ranks, q.highest, err = worstRank(tx)
			}
			q.to = along(tx, load, from, maxWalk, func(k known) bool {
				if len(names) == 4*maxNamed {
					return false
				}
				names = binary.BigEndian.AppendUint32(names, name(q.salt, k.prefix(), k.version))
				return true
			})
			return err
		})
	})
	if err != nil {
		return nil, err
	}
	b = append(make([]byte, 0, questionHead+len(names)), questionVersion)
	b = binary.BigEndian.AppendUint32(b, q.salt)
	for _, x := range []uint64{q.from, q.to, q.ranks, q.highest} {
		b = binary.BigEndian.AppendUint64(b, x)
	}
	return append(binary.BigEndian.AppendUint16(b, q.dimension), names...), nil
}

// worstRank is that of the received sample that makes place first; without any there is place for none.
func worstRank(tx *bbolt.Tx) (salt, rank uint64, err error) {
	if salt, err = number(tx, keyRanks); err != nil || tx.Bucket([]byte(bucketReceived)) == nil {
		return salt | 1, 0, err
	}
	if worst, _ := tx.Bucket([]byte(bucketReceived)).Cursor().Last(); worst != nil {
		rank = binary.BigEndian.Uint64(worst)
	}
	return salt, rank, nil
}

func parseQuestion(b []byte) (q question, err error) {
	if len(b) < questionHead || (len(b)-questionHead)%4 != 0 || len(b) > questionHead+4*maxNamed || b[0] != questionVersion {
		return q, fmt.Errorf("malformed data request (%d bytes): %w", len(b), ErrItems)
	}
	at := func(i int) uint64 { return binary.BigEndian.Uint64(b[5+8*i:]) }
	q = question{
		salt: binary.BigEndian.Uint32(b[1:]), from: at(0), to: at(1), ranks: at(2), highest: at(3),
		dimension: binary.BigEndian.Uint16(b[questionHead-2:]), named: map[uint32]bool{},
	}
	for rest := b[questionHead:]; len(rest) > 0; rest = rest[4:] {
		q.named[binary.BigEndian.Uint32(rest)] = true
	}
	return q, nil
}

// lacks tells whether the asker neither has the version, nor a newer one.
func (q question) lacks(k known) bool {
	if q.named[name(q.salt, k.prefix(), k.version)] || q.named[name(q.salt, k.prefix(), k.version+1)] {
		return false
	}
	return k.values == nil || q.ranks == 0 || rank(q.ranks, k.key) <= q.highest
}

// Answer gives items for a question, at most room bytes of them, and ItemFrame more for each.
func (s *Samples) Answer(asked []byte, room int) (items [][]byte, err error) {
	q, err := parseQuestion(asked)
	if err != nil {
		return nil, err
	}
	err = s.use("read data for peer", func(d *Dir) error {
		return d.view(func(tx *bbolt.Tx) error {
			stat, load, err := readState(tx)
			if err != nil {
				return err
			}
			onlyDeletions := q.dimension != 0 && int(q.dimension) != stat.Dimension
			room -= 1 + 8 + ItemFrame
			end := along(tx, load, q.from, maxWalk, func(k known) bool {
				if q.to != 0 && k.prefix() >= q.to {
					return false
				}
				if onlyDeletions && k.values != nil || !q.lacks(k) {
					return true
				}
				item := itemOf(k)
				if room -= len(item) + ItemFrame; room < 0 {
					return false
				}
				items = append(items, item)
				return true
			})
			items = append(items, binary.BigEndian.AppendUint64([]byte{itemEnd}, end))
			return nil
		})
	})
	return items, err
}

func itemOf(k known) []byte {
	if k.values == nil {
		b := binary.BigEndian.AppendUint16([]byte{itemDeletion}, k.version)
		return append(binary.BigEndian.AppendUint32(b, k.day), k.key...)
	}
	return append(binary.BigEndian.AppendUint16([]byte{itemSample}, k.version), k.values...)
}

// Took is what came of items.
type Took struct {
	Fresh int    // items that changed something here
	End   uint64 // up to where the giver looked; 0 where it came to the end
}

// Accept takes what a peer gave, all in one transaction. Items that are malformed are refused together (ErrItems).
func (s *Samples) Accept(now time.Time, items [][]byte) (took Took, err error) {
	if took.End, err = checkItems(items); err != nil {
		return Took{}, err
	}
	err = s.change("store received data", func(r *received) error {
		took = Took{End: took.End}
		deletions := 0
		for _, item := range items {
			if item[0] == itemDeletion {
				deletions++
			}
		}
		if err := r.forgetDeletions(deletions); err != nil {
			return err
		}
		for _, item := range items {
			fresh, err := r.accept(now, item)
			if err != nil {
				return err
			}
			if fresh {
				took.Fresh++
			}
		}
		return nil
	})
	return took, err
}

// checkItems holds items to their forms, before anything is taken.
func checkItems(items [][]byte) (end uint64, err error) {
	fail := func(i int, why string) (uint64, error) { return 0, fmt.Errorf("item %d: %s: %w", i+1, why, ErrItems) }
	dimension := 0
	for i, item := range items {
		switch {
		case len(item) < 3:
			return fail(i, "truncated record")
		case item[0] == itemEnd && len(item) == 1+8:
			end = binary.BigEndian.Uint64(item[1:])
		case item[0] == itemDeletion && len(item) == 1+2+4+sha256.Size && item[2]%2 == 0:
		case item[0] == itemSample && item[2]%2 == 1 && len(item)%4 == 3:
			sample, err := sampleOf(sum(item[3:]), append(make([]byte, 8), item[3:]...))
			if err == nil {
				err = signature.CheckSample(sample, dimension)
			}
			if err == nil && slices.ContainsFunc(sample, func(x float32) bool { return x == 0 && math.Signbit(float64(x)) }) {
				err = errors.New("sample contains a negative zero") // a load makes it the other one, so that equal samples have one hash
			}
			if err != nil {
				return fail(i, err.Error())
			}
			dimension = len(sample)
		default:
			return fail(i, "not a sample or a deletion record")
		}
	}
	return end, nil
}

func sum(values []byte) []byte {
	h := sha256.Sum256(values)
	return h[:]
}

// accept takes one item that was checked, and tells whether it was news.
func (r *received) accept(now time.Time, item []byte) (fresh bool, err error) {
	version := binary.BigEndian.Uint16(item[1:])
	switch item[0] {
	case itemDeletion:
		return r.acceptDeletion(now, item[7:], version, binary.BigEndian.Uint32(item[3:]))
	case itemSample:
	default:
		return false, nil
	}
	key := sum(item[3:])
	if r.stat.Dimension != 0 && 4*r.stat.Dimension != len(item)-3 {
		return false, fmt.Errorf("received sample has %d values, but local samples have %d: %w",
			(len(item)-3)/4, r.stat.Dimension, ErrItems)
	}
	if version <= r.version(key) {
		return false, nil
	}
	if !r.holds(key) {
		if added, err := r.add(key, item[3:]); err != nil || !added {
			return false, err
		}
	}
	return true, r.setVersion(key, version, 0)
}

// acceptDeletion removes what another node deleted. Samples that were loaded here stay: the next version says so.
func (r *received) acceptDeletion(now time.Time, key []byte, version uint16, day uint32) (fresh bool, err error) {
	if version <= r.version(key) {
		return false, nil
	}
	held := r.holds(key)
	if held && !r.isReceived(key) {
		return true, r.setVersion(key, version+1, 0)
	}
	if err := r.remove(key); err != nil {
		return false, err
	}
	return held, r.setVersion(key, version, min(day, today(now)))
}

// Clear deletes the samples that were loaded here, also at all peers that have them from here; or with ofPeers it drops the copies of others' here.
func (s *Samples) Clear(now time.Time, ofPeers bool) (cleared int, err error) {
	if stat, err := s.Stat(); err != nil || stat.Count == 0 {
		return 0, err
	}
	err = s.change("clear data", func(r *received) error {
		if !ofPeers {
			cleared, err = r.deleteOwn(now, func([]byte) bool { return true })
			return err
		}
		copies := r.pick(func(key []byte) bool { return r.isReceived(key) })
		cleared = len(copies)
		for _, key := range copies {
			if err := r.remove(key); err != nil {
				return err
			}
		}
		return nil
	})
	return cleared, err
}

// pick lists samples.
func (r *received) pick(picked func(key []byte) bool) (keys [][]byte) {
	c := r.bucket(bucketSamples).Cursor()
	for k, v := c.First(); k != nil; k, v = c.Next() {
		r.steps.Add(1)
		if counts(v, r.load) && picked(k) {
			keys = append(keys, slices.Clone(k))
		}
	}
	return keys
}

// deleteOwn deletes those of the samples that were loaded here that are picked, and notes it for peers.
func (r *received) deleteOwn(now time.Time, picked func(key []byte) bool) (deleted int, err error) {
	gone := r.pick(func(key []byte) bool { return picked(key) && !r.isReceived(key) })
	if err := r.forgetDeletions(len(gone)); err != nil {
		return 0, err
	}
	for _, key := range gone {
		version := r.version(key)
		if err := r.remove(key); err != nil {
			return 0, err
		}
		if version == lastVersion {
			continue
		}
		if err := r.setVersion(key, version+1, today(now)); err != nil {
			return 0, err
		}
	}
	return len(gone), nil
}
