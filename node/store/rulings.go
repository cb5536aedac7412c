package store

import (
	"fmt"

	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/pki"
)

// rulingsFormat describes RulingsFile. Each record is the result of wire.EncodeRuling.
var rulingsFormat = recordFormat{
	name: RulingsFile, header: "g2g rulings 1\n", maxRecords: rulings.Max, maxBytes: 2 * rulings.MaxBytes,
}

func (d *Dir) saveRulings(list []rulings.Sealed) error {
	records := make([][]byte, len(list))
	for i, s := range list {
		records[i] = wire.EncodeRuling(s)
	}
	return d.saveRecords(rulingsFormat, records)
}

// Rulings reads and verifies the saved revocation records. If the file is damaged, it returns the
// records before the damage together with an error.
func (d *Dir) Rulings(genesis pki.Genesis) (list []rulings.Sealed, err error) {
	gate := wire.NewGate(genesis)
	err = d.readRecords(rulingsFormat, func(record []byte) error {
		s, err := gate.ParseRuling(record)
		if err == nil {
			list = append(list, s)
		}
		return err
	})
	if err != nil {
		return list, fmt.Errorf("%s is damaged after %d revocation records (the rest will be fetched from peers): %w",
			RulingsFile, len(list), err)
	}
	return list, nil
}
