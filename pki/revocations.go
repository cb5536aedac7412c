package pki

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// This file checks admission chains against a set of revocation records.

// A subject is the node or token that a revocation record names.
type subject struct {
	node  ID
	token TokenID
}

// Revocations is an immutable set of the revocation records in effect in a network. A nil *Revocations is
// an empty set.
type Revocations struct {
	about map[subject]map[Key]Revocation // only the records that evict, by signer
}

// NewRevocations builds a set from list, which must contain only the latest record for each signer and
// subject.
func NewRevocations(list []Revocation) *Revocations {
	out := &Revocations{about: map[subject]map[Key]Revocation{}}
	for _, r := range list {
		if !r.Out {
			continue
		}
		s := subject{r.Node, r.Token}
		if out.about[s] == nil {
			out.about[s] = map[Key]Revocation{}
		}
		out.about[s][r.Signer] = r
	}
	return out
}

// IsEmpty reports whether the set evicts nothing.
func (r *Revocations) IsEmpty() bool { return r == nil || len(r.about) == 0 }

// Names reports whether any record evicts the ID, whether or not its signer has the authority.
func (r *Revocations) Names(id ID) bool { return r != nil && len(r.about[subject{node: id}]) > 0 }

// An Eviction is an error that reports that an admission chain no longer grants membership. Either
// a revocation record applies to the chain, or the membership came from a standing token and has
// expired. The node can regain membership by obtaining a new chain, or by being reinstated in a
// later revocation record.
type Eviction struct {
	Revocation Revocation // the record that caused the eviction; zero if the membership expired
	Founder    bool       // whether the founder key signed the record
	Above      string     // name or short ID of the evicted ancestor; empty if no ancestor is the cause
	Ended      int64      // when the membership expired, in Unix seconds; 0 if it was revoked
}

// Error describes who evicted the node and why, or when its membership expired.
func (e *Eviction) Error() string {
	if e.Ended != 0 {
		return fmt.Sprintf("its membership ended at %s, with its standing token", time.Unix(e.Ended, 0).UTC().Format(time.DateTime+" UTC"))
	}
	by := "the founder key"
	if !e.Founder {
		by = e.Revocation.Signer.ID().Short()
	}
	text := "evicted by " + by
	switch {
	case !e.Revocation.Token.IsZero() && e.Above == "":
		text = fmt.Sprintf("its token %s was evicted by %s", e.Revocation.Token, by)
	case !e.Revocation.Token.IsZero():
		text = fmt.Sprintf("its ancestor %s joined with token %s, which was evicted by %s", e.Above, e.Revocation.Token, by)
	case e.Above != "":
		text = fmt.Sprintf("its ancestor %s was evicted by %s", e.Above, by)
	}
	if e.Revocation.Reason != "" {
		text += ": " + e.Revocation.Reason
	}
	return text
}

// Judge returns an [*Eviction] if a revocation record invalidates c. The founder key and each
// member in the chain can evict their descendants, but records signed by an evicted member are
// ignored. If several records apply to the same link, each must exempt the chain, unless a signer
// closer to the founder key overrides it; see [Revocation.Confined].
//
// If a standing token granted the membership, ends is the time at which the membership expires, in
// Unix seconds. If the membership does not expire, ends is 0. It is also 0 if the standing token
// was revoked by a record that exempts this member and does not set KeepsExpiry. Judge does not
// compare ends with the current time; use [Over] for that.
func (r *Revocations) Judge(c Chain) (ends int64, err error) {
	var authorities []Key // the keys that may evict the current link, starting with the founder key
	// A record can evict an ancestor and exempt one of its descendants. exemptFrom is the index of the
	// deepest such descendant's link so far. The subjects from the evicted ancestor up to, but not
	// including, that link gain no authority.
	exemptFrom := 0
	for i, link := range c.links {
		if i == 0 {
			authorities = append(authorities, link.Nominator) // the founder key
		}
		exemptLink, expiryCanceled, eviction := r.judgeLink(authorities, c, i)
		if eviction != nil {
			return 0, eviction
		}
		exemptFrom = max(exemptFrom, exemptLink)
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
// authority. [Revocations.Judge] accepts its new chain. JudgeSender lets the signer and its descendants
// refuse to act on the identity's behalf all the same.
func (r *Revocations) JudgeSender(own, sender Chain) error {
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
		exempt := isAncestor || i < 0 || slices.Contains(record.Kept, sender.Pin())
		if !exempt {
			return &Eviction{Revocation: record}
		}
		if !record.Confined || slices.Contains(record.overriding(), sender.Pin()) {
			return nil // it overrides the records of the remaining signers
		}
	}
	return nil
}

// judgeLink applies the records of the authorities about the subject or token of link i. If they all
// exempt c, it returns the index of the first link that they all exempt, and whether the highest signer
// cancels the expiry of a standing token.
func (r *Revocations) judgeLink(authorities []Key, c Chain, i int) (exemptLink int, expiryCanceled bool, eviction *Eviction) {
	if r.IsEmpty() { // the usual case, which needs no hashes
		return 0, false, nil
	}

	aboutNode := r.about[subject{node: c.links[i].Subject.ID()}]
	aboutToken := r.about[subject{token: c.links[i].token()}]
	none := len(c.links)
	vouchedLink := none // the first link for which a higher signer has vouched
	var highest Key     // the first signer that has a record

	for _, signer := range authorities {
		ownVouch := none // a signer's vouch does not override its other record
		for _, bySigner := range []map[Key]Revocation{aboutNode, aboutToken} {
			record, ok := bySigner[signer]
			if !ok {
				continue
			}

			// A vouch counts as an entry in the kept lists of all lower signers.
			first := min(c.firstListed(record.Kept, i), vouchedLink)
			if first == none {
				return 0, false, c.eviction(record, i)
			}

			exemptLink = max(exemptLink, first)
			ownVouch = min(ownVouch, c.firstListed(record.overriding(), i))
			highest = cmp.Or(highest, signer)
			if signer == highest && !record.KeepsExpiry {
				expiryCanceled = true
			}
		}
		vouchedLink = min(vouchedLink, ownVouch)
	}
	return exemptLink, expiryCanceled, nil
}

// firstListed returns the index of the first link at or after i whose chain prefix is in pins, or the
// length of the chain if there is none.
func (c Chain) firstListed(pins []ChainPin, i int) int {
	if len(pins) == 0 {
		return len(c.links)
	}
	var prefix [32]byte
	for k, a := range c.links {
		prefix = a.prefixHash(prefix)
		if k >= i && slices.Contains(pins, ChainPin(prefix[:len(ChainPin{})])) {
			return k
		}
	}
	return len(c.links)
}

// eviction returns the error for a chain whose link i is evicted by r. The error names an ancestor,
// unless link i admits the member itself or is that of the member's standing token.
func (c Chain) eviction(r Revocation, i int) *Eviction {
	e := &Eviction{Revocation: r, Founder: r.Signer == c.links[0].Nominator}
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
