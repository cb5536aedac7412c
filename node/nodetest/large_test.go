package nodetest_test

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/nodetest/memnet"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

const (
	stockService = "shop.Stock"
	anyLoopback  = "127.0.0.1:0"
	relayedStock = "stock-1" // can be reached only through relays
)

// viewSize returns the view.size of a fleet's nodes. Their other settings are the defaults.
func viewSize() int { return testenv.ByTier(64, 64, view.MaxServers) }

// TestNetworkLargerThanTheView runs complete nodes in virtual time, through the public API (M13). The
// last nodes to join appear in few views. TestScale in package sim covers larger networks.
func TestNetworkLargerThanTheView(t *testing.T) {
	testenv.Long(t)
	testutil.Bubble(t, func(t *testing.T) {
		f := newFleet(t)
		defer f.close()
		founder := f.add("founder", node.Options{Found: "test"})
		mainToken, tokenToRevoke := f.standingToken(), f.standingToken()
		// Fill the views before the stock nodes join.
		for len(f.nodes) < viewSize()+4 {
			f.add(fmt.Sprint("web-", len(f.nodes)), node.Options{Token: mainToken.Reveal()})
		}
		time.Sleep(5 * time.Second)
		var stock []*node.Node
		for i := range 3 {
			stock = append(stock, f.add(fmt.Sprint("stock-", i), node.Options{Token: mainToken.Reveal(), Services: serveStock, Allow: openServices}))
		}
		time.Sleep(4 * time.Second)
		f.reachesAll(founder)
		f.calls(stock)
		f.forward(stock)
		f.tunnel(stock[2])
		f.listen(stock[1])
		f.proxy(stock[0])
		f.listings(stock[0])
		f.tokenRevocation(tokenToRevoke)
		f.roles()
	})
}

// A fleet is a network of complete nodes on an in-memory network.
type fleet struct {
	*testing.T
	net     *memnet.Network
	added   int
	configs map[*node.Node]config.Config
	nodes   []*node.Node // that are running

	viewLimit int // replaces viewSize, unless it is 0
}

func newFleet(t *testing.T) *fleet {
	delay := func(_, _ netip.Addr) time.Duration { return time.Millisecond / 2 }
	return &fleet{T: t, net: memnet.New(delay), configs: map[*node.Node]config.Config{}}
}

// add starts a node with a new data directory.
func (f *fleet) add(name string, opt node.Options) *node.Node {
	return f.start(name, f.TempDir(), opt)
}

func (f *fleet) stop(n *node.Node) {
	if err := n.Close(); err != nil {
		f.Fatal(err)
	}
	f.nodes = slices.DeleteFunc(f.nodes, func(other *node.Node) bool { return other == n })
}

// start starts a node in dir, on a new host of the in-memory network. The node named relayedStock advertises an address
// at which no host listens.
func (f *fleet) start(name, dir string, opt node.Options) *node.Node {
	ip := fmt.Sprintf("10.0.%d.%d", f.added/250, f.added%250+1)
	host := f.net.Host(ip)
	cfg := node.DefaultConfig()
	cfg.Name = name
	cfg.Gossip.Listen, cfg.Register.Listen = ip+":0", ip+":0"
	cfg.View.Size = cmp.Or(f.viewLimit, viewSize())
	if name == relayedStock {
		cfg.Gossip.Advertise = []string{"192.168.0.2:7401"}
	}
	opt.NoAdmin, opt.Dial = true, host.Dial
	opt.Listen = func(_, address string) (net.Listener, error) {
		if address == anyLoopback {
			return f.net.Host("127.0.0.1").Listen(address)
		}
		return host.Listen(address)
	}
	n, err := node.Start(f.Context(), dir, cfg, opt)
	if err != nil {
		f.Fatalf("start %s: %v", name, err)
	}
	f.added++
	f.nodes = append(f.nodes, n)
	f.configs[n] = cfg
	return n
}

func (f *fleet) standingToken() pki.Token {
	token, _, err := f.nodes[0].Nominate(f.Context(), node.NominateRequest{Standing: true, Life: 24 * time.Hour})
	if err != nil {
		f.Fatal(err)
	}
	return token
}

func (f *fleet) close() {
	var all sync.WaitGroup
	for _, n := range f.nodes {
		all.Go(func() { _ = n.Close() })
	}
	all.Wait()
	time.Sleep(time.Minute)
}

// serveStock registers gRPC's health service under the name stockService.
func serveStock(r grpc.ServiceRegistrar) {
	desc := grpc_health_v1.Health_ServiceDesc
	desc.ServiceName = stockService
	r.RegisterService(&desc, health.NewServer())
}

