package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/view"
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

	tables          [NumRecordKinds]recordTable // the operations on the five below
	nominations     *records.NominationTable
	revocations     *records.RevocationTable
	certRevocations revoked
	broadcasts      broadcastState
	grants          grants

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
		part:            p,
		absent:          absent,
		revocations:     table,
		certRevocations: newRevoked(now, saved.CertRevocations),
		grants:          grants{GrantTable: records.NewGrantTable(p.cfg.Identity.Key(), table, saved.Grants)},
		peers:           peerTable[[NumRecordKinds]pullState]{},
		unoffered:       map[*call]Records{},
	}
	sr.nominations = sr.newTokens(now, saved)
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
	s.Nominations, s.DropNominations, s.Claims = sr.nominations.Changes()
}

// export adds every table to s.
func (sr *signedRecords) export(s *Saved) {
	s.Nominations = sr.nominations.Nominations()
	s.Claims = sr.nominations.Claims()
	s.Heard = sr.delivered()
	for kind := range NumRecordKinds {
		if export := sr.tables[kind].export; export != nil {
			export(&s.Tables)
		}
	}
}

// A RecordKind identifies a table of signed records that members keep in sync.
type RecordKind int

// The kinds of records, in the order in which a message's records are applied. To add one:
//
//  1. In proto/gossippb/gossip.proto, add the pull RPC, the hash fields and a push field. Add a flag to view.Features, by
//     which peers can tell that a node has the RPC.
//  2. Define the record's format and signature in package pki, and write its table in package records.
//  3. In a new records_*.go file, return a recordTable. Its take function sets effects.Save.Changed and calls
//     spreadRecords. Pass the node's own records to effects.signed.add, so that they wait for the disk.
//  4. In this file, add the constant, the entry, and the fields of Records and Tables. Extend counts, without,
//     Tables.Update and newSignedRecords. A kind that can take access away also belongs in accessKinds and in
//     records_offers.go, and in RemovalKinds if it holds removals.
//  5. Add the conversion and validation to node/internal/wire/records.go, and the rule for the RPC to
//     node/internal/transport/authorize.go.
//  6. Add an entry to tableFiles in node/store/tables.go. That also covers backup and restore.
//  7. Add the kind to records_test.go and node/internal/wire/message_test.go. Their tests fail until you do.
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

// ChangesAccess reports whether s saves access records.
func (s *Save) ChangesAccess() bool {
	return slices.ContainsFunc(accessKinds, func(kind RecordKind) bool { return s.Changed[kind] })
}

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

// Every kind of signed record spreads in the same way. A node pushes new records to its active
// peers. Each exchange carries the hash of each table, and a node pulls from a peer whose hash
// differs, which repairs lost pushes.

// pullState records the latest pull of one table from one peer.
type pullState struct {
	at    time.Time
	hash  uint64    // the peer's hash at that time
	empty [2]uint64 // the peer's hash and this node's after a pull that brought nothing

	lacking uint64 // the latest hash of the peer's access records, until this node has pulled them

	synced time.Time // when the peer last had no access records of this kind to add
}

// pullsFrom returns the state of pulling one table from a peer.
func (sr *signedRecords) pullsFrom(id pki.ID, kind RecordKind) *pullState {
	return &sr.peers.of(id)[kind]
}

// begin reports whether the next pull is due, and if so records it.
func (p *pullState) begin(now time.Time, theirs, ours uint64) bool {
	spacing := syncSpacing
	if p.empty == [2]uint64{theirs, ours} {
		spacing = emptySyncSpacing
	}
	if now.Sub(p.at) < spacing {
		return false
	}
	p.at = now
	p.hash = theirs
	return true
}

// has reports whether a table with the hash ours is known to have all that one with theirs could add.
func (p *pullState) has(theirs, ours uint64) bool {
	return theirs == ours || theirs == 0 || p.empty == [2]uint64{theirs, ours}
}

// recordHashes returns the hash of each table.
func (sr *signedRecords) recordHashes() (h Hashes) {
	for kind := range NumRecordKinds {
		h[kind] = sr.tables[kind].hash()
	}
	return h
}

// compareRecords pulls from a server-mode peer the tables whose hashes differ from this node's. The
// hashes are no older than asOf.
func (sr *signedRecords) compareRecords(now, asOf time.Time, peer *view.Entry, hashes Hashes) {
	for kind := range NumRecordKinds {
		sr.compareTable(now, asOf, peer, kind, hashes[kind])
	}
}

// compareTable is compareRecords for one kind.
func (sr *signedRecords) compareTable(now, asOf time.Time, peer *view.Entry, kind RecordKind, theirs uint64) {
	table, state := &sr.tables[kind], sr.pullsFrom(peer.ID, kind)
	if peer.Mode != pki.Server {
		if state.lacking != 0 { // it has sent a broadcast, and may have pulled since
			state.lacking = theirs
		}
		return
	}

	ours := table.hash()
	if slices.Contains(accessKinds, kind) {
		if theirs == ours || theirs == 0 {
			state.empty = [2]uint64{} // a restore can bring the same hashes back
		}
		state.lacking = theirs
		if state.has(theirs, ours) {
			state.lacking = 0
			sr.syncedWith(now, asOf, peer.ID, kind)
		}
	}
	if theirs == ours {
		return
	}

	offered, ok := Records{}, theirs != 0
	if table.shouldPull != nil {
		offered, ok = table.shouldPull(now, peer, theirs)
	}
	if ok && state.begin(now, theirs, ours) {
		sr.pull(now, kind, peer.ID, offered)
	}
}

