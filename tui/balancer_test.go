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
	s.Peers, s.Self.Balancers, s.Self.Forwards[0].Providers = nil, []*adminpb.Balancer{b}, uint32(n)
	for i := range n {
		p := proto.CloneOf(template)
		p.Name, p.Group, p.LatencyMs = fmt.Sprint("replica-", i), "B", new(float64(20+i))
		p.Id = idOf(p.Name)
		load := &adminpb.Balancer_Provider{Id: p.Id, Share: 0.6 / float64(n-2), ResponseMs: float64(60 + i)}
		switch i {
		case 0:
			p.Group, *p.LatencyMs, load.Condition, load.Share, load.ResponseMs = "A", 0.4, "busy", 0.396, 85
		case 1:
			p.Group, *p.LatencyMs, load.Condition, load.Share, load.ResponseMs, load.FailureRate = "A", 0.5, "failing", 0.004, 0, 1
		}
		s.Peers, b.Providers = append(s.Peers, p), append(b.Providers, load)
	}
}

func TestServiceShowsWhereCallsGo(t *testing.T) {
	var screens strings.Builder
	m := replayed(t, openRecording(t, "well"), Size{80, 24})
	press(m, "4")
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
