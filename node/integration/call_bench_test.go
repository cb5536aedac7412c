package integration

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"math/big"
	"net"
	"slices"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	grpcresolver "google.golang.org/grpc/resolver"
	"google.golang.org/grpc/resolver/manual"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
)

const benchOwn, benchRouted = "test.Own", "test.Routed"

// benchService registers a service that echoes its request.
func benchService(r grpc.ServiceRegistrar, name string) {
	r.RegisterService(&grpc.ServiceDesc{ServiceName: name, Methods: []grpc.MethodDesc{{
		MethodName: "Call",
		Handler: func(_ any, ctx context.Context, decode func(any) error, wrap grpc.UnaryServerInterceptor) (any, error) {
			in := &wrapperspb.BytesValue{}
			if err := decode(in); err != nil {
				return nil, err
			}
			answer := func(context.Context, any) (any, error) { return in, nil }
			if wrap == nil {
				return answer(ctx, in)
			}
			return wrap(ctx, in, &grpc.UnaryServerInfo{FullMethod: "/" + name + "/Call"}, answer)
		},
	}}}, nil)
}

// benchServer serves benchService on loopback with plain gRPC, and returns its address.
func benchServer(b *testing.B, creds credentials.TransportCredentials) (at string) {
	b.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		b.Fatal(err)
	}
	s := grpc.NewServer(grpc.Creds(creds))
	benchService(s, benchRouted)
	served := make(chan error, 1)
	go func() { served <- s.Serve(l) }()
	b.Cleanup(func() {
		s.Stop()
		<-served
	})
	return l.Addr().String()
}

// benchDial returns a plain gRPC connection to the address at, which is closed when the benchmark ends.
func benchDial(b *testing.B, at string, creds credentials.TransportCredentials, options ...grpc.DialOption) *grpc.ClientConn {
	b.Helper()
	conn, err := grpc.NewClient(at, append(options, grpc.WithTransportCredentials(creds))...)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() { _ = conn.Close() })
	return conn
}

// staticTLS returns a mutual TLS configuration that does not use g2g: both ends share one fixed certificate.
func staticTLS(b *testing.B) *tls.Config {
	b.Helper()
	public, key, err := ed25519.GenerateKey(rand.Reader)
	if err != nil {
		b.Fatal(err)
	}
	template := &x509.Certificate{
		SerialNumber: big.NewInt(1), NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now().Add(time.Hour), DNSNames: []string{"bench"},
		IsCA: true, BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, key)
	if err != nil {
		b.Fatal(err)
	}
	pool := x509.NewCertPool()
	certificate, err := x509.ParseCertificate(der)
	if err != nil {
		b.Fatal(err)
	}
	pool.AddCert(certificate)
	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}}, RootCAs: pool, ClientCAs: pool,
		ClientAuth: tls.RequireAndVerifyClientCert, ServerName: "bench", MinVersion: tls.VersionTLS13,
	}
}

// benchNode runs a node on loopback until the benchmark ends. A node named "far" founds a network, and any other starts
// unjoined.
func benchNode(b *testing.B, name string, opt instance.Options, change func(*config.Config)) *host.Node {
	b.Helper()
	dir := b.TempDir()
	c := config.Default()
	c.Name, c.Gossip.Listen, c.Register.Listen = name, "127.0.0.1:0", "127.0.0.1:0"
	change(&c)
	if name == "far" {
		if _, err := host.Found(dir, c, "bench"); err != nil {
			b.Fatal(err)
		}
	}
	opt.NoAdmin = true
	opt.Unjoined = true
	opt.Release = node.Version
	n, err := instance.Start(b.Context(), dir, c, opt)
	if err != nil {
		b.Fatal(err)
	}
	b.Cleanup(func() {
		if err := n.Close(); err != nil {
			b.Error(err)
		}
	})
	return &host.Node{Node: (*node.Node)(n.Handle)}
}

// awaitServing blocks until n knows the given number of providers of a service.
func awaitServing(n *host.Node, service string, providers int) {
	for {
		replaced := partsOf(n.Node).Self.OrderReplaced()
		if len(n.Serving(service)) >= providers {
			return
		}
		<-replaced
	}
}

