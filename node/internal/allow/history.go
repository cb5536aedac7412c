package allow

import (
	"errors"
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// A History holds the evicted admission chains that identities are known to have used. A signer has
// no authority outside its own branch, so an evicted identity can join again elsewhere and be a member.
// The history lets allow lists refuse it all the same. A nil *History is empty.
type History struct {
	set       *pki.Rulings
	about     map[pki.ID][]pki.Ruling // the records that evict a node
	evictions map[pki.ID][]eviction
}

// An eviction is one evicted chain.
type eviction struct {
	chain pki.Chain
	at    int64 // Unix milliseconds
	named bool  // a record names the identity itself, not only its token or an ancestor
}

// NewHistory returns an empty history for the given revocation records.
func NewHistory(records []pki.Ruling) *History {
	h := &History{set: pki.NewRulings(records), about: map[pki.ID][]pki.Ruling{}, evictions: map[pki.ID][]eviction{}}
	for _, r := range records {
		if r.Out && !r.Node.IsZero() {
			h.about[r.Node] = append(h.about[r.Node], r)
		}
	}
	return h
}

// Add records a chain if it is evicted. The caller must have proof that the chain's subject used it,
// because any nominator can admit any key without its consent, and then evict it.
func (h *History) Add(used pki.Chain) {
	_, err := h.set.Judge(used)
	cause, evicted := errors.AsType[*pki.Eviction](err)
	if !evicted {
		return
	}
	id, e := used.Subject().ID(), eviction{chain: used}
	for _, r := range h.about[id] { // also of signers that were evicted later, which must not give access
		if _, err := pki.NewRulings([]pki.Ruling{r}).Judge(used); err != nil {
			e.at, e.named = max(e.at, SignedAt(r)), true
		}
	}
	if !e.named {
		if _, standing := used.StandingToken(); standing {
			return // such a member is meant to recover by loading a new token
		}
		e.at = SignedAt(cause.Ruling)
	}
	h.evictions[id] = append(h.evictions[id], e)
}

// evadedBy reports whether the member with the given chain has evaded e. It has not if it moved to
// that chain before its former ancestor or token was evicted.
func (e eviction) evadedBy(current pki.Chain) bool {
	joined := current.IssuedAt()
	return e.chain.Hash() != current.Hash() && (e.named || joined < e.chain.IssuedAt() || joined >= e.at/1000)
}

// EvictedAt returns the value of [Member.EvictedAt] for the member with the given chain.
func (h *History) EvictedAt(id pki.ID, current pki.Chain) (at int64) {
	if h == nil {
		return 0
	}
	for _, e := range h.evictions[id] {
		if e.evadedBy(current) {
			at = max(at, e.at)
		}
	}
	return at
}

// Evaded returns the chains whose eviction the member with the given chain has evaded.
func (h *History) Evaded(current pki.Chain) (chains []pki.Chain) {
	for _, e := range h.evictions[current.Subject().ID()] {
		if e.evadedBy(current) && !slices.ContainsFunc(chains, func(c pki.Chain) bool { return c.Hash() == e.chain.Hash() }) {
			chains = append(chains, e.chain)
		}
	}
	return chains
}

// lastTime is the latest time that an entry of the form ID@TIME can express.
var lastTime = uint64(time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC).UnixMilli()) //nolint:gosec // positive

// SignedAt returns the time in a record's version, in Unix milliseconds. It is positive.
func SignedAt(r pki.Ruling) int64 { return int64(min(max(r.Version, 1), lastTime)) } //nolint:gosec // limited
