package pki

import (
	"fmt"
	"slices"
	"time"
)

const (
	// MaxKept is the maximum number of admission chains that a revocation record can exempt from an
	// eviction.
	MaxKept = 255
	// MaxReason is the maximum length of a revocation record's reason, in bytes.
	MaxReason = 63

	rulingVersion = 1
)

// A ChainPin identifies an admission chain in a revocation record. It is the first 16 bytes of
// [Chain.Hash].
type ChainPin [16]byte

// expiryMarker encodes Ruling.KeepsExpiry as the last entry of the kept list. Older nodes reject a
// record with an additional field, but they ignore an entry that matches no chain.
var expiryMarker = ChainPin([]byte("g2g/keeps-expiry"))

// A Ruling is a revocation record: a signed statement that evicts or reinstates its subject. The
// subject is either a node or a token.
//
// A record applies only to admission chains in which its signer is an ancestor of its subject. A
// record signed by the founder key applies to every chain that contains the subject.
type Ruling struct {
	Sealer Key     // public key of the signer
	Node   ID      // the subject if it is a node, otherwise zero
	Token  TokenID // the subject if it is a token, otherwise zero

	// Out is true if the record evicts the subject. If Out is false, the record either undoes an
	// eviction or announces a new standing token.
	Out bool

	// Version orders the records that one signer has issued about one subject. The record with the
	// highest version supersedes the others.
	Version uint64

	// Until is a time in Unix seconds that determines how long members keep the record. They
	// discard the record 30 days after that time. If Until is 0, they never discard it.
	Until int64

	Mode Mode // the mode that a standing token grants; 0 for other subjects

	// Joins is a time in Unix seconds. For a standing token, it is when the token stops admitting
	// nodes. If the record reinstates a node, members discard the evictions and reinstatements that
	// the node signed from that time until the time in Version. Zero discards none.
	Joins int64

	Name   string // node name or token label, for display
	Reason string
	Kept   []ChainPin // admission chains that are exempt from the eviction

	// KeepsExpiry is true if the exempted members of a standing token still expire with that token.
	// Otherwise, their memberships are permanent. Setting it lowers the limit on Kept by one.
	KeepsExpiry bool
}

// pins returns the kept list as it is encoded: Kept, followed by expiryMarker if KeepsExpiry is set.
func (r Ruling) pins() []ChainPin {
	if r.KeepsExpiry {
		return append(slices.Clip(r.Kept), expiryMarker)
	}
	return r.Kept
}

// Check returns an error if any field is out of range or inconsistent with another.
func (r Ruling) Check() error {
	switch {
	case r.Node.IsZero() == r.Token.IsZero():
		return fmt.Errorf("the subject must be exactly one node or one token")
	case r.Version == 0:
		return fmt.Errorf("version must be at least 1")
	case r.Until < 0 || r.Joins < 0:
		return fmt.Errorf("timestamp is before 1970")
	case r.Mode != 0 && (!r.Mode.Valid() || r.Token.IsZero()):
		return fmt.Errorf("mode %q is not valid for the record's subject", r.Mode)
	case len(r.Name) > MaxLabel || len(r.Reason) > MaxReason:
		return fmt.Errorf("name (%d bytes) or reason (%d bytes) is too long (maximum %d bytes each)",
			len(r.Name), len(r.Reason), MaxReason)
	case !printable(r.Name) || !printable(r.Reason):
		return fmt.Errorf("name %q or reason %q contains non-printable characters", r.Name, r.Reason)
	case len(r.pins()) > MaxKept:
		return fmt.Errorf("too many members to keep: %d (maximum %d)", len(r.Kept), MaxKept-int(boolByte(r.KeepsExpiry)))
	case len(r.pins()) > 0 && r.Until != 0:
		return fmt.Errorf("a record that exempts members must not expire")
	}
	return nil
}

