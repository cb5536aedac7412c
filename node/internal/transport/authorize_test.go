package transport

import (
	"context"
	"flag"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/protobuf/types/known/emptypb"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/gossippb"
)

var update = flag.Bool("update", false, "write the table into docs/internals/threats.md")

// extra describes an application's service.
var extra = grpc.ServiceDesc{
	ServiceName: "test.Extra", HandlerType: (*any)(nil),
	Methods: []grpc.MethodDesc{{MethodName: "Unary", Handler: func(_ any, ctx context.Context, _ func(any) error, wrap grpc.UnaryServerInterceptor) (any, error) {
		info := &grpc.UnaryServerInfo{FullMethod: "/test.Extra/Unary"}
		return wrap(ctx, nil, info, func(context.Context, any) (any, error) { return &emptypb.Empty{}, nil })
	}}},
	Streams: []grpc.StreamDesc{{StreamName: "Stream", ServerStreams: true, Handler: func(any, grpc.ServerStream) error { return nil }}},
}

// Each kind of caller may call only the methods that the authorization table allows. A refused call closes its connection.
func TestAuthorizationTableIsEnforced(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		server := NewGossipServer(ServerConfig{Source: nw.root, Registry: nw.root.registry})
		gossippb.RegisterGossipServer(server, stubGossipServer{})
		gossippb.RegisterRegistrationServer(server, gossippb.UnimplementedRegistrationServer{})
		server.RegisterService(&extra, nil)
		nw.root.serve(server)
		revoked := nw.newMember("10.0.0.6", pki.Server)
		nw.root.revokeCertificates(revoked.ID(), 2) // its certificate has epoch 1
		const notMember = "not a member of this network: its leaf is for another network"
		const gossip, push = "/g2g.gossip.v1.Gossip/", "/g2g.gossip.v1.Gossip/Push"
		for _, c := range []struct {
			who    string
			caller *testNode
			method string
			why    string // the reason for the refusal; empty if the call is allowed
		}{
			{"server", nw.newMember("10.0.0.2", pki.Server), gossip + "Join", ""},
			{"server", nw.newMember("10.0.0.2", pki.Server), gossip + "Exchange", ""},
			{"server", nw.newMember("10.0.0.2", pki.Server), push, ""},
			{"server", nw.newMember("10.0.0.2", pki.Server), gossip + "Nominations", ""},
			{"server", nw.newMember("10.0.0.2", pki.Server), gossip + "Claim", ""},
			{"server", nw.newMember("10.0.0.2", pki.Server), "/g2g.gossip.v1.Registration/Register", "not allowed in server mode"},
			{"server", nw.newMember("10.0.0.2", pki.Server), "/test.Extra/Unary", ""},
			{"server", nw.newMember("10.0.0.2", pki.Server), "/g2g.gossip.v1.Gossip/Other", "not allowed in server mode"},
			{"server", nw.newMember("10.0.0.2", pki.Server), "/g2g.other.Extra/Unary", "not allowed in server mode"},
			{"server", nw.newMember("10.0.0.2", pki.Server), "/g2g/Unary", "not allowed in server mode"},
			{"client", nw.newMember("10.0.0.3", pki.Client), gossip + "Join", ""},
			{"client", nw.newMember("10.0.0.3", pki.Client), gossip + "Exchange", ""},
			{"client", nw.newMember("10.0.0.3", pki.Client), push, "not allowed in client mode"},
			{"client", nw.newMember("10.0.0.3", pki.Client), gossip + "Nominations", "not allowed in client mode"},
			{"client", nw.newMember("10.0.0.3", pki.Client), gossip + "Claim", "not allowed in client mode"},
			{"client", nw.newMember("10.0.0.3", pki.Client), "/g2g.gossip.v1.Registration/Register", "not allowed in client mode"},
			{"client", nw.newMember("10.0.0.3", pki.Client), "/test.Extra/Unary", ""},
			{"client", nw.newMember("10.0.0.3", pki.Client), "/g2g.other.Extra/Unary", "not allowed in client mode"},
			{"non-member", nw.newNonMember("10.0.0.4"), gossip + "Join", notMember},
			{"non-member", nw.newNonMember("10.0.0.4"), "/g2g.gossip.v1.Registration/Register", notMember},
			{"non-member", nw.newNonMember("10.0.0.4"), "/test.Extra/Unary", notMember},
			{"non-member", nw.newNonMember("10.0.0.4"), "/test.Extra/Stream", notMember},
			{"non-member", nw.newNonMember("10.0.0.4"), "/test.Other/Unary", notMember},
			{"non-member", nw.newNonMember("10.0.0.4"), "/g2g.other.Extra/Unary", notMember},
			{"foreign", nw.foreignNetwork().newMember("10.0.0.5", pki.Server), gossip + "Join", notMember},
			{"foreign", nw.foreignNetwork().newMember("10.0.0.5", pki.Server), "/test.Extra/Unary", notMember},
			{"revoked", revoked, "/test.Extra/Unary", "not a member of this network: leaf epoch 1 is revoked, 2 is the lowest accepted"},
			{"revoked", revoked, gossip + "Join", "not a member of this network: leaf epoch 1 is revoked, 2 is the lowest accepted"},
		} {
			want := ""
			if c.why != "" {
				want = "refused " + c.method + ": " + c.why
			}
			t.Log(c.who, c.method)
			conn := c.caller.dialUnverified(nw.root)
			code := codes.PermissionDenied
			if c.who == "revoked" {
				code = codes.Unauthenticated
			}
			expectStatus(t, callMethod(conn, c.method), code, want)
			settle()
			if open := conn.GetState() == connectivity.Ready; open != (want == "") {
				t.Errorf("a second later the connection is %s, want it open only if the call was allowed", conn.GetState())
			}
			_ = conn.Close()
		}
		// 19 of the cases above are refused.
		if counts := nw.root.registry.Counts(); counts.Refused != 19 {
			t.Errorf("got %d refusals, want 19", counts.Refused)
		}
	})
}

