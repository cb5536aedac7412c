package nodetest_test

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/memnet"
)

// crowdView leaves a few slots beside those of the active peers.
const crowdView = 18

// A crowd is a small fleet whose views are full, so that a new member enters few of them.
type crowd struct {
	*fleet
	token    string
	outages  sync.Map // from a host's address to the end of its outage
	backends map[*node.Node]func()
}

// withCrowd runs a test in virtual time.
func withCrowd(t *testing.T, test func(*crowd)) {
	testutil.Bubble(t, func(t *testing.T) {
		c := &crowd{fleet: newFleet(t), backends: map[*node.Node]func(){}}
		c.net = memnet.New(c.delay)
		defer func() {
			c.close()
			for _, stop := range c.backends {
				stop()
			}
			time.Sleep(time.Hour) // until delayed packets have arrived
		}()

		c.join("founder", t.TempDir())
		c.token = c.standingToken().Reveal()
		for i := range crowdView + 4 {
			c.join(fmt.Sprint("m", i), t.TempDir())
		}
		time.Sleep(3 * time.Second)
		test(c)
	})
}

// pass advances virtual time.
func (*crowd) pass(d time.Duration) { time.Sleep(d) }

func (c *crowd) delay(from, to netip.Addr) time.Duration {
	delay := time.Millisecond / 2
	for _, host := range []netip.Addr{from, to} {
		if end, ok := c.outages.Load(host); ok {
			delay = max(delay, time.Until(end.(time.Time)))
		}
	}
	return delay
}

// cutOff holds back the packets of a node for the given time.
func (c *crowd) cutOff(n *node.Node, d time.Duration) {
	c.outages.Store(netip.MustParseAddrPort(c.configs[n].Gossip.Listen).Addr(), time.Now().Add(d))
}

// join starts a member in dir, on a new host.
func (c *crowd) join(name, dir string) *node.Node {
	c.added++
	return c.joinAt(fmt.Sprint("10.0.0.", c.added), name, dir)
}

func (c *crowd) joinAt(ip, name, dir string) *node.Node {
	hostFor := func(address string) *memnet.Host {
		if strings.HasPrefix(address, "127.") {
			return c.net.Host("127.0.0.1")
		}
		return c.net.Host(ip)
	}
	opt := node.Options{
		NoAdmin: true, Token: c.token,
		Dial: func(ctx context.Context, address string) (net.Conn, error) {
			return hostFor(address).Dial(ctx, address)
		},
		Listen: func(_, address string) (net.Listener, error) { return hostFor(address).Listen(address) },
	}
	if c.token == "" {
		opt.Found = "test"
	}

	cfg := node.DefaultConfig()
	cfg.Name = name
	cfg.View.Size = crowdView
	cfg.Gossip.Listen, cfg.Register.Listen = ip+":7401", ip+":7402"
	n, err := node.Start(c.Context(), dir, cfg, opt)
	if err != nil {
		c.Fatalf("start %s: %v", name, err)
	}
	c.nodes = append(c.nodes, n)
	c.configs[n] = cfg
	return n
}

func (c *crowd) reconfigure(n *node.Node, change func(*config.Config)) {
	cfg := c.configs[n]
	cfg.Routes = slices.Clone(cfg.Routes)
	change(&cfg)
	testutil.NoError(c.T, n.Reload(c.Context(), cfg))
	c.configs[n] = cfg
}

// provide gives a node the gRPC application "app" and the TCP service "web", which responds with the node's ID.
func (c *crowd) provide(n *node.Node) *node.Node {
	local := c.net.Host("127.0.0.1")
	webPort, appPort := testutil.Must(local.Listen(anyLoopback)), testutil.Must(local.Listen(anyLoopback))
	sendID := func(w http.ResponseWriter, _ *http.Request) { _, _ = io.WriteString(w, n.ID().String()) }
	web, app := &http.Server{Handler: http.HandlerFunc(sendID), ReadHeaderTimeout: time.Hour}, grpc.NewServer()
	serveStock(app)
	go func() { _ = web.Serve(webPort) }()
	go func() { _ = app.Serve(appPort) }()
	c.backends[n] = func() {
		_ = web.Close()
		app.Stop()
	}

	c.reconfigure(n, func(cfg *config.Config) {
		cfg.Routes = []config.Rule{
			{Service: "app", Address: appPort.Addr().String(), Protocol: config.ProtocolGRPCApp, Allow: config.Allow("*")},
			{Service: "web", Address: webPort.Addr().String(), Protocol: config.ProtocolTCP, Allow: config.Allow("*")},
		}
	})
	return n
}

// openPort gives a node one forward, and returns its address.
func (c *crowd) openPort(n *node.Node, service, protocol string) string {
	c.reconfigure(n, func(cfg *config.Config) {
		cfg.Forwards = []config.Rule{{Service: service, Address: anyLoopback, Protocol: protocol, Allow: config.Allow("*")}}
	})
	return n.Info().Forwards[0]
}

// get requests a host through a local port, and returns the body.
func (c *crowd) get(port, host string) (string, error) {
	return getOver(testutil.Must(c.net.Host("127.0.0.1").Dial(c.Context(), port)), host)
}

// getOver requests a host, closes the connection, and returns the body.
func getOver(conn net.Conn, host string) (string, error) {
	defer conn.Close()
	_, _ = io.WriteString(conn, "GET http://"+host+"/ HTTP/1.0\r\n\r\n")
	response, _ := io.ReadAll(conn)
	head, body, _ := strings.Cut(string(response), "\r\n\r\n")
	if !strings.Contains(head, " 200 ") {
		return "", fmt.Errorf("got the response %q", response)
	}
	return body, nil
}
