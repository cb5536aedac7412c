package upstream

import (
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// fixed is a snapshot in which each member is both in the order and a last resort.
type fixed []gossip.Place

func (fixed) Absent() []gossip.Place                   { return nil }
func (s fixed) Order() []gossip.Place                  { return s }
func (s fixed) Serving(selector string) []gossip.Place { return Serving(s, selector) }

func (s fixed) LastResorts() []LastResort {
	return lists.Map(s, func(p gossip.Place) LastResort { return LastResort{Place: p} })
}

func withoutRoles(id pki.ID) allow.Member { return allow.Member{ID: id} }

// disqualified returns a filter, and a member that fails it in exactly the given ways. It reports false if none can.
func disqualified(by Reasons) (f Filter, p gossip.Place, m allow.Member, ok bool) {
	id := pki.ID{1}
	rule := config.Rule{Service: HealthService + "?env=prod", Allow: config.Allow(id.String(), "role:db")}
	f = ForRule(rule, []config.Rule{rule, {Service: "db", Allow: config.Allow("*")}})
	p = gossip.Place{ID: id, Tags: map[string]string{"env": "prod"}}
	p.Offers = []view.Offer{{Name: HealthService}, {Name: "db", Flags: view.OfferUnhealthy}}

	for reason, cause := range map[Reasons]func(){
		NoOffer:                    func() { p.Offers[0].Name = "other" },
		WrongTags:                  func() { p.Tags["env"] = "staging" },
		OtherPeer:                  func() { f.Peer = pki.ID{9} },
		Unrelated:                  func() { f.Siblings[0].Allow = allow.List{} },
		Unsynchronized | NotListed: func() { p.ID = pki.ID{2} },
		Unsynchronized:             func() { m.Unsynchronized = true },
		WrongProtocol:              func() { p.Offers[0].Flags |= view.OfferTCP },
		EvictedID:                  func() { m.EvictedAt = 1 },
		Unhealthy:                  func() { p.Offers[0].Flags |= view.OfferUnhealthy },
	} {
		if by.Has(reason) {
			cause()
		}
	}
	m.ID = p.ID

	denials := by & NotAllowed
	describesMissingOffer := by.Has(NoOffer) && by.Has(WrongProtocol|Unhealthy)
	return f, p, m, denials == denials.First() && !describesMissingOffer
}

// In every combination, each reason is found, and each list has a member only for the right reasons.
func TestEveryCombinationOfReasons(t *testing.T) {
	for want := range 2 * Unhealthy {
		f, p, m, ok := disqualified(want)
		if !ok {
			continue
		}
		if got := f.Check(p, m); got != want {
			t.Errorf("got the reasons %09b, want %09b", got, want)
		}

		c := Choice{Filter: f, From: fixed{p}, Identify: func(pki.ID) allow.Member { return m }}
		asSelf := c
		asSelf.From = WithSelf(fixed{}, p)
		_, excluded := c.Excluded()
		for name, is := range map[string]struct{ got, want bool }{
			"usable":                    {len(c.Usable()) > 0, want == 0},
			"usable as the node itself": {len(asSelf.Usable()) > 0, want == 0},
			"a last resort":             {len(c.LastResorts()) > 0, want == 0},
			"on standby":                {len(c.Standby()) > 0, want == Unhealthy},
			"excluded":                  {excluded, slices.Contains([]Reasons{Unsynchronized, NotListed, EvictedID}, want)},
			"missed by its tags":        {c.MissesByTags(fixed{p}), want.Has(WrongTags) && !want.Has(NoOffer)},
		} {
			if is.got != is.want {
				t.Errorf("a member with the reasons %09b is %s: got %t, want %t", want, name, is.got, is.want)
			}
		}
	}
}

func TestWhichMembersAFilterAccepts(t *testing.T) {
	offering := func(id byte, name string, flags view.OfferFlags) gossip.Place {
		return gossip.Place{ID: pki.ID{id}, Name: name, Offers: []view.Offer{{Name: "db", Flags: flags}}}
	}
	members := fixed{
		offering(1, "grpc", 0), offering(2, "tcp", view.OfferTCP), offering(3, "app", view.OfferTCP|view.OfferApplication),
		offering(4, "down", view.OfferTCP|view.OfferUnhealthy), {ID: pki.ID{5}, Name: "bare"},
	}
	rule := func(service, protocol string) Filter {
		return ForRule(config.Rule{Service: service, Protocol: protocol, Allow: config.Allow("*")}, nil)
	}
	for _, c := range []struct {
		name   string
		filter Filter
		want   string
	}{
		{"zero value", Filter{}, ""},
		{"invalid tags", ForService("db?a=1&a=2", config.Allow("*")), ""},
		{"no name", ForService("", config.Allow("*")), ""},
		{"empty list", ForService("db", config.Allow()), ""},
		{"program", ForService("db", config.Allow("*")), "grpc tcp app"},
		{"default protocol", rule("db", ""), "grpc"},
		{"TCP", rule("db", config.ProtocolTCP), "tcp"},
		{"application", rule("db", config.ProtocolGRPCApp), "app"},
		{"proxy", rule("db", config.ProtocolHTTPProxy), "tcp"},
		{"proxy for every service", rule("*", config.ProtocolHTTPProxy), "tcp"},
		{"proxy with tags", rule("*?env=prod", config.ProtocolHTTPProxy), ""},
	} {
		usable := Choice{Filter: c.filter, From: members, Identify: withoutRoles}.Usable()
		if got := strings.Join(lists.Map(usable, func(p gossip.Place) string { return p.Name }), " "); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

// A member on standby may get a call, so its offer counts. That of a member outside the selector does not.
func TestOnlyPossibleProvidersPreventCompression(t *testing.T) {
	in := func(env string, flags view.OfferFlags) gossip.Place {
		return gossip.Place{Tags: map[string]string{"env": env}, Offers: []view.Offer{{Name: "db", Flags: flags}}}
	}
	for env, want := range map[string]bool{"prod": false, "staging": true} {
		members := fixed{in("prod", view.OfferGzip), in(env, view.OfferUnhealthy)}
		c := Choice{Filter: ForService("db?env=prod", config.Allow("*")), From: members, Identify: withoutRoles}
		if got := c.AllHave(view.OfferGzip); got != want {
			t.Errorf("with an unhealthy member in %s that lacks gzip: got %t, want %t", env, got, want)
		}
	}
}

// Reflection goes only to a member that has every service of the port, because no other can describe them all.
func TestReflectionNeedsEveryServiceOfThePort(t *testing.T) {
	const reflection = "grpc.reflection.v1.ServerReflection"
	everyone := config.Allow("*")
	rules := []config.Rule{{Service: reflection, Allow: everyone}, {Service: "cart", Allow: everyone}, {Service: "bank", Allow: everyone}}
	offering := func(name string, services ...string) gossip.Place {
		return gossip.Place{Name: name, Offers: lists.Map(services, func(s string) view.Offer { return view.Offer{Name: s} })}
	}
	cart, bank := offering("cart", reflection, "cart"), offering("bank", reflection, "bank")

	for name, c := range map[string]struct {
		members fixed
		usable  string
		split   bool
	}{
		"two servers":             {fixed{cart, bank}, "", true},
		"one has both":            {fixed{cart, offering("both", reflection, "cart", "bank"), bank}, "both", false},
		"both without reflection": {fixed{offering("both", "cart", "bank")}, "", false},
		"one is not deployed":     {fixed{cart, offering("other", reflection)}, "cart", false},
		"an unrelated server":     {fixed{offering("other", reflection)}, "", false},
	} {
		choice := Choose(ForRule(rules[0], rules), c.members, withoutRoles)
		usable := strings.Join(lists.Map(choice.Usable(), func(p gossip.Place) string { return p.Name }), " ")
		if split := choice.SplitPort(); usable != c.usable || split != c.split {
			t.Errorf("%s: got the providers %q and split %t, want %q and %t", name, usable, split, c.usable, c.split)
		}
	}
}
