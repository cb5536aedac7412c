package pki

import (
	"crypto/sha256"
	"fmt"
	"time"
)

// MaxDepth is the maximum number of links in an admission chain. A member at this depth cannot
// admit other nodes.
const MaxDepth = 16

const admissionVersion = 1

// An Admission is a signed record that grants membership to a node. It forms one link of a [Chain].
// The signer is called the nominator, and the admitted node is called the subject.
type Admission struct {
	Network     NetworkID
	Subject     Key // public key of the admitted node or standing token
	Nominator   Key // the signer; in the first link, the founder key
	Mode        Mode
	MayNominate bool  // whether the subject may admit other nodes
	Depth       uint8 // position in the chain, starting at 1
	// IssuedAt is the time of admission, in Unix seconds on the nominator's clock. It is normally
	// informational only. If the subject is a standing token, IssuedAt instead holds the time at
	// which the memberships granted by that token expire.
	IssuedAt  int64
	Token     TokenID
	signature []byte
}

// payload returns the encoding of the admission that its nominator signs.
func (a Admission) payload() []byte {
	w := make(writer, 0, 128)
	w.u8(admissionVersion)
	w.raw(a.Network[:])
	w.raw(a.Subject[:])
	w.raw(a.Nominator[:])
	w.u8(uint8(a.Mode))
	w.u8(boolByte(a.MayNominate))
	w.u8(a.Depth)
	w.time(a.IssuedAt)
	w.raw(a.Token[:])
	return w
}

// parseAdmission parses the result of Admission.payload and attaches a copy of the signature, which
// it does not verify.
func parseAdmission(payload, signature []byte) (Admission, error) {
	r := reader{b: payload}
	r.version(admissionVersion)
	a := Admission{
		Network: r.network(), Subject: r.key(), Nominator: r.key(), Mode: r.mode(),
		MayNominate: r.flag(), Depth: r.u8(), IssuedAt: r.time(),
	}
	copy(a.Token[:], r.raw(len(a.Token)))
	a.signature = append([]byte(nil), signature...)
	return a, r.done()
}

// A Chain is an admission chain, which proves a node's membership. Its first link is signed by the
// founder key and its last link admits the node. The zero Chain is empty and proves nothing.
//
// A Chain returned by [VerifyChain], or derived from such a chain with [Chain.Admit], satisfies
// these invariants:
//
//  1. All links have the same network ID, and link i has depth i+1.
//  2. The founder key signed the first link, and the subject of link i signed link i+1.
//  3. Every subject except the last is in server mode and is allowed to admit other nodes.
//  4. No subject appears twice.
//  5. The chain has between 1 and [MaxDepth] links.
//  6. The last link admits a node. Only the second-to-last link may belong to a standing token,
//     in which case the last link must respect that token's restrictions.
type Chain struct {
	links []Admission
	hash  [sha256.Size]byte
}

// Hash returns a hash of all payloads and signatures in the chain. The payloads include the network
// ID, so the hash covers that too. A [Links] cache uses this hash as its key. The hash of the zero
// Chain is zero.
func (c Chain) Hash() [sha256.Size]byte { return c.hash }

// Links returns a copy of the chain's admissions, starting with the one signed by the founder key.
func (c Chain) Links() []Admission { return append([]Admission(nil), c.links...) }

// Member returns the public key that link i admits. Link 0 is signed by the founder key, and link
// Depth()-1 admits the node that the chain belongs to. Member panics if i is out of range.
func (c Chain) Member(i int) Key { return c.links[i].Subject }

// IsZero reports whether the chain is empty.
func (c Chain) IsZero() bool { return len(c.links) == 0 }

// Depth returns the number of links in the chain.
func (c Chain) Depth() int { return len(c.links) }

// last returns the link that admits the chain's subject, or the zero Admission for an empty chain.
func (c Chain) last() Admission {
	if c.IsZero() {
		return Admission{}
	}
	return c.links[len(c.links)-1]
}

// Subject returns the public key of the member that the chain admits.
func (c Chain) Subject() Key { return c.last().Subject }

// Mode returns the mode in which the member was admitted, or 0 for an empty chain.
func (c Chain) Mode() (m Mode) {
	if !c.IsZero() {
		m = c.links[len(c.links)-1].Mode // avoids the copy in last, because this is a hot path
	}
	return m
}

