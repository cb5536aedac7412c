package store

import (
	"errors"
	"fmt"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// Limits on the saved state. Save rejects anything larger.
const (
	MaxNominations     = records.MaxNominations
	MaxClaims          = records.MaxClaims
	MaxCachedAddresses = 1000

	maxChain = 4 << 10 // bytes; a chain of pki.MaxDepth links is below it
)

// Changes holds what the state machine asks to store.
type Changes = gossip.Save

// Save writes the changes in s, updating each file atomically. It applies puts before drops. It
// refuses to decrease the node's counters, which only a bug or a shared directory can cause.
func (d *Dir) Save(s Changes) error {
	if s.IsZero() {
		return nil
	}

	for _, f := range tableFiles {
		if !s.Changed[f.kind] {
			continue
		}
		if err := d.saveTable(f, s.Tables); err != nil {
			return err
		}
	}

	if err := d.saveAdmissions(s.Admissions); err != nil {
		return err
	}
	if changesStateFile(s) {
		if err := d.update("save", func(tx *bbolt.Tx) error { return save(tx, s) }); err != nil {
			return fmt.Errorf("save state: %w", err)
		}
	}

	// These come last, because a crash between either write and the delivery loses a broadcast.
	if s.Changed[gossip.Broadcasts] {
		if err := d.saveBroadcasts(s.Tables); err != nil {
			return err
		}
	}
	if s.HeardChanged {
		return d.saveHeard(s.Heard)
	}
	return nil
}

func changesStateFile(s gossip.Save) bool {
	return s.Own != nil || len(s.Nominations)+len(s.DropNominations)+len(s.Claims) > 0 ||
		s.AddressCacheChanged || s.AddedSeedsChanged
}

// SaveAll replaces all saved state with s.
func (d *Dir) SaveAll(s gossip.Saved) error {
	var err error
	for _, f := range tableFiles {
		err = errors.Join(err, d.saveTable(f, s.Tables))
	}
	if err := errors.Join(err, d.saveAdmissions(s.Admissions)); err != nil {
		return err
	}
	err = d.update("save all", func(tx *bbolt.Tx) error {
		if err := errors.Join(clearBucket(tx, bucketNominations), clearBucket(tx, bucketClaims)); err != nil {
			return err
		}
		return save(tx, gossip.Save{
			Own: &s.Own, Nominations: s.Nominations, Claims: s.Claims,
			AddressCache: s.AddressCache, AddressCacheChanged: true, AddedSeeds: s.AddedSeeds, AddedSeedsChanged: true,
		})
	})
	if err != nil {
		return fmt.Errorf("save state: %w", err)
	}
	return errors.Join(d.saveBroadcasts(s.Tables), d.saveHeard(s.Heard))
}

// save writes the parts of s that belong in state.db.
func save(tx *bbolt.Tx, s gossip.Save) error {
	if s.Own != nil {
		if err := saveOwn(tx, *s.Own); err != nil {
			return err
		}
	}

	for _, n := range s.Nominations {
		id := n.TokenID()
		if err := put(tx, bucketNominations, string(id[:]), n.Envelope.AppendBinary(nil)); err != nil {
			return err
		}
	}
	for _, c := range s.Claims {
		if err := saveClaim(tx, c); err != nil {
			return err
		}
	}
	for _, id := range s.DropNominations {
		if err := dropNomination(tx, id); err != nil {
			return err
		}
	}

	if s.AddressCacheChanged {
		if err := saveAddressCache(tx, s.AddressCache); err != nil {
			return err
		}
	}
	if s.AddedSeedsChanged {
		if err := saveSeeds(tx, s.AddedSeeds); err != nil {
			return err
		}
	}

	return checkCounts(tx, s)
}

// checkCounts refuses a transaction that would leave more than can be loaded.
func checkCounts(tx *bbolt.Tx, s gossip.Save) error {
	if len(s.Nominations) > 0 && !withinLimit(tx, bucketNominations, MaxNominations) {
		return fmt.Errorf("too many nominations (maximum %d)", MaxNominations)
	}
	if len(s.Claims) > 0 && !withinLimit(tx, bucketClaims, MaxClaims) {
		return fmt.Errorf("too many token claims (maximum %d)", MaxClaims)
	}
	return nil
}

// withinLimit reports whether a bucket has at most bound keys. It counts with a cursor, because a
// bucket's statistics omit the transaction's own changes.
func withinLimit(tx *bbolt.Tx, bucket string, bound int) bool {
	n := 0
	c := tx.Bucket([]byte(bucket)).Cursor()
	for k, _ := c.First(); k != nil && n <= bound; k, _ = c.Next() {
		n++
	}
	return n <= bound
}

// Load reads the state in state.db. Nominations are sorted by token, claims by token and joining
// node, and the address cache by ID.
func (d *Dir) Load() (gossip.Saved, error) {
	var s gossip.Saved
	if err := d.view(func(tx *bbolt.Tx) (err error) { s, err = load(tx); return err }); err != nil {
		return gossip.Saved{}, fmt.Errorf("load state: %w", err)
	}
	return s, nil
}

// load reads and validates the saved state in state.db.
func load(tx *bbolt.Tx) (s gossip.Saved, err error) {
	genesis, _, err := membership(tx)
	if err != nil {
		return s, err
	}
	if s.Own, err = loadOwn(tx); err != nil {
		return s, err
	}
	if s.AddedSeeds, err = loadSeeds(tx); err != nil {
		return s, err
	}

	err = each(tx, bucketNominations, tokenKeySize, MaxNominations, func(key string, b []byte) error {
		n, err := parseNomination(key, b, genesis)
		s.Nominations = append(s.Nominations, n)
		return err
	})
	if err != nil {
		return s, err
	}

	err = each(tx, bucketClaims, claimKeySize, MaxClaims, func(key string, b []byte) error {
		c, err := parseClaim(key, b)
		s.Claims = append(s.Claims, c)
		return err
	})
	if err != nil {
		return s, err
	}

	return s, each(tx, bucketAddressCache, len(pki.ID{}), MaxCachedAddresses, func(key string, b []byte) error {
		a, err := parseCachedAddress(key, b)
		s.AddressCache = append(s.AddressCache, a)
		return err
	})
}
