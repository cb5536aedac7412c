package health

import (
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/text"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/reason"
)

func TestAdviceFitsTheProtocolAndTheLocalRoute(t *testing.T) {
	mismatch := func(offered string) *adminpb.PathCheck {
		return &adminpb.PathCheck{Cause: string(CauseProtocol), ProviderId: "peer", ProviderName: "h1", OfferedProtocol: offered}
	}
	otherServices := &adminpb.PathCheck{Cause: string(CauseProtocol), Reason: string(reason.OtherServices)}
	listen := text.ShellWord("[::1]:1")
	onlySelf := &adminpb.PathCheck{Cause: string(CauseNoProvider), ProviderId: "self"}
	for _, test := range []struct {
		service, protocol string
		check             *adminpb.PathCheck
		want              string
	}{
		{"db", "tcp", mismatch("grpc-app"), "--protocol grpc-app --replace, or"},
		{"db", "grpc", mismatch("grpc-app"), "--protocol grpc-app --replace and --allow"},
		{"db", "grpc-app", mismatch("tcp"), "--protocol tcp --replace"},
		{"db", "tcp", mismatch(""), "the protocol that g2g catalog shows"},
		{"db", "http-proxy", mismatch("grpc-app"), "another port with --protocol grpc-app, or change the route on h1 to --protocol tcp"},
		{"db", "grpc-app", &adminpb.PathCheck{Cause: string(CauseDenied), ProviderId: "self", RolesCommand: "x"}, "g2g route allow db self"},
		{"db", "tcp", &adminpb.PathCheck{Cause: string(CauseExcluded), ProviderId: "peer"}, "g2g forward allow db peer --listen " + listen},
		{"db?name=h2", "tcp", &adminpb.PathCheck{Cause: string(CauseNoProvider), Reason: string(reason.MissingTags)}, "tags set --save name=h2"},
		{"db", "grpc", otherServices, "g2g route add db --protocol grpc-app --replace"},
		{"db", "grpc", otherServices, "g2g forward add db --listen " + listen + " --protocol grpc-app --replace --allow MEMBER"},
		{"db?a=1&b=2", "tcp", onlySelf, "g2g forward add " + text.ShellWord("db?a=1&b=2") + " --listen " + listen + " --replace --local"},
	} {
		forward := &adminpb.ProxyRule{
			Service: test.service, Protocol: test.protocol, Address: "[::1]:1", Allow: []string{"*"}, Checks: []*adminpb.PathCheck{test.check},
		}
		if got := ChecksOf("self", forward)[0].Advice; !strings.Contains(got, test.want) {
			t.Errorf("%v: got advice %q, want %q in it", forward, got, test.want)
		}
	}
}

func TestProxyForAllServicesNeedsNoAdvice(t *testing.T) {
	forward := &adminpb.ProxyRule{Service: "*?zone=eu", Checks: []*adminpb.PathCheck{{Message: "services are tested one by one"}}}
	if got := ChecksOf("self", forward)[0].Advice; got != "" {
		t.Errorf("got advice %q, want none", got)
	}
}

// A forward with a provider that works or is only down gets no advice that would add another installation to it.
func TestAdviceDoesNotMergeInstallations(t *testing.T) {
	adviceFor := func(staging Cause, others ...*adminpb.PathCheck) string {
		check := &adminpb.PathCheck{Cause: string(staging), ProviderId: "staging", ProviderName: "h2", RolesCommand: "g2g roles set"}
		return ChecksOf("self", &adminpb.ProxyRule{Service: "db", Checks: append(others, check)})[len(others)].Advice
	}
	for _, staging := range []Cause{CauseExcluded, CauseDenied} {
		if got := adviceFor(staging); !strings.Contains(got, "g2g roles set") {
			t.Errorf("the only provider is %s: got advice %q, want the command", staging, got)
		}
		for _, production := range []Cause{"", CauseBackend, CauseUnreachable, CauseRelay} {
			got := adviceFor(staging, &adminpb.PathCheck{Cause: string(production), ProviderId: "production"})
			if strings.Contains(got, "roles set") || strings.Contains(got, " allow ") {
				t.Errorf("one provider is %s and another has the cause %q: got advice %q, which widens access", staging, production, got)
			}
		}
	}
}