// MayNominate reports whether the member can admit other nodes. The member must be in server mode,
// its admission must grant that permission, and its chain must be shorter than [MaxDepth].
func (c Chain) MayNominate() bool {
	return c.Mode() == Server && c.last().MayNominate && c.Depth() < MaxDepth
}

// Nominator returns the ID of the node or founder key that admitted the member. If the member
// joined with a standing token, Nominator returns the ID of the token's issuer.
func (c Chain) Nominator() ID {
	if n := len(c.links); n > 1 && c.links[n-2].standing() {
		return c.links[n-2].Nominator.ID()
	}
	return c.last().Nominator.ID()
}

// IssuedAt returns the time at which the member was admitted, in Unix seconds on the signer's
// clock.
func (c Chain) IssuedAt() int64 { return c.last().IssuedAt }

// Bytes returns the binary encoding that [VerifyChain] parses: the number of links, followed by
// each link's payload length, payload and signature.
func (c Chain) Bytes() []byte {
	if c.IsZero() {
		return nil
	}
	w := make(writer, 0, 1+len(c.links)*192)
	w.u8(uint8(len(c.links))) //nolint:gosec // at most MaxDepth
	for _, a := range c.links {
		w.short(a.payload())
		w.raw(a.signature)
	}
	return w
}

// VerifyChain parses an encoded admission chain and verifies that it satisfies the invariants of
// [Chain] in the network defined by genesis. It does not check for eviction; see [Revocations.Judge].
func VerifyChain(b []byte, genesis Genesis) (Chain, error) {
	return VerifyChainKnowing(b, genesis, nil)
}

// Links is a cache of chain prefixes whose signatures have been verified. It saves work because
// most chains in a network share their first links. A prefix is identified by a hash of all its
// payloads and signatures. Use a separate cache for each network.
type Links interface {
	// Known reports whether the prefix with the given hash is in the cache.
	Known(prefix [sha256.Size]byte) bool
	// Verified adds the prefix with the given hash to the cache.
	Verified(prefix [sha256.Size]byte)
}

// VerifyChainKnowing is like [VerifyChain], but uses known as a cache. It skips signature
// verification for chain prefixes that are already in the cache, and adds each prefix that it
// verifies. If known is nil, every signature is verified.
func VerifyChainKnowing(b []byte, genesis Genesis, known Links) (Chain, error) {
	links, err := parseLinks(b)
	if err != nil {
		return Chain{}, fmt.Errorf("parse chain: %w", err)
	}

	network := genesis.Network()
	var prefix [sha256.Size]byte
	for i, a := range links {
		prefix = a.prefixHash(prefix)
		// The cache only replaces the signature check. The other checks run for every link.
		err := checkLink(a, links[:i], network, genesis.Founder)
		if err == nil && (known == nil || !known.Known(prefix)) {
			err = verifySignature(a.Nominator, DomainAdmission, network, a.payload(), a.signature)
		}
		if err != nil {
			return Chain{}, fmt.Errorf("verify chain: link %d: %w", i+1, err)
		}
		if known != nil {
			known.Verified(prefix)
		}
	}

	if links[len(links)-1].standing() {
		return Chain{}, beyondToken("verify chain: the last link admits a standing token, not a node")
	}
	return Chain{links: links, hash: prefix}, nil
}

// prefixHash returns the hash of the chain prefix that ends with this link, given the hash of the
// prefix before it. The encoding is unambiguous, because payloads and signatures have fixed
// lengths.
func (a Admission) prefixHash(previous [sha256.Size]byte) [sha256.Size]byte {
	w := make(writer, 0, 256)
	w.raw(previous[:])
	w.raw(a.payload())
	w.raw(a.signature)
	return sha256.Sum256(w)
}

// parseLinks parses the result of Chain.Bytes. It checks the encoding and the number of links, but
// verifies no signature and no other invariant of Chain.
func parseLinks(b []byte) ([]Admission, error) {
	r := reader{b: b}
	n := int(r.u8())
	if r.err == nil && (n == 0 || n > MaxDepth) {
		return nil, fmt.Errorf("chain has %d links, expected 1 to %d", n, MaxDepth)
	}
	links := make([]Admission, 0, n)
	for range n {
		a, err := parseAdmission(r.short(), r.raw(SignatureSize))
		if r.err != nil { // the link is truncated, which would also explain err
			return nil, r.err
		}
		if err != nil {
			return nil, err
		}
		links = append(links, a)
	}
	if err := r.done(); err != nil {
		return nil, err
	}
	return links, nil
}

