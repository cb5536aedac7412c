package integration

import (
	"cmp"
	"context"
	"io"
	"net"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	grpchealth "google.golang.org/grpc/health"
	"google.golang.org/grpc/health/grpc_health_v1"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/proto/reason"
)

// A failingNode accepts every edit, and answers tests and connections from its snapshot.
type failingNode struct{ checkingNode }

func (failingNode) Config(context.Context, *adminpb.ConfigRequest) (*adminpb.ConfigResponse, error) {
	settings := []*adminpb.Setting{{Key: "route", Live: true, Origin: "default"}, {Key: "forward", Live: true, Origin: "default"}}
	return &adminpb.ConfigResponse{Reloadable: true, Settings: settings}, nil
}

func (failingNode) Reload(context.Context, *adminpb.ReloadRequest) (*adminpb.ReloadResponse, error) {
	return &adminpb.ReloadResponse{}, nil
}

func (n failingNode) Connect(stream adminpb.Admin_ConnectServer) error {
	return stream.Send(&adminpb.ConnectResponse{Path: n.Shows[0].GetSelf().GetForwards()[0].GetChecks()[0]})
}

// Every command gives the same fix for a cause. A current node's reason decides whatever its sentence says, and a node
// without reasons is understood from its sentence.
func TestCommandsAgreeOnAdvice(t *testing.T) {
	self, production, other := clitest.FakeID(1), clitest.FakeID(2), clitest.FakeID(3)
	type (
		rule  = adminpb.ProxyRule
		check = adminpb.PathCheck
	)
	for _, c := range []struct {
		name    string
		route   *rule
		check   *check
		state   string // of production, if it provides the service
		connect bool   // the fix also applies without a forward
		want    string
	}{
		{name: "backend down", route: &rule{}, want: "start the backend"},
		{name: "not serving", route: &rule{Reason: "not_serving"}, want: "is not ready"},
		{name: "hung", route: &rule{Reason: "check_timeout"}, want: "check its load"},
		{name: "silent", route: &rule{Reason: "connect_timeout"}, want: "any firewall"},
		{name: "not gRPC", route: &rule{Reason: "not_grpc"}, want: "g2g route add db --protocol tcp --replace"},
		{name: "not gRPC, without a reason", route: &rule{Error: "error reading server preface: EOF"}, want: "--protocol tcp"},
		{name: "no provider", check: &check{Cause: "no_provider"}, connect: true, want: "g2g route add"},
		{name: "tags", check: &check{Cause: "no_provider", Reason: "missing_tags"}, connect: true, want: "g2g tags set"},
		{name: "split port", check: &check{Cause: "no_provider", Reason: "split_port"}, want: "a separate port"},
		{name: "own route", check: &check{Cause: "no_provider", ProviderId: self}, want: "--replace --local"},
		{name: "excluded", check: &check{Cause: "excluded", ProviderId: other}, connect: true, want: "g2g forward allow db " + other},
		{name: "production left", check: &check{Cause: "excluded", ProviderId: other}, state: "left", connect: true, want: "start the node of"},
		{name: "production late", check: &check{Cause: "excluded", ProviderId: other}, state: "late", connect: true, want: "restore node-b"},
		{name: "protocol", check: &check{Cause: "protocol", ProviderId: other, OfferedProtocol: "tcp"}, want: "--protocol tcp"},
		{name: "other services", check: &check{Cause: "protocol", Reason: "other_services"}, want: "--protocol grpc-app"},
		{name: "denied", check: &check{Cause: "denied", ProviderId: other}, connect: true, want: "g2g route allow db " + self},
		{name: "unreachable", check: &check{Cause: "unreachable", ProviderId: other}, connect: true, want: "g2g why " + other},
	} {
		t.Run(c.name, func(t *testing.T) {
			s := ownPorts(t, clitest.FakeSnapshot())
			s.Self.Diagnosed = true
			if c.state != "" {
				s.Peers[0].State = c.state
				s.Peers[0].Offers = []*adminpb.Offer{{Service: "db"}}
			}

			var advice string
			address := closedPort(t)
			commands := []string{"why --service db", "doctor", "status -o json", "top --once --view services --size 500x40"}
			if c.route != nil {
				s.Self.Routes = []*rule{{
					Service: "db", Address: address, Health: health.Unhealthy, Reason: c.route.GetReason(), Error: cmp.Or(c.route.GetError(), "reworded"),
				}}
				s.Self.Findings = []*adminpb.Finding{{Kind: "backend", Advice: "outdated"}}
				advice = health.BackendAdvice(s.Self.Routes[0])
				commands = append(commands, "route add db --allow * --backend "+address)
			} else {
				c.check.TimeMs = s.GetTimeMs()
				c.check.Message = "reworded"
				s.Self.Forwards = []*rule{{Service: "db", Address: "127.0.0.1:0", Allow: []string{production}, Checks: []*check{c.check}}}
				s.Self.Findings = []*adminpb.Finding{{Kind: "forward", Advice: "outdated"}}
				advice = health.ChecksIn(s, s.Self.Forwards[0])[0].Advice
				commands = append(commands, "forward add db --allow * --listen 127.0.0.1:0")
			}
			if c.connect {
				commands = append(commands, "connect db")
			}
			clitest.WantContains(t, advice, c.want)

			fake := &clitest.FakeNode{Shows: []*adminpb.Snapshot{s}}
			clitest.ServeAdmin(t, fake, failingNode{checkingNode{fake}})
			for _, command := range commands {
				got := run(t, "", []string{"G2G_DIR=" + fake.Dir}, strings.Fields(command)...)
				unwrapped := strings.Join(strings.Fields(strings.ReplaceAll(got.out+got.err, `\"`, `"`)), " ")
				for line := range strings.Lines(advice) {
					if !strings.Contains(unwrapped, strings.TrimSpace(line)) {
						t.Errorf("g2g %s lacks the advice %q:\n%s", command, line, unwrapped)
					}
				}
			}
		})
	}
}