// behind reports whether a peer has announced access records that this node may lack, and pulls them
// if that is due.
func (sr *signedRecords) behind(now time.Time, id pki.ID) (behind bool) {
	pulls := sr.peers[id]
	if pulls == nil {
		return false
	}
	for _, kind := range accessKinds {
		p, ours := &pulls[kind], sr.tables[kind].hash()
		if p.lacking == 0 || p.lacking == ours {
			continue
		}
		behind = true
		if !sr.needsOffers(id) && p.begin(now, p.lacking, ours) {
			sr.pull(now, kind, id, Records{})
		}
	}
	return behind
}

// pull asks a peer for the records of one kind that this node lacks, and passes it the offered ones.
func (sr *signedRecords) pull(now time.Time, kind RecordKind, from pki.ID, offered Records) {
	req := sr.tables[kind].request()
	req.Kind, req.Offered = kind, offered
	req.Hashes = sr.hashesFor(offered)
	sr.host.send(now, from, req)
}

// receivePull answers a pull, or one batch of an offer.
func (sr *signedRecords) receivePull(now time.Time, from pki.ID, req PullRequest) PullResponse {
	resp := PullResponse{Kind: req.Kind}
	switch {
	case !slices.Contains(accessKinds, req.Kind):
		sr.takeRecords(now, from, req.Offered, req.Hashes)
	case req.Total > 0:
		if sr.receiveOffer(now, from, req) {
			resp.Wanted = []byte{1} // any nonempty value accepts the batch
		}
		sr.checkCatchUp(now)
		return resp
	case sr.needsOffers(from):
		resp.Wanted = sr.wanted(req)
		if resp.Wanted == nil {
			sr.pullsFrom(from, req.Kind).lacking = 0
		}
	}
	resp.Records = sr.tables[req.Kind].missing(req)
	return resp
}

// pulled handles the response to a pull.
func (sr *signedRecords) pulled(now time.Time, c *call, resp PullResponse) {
	from, req := c.to, c.req.(PullRequest)
	if rest, isOffer := sr.unoffered[c]; isOffer {
		delete(sr.unoffered, c)
		sr.offered(now, from, req, rest, len(resp.Wanted) > 0)
		return
	}

	table, state := &sr.tables[resp.Kind], sr.pullsFrom(from, resp.Kind)
	var changed bool
	done := true
	if table.collect == nil {
		changed = table.take(now, from, resp.Records)
	} else {
		changed, done = table.collect(now, c, resp.Records)
	}
	if !done {
		return
	}

	isLatestPull := !c.begun.Before(state.at) // otherwise, the response says nothing about state.hash
	if changed {
		// An offer follows only a pull that brings nothing, so a peer that wants one is asked again too.
		repeats := table.pullAll || len(resp.Wanted) > 0
		if repeats && state.hash != table.hash() {
			sr.pull(now, resp.Kind, from, Records{})
			return
		}
	} else {
		offering := sr.beginOffer(now, from, req, resp.Wanted)
		if !offering && isLatestPull {
			state.empty = [2]uint64{state.hash, table.hash()}
		}
	}

	if state.lacking == state.hash && isLatestPull {
		state.lacking = 0
	}
	if slices.Contains(accessKinds, resp.Kind) {
		sr.syncedWith(now, c.begun, from, resp.Kind)
	}
}

// pullFailed discards what has waited for a failed pull or offer, except for revocation records that have
// waited only for grants.
func (sr *signedRecords) pullFailed(now time.Time, c *call) {
	delete(sr.unoffered, c)
	sr.endPullOfGrants(now, sr.staged.endPull(now, c))
}

// hashesFor returns the hashes to announce with a batch. Broadcasts must not overtake the records that
// decide who may send them.
func (sr *signedRecords) hashesFor(batch Records) (h Hashes) {
	if len(batch.Broadcasts) > 0 {
		h[Revocations], h[Grants] = sr.revocations.Hash(), sr.grants.Hash()
	}
	return h
}

// takeRecords handles the records that a peer pushed or offered. Announced holds the hashes of the peer's tables, or 0
// for those that it did not send.
func (sr *signedRecords) takeRecords(now time.Time, from pki.ID, in Records, announced Hashes) {
	for _, kind := range accessKinds {
		if hash := announced[kind]; hash != 0 {
			p := sr.pullsFrom(from, kind)
			p.lacking = hash
			if p.has(hash, sr.tables[kind].hash()) {
				p.lacking = 0
			}
		}
	}
	for kind, count := range in.counts() {
		switch t := &sr.tables[kind]; {
		case count == 0:
		case t.takePushed != nil:
			t.takePushed(now, from, in)
		default:
			t.take(now, from, in)
		}
	}
}

// spreadRecords pushes a batch of new records to active peers other than its source. It also speeds
// up exchanges, which spread the records that the batch leaves out.
func (sr *signedRecords) spreadRecords(now time.Time, kind RecordKind, from pki.ID, batch Records) {
	sr.host.markChanged(now)
	table := &sr.tables[kind]
	isClient := sr.mode() == pki.Client
	offersOwn := table.clientsOffer && from == sr.id
	maySend := !isClient || offersOwn
	if batch.IsZero() || !maySend {
		return
	}
	receives := func(e *view.Entry) bool {
		if e.ID == from {
			return false
		}
		return !table.membersOnly || sr.checkChain(now, e.Chain) == nil
	}
	for _, id := range sr.pushTargets(table.fanOut, receives) {
		if isClient {
			sr.pull(now, kind, id, batch) // a client may not push, so it offers the batch in a pull
		} else {
			sr.host.send(now, id, PushRequest{Records: batch, Hashes: sr.hashesFor(batch)})
		}
	}
}
