package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"

	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/pki"
)

// RulingsFile begins with this line. Then come the rulings, each behind its length in four bytes.
const rulingsHead = "g2g rulings 1\n"

// saveRulings replaces all that are kept.
func (d *Dir) saveRulings(list []rulings.Sealed) error {
	b := []byte(rulingsHead)
	for _, s := range list {
		one := wire.EncodeRuling(s)
		b = binary.BigEndian.AppendUint32(b, uint32(len(one))) //nolint:gosec // a few thousand at most
		b = append(b, one...)
	}
	if err := d.place(RulingsFile, 0o600, true, contents(b)); err != nil {
		return fmt.Errorf("save %s: %w", RulingsFile, asNoRoom(err))
	}
	return nil
}

// Rulings reads what was saved, in the network of the genesis. Where the file is damaged it gives the rulings before that place beside the error:
// each is sealed, and peers bring the rest.
func (d *Dir) Rulings(genesis pki.Genesis) (list []rulings.Sealed, err error) {
	f, err := d.root.Open(RulingsFile)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", RulingsFile, err)
	}
	b, err := io.ReadAll(io.LimitReader(f, 2*rulings.MaxBytes))
	_ = f.Close()
	rest, ok := bytes.CutPrefix(b, []byte(rulingsHead))
	if err == nil && !ok {
		err = errors.New("invalid file header")
	}
	gate := wire.NewGate(genesis)
	for err == nil && len(rest) > 0 && len(list) < rulings.Max {
		var one []byte
		if one, rest, err = cutRecord(rest); err == nil {
			var s rulings.Sealed
			if s, err = gate.ParseRuling(one); err == nil {
				list = append(list, s)
			}
		}
	}
	if err != nil {
		return list, fmt.Errorf("%s is damaged after %d revocation records (the rest will be fetched from peers): %w",
			RulingsFile, len(list), err)
	}
	return list, nil
}

func cutRecord(b []byte) (one, rest []byte, err error) {
	if len(b) < 4 || int64(binary.BigEndian.Uint32(b)) > int64(len(b)-4) {
		return nil, nil, errors.New("truncated record")
	}
	end := 4 + int(binary.BigEndian.Uint32(b))
	return b[4:end], b[end:], nil
}