// Payload returns the binary encoding of the record, which is what [Ruling.Seal] signs.
func (r Ruling) Payload() []byte {
	w := make(writer, 0, 256)
	w.u8(rulingVersion)
	w.u64(r.Version)
	if r.Token.IsZero() {
		w.short(r.Node[:])
	} else {
		w.short(r.Token[:])
	}
	w.u8(boolByte(r.Out))
	w.time(r.Until)
	w.u8(uint8(r.Mode))
	w.time(r.Joins)
	w.short([]byte(r.Name))
	w.short([]byte(r.Reason))
	w.u8(uint8(len(r.pins()))) //nolint:gosec // at most MaxKept
	for _, k := range r.pins() {
		w.raw(k[:])
	}
	return w
}

// Seal validates the record and returns it in an envelope signed by signer.
func (r Ruling) Seal(signer *Identity, network NetworkID) (Envelope, error) {
	if err := r.Check(); err != nil {
		return Envelope{}, fmt.Errorf("sign revocation record: %w", err)
	}
	return signer.Seal(DomainRuling, network, r.Payload())
}

// OpenRuling verifies the envelope's signature, then parses and validates the revocation record in
// it. It does not check that the signer has authority over the subject; [Rulings.Judge] does.
func OpenRuling(e Envelope, network NetworkID) (Ruling, error) {
	if err := e.Verify(DomainRuling, network); err != nil {
		return Ruling{}, fmt.Errorf("parse revocation record: %w", err)
	}
	r, err := ParseRuling(e.Payload)
	if err != nil {
		return Ruling{}, err
	}
	r.Sealer = e.Key
	return r, nil
}

// ParseRuling parses and validates a record encoded by [Ruling.Payload]. The encoding does not
// include the signer, so the result's Sealer field is zero.
func ParseRuling(payload []byte) (Ruling, error) {
	r, err := parseRuling(payload)
	if err == nil {
		err = r.Check()
	}
	if err != nil {
		return Ruling{}, fmt.Errorf("parse revocation record: %w", err)
	}
	return r, nil
}

// parseRuling parses the result of Ruling.Payload. The caller must validate it with Check.
func parseRuling(b []byte) (out Ruling, err error) {
	r := reader{b: b}
	r.version(rulingVersion)
	out.Version = r.u64()
	// The length of the subject shows whether it is a node ID or a token ID.
	switch subject := r.short(); len(subject) {
	case len(out.Node):
		out.Node = ID(subject)
	case len(out.Token):
		out.Token = TokenID(subject)
	default:
		r.fail(fmt.Errorf("subject is not a node ID or token ID (%d bytes)", len(subject)))
	}
	out.Out = r.flag()
	out.Until = r.time()
	out.Mode = Mode(r.u8())
	out.Joins = r.time()
	out.Name = string(r.short())
	out.Reason = string(r.short())
	for range r.u8() {
		out.Kept = append(out.Kept, ChainPin(r.raw(len(ChainPin{}))))
	}
	// KeepsExpiry has no field of its own; see expiryMarker.
	if last := len(out.Kept) - 1; last >= 0 && out.Kept[last] == expiryMarker {
		out.Kept = out.Kept[:last]
		out.KeepsExpiry = true
	}
	return out, r.done()
}

// Pin returns the value that identifies this chain in the Kept field of a [Ruling].
func (c Chain) Pin() ChainPin { return ChainPin(c.hash[:len(ChainPin{})]) }

// Until returns the prefix of the chain that consists of links 0 through i. The result is the
// admission chain of the subject of link i, which is either a node or a standing token.
func (c Chain) Until(i int) Chain {
	out := Chain{links: c.links[: i+1 : i+1]}
	for _, a := range out.links {
		out.hash = a.prefixHash(out.hash)
	}
	return out
}

// Place returns the zero-based index of the link that admits the given node, and whether the chain
// has such a link.
func (c Chain) Place(id ID) (i int, ok bool) {
	i = slices.IndexFunc(c.links, func(a Admission) bool { return a.Subject.ID() == id })
	return i, i >= 0
}

