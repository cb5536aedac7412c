package gossip

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/pki"
)

// A retirement voids the removals of its target that have not reached its signer. A removal is therefore complete only
// once a second server holds it, and a retirement first fetches the removals that other servers hold. This file has what
// the machine contributes to both. The eviction subsystem chooses the servers and waits for them.

// RemovalKinds lists the tables that hold removals. Grants come first, because a retirement must not overtake its own.
var RemovalKinds = [...]RecordKind{Grants, Revocations}

// removalsHash identifies the content of the tables of RemovalKinds. It is never 0.
func (sr *signedRecords) removalsHash() uint64 {
	return records.Hash([]uint64{sr.grants.Hash(), sr.revocations.Hash()})
}

// stored returns the tables' records with the signers and subjects of the given ones. See [Machine.Stored].
func (sr *signedRecords) stored(revocations []pki.Revocation, grants []pki.Grant) (found Records) {
	found.Revocations = lists.Filter(sr.revocations.All(), func(s records.SignedRevocation) bool {
		return slices.ContainsFunc(revocations, func(r pki.Revocation) bool {
			return r.Signer == s.Signer && r.Node == s.Node && r.Token == s.Token
		})
	})
	for _, g := range grants {
		if held := sr.grants.Set().Held(g); held.Version != 0 {
			found.Grants = append(found.Grants, held)
		}
	}
	return found
}

// pullOf returns a pull of one table. See [Machine.PullOf].
func (sr *signedRecords) pullOf(kind RecordKind, wanted Records) PullRequest {
	omitted := records.HashSet(wanted.RemovalHashes(kind))
	held := slices.DeleteFunc(sr.tables[kind].request().Held, func(hash uint64) bool { return omitted[hash] })
	return PullRequest{Kind: kind, Held: held}
}

// fetchRemovals pulls the tables of RemovalKinds from a server, however recent the last pull is.
func (sr *signedRecords) fetchRemovals(now time.Time, from pki.ID) {
	for _, kind := range RemovalKinds {
		sr.pull(now, kind, from, Records{})
	}
}

// fetchedRemovals reports whether this node has applied all the removals that a server held at the given time.
func (sr *signedRecords) fetchedRemovals(from pki.ID, since time.Time) bool {
	for _, kind := range RemovalKinds {
		if sr.pullsFrom(from, kind).synced.Before(since) {
			return false
		}
	}
	return true
}

// RemovalHashes returns the hashes of the records of one of [RemovalKinds].
func (r Records) RemovalHashes(kind RecordKind) []uint64 {
	if kind == Grants {
		return lists.Map(r.Grants, records.SignedGrant.Hash)
	}
	return lists.Map(r.Revocations, records.SignedRevocation.Hash)
}

// RemovalPush returns a push of the records of one of [RemovalKinds]. It reports false if they do not fit into one
// message, because a part of them could give access that the whole would not.
func (r Records) RemovalPush(kind RecordKind) (push PushRequest, fits bool) {
	if kind == Grants {
		push.Grants = records.Batch(r.Grants)
	} else {
		push.Revocations = records.Batch(r.Revocations)
	}
	return push, push.counts()[kind] == r.counts()[kind]
}
