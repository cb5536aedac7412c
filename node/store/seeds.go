package store

import (
	"fmt"
	"strings"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/internal/gossip"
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

// The keywords that start the lines of SeedsFile. Other keywords and extra words are ignored, so
// that later versions can add them.
const (
	seedNetwork  = "network"
	seedService  = "service"
	seedRegister = "register"

	maxSeedsFile = 64 << 10 // bytes that are read
)

// SaveSeeds replaces the seeds of a network.
func (d *Dir) SaveSeeds(network pki.NetworkID, seeds []gossip.Seed) error {
	var b strings.Builder
	fmt.Fprintf(&b, "# Written by g2g. Lists addresses to try when no known member is reachable.\n%s %s\n",
		seedNetwork, network)
	for _, s := range seeds {
		kind := seedService
		if s.Register {
			kind = seedRegister
		}
		fmt.Fprintf(&b, "%s %s\n", kind, s.Address)
	}
	if err := d.writeAtomic(SeedsFile, true, contents([]byte(b.String()))); err != nil {
		return fmt.Errorf("save %s: %w", SeedsFile, err)
	}
	return nil
}

// Seeds returns the seeds saved for network. It ignores anything missing, damaged or from another
// network, because a node can work without seeds.
func (d *Dir) Seeds(network pki.NetworkID) (seeds []gossip.Seed) {
	b, _ := d.readUpTo(SeedsFile, maxSeedsFile) // use whatever can be read
	inNetwork := false
	for line := range strings.Lines(string(b)) {
		words := strings.Fields(line)
		if len(words) < 2 || len(seeds) == gossip.MaxSeeds {
			continue
		}
		switch kind, value := words[0], words[1]; kind {
		case seedNetwork:
			inNetwork = value == network.String()
		case seedService, seedRegister:
			if inNetwork && pki.CheckAddress(value) == nil {
				seeds = append(seeds, gossip.Seed{Address: value, Register: kind == seedRegister})
			}
		}
	}
	return seeds
}
