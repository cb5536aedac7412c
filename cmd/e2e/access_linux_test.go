package e2e

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A member that no list names gets nothing through any way into another member, and receives nothing as a provider. The
// same member with the listed role is the control, and must lose everything again with that role.
func TestEveryWayNeedsAList(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	n := startAccessNetwork(t)
	ways := slices.Concat(n.ruleWays(), n.commandWays(), n.programWays())
	checkWaysAreComplete(t, ways)

	sendAll := func(phase string) {
		var all sync.WaitGroup
		for _, w := range ways {
			all.Go(func() { w.try(t, phase) })
		}
		all.Wait()
	}
	sendAll("before")

	n.setPeerRole("trusted")
	for _, w := range ways {
		pollUntil(t, clitest.Timeout, func() error {
			w.try(t, "trusted")
			if !w.closed && !n.received(w.message("trusted")) {
				return fmt.Errorf("%s: nothing arrived for a member with the listed role", w.name)
			}
			return nil
		})
	}

	n.setPeerRole("other")
	sendAll("after")

	n.guarded.stop() // lets its handlers finish
	for _, w := range ways {
		for _, phase := range []string{"before", "trusted", "after"} {
			if allowed := phase == "trusted" && !w.closed; !allowed && n.received(w.message(phase)) {
				t.Errorf("%s: the message of the phase %q arrived", w.name, phase)
			}
		}
	}
}

// A way carries a message between the peer and a member whose lists name only the role trusted.
type way struct {
	name   string // begins with the protocol or the method of Node that it covers, if there is one
	closed bool   // its rule has no list, so that the role does not open it either
	send   func(ctx context.Context, message string)
}

func (w way) message(phase string) string { return "<" + w.name + ": " + phase + ">" }

func (w way) try(t *testing.T, phase string) {
	ctx, cancel := context.WithTimeout(t.Context(), clitest.Timeout)
	defer cancel()
	w.send(ctx, w.message(phase))
}

// checkWaysAreComplete fails unless there is a way for each protocol of rules, and for each method of Node that takes a list.
func checkWaysAreComplete(t *testing.T, ways []way) {
	var required []string
	sources, _ := filepath.Glob("../../node/config/*.go")
	for _, path := range sources {
		for _, m := range regexp.MustCompile(`\bProtocol[A-Z]\w* += "(.+?)"`).FindAllSubmatch(valueOf(os.ReadFile(path))(t), -1) {
			required = append(required, string(m[1]))
		}
	}
	if !slices.Contains(required, config.ProtocolTCP) {
		t.Fatalf("found the protocols %q in package config, want tcp among them", required)
	}

	for method := range reflect.TypeFor[*node.Node]().Methods() {
		if slices.Contains(slices.Collect(method.Type.Ins()), reflect.TypeFor[node.AllowList]()) {
			required = append(required, method.Name)
		}
	}
	for _, name := range required {
		if !slices.ContainsFunc(ways, func(w way) bool { return strings.HasPrefix(w.name, name+" ") }) {
			t.Errorf("no way covers %s", name)
		}
	}
}

