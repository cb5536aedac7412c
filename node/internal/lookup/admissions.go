package lookup

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

const (
	// copies is about how many nodes report an absent member that all of them know. If all did, a
	// network with thousands of departed pods would send each record hundreds of times.
	copies = 8

	// maxNamed limits the names in one sentence.
	maxNamed = 5
)

// An AdmissionVerifier validates an admission record, as [wire.Gate.Admission] does.
type AdmissionVerifier func(body []byte, known records.Admission) (wire.Admission, error)

// Admissions holds the admission records of the whole network that match a lookup.
type Admissions struct {
	Records []records.Admission
	Reached int
	Missed  []fanout.Member

	// RemovalHashes identifies the removals of each server that has reported them; see gossip.Machine.RemovalsHash.
	RemovalHashes map[pki.ID]uint64

	// Intact holds the chains of the nodes that report having every removal that they have signed with that chain.
	Intact map[pki.ChainPin]bool

	// Gap says why some members could not be asked. It is empty if all were, or if the view holds the
	// whole network and so makes up for the others.
	Gap string

	// Incomplete says why the nodes that answered may have no record of an absent member.
	Incomplete []string
}

// Admissions asks every member for the admission records that match the name or ID in l, if it has one, and that contain one
// of its subjects, if it has any.
func (f *Finder) Admissions(ctx context.Context, l wire.Lookup) (Admissions, error) {
	l.Admissions = true
	l.Subjects = l.Subjects[:min(len(l.Subjects), wire.MaxSubjects)]
	local, err := f.directory.peers.Admissions(ctx)
	if err != nil {
		return Admissions{}, err
	}
	s, result, err := f.askAll(ctx, l, 0)
	if err != nil {
		return Admissions{}, err
	}

	out := Admissions{
		Reached: len(result.Reached), Missed: result.Missed, RemovalHashes: map[pki.ID]uint64{}, Intact: map[pki.ChainPin]bool{},
	}
	if !exhaustive(s, result) {
		out.Gap = gap(s, result)
	}
	read := f.directory.admissionReader(l, local)

	// Collect the nodes whose records have a gap, and the latest time before which records may be missing.
	since := local.Since
	incomplete := []string{}
	if since != 0 {
		incomplete = append(incomplete, "this node")
	}
	for _, answer := range result.Answers {
		a, ok := read(answer)
		if !ok {
			continue
		}
		out.Records = append(out.Records, a.Admission)
		if a.RemovalsHash != 0 {
			out.RemovalHashes[a.Chain.Subject().ID()] = a.RemovalsHash
			out.Intact[a.Chain.Pin()] = true
		}
		if a.Since != 0 && a.Chain.MayNominate() && a.Chain.Subject() != s.Self.Key {
			since = max(since, a.Since)
			incomplete = append(incomplete, a.Name)
		}
	}

	if len(incomplete) > 0 {
		out.Incomplete = append(out.Incomplete, fmt.Sprintf("members that were last seen before %s may be missing, "+
			"because of an upgrade, a lost file or the size limit on %s",
			time.UnixMilli(since).UTC().Format(time.DateTime+" UTC"), nameSome(incomplete)))
	}
	return out, nil
}

// nameSome sorts names, joins the first few and counts the others.
func nameSome(names []string) string {
	slices.Sort(names)
	return lists.JoinFirst(names, maxNamed)
}

// gap says why a result is not exhaustive.
func gap(s *ViewSnapshot, result fanout.Result) string {
	switch {
	case len(result.Missed) > 0:
		return nameMissed(result.Missed) + " did not answer"
	case s.Isolated:
		return "this node is not connected to any other server"
	case result.Coverage == fanout.Partial:
		return "the list exceeded a size limit"
	}
	return "the search may not have reached every member"
}

// nameMissed is like nameSome for members that did not answer, each with the reason.
func nameMissed(missed []fanout.Member) string {
	return nameSome(lists.Map(missed, func(m fanout.Member) string { return fmt.Sprintf("%s (%s)", m.Name, m.Reason) }))
}

