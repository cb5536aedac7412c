package transport

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"net"
	"net/netip"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/memnet"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// testNetwork is an in-memory network with a founder and a first member, root. Create it inside
// testutil.Bubble. Its servers and connections close when the test ends.
type testNetwork struct {
	t       *testing.T
	net     *memnet.Network
	founder *pki.Identity
	genesis pki.Genesis
	root    *testNode
}

// newNetwork returns a network with a one-way latency of 1 ms.
func newNetwork(t *testing.T) *testNetwork {
	t.Helper()
	return newNetworkWithLatency(t, time.Millisecond)
}

// newNetworkWithLatency returns a network with the given one-way latency.
func newNetworkWithLatency(t *testing.T, latency time.Duration) *testNetwork {
	t.Helper()
	return foundNetwork(t, memnet.New(func(netip.Addr, netip.Addr) time.Duration { return latency }))
}

// foreignNetwork returns a network with a different founder, whose hosts can reach those of nw.
func (nw *testNetwork) foreignNetwork() *testNetwork { return foundNetwork(nw.t, nw.net) }

// foundNetwork founds a network on net and admits its root.
func foundNetwork(t *testing.T, net *memnet.Network) *testNetwork {
	t.Helper()
	nw := &testNetwork{t: t, net: net, founder: testutil.RandomIdentity()}
	var err error
	if nw.genesis, err = pki.Found(rand.Reader, nw.founder, "test", time.Now()); err != nil {
		t.Fatal(err)
	}
	nw.root = nw.newNonMember("10.0.0.1")
	if nw.root.chain, err = pki.AdmitRoot(nw.founder, nw.genesis, nw.root.identity.Key(), time.Now()); err != nil {
		t.Fatal(err)
	}
	nw.root.becomeMember()
	return nw
}

// testNode is the transport layer of one node. It implements Source.
type testNode struct {
	nw          *testNetwork
	identity    *pki.Identity
	chain       pki.Chain
	network     pki.NetworkID
	host        *memnet.Host
	certificate atomic.Pointer[pki.Certificate]
	trust       atomic.Pointer[pki.Trust]
	registry    *Registry
	gate        *Gate
	pool        *Pool
	address     string // set by serve
}

func (n *testNode) Certificate() *pki.Certificate { return n.certificate.Load() }
func (n *testNode) Trust() *pki.Trust             { return n.trust.Load() }
func (n *testNode) ID() pki.ID                    { return n.identity.ID() }

// newNonMember returns a node whose certificate has no network and no chain.
func (nw *testNetwork) newNonMember(ip string) *testNode {
	nw.t.Helper()
	n := &testNode{nw: nw, identity: testutil.RandomIdentity(), host: nw.net.Host(ip), registry: NewRegistry(), gate: NewGate(GateConfig{})}
	n.trust.Store(&pki.Trust{Genesis: nw.genesis})
	n.issueCertificate(1, time.Hour)
	n.pool = NewPool(PoolConfig{Source: n, Registry: n.registry, Dial: n.host.Dial})
	nw.t.Cleanup(n.pool.Close)
	return n
}

// newMember returns a node that the root has admitted. Its certificate has epoch 1 and is valid for an hour.
func (nw *testNetwork) newMember(ip string, mode pki.Mode) *testNode {
	nw.t.Helper()
	n := nw.newNonMember(ip)
	var err error
	nomination := pki.Nomination{Mode: mode, MayNominate: mode == pki.Server}
	if n.chain, err = nw.root.chain.Admit(nw.root.identity, n.identity.Key(), nomination, time.Now()); err != nil {
		nw.t.Fatal(err)
	}
	n.becomeMember()
	return n
}

// becomeMember issues a certificate that carries the node's network and chain.
func (n *testNode) becomeMember() {
	n.network = n.nw.genesis.Network()
	n.issueCertificate(1, time.Hour)
}

// issueCertificate replaces the node's certificate.
func (n *testNode) issueCertificate(epoch uint64, life time.Duration) {
	n.nw.t.Helper()
	cert, err := pki.MintCertificate(rand.Reader, n.identity, n.network, n.chain, epoch, time.Now(), life)
	if err != nil {
		n.nw.t.Fatal(err)
	}
	n.certificate.Store(cert)
}

// revokeCertificates makes this node reject the certificates of id below minEpoch. It replaces any earlier
// revocation.
func (n *testNode) revokeCertificates(id pki.ID, minEpoch uint64) {
	n.trust.Store(&pki.Trust{Genesis: n.Trust().Genesis, MinEpoch: map[pki.ID]uint64{id: minEpoch}})
}

// serve runs server behind the node's gate until the test ends.
func (n *testNode) serve(server *grpc.Server) {
	n.nw.t.Helper()
	l, err := n.host.Listen(":0")
	if err != nil {
		n.nw.t.Fatal(err)
	}
	n.address = l.Addr().String()
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = server.Serve(n.gate.Listen(l))
	}()
	n.nw.t.Cleanup(func() {
		server.Stop()
		n.registry.CloseAll() // as a node does, because unconfirmed connections outlive the server
		<-done
	})
}