// valueOf returns a function that returns v, or ends the test if err is not nil.
func valueOf[T any](v T, err error) func(testing.TB) T {
	return func(t testing.TB) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

// An accessNetwork has a node of g2g serve and a program, whose lists name only the role trusted, and a peer that allows
// everyone. All their backends and handlers append what they receive to one file.
type accessNetwork struct {
	t             *testing.T
	guarded, peer *site
	program       *node.Node // guarded too
	peerNode      *node.Node
	file          string
	tcp, grpc     string   // addresses of the backends
	broadcasts    sync.Map // the messages that the program has checked
}

var trusted = node.Allow("role:trusted")

func startAccessNetwork(t *testing.T) *accessNetwork {
	n := &accessNetwork{t: t, guarded: newSite(t, "guarded"), peer: newSite(t, "peer"), file: filepath.Join(t.TempDir(), "received")}
	l := listenLoopback(t)
	go n.recordConnections(l)
	n.tcp = l.Addr().String()
	n.grpc = serveGRPC(t, grpc.NewServer(grpc.UnknownServiceHandler(n.recordCall)))

	// The commands refuse to write rules without a list, so these come from the file of an earlier release.
	n.guarded.found()
	n.guarded.configure(fmt.Sprintf("[[route]]\nservice = 'guarded.Unlisted'\nbackend = '%s'\n", n.grpc))
	n.guarded.configure("[[forward]]\nservice = 'peer.Unlisted'\nlisten = '127.0.0.1:0'\n")
	for events, list := range map[string]string{
		"'query:listed', 'broadcast:listed'":     "allow = ['role:trusted']",
		"'query:unlisted', 'broadcast:unlisted'": "",
		"'query:emptied', 'broadcast:emptied'":   "from = []",
		"'user'":                                 "",
	} {
		n.guarded.configure(fmt.Sprintf("[[on]]\nevent = [%s]\nrun = ['/bin/sh', '-c', 'cat >>%s']\n%s\n", events, n.file, list))
	}
	n.guarded.configure(fmt.Sprintf("[[on]]\nevent = ['broadcast']\nrun = ['/bin/sh', '-c', 'cat >>%s.seen']\nallow = ['*']\n", n.file))
	n.guarded.start()

	n.peerNode = n.embed(n.peer, node.Allow("*"))
	n.program = n.embed(newSite(t, "program"), trusted)
	return n
}

// embed starts a node in the test's process, with a gRPC service and a listener that have the given list.
func (n *accessNetwork) embed(s *site, list node.AllowList) *node.Node {
	cfg := node.DefaultConfig()
	cfg.Name = s.name
	cfg.Gossip.Listen = "127.0.0.1:0"
	cfg.Register.Listen = "127.0.0.1:0"
	register := func(r grpc.ServiceRegistrar) {
		for _, name := range []string{".Go", ".Changed"} {
			method := grpc.StreamDesc{StreamName: "Send", Handler: n.recordCall}
			r.RegisterService(&grpc.ServiceDesc{ServiceName: s.name + name, HandlerType: (*any)(nil), Streams: []grpc.StreamDesc{method}}, n)
		}
	}
	if s == n.peer {
		cfg.Routes, cfg.Forwards = n.rules("peer", "guarded", list)
		cfg.Routes = append(cfg.Routes, config.Rule{Service: "peer.Unlisted", Address: n.grpc, Allow: list},
			config.Rule{Service: "unforwarded", Protocol: config.ProtocolTCP, Address: n.tcp, Allow: list})
		cfg.Forwards = append(cfg.Forwards, config.Rule{Service: "guarded.Unlisted", Address: "127.0.0.1:0", Allow: list})
	}

	embedded := valueOf(node.Start(n.t.Context(), s.dir, cfg, node.Options{
		Token: n.guarded.run("nominate", "-q"), Services: register,
		Allow: map[string]node.AllowList{"*": list, s.name + ".Changed": node.Allow("*")},
	}))(n.t)
	n.t.Cleanup(func() { _ = embedded.Close() })
	go n.recordConnections(valueOf(embedded.Listen("listener", list))(n.t))
	return embedded
}

// rules returns a route of each kind with the name own, and the forwards to those with the name other.
func (n *accessNetwork) rules(own, other string, list node.AllowList) (routes, forwards []config.Rule) {
	for _, rule := range []config.Rule{
		{Service: ".Calls", Address: n.grpc},
		{Service: ".Whole", Address: n.grpc, Balance: config.BalanceConnection},
		{Service: "-app", Address: n.grpc, Protocol: config.ProtocolGRPCApp},
		{Service: "-tcp", Address: n.tcp, Protocol: config.ProtocolTCP},
	} {
		rule.Allow = list
		route, forward := rule, rule
		route.Service = own + rule.Service
		forward.Service = other + rule.Service
		forward.Address = "127.0.0.1:0"
		routes = append(routes, route)
		forwards = append(forwards, forward)
	}
	proxy := config.Rule{Service: "*", Address: "127.0.0.1:0", Protocol: config.ProtocolHTTPProxy, Allow: list}
	return routes, append(forwards, proxy)
}

// ruleWays adds the guarded node's rules, and returns the ways through them in both directions.
func (n *accessNetwork) ruleWays() (ways []way) {
	routes, forwards := n.rules("guarded", "peer", trusted)
	for _, rule := range slices.Concat(routes, forwards) {
		kind := "route"
		args := []string{"add", rule.Service, "--allow", "role:trusted", "--protocol", rule.Protocol}
		if slices.Contains(forwards, rule) {
			kind = "forward"
			args = append(args, "--listen", rule.Address)
		} else {
			args = append(args, "--backend", rule.Address)
		}
		if rule.Balance != "" {
			args = append(args, "--balance", rule.Balance)
		}
		n.guarded.run(kind, args...)
	}
	n.guarded.awaitProviders("peer-tcp", 1)
	n.peer.awaitProviders("guarded-tcp", 1)

	for caller, provider := range map[*site]string{n.peer: "guarded", n.guarded: "peer"} {
		listen := map[string]string{}
		for _, f := range caller.snapshot().Self.Forwards {
			listen[strings.TrimPrefix(f.Service, provider)] = f.Listen
		}
		callAt := func(suffix, service string) func(context.Context, string) {
			conn := valueOf(grpc.NewClient(listen[suffix], grpc.WithTransportCredentials(insecure.NewCredentials())))(n.t)
			return n.caller(conn, service)
		}
		to := " to " + provider
		ways = append(ways,
			way{name: "grpc" + to, send: callAt(".Calls", provider+".Calls")},
			way{name: "grpc in connection mode" + to, send: callAt(".Whole", provider+".Whole")},
			way{name: "grpc without a list" + to, send: callAt(".Unlisted", provider+".Unlisted"), closed: true},
			way{name: "grpc-app" + to, send: callAt("-app", "any.Service")},
			way{name: "tcp" + to, send: writer(new(net.Dialer).DialContext, listen["-tcp"])},
			way{name: "http-proxy by service" + to, send: poster(listen["*"], provider+"-tcp.g2g")},
			way{name: "http-proxy by member" + to, send: poster(listen["*"], provider+"-tcp."+provider+".g2g")},
			way{name: "http-proxy with CONNECT" + to, send: writer(connectThrough(listen["*"]), provider+"-tcp.g2g:443")},
		)
	}
	return ways
}

// commandWays returns the ways of g2g connect and of the handlers of g2g serve.
func (n *accessNetwork) commandWays() []way {
	connect := func(s *site, args ...string) func(context.Context, string) {
		return func(_ context.Context, message string) {
			c := s.command("g2g", append([]string{"connect", "--dir", s.dir}, args...)...)
			c.Stdin = strings.NewReader(message)
			_ = c.Run() // only what arrives counts
		}
	}
	ways := []way{
		{name: "connect to guarded", send: connect(n.peer, "guarded-tcp", "guarded")},
		{name: "connect by a forward's list", send: connect(n.guarded, "peer-tcp")},
		{name: "connect by role", send: connect(n.guarded, "peer-tcp", "role:trusted")},
		{name: "connect without a list", send: connect(n.guarded, "unforwarded"), closed: true},
	}

	// A broadcast is settled once the handler for everyone has run, because the node checks all lists when it arrives.
	seen := func(message string) bool { return fileContains(n.file+".seen", message) }
	for _, name := range []string{"listed", "unlisted", "emptied"} {
		closed := name != "listed"
		ways = append(ways,
			way{name: "AuthorizeQuery for the script " + name, send: n.querier(name), closed: closed},
			way{name: "broadcast for the script " + name, send: n.broadcaster(name, seen), closed: closed})
	}
	return ways
}

// programWays returns the ways into and out of the guarded program.
func (n *accessNetwork) programWays() []way {
	t, ctx := n.t, n.t.Context()
	answer := func(_ context.Context, payload []byte) ([]byte, error) {
		n.record(payload)
		return nil, nil
	}
	for _, err := range []error{
		n.program.HandleQuery("go", trusted, answer),
		n.program.HandleSignedQuery("signed", answer, n.program.ID()),
		n.program.SetAllow("program.Changed", trusted),
	} {
		valueOf(0, err)(t)
	}

	events := n.program.Events(ctx)
	go func() {
		for e := range events {
			if e.Broadcast == "go" && n.program.AuthorizeBroadcast(e, trusted) == nil {
				n.record(e.Payload)
			}
			n.broadcasts.Store(string(e.Payload), true)
		}
	}()
	seen := func(message string) bool {
		_, checked := n.broadcasts.Load(message)
		return checked
	}

	n.peer.awaitProviders("program.Go", 1)
	pollUntil(t, clitest.Timeout, func() error {
		if len(n.program.Serving("peer.Go")) == 0 {
			return errors.New("the program knows no provider of peer.Go")
		}
		return nil
	})
	service := valueOf(n.peerNode.NewClientAllowing("g2g:///program.Go", node.Allow("*")))(t)
	changed := valueOf(n.peerNode.NewClientAllowing("g2g:///program.Changed", node.Allow("*")))(t)
	options := valueOf(n.program.DialOptions(trusted))(t)
	return []way{
		{name: "Services of the program", send: n.caller(service, "program.Go")},
		{name: "SetAllow for a service", send: n.caller(changed, "program.Changed")},
		{name: "Listen in the program", send: writer(n.peerNode.DialContext, "program:listener")},
		{name: "HandleQuery in the program", send: n.querier("go")},
		{name: "HandleSignedQuery for another ID", send: n.querier("signed"), closed: true},
		{name: "AuthorizeBroadcast in the program", send: n.broadcaster("go", seen)},
		{name: "NewClientAllowing for a service", send: n.caller(valueOf(n.program.NewClientAllowing("g2g:///peer.Go", trusted))(t), "peer.Go")},
		{name: "NewClientAllowing for an application", send: n.caller(valueOf(n.program.NewClientAllowing("g2g:///grpc-app/peer-app", trusted))(t), "any.Service")},
		{name: "DialOptions for a service", send: n.caller(valueOf(grpc.NewClient("g2g:///peer.Go", options...))(t), "peer.Go")},
		{name: "Providers of a service", send: n.providerCaller("peer.Go", trusted)},
		{name: "DialContext for a role", send: writer(n.program.DialContext, "role:trusted:listener")},
	}
}

// setPeerRole gives the peer one role, and waits until the program knows.
func (n *accessNetwork) setPeerRole(role string) {
	n.guarded.run("roles", "set", "peer", role)
	pollUntil(n.t, clitest.Timeout, func() error {
		peers := valueOf(n.program.Peers(n.t.Context()))(n.t)
		if !slices.ContainsFunc(peers, func(p node.Peer) bool { return p.Name == "peer" && p.Roles.Has(role) }) {
			return fmt.Errorf("the program does not know that the peer has the role %s", role)
		}
		return nil
	})
}

func (n *accessNetwork) record(data []byte) {
	if f, err := os.OpenFile(n.file, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600); err == nil { // the control notices a failure
		_, _ = f.Write(data)
		_ = f.Close()
	}
}

func (n *accessNetwork) received(message string) bool { return fileContains(n.file, message) }

func fileContains(path, text string) bool {
	data, _ := os.ReadFile(path) // it may not exist yet
	return strings.Contains(string(data), text)
}

// recordConnections records each connection's data up to the end of its message, and then answers as an HTTP server.
func (n *accessNetwork) recordConnections(l net.Listener) {
	for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
		go func() {
			defer conn.Close()
			data, _ := bufio.NewReader(conn).ReadBytes('>')
			n.record(data)
			_, _ = io.WriteString(conn, "HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")
		}()
	}
}

