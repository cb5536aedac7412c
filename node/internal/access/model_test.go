package access

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

var seeds = flag.Uint64("seeds", 60, "number of random networks in TestPlansDoWhatTheyReport")

// Whatever was evicted, kept and reinstated before, a plan lists exactly the members whose access it
// changes, and only a reinstatement gives access. TestAccessModel in node/integration adds real nodes.
func TestPlansDoWhatTheyReport(t *testing.T) {
	testenv.Long(t)
	count := *seeds
	if testenv.Race {
		count = 10
	}
	for seed := range count {
		w, _ := newWorld(t)
		r := rand.New(rand.NewPCG(seed, 33))
		var trace []string
		for step := range 60 {
			// The first steps only grow the network. After that, two steps in three are evictions or vouches.
			if step < 12 || r.IntN(3) == 0 {
				trace = append(trace, w.grow(r, fmt.Sprint("n", step)))
				continue
			}
			signer, req, text := w.randomRequest(r)
			trace = append(trace, text)
			if problem := w.checkRequest(signer, req); problem != "" {
				t.Fatalf("seed %d: %s after:\n%s", seed, problem, strings.Join(trace, "\n"))
			}
		}
	}
}

func pick[T any](r *rand.Rand, list []T) T { return list[r.IntN(len(list))] }

// grow adds a member below a random issuer, sometimes with a new standing token, and describes the step for the trace.
// Sometimes an existing pod switches to another token instead.
func (w *world) grow(r *rand.Rand, name string) string {
	issuer := pick(r, w.members)
	if _, pod := issuer.chain.StandingToken(); pod {
		token := pick(r, w.tokens)
		if r.IntN(4) == 0 {
			name = issuer.name
		}
		w.pod(token, name)
		return fmt.Sprintf("%s joins with %s", name, token.ID())
	}
	if issuer.chain.Depth() > pki.MaxDepth-3 {
		issuer = w.members[0]
	}
	if r.IntN(4) == 0 {
		token := w.standing(issuer)
		w.pod(token, name)
		return fmt.Sprintf("%s issues %s for %s", issuer.name, token.ID(), name)
	}
	m := w.admit(issuer, name, r.IntN(2))
	token, _ := m.chain.Token(m.chain.Depth() - 1)
	return fmt.Sprintf("%s admits %s with %s", issuer.name, name, token)
}

// randomRequest returns a random eviction or vouch, and its description for the trace. The signer is usually an
// ancestor of the target or the founder key.
func (w *world) randomRequest(r *rand.Rand) (signer *member, req Request, text string) {
	target := pick(r, w.members)
	signers := slices.DeleteFunc(slices.Clone(w.members), func(m *member) bool {
		_, ancestor := target.chain.Place(m.ID())
		_, ok := w.verify(m.chain)
		// Drop the members that cannot sign, and seven in eight of those that are not ancestors.
		return !ok || !m.chain.MayNominate() || !ancestor && r.IntN(8) > 0
	})
	signer, text = pick(r, append(signers, nil)), "the founder key"
	if signer != nil {
		text = signer.name
	}
	req = Request{Peer: target.ID(), KeepOthers: r.IntN(3) > 0}
	req.Reinstate = req.KeepOthers && r.IntN(8) == 0
	switch token, _ := target.chain.Token(target.chain.Depth() - 1); {
	case r.IntN(3) == 0:
		return signer, vouchFor(target), text + " vouches for " + target.name
	case r.IntN(3) == 0 && !token.IsZero():
		req.Peer, req.Token = pki.ID{}, token.String()
		return signer, req, fmt.Sprintf("%s evicts token %s, keep %t, reinstate %t", text, token, req.KeepOthers, req.Reinstate)
	}
	return signer, req, fmt.Sprintf("%s evicts %s, keep %t, reinstate %t", text, target.name, req.KeepOthers, req.Reinstate)
}

// A verdict says whether a chain has access, and when that access ends.
type verdict struct {
	ends int64
	ok   bool
}

