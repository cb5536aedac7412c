package store

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/pki"
)

// Membership returns the directory's genesis record and admission chain, and whether it belongs to
// a network. It verifies the chain, which must belong to identity.key. Any inconsistency is an
// error, and is never reported as "no network".
func (d *Dir) Membership() (pki.Genesis, pki.Chain, bool, error) {
	var genesis pki.Genesis
	var chain pki.Chain
	err := d.view(func(tx *bbolt.Tx) (err error) {
		genesis, chain, err = membership(tx)
		return err
	})
	if err == nil && !genesis.IsZero() {
		err = d.checkSubject(chain)
	}
	if err != nil {
		return pki.Genesis{}, pki.Chain{}, false, fmt.Errorf("read membership: %w", err)
	}
	return genesis, chain, !genesis.IsZero(), nil
}

// membership reads and verifies the membership. The results are zero if there is no network.
func membership(tx *bbolt.Tx) (pki.Genesis, pki.Chain, error) {
	genesisBytes, err := get(tx, bucketNetwork, keyGenesis)
	if err != nil {
		return pki.Genesis{}, pki.Chain{}, err
	}
	chainBytes, err := get(tx, bucketNetwork, keyChain)
	if err != nil {
		return pki.Genesis{}, pki.Chain{}, err
	}
	networkID, err := get(tx, bucketMeta, keyMember)
	switch {
	case err != nil:
		return pki.Genesis{}, pki.Chain{}, err
	case genesisBytes == nil && chainBytes == nil && networkID == nil: // the node has not joined a network
		return pki.Genesis{}, pki.Chain{}, nil
	case genesisBytes == nil:
		return pki.Genesis{}, pki.Chain{}, fmt.Errorf("%w: the genesis record is missing", ErrDamaged)
	case chainBytes == nil:
		return pki.Genesis{}, pki.Chain{}, fmt.Errorf("%w: the admission chain is missing", ErrDamaged)
	}

	// Copy the input, because pki retains it beyond the transaction.
	genesis, err := pki.ParseGenesis(bytes.Clone(genesisBytes))
	if err != nil {
		return pki.Genesis{}, pki.Chain{}, damaged(bucketNetwork, keyGenesis, "%w", err)
	}
	if id := genesis.Network(); !bytes.Equal(networkID, id[:]) {
		return pki.Genesis{}, pki.Chain{}, damaged(bucketMeta, keyMember, "stored network ID does not match %s", id)
	}

	chain, err := pki.VerifyChain(bytes.Clone(chainBytes), genesis)
	if err != nil {
		return pki.Genesis{}, pki.Chain{}, damaged(bucketNetwork, keyChain, "%w", err)
	}
	return genesis, chain, nil
}

// checkSubject returns an error unless chain admits the directory's identity key.
func (d *Dir) checkSubject(chain pki.Chain) error {
	identity, err := d.Identity()
	if err != nil {
		return err
	}
	if chain.Subject() != identity.Key() {
		return fmt.Errorf("%s belongs to node %s, but the admission chain in %s belongs to node %s",
			IdentityFile, identity.ID(), StateFile, chain.Subject().ID())
	}
	return nil
}

// SaveMembership stores the node's membership. If the directory already belongs to the same
// network, it replaces the chain. If it belongs to another, the error is ErrHasNetwork.
func (d *Dir) SaveMembership(genesis pki.Genesis, chain pki.Chain) error {
	err := d.checkMembership(genesis, chain)
	if err == nil {
		err = d.archiveForeignSamples(genesis, time.Now())
	}
	if err == nil {
		err = d.update("membership", func(tx *bbolt.Tx) error { return putMembership(tx, genesis, chain) })
	}
	if err != nil {
		return fmt.Errorf("save membership: %w", err)
	}
	return nil
}

// checkMembership rejects a membership that could not be read back.
func (d *Dir) checkMembership(genesis pki.Genesis, chain pki.Chain) error {
	if genesis.IsZero() || chain.IsZero() {
		return errors.New("a genesis record and an admission chain are required")
	}
	if _, err := pki.VerifyChain(chain.Bytes(), genesis); err != nil {
		return err
	}
	return d.checkSubject(chain)
}

// putMembership stores a genesis record and a chain. It returns ErrHasNetwork if another network is stored.
func putMembership(tx *bbolt.Tx, genesis pki.Genesis, chain pki.Chain) error {
	held, _, err := membership(tx)
	if err != nil {
		return err
	}
	if !held.IsZero() && held.Network() != genesis.Network() {
		return fmt.Errorf("%w: %s", ErrHasNetwork, held.Network())
	}
	id := genesis.Network()
	if err := put(tx, bucketMeta, keyMember, id[:]); err != nil {
		return err
	}
	if err := put(tx, bucketNetwork, keyGenesis, genesis.Bytes()); err != nil {
		return err
	}
	return put(tx, bucketNetwork, keyChain, chain.Bytes())
}

// CheckNewIdentity returns an error if the directory shows that its identity is, or may have been, a
// member of any network.
func (d *Dir) CheckNewIdentity() error {
	used, err := d.used()
	if used || d.stateLost || slices.ContainsFunc(networkFiles, d.contains) {
		return fmt.Errorf("the identity in %s is or may have been a member; a root needs a new data directory", d.path)
	}
	return err
}

// used reports whether the state belongs to an existing node: it has counters or a network.
func (d *Dir) used() (used bool, err error) {
	err = d.view(func(tx *bbolt.Tx) error {
		for _, at := range [][2]string{{bucketNetwork, keyGenesis}, {bucketNetwork, keyChain}, {bucketOwn, keyNumbers}} {
			used = used || tx.Bucket([]byte(at[0])).Get([]byte(at[1])) != nil
		}
		return nil
	})
	return used, err
}