func (n *accessNetwork) recordCall(_ any, stream grpc.ServerStream) error {
	return echoOnce(nil, recordingStream{stream, n})
}

type recordingStream struct {
	grpc.ServerStream
	n *accessNetwork
}

func (s recordingStream) SendMsg(m any) error {
	s.n.record(fmt.Append(nil, m))
	return s.ServerStream.SendMsg(m)
}

// The following functions return ways to send a message. They ignore errors, because only what arrives counts.

func (n *accessNetwork) caller(conn *grpc.ClientConn, service string) func(context.Context, string) {
	n.t.Cleanup(func() { _ = conn.Close() })
	return func(ctx context.Context, message string) {
		_ = conn.Invoke(ctx, "/"+service+"/Send", wrapperspb.String(message), new(wrapperspb.StringValue))
	}
}

// providerCaller is like caller, but has the program dial each provider that the list allows.
func (n *accessNetwork) providerCaller(service string, allow node.AllowList) func(context.Context, string) {
	return func(ctx context.Context, message string) {
		list, _ := n.program.Providers(ctx, service, allow)
		for _, p := range list.Peers {
			if conn, err := n.program.Dial(ctx, p.ID.String()); err == nil {
				_ = conn.Invoke(ctx, "/"+service+"/Send", wrapperspb.String(message), new(wrapperspb.StringValue))
			}
		}
	}
}