// A benchWay is one way to call a service.
type benchWay struct {
	name   string
	conn   grpc.ClientConnInterface
	method string
}

// benchWays returns the ways to call a service, with both hosts on this machine: plain gRPC with mutual TLS and without
// TLS, a Go service over the nodes' connection, and a route over that connection, without and with a forward.
func benchWays(b *testing.B) []benchWay {
	b.Helper()
	mutualTLS := credentials.NewTLS(staticTLS(b))
	plaintext := insecure.NewCredentials()
	backend := benchServer(b, plaintext)
	withOwnService := instance.Options{Services: func(r grpc.ServiceRegistrar) { benchService(r, benchOwn) }, Allow: openServices}
	far := benchNode(b, "far", withOwnService, func(c *config.Config) {
		c.Routes = []config.Rule{{Service: benchRouted, Address: backend, Allow: config.Allow("*")}}
	})
	near := benchNode(b, "near", instance.Options{}, func(c *config.Config) {
		c.Forwards = []config.Rule{{Service: benchRouted, Address: "127.0.0.1:0", Allow: config.Allow("*")}}
	})
	token, _, err := far.Nominate(context.Background(), node.NominateRequest{Mode: pki.Server, Life: time.Minute, Uses: 1})
	if err != nil {
		b.Fatal(err)
	}
	if _, err := near.Join(context.Background(), token, ""); err != nil {
		b.Fatal(err)
	}
	awaitServing(near, benchRouted, 1)
	toFar, err := near.Dial(context.Background(), "far")
	if err != nil {
		b.Fatal(err)
	}
	return []benchWay{
		{"mTLS", benchDial(b, benchServer(b, mutualTLS), mutualTLS), benchRouted},
		{"secured", toFar, benchOwn},
		{"direct", benchDial(b, backend, plaintext), benchRouted},
		{"routed", toFar, benchRouted},
		{"proxied", benchDial(b, near.Info().Forwards[0], plaintext), benchRouted},
	}
}

func (w benchWay) call(b *testing.B, message *wrapperspb.BytesValue) {
	if err := w.conn.Invoke(context.Background(), "/"+w.method+"/Call", message, &wrapperspb.BytesValue{}); err != nil {
		b.Error(w.name, err)
	}
}

// BenchmarkCalls compares the latency of sequential 100-byte calls. Each iteration makes one call in each way, so that
// load on the machine affects all of them equally.
//
// The published figures are the medians of three runs.
func BenchmarkCalls(b *testing.B) {
	ways := benchWays(b)
	message := wrapperspb.Bytes(make([]byte, 100))
	for _, w := range ways {
		w.call(b, message) // connects
	}
	spent := map[string][]time.Duration{}
	for b.Loop() {
		for _, w := range ways {
			began := time.Now()
			w.call(b, message)
			spent[w.name] = append(spent[w.name], time.Since(began))
		}
	}
	reportCalls(b, spent)
}

// BenchmarkCallCost measures a small unary call in each way by itself, to compare two versions. With -cpu 1, the time is the
// CPU time of the client, both nodes and the server together.
func BenchmarkCallCost(b *testing.B) {
	message := wrapperspb.Bytes(make([]byte, 100))
	for _, w := range benchWays(b) {
		b.Run(w.name, func(b *testing.B) {
			w.call(b, message) // connects
			b.ReportAllocs()
			for b.Loop() {
				w.call(b, message)
			}
		})
	}
}

// BenchmarkCallsAtOnce compares the time that 64 concurrent callers need for 256 calls, in each way in turn.
func BenchmarkCallsAtOnce(b *testing.B) { reportCalls(b, timeBatches(b, benchWays(b), 64)) }

