package tui

import (
	"fmt"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/proto/adminpb"
)

const hello, goodbye = "/demo.Greeter/Hello", "/demo.Greeter/Goodbye"

// servicesOfCaller returns the services page of a node that spreads calls over three healthy providers, after a change.
func servicesOfCaller(t testing.TB, size Size, change func(*adminpb.Snapshot)) *model {
	m := replayed(t, openRecording(t, "well"), size)
	press(m, "4")
	changeSnapshot(m, func(s *adminpb.Snapshot) {
		overflowing(s, 3)
		b := &adminpb.Balancer{Service: "demo.Greeter"}
		for _, p := range s.Peers {
			b.Providers = append(b.Providers, &adminpb.Balancer_Provider{Id: p.Id, Share: 1.0 / 3, ResponseMs: 25})
		}
		s.Self.Balancers = []*adminpb.Balancer{b}
		s.Self.ServiceStats = []*adminpb.ServiceStats{{Service: b.Service, Side: "client", Calls: 900}}
		change(s)
	})
	return m
}

// canary makes the last provider reject every call.
func canary(s *adminpb.Snapshot) {
	p := last(s.Self.Balancers[0].Providers)
	p.ErrorRate = 1
	p.MostlyErrors = true
	p.Errors = []*adminpb.MethodCalls{
		{Method: hello, Code: "PermissionDenied", Calls: 200}, {Method: goodbye, Code: "PermissionDenied", Calls: 100},
	}
	stats := s.Self.ServiceStats[0]
	stats.Errors = 304
	stats.Methods = append([]*adminpb.MethodCalls{
		{Method: hello, Code: "OK", Calls: 396}, {Method: hello, Code: "Canceled", Calls: 4}, {Method: goodbye, Code: "OK", Calls: 200},
	}, p.Errors...)
}

// oneMethodFails makes one of 129 methods fail on one provider, and adds more services than the list has space for.
func oneMethodFails(s *adminpb.Snapshot) {
	p := s.Self.Balancers[0].Providers[1]
	p.ErrorRate = 0.1
	p.Errors = []*adminpb.MethodCalls{{Method: "/com.example.shop.checkout.v1.CheckoutService/Refund", Code: "Internal", Calls: 30}}
	stats := s.Self.ServiceStats[0]
	stats.Errors = 30
	stats.Methods = append(stats.Methods, p.Errors...)
	for i := range 128 {
		stats.Methods = append(stats.Methods, &adminpb.MethodCalls{Method: fmt.Sprint(hello, i), Code: "OK", Calls: 6})
	}
	for i := range 20 {
		s.Peers[0].Offers = append(s.Peers[0].Offers, &adminpb.Offer{Service: fmt.Sprint("tcp-", i), Protocol: "tcp", Health: "healthy"})
	}
}

// providing replaces the node's forward with a route.
func providing(s *adminpb.Snapshot, r *adminpb.ProxyRule, offered string) {
	r.Service = "demo.Greeter"
	r.Protocol = "grpc"
	r.Address = "127.0.0.1:9000"
	s.Self.Routes = []*adminpb.ProxyRule{r}
	s.Self.Offers = []*adminpb.Offer{{Service: r.Service, Protocol: r.Protocol, Health: offered}}
	s.Self.Forwards = nil
	s.Self.Balancers = nil
	s.Self.ServiceStats[0].Side = "server"
}

func wantNotOnScreen(t *testing.T, m *model, texts ...string) {
	t.Helper()
	screen := m.View()
	for _, text := range texts {
		if strings.Contains(screen, text) {
			t.Errorf("unexpected %q in\n%s", text, screen)
		}
	}
}

// At every size, the services page names the provider, the method and the code of the calls that fail.
func TestServiceNamesWhatFails(t *testing.T) {
	var screens strings.Builder
	for _, size := range []Size{{132, 36}, {80, 24}, {60, 16}} {
		m := servicesOfCaller(t, size, canary)
		wantOnScreen(t, m, "▲ errors", "replica-2  ✗ errors", "PermissionDenied", "Greeter/Hello")
		screens.WriteString(m.View() + "\n\n")
		if size.Width < 80 {
			continue
		}
		m = servicesOfCaller(t, size, oneMethodFails)
		wantOnScreen(t, m, "Internal       replica-1", "CheckoutService/Refund", "of 129)")
		screens.WriteString(m.View() + "\n\n")
	}
	golden(t, "errors.txt", []byte(screens.String()))
}

// The overview and the peer page show a canary too, even if the service's first balancer does not call it.
func TestCanaryShowsOnOtherPages(t *testing.T) {
	m := servicesOfCaller(t, Size{80, 24}, func(s *adminpb.Snapshot) {
		canary(s)
		s.Self.Balancers = append([]*adminpb.Balancer{{Service: "demo.Greeter?zone=eu"}}, s.Self.Balancers...)
	})
	press(m, "1")
	wantOnScreen(t, m, "demo.Greeter: most calls fail on replica-2", "PermissionDenied from replica-2 in "+hello)
	m.ui.cursor = idOf("replica-2")
	m.h = 48
	press(m, "2")
	wantOnScreen(t, m, "demo.Greeter (grpc, errors)")
}