// A handler can read the caller's verified identity, mode and IP address from its context.
func TestHandlersKnowTheirCaller(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Client)
		var caller pki.Member
		var known bool
		var host string
		nw.root.serveGossip(stubGossipServer{join: func(ctx context.Context) (*gossippb.JoinResponse, error) {
			caller, known = MemberFrom(ctx)
			host = ObservedHost(ctx)
			return &gossippb.JoinResponse{}, nil
		}})
		if err := callJoin(n.gossipClient(nw.root)); err != nil {
			t.Fatal(err)
		}
		if !known || caller.ID != n.ID() || caller.Mode() != pki.Client || host != "10.0.0.2" {
			t.Errorf("got known = %t and caller %s in %s mode from %q, want the client at 10.0.0.2",
				known, caller.ID, caller.Mode(), host)
		}
		if _, ok := MemberFrom(t.Context()); ok || ObservedHost(t.Context()) != "" {
			t.Error("a context without a call has a caller or an observed host")
		}
	})
}

// A revocation after the handshake takes effect at the caller's next call.
func TestCallerIsVerifiedAtEveryCall(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		nw.root.serveGossip(stubGossipServer{})
		conn := n.dialUnverified(nw.root)
		const method = "/g2g.gossip.v1.Gossip/Join"
		expectStatus(t, callMethod(conn, method), codes.OK, "")
		// The caller's certificate has epoch 1, so it survives a minimum epoch of 1, but not one of 2.
		nw.root.revokeCertificates(n.ID(), 1)
		expectStatus(t, callMethod(conn, method), codes.OK, "")
		nw.root.revokeCertificates(n.ID(), 2)
		expectStatus(t, callMethod(conn, method), codes.Unauthenticated, "refused "+method+": not a member of this network: leaf epoch 1 is revoked, 2 is the lowest accepted")
		settle()
		if conn.GetState() == connectivity.Ready {
			t.Error("the connection is still open")
		}
		// A new connection with a certificate of the minimum epoch is accepted.
		n.issueCertificate(2, time.Hour)
		expectStatus(t, callJoin(n.gossipClient(nw.root)), codes.OK, "")
	})
}

