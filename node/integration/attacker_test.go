package integration

import (
	"context"
	"crypto/rand"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/nodetest/memnet"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// attacker speaks the protocol directly, with whatever identity, chain and certificate the test gives it. It implements
// transport.Source.
type attacker struct {
	nw          *testNetwork
	identity    *pki.Identity
	genesis     pki.Genesis // of the network under attack: anybody can read it at a Registration port
	chain       pki.Chain   // zero if it is not a member
	host        *memnet.Host
	certificate atomic.Pointer[pki.Certificate]
	registry    *transport.Registry
	pool        *transport.Pool
}

func (a *attacker) Certificate() *pki.Certificate { return a.certificate.Load() }
func (a *attacker) Trust() *pki.Trust             { return &pki.Trust{Genesis: a.genesis} }
func (a *attacker) ID() pki.ID                    { return a.identity.ID() }

// unauthenticatedAttacker returns an attacker that has an identity and knows the network, but is not a member. Its
// certificate names the network, as anyone's can.
func (nw *testNetwork) unauthenticatedAttacker(ip string, member *testNode) *attacker {
	nw.t.Helper()
	identity := testutil.RandomIdentity()
	a := &attacker{nw: nw, identity: identity, genesis: member.genesis(), host: nw.net.Host(ip), registry: transport.NewRegistry()}
	a.pool = transport.NewPool(transport.PoolConfig{Source: a, Registry: a.registry, Dial: a.host.Dial})
	nw.t.Cleanup(a.pool.Close)
	a.mint(1, time.Hour)
	return a
}

// admittedAttacker returns an attacker with an admission that the test signs with the identity key of the given node.
// No node has heard of it yet.
func (nw *testNetwork) admittedAttacker(ip string, of *testNode, mode pki.Mode) *attacker {
	nw.t.Helper()
	a := nw.unauthenticatedAttacker(ip, of)
	root, chain := nw.root(of)
	nomination := pki.Nomination{Mode: mode, MayNominate: mode == pki.Server}
	var err error
	if a.chain, err = chain.Admit(root, a.identity.Key(), nomination, time.Now()); err != nil {
		nw.t.Fatal(err)
	}
	a.mint(1, time.Hour)
	return a
}

// root returns the identity and the admission chain of a running node.
func (nw *testNetwork) root(of *testNode) (*pki.Identity, pki.Chain) {
	return of.parts.Self.Identity, of.parts.Self.Member().Chain()
}

// mint gives the attacker a new, honest certificate with the given epoch and lifetime.
func (a *attacker) mint(epoch uint64, life time.Duration) {
	a.nw.t.Helper()
	cert, err := pki.MintCertificate(rand.Reader, a.identity, a.genesis.Network(), a.chain, epoch, time.Now(), life)
	if err != nil {
		a.nw.t.Fatal(err)
	}
	a.certificate.Store(cert)
}

// to returns a connection to the victim's Gossip port.
func (a *attacker) to(victim *testNode) *grpc.ClientConn {
	a.nw.t.Helper()
	conn, err := a.pool.Conn(victim.ID(), []string{victim.Info().Gossip})
	if err != nil {
		a.nw.t.Fatal(err)
	}
	return conn
}

// gossip returns a client of the victim's Gossip service.
func (a *attacker) gossip(victim *testNode) gossippb.GossipClient {
	return gossippb.NewGossipClient(a.to(victim))
}

// memberRecord returns a member record signed by the attacker. The change functions may modify it in any way that
// wire.SignMemberRecord accepts.
func (a *attacker) memberRecord(change ...func(*view.MemberRecord)) *view.MemberRecord {
	a.nw.t.Helper()
	c := view.MemberRecord{
		Name: "mallory", Mode: pki.Server, Sequence: uint64(time.Now().UnixMilli()), NotAfter: time.Now().Add(time.Hour).Unix(),
		Epoch: 1, Incarnation: 1, Anchor: view.Link{1}, Period: time.Second, Chain: a.chain, Features: view.Features,
	}
	if !a.chain.IsZero() {
		c.Mode = a.chain.Mode()
	}
	for _, f := range change {
		f(&c)
	}
	out, err := wire.SignMemberRecord(a.identity, a.genesis.Network(), c)
	if err != nil {
		a.nw.t.Fatal(err)
	}
	return out
}

// serve starts a Registration server with the attacker's certificate, and returns its address.
func (a *attacker) serve(service gossippb.RegistrationServer) string {
	server := transport.NewRegistrationServer(transport.ServerConfig{Source: a, Registry: a.registry})
	gossippb.RegisterRegistrationServer(server, service)
	return a.listen(server)
}

// serveGossip starts a Gossip server with the attacker's certificate, and returns its address.
func (a *attacker) serveGossip(service gossippb.GossipServer) string {
	server := transport.NewGossipServer(transport.ServerConfig{Source: a, Registry: a.registry})
	gossippb.RegisterGossipServer(server, service)
	return a.listen(server)
}

// listen runs server on the attacker's host until the test ends, and returns its address.
func (a *attacker) listen(server *grpc.Server) string {
	a.nw.t.Helper()
	l, err := a.host.Listen(":0")
	if err != nil {
		a.nw.t.Fatal(err)
	}
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = server.Serve(l)
	}()
	a.nw.t.Cleanup(func() {
		server.Stop()
		<-done
	})
	return l.Addr().String()
}

