package integration

import (
	"fmt"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// runnerFor returns a function that runs a command against a node that answers every request and test with s.
func runnerFor(t *testing.T, s *adminpb.Snapshot) func(command string) call {
	fake := &clitest.FakeNode{Shows: []*adminpb.Snapshot{s}}
	clitest.ServeAdmin(t, fake, checkingNode{fake})
	return func(command string) call {
		return run(t, "", []string{"G2G_DIR=" + fake.Dir}, strings.Fields(command)...)
	}
}

// A provider that passes every test and rejects every call shows in each table, but changes no exit code or JSON value.
func TestCallerSeesAProviderThatRejectsCalls(t *testing.T) {
	rejected := &adminpb.MethodCalls{Method: "/db/Get\x1b[2J", Code: "PermissionDenied", Calls: 40}
	stats := &adminpb.ServiceStats{Service: "db", Side: "client"}
	for i := range 11 {
		stats.Methods = append(stats.Methods, &adminpb.MethodCalls{Method: fmt.Sprintf("/db/A%02d", i), Code: "OK", Calls: 100})
	}
	stats.Methods = append(stats.Methods, &adminpb.MethodCalls{Method: rejected.Method, Code: "Canceled", Calls: 1}, rejected)
	s := clitest.FakeSnapshot()
	s.Peers[0].Offers = []*adminpb.Offer{{Service: "db", Protocol: "grpc", Health: health.Healthy}}
	s.Self.ServiceStats = []*adminpb.ServiceStats{stats, {Service: "db", Side: "server"}, {Service: "unrelated"}}
	s.Self.Forwards = []*adminpb.ProxyRule{{Service: "db", Address: "127.0.0.1:1", Allow: []string{"*"}, MostlyErrors: true}}
	s.Self.Balancers = []*adminpb.Balancer{{Service: "db", Providers: []*adminpb.Balancer_Provider{
		{Id: clitest.FakeID(2), ErrorRate: 1, MostlyErrors: true, Errors: []*adminpb.MethodCalls{rejected}}, {Id: clitest.FakeID(3)},
	}}}
	g2g := runnerFor(t, s)
	for command, want := range map[string][]string{
		"why db -q": {
			"0%      100%    0        errors", `node-b    /db/Get\x1b[2J  PermissionDenied  40`,
			"CODES\n" + `/db/Get\x1b[2J  41     40      PermissionDenied 40, Canceled 1`, "omitted  2 methods",
			"no test fails, but most recent calls to node-b ended with an error",
		},
		"why db -o wide":      {"/db/A10"},
		"why db -o jsonl":     {`"ok":true`, `"error_rate":1`, `"errors":[]`, `"methods":[]`, `{"method":"/db/A10","code":"OK","calls":100}`},
		"catalog db":          {"node-b    errors"},
		"catalog db -o jsonl": {`"health":"healthy"`},
		"forward list":        {"last error: errors"},
		"status":              {"most recent calls to db ended with an error"},
	} {
		got := g2g(command)
		output := got.out + got.err
		clitest.WantContains(t, output, want...)
		if got.code != 0 || strings.Contains(output, "\x1b") || strings.Contains(output, "unrelated") {
			t.Errorf("g2g %s: got %+v, want success without escape sequences or other services", command, got)
		}
	}
	s.Self.Forwards[0].MostlyErrors = false
	clitest.WantContains(t, runnerFor(t, s)("status").out, "most recent calls to db on node-b ended with an error")
}

func TestProviderSeesTheConditionOfItsRoute(t *testing.T) {
	for _, c := range []struct {
		route          *adminpb.ProxyRule
		condition, why string
		code           int
	}{
		{&adminpb.ProxyRule{Health: health.Healthy, MostlyErrors: true}, "errors", "most recent calls to this node's backend", 0},
		{&adminpb.ProxyRule{Health: health.Healthy, Drain: true}, "draining", "2 calls left\n  undo      g2g route drain db --undo", 0},
		{&adminpb.ProxyRule{Health: health.Unhealthy, Drain: true, Error: "refused"}, "draining", "start the backend", cli.ExitUnhealthy},
		{&adminpb.ProxyRule{Health: health.Unhealthy, Error: "the health check timed out"}, "unhealthy", "if it hangs", cli.ExitUnhealthy},
	} {
		c.route.Service = "db"
		s := clitest.FakeSnapshot()
		s.Self.Routes = []*adminpb.ProxyRule{c.route}
		s.Self.Offers = []*adminpb.Offer{{Service: "db", Health: health.Healthy}}
		s.Self.ServiceStats = []*adminpb.ServiceStats{{Service: "db", Side: "server", Running: 2}}
		g2g := runnerFor(t, s)
		for _, command := range []string{"route list", "catalog", "status"} {
			clitest.WantContains(t, g2g(command).out, c.condition)
		}
		clitest.WantContains(t, g2g("route list -o jsonl").out, `"health":"`+c.route.GetHealth())
		if got := g2g("why db"); got.code != c.code || !strings.Contains(got.out+got.err, c.why) {
			t.Errorf("%v: got %+v, want exit %d and %q", c.route, got, c.code, c.why)
		}
	}
}

// If only staging is left, why does not advise adding it to the forward for production.
func TestWhyKeepsAnIntendedExclusion(t *testing.T) {
	production := clitest.FakeID(2)
	staging := clitest.FakeID(3)
	for want, change := range map[string]func(*adminpb.Snapshot){
		"start the node of node-b": func(s *adminpb.Snapshot) {
			s.Peers[0].State = "left"
			s.Peers[0].Offers = []*adminpb.Offer{{Service: "db", Health: health.Unhealthy}}
		},
		"belongs to the forward at 127.0.0.1:2": func(s *adminpb.Snapshot) {
			other := &adminpb.ProxyRule{Service: "db", Address: "127.0.0.1:2", Allow: []string{staging}}
			s.Self.Forwards = append(s.Self.Forwards, other)
		},
	} {
		s := clitest.FakeSnapshot()
		excluded := &adminpb.PathCheck{Cause: string(health.CauseExcluded), ProviderId: staging, TimeMs: s.GetTimeMs()}
		s.Self.Forwards = []*adminpb.ProxyRule{
			{Service: "db", Address: "127.0.0.1:1", Allow: []string{production}, Checks: []*adminpb.PathCheck{excluded}},
		}
		change(s)
		g2g := runnerFor(t, s)
		clitest.WantContains(t, g2g("why db").err, want)
		for _, command := range []string{"why db -o json", "forward list -o json", "status -o json"} {
			if got := g2g(command); strings.Contains(got.out+got.err, "g2g forward allow") {
				t.Errorf("g2g %s advises allowing staging:\n%s%s", command, got.out, got.err)
			}
		}
	}
}
