package integration

import (
	"cmp"
	"fmt"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/reflection"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/testutil"
)

// registerEcho is an Options.Setup that registers test.Echo.
func registerEcho(n *node.Node) error {
	new(echoService).register(n)
	return nil
}

// joinWith starts node 1 with opt, and has it join the nominator's network.
func (nw *testNetwork) joinWith(nominator *testNode, opt node.Options) *testNode {
	nw.t.Helper()
	tn := nw.newNode(1)
	opt.Token = nominator.newToken(node.NominateRequest{}).Reveal()
	testutil.NoError(nw.t, tn.startWith(nw.t.Context(), opt))
	nominator.awaitProviders("test.Echo", 1)
	return tn
}

// A service that Setup registers is advertised, called, observed, listed by reflection and withdrawn like any other.
func TestRegisterServiceInSetup(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		t, caller, program := nw.t, nw.startFounder(), newCheckedEcho(serving)
		var observed callCounter
		provider := nw.joinWith(caller, node.Options{
			Services: func(r grpc.ServiceRegistrar) { reflection.RegisterV1(r.(reflection.GRPCServer)) },
			Setup: func(n *node.Node) error {
				healthpb.RegisterHealthServer(n, program)
				return registerEcho(n)
			},
			Allow: openServices, StatsHandler: &observed,
		})
		conn := caller.dialPeer(provider.name)
		if err := callEcho(conn, 0); err != nil || observed.Load() != 1 {
			t.Errorf("got %v, and the stats handler saw %d calls; want no error and 1", err, observed.Load())
		}

		stream := testutil.Must(reflectionpb.NewServerReflectionClient(conn).ServerReflectionInfo(t.Context()))
		testutil.NoError(t, stream.Send(&reflectionpb.ServerReflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_ListServices{}}))
		expectContains(t, "reflection", testutil.Must(stream.Recv()).GetListServicesResponse().String(), "test.Echo")
		testutil.NoError(t, stream.CloseSend())

		program.Shutdown()
		caller.awaitProviders("test.Echo", 0)
	})
}

// The list of a service that Setup registers comes from SetAllow, from its own entry in Options.Allow, or from "*".
func TestListOfServiceInSetup(t *testing.T) {
	type lists = map[string]node.AllowList
	everyone, nobody := node.Allow("*"), node.Allow()
	for name, c := range map[string]struct {
		given lists
		set   node.AllowList
		want  codes.Code
	}{
		"its own entry allows":  {given: lists{"test.Echo": everyone, "*": nobody}, want: codes.OK},
		"its own entry refuses": {given: lists{"test.Echo": nobody, "*": everyone}, want: codes.PermissionDenied},
		"the default refuses":   {given: lists{"*": nobody}, want: codes.PermissionDenied},
		"only SetAllow":         {set: everyone, want: codes.OK},
		"SetAllow refuses":      {given: lists{"test.Echo": everyone}, set: nobody, want: codes.PermissionDenied},
	} {
		t.Run(name, func(t *testing.T) {
			runNetwork(t, time.Millisecond, func(nw *testNetwork) {
				caller := nw.startFounder()
				provider := nw.joinWith(caller, node.Options{Allow: c.given, Setup: func(n *node.Node) error {
					new(echoService).register(n)
					if !c.set.IsSet() {
						return nil
					}
					return n.SetAllow("test.Echo", c.set)
				}})
				if err := callEcho(caller.dialPeer(provider.name), 0); status.Code(err) != c.want {
					nw.t.Errorf("got %v, want %s", err, c.want)
				}
			})
		})
	}
}

// Start fails for a service that Setup cannot register, and leaves the data directory usable.
func TestInvalidServiceInSetupFailsStart(t *testing.T) {
	listen := func(n *node.Node) error {
		_, err := n.Listen("test.Echo", node.Allow())
		return err
	}
	inOrder := func(first, second func(*node.Node) error) func(*node.Node) error {
		return func(n *node.Node) error { return cmp.Or(first(n), second(n)) }
	}
	reserved := func(n *node.Node) error {
		n.RegisterService(&grpc.ServiceDesc{ServiceName: "g2g.Mine"}, nil)
		return nil
	}
	var kept *grpc.Server
	onKeptServer := func(*node.Node) error {
		new(echoService).register(kept)
		return nil
	}
	keep := func(s *grpc.Server) { kept = s }

	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		tn := nw.startFounder()
		tn.stop()
		for want, opt := range map[string]node.Options{
			"has no allow list":               {Setup: registerEcho},
			"the service is not registered":   {Setup: registerEcho, Allow: map[string]node.AllowList{"test.Ecko": node.Allow(), "*": node.Allow("*")}},
			"are reserved":                    {Setup: reserved, Allow: openServices},
			"registered twice":                {Setup: registerEcho, Services: new(echoService).register, Allow: openServices},
			"provides it through Node.Listen": {Setup: inOrder(listen, registerEcho), Allow: openServices},
			"already provides this service":   {Setup: inOrder(registerEcho, listen), Allow: openServices},
			"after Options.GRPCServer":        {Setup: onKeptServer, GRPCServer: keep, Allow: openServices},
		} {
			expectErrorContains(nw.t, tn.startWith(nw.t.Context(), opt), want)
		}

		opt := node.Options{Setup: registerEcho, Allow: openServices}
		tn.cfg.Routes = []config.Rule{{Service: "test.Echo", Address: "127.0.0.1:1", Allow: node.Allow()}}
		expectErrorContains(nw.t, tn.startWith(nw.t.Context(), opt), "already serves it")
		tn.cfg.Routes = nil
		testutil.NoError(nw.t, tn.startWith(nw.t.Context(), opt))
	})
}

// RegisterService panics after Setup.
func TestRegisterServiceAfterSetupPanics(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		tn := nw.startFounder()
		defer func() { expectContains(nw.t, "the panic", fmt.Sprint(recover()), "only during Options.Setup") }()
		new(echoService).register(tn)
	})
}
