package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// recordsHost is what signedRecords needs from the machine.
type recordsHost interface {
	host
	Overloaded() bool
	Stranded() bool

	markChanged(now time.Time)
	checkSoon(now time.Time)
	tryExchange(now time.Time, id pki.ID) bool
	postponesCall(now time.Time, id pki.ID) bool
	enforceRevocations(now time.Time) // on the view
}

// signedRecords is the part that holds the tables of signed records and keeps them in sync with peers. It
// also catches up on them after an absence, and decides from them whether this node is still a member.
type signedRecords struct {
	part[recordsHost]
	absent *absentMembers // knows the chains of members outside the view, and records those that this node admits

	tables      [NumRecordKinds]recordTable // the operations on the five below
	tokens      *records.NominationTable
	revocations *records.RevocationTable
	revoked     revoked
	broadcasts  broadcastState
	grants      grants

	peers          peerTable[[NumRecordKinds]pullState]
	staged         staging
	unoffered      map[*call]Records // for each batch of an offer in flight, the records that remain
	catchUp        catchUp
	nextCrossCheck time.Time
	own            ownMembership
}

// newSignedRecords loads the saved tables and begins to catch up. It takes over the table of revocation
// records, which absent only reads.
func newSignedRecords(p part[recordsHost], table *records.RevocationTable, absent *absentMembers, now time.Time, saved Saved) *signedRecords {
	sr := &signedRecords{
		part:        p,
		absent:      absent,
		revocations: table,
		revoked:     newRevoked(now, saved.CertRevocations),
		grants:      grants{GrantTable: records.NewGrantTable(p.cfg.Identity.Key(), table, saved.Grants)},
		peers:       peerTable[[NumRecordKinds]pullState]{},
		unoffered:   map[*call]Records{},
	}
	sr.tokens = sr.newTokens(now, saved)
	sr.revocations.Limit = p.cfg.TableLimit
	sr.grants.Limit = p.cfg.TableLimit
	sr.effects.Roles = true
	sr.startCatchUp(now, saved.CaughtUpAt)
	sr.openBroadcasts(now, saved.Tables)
	sr.tables = sr.newRecordTables() // last, because it binds methods of the loaded tables
	return sr
}

// forgetPeer drops the state of a peer that was removed from the view.
func (sr *signedRecords) forgetPeer(id pki.ID) { delete(sr.peers, id) }

// prune drops the expired records of every kind.
func (sr *signedRecords) prune(now time.Time) {
	for kind := range NumRecordKinds {
		sr.tables[kind].prune(now)
	}
}

// completeSave adds the tables that a turn has changed to its save.
func (sr *signedRecords) completeSave(s *Save) {
	for kind, changed := range s.Changed {
		if changed {
			sr.tables[kind].export(&s.Tables)
		}
	}
	if s.HeardChanged {
		s.Heard = sr.delivered()
	}
	s.Nominations, s.DropNominations, s.Claims = sr.tokens.Changes()
}

// export adds every table to s.
func (sr *signedRecords) export(s *Saved) {
	s.Nominations = sr.tokens.Nominations()
	s.Claims = sr.tokens.Claims()
	s.Heard = sr.delivered()
	for kind := range NumRecordKinds {
		if export := sr.tables[kind].export; export != nil {
			export(&s.Tables)
		}
	}
}
