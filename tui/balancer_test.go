package tui

import (
	"fmt"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// overflowing gives the service of the recording "well" n providers. The nearest is busy, and the second nearest is failing.
func overflowing(s *adminpb.Snapshot, n int) {
	b := &adminpb.Balancer{Service: "demo.Greeter", Pick: "near", Overflow: 0.6, OverflowCause: "busy", Others: 1}
	template := s.Peers[0]
	template.Offers = []*adminpb.Offer{{Service: b.Service, Protocol: "grpc", Health: "healthy"}}
	s.Peers = nil
	s.Self.Balancers = []*adminpb.Balancer{b}
	s.Self.Forwards[0].Providers = uint32(n)
	for i := range n {
		p := proto.CloneOf(template)
		p.Name = fmt.Sprint("replica-", i)
		p.Group = "B"
		p.LatencyMs = new(float64(20 + i))
		p.Id = idOf(p.Name)
		load := &adminpb.Balancer_Provider{Id: p.Id, Share: 0.6 / float64(n-2), ResponseMs: float64(60 + i)}
		switch i {
		case 0:
			p.Group = "A"
			*p.LatencyMs = 0.4
			load.Condition = "busy"
			load.Share = 0.396
			load.ResponseMs = 85
		case 1:
			p.Group = "A"
			*p.LatencyMs = 0.5
			load.Condition = "failing"
			load.Share = 0.004
			load.ResponseMs = 0
			load.FailureRate = 1
		}
		s.Peers = append(s.Peers, p)
		b.Providers = append(b.Providers, load)
	}
}

// The services page shows the balancer's overflow and each provider's share of the calls, unless the balancer is idle.
func TestServiceShowsWhereCallsGo(t *testing.T) {
	var screens strings.Builder
	m := replayed(t, openRecording(t, "well"), Size{80, 24})
	press(m, "4") // the services page
	for _, c := range []struct{ w, h, providers int }{{120, 20, 5}, {60, 16, 5}, {80, 24, 64}} {
		m.w, m.h = c.w, c.h
		changeSnapshot(m, func(s *adminpb.Snapshot) { overflowing(s, c.providers) })
		wantOnScreen(t, m, "60% of calls go beyond")
		screens.WriteString(m.View() + "\n\n")
	}
	golden(t, "balancer.txt", []byte(screens.String()))
	changeSnapshot(m, func(s *adminpb.Snapshot) { s.Self.Balancers[0].Idle = true })
	if strings.Contains(m.View(), "%") {
		t.Errorf("an idle balancer has figures:\n%s", m.View())
	}
}

// A proxy's rule for all services has no providers and is not down, and this node can be a provider with a share.
func TestServicesShowAProxyAndTheLocalRoute(t *testing.T) {
	m := replayed(t, openRecording(t, "well"), Size{80, 24})
	press(m, "4")
	changeSnapshot(m, func(s *adminpb.Snapshot) {
		self := s.Self
		self.Offers = []*adminpb.Offer{{Service: "etcd-prod", Protocol: "grpc-app", Health: "healthy"}}
		self.Forwards = []*adminpb.ProxyRule{
			{Service: "*", Protocol: "http-proxy", Address: "127.0.0.1:1055", Allow: []string{"*"}, Local: true},
			{
				Service: "etcd-prod", Protocol: "grpc-app", Address: "127.0.0.1:2379", Allow: []string{"*"}, Local: true,
				Providers: 1, InUse: []string{self.Id},
			},
		}
		self.Balancers = []*adminpb.Balancer{{Service: "etcd-prod", Providers: []*adminpb.Balancer_Provider{{Id: self.Id, Share: 1}}}}
	})
	m.ui.service = "*"
	wantOnScreen(t, m, "http-proxy  ● up")
	m.ui.service = "etcd-prod"
	wantOnScreen(t, m, "100%")
	wantOnScreen(t, m, "local")
}