// checkLink checks link a against its ancestors, the links that precede it in the chain. It checks
// everything but the signature, including that the signer is the expected nominator.
func checkLink(a Admission, ancestors []Admission, network NetworkID, founder Key) error {
	nominator := founder
	if len(ancestors) > 0 {
		parent := ancestors[len(ancestors)-1]
		nominator = parent.Subject
		if parent.Mode != Server || !parent.MayNominate {
			return fmt.Errorf("%s may not nominate", parent.Subject.ID().Short())
		}
		if parent.standing() {
			if err := a.checkStanding(parent); err != nil {
				return err
			}
		}
	}

	switch {
	case a.Network != network:
		return fmt.Errorf("belongs to network %s, expected %s", a.Network, network)
	case int(a.Depth) != len(ancestors)+1:
		return fmt.Errorf("depth %d does not match the link's position", a.Depth)
	case a.Nominator != nominator:
		return fmt.Errorf("signed by %s, not by the founder key or the previous link's subject", a.Nominator.ID().Short())
	}

	for _, ancestor := range ancestors {
		if ancestor.Subject == a.Subject {
			return fmt.Errorf("%s appears twice in the chain", a.Subject.ID().Short())
		}
	}
	return nil
}

// AdmitRoot returns a chain with a single link, signed by the founder key. The link admits subject
// as a server-mode member with permission to admit other nodes.
func AdmitRoot(founder *Identity, genesis Genesis, subject Key, now time.Time) (Chain, error) {
	if founder.Key() != genesis.Founder {
		return Chain{}, fmt.Errorf("admit: %s is not the founder key of network %s", founder.ID(), genesis.Network())
	}
	a := Admission{Network: genesis.Network(), Subject: subject, Nominator: founder.Key(), Mode: Server, MayNominate: true, Depth: 1, IssuedAt: now.Unix()}
	return Chain{}.extend(founder, a)
}

// Admit returns a new chain that extends c with an admission of subject, using the mode and
// permissions that the nomination n grants. It does not modify c. It returns an error if nominator
// is not the subject of c, if nominator cannot admit nodes (see [Chain.MayNominate]), or if subject
// already appears in c.
func (c Chain) Admit(nominator *Identity, subject Key, n Nomination, now time.Time) (Chain, error) {
	if nominator.Key() != c.Subject() {
		return Chain{}, fmt.Errorf("admit: the admission chain belongs to %s, not to the nominator %s",
			c.Subject().ID().Short(), nominator.ID().Short())
	}
	if !c.MayNominate() {
		return Chain{}, fmt.Errorf("admit: %w", c.NominateError())
	}
	for _, link := range c.links {
		if link.Subject == subject {
			return Chain{}, fmt.Errorf("admit: %s stands in the nominator's own chain", subject.ID().Short())
		}
	}
	a := Admission{
		Network: c.last().Network, Subject: subject, Nominator: nominator.Key(), Mode: n.Mode, MayNominate: n.MayNominate,
		Depth: uint8(c.Depth() + 1), IssuedAt: now.Unix(), Token: n.TokenKey.TokenID(nominator.ID().Pin()), //nolint:gosec // at most MaxDepth
	}
	return c.extend(nominator, a)
}

// NominateError returns an error that explains why the member cannot admit other nodes, or nil if
// it can.
func (c Chain) NominateError() error {
	switch {
	case c.MayNominate():
		return nil
	case c.IsZero():
		return fmt.Errorf("not a member of a network")
	case c.Mode() != Server:
		return fmt.Errorf("a %s-mode member may not nominate", c.Mode())
	case c.Depth() >= MaxDepth:
		return fmt.Errorf("this node's admission chain has the maximum length of %d links; "+
			"use a member with a shorter chain, or add one with g2g join --founder-key", c.Depth())
	}
	return fmt.Errorf("this node joined with a token that does not allow it to nominate")
}

// extend signs a and returns a new chain that consists of c followed by a. It validates nothing.
func (c Chain) extend(signer *Identity, a Admission) (Chain, error) {
	signature, err := signWith(signer.signer, DomainAdmission, a.Network, a.payload())
	if err != nil {
		return Chain{}, err
	}
	a.signature = signature
	// Limiting the capacity makes append copy the links, so chains that extend c share no array.
	return Chain{links: append(c.links[:len(c.links):len(c.links)], a), hash: a.prefixHash(c.hash)}, nil
}
