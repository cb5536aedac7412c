package allow

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// A History holds the evicted admission chains that identities are known to have used. A signer has
// no authority outside its own branch, so an evicted identity can join again elsewhere and be a member.
// The history lets allow lists refuse it all the same. A nil *History is empty.
type History struct {
	set       *pki.Revocations
	about     map[subject][]pki.Revocation // the records that evict
	evictions map[pki.ID][]eviction
}

// A subject is the node or token that a revocation record names.
type subject struct {
	node  pki.ID
	token pki.TokenID
}

// An eviction is one evicted chain.
type eviction struct {
	chain pki.Chain
	at    int64 // Unix milliseconds
	named bool  // a record names the identity itself, not only its token or an ancestor
}

// NewHistory returns an empty history for the given revocation records.
func NewHistory(records []pki.Revocation) *History {
	h := &History{set: pki.NewRevocations(records), about: map[subject][]pki.Revocation{}, evictions: map[pki.ID][]eviction{}}
	for _, r := range records {
		if s := (subject{r.Node, r.Token}); r.Out {
			h.about[s] = append(h.about[s], r)
		}
	}
	return h
}

// Add records a chain if it is evicted. The caller must have proof that the chain's subject used it,
// because any nominator can admit any key without its consent, and then evict it.
func (h *History) Add(used pki.Chain) {
	if _, err := h.set.Judge(used); err == nil {
		return
	}
	id := used.Subject().ID()
	if times := h.evicting(used, subject{node: id}); len(times) > 0 {
		h.evictions[id] = append(h.evictions[id], eviction{chain: used, at: slices.Max(times), named: true})
		return
	}
	if _, standing := used.StandingToken(); standing {
		return // such a member is meant to recover by loading a new token
	}
	// No record names the identity, so it was evicted with an ancestor or a token. The earliest such record counts.
	var times []int64
	for i := range used.Depth() {
		token, _ := used.Token(i)
		times = slices.Concat(times, h.evicting(used, subject{node: used.Member(i).ID()}), h.evicting(used, subject{token: token}))
	}
	if len(times) > 0 {
		h.evictions[id] = append(h.evictions[id], eviction{chain: used, at: slices.Min(times)})
	}
}

// evicting returns the times of the records about s that would each evict c on their own. That includes
// those of evicted signers, because the eviction of a signer must not give anyone access.
func (h *History) evicting(c pki.Chain, s subject) (times []int64) {
	for _, r := range h.about[s] {
		if _, err := pki.NewRevocations([]pki.Revocation{r}).Judge(c); err != nil {
			times = append(times, SignedAt(r))
		}
	}
	return times
}

// evadedBy reports whether the member with the given chain has evaded e. It has not if it moved to
// that chain before its former ancestor or token was evicted. A member of a standing token cannot show
// that, because it dates its own admission.
func (e eviction) evadedBy(current pki.Chain) bool {
	joined := current.IssuedAt()
	_, selfDated := current.StandingToken()
	if e.chain.Hash() == current.Hash() {
		return false
	}
	// An honest move lies between the evicted chain's admission and its eviction.
	return e.named || selfDated || joined < e.chain.IssuedAt() || joined >= e.at/1000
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
		if e.evadedBy(current) {
			chains = append(chains, e.chain)
		}
	}
	return chains
}

// lastTime is the latest time that an entry of the form ID@TIME can express.
var lastTime = uint64(time.Date(9999, 12, 31, 0, 0, 0, 0, time.UTC).UnixMilli())

// SignedAt returns the time in a record's version, in Unix milliseconds. It is positive.
func SignedAt(r pki.Revocation) int64 { return int64(min(max(r.Version, 1), lastTime)) } //nolint:gosec // limited
