package store

import (
	"encoding/binary"
	"fmt"

	"go.etcd.io/bbolt"

	"github.com/g2g-net/g2g/node/internal/gossip"
)

// saveOwn stores the node's counters. It fails if any of them is lower than its stored value.
func saveOwn(tx *bbolt.Tx, o gossip.Own) error {
	held, err := loadOwn(tx)
	if err != nil {
		return err
	}
	var b []byte
	for _, n := range []struct {
		what      string
		held, own uint64
	}{
		{"member record sequence", held.Sequence, o.Sequence},
		{"incarnation", held.Incarnation, o.Incarnation},
		{"epoch", held.Epoch, o.Epoch},
		{"minimum epoch", held.MinEpoch, o.MinEpoch},
	} {
		if n.own < n.held {
			return fmt.Errorf("this node's %s cannot decrease: got %d, previously saved %d", n.what, n.own, n.held)
		}
		b = binary.BigEndian.AppendUint64(b, n.own)
	}
	return put(tx, bucketOwn, keyNumbers, b)
}

// loadOwn returns the node's stored counters, or zeros if there are none.
func loadOwn(tx *bbolt.Tx) (gossip.Own, error) {
	b, err := getFixed(tx, bucketOwn, keyNumbers, 4*8)
	if err != nil || b == nil {
		return gossip.Own{}, err
	}
	return gossip.Own{
		Sequence:    binary.BigEndian.Uint64(b),
		Incarnation: binary.BigEndian.Uint64(b[8:]),
		Epoch:       binary.BigEndian.Uint64(b[16:]),
		MinEpoch:    binary.BigEndian.Uint64(b[24:]),
	}, nil
}

// SavePorts stores the bound ports, so that the next start tries them first. A port that is not
// open is 0.
func (d *Dir) SavePorts(gossip, register uint16) error {
	b := binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(nil, gossip), register)
	if err := d.update("ports", func(tx *bbolt.Tx) error { return put(tx, bucketOwn, keyPorts, b) }); err != nil {
		return fmt.Errorf("save ports: %w", err)
	}
	return nil
}

// Ports returns the ports that SavePorts stored, or zeros if it was never called.
func (d *Dir) Ports() (gossip, register uint16, err error) {
	err = d.view(func(tx *bbolt.Tx) error {
		b, err := getFixed(tx, bucketOwn, keyPorts, 2*2)
		if err != nil || b == nil {
			return err
		}
		gossip, register = binary.BigEndian.Uint16(b), binary.BigEndian.Uint16(b[2:])
		return nil
	})
	if err != nil {
		return 0, 0, fmt.Errorf("read ports: %w", err)
	}
	return gossip, register, nil
}
