package store

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/wire"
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
	// merge combines a backup's table with that of the directory that it replaces.
	merge func(r *restore, backup, target gossip.Tables) gossip.Tables
	// discard, if set, empties a table that could be read only in part.
	discard func(*gossip.Tables)
}

// tableFiles lists the files that are saved, loaded, backed up and restored as tables. Nominations
// are in the state file instead, and broadcastsFile is not backed up.
var tableFiles = []tableFile{revocationsFile, certRevocationsFile, grantsFile}

var revocationsFile = tableFile{
	recordFormat: recordFormat{name: RevocationsFile, header: "g2g rulings 1\n", maxRecords: records.MaxRevocations, maxBytes: 2 * records.MaxRevocationBytes},
	kind:         gossip.Revocations, what: "revocation records",
	encode: func(t gossip.Tables) [][]byte { return lists.Map(t.Revocations, wire.EncodeRevocation) },
	decode: func(gate *wire.Gate, record []byte, t *gossip.Tables) error {
		return appendParsed(&t.Revocations, gate.ParseRevocation, record)
	},
	merge: func(r *restore, backup, target gossip.Tables) gossip.Tables {
		table := records.NewRevocationTable(r.identity.Key(), backup.Revocations)
		table.Take(r.now, target.Revocations)
		for _, s := range table.All() {
			if s.Signer == r.identity.Key() && !s.Out && r.now.Unix() < s.Joins {
				r.StandingTokens = append(r.StandingTokens, s.Token.String())
			}
		}
		return gossip.Tables{Revocations: table.All()}
	},
}

var certRevocationsFile = tableFile{
	recordFormat: recordFormat{name: CertRevocationsFile, header: "g2g revocations 1\n", maxRecords: records.MaxCertRevocations, maxBytes: 32 << 20},
	kind:         gossip.CertRevocations, what: "certificate revocations",
	encode: func(t gossip.Tables) (records [][]byte) {
		for _, c := range t.CertRevocations {
			records = append(records, c.Envelope.AppendBinary(nil))
		}
		return records
	},
	decode: func(gate *wire.Gate, record []byte, t *gossip.Tables) error {
		e, err := pki.ParseEnvelope(record)
		if err != nil {
			return err
		}
		return appendParsed(&t.CertRevocations, gate.CertRevocation, e)
	},
	merge: func(r *restore, backup, target gossip.Tables) gossip.Tables {
		table := records.NewCertRevocationTable()
		for _, c := range slices.Concat(target.CertRevocations, backup.CertRevocations) {
			table.Add(r.now, c)
		}
		return gossip.Tables{CertRevocations: table.All()}
	},
}

var grantsFile = tableFile{
	recordFormat: recordFormat{name: GrantsFile, header: "g2g grants 1\n", maxRecords: records.MaxGrants + records.MaxDroppedGrants, maxBytes: 64 << 20},
	kind:         gossip.Grants, what: "grants",
	encode: func(t gossip.Tables) [][]byte { return lists.Map(t.Grants, wire.EncodeGrant) },
	decode: func(gate *wire.Gate, record []byte, t *gossip.Tables) error {
		return appendParsed(&t.Grants, gate.ParseGrant, record)
	},
	merge: func(r *restore, backup, target gossip.Tables) gossip.Tables {
		self := r.identity.Key()
		return gossip.Tables{Grants: records.NewGrantTable(self, records.NewRevocationTable(self, nil), slices.Concat(backup.Grants, target.Grants)).All()}
	},
	discard: func(t *gossip.Tables) { t.Grants = nil }, // one of the lost grants may have removed a role
}

// appendParsed appends a record to its table, unless parse rejects it.
func appendParsed[R, T any](table *[]T, parse func(R) (T, error), record R) error {
	parsed, err := parse(record)
	if err == nil {
		*table = append(*table, parsed)
	}
	return err
}

// secondCopy describes the copy that each of tableFiles has. A node that lost these records would accept members that
// it has evicted, and no peer might be left to send the records again. The copy is not backed up.
func (f tableFile) secondCopy() recordFormat {
	format := f.recordFormat
	format.name = strings.TrimSuffix(f.name, ".db") + "-copy.db"
	return format
}

// saveTable writes one of tableFiles, and then its second copy.
func (d *Dir) saveTable(f tableFile, t gossip.Tables) error {
	records := f.encode(t)
	if err := d.saveRecords(f.recordFormat, records); err != nil {
		return err
	}
	return d.saveRecords(f.secondCopy(), records)
}

