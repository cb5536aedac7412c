package e2e

import (
	"context"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/testenv"
)

// oldSite returns a node that runs BASELINE_BINARY. The upgrade step of .ci/run sets that to the release that a test needs. In this
// file, it is 0.5, the last without applications.
func oldSite(t *testing.T) *site {
	t.Helper()
	s := newSite(t, "old")
	s.binary = os.Getenv("BASELINE_BINARY")
	if s.binary == "" {
		t.Skip("BASELINE_BINARY is not set")
	}
	return s
}

// After a rollback, version 0.5 refuses to start with a rule that it would misread, whether from the file or the environment.
func TestBeforeApplicationsRefusesNewRules(t *testing.T) {
	parallel(t)
	old := oldSite(t)
	old.found()
	current := newSite(t, "current")
	current.dir = old.dir
	for _, rule := range []struct{ kind, service, option, value, refusal string }{
		{"route", "shop", "protocol", "grpc-app", "grpc-app"},
		{"forward", "shop", "protocol", "grpc-app", "grpc-app"},
		{"forward", "web", "protocol", "http-proxy", "http-proxy"},
		{"forward", "*", "protocol", "http-proxy", `\*|http-proxy`},
		{"forward", "shop.Cart", "local", "true", "local"},
	} {
		addressKey, address := "listen", "127.0.0.1:0"
		if rule.kind == "route" {
			addressKey, address = "backend", "unix:"+filepath.Join(testenv.ShortTempDir(t), "backend")
		}
		variable := fmt.Sprintf("G2G_%s=%s=%s?allow=*&%s=%s", strings.ToUpper(rule.kind), rule.service, address, rule.option, rule.value)
		current.env, old.env = []string{variable}, []string{variable}
		current.run("config", "view") // the rule is valid
		checkRefusesToStart(old, rule.refusal)

		current.env, old.env = nil, nil
		current.run(rule.kind, "add", rule.service, "--"+addressKey, address, "--allow", "*", "--"+rule.option+"="+rule.value)
		checkRefusesToStart(old, rule.refusal)
		current.run(rule.kind, "remove", rule.service)
	}
	old.start() // nothing else has kept it from starting
}

// checkRefusesToStart checks that g2g serve ends with an error that matches a pattern.
func checkRefusesToStart(s *site, pattern string) {
	s.t.Helper()
	c := s.command("g2g", append([]string{"serve", "--dir", s.dir}, s.flags...)...)
	var out strings.Builder
	c.Stdout, c.Stderr = &out, &out
	if err := c.Start(); err != nil {
		s.t.Fatal(err)
	}
	timer := time.AfterFunc(clitest.Timeout, func() { _ = c.Process.Kill() })
	defer timer.Stop()
	_ = c.Wait()
	if c.ProcessState.ExitCode() <= 0 || !regexp.MustCompile(pattern).MatchString(out.String()) {
		s.t.Errorf("with the environment %q, g2g serve printed %q (%s), want an error about %s",
			s.env, out.String(), c.ProcessState, pattern)
	}
}

// A guardedBackend answers and counts every call, except those for health and reflection, with which a route tests it.
type guardedBackend struct {
	address string
	calls   atomic.Int32
}

func startGuardedBackend(t *testing.T) *guardedBackend {
	b := new(guardedBackend)
	b.address = serveGRPC(t, grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, s grpc.ServerStream) error {
		if method, _ := grpc.Method(s.Context()); strings.HasPrefix(method, "/grpc.") {
			return status.Error(codes.Unimplemented, "unknown method")
		}
		b.calls.Add(1)
		return s.SendMsg(wrapperspb.Bytes(nil))
	})))
	return b
}

// callAt makes one call on a new connection.
func callAt(t *testing.T, address, method string) error {
	ctx, cancel := context.WithTimeout(t.Context(), clitest.Timeout)
	defer cancel()
	conn := dialGRPC(t, address)
	defer conn.Close()
	return conn.Invoke(ctx, method, wrapperspb.Bytes(nil), new(wrapperspb.BytesValue))
}

// checkReachesNothing adds a forward to a service, and checks that no call through it succeeds.
func checkReachesNothing(t *testing.T, caller *site, service string, flags ...string) {
	t.Helper()
	address := caller.addForward(service, flags...)
	for _, method := range []string{"/" + service + "/Echo", "/other.Service/Echo", "/" + service + "/other.Service/Echo"} {
		if err := callAt(t, address, method); err == nil || status.Code(err) == codes.DeadlineExceeded {
			t.Errorf("%s: forward %s %q: the call %s ended with %v, want a refusal", caller.name, service, flags, method, err)
		}
	}
	caller.run("forward", "remove", service)
}