// A new forward can take the provider away from the reflection on its port, so forward add tests that too.
func TestForwardAddWarnsOfASplitPort(t *testing.T) {
	const address, reflection = "127.0.0.1:0", "grpc.reflection.v1.ServerReflection"
	s := ownPorts(t, clitest.FakeSnapshot())
	s.Self.Forwards = []*adminpb.ProxyRule{
		{Service: reflection, Address: address, Checks: []*adminpb.PathCheck{{Cause: "no_provider", Reason: "split_port"}}},
		{Service: "bank.Api", Address: address, Providers: 1},
	}
	fake := &clitest.FakeNode{Shows: []*adminpb.Snapshot{s}}
	clitest.ServeAdmin(t, fake, failingNode{checkingNode{fake}})

	got := run(t, "", []string{"G2G_DIR=" + fake.Dir}, "forward", "add", "bank.Api", "--allow", "*", "--listen", address)
	clitest.WantContains(t, got.err, "warning: the forward for "+reflection+" reaches no server", "a separate port")
}

// A real node reports why each backend fails, and doctor gives each its own fix.
func TestNodeReportsWhyABackendFails(t *testing.T) {
	// greeter starts a server that sends a greeting, or closes at once if that is empty.
	greeter := func(greeting string) string {
		l := ownListener(t)
		greet := func(conn net.Conn) {
			defer conn.Close()
			if greeting != "" {
				_, _ = io.WriteString(conn, greeting)
				_, _ = io.Copy(io.Discard, conn)
			}
		}
		go func() {
			for conn, err := l.Accept(); err == nil; conn, err = l.Accept() {
				go greet(conn)
			}
		}()
		return l.Addr().String()
	}

	unready, server, checker := ownListener(t), grpc.NewServer(), grpchealth.NewServer()
	checker.Shutdown()
	grpc_health_v1.RegisterHealthServer(server, checker)
	go func() { _ = server.Serve(unready) }()
	defer server.Stop()

	want := map[string]reason.Code{"http": reason.NotGRPC, "ssh": reason.NotGRPC, "closes": reason.NotGRPC, "unready": reason.NotServing}
	n := nodetest.Start(t, 1, func(_ int, cfg *node.Config, opt *node.Options) {
		opt.NoAdmin = false
		cfg.Routes = []config.Rule{
			{Service: "http", Address: greeter("HTTP/1.1 400 Bad Request\r\n\r\n")}, {Service: "ssh", Address: greeter("SSH-2.0-OpenSSH_9.2\r\n")},
			{Service: "closes", Address: greeter("")}, {Service: "unready", Address: unready.Addr().String()},
		}
	})[0]
	dir := filepath.Dir(n.Info().Admin)

	dial := func(ctx context.Context, _ string) (net.Conn, error) {
		return new(net.Dialer).DialContext(ctx, "unix", n.Info().Admin)
	}
	conn, err := grpc.NewClient("passthrough:///admin", grpc.WithContextDialer(dial), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	s, err := adminpb.NewAdminClient(conn).CheckService(t.Context(), &adminpb.FindRequest{})
	if err != nil || len(s.GetSelf().GetRoutes()) != len(want) {
		t.Fatalf("got %v, %v, want %d routes", s, err, len(want))
	}

	doctor := strings.Join(strings.Fields(run(t, "", nil, "doctor", "--dir", dir).out), " ")
	for _, r := range s.GetSelf().GetRoutes() {
		if want := string(want[r.GetService()]); r.GetReason() != want {
			t.Errorf("%s: got reason %q for %q, want %q", r.GetService(), r.GetReason(), r.GetError(), want)
		}
		clitest.WantContains(t, doctor, health.BackendAdvice(r))
	}
}

func TestDoctorTakesTheCauseOfIsolationFromTheFinding(t *testing.T) {
	s := ownPorts(t, clitest.FakeSnapshot())
	s.Self.Diagnosed = true
	s.Self.Findings = []*adminpb.Finding{{Kind: "isolated", LastError: new("no link"), Advice: "plug it in; then wait"}}
	f := clitest.ServeFake(t, &clitest.FakeNode{Shows: []*adminpb.Snapshot{s}, EventLog: []*adminpb.Event{{Kind: "isolated", Detail: "a: b; c"}}})
	clitest.WantContains(t, run(t, "", nil, "doctor", "--dir", f.Dir).out, "last error: no link", "plug it in; then wait")
}