// registration is an attacker's stream to a Registration port, with the welcome that it received.
type registration struct {
	gossippb.Registration_RegisterClient
	welcome  *gossippb.RegisterWelcome
	exporter [pki.ExporterSize]byte
}

// register opens a registration stream, sends a hello and reads the welcome.
func (a *attacker) register(at string) registration {
	a.nw.t.Helper()
	conn, _, err := transport.DialRegistration(context.Background(), a.host.Dial, at, a.genesis.Network().Pin())
	if err != nil {
		a.nw.t.Fatal(err)
	}
	a.nw.t.Cleanup(func() { _ = conn.Close() })
	stream, err := gossippb.NewRegistrationClient(conn).Register(context.Background())
	if err != nil {
		a.nw.t.Fatal(err)
	}
	r := registration{Registration_RegisterClient: stream}
	resp, err := r.ask(&gossippb.RegisterRequest{Step: &gossippb.RegisterRequest_Hello{
		Hello: &gossippb.RegisterHello{ProtocolMin: wire.ProtocolVersion, ProtocolMax: wire.ProtocolVersion},
	}})
	if err != nil {
		a.nw.t.Fatal(err)
	}
	if r.exporter, err = transport.Exporter(stream.Context()); err != nil {
		a.nw.t.Fatal(err)
	}
	r.welcome = resp.GetWelcome()
	return r
}

// ask sends a request and returns the response.
func (r registration) ask(req *gossippb.RegisterRequest) (*gossippb.RegisterResponse, error) {
	// Send returns io.EOF if the server has ended the stream. Recv then returns the server's error.
	if err := r.Send(req); err != nil && !errors.Is(err, io.EOF) {
		return nil, err
	}
	return r.Recv()
}

// sendClaim sends a claim and returns the server's error.
func (r registration) sendClaim(c *gossippb.RegisterClaim) error {
	_, err := r.ask(&gossippb.RegisterRequest{Step: &gossippb.RegisterRequest_Claim{Claim: c}})
	return err
}

// claim returns a claim that is bound to this connection, and signed with the token and the attacker's identity.
func (r registration) claim(a *attacker, token pki.Token, record *view.MemberRecord) *gossippb.RegisterClaim {
	a.nw.t.Helper()
	acceptor, err := pki.KeyFrom(r.welcome.GetContact().GetKey())
	if err != nil {
		a.nw.t.Fatal(err)
	}
	binding := wire.Bind(a.genesis.Network(), acceptor.ID(), r.exporter, [pki.NonceSize]byte(r.welcome.GetNonce()), token.ID(), record)
	tokenSignature, identitySignature, err := token.Claim(a.identity, binding)
	if err != nil {
		a.nw.t.Fatal(err)
	}
	return wire.EncodeRegisterClaim(pki.Claim{
		Binding: binding, Nominator: token.Nominator, TokenKey: token.Key(), JoinerKey: a.identity.Key(), TokenSignature: tokenSignature, IdentitySignature: identitySignature,
	}, record, token)
}
