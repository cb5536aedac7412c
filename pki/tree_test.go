package pki

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A signedLink is an admission and the key that actually signed it.
type signedLink struct {
	Admission
	signer Key
}

// forest returns random well-formed admissions. Some are forged, belong to another network, or have an unauthorized
// nominator or a wrong depth. The first 8 name the founder key as their nominator.
func forest(t *testing.T, r *rand.Rand, home, away testNetwork) []signedLink {
	identities := make([]*Identity, 12)
	for i := range identities {
		identities[i] = namedIdentity(t, fmt.Sprint("person ", i))
	}
	pick := func() *Identity { return identities[r.IntN(len(identities))] }
	var all []signedLink
	addLink := func(nominator *Identity, depth uint8) {
		nw, signer := home, nominator
		// One link in 12 belongs to the other network, and one in 12 is signed by a random key.
		if r.IntN(12) == 0 {
			nw = away
		}
		if r.IntN(12) == 0 {
			signer = pick()
		}
		// One link in 6 admits a client, and one in 6 forbids nominating.
		a := Admission{
			Network: nw.genesis.Network(), Subject: pick().Key(), Nominator: nominator.Key(), Mode: Mode(1 + r.IntN(6)/5), MayNominate: r.IntN(6) > 0, Depth: depth,
		}
		all = append(all, signedLink{signAdmission(t, signer, a), signer.Key()})
	}
	for range 8 {
		addLink(home.founder, 1)
	}
	for range 300 {
		addLink(pick(), uint8(2+r.IntN(4)))
	}
	return all
}

// isValidPath is the reference implementation of the invariants of Chain.
func isValidPath(path []signedLink, home testNetwork) bool {
	if len(path) == 0 || len(path) > MaxDepth {
		return false
	}
	nominator := home.founder.Key()
	var seen []Key
	for i, a := range path {
		valid := a.Network == home.genesis.Network() && a.signer == a.Nominator && a.Nominator == nominator &&
			int(a.Depth) == i+1 && !slices.Contains(seen, a.Subject)
		if i > 0 {
			valid = valid && path[i-1].Mode == Server && path[i-1].MayNominate
		}
		if !valid {
			return false
		}
		nominator = a.Subject
		seen = append(seen, a.Subject)
	}
	return true
}

// walk follows matching links from a random first link. The resulting path is often valid, or nearly so.
func walk(r *rand.Rand, all []signedLink) []signedLink {
	path := []signedLink{all[r.IntN(8)]} // forest puts the founder key's 8 links first
	for range r.IntN(5) {
		last := path[len(path)-1]
		var candidates []signedLink
		for _, a := range all {
			if a.Nominator == last.Subject && int(a.Depth) == len(path)+1 {
				candidates = append(candidates, a)
			}
		}
		if len(candidates) == 0 {
			break
		}
		path = append(path, candidates[r.IntN(len(candidates))])
	}
	return path
}

// disturb modifies a path as an attacker could who has all links of the network but no private key. One time in five, it
// returns the path unchanged.
func disturb(r *rand.Rand, path, all []signedLink) []signedLink {
	i := r.IntN(len(path))
	switch r.IntN(5) {
	case 0: // remove a link
		return slices.Delete(slices.Clone(path), i, i+1)
	case 1: // insert a link
		return slices.Insert(slices.Clone(path), i, all[r.IntN(len(all))])
	case 2: // replace a link
		path = slices.Clone(path)
		path[i] = all[r.IntN(len(all))]
	case 3: // swap two links
		path = slices.Clone(path)
		j := r.IntN(len(path))
		path[i], path[j] = path[j], path[i]
	}
	return path
}

// VerifyChain accepts exactly those random sequences of links that the reference implementation, isValidPath, accepts.
func TestVerifyChainMatchesReferenceModel(t *testing.T) {
	testenv.Long(t)
	home, away := newNetwork(t, "home"), newNetwork(t, "away")
	accepted, refused := 0, 0
	for seed := range uint64(10) {
		r := rand.New(rand.NewPCG(seed, 0))
		all := forest(t, r, home, away)
		for range 300 {
			path := disturb(r, walk(r, all), all)
			links := make([]Admission, len(path))
			for i, a := range path {
				links[i] = a.Admission
			}
			b := encodeChain(links...)
			got, err := VerifyChain(b, home.genesis)
			if want := isValidPath(path, home); (err == nil) != want {
				t.Fatalf("seed %d: links %v: the model has valid = %t, but VerifyChain returned %v", seed, links, want, err)
			}
			if err != nil {
				refused++
				continue
			}
			accepted++
			if string(got.Bytes()) != string(b) || got.Subject() != links[len(links)-1].Subject {
				t.Fatalf("seed %d: %v verified as %v", seed, links, got.Links())
			}
		}
	}
	if accepted < 300 || refused < 300 {
		t.Errorf("%d chains accepted and %d refused, want at least 300 of each for a meaningful test", accepted, refused)
	}
}
