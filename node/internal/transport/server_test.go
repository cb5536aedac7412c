package transport

import (
	"bytes"
	"context"
	"log/slog"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/peer"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// A handler's panic fails only its own call. Repeated panics are logged once, and again after some time.
func TestPanicEndsTheCallOnly(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		var log bytes.Buffer
		nw.root.serveGossip(stubGossipServer{
			join: func(context.Context) (*gossippb.JoinResponse, error) { panic("no such luck") },
		}, func(c *ServerConfig) { c.Log = slog.New(slog.NewTextHandler(&log, nil)) })
		for range 3 {
			expectStatus(t, callJoin(n.gossipClient(nw.root)), codes.Internal, "/g2g.gossip.v1.Gossip/Join: internal error")
		}
		if _, err := n.gossipClient(nw.root).Push(t.Context(), &gossippb.PushRequest{}); err != nil {
			t.Errorf("after the panics: %v", err)
		}
		if out := log.String(); strings.Count(out, "no such luck") != 1 || !strings.Contains(out, "server_test.go") || !strings.Contains(out, "in=/g2g.gossip.v1.Gossip/Join") {
			t.Errorf("got log %s, want the panic once, with its stack and method", out)
		}
		advance(2 * time.Minute)
		_ = callJoin(n.gossipClient(nw.root))
		if got := strings.Count(log.String(), "no such luck"); got != 2 {
			t.Errorf("the panic was logged %d times after two minutes, want 2", got)
		}
	})
}

// After a panic in one registration, another one works on the same connection.
func TestPanicInARegistrationEndsTheCallOnly(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		nw.root.serveRegistration(new(registrar))
		conn := nw.newNonMember("10.0.0.2").dial(nw.root)
		// The stub server panics on a ready message.
		_, err := ask(nw.root.begin(conn), &gossippb.RegisterRequest{Step: &gossippb.RegisterRequest_Ready{}})
		expectStatus(t, err, codes.Internal, "/g2g.gossip.v1.Registration/Register: internal error")
		if _, err := ask(nw.root.begin(conn), aHello); err != nil {
			t.Errorf("after the panic: %v", err)
		}
	})
}

// The server limits gossip requests and responses to MaxMessage, and an oversized request through the pool fails too.
func TestMessagesAreBounded(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		// Push responds with a message that is one byte too large.
		nw.root.serveGossip(stubGossipServer{push: func(context.Context) (*gossippb.PushResponse, error) {
			r := &gossippb.PushResponse{}
			r.ProtoReflect().SetUnknown(unknown(MaxMessage + 1))
			return r, nil
		}})
		joinWithPayload := func(size int) error {
			_, err := gossippb.NewGossipClient(n.dialUnverified(nw.root)).Join(context.Background(), &gossippb.JoinRequest{Beat: make([]byte, size)})
			return err
		}
		if err := joinWithPayload(MaxMessage - 100); err != nil {
			t.Errorf("request just below the limit: %v", err)
		}
		// The field's tag and length add 4 bytes to the payload.
		expectStatus(t, joinWithPayload(MaxMessage), codes.ResourceExhausted,
			"grpc: received message larger than max (65540 vs. 65536)")
		_, err := gossippb.NewGossipClient(n.dialUnverified(nw.root)).Push(t.Context(), &gossippb.PushRequest{})
		expectStatus(t, err, codes.ResourceExhausted, "trying to send message larger than max (65537 vs. 65536)")
		if _, err := n.gossipClient(nw.root).Join(t.Context(), &gossippb.JoinRequest{Beat: make([]byte, MaxMessage)}); err == nil || !strings.Contains(err.Error(), "larger than max") {
			t.Errorf("oversized request through the pool: got %v, want a size error", err)
		}
	})
}

// unknown returns an unknown protobuf field of size bytes in total.
func unknown(size int) []byte {
	// The field starts with a tag of two bytes and a varint length of three.
	b := append([]byte{0xfa, 0x7f}, byte((size-5)&127|128), byte((size-5)>>7&127|128), byte((size-5)>>14))
	return append(b, make([]byte, size-len(b))...)
}