// listAdmissions returns this node's part of a list of admissions: its own record, and those of the
// members that cannot answer for themselves.
func (d *Directory) listAdmissions(ctx context.Context, l wire.Lookup, s *ViewSnapshot) (engine.Records, error) {
	local, err := d.peers.Admissions(ctx)
	if err != nil {
		return engine.Records{}, err
	}

	if len(l.Sender.Payload) > 0 {
		if sender, err := d.verify(l.Sender); err == nil && sender.ID != s.Self.ID {
			d.Announced(sender)
		}
	}

	read := d.admissionReader(l, local)
	ranked := engine.Records{Rank: func(answer fanout.Answer) (uint64, bool) {
		a, ok := read(answer)
		return admissionRank(a), ok
	}}

	isRival := func(pki.ID) bool { return false }
	if len(l.RivalsOf) > 0 {
		isRival = d.Rivals(l.RivalsOf)
	}

	servers := uint64(len(s.Peers) + 1)
	for i, r := range local.Records {
		if !matchesAdmission(l, r) {
			continue
		}

		a := wire.Admission{Admission: r}
		hash := r.Chain.Hash()
		e, listed := s.Get(r.Chain.Subject().ID())
		// A node reports the members that few others may know, and any that was asked for by name. Of the rest, it
		// reports a share that depends on its ID, so that each record comes from about as many nodes as the constant
		// copies says.
		shouldReport := r.Witnessed || l.Peer != "" || (s.Self.ID.Prefix()^binary.BigEndian.Uint64(hash[:]))%servers < copies

		addAnswer := func(a wire.Admission) {
			ranked.Answers = append(ranked.Answers,
				fanout.Answer{ID: answerID(a.Admission), Name: cmp.Or(r.Name, "unknown"), Body: wire.EncodeAdmission(a)})
		}

		a.Former = r.Former[:min(len(r.Former), records.MaxFormerNames)]
		if shouldReport && len(a.Former) > 0 {
			addAnswer(a)
		}

		a.Former = nil
		switch {
		case i == 0: // this node's own record
			a.Since = local.Since
			if !d.Restored { // a backup lacks the removals that the node signed afterward
				a.RemovalsHash = local.RemovalsHash
			}
			addAnswer(a)
		case isRival(r.Chain.Subject().ID()): // this node may be the only one that knows of it, or it may have just died
			addAnswer(a)
		case listed && e.Chain.Hash() == hash && answersItself(e): // it sends its own record
		case shouldReport:
			addAnswer(a)
		}
	}
	return ranked, nil
}

// answerID identifies the answer that carries r. Former names travel in an answer of their own, so that
// the member's record of itself, which omits them, does not replace it.
func answerID(r records.Admission) pki.ID {
	id := pki.ID(r.Chain.Hash())
	if len(r.Former) > 0 {
		id[0] ^= 1
	}
	return id
}

// admissionReader returns a function that verifies an answer and checks that it matches the lookup.
func (d *Directory) admissionReader(l wire.Lookup, local records.AdmissionLog) func(fanout.Answer) (wire.Admission, bool) {
	known := make(map[pki.ID]records.Admission, len(local.Records))
	for _, r := range local.Records {
		known[r.Chain.Hash()], known[answerID(r)] = r, r
	}
	return func(answer fanout.Answer) (wire.Admission, bool) {
		a, err := d.admitted(answer.Body, known[answer.ID])
		now := time.Now().UnixMilli()
		// The answer is only a peer's claim: its times cannot lie in the future, and this node has witnessed nothing.
		a.Seen = min(a.Seen, now)
		a.Since = min(a.Since, now)
		a.Witnessed = false
		return a, err == nil && answerID(a.Admission) == answer.ID && matchesAdmission(l, a.Admission)
	}
}

// admissionRank orders the answers about one chain. It prefers a record with a name, then one that reports a gap in its
// sender's records, then that of a running member, then the most recently seen.
func admissionRank(a wire.Admission) uint64 {
	rank := uint64(a.Seen) //nolint:gosec // between 0 and now
	for i, better := range []bool{a.Name != "", a.Since != 0, a.Running} {
		if better {
			rank |= 1 << (63 - i)
		}
	}
	return rank
}

// matchesAdmission reports whether r has the lookup's name, former name or ID prefix, and one of its subjects.
func matchesAdmission(l wire.Lookup, r records.Admission) bool {
	named := l.Peer == "" || r.Name == l.Peer || slices.Contains(r.Former, l.Peer) || hasPrefix(r.Chain.Subject().ID(), l.Peer)
	return named && containsSubject(r.Chain, l.Subjects)
}

// containsSubject reports whether subjects is empty or has the prefix of a node or token in c.
func containsSubject(c pki.Chain, subjects []uint64) bool {
	return len(subjects) == 0 || records.ChainContains(c, subjects)
}
