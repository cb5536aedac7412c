package store

import (
	"fmt"

	"github.com/g2g-net/g2g/node/internal/revocations"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/pki"
)

// revocationsFormat describes RevocationsFile. Each record is the envelope of a member record.
var revocationsFormat = recordFormat{
	name: RevocationsFile, header: "g2g revocations 1\n", maxRecords: revocations.Max, maxBytes: 32 << 20,
}

func (d *Dir) saveRevocations(list []*view.Contact) error {
	records := make([][]byte, len(list))
	for i, c := range list {
		records[i] = c.Sealed.AppendBinary(nil)
	}
	return d.saveRecords(revocationsFormat, records)
}

// Revocations reads and verifies the saved certificate revocations. If the file is damaged, it
// returns the records before the damage together with an error.
func (d *Dir) Revocations(genesis pki.Genesis) (list []*view.Contact, err error) {
	gate := wire.NewGate(genesis)
	err = d.readRecords(revocationsFormat, func(record []byte) error {
		e, err := pki.ParseEnvelope(record)
		if err != nil {
			return err
		}
		c, err := gate.Revocation(e)
		if err == nil {
			list = append(list, c)
		}
		return err
	})
	if err != nil {
		return list, fmt.Errorf("%s is damaged after %d certificate revocations (the rest will be fetched from peers): %w",
			RevocationsFile, len(list), err)
	}
	return list, nil
}