func TestDrainingRouteIsNoFinding(t *testing.T) {
	route := &adminpb.ProxyRule{Service: "db", Health: Unhealthy, Error: "the health check timed out"}
	s := &adminpb.Snapshot{Self: &adminpb.Self{Network: "n", Routes: []*adminpb.ProxyRule{route}}}
	if got := Diagnose(s, Local{}); len(got) != 1 || !strings.Contains(got[0].GetAdvice(), "if it hangs") {
		t.Errorf("got %v, want a finding about a backend that may be hung", got)
	}
	route.Drain = true
	if got := Diagnose(s, Local{}); len(got) != 0 {
		t.Errorf("got %v for a draining route, want no finding", got)
	}
}

// Advice does not send the operator to a root if the command needs the founder key, because that root may be gone.
func TestAdviceForFounderKey(t *testing.T) {
	check := &adminpb.PathCheck{Cause: string(CauseDenied), ProviderId: "db", RolesCommand: "g2g roles set web app --founder-key FILE"}
	got := ChecksOf("self", &adminpb.ProxyRule{Service: "db", Checks: []*adminpb.PathCheck{check}})[0].Advice
	if want := "run on a server-mode member: " + check.RolesCommand; !strings.HasSuffix(got, want) {
		t.Errorf("got advice %q, want it to end with %q", got, want)
	}
}

// An isolated node that knows no provider blames its isolation, because a provider may well exist.
func TestIsolatedNodeDoesNotDenyThatProvidersExist(t *testing.T) {
	forward := &adminpb.ProxyRule{Address: "127.0.0.1:0", Checks: []*adminpb.PathCheck{{Cause: string(CauseNoProvider)}}}
	got := ChecksIn(&adminpb.Snapshot{Self: &adminpb.Self{Isolated: true}}, forward)[0]
	if !strings.Contains(got.Message, "cannot connect to any member") {
		t.Errorf("got %+v, want a message that the node cannot connect to any member", got)
	}
}

// An excluded provider belongs to another forward only if it has that forward's tags. A partial view cannot show that the
// forward has no intended provider.
func TestAdviceForAnExcludedProvider(t *testing.T) {
	for _, c := range []struct {
		otherForward string
		partialView  bool
		want         string
	}{
		{"db", false, "start a provider that this forward allows"},
		{"db?env=staging", false, "if you trust"},
		{"db?env=staging", true, "start the intended provider"},
	} {
		excluded := []*adminpb.PathCheck{{Cause: string(CauseExcluded), ProviderId: "peer"}}
		forwards := []*adminpb.ProxyRule{
			{Service: "db?env=prod", Address: "unix:/a", Allow: []string{"role:db"}, Checks: excluded},
			{Service: c.otherForward, Address: "unix:/b", Allow: []string{"*"}},
		}
		s := &adminpb.Snapshot{
			Self:  &adminpb.Self{Forwards: forwards, PartialView: c.partialView},
			Peers: []*adminpb.Peer{{Id: "peer", Tags: map[string]string{"env": "prod"}, Offers: []*adminpb.Offer{{Service: "db"}}}},
		}
		if got := ChecksIn(s, forwards[0])[0].Advice; !strings.HasPrefix(got, c.want) {
			t.Errorf("%+v: got %q", c, got)
		}
	}
}

func TestStoppedProviderIsNamed(t *testing.T) {
	stopped := func(env string) *adminpb.Peer {
		return &adminpb.Peer{Name: env, State: "left", Tags: map[string]string{"env": env}, Offers: []*adminpb.Offer{{Service: "db"}}}
	}
	forward := &adminpb.ProxyRule{Service: "db?env=prod", Allow: []string{"*"}, Checks: []*adminpb.PathCheck{{Cause: string(CauseNoProvider)}}}
	s := &adminpb.Snapshot{Peers: []*adminpb.Peer{stopped("staging"), stopped("prod")}}
	if got, want := ChecksIn(s, forward)[0].Message, "; prod did, but its state is left"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

// A TCP route to a frozen gRPC server would pass every test, and still carry no call.
func TestFrozenBackendKeepsItsProtocol(t *testing.T) {
	if got := BackendAdvice(&adminpb.ProxyRule{Protocol: "grpc", Reason: "connect_timeout"}); strings.Contains(got, "--protocol") {
		t.Errorf("got %q, want no change of protocol", got)
	}
}
