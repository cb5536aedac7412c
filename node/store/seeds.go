package store

import (
	"fmt"
	"io"
	"strings"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/pki"
)

// The first words of the lines of SeedsFile. Lines with other ones, and further words, are for later versions.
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
	if err := d.place(SeedsFile, 0o600, true, contents([]byte(b.String()))); err != nil {
		return fmt.Errorf("save %s: %w", SeedsFile, err)
	}
	return nil
}

// Seeds reads what SaveSeeds wrote for this network. What is missing, damaged or of another network counts as none, since a node can do
// without.
func (d *Dir) Seeds(network pki.NetworkID) (seeds []gossip.Seed) {
	f, err := d.root.Open(SeedsFile)
	if err != nil {
		return nil
	}
	b, _ := io.ReadAll(io.LimitReader(f, maxSeedsFile)) // as far as it can be read
	_ = f.Close()
	ours := false
	for line := range strings.Lines(string(b)) {
		words := strings.Fields(line)
		if len(words) < 2 || len(seeds) == gossip.MaxSeeds {
			continue
		}
		switch kind, value := words[0], words[1]; kind {
		case seedNetwork:
			ours = value == network.String()
		case seedService, seedRegister:
			if ours && pki.CheckAddress(value) == nil {
				seeds = append(seeds, gossip.Seed{Address: value, Register: kind == seedRegister})
			}
		}
	}
	return seeds
}
