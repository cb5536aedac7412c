package store

import (
	"errors"
	"fmt"
	"slices"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/revocations"
	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/pki"
)

// A tableFile holds one table of signed records. It is always rewritten as a whole.
type tableFile struct {
	recordFormat
	kind gossip.RecordKind
	what string // names the records in messages

	encode func(gossip.Tables) [][]byte
	// decode verifies one record and appends it to its table.
	decode func(*wire.Gate, []byte, *gossip.Tables) error
	// merge combines a backup's table with that of the directory that it replaces. It returns false
	// if the backup's file can stay as it is.
	merge func(r *restore, backup, target gossip.Tables) (gossip.Tables, bool)
}

// tableFiles lists the files that are saved, loaded, backed up and restored as tables. Nominations
// are in the state file instead, and broadcastsFile is not backed up.
var tableFiles = []tableFile{rulingsFile, revocationsFile}

var rulingsFile = tableFile{
	recordFormat: recordFormat{name: RulingsFile, header: "g2g rulings 1\n", maxRecords: rulings.Max, maxBytes: 2 * rulings.MaxBytes},
	kind:         gossip.Rulings, what: "revocation records",
	encode: func(t gossip.Tables) (records [][]byte) {
		for _, s := range t.Rulings {
			records = append(records, wire.EncodeRuling(s))
		}
		return records
	},
	decode: func(gate *wire.Gate, record []byte, t *gossip.Tables) error {
		s, err := gate.ParseRuling(record)
		if err == nil {
			t.Rulings = append(t.Rulings, s)
		}
		return err
	},
	merge: func(r *restore, backup, target gossip.Tables) (gossip.Tables, bool) {
		table := rulings.New(r.identity.Key(), backup.Rulings)
		changed := len(table.Take(r.now, target.Rulings)) > 0
		for _, s := range table.All() {
			if s.Sealer == r.identity.Key() && !s.Out && r.now.Unix() < s.Joins {
				r.StandingTokens = append(r.StandingTokens, s.Token.String())
			}
		}
		return gossip.Tables{Rulings: table.All()}, changed
	},
}

var revocationsFile = tableFile{
	recordFormat: recordFormat{name: RevocationsFile, header: "g2g revocations 1\n", maxRecords: revocations.Max, maxBytes: 32 << 20},
	kind:         gossip.Revocations, what: "certificate revocations",
	encode: func(t gossip.Tables) (records [][]byte) {
		for _, c := range t.Revocations {
			records = append(records, c.Sealed.AppendBinary(nil))
		}
		return records
	},
	decode: func(gate *wire.Gate, record []byte, t *gossip.Tables) error {
		e, err := pki.ParseEnvelope(record)
		if err != nil {
			return err
		}
		c, err := gate.Revocation(e)
		if err == nil {
			t.Revocations = append(t.Revocations, c)
		}
		return err
	},
	merge: func(r *restore, backup, target gossip.Tables) (gossip.Tables, bool) {
		table := revocations.New()
		for _, c := range slices.Concat(target.Revocations, backup.Revocations) {
			table.Add(r.now, c)
		}
		return gossip.Tables{Revocations: table.All()}, len(target.Revocations) > 0
	},
}

func (d *Dir) saveTable(f tableFile, t gossip.Tables) error {
	return d.saveRecords(f.recordFormat, f.encode(t))
}

// loadTable reads and verifies a file into t. If the file is damaged, it reads the records before the
// damage and returns an error.
func (d *Dir) loadTable(f tableFile, genesis pki.Genesis, t *gossip.Tables) error {
	gate, count := wire.NewGate(genesis), 0
	err := d.readRecords(f.recordFormat, func(record []byte) error {
		err := f.decode(gate, record, t)
		if err == nil {
			count++
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("%s is damaged after %d %s (the rest will be fetched from peers): %w", f.name, count, f.what, err)
	}
	return nil
}

// Tables reads and verifies all tables of signed records. For a damaged file, it returns the records
// before the damage and calls damaged with the name of those records.
func (d *Dir) Tables(genesis pki.Genesis, damaged func(what string, err error)) gossip.Tables {
	t := gossip.Tables{Heard: d.Heard()}
	for _, f := range tableFiles {
		if err := d.loadTable(f, genesis, &t); err != nil {
			damaged(f.what, err)
		}
	}
	if err := d.loadBroadcasts(genesis, &t); err != nil {
		damaged(broadcastsFile.what, err)
	}
	return t
}

// Rulings reads and verifies the saved revocation records. If the file is damaged, it returns the
// records before the damage together with an error.
func (d *Dir) Rulings(genesis pki.Genesis) ([]rulings.Sealed, error) {
	var t gossip.Tables
	err := d.loadTable(rulingsFile, genesis, &t)
	return t.Rulings, err
}

// mergeTables adds the target's records to those of the backup. Either file may be damaged, and the
// target's may be from another network; only the valid records count.
func (r *restore) mergeTables() (err error) {
	for _, f := range tableFiles {
		var backup, target gossip.Tables
		_ = r.staging.loadTable(f, r.genesis, &backup)
		_ = r.target.loadTable(f, r.genesis, &target)
		if merged, changed := f.merge(r, backup, target); changed {
			r.addStaged(f.name)
			err = errors.Join(err, r.staging.saveTable(f, merged))
		}
	}
	return err
}

func tableFileNames() (names []string) {
	for _, f := range tableFiles {
		names = append(names, f.name)
	}
	return names
}

// withTableLimits adds the maximum size of each table file to limits.
func withTableLimits(limits map[string]int64) map[string]int64 {
	for _, f := range tableFiles {
		limits[f.name] = f.maxBytes
	}
	return limits
}
