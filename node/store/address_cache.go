package store

import (
	"encoding/binary"
	"fmt"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// saveAddressCache replaces the address cache. Each entry is stored under its node ID, and holds a timestamp, the
// minimum epoch, the number of addresses, each address with its length, and the hash of the admission chain.
func saveAddressCache(tx *bbolt.Tx, cache []gossip.Address) error {
	if len(cache) > MaxCachedAddresses {
		return fmt.Errorf("too many address cache entries: %d (maximum %d)", len(cache), MaxCachedAddresses)
	}
	if err := clearBucket(tx, bucketAddressCache); err != nil {
		return err
	}
	for _, a := range cache {
		if err := checkCachedAddress(a); err != nil {
			return fmt.Errorf("address cache: %w", err)
		}
		b := binary.BigEndian.AppendUint64(nil, uint64(a.Heard)) //nolint:gosec // not negative
		b = binary.BigEndian.AppendUint64(b, a.MinEpoch)
		b = append(b, uint8(len(a.Addresses))) //nolint:gosec // at most view.MaxAddresses
		for _, s := range a.Addresses {
			b = binary.BigEndian.AppendUint16(b, uint16(len(s))) //nolint:gosec // at most pki.MaxAddress
			b = append(b, s...)
		}
		b = append(b, a.Chain[:]...)
		if err := put(tx, bucketAddressCache, string(a.ID[:]), b); err != nil {
			return err
		}
	}
	return nil
}

func checkCachedAddress(a gossip.Address) error {
	if a.Heard < 0 || len(a.Addresses) > view.MaxAddresses {
		return fmt.Errorf("entry for %s has an invalid timestamp (%d) or too many addresses (%d)",
			a.ID.Short(), a.Heard, len(a.Addresses))
	}
	for _, s := range a.Addresses {
		if err := pki.CheckAddress(s); err != nil {
			return err
		}
	}
	return nil
}

// parseCachedAddress decodes and validates an entry that saveAddressCache stored under key.
func parseCachedAddress(key string, b []byte) (gossip.Address, error) {
	a := gossip.Address{Located: &view.Located{ID: pki.ID([]byte(key))}}
	errTruncated := damaged(bucketAddressCache, key, "truncated record")
	if len(b) < 17 { // the timestamp, the minimum epoch and the number of addresses
		return a, errTruncated
	}

	a.Heard = int64(binary.BigEndian.Uint64(b)) //nolint:gosec // checked below
	a.MinEpoch = binary.BigEndian.Uint64(b[8:])
	addressCount := int(b[16])
	b = b[17:]

	for range addressCount {
		if len(b) < 2 {
			return a, errTruncated
		}
		size := int(binary.BigEndian.Uint16(b))
		if len(b) < 2+size {
			return a, errTruncated
		}
		a.Addresses = append(a.Addresses, string(b[2:2+size]))
		b = b[2+size:]
	}
	if err := checkCachedAddress(a); err != nil {
		return a, damaged(bucketAddressCache, key, "%w", err)
	}

	switch len(b) {
	case len(a.Chain):
		copy(a.Chain[:], b)
	case 0: // written by a version that stored no chain hashes
	default:
		return a, damaged(bucketAddressCache, key, "admission chain hash has an invalid length (%d bytes)", len(b))
	}
	return a, nil
}