// Calls on an open connection are refused once the caller's certificate has been expired for longer than pki.Tolerance.
func TestCertificateExpiresOnOpenConnection(t *testing.T) {
	testutil.Bubble(t, func(t *testing.T) {
		nw := newNetwork(t)
		n := nw.newMember("10.0.0.2", pki.Server)
		// The server's certificate outlasts the caller's, which is valid for an hour.
		nw.root.issueCertificate(1, 24*time.Hour)
		nw.root.serveGossip(stubGossipServer{})
		client := n.gossipClient(nw.root)
		expiry := n.Certificate().Claims.NotAfter
		expectStatus(t, callJoin(client), codes.OK, "")
		advance(time.Until(expiry.Add(pki.Tolerance - time.Second)))
		expectStatus(t, callJoin(client), codes.OK, "")
		advance(time.Second)
		settle()
		expectStatus(t, callJoin(client), codes.PermissionDenied,
			"refused /g2g.gossip.v1.Gossip/Join: the connection's leaf expired at 2000-01-01 01:00:00 UTC: connect anew")
		// The refusal closes the connection, and the next one presents the new certificate.
		n.issueCertificate(2, time.Hour)
		settle()
		expectStatus(t, callJoin(client), codes.OK, "")
	})
}

// These markers enclose the authorization table in docs/internals/threats.md.
const markersBegin, markersEnd = "<!-- authorisation -->\n", "<!-- end of authorisation -->\n"

// The table in docs/internals/threats.md is the one that Table returns. The -update flag rewrites it.
func TestAuthorizationTableMatchesDocs(t *testing.T) {
	file := filepath.Join("..", "..", "..", "docs", "internals", "threats.md")
	doc, err := os.ReadFile(file)
	if err != nil {
		t.Fatal(err)
	}
	before, rest, hasBegin := strings.Cut(string(doc), markersBegin)
	got, after, hasEnd := strings.Cut(rest, markersEnd)
	if !hasBegin || !hasEnd {
		t.Fatalf("docs/internals/threats.md has no %q and %q", markersBegin, markersEnd)
	}
	want := documented()
	if *update {
		if err := os.WriteFile(file, []byte(before+markersBegin+want+markersEnd+after), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	if got != want {
		t.Errorf("docs/internals/threats.md has\n%swhere the code has\n%s(-update writes it)", got, want)
	}
}

// documented renders the authorization table as Markdown, with one row for the methods that have the same callers.
func documented() string {
	yes := map[bool]string{true: "yes", false: "no"}
	methods := map[string][]string{}
	for _, r := range Table() {
		callers := fmt.Sprintf("%s | %s | %s", yes[r.Anonymous], yes[r.Client], yes[r.Server])
		methods[callers] = append(methods[callers], "`"+path.Base(r.Method)+"`")
	}

	var b strings.Builder
	b.WriteString("| Method | Non-member | Client mode | Server mode |\n| --- | --- | --- | --- |\n")
	for _, callers := range slices.Sorted(maps.Keys(methods)) {
		fmt.Fprintf(&b, "| %s | %s |\n", strings.Join(methods[callers], ", "), callers)
	}
	b.WriteString("| Any method outside the `g2g` and `g2g.*` packages | no | yes | yes |\n")
	return b.String()
}

// Every method has a rule, and every rule has a method.
func TestTableIsComplete(t *testing.T) {
	rules := make(map[string]bool)
	for _, r := range Table() {
		rules[r.Method] = true
	}
	methods := 0
	for _, service := range []grpc.ServiceDesc{gossippb.Gossip_ServiceDesc, gossippb.Registration_ServiceDesc} {
		var names []string
		for _, m := range service.Methods {
			names = append(names, m.MethodName)
		}
		for _, s := range service.Streams {
			names = append(names, s.StreamName)
		}
		for _, name := range names {
			methods++
			if method := "/" + service.ServiceName + "/" + name; !rules[method] {
				t.Errorf("%s has no rule", method)
			}
		}
	}
	if methods != len(rules) {
		t.Errorf("%d rules for %d methods", len(rules), methods)
	}
}
