package gossip

import (
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// This file lists the kinds of signed records. The steps that they share are in records_sync.go.

// A RecordKind identifies a table of signed records that members keep in sync.
type RecordKind int

// The kinds of records, in the order in which a message's records are applied.
const (
	Nominations     RecordKind = iota // public records of tokens
	Revocations                       // revocation records: evictions and standing tokens
	CertRevocations                   // certificate revocations
	Broadcasts
	Grants // of roles
	NumRecordKinds
)

// accessKinds lists the access records, which can take access away. A node saves them at once, accepts
// them from any member, and catches up on them before it acts.
var accessKinds = []RecordKind{Revocations, CertRevocations, Grants}

func (sr *signedRecords) newRecordTables() [NumRecordKinds]recordTable {
	return [...]recordTable{
		Nominations:     sr.nominationTable(),
		Revocations:     sr.revocationTable(),
		CertRevocations: sr.certRevocationTable(),
		Broadcasts:      sr.broadcastTable(),
		Grants:          sr.grantTable(),
	}
}

// A recordTable describes how one kind of record is stored and synchronized.
type recordTable struct {
	// hash identifies the table's content.
	hash func() uint64
	// request lists the records that this node holds. The caller sets its Kind.
	request func() PullRequest
	// missing returns one batch of the records that a request does not list.
	missing func(PullRequest) Records
	// take stores, enforces and spreads the new records of this kind. It reports whether the table
	// has changed.
	take func(now time.Time, from pki.ID, in Records) bool
	// prune drops expired records. It is called about once a minute.
	prune func(now time.Time)

	// The remaining fields are optional.

	// takePushed replaces take for the records in a push, which may be only part of what belongs together.
	takePushed func(now time.Time, from pki.ID, in Records)
	// export copies the table for saving. Without it, the kind must save its own changes.
	export func(*Tables)
	// shouldPull decides whether to pull from a peer whose hash differs, and returns the records to
	// offer in the request. By default, a node pulls unless the peer's hash is 0.
	shouldPull func(now time.Time, peer *view.Entry, hash uint64) (offered Records, ok bool)
	// pullAll repeats a pull at once for as long as it brings new records.
	pullAll bool
	// collect handles the response to a pull in place of take, for a kind that applies several
	// responses together. It makes the next pull itself, unless done is true.
	collect func(now time.Time, c *call, in Records) (changed, done bool)

	fanOut       int  // how many random active peers receive a push; 0 for all
	membersOnly  bool // no pushes to active peers that have just lost their membership
	clientsOffer bool // client-mode members, which may not push, offer their own records in a pull
}

// Hashes holds the hash of each table.
type Hashes [NumRecordKinds]uint64

// Records holds the signed records in a message.
type Records struct {
	Nominations     []records.SignedNomination
	Revocations     []records.SignedRevocation
	CertRevocations []*view.MemberRecord // member records that revoke certificates
	Broadcasts      []records.SignedBroadcast
	Grants          []records.SignedGrant
	More            bool // in a response, the peer has more grants than fit
}

func (r Records) counts() [NumRecordKinds]int {
	return [...]int{
		Nominations:     len(r.Nominations),
		Revocations:     len(r.Revocations),
		CertRevocations: len(r.CertRevocations),
		Broadcasts:      len(r.Broadcasts),
		Grants:          len(r.Grants),
	}
}

// IsZero reports whether r holds no records.
func (r Records) IsZero() bool { return r.counts() == [NumRecordKinds]int{} }

// without returns r without the withheld records. Certificate revocations are never withheld,
// because the node's member record reveals them anyway.
func (r Records) without(w *Withheld) Records {
	r.Nominations = omit(r.Nominations, w.keys[Nominations], nominationKey)
	r.Revocations = omit(r.Revocations, w.keys[Revocations], records.SignedRevocation.Hash)
	r.Broadcasts = omit(r.Broadcasts, w.keys[Broadcasts], records.SignedBroadcast.Hash)
	r.Grants = omit(r.Grants, w.keys[Grants], records.SignedGrant.Hash)
	return r
}

// Tables holds the tables that are saved as a whole. Nominations are saved one by one instead.
type Tables struct {
	Revocations     []records.SignedRevocation
	CertRevocations []*view.MemberRecord
	Broadcasts      []records.SignedBroadcast // only those that have been delivered
	Heard           []records.BroadcastID     // of the delivered broadcasts, including recently expired ones
	Grants          []records.SignedGrant
}

// Update replaces the tables that s changes.
func (t *Tables) Update(s Save) {
	if s.Changed[Revocations] {
		t.Revocations = s.Revocations
	}
	if s.Changed[CertRevocations] {
		t.CertRevocations = s.CertRevocations
	}
	if s.Changed[Broadcasts] {
		t.Broadcasts = s.Broadcasts
	}
	if s.Changed[Grants] {
		t.Grants = s.Grants
	}
	if s.HeardChanged {
		t.Heard = s.Heard
	}
}
