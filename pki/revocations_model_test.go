package pki

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A modelRecord is a revocation record in the reference model. Links are numbered from 1, and 0 is the founder key.
type modelRecord struct {
	by, on int   // the signer and the subject
	token  bool  // the record names the link's token instead of its node
	keeps  []int // the last links of the chains that the record exempts

	confined    bool // only the first vouched entries of keeps override lower signers
	vouched     int
	keepsExpiry bool
}

// vouches returns the entries of keeps that override lower signers.
func (r modelRecord) vouches() []int {
	if r.confined {
		return r.keeps[:r.vouched]
	}
	return r.keeps
}

// A modelChain is a chain and all revocation records about it.
type modelChain struct {
	chain    Chain
	standing int // the link of a standing token, or 0; it cannot sign records, and the next link has the same token
	records  []modelRecord
}

// names reports whether the record is about the given link. A record about a standing token is also about the next link,
// which joined with that token.
func (m modelChain) names(record modelRecord, link int) bool {
	return record.on == link || (record.token && m.standing > 0 && record.on == m.standing && link == m.standing+1)
}

// applicable returns the records about a link whose signers have authority over it, the highest signer's first. A
// standing token or an evicted member has no authority.
func (m modelChain) applicable(link int) (found []modelRecord) {
	for by := range link {
		if by > 0 && (by == m.standing || m.out(by)) {
			continue
		}
		for _, record := range m.records {
			if record.by == by && m.names(record, link) {
				found = append(found, record)
			}
		}
	}
	return found
}

// out is the reference implementation of Revocations. The subject of link n is evicted if a record about some link up to n
// keeps no chain that ends between that link and n, and no higher signer's record about that link vouches for one.
func (m modelChain) out(n int) bool {
	for link := 1; link <= n; link++ {
		covers := func(k int) bool { return link <= k && k <= n }
		records := m.applicable(link)
		for _, record := range records {
			overridden := slices.ContainsFunc(records, func(other modelRecord) bool {
				return other.by < record.by && slices.ContainsFunc(other.vouches(), covers)
			})
			if !overridden && !slices.ContainsFunc(record.keeps, covers) {
				return true
			}
		}
	}
	return false
}

// expires reports whether the membership of link n expires. Only the highest signer can cancel the expiry.
func (m modelChain) expires(n int) bool {
	if m.standing == 0 || n < m.standing {
		return false
	}
	records := m.applicable(m.standing)
	return !slices.ContainsFunc(records, func(record modelRecord) bool { return record.by == records[0].by && !record.keepsExpiry })
}

// revocations converts the model's records to a Revocations.
func (m modelChain) revocations() *Revocations {
	// The model numbers links from 1, and Chain numbers them from 0.
	list := make([]Revocation, len(m.records))
	for i, record := range m.records {
		signer := m.chain.links[0].Nominator
		if record.by > 0 {
			signer = m.chain.Member(record.by - 1)
		}
		list[i] = evict(signer, m.chain.Until(record.on-1))
		if record.token {
			list[i] = evictToken(signer, m.chain.links[record.on-1].token())
		}
		for _, k := range record.keeps {
			list[i].Kept = append(list[i].Kept, m.chain.Until(k-1).Pin())
		}
		list[i].Confined = record.confined
		list[i].Vouched = record.vouched
		list[i].KeepsExpiry = record.keepsExpiry
	}
	return NewRevocations(list)
}

// checkAgainstModel fails the test unless Judge and the model agree on every link. It returns the number of links that are
// still members.
func (m modelChain) checkAgainstModel(t *testing.T) (members int) {
	t.Helper()
	revocations := m.revocations()
	for n := 1; n <= m.chain.Depth(); n++ {
		ends, err := revocations.Judge(m.chain.Until(n - 1))
		if out := m.out(n); (err != nil) != out {
			t.Fatalf("records %+v, link %d: the model has evicted = %t, but Judge returned %v", m.records, n, out, err)
		}
		if err != nil {
			continue
		}
		members++
		if want := m.expires(n); (ends != 0) != want {
			t.Fatalf("records %+v, link %d: the model has expires = %t, but Judge returned the expiry %d", m.records, n, want, ends)
		}
	}
	return members
}

