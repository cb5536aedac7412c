package access

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

// A world is a network in which every revocation record reaches everyone at once.
type world struct {
	Facts
	t       *testing.T
	random  *rand.ChaCha8
	founder *pki.Identity
	genesis pki.Genesis
	members []*member
	tokens  []pki.Token // the standing ones

	newcomers map[string]pki.Chain // cache of newcomer, by token
}

type member struct {
	*pki.Identity
	name  string
	chain pki.Chain
}

// founderKey is the signer that stands for the founder key.
var founderKey *member

// Token numbers for admit.
const (
	token1 = 1
	token2 = 2
	token3 = 3
	token4 = 4
	token5 = 5
	token9 = 9
)

// newWorld returns a network whose only member is its root.
func newWorld(t *testing.T) (w *world, root *member) {
	t.Helper()
	w = &world{newcomers: map[string]pki.Chain{}, t: t, random: rand.NewChaCha8([32]byte{}), founder: testutil.Identity("founder")}
	w.Now, w.Founder = time.Unix(1_800_000_000, 0), w.founder.Key()
	w.genesis = testutil.Must(pki.Found(bytes.NewReader(make([]byte, 16)), w.founder, "test", w.Now))
	root = w.join("root", func(key pki.Key) (pki.Chain, error) { return pki.AdmitRoot(w.founder, w.genesis, key, w.Now) })
	return w, root
}

// join adds a running member, or gives the member with that name another chain.
func (w *world) join(name string, admit func(pki.Key) (pki.Chain, error)) *member {
	i := slices.IndexFunc(w.members, func(m *member) bool { return m.name == name })
	if i < 0 {
		i, w.members = len(w.members), append(w.members, &member{Identity: testutil.Identity(name), name: name})
	}
	m := w.members[i]
	w.stop(m, 0)
	w.Now = w.Now.Add(time.Second)
	m.chain = testutil.Must(admit(m.Key()))
	w.Admissions = append(w.Admissions, records.Admission{Chain: m.chain, Name: name, Seen: w.Now.UnixMilli(), Running: true})
	return m
}

// admit adds a member that may nominate, or gives the member with that name another chain. Members that one issuer
// admits with the same token number share a token.
func (w *world) admit(issuer *member, name string, token int) *member {
	n := pki.Nomination{Mode: pki.Server, MayNominate: true, TokenKey: testutil.Identity(fmt.Sprint("token", token)).Key()}
	return w.join(name, func(key pki.Key) (pki.Chain, error) { return issuer.chain.Admit(issuer.Identity, key, n, w.Now) })
}

// standing issues a standing token that is valid for 90 days.
func (w *world) standing(issuer *member) pki.Token {
	token, r, err := pki.NewStanding(w.random, issuer.Identity, issuer.chain, w.genesis.Network(), pki.Server, w.Now, 90*24*time.Hour, "", nil)
	testutil.NoError(w.t, err)
	w.store(issuer, r)
	w.tokens = append(w.tokens, token)
	return token
}

// pod adds a member that joins with a standing token.
func (w *world) pod(token pki.Token, name string) *member {
	return w.join(name, func(key pki.Key) (pki.Chain, error) { return token.Admit(w.genesis, key, w.Now) })
}

// stop marks a member as absent since some time ago.
func (w *world) stop(m *member, ago time.Duration) {
	for i, r := range w.Admissions {
		if r.Chain.Hash() == m.chain.Hash() {
			w.Admissions[i].Running, w.Admissions[i].Seen = false, w.Now.Add(-ago).UnixMilli()
		}
	}
}

// store adds a record of a member, or of the founder key if signer is nil.
func (w *world) store(signer *member, r pki.Revocation) {
	s := records.SignedRevocation{Revocation: testutil.Must(pki.ParseRevocation(r.Payload()))}
	s.Signer = w.Founder
	if signer != nil {
		s.Signer, s.Chain = signer.Key(), signer.chain
	}
	w.Existing = slices.Insert(slices.DeleteFunc(w.Existing, func(old records.SignedRevocation) bool { return sameAs(s.Revocation)(old.Revocation) }), 0, s)
}

// keyOf returns the key of a member, or the founder key if signer is nil.
func (w *world) keyOf(signer *member) pki.Key {
	if signer == nil {
		return w.Founder
	}
	return signer.Key()
}

// try plans a request and stores its records and grants. A nil signer stands for the founder key.
func (w *world) try(signer *member, req Request) (Plan, error) {
	w.Now = w.Now.Add(time.Second)
	plan, err := New(w.Facts).Plan(w.keyOf(signer), req)
	for _, r := range plan.Revocations {
		w.store(signer, r)
	}
	if w.Granted != nil {
		w.grant(signer, plan.Unsigned()...)
	}
	return plan, err
}

// do plans a request and stores its records and grants, like try, but fails the test on an error.
func (w *world) do(signer *member, req Request) Plan {
	w.t.Helper()
	plan, err := w.try(signer, req)
	testutil.NoError(w.t, err)
	return plan
}

// verify applies the records as a node does to a caller.
func (w *world) verify(c pki.Chain) (ends int64, ok bool) {
	var list []pki.Revocation
	for _, s := range w.Existing {
		list = append(list, s.Revocation)
	}
	ends, err := pki.NewRevocations(list).Judge(c)
	return ends, err == nil && pki.Over(ends, w.Now) == nil
}

// newcomer returns the chain of a node that joins with a standing token and that nobody knows.
func (w *world) newcomer(token pki.Token) pki.Chain {
	chain, ok := w.newcomers[token.Reveal()]
	if !ok {
		chain = testutil.Must(token.Admit(w.genesis, testutil.Identity("newcomer").Key(), time.Unix(token.NotAfter-1, 0)))
		w.newcomers[token.Reveal()] = chain
	}
	return chain
}

// wantAccess checks that exactly the named members have access.
func (w *world) wantAccess(want ...string) {
	w.t.Helper()
	var got []string
	for _, m := range w.members {
		if _, ok := w.verify(m.chain); ok {
			got = append(got, m.name)
		}
	}
	if !slices.Equal(got, want) {
		w.t.Errorf("%v have access, want %v", got, want)
	}
}

// revoke returns a request that revokes a token and keeps the members that used it.
func revoke(token pki.Token) Request { return Request{Token: token.ID().String(), KeepOthers: true} }

// evict returns a request that evicts m and its descendants.
func evict(m *member) Request { return Request{Peer: m.ID()} }

// evictKeepingOthers returns a request that retires m: it evicts m, but keeps its descendants.
func evictKeepingOthers(m *member) Request { return Request{Peer: m.ID(), KeepOthers: true} }

// vouchFor returns a request that reinstates m.
func vouchFor(m *member) Request { return Request{Peer: m.ID(), Vouch: true} }
