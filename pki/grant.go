package pki

import (
	"crypto/sha256"
	"errors"
	"fmt"
)

const grantVersion = 1

// ErrGrantVersion means that a grant has a format that this version of g2g does not know.
var ErrGrantVersion = errors.New("unsupported grant format")

// A Grant is a signed record that gives roles to one admission chain, or to the members that join
// with a token that the signer issued. It applies only where its signer is the founder key, an
// ancestor of the subject or the subject itself, and only to the roles that the signer may grant.
type Grant struct {
	Signer Key
	Chain  [sha256.Size]byte // the subject's [Chain.Hash]; zero for a token
	Token  TokenID           // zero for a chain

	// Version orders one signer's grants for one subject. The highest replaces the others.
	Version uint64

	// Until is when an unused token or the memberships of a standing token expire, in Unix seconds, and
	// otherwise 0 or a time that never comes. Members discard the grant 30 days later. A grant that was
	// copied when its signer was evicted has one second more, which marks it as a copy.
	Until int64

	Name     string // node name or token label, for display
	Roles    Roles  // that the subject holds
	MayGrant Roles  // that the subject may give to itself and its descendants
}

// Check returns an error if any field is out of range or inconsistent with another.
func (g Grant) Check() error {
	noChain := g.Chain == [sha256.Size]byte{}
	switch {
	case noChain == g.Token.IsZero():
		return errors.New("the subject must be exactly one admission chain or one token")
	case g.Version == 0:
		return errors.New("version must be at least 1")
	case g.Until < 0:
		return errors.New("timestamp is before 1970")
	case len(g.Name) > MaxLabel || !printable(g.Name):
		return fmt.Errorf("name %.80q is longer than %d bytes or contains non-printable characters", g.Name, MaxLabel)
	case g.Roles.Has(AnyRole):
		return fmt.Errorf("%q is not a role that a member can hold", AnyRole)
	}
	return errors.Join(g.Roles.checkLength(), g.MayGrant.checkLength())
}

// Payload returns the binary encoding of the grant, which is what [Grant.Sign] signs.
func (g Grant) Payload() []byte {
	w := make(writer, 0, 128)
	w.u8(grantVersion)
	w.u64(g.Version)
	if g.Token.IsZero() {
		w.short(g.Chain[:])
	} else {
		w.short(g.Token[:])
	}
	w.time(g.Until)
	w.short([]byte(g.Name))
	for _, names := range [][]string{g.Roles.Names(), g.MayGrant.Names()} {
		w.u8(uint8(len(names))) //nolint:gosec // at most MaxRoles
		for _, name := range names {
			w.short([]byte(name))
		}
	}
	return w
}

// Sign validates the grant and returns it in a signed envelope.
func (g Grant) Sign(signer *Identity, network NetworkID) (Envelope, error) {
	if err := g.Check(); err != nil {
		return Envelope{}, fmt.Errorf("sign grant: %w", err)
	}
	return signer.Sign(DomainGrant, network, g.Payload())
}

// Subject returns the node or the standing token that the grant names, given the encoding of that
// subject's admission chain. Both are zero for any other chain.
func (g Grant) Subject(chain []byte) (node ID, token TokenID) {
	links, _ := parseLinks(chain) // a chain that is not valid gives no roles, so the signatures do not matter
	switch c := (Chain{links: links}); {
	case c.IsZero() || c.Until(c.Depth()-1).Hash() != g.Chain: // Until computes the hash, which c lacks
		// The grant does not name this chain.
	case c.last().standing():
		token = c.last().token()
	default:
		node = c.Subject().ID()
	}
	return node, token
}

// ParseGrant parses and validates the result of [Grant.Payload], which does not include the signer.
func ParseGrant(payload []byte) (g Grant, err error) {
	r := reader{b: payload}
	if v := r.u8(); r.err == nil && v != grantVersion {
		return Grant{}, fmt.Errorf("parse grant: %w %d", ErrGrantVersion, v)
	}

	g.Version = r.u64()
	// The length of the subject shows whether it is a chain hash or a token ID.
	switch subject := r.short(); len(subject) {
	case len(g.Chain):
		g.Chain = [sha256.Size]byte(subject)
	case len(g.Token):
		g.Token = TokenID(subject)
	default:
		r.fail(fmt.Errorf("subject is not a chain hash or token ID (%d bytes)", len(subject)))
	}

	g.Until = r.time()
	g.Name = string(r.short())
	g.Roles = r.roles()
	g.MayGrant = r.roles()

	if err = r.done(); err == nil {
		err = g.Check()
	}
	if err != nil {
		return Grant{}, fmt.Errorf("parse grant: %w", err)
	}
	return g, nil
}

// roles reads a count followed by that many role names, and validates them as a set.
func (r *reader) roles() Roles {
	var names []string
	for range r.u8() {
		names = append(names, string(r.short()))
	}
	roles, err := NewRoles(names...)
	if err != nil {
		r.fail(err)
	}
	return roles
}
