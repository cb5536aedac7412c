package tui

import (
	"io"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/charmbracelet/x/ansi"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// hostile generates snapshots that no correct node sends. The dashboard must tolerate them too.
type hostile struct{ *rand.Rand }

func (h hostile) text() string {
	texts := []string{"", "a", "node-7", "ams-1", strings.Repeat("long-", 30), "日本語のノード", "a\nb", "\x1b[31mred\x1b[0m", "e\u0301\u200d\u202e", "👩‍👩‍👧", "\xff\xfe", "🇩🇪", "\t"}
	return strings.ToValidUTF8(texts[h.IntN(len(texts))], "\uFFFD")
}

func (h hostile) number() float64 {
	numbers := []float64{0, 0.3, 12, 287, 1e4, -1, 1e300, math.NaN(), math.Inf(1), math.Inf(-1), 1e-9, h.Float64() * 1000}
	return numbers[h.IntN(len(numbers))]
}

func (h hostile) integer() int64 {
	numbers := []int64{0, 1, 500, 3200, 143_000, -5, math.MaxInt64, math.MinInt64, 1_795_000_000, worldEnd.UnixMilli(), h.Int64N(100_000)}
	return numbers[h.IntN(len(numbers))]
}

func (h hostile) optionalNumber() *float64 {
	if h.IntN(3) == 0 {
		return nil
	}
	v := h.number()
	return &v
}

func (h hostile) dataSync() string {
	values := []string{syncSame, syncDifferent, syncOff, syncUnknown, "", "odd"}
	return values[h.IntN(len(values))]
}

func (h hostile) certificate() *adminpb.Leaf {
	if h.IntN(4) == 0 {
		return nil
	}
	return &adminpb.Leaf{Epoch: uint64(h.integer()), NotBefore: h.integer(), NotAfter: h.integer()}
}

func (h hostile) peer() *adminpb.Peer {
	states := []string{"alive", "late", "dead", "left", "evicted", "", "odd"}
	p := &adminpb.Peer{
		Id: h.text(), Name: h.text(), Mode: []string{"server", "client", ""}[h.IntN(3)], State: states[h.IntN(len(states))], Reason: h.text(),
		Unreachable: h.IntN(4) == 0, AgeMs: h.integer(), LimitMs: h.integer(), Leaf: h.certificate(), LatencyMs: h.optionalNumber(), MedianMs: h.optionalNumber(), P99Ms: h.optionalNumber(),
		Distance: h.optionalNumber(), OwnMs: h.integer(), Group: []string{"", "A", "B", "ZZ", "日"}[h.IntN(5)], Position: uint32(h.IntN(5)),
		Witnesses: uint32(h.IntN(4)), FirstSeenMs: h.integer(), LastExchangeMs: h.integer(), DataSync: h.dataSync(),
	}
	for range h.IntN(4) {
		p.Addresses, p.Services, p.Roles = append(p.Addresses, h.text()), append(p.Services, h.text()), append(p.Roles, h.text())
		p.Chain = append(p.Chain, &adminpb.ChainLink{Subject: h.text(), Nominator: h.text(), IssuedAt: h.integer(), TokenId: h.text()})
		p.Offers, p.Tags, p.DirectLimitMs = append(p.Offers, h.offer()), map[string]string{h.text(): h.text()}, h.integer()
		p.Relays = append(p.Relays, &adminpb.Relay{Name: h.text(), Throttled: h.IntN(2) == 0})
	}
	return p
}

func (h hostile) offer() *adminpb.Offer {
	return &adminpb.Offer{Service: h.text(), Protocol: h.text(), Health: []string{"healthy", "unhealthy", h.text()}[h.IntN(3)]}
}

func (h hostile) methods() (methods []*adminpb.MethodCalls) {
	for range h.IntN(6) {
		methods = append(methods, &adminpb.MethodCalls{Method: h.text(), Code: h.text(), Calls: uint64(h.integer())})
	}
	return methods
}

func (h hostile) tokens() tokensMsg {
	list := &adminpb.TokensResponse{}
	for range h.IntN(30) {
		list.Nominations = append(list.Nominations, &adminpb.Nomination{
			TokenId: h.text(), Label: h.text(), Mode: h.text(), NominatorName: h.text(), For: h.text(), Standing: h.IntN(2) == 0,
			Uses: uint32(h.IntN(3)), Used: uint32(h.IntN(3)), NotAfter: h.integer(), Ends: h.integer(), Users: []*adminpb.TokenUse{{Name: h.text()}},
			Roles: []string{h.text()},
		})
	}
	return tokensMsg{list: list}
}

func (h hostile) snapshot(at int64) *adminpb.Snapshot {
	s := &adminpb.Snapshot{TimeMs: at, Self: &adminpb.Self{
		Id: h.text(), Name: h.text(), Network: h.text(), NetworkName: h.text(), UptimeMs: h.integer(), GossipAddress: h.text(), LimitMs: h.integer(),
		LimitN: uint32(h.IntN(20)), MeanMs: h.number(), SdMs: h.number(), Isolated: h.IntN(9) == 0, Leaf: h.certificate(),
		Signature: &adminpb.Signature{Count: uint64(h.integer()), MeanDistance: h.optionalNumber()},
		Roles:     []string{h.text()}, MayGrant: []string{h.text()}, RolesState: h.text(),
		DataSync: h.dataSync(), DataHash: h.text(), DataOverCapacity: h.IntN(9) == 0,
		Routes:       []*adminpb.ProxyRule{{Service: h.text(), Error: h.text(), Denied: []string{h.text()}, Drain: h.IntN(2) == 0}},
		ServiceStats: []*adminpb.ServiceStats{{Service: h.text(), Side: h.text(), Methods: h.methods()}},
		Forwards: []*adminpb.ProxyRule{{
			Service: h.text(), Allow: []string{"role:" + h.text()}, InUse: []string{h.text()},
			Checks: []*adminpb.PathCheck{{Cause: h.text(), ProviderId: h.text(), Message: h.text()}},
		}},
	}}
	if h.IntN(9) == 0 {
		s.Self = nil
	}
	for range h.IntN(40) {
		s.Peers = append(s.Peers, h.peer())
	}
	if s.Self != nil {
		for _, p := range s.Peers {
			s.Self.Balancers = append(s.Self.Balancers, &adminpb.Balancer{
				Service: h.text(), Pick: h.text(), Overflow: h.number(), OverflowCause: h.text(), Others: uint32(h.IntN(2)),
				Providers: []*adminpb.Balancer_Provider{{
					Id: p.Id, Condition: h.text(), Share: h.number(), ResponseMs: h.number(), FailureRate: h.number(),
					ErrorRate: h.number(), Errors: h.methods(), MostlyErrors: h.IntN(2) == 0,
				}},
			})
		}
		for range h.IntN(12) {
			g := &adminpb.Group{Letter: h.text(), LabelMs: h.number()}
			for range h.IntN(15) {
				g.Members = append(g.Members, &adminpb.Member{Id: h.text(), Name: h.text(), LatencyMs: h.number()})
			}
			s.Self.Groups = append(s.Self.Groups, g)
			s.Self.Order = append(s.Self.Order, &adminpb.Place{Position: uint32(h.IntN(99)), Id: h.text(), Group: h.text(), GroupLabelMs: h.number()})
		}
	}
	if h.IntN(3) == 0 {
		s.History = &adminpb.History{StepMs: h.integer()}
		for range h.IntN(80) {
			s.History.MeanDistance = append(s.History.MeanDistance, float32(h.number()))
		}
		for _, p := range s.Peers {
			s.History.Peers = append(s.History.Peers, &adminpb.Series{Id: p.Id, LatencyMs: s.History.MeanDistance, AgeMs: s.History.MeanDistance})
		}
	}
	return s
}

func (h hostile) event() *adminpb.Event {
	return &adminpb.Event{
		Seq: uint64(h.integer()), TimeMs: h.integer(), Kind: h.text(), Severity: []string{"info", "warning", "error", ""}[h.IntN(4)],
		Peer: h.text(), Name: h.text(), Detail: h.text(),
	}
}

var allKeys = strings.Fields("up down k j pgup pgdown g G enter l esc h [ ] 1 2 3 space r / s S c z + - v t ? m a x y backspace p R N " +
	"4 5 w e V F D T o")

// FuzzScreen feeds the dashboard random snapshots, keys and sizes. The output must fit the screen, no control sequence from the
// input may reach the terminal, and nothing may panic.
func FuzzScreen(f *testing.F) {
	for seed := range uint64(12) {
		f.Add(seed, uint16(40+13*seed), uint16(10+4*seed))
	}
	f.Fuzz(func(t *testing.T, seed uint64, w, h uint16) {
		gen := hostile{rand.New(rand.NewPCG(seed, 1))}
		opt := Options{Interval: time.Second, AllowActions: gen.IntN(2) == 0, Out: io.Discard, Console: &fakeConsole{preview: gen.text()}}
		m := newModel(opt, &renderer{ascii: gen.IntN(4) == 0})
		now := worldEnd
		m.clockOf = func() time.Time { return now }
		m.now = now
		m.mouse = true
		if gen.IntN(2) == 0 {
			m.renderer = colored(t)
		}
		m.w, m.h = int(w%240), int(h%80)
		// Each step delivers a snapshot, events and tokens, a lost connection, a new size or a key.
		for range 30 {
			switch gen.IntN(6) {
			case 0:
				now = now.Add(time.Duration(gen.IntN(8000)) * time.Millisecond)
				m.Update(snapshotMsg{gen.snapshot(now.UnixMilli())})
			case 1:
				m.Update(eventsMsg{[]*adminpb.Event{gen.event(), gen.event()}})
				m.Update(gen.tokens())
			case 2:
				m.Update(lostMsg{why: gen.text(), attempt: gen.IntN(9), next: now.Add(time.Duration(gen.IntN(9)) * time.Second)})
			case 3:
				m.w, m.h = 40+gen.IntN(161), 10+gen.IntN(51)
			default:
				typeAndFinish(m, allKeys[gen.IntN(len(allKeys))])
			}
			checkScreen(t, m)
		}
	})
}

// checkScreen checks that the output fits the screen and contains no control characters from the input.
func checkScreen(t *testing.T, m *model) {
	t.Helper()
	screen := m.View()
	lines := strings.Split(screen, "\n")
	if len(lines) > max(m.h, 1) {
		t.Fatalf("got %d lines, want at most %d", len(lines), m.h)
	}
	for i, l := range lines {
		if n := ansi.StringWidth(l); n > m.w {
			t.Fatalf("line %d is %d columns wide, want at most %d: %q", i, n, m.w, l)
		}
	}
	if strings.ContainsAny(ansi.Strip(screen), "\x1b\t\r\x7f\u202e\u200d") || strings.Contains(screen, "\x1b[31mred") {
		t.Fatalf("a control character from the input reached the terminal: %q", screen)
	}
}