// PlaceOfToken returns the zero-based index of the first link associated with the given token, and
// whether the chain has such a link. For a standing token, this is the token's own link. For other
// tokens, it is the link of the member that joined with the token.
func (c Chain) PlaceOfToken(id TokenID) (i int, ok bool) {
	i = slices.IndexFunc(c.links, func(a Admission) bool { return a.token() == id })
	return i, i >= 0
}

// Token returns the ID of the token behind link i. Standing is true if the link admits the key of
// that token, rather than a node.
func (c Chain) Token(i int) (id TokenID, standing bool) {
	return c.links[i].token(), c.links[i].standing()
}

// A subject is the node or token that a revocation record names.
type subject struct {
	node  ID
	token TokenID
}

// Rulings is an immutable set of the revocation records in effect in a network. A nil *Rulings is
// an empty set.
type Rulings struct {
	about map[subject]map[Key]Ruling // only the records that evict, by signer
}

// NewRulings builds a set from list, which must contain only the latest record for each signer and
// subject.
func NewRulings(list []Ruling) *Rulings {
	out := &Rulings{about: map[subject]map[Key]Ruling{}}
	for _, r := range list {
		if !r.Out {
			continue
		}
		s := subject{r.Node, r.Token}
		if out.about[s] == nil {
			out.about[s] = map[Key]Ruling{}
		}
		out.about[s][r.Sealer] = r
	}
	return out
}

// IsEmpty reports whether the set evicts nothing.
func (r *Rulings) IsEmpty() bool { return r == nil || len(r.about) == 0 }

// Names reports whether any record evicts the ID, whether or not its signer has the authority.
func (r *Rulings) Names(id ID) bool { return r != nil && len(r.about[subject{node: id}]) > 0 }

// An Eviction is an error that reports that an admission chain no longer grants membership. Either
// a revocation record applies to the chain, or the membership came from a standing token and has
// expired. The node can regain membership by obtaining a new chain, or by being reinstated in a
// later revocation record.
type Eviction struct {
	Ruling  Ruling // the record that caused the eviction; zero if the membership expired
	Founder bool   // whether the founder key signed the record
	Above   string // name or short ID of the evicted ancestor; empty if no ancestor is the cause
	Ended   int64  // when the membership expired, in Unix seconds; 0 if it was revoked
}

// Error describes who evicted the node and why, or when its membership expired.
func (e *Eviction) Error() string {
	if e.Ended != 0 {
		return fmt.Sprintf("its membership ended at %s, with its standing token", time.Unix(e.Ended, 0).UTC().Format(time.DateTime+" UTC"))
	}
	by := "the founder key"
	if !e.Founder {
		by = e.Ruling.Sealer.ID().Short()
	}
	text := "evicted by " + by
	switch {
	case !e.Ruling.Token.IsZero() && e.Above == "":
		text = fmt.Sprintf("its token %s was evicted by %s", e.Ruling.Token, by)
	case !e.Ruling.Token.IsZero():
		text = fmt.Sprintf("its ancestor %s joined with token %s, which was evicted by %s", e.Above, e.Ruling.Token, by)
	case e.Above != "":
		text = fmt.Sprintf("its ancestor %s was evicted by %s", e.Above, by)
	}
	if e.Ruling.Reason != "" {
		text += ": " + e.Ruling.Reason
	}
	return text
}

// Judge returns an [*Eviction] if a revocation record invalidates c. The founder key and each
// member in the chain can evict their descendants, but records signed by an evicted member are
// ignored. If several records apply to the same link, the signer closest to the founder key takes
// precedence.
//
// If a standing token granted the membership, ends is the time at which the membership expires, in
// Unix seconds. If the membership does not expire, ends is 0. It is also 0 if the standing token
// was revoked by a record that exempts this member and does not set KeepsExpiry. Judge does not
// compare ends with the current time; use [Over] for that.
func (r *Rulings) Judge(c Chain) (ends int64, err error) {
	var authorities []Key // the keys that may evict the current link, starting with the founder key
	// A record can evict an ancestor and exempt one of its descendants. exemptFrom is the index of the
	// deepest such descendant's link so far. The subjects from the evicted ancestor up to, but not
	// including, that link gain no authority.
	exemptFrom := 0
	for i, link := range c.links {
		if i == 0 {
			authorities = append(authorities, link.Nominator) // the founder key
		}
		decisive := r.decisive(authorities, link)
		for _, record := range decisive {
			exemptLink := c.firstKept(record, i)
			if exemptLink < 0 {
				return 0, c.eviction(record, i)
			}
			exemptFrom = max(exemptFrom, exemptLink)
		}
		// Any decisive record exempts this chain, or the loop above would have returned. Such a record
		// cancels the expiry of a standing token, unless it sets KeepsExpiry.
		expiryCanceled := slices.ContainsFunc(decisive, func(r Ruling) bool { return !r.KeepsExpiry })
		if link.standing() && !expiryCanceled {
			ends = link.IssuedAt
		}
		if i >= exemptFrom && !link.standing() {
			authorities = append(authorities, link.Subject)
		}
	}
	return ends, nil
}

