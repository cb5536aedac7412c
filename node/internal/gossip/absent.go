package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/records"
)

// absentHost is what absentMembers needs from the machine.
type absentHost interface {
	host
	Whole(now time.Time) bool
	saveCache(now time.Time)
	orderChanged()
}

// absentMembers is the part that remembers members after the view has dropped them. It keeps the record of
// admissions, and decides from it which members are missing and which have finished.
type absentMembers struct {
	part[absentHost]
	revocations *records.RevocationTable // read only; signedRecords changes it

	table    *records.AdmissionTable
	saveDue  bool // save at the end of this turn
	nextSave time.Time

	history *allow.History // nil if it has to be rebuilt

	nextReport  time.Time // of the missing members
	lastMissing time.Time // when members were last missing, or the start
	recoverAt   time.Time // when the members from before the start are overdue; zero afterward

	connectedAt time.Time // when the node first had an active peer
	inquired    bool      // see inquire
}

// newAbsentMembers loads the saved record of admissions. It only reads revocationRecords.
func newAbsentMembers(p part[absentHost], revocationRecords *records.RevocationTable, now time.Time, saved Saved) *absentMembers {
	am := &absentMembers{part: p, revocations: revocationRecords, lastMissing: now, recoverAt: now.Add(returnPatience)}
	am.openAdmissions(now, saved)
	return am
}
