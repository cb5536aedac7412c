package e2e

import (
	"context"
	"log/slog"
	"os"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/node"
)

// A Go service that reports NOT_SERVING gets no new call from a forward of the previous release while another provider is
// ready, and no call fails. The upgrade step of .ci/run sets BASELINE_BINARY.
func TestOldCallerFollowsReadiness(t *testing.T) {
	baseline := os.Getenv("BASELINE_BINARY")
	if baseline == "" {
		t.Skip("BASELINE_BINARY is not set")
	}
	parallel(t)

	caller := (&upgradeNetwork{t: t, baseline: baseline, sites: map[string]*site{}}).newSite("caller")
	caller.found()
	caller.start()
	programs := map[string]*health.Server{"a": startNamer(t, caller, "a"), "b": startNamer(t, caller, "b")}
	caller.awaitProviders(namerService, 2)
	conn := dialGRPC(t, caller.addForward(namerService))
	call := func() (provider string) {
		reply := new(wrapperspb.StringValue)
		if err := conn.Invoke(t.Context(), "/"+namerService+"/Name", new(wrapperspb.StringValue), reply); err != nil {
			t.Fatalf("a call failed: %v", err)
		}
		return reply.GetValue()
	}

	// Withdraw a provider that is getting calls. The caller first learns of it from refusals, and then from the member record.
	withdrawn := call()
	expectOthers := func() {
		for range 50 {
			if call() == withdrawn {
				t.Fatalf("%s answered a call while it reported NOT_SERVING", withdrawn)
			}
		}
	}
	programs[withdrawn].Shutdown()
	expectOthers()
	caller.awaitProviders(namerService, 1)
	expectOthers()

	programs[withdrawn].Resume()
	caller.awaitProviders(namerService, 2)
	for name, program := range programs {
		if name != withdrawn {
			program.Shutdown()
		}
	}
	if got := call(); got != withdrawn {
		t.Errorf("%s answered, want %s, which is serving again", got, withdrawn)
	}
}

const namerService = "test.Namer"

// startNamer runs a Go program whose service answers with the node's name, and returns its health server.
func startNamer(t *testing.T, nominator *site, name string) *health.Server {
	answer := func(_ any, _ context.Context, decode func(any) error, _ grpc.UnaryServerInterceptor) (any, error) {
		return wrapperspb.String(name), decode(new(wrapperspb.StringValue))
	}
	checks := health.NewServer()
	register := func(r grpc.ServiceRegistrar) {
		r.RegisterService(&grpc.ServiceDesc{ServiceName: namerService, Methods: []grpc.MethodDesc{{MethodName: "Name", Handler: answer}}}, nil)
		healthpb.RegisterHealthServer(r, checks)
	}

	cfg := node.DefaultConfig()
	cfg.Name = name
	cfg.Gossip.Listen = "127.0.0.1:0"
	cfg.Register.Listen = "127.0.0.1:0"
	n, err := node.Start(t.Context(), t.TempDir(), cfg, node.Options{
		Token: nominator.run("nominate", "-q"), NoAdmin: true, Log: slog.New(slog.DiscardHandler),
		Services: register, Allow: map[string]node.AllowList{"*": node.Allow("*")},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := n.Close(); err != nil {
			t.Error(err)
		}
	})
	return checks
}