// JudgeSender returns an [*Eviction] if the member with the chain own, one of its ancestors or the
// founder key has evicted the ID of the member with the chain sender.
//
// An evicted identity can become a member again through a branch in which the signer has no
// authority. [Rulings.Judge] accepts its new chain. JudgeSender lets the signer and its descendants
// refuse to act on the identity's behalf all the same.
func (r *Rulings) JudgeSender(own, sender Chain) error {
	if r == nil || own.IsZero() {
		return nil
	}
	records := r.about[subject{node: sender.Subject().ID()}]
	// Try each signer along the chain own, starting with the founder key at index -1.
	for i := -1; i < own.Depth() && len(records) > 0; i++ {
		signer := own.links[0].Nominator
		if i >= 0 {
			signer = own.links[i].Subject
		}
		record, ok := records[signer]
		// Skip a signer that has no record about the sender, or that is itself evicted.
		if _, err := r.Judge(own.Until(i)); !ok || err != nil {
			continue
		}
		// Judge already applies the records of the founder key and of the sender's own ancestors.
		// Any other signer's record counts unless it exempts the sender's chain.
		_, isAncestor := sender.Place(signer.ID())
		if isAncestor || i < 0 || slices.Contains(record.Kept, sender.Pin()) {
			return nil
		}
		return &Eviction{Ruling: record}
	}
	return nil
}

// decisive returns the records that decide whether link a is evicted. They all come from one signer:
// the first in authorities that has a record about the link's subject or token.
func (r *Rulings) decisive(authorities []Key, a Admission) (out []Ruling) {
	if r.IsEmpty() { // the usual case, which needs no hashes
		return nil
	}
	aboutNode := r.about[subject{node: a.Subject.ID()}]
	aboutToken := r.about[subject{token: a.token()}]
	for _, signer := range authorities {
		for _, bySigner := range []map[Key]Ruling{aboutNode, aboutToken} {
			if record, ok := bySigner[signer]; ok {
				out = append(out, record)
			}
		}
		if len(out) > 0 {
			break
		}
	}
	return out
}

// firstKept returns the index of the first link at or after i whose chain prefix r exempts, or -1.
// The subjects between i and that link stay evicted, because their own chains are not exempt.
func (c Chain) firstKept(r Ruling, i int) int {
	var prefix [32]byte
	for k, a := range c.links {
		prefix = a.prefixHash(prefix)
		if k >= i && slices.Contains(r.Kept, ChainPin(prefix[:len(ChainPin{})])) {
			return k
		}
	}
	return -1
}

// eviction returns the error for a chain whose link i is evicted by r. The error names an ancestor,
// unless link i admits the member itself or is that of the member's standing token.
func (c Chain) eviction(r Ruling, i int) *Eviction {
	e := &Eviction{Ruling: r, Founder: r.Sealer == c.links[0].Nominator}
	if i == len(c.links)-1 || c.links[i].standing() {
		return e
	}
	e.Above = c.links[i].Subject.ID().Short()
	// In a record about a token, Name is the token's label and not the ancestor's name.
	if !r.Node.IsZero() && r.Name != "" {
		e.Above = r.Name
	}
	return e
}