// verdicts verifies the chain of every member, followed by the chains in newcomers.
func (w *world) verdicts(newcomers []pki.Chain) (list []verdict) {
	for _, m := range w.members {
		ends, ok := w.verify(m.chain)
		list = append(list, verdict{ends, ok})
	}
	for _, c := range newcomers {
		ends, ok := w.verify(c)
		list = append(list, verdict{ends, ok})
	}
	return list
}

// checkRequest carries out a request, and describes the first way in which its effect differs from its plan.
func (w *world) checkRequest(signer *member, req Request) (problem string) {
	var newcomers []pki.Chain
	for _, token := range w.tokens {
		newcomers = append(newcomers, w.newcomer(token))
	}
	before := w.verdicts(newcomers)
	plan, err := w.try(signer, req)
	// The only acceptable error is that a member lacks authority.
	if err != nil && (!errors.Is(err, ErrNotAbove) || signer == nil || strings.Contains(err.Error(), "would reinstate")) {
		return fmt.Sprint("unexpected error: ", err)
	}
	for i, is := range w.verdicts(newcomers) {
		was := before[i]
		gainedWithoutRequest := !was.ok && !req.Vouch && !req.Reinstate
		expiryChanged := was.ok && was.ends != is.ends
		if is.ok && (gainedWithoutRequest || expiryChanged) {
			return fmt.Sprintf("chain %d went from %v to %v", i, was, is)
		}
		if i < len(w.members) {
			if problem := checkMember(w.members[i], was.ok, is.ok, req, plan, err == nil); problem != "" {
				return w.members[i].name + " " + problem
			}
		}
	}
	return w.checkAudit()
}

// checkMember compares a member's access before and after a request with what the plan lists for it.
func checkMember(m *member, hadAccess, hasAccessNow bool, req Request, plan Plan, succeeded bool) (problem string) {
	var action Action
	if i := slices.IndexFunc(plan.Members, func(listed Member) bool { return listed.ID == m.ID() }); i >= 0 {
		action = plan.Members[i].Action
	}
	isTarget := m.ID() == req.Peer
	_, below := m.chain.Place(req.Peer)
	switch {
	case (action == Evict) != (hadAccess && !hasAccessNow),
		(action == Reinstate) != (!hadAccess && hasAccessNow),
		action == Keep && !hasAccessNow:
		return fmt.Sprintf("is listed as %q, but its access went from %t to %t", action, hadAccess, hasAccessNow)
	case succeeded && isTarget && hasAccessNow != req.Vouch:
		return "is the target, but the request had no effect"
	case req.KeepOthers && !req.Reinstate && !isTarget && hadAccess && !hasAccessNow:
		return "was not kept"
	case !req.Peer.IsZero() && !below && hadAccess != hasAccessNow:
		return "is no descendant of the target, but was affected"
	}
	return ""
}

// checkAudit checks that nobody who is listed as evicted has access.
func (w *world) checkAudit() (problem string) {
	admits := map[pki.TokenID]bool{}
	for _, token := range w.tokens {
		if _, ok := w.verify(w.newcomer(token)); ok {
			admits[token.ID()] = true
		}
	}
	current := w.verdicts(nil)
	for _, v := range New(w.Facts).Audit().Verdicts {
		if v.Status != Enforced && v.Status != Unverified {
			continue
		}
		for i, m := range w.members {
			if current[i].ok && (m.ID() == v.Node || slices.Contains(v.Members, m.name)) {
				return m.name + " is listed as evicted, but has access"
			}
		}
		if name := w.escapesToken(v.Revocation); name != "" {
			return fmt.Sprintf("token %s is listed as evicted with %s, which has access", v.Token, name)
		}
		if admits[v.Token] {
			return fmt.Sprintf("token %s is listed as evicted, but admits nodes", v.Token)
		}
	}
	return ""
}

// escapesToken names a member that has access although r evicts it with its token, or returns "".
func (w *world) escapesToken(r pki.Revocation) string {
	alone := pki.NewRevocations([]pki.Revocation{r})
	for _, m := range w.members {
		if _, err := alone.Judge(m.chain); err == nil || r.Token.IsZero() {
			continue
		}
		if _, ok := w.verify(m.chain); ok {
			return m.name
		}
	}
	return ""
}
