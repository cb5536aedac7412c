package store

import (
	"fmt"
	"strings"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// saveSeeds stores the seed addresses that an operator added, one per line.
func saveSeeds(tx *bbolt.Tx, seeds []string) error {
	if err := checkSeeds(seeds); err != nil {
		return fmt.Errorf("seed addresses: %w", err)
	}
	return put(tx, bucketOwn, keyServices, []byte(strings.Join(seeds, "\n")))
}

func checkSeeds(seeds []string) error {
	if len(seeds) > view.MaxSeeds {
		return fmt.Errorf("too many addresses: %d (maximum %d)", len(seeds), view.MaxSeeds)
	}
	for _, a := range seeds {
		if err := pki.CheckAddress(a); err != nil {
			return err
		}
	}
	return nil
}

func loadSeeds(tx *bbolt.Tx) ([]string, error) {
	b, err := get(tx, bucketOwn, keyServices)
	if err != nil || len(b) == 0 {
		return nil, err
	}
	seeds := strings.Split(string(b), "\n")
	if err := checkSeeds(seeds); err != nil {
		return nil, damaged(bucketOwn, keyServices, "%w", err)
	}
	return seeds, nil
}