// serveGossip starts a Gossip server. Each change function may edit its configuration.
func (n *testNode) serveGossip(impl gossippb.GossipServer, change ...func(*ServerConfig)) *testNode {
	config := ServerConfig{Source: n, Registry: n.registry}
	for _, f := range change {
		f(&config)
	}
	openServices(&config)
	server := NewGossipServer(config)
	server.RegisterService(bounded(gossippb.Gossip_ServiceDesc, n.registry), impl)
	n.serve(server)
	return n
}

// openServices lets every member call the application's services in c.
func openServices(c *ServerConfig) {
	if c.Calls == nil {
		c.Calls = inflight.NewTracker(inflight.Config{})
	}
	c.Rules = map[string]*inflight.Rule{}
	for _, name := range c.Services.Names() {
		c.Rules[name] = c.Calls.NewRule(inflight.Server, name, allow.Of(config.Allow("*")))
	}
}

// serveRegistration starts a Registration server.
func (n *testNode) serveRegistration(impl gossippb.RegistrationServer) *testNode {
	server := NewRegistrationServer(ServerConfig{Source: n, Registry: n.registry})
	gossippb.RegisterRegistrationServer(server, impl)
	n.serve(server)
	return n
}

// gossipClient returns a client that calls other through the node's pool.
func (n *testNode) gossipClient(other *testNode) gossippb.GossipClient {
	n.nw.t.Helper()
	conn, err := n.pool.Conn(other.ID(), []string{other.address})
	if err != nil {
		n.nw.t.Fatal(err)
	}
	return gossippb.NewGossipClient(conn)
}

// dialUnverified connects to other with the node's certificate. It bypasses the pool and does not verify
// the server.
func (n *testNode) dialUnverified(other *testNode) *grpc.ClientConn {
	n.nw.t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+other.address, grpc.WithContextDialer(n.host.Dial), grpc.WithTransportCredentials(
		credentials.NewTLS(insecureTLSConfig(n.Certificate().TLS))))
	if err != nil {
		n.nw.t.Fatal(err)
	}
	n.nw.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// insecureTLSConfig returns a configuration that presents the given certificates and verifies nothing.
func insecureTLSConfig(certificates ...tls.Certificate) *tls.Config {
	return &tls.Config{Certificates: certificates, InsecureSkipVerify: true, NextProtos: []string{"h2"}, ClientAuth: tls.RequestClientCert}
}

// stubGossipServer calls join and push if they are set. Otherwise, its methods return empty responses.
type stubGossipServer struct {
	gossippb.UnimplementedGossipServer
	join func(context.Context) (*gossippb.JoinResponse, error)
	push func(context.Context) (*gossippb.PushResponse, error)
}

func (s stubGossipServer) Join(ctx context.Context, _ *gossippb.JoinRequest) (*gossippb.JoinResponse, error) {
	if s.join == nil {
		return &gossippb.JoinResponse{}, nil
	}
	return s.join(ctx)
}

func (s stubGossipServer) Push(ctx context.Context, _ *gossippb.PushRequest) (*gossippb.PushResponse, error) {
	if s.push == nil {
		return &gossippb.PushResponse{}, nil
	}
	return s.push(ctx)
}

func (stubGossipServer) Exchange(context.Context, *gossippb.ExchangeRequest) (*gossippb.ExchangeResponse, error) {
	return &gossippb.ExchangeResponse{}, nil
}

func (stubGossipServer) Nominations(context.Context, *gossippb.NominationsRequest) (*gossippb.NominationsResponse, error) {
	return &gossippb.NominationsResponse{}, nil
}

func (stubGossipServer) Claim(context.Context, *gossippb.ClaimRequest) (*gossippb.ClaimResponse, error) {
	return &gossippb.ClaimResponse{}, nil
}

// callJoin sends an empty Join request.
func callJoin(c gossippb.GossipClient) error {
	_, err := c.Join(context.Background(), &gossippb.JoinRequest{})
	return err
}

// advance lets d of virtual time pass.
func advance(d time.Duration) { time.Sleep(d) }

// settle advances virtual time by a second and waits until all other goroutines are blocked.
func settle() {
	synctest.Sleep(time.Second)
}

// connPair returns both ends of a connection without TLS.
func (nw *testNetwork) connPair() (client, server net.Conn) {
	nw.t.Helper()
	l, err := nw.net.Host("10.9.0.2").Listen(":0")
	if err != nil {
		nw.t.Fatal(err)
	}
	defer l.Close()
	if client, err = nw.net.Host("10.9.0.1").Dial(nw.t.Context(), l.Addr().String()); err != nil {
		nw.t.Fatal(err)
	}
	if server, err = l.Accept(); err != nil {
		nw.t.Fatal(err)
	}
	nw.t.Cleanup(func() { _, _ = client.Close(), server.Close() })
	return client, server
}

// callMethod calls method with an empty message, which decodes as any request type.
func callMethod(conn grpc.ClientConnInterface, method string) error {
	return conn.Invoke(context.Background(), method, &emptypb.Empty{}, &emptypb.Empty{})
}

// expectStatus fails the test unless err has the given code and message. An empty message expects success.
func expectStatus(t *testing.T, err error, code codes.Code, message string) {
	t.Helper()
	if message == "" {
		code = codes.OK
	}
	if got := status.Convert(err); got.Code() != code || got.Message() != message {
		t.Errorf("got %s: %s\nwant %s: %s", got.Code(), got.Message(), code, message)
	}
}