func callStock(ctx context.Context, conn grpc.ClientConnInterface, options ...grpc.CallOption) error {
	return conn.Invoke(ctx, "/"+stockService+"/Check", &grpc_health_v1.HealthCheckRequest{}, &grpc_health_v1.HealthCheckResponse{}, options...)
}

// reachesAll waits until a query is complete. A node that has just joined may not have a link yet.
func (f *fleet) reachesAll(from *node.Node) {
	f.Helper()
	for began := time.Now(); ; time.Sleep(2 * time.Second) {
		r, err := from.Query(f.Context(), node.Query{})
		if err == nil && len(r.Answers) == len(f.nodes) {
			return
		}
		if time.Since(began) > 20*time.Second {
			f.Fatalf("%d of %d answered: %v", len(r.Answers), len(f.nodes), err)
		}
	}
}

// lists reports whether n is one of the others, or has one of them in its view.
func (f *fleet) lists(n *node.Node, others ...*node.Node) bool {
	peers, _ := n.Peers(f.Context())
	return slices.ContainsFunc(others, func(o *node.Node) bool {
		return o == n || slices.ContainsFunc(peers, func(p node.Peer) bool { return p.ID == o.ID() })
	})
}

// nodesNotListing returns count nodes other than the founder that have none of the given ones in their view.
func (f *fleet) nodesNotListing(count int, to ...*node.Node) []*node.Node {
	out := slices.DeleteFunc(slices.Clone(f.nodes[1:]), func(n *node.Node) bool { return f.lists(n, to...) })
	if len(out) < count {
		f.Fatalf("only %d nodes lack the given members in their view, want %d", len(out), count)
	}
	return out[:count]
}

// calls reaches the stock nodes by service, name, ID and ping, from nodes that do not list them.
func (f *fleet) calls(stock []*node.Node) {
	ctx, cancel := context.WithTimeout(f.Context(), 3*time.Second)
	defer cancel()
	dial := func(peer string) func(*node.Node) error {
		return func(n *node.Node) error {
			conn, err := n.Dial(ctx, peer)
			if err != nil {
				return err
			}
			return callStock(ctx, conn)
		}
	}
	ways := map[string]func(*node.Node) error{
		"call the service": func(n *node.Node) error {
			conn, err := n.NewClientAllowing("g2g:///"+stockService, node.Allow("*"))
			if err != nil {
				return err
			}
			defer conn.Close()
			return callStock(ctx, conn)
		},
		"dial by name": dial(relayedStock),
		"dial by ID":   dial(stock[2].ID().String()),
		"ping": func(n *node.Node) error {
			return n.Ping(ctx, stock[0].ID(), 1, func(_ time.Duration, err error) error { return err })
		},
	}
	// A call may add a stock node to the caller's view, so each way gets its own callers.
	callersPerWay := viewSize()/16 - 1
	var all sync.WaitGroup
	callers := f.nodesNotListing(callersPerWay*len(ways), stock...)
	for what, try := range ways {
		for _, n := range callers[:callersPerWay] {
			all.Go(func() {
				if err := try(n); err != nil {
					f.Errorf("%s cannot %s: %v", n.Info().Name, what, err)
				}
			})
		}
		callers = callers[callersPerWay:]
	}
	all.Wait()
	if _, err := f.nodes[0].Dial(f.Context(), "nobody"); !errors.Is(err, node.ErrNoPeer) {
		f.Errorf("dial a name that does not exist: got %v, want ErrNoPeer", err)
	}
}

