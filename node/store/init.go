package store

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"time"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/pki"
)

// A Founding is the initial state of a new network's first member.
type Founding struct {
	Genesis pki.Genesis
	Chain   pki.Chain   // the member's own
	Save    gossip.Save // its first nominations and counters
}

// Init creates a network in the directory. It writes identity.key, founder.key and, unless one
// exists, g2g.toml. It then saves the result of found in one transaction, which commits the
// network. If the process is killed before that, the next Init reuses the keys. Init returns
// ErrHasNetwork if the directory already belongs to a network.
func (d *Dir) Init(random io.Reader, config []byte, found func(identity, founder *pki.Identity) (Founding, error)) error {
	if err := d.found(random, config, found); err != nil {
		return fmt.Errorf("create network: %w", err)
	}
	return nil
}

// found does the work of Init. The callback found builds the initial state from the two keys.
func (d *Dir) found(random io.Reader, config []byte, found func(identity, founder *pki.Identity) (Founding, error)) error {
	if has, err := d.hasNetwork(); err != nil || has {
		return cmp.Or(err, ErrHasNetwork)
	}

	identity, err := d.EnsureIdentity(random)
	if err != nil {
		return err
	}
	founder, err := d.EnsureFounder(random)
	if err != nil {
		return err
	}

	if _, err := d.root.Lstat(ConfigFile); errors.Is(err, fs.ErrNotExist) {
		if err := d.writeAtomic(ConfigFile, false, contents(config)); err != nil {
			return fmt.Errorf("write %s: %w", ConfigFile, err)
		}
	} else if err != nil {
		return err
	}

	f, err := found(identity, founder)
	if err != nil {
		return err
	}
	if err := d.checkMembership(f.Genesis, f.Chain); err != nil {
		return err
	}
	if err := d.archiveForeignSamples(f.Genesis, time.Now()); err != nil {
		return err
	}

	return d.update("founding", func(tx *bbolt.Tx) error {
		if err := putMembership(tx, f.Genesis, f.Chain); err != nil {
			return err
		}
		return save(tx, f.Save)
	})
}