// Third-party services expect the credentials.TLSInfo that gRPC's own TLS credentials provide.
func TestAuthInfoIsPlain(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		var got credentials.AuthInfo
		nw.root.serveGossip(stubGossipServer{join: func(ctx context.Context) (*gossippb.JoinResponse, error) {
			p, _ := peer.FromContext(ctx)
			got = p.AuthInfo
			return &gossippb.JoinResponse{}, nil
		}})
		expectStatus(t, callJoin(n.gossipClient(nw.root)), codes.OK, "")
		info, ok := got.(credentials.TLSInfo)
		if !ok || info.SecurityLevel != credentials.PrivacyAndIntegrity || len(info.State.PeerCertificates) != 1 {
			t.Errorf("got %T with %+v, want TLSInfo with PrivacyAndIntegrity and one certificate", got, info.CommonAuthInfo)
		}
	})
}

// No call fails while both ends rotate their certificates every second and revoke old epochs.
func TestCertificateRotationFailsNoCall(t *testing.T) {
	testenv.Long(t)
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		nw.root.serveGossip(stubGossipServer{join: func(context.Context) (*gossippb.JoinResponse, error) {
			advance(3 * time.Millisecond)
			return &gossippb.JoinResponse{}, nil
		}}, func(c *ServerConfig) { c.MaxConnectionAge = time.Second })
		var calls, failures atomic.Int64
		stop := make(chan struct{})
		var callers sync.WaitGroup
		// Four callers keep calls in flight throughout.
		for range 4 {
			callers.Go(func() {
				for {
					select {
					case <-stop:
						return
					default:
					}
					calls.Add(1)
					if err := callJoin(n.gossipClient(nw.root)); err != nil {
						failures.Add(1)
						t.Error(err)
					}
				}
			})
		}
		seenCertificates := make(map[[32]byte]bool)
		// Rotate 12 times. Connections are replaced after about a second, so none still uses a certificate that is more
		// than three epochs old.
		for epoch := uint64(2); epoch < 14; epoch++ {
			settle()
			n.issueCertificate(epoch, time.Hour)
			nw.root.issueCertificate(epoch, time.Hour)
			if epoch > 3 {
				n.revokeCertificates(nw.root.ID(), epoch-3)
				nw.root.revokeCertificates(n.ID(), epoch-3)
			}
			for _, r := range []*Registry{n.registry, nw.root.registry} {
				for _, id := range []pki.ID{n.ID(), nw.root.ID()} {
					if claims, ok := r.Certificate(id); ok {
						seenCertificates[claims.Hash] = true
					}
				}
			}
		}
		close(stop)
		callers.Wait()
		t.Logf("%d calls, %d certificates seen", calls.Load(), len(seenCertificates))
		// The lower bounds show that calls really ran, and that most of the 24 new certificates were really presented.
		if failures.Load() != 0 || calls.Load() < 1000 || len(seenCertificates) < 16 {
			t.Errorf("got %d calls, %d failures and %d certificates; want at least 1000, none and at least 16",
				calls.Load(), failures.Load(), len(seenCertificates))
		}
	})
}

// A node that serves its gossip port before it has joined a network refuses calls instead of panicking.
func TestServerWithoutNetworkRefuses(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		lone := nw.newNonMember("10.0.0.3")
		lone.trust.Store(nil)
		lone.serveGossip(stubGossipServer{})
		expectStatus(t, callMethod(n.dialUnverified(lone), "/g2g.gossip.v1.Gossip/Join"), codes.PermissionDenied,
			"refused /g2g.gossip.v1.Gossip/Join: not a member of this network: this node has no network")
	})
}

// Server credentials refuse a client handshake and the reverse, and handshakeDone refuses a connection without TLS.
func TestCredentialsHaveOneDirection(t *testing.T) {
	for _, c := range []credentials.TransportCredentials{serverCredentials{}, peerCredentials{}, handshakeDone{}} {
		if !reflect.DeepEqual(c.Clone(), c) || c.Info().SecurityProtocol != "tls" {
			t.Errorf("%T: Clone differs from the original, or the security protocol is not tls", c)
		}
	}
	if _, _, err := (serverCredentials{}).ClientHandshake(t.Context(), "", nil); err == nil || err.Error() != "server credentials cannot be used for a client handshake" {
		t.Errorf("ClientHandshake with server credentials: got %v, want a refusal", err)
	}
	if _, _, err := (peerCredentials{}).ServerHandshake(nil); err == nil || err.Error() != "client credentials cannot be used for a server handshake" {
		t.Errorf("ServerHandshake with client credentials: got %v, want a refusal", err)
	}
	if _, _, err := (handshakeDone{}).ClientHandshake(t.Context(), "", new(fakeConn)); err == nil || err.Error() != "the connection has not completed a TLS handshake" {
		t.Errorf("ClientHandshake on a connection without TLS: got %v, want a refusal", err)
	}
}
