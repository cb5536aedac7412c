package records

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/pki"
)

// A view forgets a member minutes after it stops. Its admission stays here, so that it can be listed, evicted, kept and
// reinstated while it is absent.

// Limits of an [AdmissionTable].
const (
	MaxAdmissions     = 4096    // records
	MaxAdmissionBytes = 8 << 20 // their total encoded size

	// MaxFormerNames limits the former names in a record. The earliest are kept, so that a thief cannot
	// push out the name that the operator knows.
	MaxFormerNames = 8
)

const (
	// seenPrecision limits how often the record of a running member is saved again.
	seenPrecision = time.Hour

	// expiredFor is how long a record is kept after the membership has expired.
	expiredFor = 30 * 24 * time.Hour
)

// An Admission describes one admission chain. A member that has renewed its membership or joined again
// has several.
type Admission struct {
	Chain  pki.Chain
	Name   string       // empty if Signed is
	Signed pki.Envelope // a member record with this chain and name, if one is known
	Seen   int64        // when the member was last seen with this chain, in Unix milliseconds

	// Former lists the other names that the member had with this chain, in the order in which they
	// became known. Nothing proves them, so they can make a name ambiguous, but never select a member.
	Former []string

	// Witnessed is true if this node admitted the member or was one of its first peers, so that few
	// other nodes may know of it.
	Witnessed bool

	// Absence is why the member is not running. Merging and adding records do not change it.
	Absence Absence

	// Watched is true if the member was running when the node last checked. Merging does not change it.
	Watched bool

	// Expected is true if queries require the member's answer even while it is absent. Signed then has
	// its latest tags. Merging does not change it.
	Expected bool

	// Running is true if the member is alive. A table does not store it.
	Running bool
}

// Merge combines two records of the same chain.
func (r Admission) Merge(other Admission) Admission {
	names := slices.Concat(r.Former, []string{r.Name}, other.Former, []string{other.Name})
	renamed := other.Name != r.Name && other.Seen >= r.Seen
	if other.Name != "" && (r.Name == "" || renamed) {
		r.Name, r.Signed = other.Name, other.Signed
	}
	r.Former = FormerNames(names, r.Name)
	r.Seen = max(r.Seen, other.Seen)
	r.Witnessed = r.Witnessed || other.Witnessed
	r.Running = r.Running || other.Running
	return r
}

// FormerNames returns the distinct names other than the current one.
func FormerNames(names []string, current string) (former []string) {
	for _, name := range names {
		if name != "" && name != current && !slices.Contains(former, name) {
			former = append(former, name)
		}
	}
	return former
}

// ChainContains reports whether c has a node or token whose ID begins with one of the prefixes.
func ChainContains(c pki.Chain, prefixes []uint64) bool {
	for i := range c.Depth() {
		token, _ := c.Token(i)
		if slices.Contains(prefixes, c.Member(i).ID().Prefix()) || slices.Contains(prefixes, binary.BigEndian.Uint64(token[:])) {
			return true
		}
	}
	return false
}

// Used reports whether the member is proven to have used the chain, by its signature or in a handshake.
// A chain alone proves nothing, because a nominator can write one for any key.
func (r Admission) Used() bool { return r.Name != "" || r.Witnessed }

// size estimates the encoded size of the record, in bytes.
func (r Admission) size() int {
	const linkSize, nameSize, overhead = 192, 64, 128
	return overhead + nameSize*len(r.Former) + max(len(r.Signed.Payload), linkSize*r.Chain.Depth())
}

// An AdmissionLog is the stored form of a table, or an addition to it.
type AdmissionLog struct {
	Records []Admission

	// Since is the time before which records may be missing, in Unix milliseconds; 0 if none are.
	Since int64

	// Rewrite is true if the file is to be replaced, instead of appended to.
	Rewrite bool

	// RemovalsHash identifies the node's revocation records and grants, for the answer to a lookup. It is not stored.
	RemovalsHash uint64
}

// IsZero reports whether there is nothing to write.
func (l AdmissionLog) IsZero() bool { return len(l.Records) == 0 && !l.Rewrite }

type admissionEntry struct {
	Admission
	id        pki.ID
	savedSeen int64
	unsaved   bool
}

// An AdmissionTable holds a limited number of records. It is not safe for concurrent use.
type AdmissionTable struct {
	entries     []*admissionEntry
	byChain     map[[sha256.Size]byte]*admissionEntry
	bytes       int
	since       int64
	stored      int // records in the file, including superseded ones
	unsaved     bool
	rewrite     bool
	revocations *pki.Revocations // as of the last Prune

	// Listed holds the IDs in the node's allow lists, which need their evicted admissions to refuse them.
	Listed []pki.ID
}