// If every call fails, neither the caller nor the provider shows the service as up or a provider as healthy.
func TestFailingServiceIsNotHealthy(t *testing.T) {
	for name, change := range map[string]func(*adminpb.Snapshot){
		"caller": func(s *adminpb.Snapshot) {
			s.Self.Forwards[0].MostlyErrors = true
			for _, p := range s.Self.Balancers[0].Providers {
				p.MostlyErrors = true
			}
		},
		"provider": func(s *adminpb.Snapshot) {
			providing(s, &adminpb.ProxyRule{Health: "healthy", MostlyErrors: true}, "healthy")
			s.Peers = nil
		},
	} {
		t.Run(name, func(t *testing.T) {
			m := servicesOfCaller(t, Size{80, 24}, change)
			wantOnScreen(t, m, "grpc  ✗ errors", "demo.Greeter: most calls fail")
			wantNotOnScreen(t, m, "● up", "healthy")
		})
	}
}

// A draining route shows the calls that it still serves. It is no problem, whatever its backend and its refusals say.
func TestDrainingRouteIsNoProblem(t *testing.T) {
	m := servicesOfCaller(t, Size{80, 24}, func(s *adminpb.Snapshot) {
		providing(s, &adminpb.ProxyRule{Health: "healthy", Drain: true, Running: 1}, "unhealthy")
		s.Self.ServiceStats[0].Running = 2 // one is a call to a replaced backend
	})
	wantOnScreen(t, m, "grpc  ○ draining", "draining, 2 calls left")
	wantNotOnScreen(t, m, "✗", "▲", "unhealthy")

	changeSnapshot(m, func(s *adminpb.Snapshot) {
		providing(s, &adminpb.ProxyRule{Health: "unhealthy", Error: "connection refused", Drain: true, MostlyErrors: true}, "unhealthy")
		s.Self.ServiceStats[0].Running = 0
	})
	wantOnScreen(t, m, "grpc  ○ draining", "draining, 0 calls left, backend down")
	wantNotOnScreen(t, m, "✗", "▲", "unhealthy", "start the backend")

	changeSnapshot(m, func(s *adminpb.Snapshot) { s.Peers[0].Offers[0].Health = "unhealthy" })
	wantOnScreen(t, m, "▲ degraded", "backend unhealthy on replica-0", "node-1     ○ draining")

	changeSnapshot(m, func(s *adminpb.Snapshot) { s.Peers = nil })
	wantOnScreen(t, m, "grpc  ○ draining", "sees no other")

	changeSnapshot(m, func(s *adminpb.Snapshot) {
		s.Self.Forwards = []*adminpb.ProxyRule{{Service: "demo.Greeter", Protocol: "grpc", Local: true}}
	})
	wantOnScreen(t, m, "✗ down", "this node, is draining")
}

// Calls are summed over a service's forwards, but a call to the local route does not count twice.
func TestMethodsAreSummedBySide(t *testing.T) {
	m := servicesOfCaller(t, Size{80, 24}, func(s *adminpb.Snapshot) {
		methods := []*adminpb.MethodCalls{{Method: hello, Code: "OK", Calls: 5}}
		s.Self.ServiceStats = []*adminpb.ServiceStats{
			{Service: "demo.Greeter", Side: "client", Methods: methods},
			{Service: "demo.Greeter", Side: "server", Methods: methods},
			{Service: "demo.Greeter?zone=eu", Side: "client", Methods: methods},
		}
	})
	wantOnScreen(t, m, hello+"  client  10 ", hello+"  server  5 ")
}

// Callers choose method names, and a recording can hold anything.
func TestMethodCannotControlTheTerminal(t *testing.T) {
	m := servicesOfCaller(t, Size{132, 36}, func(s *adminpb.Snapshot) {
		canary(s)
		e := last(s.Self.Balancers[0].Providers).Errors[0] // it is also among the method totals
		e.Method = "/a/\x1b]0;x\a\u009b2J\r\n\u202e"
		e.Code = "\x1b[2J"
	})
	for _, page := range []string{"4", "1"} {
		press(m, page)
		wantOnScreen(t, m, "/a/·]0;x··2J···", "·[2J")
		wantNotOnScreen(t, m, "\x1b", "\a", "\u009b", "\r", "\u202e")
	}
}

// Drawing formats only the methods that fit, so its work does not grow with their number.
func TestHiddenMethodsAreNotFormatted(t *testing.T) {
	allocations := func(methods int) float64 {
		m := servicesOfCaller(t, Size{132, 36}, func(s *adminpb.Snapshot) {
			stats := s.Self.ServiceStats[0]
			for i := range methods {
				stats.Methods = append(stats.Methods, &adminpb.MethodCalls{Method: fmt.Sprint(hello, i), Code: "Internal", Calls: 1})
			}
		})
		return testing.AllocsPerRun(3, func() { view(&m.scene) })
	}
	few, many := allocations(64), allocations(4096)
	if many > 2*few {
		t.Errorf("a screen takes %.0f allocations with 4096 methods, and %.0f with 64", many, few)
	}
}

// The help that opens from the services page explains its terms, on the first page.
func TestHelpExplainsErrors(t *testing.T) {
	m := servicesOfCaller(t, Size{80, 24}, canary)
	press(m, "?")
	wantOnScreen(t, m, "○ draining", "but cancellations")
}
