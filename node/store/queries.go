package store

import (
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/g2g-net/g2g/node/internal/replay"
	"github.com/g2g-net/g2g/pki"
)

// queriesFormat describes QueriesFile. Each record is a node ID, a time in eight bytes and a CRC-32.
var queriesFormat = recordFormat{
	name: QueriesFile, header: "g2g queries 1\n", maxRecords: replay.MaxSenders, maxBytes: 1 << 20,
}

// SaveQueryMarks replaces the marks that protect against replayed queries.
func (d *Dir) SaveQueryMarks(marks replay.Marks) error {
	var records [][]byte
	for id, mark := range marks {
		records = append(records, withChecksum(binary.BigEndian.AppendUint64(id[:], uint64(mark)))) //nolint:gosec // positive
	}
	return d.saveRecords(queriesFormat, records)
}

// QueryMarks reads what SaveQueryMarks wrote. The result is never nil.
func (d *Dir) QueryMarks() (replay.Marks, error) {
	marks := replay.Marks{}
	err := d.readRecords(queriesFormat, func(record []byte) error {
		const idSize = len(pki.ID{})
		content, ok := cutChecksum(record)
		if !ok || len(content) != idSize+8 {
			return errors.New("invalid checksum")
		}
		marks[pki.ID(content)] = int64(binary.BigEndian.Uint64(content[idSize:])) //nolint:gosec // as saved
		return nil
	})
	if err != nil {
		return marks, fmt.Errorf("%s is damaged: %w", QueriesFile, err)
	}
	return marks, nil
}
