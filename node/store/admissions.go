package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

// admissionsFormat describes AdmissionsFile. Each record ends with a CRC-32 of its content. The
// first holds Log.Since in eight bytes, and the others are the results of wire.EncodeAdmission.
//
// The file is a log, so that a network with many short-lived pods does not rewrite megabytes for each one.
var admissionsFormat = recordFormat{
	name: AdmissionsFile, header: "g2g admissions 1\n", maxRecords: 2 * records.MaxAdmissions, maxBytes: 64 << 20,
}

func sinceRecord(since int64) []byte {
	return withChecksum(binary.BigEndian.AppendUint64(nil, uint64(since))) //nolint:gosec // never negative
}

// saveAdmissions replaces AdmissionsFile if l.Rewrite is set, and otherwise appends the records of l to it.
func (d *Dir) saveAdmissions(l records.AdmissionLog) error {
	if l.IsZero() {
		return nil
	}
	records := [][]byte{sinceRecord(l.Since)}
	for _, r := range l.Records {
		records = append(records, withChecksum(wire.EncodeAdmission(wire.Admission{Admission: r})))
	}
	if l.Rewrite {
		return d.saveRecords(admissionsFormat, records)
	}
	// The file already starts with a timestamp record, so only the admissions are appended.
	err := d.appendRecords(admissionsFormat, records[1:])
	if errors.Is(err, fs.ErrNotExist) {
		return nil // the file was deleted, which the next start reports
	}
	return err
}

// Admissions reads the record of admissions. If the file is missing or damaged, the result has
// Rewrite set. A damaged file also yields an error, along with the records before the damage.
func (d *Dir) Admissions(genesis pki.Genesis) (l records.AdmissionLog, err error) {
	l.Rewrite = true // until the first record has been read
	err = d.readRecords(admissionsFormat, func(record []byte) error {
		content, ok := cutChecksum(record)
		first := l.Rewrite // the first record holds only a timestamp
		badTimestamp := first && len(content) != 8
		if !ok || badTimestamp {
			return errors.New("invalid checksum")
		}

		if first {
			l.Since = int64(binary.BigEndian.Uint64(content)) //nolint:gosec // as saved
			l.Rewrite = false
			return nil
		}

		a, err := wire.ParseStoredAdmission(content, genesis)
		if err == nil {
			l.Records = append(l.Records, a.Admission)
		}
		return err
	})
	if err != nil {
		l.Rewrite = true
		return l, fmt.Errorf("%s is damaged after %d records: %w", AdmissionsFile, len(l.Records), err)
	}
	return l, nil
}

// hasAdmissionsOf reports whether AdmissionsFile lists members of a network. Reading it verifies no signatures.
func (d *Dir) hasAdmissionsOf(genesis pki.Genesis) bool {
	log, _ := d.Admissions(genesis) // the records before any damage are enough
	if len(log.Records) == 0 {
		return false
	}
	_, err := wire.NewGate(genesis).VerifyChain(log.Records[0].Chain.Bytes(), genesis)
	return err == nil
}