// No caller of version 0.5 reaches an application, although all lists allow it.
func TestBeforeApplicationsReachesNoApplication(t *testing.T) {
	parallel(t)
	old, current := oldSite(t), newSite(t, "current")
	network(t, []*site{old, current})
	backend := startGuardedBackend(t)
	for _, name := range []string{"shop", "shop.Cart", "shop-prod"} {
		current.run("route", "add", name, "--protocol", "grpc-app", "--backend", backend.address, "--balance", "connection", "--allow", "*")
		old.awaitProviders(name, 1)
		checkReachesNothing(t, old, name, "--protocol", "tcp")
		if !strings.Contains(name, "-") { // the name of a gRPC service cannot have a hyphen
			checkReachesNothing(t, old, name, "--balance", "call")
			checkReachesNothing(t, old, name, "--balance", "connection")
		}
		// A gRPC server sends its settings first, so any connection to the backend would print something.
		out, err := old.command("g2g", "connect", "--dir", old.dir, name, current.name).Output()
		if err == nil || len(out) > 0 {
			t.Errorf("g2g connect %s printed %q (%v), want a refusal", name, out, err)
		}
	}
	if got := backend.calls.Load(); got > 0 {
		t.Errorf("%d calls have reached the backend, want none", got)
	}
	control := current.addForward("shop", "--protocol", "grpc-app")
	if err := callAt(t, control, "/other.Service/Echo"); err != nil {
		t.Errorf("a grpc-app forward cannot reach the backend either: %v", err)
	}
}

// A grpc-app forward does not use a route of version 0.5 that has the same name, but the proxy port uses its TCP routes.
func TestBeforeApplicationsAsProvider(t *testing.T) {
	parallel(t)
	old, current := oldSite(t), newSite(t, "current")
	testenv.NeedPrograms(t, "curl")
	network(t, []*site{old, current})
	backend := startGuardedBackend(t)
	controls := map[string]string{}
	routes := map[string]string{"shop.Calls": "--balance=call", "shop.Whole": "--balance=connection", "shop-tcp": "--protocol=tcp"}
	for service, flag := range routes {
		old.run("route", "add", service, flag, "--backend", backend.address, "--allow", "*")
		current.awaitProviders(service, 1)
		checkReachesNothing(t, current, service, "--protocol", "grpc-app", "--balance", "call")
		checkReachesNothing(t, current, service, "--protocol", "grpc-app", "--balance", "connection")
		controls[service] = current.addForward(service, flag)
	}
	if got := backend.calls.Load(); got > 0 {
		t.Errorf("%d calls have reached the backend, want none", got)
	}
	for service, address := range controls {
		if err := callAt(t, address, "/"+service+"/Echo"); err != nil {
			t.Errorf("a forward with the route's protocol cannot reach %s either: %v", service, err)
		}
	}

	web := httptest.NewServer(webHandler())
	defer web.Close()
	old.addTCPRoute("web-page", web.Listener.Addr().String(), current)
	proxy := current.addForward("*", "--protocol", "http-proxy")
	for _, host := range []string{"web-page.old.g2g", "web-page.g2g"} {
		for _, flag := range []string{"--no-proxytunnel", "--proxytunnel"} {
			if got, want := outputOf(t, curl(proxy, flag, "http://"+host)), host+" /"; got != want {
				t.Errorf("curl %s %s printed %q, want %q", flag, host, got, want)
			}
		}
	}
}

// Version 0.5 passes on the record of an application with a hyphen in its name, which is escaped on the wire.
func TestBeforeApplicationsGossipsTheirRecords(t *testing.T) {
	parallel(t)
	old, provider, caller := oldSite(t), newSite(t, "provider"), newSite(t, "caller")
	network(t, []*site{old, provider})
	caller.join(old)
	provider.run("route", "add", "shop-prod", "--protocol", "grpc-app", "--backend", startGuardedBackend(t).address, "--allow", "*")
	old.awaitProviders("shop-prod", 1)

	// While the provider is suspended, the caller can get its record only from the old node.
	signal := func(sig syscall.Signal) {
		if err := provider.process.Process.Signal(sig); err != nil {
			t.Fatal(err)
		}
	}
	signal(syscall.SIGSTOP)
	caller.start()
	pollUntil(t, clitest.Timeout, func() error {
		if got := caller.run("catalog"); !regexp.MustCompile(`shop-prod +grpc-app +provider`).MatchString(got) {
			return fmt.Errorf("the catalog lacks the application:\n%s", got)
		}
		return nil
	})
	signal(syscall.SIGCONT)
	address := caller.addForward("shop-prod", "--protocol", "grpc-app", "--wait")
	if err := callAt(t, address, "/other.Service/Echo"); err != nil {
		t.Error(err)
	}

	// g2g peers --all is a lookup. It fails unless it has the answers of all members, which carry the same record.
	await(t, []*site{old, provider, caller}, "alive==2")
	for _, s := range []*site{old, caller} {
		if got := s.run("peers", "--all", "-o", "json"); !strings.Contains(got, `"shop-prod"`) {
			t.Errorf("%s: g2g peers --all lacks the application: %s", s.name, got)
		}
	}
}
