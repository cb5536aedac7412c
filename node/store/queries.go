package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"time"

	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/pki"
)

// queriesFormat describes QueriesFile. Each record is a node ID, a time in eight bytes and a CRC-32.
var queriesFormat = recordFormat{
	name: QueriesFile, header: "g2g queries 1\n", maxRecords: engine.MaxReplaySenders, maxBytes: 1 << 20,
}

// SaveQueryMarks replaces the marks that protect against replayed queries.
func (d *Dir) SaveQueryMarks(marks engine.ReplayMarks) error {
	var records [][]byte
	for id, mark := range marks {
		records = append(records, withChecksum(binary.BigEndian.AppendUint64(id[:], uint64(mark)))) //nolint:gosec // positive
	}
	return d.saveRecords(queriesFormat, records)
}

// QueryMarks reads what SaveQueryMarks wrote. The result is never nil.
func (d *Dir) QueryMarks() (engine.ReplayMarks, error) {
	marks := engine.ReplayMarks{}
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

// ResumeQueryMarks is like QueryMarks for a node that started at the given time. If the file is
// damaged, or missing although the node has run before, every query that was sent until then counts
// as a replay. The file is repaired if the disk allows it, and the error only reports the damage.
func (d *Dir) ResumeQueryMarks(started time.Time) (engine.ReplayMarks, error) {
	marks, err := d.QueryMarks()
	missing := !d.has(QueriesFile)
	lost := missing && d.has(AdmissionsFile) // the node has run before
	// The mark of the zero ID applies to all senders.
	clockSetBack := marks[pki.ID{}] > started.UnixMilli()
	if err != nil || lost || clockSetBack {
		marks[pki.ID{}] = started.UnixMilli()
	}
	if err != nil || missing {
		_ = d.SaveQueryMarks(marks) // the next query that needs a mark saves them again
	}
	return marks, err
}
