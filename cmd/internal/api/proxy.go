package api

import (
	"cmp"
	"slices"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// RouteView is one row of g2g route list.
type RouteView struct {
	Service       string   `json:"service"`
	Protocol      string   `json:"protocol"`
	Backend       string   `json:"backend"`
	Allow         []string `json:"allow"` // ["*"] for every member
	ProxyProtocol bool     `json:"proxy_protocol"`
	Health        string   `json:"health"`
	Error         string   `json:"error"` // of the last health check
	Running       uint32   `json:"running"`
}

// ForwardView is one row of g2g forward list.
type ForwardView struct {
	Service   string   `json:"service"`
	Protocol  string   `json:"protocol"`
	Listen    string   `json:"listen"` // as bound
	Allow     []string `json:"allow"`
	Pick      string   `json:"pick"`
	Wait      bool     `json:"wait"`
	Providers uint32   `json:"providers"`
	Running   uint32   `json:"running"`
}

func routesOf(rules []*adminpb.ProxyRule) (routes []RouteView) {
	for _, r := range rules {
		routes = append(routes, RouteView{
			Service: r.GetService(), Protocol: r.GetProtocol(), Backend: r.GetAddress(), Allow: cli.NonNil(r.GetAllow()),
			ProxyProtocol: r.GetProxyProtocol(), Health: r.GetHealth(), Error: r.GetError(), Running: r.GetRunning(),
		})
	}
	return routes
}

func forwardsOf(rules []*adminpb.ProxyRule) (forwards []ForwardView) {
	for _, r := range rules {
		forwards = append(forwards, ForwardView{
			Service: r.GetService(), Protocol: r.GetProtocol(), Listen: r.GetAddress(), Allow: cli.NonNil(r.GetAllow()),
			Pick: cmp.Or(r.GetPick(), config.PickNear), Wait: r.GetWait(), Providers: r.GetProviders(), Running: r.GetRunning(),
		})
	}
	return forwards
}

// ServiceEntry is one service in g2g catalog.
type ServiceEntry struct {
	Service   string         `json:"service"`
	Available int            `json:"available"` // providers that are healthy or unchecked
	Providers []ProviderView `json:"providers"`
}

// ProviderView is a member that provides a service.
type ProviderView struct {
	ID        string            `json:"id"`
	Name      string            `json:"name"`
	Self      bool              `json:"self"`
	Protocol  string            `json:"protocol"`
	Health    string            `json:"health"`     // of the backend, or the member's state if it is not alive and reachable
	LatencyMS *float64          `json:"latency_ms"` // RTT from this node; null if not measured
	Tags      map[string]string `json:"tags"`
}

// Available reports whether calls can go to the provider.
func (p ProviderView) Available() bool { return health.Available(p.Health) }

// Catalog returns the services of this node and of the given peers, sorted by name. Within a service,
// available providers come first, the nearest at the top. Members that left or were evicted are omitted.
func (p Picture) Catalog(peers []PeerView) (entries []ServiceEntry) {
	byName := map[string][]ProviderView{}
	for _, peer := range append(slices.Clone(peers), p.Self.asPeer) {
		if peer.State == StateLeft || peer.State == StateEvicted {
			continue
		}
		for _, o := range peer.offers {
			v := ProviderView{
				ID: peer.ID, Name: peer.Name, Self: peer.ID == p.Self.ID, Protocol: o.GetProtocol(),
				Health: health.OfProvider(peer.State, peer.Unreachable, o), Tags: peer.Tags,
			}
			if peer.State != StateDead {
				v.LatencyMS = peer.LatencyMS
			}
			byName[o.GetService()] = append(byName[o.GetService()], v)
		}
	}
	for _, name := range cli.KeysOf(byName) {
		slices.SortFunc(byName[name], compareProviders)
		entries = append(entries, ServiceEntry{
			Service: name, Providers: byName[name], Available: len(Matching(byName[name], ProviderView.Available)),
		})
	}
	return entries
}

func compareProviders(a, b ProviderView) int {
	rank := func(p ProviderView) (class int, latency float64) {
		switch {
		case !p.Available():
			return 3, 0
		case p.Self:
			return 0, 0
		case p.LatencyMS == nil:
			return 2, 0
		}
		return 1, *p.LatencyMS
	}
	classA, latencyA := rank(a)
	classB, latencyB := rank(b)
	return cmp.Or(cmp.Compare(classA, classB), cmp.Compare(latencyA, latencyB), cmp.Compare(a.Name, b.Name), cmp.Compare(a.ID, b.ID))
}

// selfAsPeer describes the local node as a provider.
func selfAsPeer(s *adminpb.Self) PeerView {
	self := PeerView{ID: s.GetId(), Name: s.GetName(), State: StateAlive, Tags: map[string]string{}, offers: s.GetOffers()}
	if s.GetEvicted() != "" {
		self.State = StateEvicted
	}
	for _, tag := range s.GetTags() {
		self.Tags[tag.GetKey()] = tag.GetValue()
	}
	return self
}
