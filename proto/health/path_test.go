package health

import (
	"strings"
	"testing"

	"github.com/g2g-net/g2g/proto/adminpb"
)

func TestAdviceFitsTheProtocolAndTheLocalRoute(t *testing.T) {
	mismatch := func(offered string) *adminpb.PathCheck {
		return &adminpb.PathCheck{Cause: string(CauseProtocol), ProviderId: "peer", ProviderName: "h1", Message: "another protocol: " + offered}
	}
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
		{"db", "tcp", &adminpb.PathCheck{Cause: string(CauseExcluded), ProviderId: "peer"}, "g2g forward allow db peer --listen '[::1]:1'"},
		{"db?a=1&b=2", "tcp", onlySelf, "g2g forward add 'db?a=1&b=2' --listen '[::1]:1' --replace --local"},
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