// readTable verifies the records of one file and appends them to t, up to the first that is damaged.
func (d *Dir) readTable(f tableFile, file recordFormat, genesis pki.Genesis, t *gossip.Tables) error {
	gate := wire.NewGate(genesis)
	err := d.readRecords(file, func(record []byte) error { return f.decode(gate, record, t) })
	if err != nil && f.discard != nil {
		f.discard(t)
		return fmt.Errorf("%s is damaged (the %s will be fetched from peers): %w", file.name, f.what, err)
	}
	if err != nil {
		return fmt.Errorf("%s is damaged after %d %s (the rest will be fetched from peers): %w", file.name, len(f.encode(*t)), f.what, err)
	}
	return nil
}

// loadTable reads and verifies a table into t, and returns the name of the file that it used. That
// is the second copy if the first is missing, cut short or damaged. If neither is intact, it reads
// the records before the damage and returns an error.
func (d *Dir) loadTable(f tableFile, genesis pki.Genesis, t *gossip.Tables) (source string, err error) {
	fromSecond := *t
	err = d.readTable(f, f.recordFormat, genesis, t)
	first, second := d.tableBytes(f)
	// A file that was cut between two records reads without an error, so only the comparison reveals the loss.
	if truncated := len(first) < len(second) && bytes.HasPrefix(second, first); !truncated && (err == nil || len(second) == 0) {
		return f.name, err
	}
	if secondErr := d.readTable(f, f.secondCopy(), genesis, &fromSecond); secondErr != nil {
		return f.name, cmp.Or(err, secondErr)
	}
	*t = fromSecond
	return f.secondCopy().name, nil
}

// tableBytes returns the contents of both copies of a table. One that cannot be read is empty.
func (d *Dir) tableBytes(f tableFile) (first, second []byte) {
	first, _ = d.readUpTo(f.name, f.maxBytes)
	second, _ = d.readUpTo(f.secondCopy().name, f.maxBytes)
	return first, second
}

// Tables reads and verifies all tables of signed records, and repairs each from its intact copy. If
// a table has none, it returns the records before the damage. It reports damage to warn.
func (d *Dir) Tables(genesis pki.Genesis, warn func(error)) gossip.Tables {
	t := gossip.Tables{Heard: d.Heard()}
	for _, f := range tableFiles {
		source, err := d.loadTable(f, genesis, &t)
		if source != f.name {
			warn(fmt.Errorf("%s was missing or damaged, so its %s were read from %s", f.name, f.what, source))
		}
		if first, second := d.tableBytes(f); err == nil && !bytes.Equal(first, second) {
			err = d.saveTable(f, t)
		}
		if err != nil {
			warn(err)
		}
	}
	if err := d.loadBroadcasts(genesis, &t); err != nil {
		warn(err)
	}
	return t
}

// Revocations reads and verifies the saved revocation records. If both copies are damaged, it returns the
// records before the damage together with an error.
func (d *Dir) Revocations(genesis pki.Genesis) ([]records.SignedRevocation, error) {
	var t gossip.Tables
	_, err := d.loadTable(revocationsFile, genesis, &t)
	return t.Revocations, err
}

// mergeTables adds the target's records to those of the backup. Either file may be damaged, and the
// target's may be from another network; only the valid records count.
func (r *restore) mergeTables() (err error) {
	for _, f := range tableFiles {
		var backup, target gossip.Tables
		if _, damaged := r.staging.loadTable(f, r.genesis, &backup); damaged != nil {
			r.Warnings = append(r.Warnings, "in the backup, "+damaged.Error())
		}
		_, _ = r.target.loadTable(f, r.genesis, &target)
		merged := f.merge(r, backup, target)
		if r.staging.has(f.name) || len(f.encode(merged)) > 0 {
			r.addStaged(f.name)
			r.addStaged(f.secondCopy().name)
			err = errors.Join(err, r.staging.saveTable(f, merged))
		}
	}
	return err
}

func tableFileNames() (names []string) {
	for _, f := range tableFiles {
		names = append(names, f.name, f.secondCopy().name)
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

// CheckMembership returns why the stored revocation records say that the owner of chain is no longer a member, or nil.
func (d *Dir) CheckMembership(genesis pki.Genesis, chain pki.Chain, now time.Time) error {
	saved, _ := d.Revocations(genesis) // a damaged file is refilled by peers when the node starts
	ends, err := records.NewRevocationTable(chain.Subject(), saved).Set().Judge(chain)
	if err != nil {
		return err
	}
	return pki.Over(ends, now)
}