// randomRecords returns random records by any signer about any link of a chain of the given depth, whether or not the
// signer has authority. standing is the link of the chain's standing token, or 0.
func randomRecords(r *rand.Rand, depth, standing int) (all []modelRecord) {
	for by := range depth + 1 {
		for on := 1; on <= depth; on++ {
			for _, token := range []bool{false, true} {
				// Each combination gets a record with probability 1/4.
				// Roots have no token, and the link after a standing token shares that token, so neither gets a token
				// record.
				noOwnToken := (on == 1 && standing != 1) || on == standing+1
				if r.IntN(4) > 0 || (token && noOwnToken) {
					continue
				}
				s := modelRecord{by: by, on: on, token: token, confined: r.IntN(3) > 0, keepsExpiry: r.IntN(2) == 0}
				for _, k := range r.Perm(depth) { // in any order, so that a vouch can be deeper than a keep
					if r.IntN(2) == 0 {
						s.keeps = append(s.keeps, k+1)
					}
				}
				if s.confined {
					s.vouched = r.IntN(len(s.keeps) + 1)
				}
				all = append(all, s)
			}
		}
	}
	return all
}

// For random sets of revocation records, Revocations.Judge agrees with the reference model on every link of chains with and
// without a standing token.
func TestRevocationsMatchReferenceModel(t *testing.T) {
	testenv.Long(t)
	nw := newNetwork(t, "home")
	var chains []modelChain
	for depth := 1; depth <= 5; depth++ {
		plain, _ := nw.chainOfDepth(t, depth)
		chains = append(chains, modelChain{chain: plain}, modelChain{chain: nw.pod(t, depth-1, Server), standing: depth})
	}
	members, evicted := 0, 0
	for seed := range uint64(4000) {
		r := rand.New(rand.NewPCG(seed, 0))
		m := chains[r.IntN(len(chains))]
		m.records = randomRecords(r, m.chain.Depth(), m.standing)
		n := m.checkAgainstModel(t)
		members += n
		evicted += m.chain.Depth() - n
	}
	if members < 1000 || evicted < 1000 {
		t.Errorf("got %d members and %d evicted nodes, want at least 1000 of each for a meaningful test", members, evicted)
	}
}

// In the chain a, b, c, d, node b is compromised. One record by an ancestor of b undoes whatever evictions b has signed.
func TestOneRevocationRecordUndoesRogueEvictions(t *testing.T) {
	testenv.Long(t)
	nw := newNetwork(t, "home")
	const a, b, c, d = 1, 2, 3, 4 // link numbers in the model, where 0 is the founder key
	chain, _ := nw.chainOfDepth(t, d)

	// c may collude with b. For each of the four links, each of the two signs nothing, an eviction, or an eviction that
	// exempts d.
	t.Run("any records by b and c", func(t *testing.T) {
		evictedBeforeRepair := 0
		for combination := range 6561 { // 3 to the 8th: each base-3 digit is the choice of one signer for one link
			var all []modelRecord
			for _, by := range []int{b, c} {
				for on := a; on <= d; on++ {
					if choice := combination % 3; choice > 0 {
						all = append(all, modelRecord{by: by, on: on, keeps: []int{d}[:choice-1]})
					}
					combination /= 3
				}
			}
			if _, err := (modelChain{chain: chain, records: all}).revocations().Judge(chain); err != nil {
				evictedBeforeRepair++
			}
			// The founder key or a evicts b and exempts one descendant, which must then be a member.
			for _, by := range []int{0, a} {
				for _, exempted := range []int{c, d} {
					repaired := modelChain{chain: chain, records: append(all[:len(all):len(all)], modelRecord{by: by, on: b, keeps: []int{exempted}})}
					if _, err := repaired.revocations().Judge(chain.Until(exempted - 1)); err != nil {
						t.Fatalf("records %+v: link %d: got error %v, want a member", repaired.records, exempted, err)
					}
				}
			}
		}
		if evictedBeforeRepair < 3000 {
			t.Errorf("d was evicted in %d cases before the repair, want at least 3000 for a meaningful test", evictedBeforeRepair)
		}
	})

	// Once b is evicted and its descendants are exempted, the result is as if b had signed nothing.
	t.Run("random records by all signers", func(t *testing.T) {
		for seed := range uint64(3000) {
			all := randomRecords(rand.New(rand.NewPCG(seed, 0)), d, 0)
			others := slices.DeleteFunc(slices.Clone(all), func(s modelRecord) bool { return s.by == b || s.on == b })
			repaired := slices.DeleteFunc(slices.Clone(all), func(s modelRecord) bool { return s.by == 0 && s.on == b })
			repaired = append(repaired, modelRecord{by: 0, on: b, keeps: []int{c}})
			without, with := modelChain{chain: chain, records: others}.revocations(), modelChain{chain: chain, records: repaired}.revocations()
			for _, n := range []int{c, d} {
				_, want := without.Judge(chain.Until(n - 1))
				_, got := with.Judge(chain.Until(n - 1))
				if (got == nil) != (want == nil) {
					t.Fatalf("records %+v: link %d: got error %v, but %v without b's records", all, n, got, want)
				}
			}
		}
	})
}