// timeBatches has concurrent callers make a batch of 256 calls in each way in turn. It returns the time per call of each
// batch, by the name of the way.
func timeBatches(b *testing.B, ways []benchWay, callers int) map[string][]time.Duration {
	const batch = 256
	message := wrapperspb.Bytes(make([]byte, 100))
	spent := map[string][]time.Duration{}
	for b.Loop() {
		for _, w := range ways {
			began := time.Now()
			var all sync.WaitGroup
			for range callers {
				all.Go(func() {
					for range batch / callers {
						w.call(b, message)
					}
				})
			}
			all.Wait()
			spent[w.name] = append(spent[w.name], time.Since(began)/batch)
		}
	}
	return spent
}

// BenchmarkNewClient compares a 100-byte call through Node.NewClientAllowing with plain gRPC over mutual TLS, which takes turns
// among as many servers. Calls that are spread over more connections share fewer writes, so it also shows the ratio to a
// single server. With -cpu 1, the time is the CPU time of the caller and the providers together.
func BenchmarkNewClient(b *testing.B) {
	for _, providers := range []int{1, 10} {
		b.Run(fmt.Sprint("providers=", providers), func(b *testing.B) {
			ways := []benchWay{newClientWay(b, providers), roundRobinWay(b, "mTLS", providers), roundRobinWay(b, "single", 1)}
			for _, callers := range []int{1, 64} {
				b.Run(fmt.Sprint("calls=", callers), func(b *testing.B) {
					spent := timeBatches(b, ways, callers)
					client, plain := medianMicros(spent["NewClient"]), medianMicros(spent["mTLS"])
					b.ReportMetric(client, "NewClient-µs")
					b.ReportMetric(plain, "mTLS-µs")
					b.ReportMetric(client/plain, "NewClient/mTLS")
					b.ReportMetric(client/medianMicros(spent["single"]), "NewClient/single")
					b.ReportMetric(0, "ns/op")
				})
			}
		})
	}
}

// newClientWay starts a caller and its providers, and waits until the caller knows all of them.
func newClientWay(b *testing.B, providers int) benchWay {
	b.Helper()
	options := instance.Options{Services: func(r grpc.ServiceRegistrar) { benchService(r, benchOwn) }, Allow: openServices}
	far := benchNode(b, "far", options, func(*config.Config) {})
	token, _, err := far.Nominate(b.Context(), node.NominateRequest{Mode: pki.Server, Life: time.Minute, Uses: 10})
	testutil.NoError(b, err)

	options.Token = token.Reveal()
	for i := range providers - 1 {
		benchNode(b, fmt.Sprint("far", i), options, func(*config.Config) {})
	}
	near := benchNode(b, "near", instance.Options{Token: token.Reveal()}, func(*config.Config) {})
	awaitServing(near, benchOwn, providers)

	conn := testutil.Must(near.NewClientAllowing("g2g:///"+benchOwn, node.Allow("*")))
	b.Cleanup(func() { _ = conn.Close() })
	return benchWay{"NewClient", conn, benchOwn}
}

// roundRobinWay starts plain gRPC servers with mutual TLS, and a client that takes turns among them.
func roundRobinWay(b *testing.B, name string, servers int) benchWay {
	b.Helper()
	mutualTLS := credentials.NewTLS(staticTLS(b))
	var state grpcresolver.State
	for range servers {
		state.Addresses = append(state.Addresses, grpcresolver.Address{Addr: benchServer(b, mutualTLS)})
	}
	fixed := manual.NewBuilderWithScheme("fixed")
	fixed.InitialState(state)

	roundRobin := grpc.WithDefaultServiceConfig(`{"loadBalancingConfig": [{"round_robin": {}}]}`)
	return benchWay{name, benchDial(b, "fixed:///bench", mutualTLS, grpc.WithResolvers(fixed), roundRobin), benchRouted}
}