// NewAdmissionTable returns a table with the contents of a saved log.
func NewAdmissionTable(saved AdmissionLog) *AdmissionTable {
	t := &AdmissionTable{byChain: map[[sha256.Size]byte]*admissionEntry{}, since: saved.Since, rewrite: saved.Rewrite}
	for _, r := range saved.Records {
		t.Add(r)
		if e := t.byChain[r.Chain.Hash()]; e != nil {
			// Add does not merge these fields, so the last record in the log counts.
			e.Absence = r.Absence
			e.Watched = r.Watched
			e.Expected = r.Expected
			t.setSigned(e, r)
		}
	}
	for _, e := range t.entries {
		e.savedSeen, e.unsaved = e.Seen, false
	}
	t.stored = len(saved.Records)
	t.unsaved = false
	return t
}

// Add stores r, or merges it into the record of the same chain. It reports whether r is the first
// proof that the chain was used.
func (t *AdmissionTable) Add(r Admission) (firstUse bool) {
	e, known := t.byChain[r.Chain.Hash()]
	if !known {
		e = &admissionEntry{Admission: Admission{Chain: r.Chain}, id: r.Chain.Subject().ID()}
		t.entries = append(t.entries, e)
		t.byChain[r.Chain.Hash()] = e
		t.bytes += e.size()
	}
	before := e.Admission
	e.Admission = before.Merge(r)
	e.Running = false
	e.Former = e.Former[:min(len(e.Former), MaxFormerNames)]
	t.bytes += e.size() - before.size()
	changed := e.Name != before.Name || len(e.Former) != len(before.Former) || e.Witnessed != before.Witnessed
	seenMuchLater := e.Seen-e.savedSeen > seenPrecision.Milliseconds()
	if !known || changed || seenMuchLater {
		t.markUnsaved(e)
	}
	if len(t.entries) > MaxAdmissions || t.bytes > MaxAdmissionBytes {
		t.trim()
	}
	return r.Used() && !before.Used()
}

// markUnsaved makes the next call of Changes include e.
func (t *AdmissionTable) markUnsaved(e *admissionEntry) {
	e.unsaved = true
	t.unsaved = true
}

// trim drops a sixteenth of a full table, so that the cost is shared by many additions. Four classes share the table
// 4:1:1:1: permanent members, members of standing tokens, evicted members, and evicted members that allow lists name.
// Churn therefore cannot displace the records that decide on access. A share that is not used goes to the other
// classes.
func (t *AdmissionTable) trim() {
	var permanent, standing, evicted, listed, ordered []*admissionEntry
	for _, e := range t.entries {
		switch _, err := t.revocations.Judge(e.Chain); {
		case err != nil && slices.Contains(t.Listed, e.id):
			listed = append(listed, e)
		case err != nil:
			evicted = append(evicted, e)
		case e.Standing():
			standing = append(standing, e)
		default:
			permanent = append(permanent, e)
		}
	}

	classes := [][]*admissionEntry{byPriority(permanent, 0), byPriority(standing, 0), byPriority(evicted, 0), byPriority(listed, 0)}
	for len(ordered) < len(t.entries) {
		for i, share := range []int{4, 1, 1, 1} {
			n := min(share, len(classes[i]))
			ordered = append(ordered, classes[i][:n]...)
			classes[i] = classes[i][n:]
		}
	}

	t.entries = nil
	t.bytes = 0
	t.rewrite = true // appending to the file cannot remove a record
	for _, e := range ordered {
		if len(t.entries) < MaxAdmissions-MaxAdmissions/16 && t.bytes < MaxAdmissionBytes-MaxAdmissionBytes/16 {
			t.entries = append(t.entries, e)
			t.bytes += e.size()
			continue
		}
		delete(t.byChain, e.Chain.Hash())
		t.since = max(t.since, e.Seen+1)
	}
}

// byPriority orders entries whose chains are the same up to the given depth. The branches of the
// admission tree take turns, so a member that admits thousands of nodes displaces only its own.
// Otherwise, recently seen members come first.
func byPriority(entries []*admissionEntry, depth int) []*admissionEntry {
	if len(entries) <= 1 {
		return entries
	}

	var branches [][]*admissionEntry
	index := map[pki.Key]int{}
	for _, e := range entries {
		if e.Chain.Depth() <= depth {
			branches = append(branches, []*admissionEntry{e})
			continue
		}
		i, ok := index[e.Chain.Member(depth)]
		if !ok {
			i = len(branches)
			index[e.Chain.Member(depth)] = i
			branches = append(branches, nil)
		}
		branches[i] = append(branches[i], e)
	}

	turn := make(map[*admissionEntry]int, len(entries))
	for _, branch := range branches {
		for i, e := range byPriority(branch, depth+1) {
			turn[e] = i
		}
	}
	return slices.SortedStableFunc(slices.Values(entries), func(a, b *admissionEntry) int {
		return cmp.Or(cmp.Compare(turn[a], turn[b]), cmp.Compare(b.Seen, a.Seen))
	})
}

