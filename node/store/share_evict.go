package store

import (
	"bytes"
	"encoding/binary"
)

// A frontier finds the least wanted sample of some kind without reading the same ranges again.
type frontier struct {
	place int      // no such sample has a later place; -1 if there is none
	keys  [][]byte // the keys at that place that remain to be examined; nil until they are read
}

// reconsider records that a sample has arrived or gained a witness, and now has a number of them. It leaves the frontiers
// for more witnesses alone, or each offered sample would restart the search for the one that it displaces.
func (sh *share) reconsider(key []byte, witnesses int) {
	if sh.preference == nil {
		return
	}
	place := sh.preference.placeOf(key)
	for i := range witnesses + 1 {
		if place >= sh.frontiers[i].place {
			sh.frontiers[i] = frontier{place: place}
		}
	}
}

// reconsiderAll records that any sample may have gained a witness.
func (sh *share) reconsiderAll() {
	for witnesses := minWitnesses; witnesses <= safeWitnesses; witnesses++ {
		sh.frontiers[witnesses] = frontier{place: sh.frontiers[0].place}
	}
}

// leastWanted returns the key and the place of the least wanted received sample that has at least a number of
// witnesses, or nil and -1.
func (t *sampleTx) leastWanted(witnesses int) (key []byte, place int) {
	sh := t.share()
	f := &sh.frontiers[witnesses]
	latest := numRanges - 1
	if t.stat.Received == 0 {
		latest = -1
	} else if witnesses > 0 {
		latest = t.lastPlace()
	}
	if f.place > latest {
		*f = frontier{place: latest}
	}

	for ; f.place >= 0; f.place-- {
		keyRange := uint64(sh.preference.order[f.place])
		if len(f.keys) == 0 && sh.mayHave(witnesses, keyRange) {
			t.eachInRange(keyRange, func(key, _ []byte) { f.keys = append(f.keys, bytes.Clone(key)) })
		}
		for ; len(f.keys) > 0; f.keys = f.keys[1:] {
			t.s.steps.Add(1) // keeps the heartbeats going
			if t.isSpare(f.keys[0], witnesses) {
				return f.keys[0], f.place
			}
		}
	}
	return nil, -1
}

// mayHave reports whether a sample in a range can have a number of witnesses. All but its origin must have confirmed it.
func (sh *share) mayHave(witnesses int, keyRange uint64) bool {
	return witnesses <= 1 || len(sh.confirmations.byRange[keyRange]) > 0
}

// eachInRange calls f with the key and the stored value of each committed sample in a range.
func (t *sampleTx) eachInRange(keyRange uint64, f func(key, value []byte)) {
	defer readAhead(t.Tx)() // a store that has just become full may search all ranges
	c := t.bucket(bucketSamples).Cursor()
	start := binary.BigEndian.AppendUint64(nil, rangeStart(keyRange))
	for k, v := c.Seek(start); k != nil && rangeOfKey(k) == keyRange; k, v = c.Next() {
		if committed(v, t.load) {
			f(k, v)
		}
	}
}

// lastPlace returns the place of the least wanted received sample, or -1.
func (t *sampleTx) lastPlace() int {
	_, place := t.leastWanted(0)
	return place
}

// edge returns the place of the least wanted sample that may move, or -1. A full store fetches samples only at
// earlier places.
func (t *sampleTx) edge() int {
	_, place := t.leastWanted(t.witnessesToMove())
	return place
}

// A spaceMaker drops a sample from a full store in favor of the one with a key, and reports whether it could.
type spaceMaker func(key []byte) (ok bool, err error)

// dropLessWanted is the spaceMaker for fetched samples.
func (t *sampleTx) dropLessWanted(key []byte) (ok bool, err error) {
	victim, edge := t.leastWanted(t.witnessesToMove())
	sh := t.share()
	if sh.preference.placeOf(key) >= edge {
		sh.changes.lose(rangeOfKey(key)) // the store must ask for this range again if it ever wants it
		return false, nil
	}
	sh.confirmations.moved++
	return true, t.remove(victim)
}

// nextVictim returns the key of the received sample to drop when the store needs space, or nil if none has a number of
// witnesses. That is the least wanted one among those with the most witnesses.
func (t *sampleTx) nextVictim(witnesses int) []byte {
	for n := safeWitnesses; n >= witnesses; n-- {
		if key, _ := t.leastWanted(n); key != nil {
			return key
		}
	}
	return nil
}

// evict drops up to n received samples that have at least a number of witnesses, and returns how many it dropped.
func (t *sampleTx) evict(n, witnesses int) (dropped int, err error) {
	for ; dropped < n; dropped++ {
		victim := t.nextVictim(witnesses)
		if victim == nil {
			break
		}
		if err := t.remove(victim); err != nil {
			return dropped, err
		}
	}
	return dropped, nil
}

// countSpares returns how many received samples have a number of witnesses. It stops counting soon after limit.
func (t *sampleTx) countSpares(witnesses, limit int) (spares int) {
	sh := t.share()
	_, place := t.leastWanted(witnesses)
	for ; place >= 0 && spares < limit; place-- {
		keyRange := uint64(sh.preference.order[place])
		if !sh.mayHave(witnesses, keyRange) {
			continue
		}
		t.s.steps.Add(1)
		t.eachInRange(keyRange, func(key, _ []byte) {
			if t.isSpare(key, witnesses) {
				spares++
			}
		})
	}
	return spares
}