// BenchmarkReadiness compares a call to a Go service with one whose program has a health server. That server does not
// know the service, so each call causes two checks. The two calls alternate.
func BenchmarkReadiness(b *testing.B) {
	way := func(name string, registerOthers func(grpc.ServiceRegistrar)) benchWay {
		register := func(r grpc.ServiceRegistrar) {
			benchService(r, benchOwn)
			registerOthers(r)
		}
		far := benchNode(b, "far", instance.Options{Services: register, Allow: openServices}, func(*config.Config) {})
		token, _, err := far.Nominate(b.Context(), node.NominateRequest{})
		testutil.NoError(b, err)
		near := benchNode(b, "near", instance.Options{Token: token.Reveal()}, func(*config.Config) {})
		return benchWay{name, testutil.Must(near.Dial(b.Context(), "far")), benchOwn}
	}
	ways := []benchWay{way("plain", func(grpc.ServiceRegistrar) {}), way("checked", registerHealth)}
	message := wrapperspb.Bytes(make([]byte, 100))

	spent := map[string][]time.Duration{}
	for b.Loop() {
		slices.Reverse(ways)
		for _, w := range ways {
			began := time.Now()
			w.call(b, message)
			spent[w.name] = append(spent[w.name], time.Since(began))
		}
	}

	plain, checked := medianMicros(spent["plain"]), medianMicros(spent["checked"])
	b.ReportMetric(plain, "plain-µs")
	b.ReportMetric(checked, "checked-µs")
	b.ReportMetric(checked/plain, "checked/plain")
	b.ReportMetric(0, "ns/op")
}

// BenchmarkRoleCheck compares a forwarded call between members without grants, whose lists allow
// everyone, with one whose forward and route each require a role. The two alternate.
func BenchmarkRoleCheck(b *testing.B) {
	backend := benchServer(b, insecure.NewCredentials())
	// way starts a pair of nodes whose route allows callers, and whose forward allows providers.
	way := func(callers, providers string) benchWay {
		far := benchNode(b, "far", instance.Options{}, func(c *config.Config) {
			c.Routes = []config.Rule{{Service: benchRouted, Address: backend, Allow: node.Allow(callers)}}
		})
		near := benchNode(b, "near", instance.Options{}, func(c *config.Config) {
			c.Forwards = []config.Rule{{Service: benchRouted, Address: "127.0.0.1:0", Allow: node.Allow(providers)}}
		})
		request := node.NominateRequest{Mode: pki.Server, Life: time.Minute, Uses: 1}
		if callers != config.AnyMember {
			request.Roles = roleSet("web")
			testutil.NoError(b, far.SetRoles(b.Context(), node.Grant{Peer: far.ID(), Roles: roleSet("db"), MayGrant: roleSet(pki.AnyRole)}))
		}
		token, _, err := far.Nominate(b.Context(), request)
		testutil.NoError(b, err)
		testutil.Must(near.Join(b.Context(), token, ""))
		return benchWay{callers, benchDial(b, near.Info().Forwards[0], insecure.NewCredentials()), benchRouted}
	}
	ways, message := []benchWay{way("*", "*"), way("role:web", "role:db")}, wrapperspb.Bytes(make([]byte, 100))
	spent := map[string][]time.Duration{}
	for b.Loop() {
		slices.Reverse(ways)
		for _, w := range ways {
			began := time.Now()
			w.call(b, message)
			spent[w.name] = append(spent[w.name], time.Since(began))
		}
	}
	open, roles := medianMicros(spent["*"]), medianMicros(spent["role:web"])
	b.ReportMetric(open, "open-µs")
	b.ReportMetric(roles, "roles-µs")
	b.ReportMetric(roles/open, "roles/open")
	b.ReportMetric(0, "ns/op")
}

// medianMicros returns the median in microseconds. It sorts times in place.
func medianMicros(times []time.Duration) float64 {
	slices.Sort(times)
	return float64(times[len(times)/2]) / float64(time.Microsecond)
}

// reportCalls reports the median times in microseconds, and their ratios.
func reportCalls(b *testing.B, spent map[string][]time.Duration) {
	median := func(way string) float64 { return medianMicros(spent[way]) }
	for _, way := range []string{"mTLS", "secured", "direct", "routed", "proxied"} {
		b.ReportMetric(median(way), way+"-µs")
	}
	b.ReportMetric(median("secured")/median("mTLS"), "secured/mTLS")
	b.ReportMetric(median("routed")/median("direct"), "routed/direct")
	b.ReportMetric(median("proxied")/median("direct"), "proxied/direct")
	b.ReportMetric(0, "ns/op") // the time of an iteration covers all ways, so it is meaningless
}
