package upstream

import (
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/proto/reason"
)

func oneOf[T any](random *rand.Rand, values ...T) T { return values[random.IntN(len(values))] }

// randomUpstream returns the upstream of db, or of the health service on its port, among three random members.
func randomUpstream(t *testing.T, random *rand.Rand) *Upstream {
	n := &fakeNode{members: map[pki.ID]allow.Member{}}
	starting := random.IntN(8) == 0
	for i := range byte(4) {
		p := member(i+1, oneOf(random, "prod", "staging"), oneOf(random, 0, view.OfferTCP)|oneOf(random, 0, view.OfferUnhealthy))
		p.Offers[0].Name = oneOf(random, "db", "db", "other")
		p.Offers = append(p.Offers, view.Offer{Name: HealthService, Flags: oneOf(random, 0, view.OfferUnhealthy)})
		n.order = append(n.order, p)
		n.members[p.ID] = allow.Member{EvictedAt: oneOf[int64](random, 0, 0, 1), Unsynchronized: starting}
	}
	n.own, n.order = &n.order[0], n.order[1:]

	db := config.Rule{
		Service: oneOf(random, "db", "db?env=prod"), Address: "127.0.0.1:0", Local: oneOf(random, false, true),
		Allow: oneOf(random, config.Allow("*"), config.Allow(pki.ID{2}.String(), pki.ID{3}.String(), "role:db")),
	}
	return n.upstream(t, oneOf(random, db, config.Rule{Service: HealthService, Address: db.Address, Allow: config.Allow("*")}), db)
}

// The error of a call blames what g2g why puts first, and neither blames a member that the forward is not meant for.
func TestErrorAgreesWithTheCheck(t *testing.T) {
	for seed := range uint64(2000) {
		u := randomUpstream(t, rand.New(rand.NewPCG(seed, 0)))
		usable, checks := u.survey(nil)
		if want := u.Providers().Usable(); names(usable) != names(want) {
			t.Fatalf("seed %d: the survey found %q usable, want %q", seed, names(usable), names(want))
		}
		if len(usable) > 0 {
			continue
		}

		want := ""
		first := u.remember(checks)[0]
		switch {
		case first.Cause == health.CauseBackend:
			want = " (the backend behind " + first.Name + " is unhealthy)"
		case first.Cause == health.CauseProtocol && first.OfferedProtocol == config.ProtocolTCP:
			want = " (" + first.Name + " routes it with another protocol)"
		case first.Reason == reason.MissingTags:
			want = " (members provide it, but none has the tags env=prod)"
		case strings.Contains(first.Message, "only this node"):
			want = " (only this node provides it, and the forward lacks --local)"
		}
		if got := u.hint(); got != want {
			t.Fatalf("seed %d: got the hint %q, want %q for the checks %v", seed, got, want, checks)
		}

		if first.Reason == reason.MissingTags && u.filter.Selects(u.config.Network.Snapshot(true).Order()[0]) {
			t.Fatalf("seed %d: got %v, although the node itself has the tags", seed, first)
		}
		blamed := lists.Find(u.Providers().From.Order(), func(p gossip.Place) bool { return p.Name == first.Name })
		if u.tags() != "" && blamed.Tags["env"] == "staging" {
			t.Fatalf("seed %d: got %v, which blames a staging member", seed, first)
		}
	}
}

// A new reason needs its own words.
func TestEveryReasonIsExplained(t *testing.T) {
	u := new(fakeNode).upstream(t, config.Rule{Service: "db", Allow: config.Allow("*")})
	general := u.explain(gossip.Place{}, pki.Chain{}, 0).Message
	for r := NoOffer; r <= Unhealthy; r <<= 1 {
		if got := u.explain(gossip.Place{}, pki.Chain{}, r).Message; got == general && !r.Has(NotMeant) {
			t.Errorf("reason %b: got %q, want a specific message", r, got)
		}
	}
}

func TestStalledProviderIsNotCalledDown(t *testing.T) {
	got := explainAbsence(member(1, "prod", 0), &view.Entry{State: view.Dead, Reason: "stalled"})
	if want := "the node responds, but is stalled"; got.Message != want {
		t.Errorf("got the message %q, want %q", got.Message, want)
	}
}
