package pki

import (
	"encoding/binary"
	"fmt"
	"slices"
)

const (
	// MaxKept is the maximum number of admission chains that a revocation record can exempt from an
	// eviction.
	MaxKept = 255
	// MaxReason is the maximum length of a revocation record's reason, in bytes.
	MaxReason = 63

	revocationVersion = 1
)

// A ChainPin identifies an admission chain in a revocation record. It is the first 16 bytes of
// [Chain.Hash].
type ChainPin [16]byte

// expiryMarker encodes Revocation.KeepsExpiry as the last entry of the kept list. The format has no field
// for it, and the entry matches no chain.
var expiryMarker = ChainPin([]byte("g2g/keeps-expiry"))

// confinedMarker encodes Revocation.Confined in the kept list, where it follows the vouches. It includes the
// record's version, because a stored record of an older release may hold a marker copied from its predecessor.
func confinedMarker(version uint64) ChainPin {
	return ChainPin(binary.BigEndian.AppendUint64([]byte("g2g/only"), version))
}

// A Revocation is a revocation record: a signed statement that evicts or reinstates its subject. The
// subject is either a node or a token.
//
// A record applies only to admission chains in which its signer is an ancestor of its subject. A
// record signed by the founder key applies to every chain that contains the subject.
type Revocation struct {
	Signer Key     // public key of the signer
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

	// Confined is true if the entries of Kept exempt from this record only, except for the first
	// Vouched. Those also override the records of the signer's descendants, as all entries do if
	// Confined is false. Setting it lowers the limit on Kept by one. If every entry overrode other records, a routine
	// revocation of a token would pardon each eviction that its signer had not seen. If none did, the ancestors of a
	// compromised node could not undo its evictions.
	Confined bool
	Vouched  int // 0 unless Confined is set
}

// pins returns the kept list as it is encoded: Kept, with the markers of Confined and KeepsExpiry.
func (r Revocation) pins() []ChainPin {
	pins := slices.Clip(r.Kept)
	if r.Confined {
		vouches := r.overriding()
		pins = slices.Concat(vouches, []ChainPin{confinedMarker(r.Version)}, r.Kept[len(vouches):])
	}
	if r.KeepsExpiry {
		pins = append(pins, expiryMarker)
	}
	return pins
}

// overriding returns the entries of Kept that override the records of the signer's descendants.
func (r Revocation) overriding() []ChainPin {
	if !r.Confined {
		return r.Kept
	}
	return r.Kept[:max(0, min(r.Vouched, len(r.Kept)))] // r may not have been checked
}

// Check returns an error if any field is out of range or inconsistent with another.
func (r Revocation) Check() error {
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
	case r.Vouched != 0 && (!r.Confined || r.Vouched != len(r.overriding())):
		return fmt.Errorf("the number of vouches, %d, does not match the kept list", r.Vouched)
	case len(r.pins()) > MaxKept:
		markers := len(r.pins()) - len(r.Kept)
		return fmt.Errorf("too many members to keep: %d (maximum %d)", len(r.Kept), MaxKept-markers)
	case len(r.pins()) > 0 && r.Until != 0:
		return fmt.Errorf("a record that exempts members must not expire")
	}
	return nil
}

// Payload returns the binary encoding of the record, which is what [Revocation.Sign] signs.
func (r Revocation) Payload() []byte {
	w := make(writer, 0, 256)
	w.u8(revocationVersion)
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

// Sign validates the record and returns it in an envelope signed by signer.
func (r Revocation) Sign(signer *Identity, network NetworkID) (Envelope, error) {
	if err := r.Check(); err != nil {
		return Envelope{}, fmt.Errorf("sign revocation record: %w", err)
	}
	return signer.Sign(DomainRevocation, network, r.Payload())
}

// OpenRevocation verifies the envelope's signature, then parses and validates the revocation record in
// it. It does not check that the signer has authority over the subject; [Revocations.Judge] does.
func OpenRevocation(e Envelope, network NetworkID) (Revocation, error) {
	if err := e.Verify(DomainRevocation, network); err != nil {
		return Revocation{}, fmt.Errorf("parse revocation record: %w", err)
	}
	r, err := ParseRevocation(e.Payload)
	if err != nil {
		return Revocation{}, err
	}
	r.Signer = e.Key
	return r, nil
}

// ParseRevocation parses and validates a record encoded by [Revocation.Payload]. The encoding does not
// include the signer, so the result's Signer field is zero.
func ParseRevocation(payload []byte) (Revocation, error) {
	r, err := parseRevocation(payload)
	if err == nil {
		err = r.Check()
	}
	if err != nil {
		return Revocation{}, fmt.Errorf("parse revocation record: %w", err)
	}
	return r, nil
}

// parseRevocation parses the result of Revocation.Payload. The caller must validate it with Check.
func parseRevocation(b []byte) (out Revocation, err error) {
	r := reader{b: b}
	r.version(revocationVersion)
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
	// Nor has Confined; see confinedMarker.
	if i := slices.Index(out.Kept, confinedMarker(out.Version)); i >= 0 {
		out.Kept = slices.Delete(out.Kept, i, i+1)
		out.Confined = true
		out.Vouched = i
	}
	return out, r.done()
}

// Pin returns the value that identifies this chain in the Kept field of a [Revocation].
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