func (n *accessNetwork) querier(name string) func(context.Context, string) {
	return func(ctx context.Context, message string) {
		_, _ = n.peerNode.Query(ctx, node.Query{Name: name, Question: []byte(message), Budget: 30 * time.Second})
	}
}

// broadcaster sends a message once, and waits until seen reports that its receiver has decided about it.
func (n *accessNetwork) broadcaster(name string, seen func(message string) bool) func(context.Context, string) {
	return func(ctx context.Context, message string) {
		for !seen(message) {
			err := n.peerNode.Broadcast(ctx, name, []byte(message))
			if err == nil || ctx.Err() != nil {
				break
			}
			cli.Pause(ctx, cli.RetryInterval) // the node limits their rate
		}

		for !seen(message) && ctx.Err() == nil {
			cli.Pause(ctx, cli.RetryInterval)
		}
		if !seen(message) {
			n.t.Errorf("the broadcast %s did not arrive", message)
		}
	}
}

type dialFunc func(ctx context.Context, network, address string) (net.Conn, error)

func writer(dial dialFunc, address string) func(context.Context, string) {
	return func(ctx context.Context, message string) {
		conn, err := dial(ctx, "tcp", address)
		if err != nil {
			return
		}
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
		_, _ = io.WriteString(conn, message)
		_, _ = io.Copy(io.Discard, conn)
	}
}

// connectThrough returns a dialer that sends CONNECT to a proxy, and does not wait for the response.
func connectThrough(proxy string) dialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := new(net.Dialer).DialContext(ctx, network, proxy)
		if err == nil {
			_, err = fmt.Fprintf(conn, "CONNECT %s HTTP/1.1\r\nHost: %[1]s\r\n\r\n", address)
		}
		return conn, err
	}
}

func poster(proxy, host string) func(context.Context, string) {
	client := &http.Client{Transport: &http.Transport{Proxy: http.ProxyURL(&url.URL{Scheme: "http", Host: proxy}), DisableKeepAlives: true}}
	return func(ctx context.Context, message string) {
		request, _ := http.NewRequestWithContext(ctx, http.MethodPost, "http://"+host, strings.NewReader(message))
		if response, err := client.Do(request); err == nil {
			_ = response.Body.Close()
		}
	}
}