// forward calls through a forward that allows one provider, on a node that lists none of them.
func (f *fleet) forward(stock []*node.Node) {
	n := f.nodesNotListing(1, stock...)[0]
	allowed := stock[1].ID().String()
	cfg := f.configs[n]
	cfg.Forwards = []config.Rule{{Service: stockService, Address: anyLoopback, Allow: config.Allow(allowed)}}
	if err := n.Reload(f.Context(), cfg); err != nil {
		f.Fatal(err)
	}
	conn, err := grpc.NewClient("passthrough:///"+n.Info().Forwards[0],
		grpc.WithContextDialer(f.net.Host("127.0.0.1").Dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		f.Fatal(err)
	}
	defer conn.Close()
	var header metadata.MD
	if err := callStock(f.Context(), conn, grpc.Header(&header)); err != nil || !slices.Equal(header["g2g-peer-id"], []string{allowed}) {
		f.Errorf("call through a forward: got %v with headers %v, want an answer from the allowed provider", err, header)
	}
}

// roles finds the one provider that holds a role, although the caller lists more impostors than a
// search returns.
func (f *fleet) roles() {
	const service = "shop.Ledger"
	route := func(n *node.Node) {
		cfg := f.configs[n]
		cfg.Routes = []config.Rule{{Service: service, Address: "127.0.0.1:1", NoHealthCheck: true, Allow: config.Allow("*")}}
		if err := n.Reload(f.Context(), cfg); err != nil {
			f.Fatal(err)
		}
	}
	// Ten impostors offer the service without the role, and their backend does not exist.
	for _, n := range f.nodes[1:11] {
		route(n)
	}
	dbRole, _ := pki.NewRoles("db")
	token, _, err := f.nodes[0].Nominate(f.Context(), node.NominateRequest{Standing: true, Life: time.Hour, Roles: dbRole})
	if err != nil {
		f.Fatal(err)
	}
	provider := f.add("ledger", node.Options{Token: token.Reveal(), Allow: openServices, Services: func(r grpc.ServiceRegistrar) {
		desc := grpc_health_v1.Health_ServiceDesc
		desc.ServiceName = service
		r.RegisterService(&desc, health.NewServer())
	}})
	time.Sleep(2 * time.Second)

	// Each view holds a random part of the network, so some nodes list only a few of the impostors.
	callers := slices.DeleteFunc(slices.Clone(f.nodes[11:]), func(n *node.Node) bool { return f.lists(n, provider) })
	n := slices.MaxFunc(callers, func(a, b *node.Node) int { return len(a.Serving(service)) - len(b.Serving(service)) })
	cfg := f.configs[n]
	cfg.Forwards = []config.Rule{{Service: service, Address: anyLoopback, Allow: config.Allow("role:db")}}
	if err := n.Reload(f.Context(), cfg); err != nil || len(n.Serving(service)) < 8 {
		f.Fatalf("%d impostors are listed, want at least 8; Reload returned %v", len(n.Serving(service)), err)
	}
	conn, err := grpc.NewClient("passthrough:///"+n.Info().Forwards[0],
		grpc.WithContextDialer(f.net.Host("127.0.0.1").Dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		f.Fatal(err)
	}
	defer conn.Close()
	if err := conn.Invoke(f.Context(), "/"+service+"/Check", &grpc_health_v1.HealthCheckRequest{}, &grpc_health_v1.HealthCheckResponse{}); err != nil {
		f.Errorf("call a provider by its role: %v", err)
	}
}

// tunnel connects to a TCP service outside the view. Its name has a hyphen, so lookups escape it.
func (f *fleet) tunnel(provider *node.Node) {
	host := f.net.Host("127.0.0.1")
	backend, err := host.Listen(anyLoopback)
	if err != nil {
		f.Fatal(err)
	}
	defer backend.Close()
	go func() {
		if conn, err := backend.Accept(); err == nil {
			_, _ = io.WriteString(conn, "hello")
			_ = conn.Close()
		}
	}()
	rule := config.Rule{Service: "stock-db", Address: backend.Addr().String(), Protocol: config.ProtocolTCP, Allow: config.Allow("*")}
	cfg := f.configs[provider]
	cfg.Routes = []config.Rule{rule}
	if err := provider.Reload(f.Context(), cfg); err != nil {
		f.Fatal(err)
	}
	n := f.nodesNotListing(1, provider)[0]
	cfg = f.configs[n]
	rule.Address, rule.Wait = anyLoopback, true
	cfg.Forwards = []config.Rule{rule}
	if err := n.Reload(f.Context(), cfg); err != nil {
		f.Fatal(err)
	}
	conn, err := host.Dial(f.Context(), n.Info().Forwards[0])
	if err != nil {
		f.Fatal(err)
	}
	defer conn.Close()
	if got, err := io.ReadAll(io.LimitReader(conn, 5)); string(got) != "hello" {
		f.Errorf("read %q through a tunnel, error %v; want hello", got, err)
	}
}

// listen reaches a listener from nodes that do not list its member, by each form of address.
func (f *fleet) listen(provider *node.Node) {
	l, err := provider.Listen("ledger", node.Allow("*"))
	if err != nil {
		f.Fatal(err)
	}
	defer l.Close()
	peers := []string{provider.ID().String(), provider.Info().Name, "*"}
	for i, n := range f.nodesNotListing(len(peers), provider) {
		if _, complete, err := n.Members(f.Context()); complete || err != nil {
			f.Errorf("Members returned complete=%t, %v; want an incomplete list", complete, err)
		}
		conn, err := n.DialContext(f.Context(), "tcp", peers[i]+":ledger")
		if err != nil {
			f.Fatal(err)
		}
		accepted, err := l.Accept()
		if err != nil || accepted.RemoteAddr() != conn.LocalAddr() || conn.RemoteAddr() != l.Addr() {
			f.Fatalf("%s is connected to %s: %v", peers[i], conn.RemoteAddr(), err)
		}
		_, _ = conn.Close(), accepted.Close()
	}
}

// listings stops a member, and checks that a node which does not have it in its view still lists it as left among all
// peers. It then has the network forget that member.
func (f *fleet) listings(late *node.Node) {
	asker := f.nodesNotListing(1, late)[0]
	if err := late.Close(); err != nil {
		f.Fatal(err)
	}
	time.Sleep(time.Second)
	list, err := asker.AllPeers(f.Context(), nil)
	left := slices.ContainsFunc(list.Peers, func(p node.Peer) bool { return p.ID == late.ID() && p.State == node.StateLeft })
	// f.nodes still includes the member that left, and the asker is not its own peer.
	if err != nil || list.Coverage != fanout.Complete || len(list.Peers) != len(f.nodes)-1 || !left {
		f.Errorf("%d of %d peers listed, %s, missed %v; the one that left: %t; %v",
			len(list.Peers), len(f.nodes)-1, list.Coverage, list.Missed, left, err)
	}
	f.nodes = slices.DeleteFunc(f.nodes, func(n *node.Node) bool { return n == late })
	f.forget(asker, late)
}

// awaitDeparture waits until no node considers a stopped member to be running. Pushes go to random
// peers, so a few nodes learn of the leave only in a later exchange.
func (f *fleet) awaitDeparture(gone *node.Node) {
	f.Helper()
	unaware := func(n *node.Node) bool {
		peers, _ := n.Peers(f.Context())
		return slices.ContainsFunc(peers, func(p node.Peer) bool {
			return p.ID == gone.ID() && p.State != node.StateLeft && p.State != node.StateDead
		})
	}
	for began := time.Now(); slices.ContainsFunc(f.nodes, unaware); time.Sleep(time.Second / 2) {
		if time.Since(began) > time.Minute {
			f.Fatal("a node has not noticed after a minute that the member left")
		}
	}
}

// forget sends the query behind g2g forget from a node that does not list the peer itself.
func (f *fleet) forget(from, gone *node.Node) {
	f.awaitDeparture(gone)
	listed := func() bool { return slices.ContainsFunc(f.nodes, func(n *node.Node) bool { return f.lists(n, gone) }) }
	if !listed() {
		f.Fatal("no node lists the member that left")
	}
	id := gone.ID()
	r, err := from.Query(f.Context(), node.Query{Name: engine.Forget, Question: id[:]})
	if err != nil || len(r.Answers) != len(f.nodes) || listed() {
		f.Errorf("forget: %d of %d answered, error %v, still listed: %t", len(r.Answers), len(f.nodes), err, listed())
	}
}

// tokenRevocation revokes a token, and checks that the members that joined with it remain members, including one that
// was offline at the time. On the way, it checks evictions of a stopped member and of one outside the view.
func (f *fleet) tokenRevocation(token pki.Token) {
	founder := f.nodes[0]
	inviter := f.add("inviter", node.Options{Token: f.singleToken(founder)})
	register := f.nodes[len(f.nodes)-2].Info().Register
	var members []*node.Node
	for i := range 4 {
		members = append(members, f.add(fmt.Sprint("db-", i), node.Options{Token: token.Reveal(), At: register}))
	}
	absentDir := f.TempDir()
	absent := f.start("absent", absentDir, node.Options{Token: token.Reveal(), At: register})
	stolen := f.add("stolen", node.Options{Token: token.Reveal(), At: register})
	time.Sleep(3 * time.Second)
	f.stop(absent)
	f.stop(stolen)
	time.Sleep(time.Second)
	f.reachesAll(founder)
	if err := founder.Evict(f.Context(), stolen.ID(), ""); err != nil {
		f.Errorf("evicting an absent member: %v", err)
	}
	// The admission chain of a member outside the view decides who may evict it.
	for _, n := range f.nodes[1:] {
		if !f.lists(inviter, n) {
			if err := inviter.Evict(f.Context(), n.ID(), ""); !errors.Is(err, gossip.ErrNotAbove) {
				f.Errorf("eviction without authority: got %v, want ErrNotAbove", err)
			}
			break
		}
	}
	if _, err := founder.Revoke(f.Context(), token.ID().String()); err != nil {
		f.Fatal(err)
	}
	time.Sleep(time.Second)
	// The absent member returns without a token, and must answer a query like all others.
	f.start("absent", absentDir, node.Options{})
	f.reachesAll(members[3])
}

// singleToken returns a token from the given node, with the default settings.
func (f *fleet) singleToken(from *node.Node) string {
	token, _, err := from.Nominate(f.Context(), node.NominateRequest{})
	if err != nil {
		f.Fatal(err)
	}
	return token.Reveal()
}