// Prune drops the records of memberships that expired long ago.
func (t *AdmissionTable) Prune(now time.Time, revocations *pki.Revocations) {
	t.revocations = revocations
	longAgo := now.Add(-expiredFor)
	t.entries = slices.DeleteFunc(t.entries, func(e *admissionEntry) bool {
		if e.Seen > longAgo.UnixMilli() {
			return false
		}
		ends, err := revocations.Judge(e.Chain)
		if err != nil { // an eviction can be undone, so only the expiry without any records counts
			ends, _ = (*pki.Revocations)(nil).Judge(e.Chain)
		}
		if pki.Over(ends, longAgo) == nil {
			return false
		}
		delete(t.byChain, e.Chain.Hash())
		t.bytes -= e.size()
		t.rewrite = true
		return true
	})
}

// All returns a copy of the whole table.
func (t *AdmissionTable) All() AdmissionLog {
	return AdmissionLog{Records: lists.Map(t.entries, func(e *admissionEntry) Admission { return e.Admission }), Since: t.since, Rewrite: true}
}

// Get returns the record of the chain with the given hash, or the zero record.
func (t *AdmissionTable) Get(chain [sha256.Size]byte) Admission {
	if e := t.byChain[chain]; e != nil {
		return e.Admission
	}
	return Admission{}
}

// Len returns the number of records.
func (t *AdmissionTable) Len() int { return len(t.entries) }

// Unsaved reports whether there are changes that should be saved soon.
func (t *AdmissionTable) Unsaved() bool { return t.unsaved || t.rewrite }

// Changes returns what has changed since the last call. If exact is set, that includes every change
// of a last-seen time.
func (t *AdmissionTable) Changes(exact bool) (l AdmissionLog) {
	for _, e := range t.entries {
		seenChanged := exact && e.Seen != e.savedSeen
		if e.unsaved || seenChanged {
			l.Records = append(l.Records, e.Admission)
			e.savedSeen, e.unsaved = e.Seen, false
		}
	}
	t.stored += len(l.Records)
	// Superseded records accumulate in the file, so it is rewritten once they are about a third of it.
	const slack = 64
	if t.rewrite || t.stored > len(t.entries)+len(t.entries)/2+slack {
		l = t.All()
		t.stored = len(t.entries)
	}
	t.unsaved, t.rewrite = false, false
	return l
}

// TrustedLinks is a [pki.Links] for the chains in a node's own files. They were verified before they were
// saved, and verifying thousands again would delay the start by seconds.
type TrustedLinks struct{}

// Known implements [pki.Links].
func (TrustedLinks) Known([sha256.Size]byte) bool { return true }

// Verified implements [pki.Links].
func (TrustedLinks) Verified([sha256.Size]byte) {}

// Named returns the IDs of the members that have or had a name.
func (t *AdmissionTable) Named(name string) map[pki.ID]bool {
	ids := map[pki.ID]bool{}
	for _, e := range t.entries {
		if e.Name == name || slices.Contains(e.Former, name) {
			ids[e.id] = true
		}
	}
	return ids
}

// ByMember returns the records of the selected members.
func (t *AdmissionTable) ByMember(selected func(pki.ID) bool) map[pki.ID][]Admission {
	records := map[pki.ID][]Admission{}
	for _, e := range t.entries {
		if selected(e.id) {
			records[e.id] = append(records[e.id], e.Admission)
		}
	}
	return records
}

// CompareUse orders the records of one member, so that the chain that it uses is the greatest. That is the newest one,
// unless the member is running with another. Last-seen times only break ties, because connections with the previous chain
// outlive a switch.
func CompareUse(a, b Admission) int {
	switch {
	case a.Running && !b.Running:
		return 1
	case b.Running && !a.Running:
		return -1
	}
	return cmp.Or(cmp.Compare(a.Chain.IssuedAt(), b.Chain.IssuedAt()), cmp.Compare(a.Seen, b.Seen))
}

// CurrentAdmission returns the record of the chain that a member uses, with the names from all of its records. There must be one.
func CurrentAdmission(records []Admission) Admission {
	current := slices.MaxFunc(records, CompareUse)
	var names []string
	for _, r := range records {
		current.Name = cmp.Or(current.Name, r.Name)
		names = append(append(names, r.Former...), r.Name)
	}
	current.Former = FormerNames(names, current.Name)
	return current
}
