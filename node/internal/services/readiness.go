package services

import (
	"context"
	"log/slog"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/node/internal/view"
)

// pollEvery is the pause between two polls of a registered service.
const pollEvery = time.Second

// probesOf returns a probe for each registered service, or none if the program has no health server. Health and
// reflection get no probe, so that callers can find out why the other services are withdrawn.
func probesOf(registered transport.Services, log *slog.Logger) map[string]*inflight.ReadinessProbe {
	server := registered.Health()
	if server == nil {
		return nil
	}

	recoverer := base.NewRecoverer(log)
	probes := map[string]*inflight.ReadinessProbe{}
	for _, name := range registered.Names() {
		if !upstream.Auxiliary(name) {
			probes[name] = inflight.NewReadinessProbe(server, name, recoverer)
		}
	}
	return probes
}

// WatchReadiness starts polling the program's health server. It must follow EndSetup, before the node runs. It waits
// for the first results, so that the first member record has them, until ctx ends or a poll should have timed out.
func (s *Services) WatchReadiness(ctx context.Context) {
	polled := make(chan struct{}, len(s.Probes))
	for name, probe := range s.Probes {
		// Not Loop.Go, because Close must not wait for a health server that hangs.
		go func() {
			s.poll(name, probe)
			polled <- struct{}{}
			for base.Sleep(s.Life.Context(), pollEvery) && !s.inClientMode() {
				s.poll(name, probe)
			}
		}()
	}

	ctx, cancel := context.WithTimeout(ctx, inflight.ReadinessTimeout)
	defer cancel()
	for range s.Probes {
		select {
		case <-polled:
		case <-ctx.Done():
		}
	}
	s.Life.BeforeRun(func() { s.AdvertiseHealth(time.Now(), nil) })
}

// inClientMode reports whether the node has joined in client mode, in which it serves nothing.
func (s *Services) inClientMode() bool {
	m := s.Self.Member()
	return m != nil && !m.Listening()
}

// poll checks a registered service. If its readiness has changed, poll emits an event and has the change advertised.
func (s *Services) poll(service string, probe *inflight.ReadinessProbe) {
	changed := probe.Poll(s.Life.Context())
	if !changed || s.Life.Context().Err() != nil {
		return
	}

	event := gossip.Event{Kind: gossip.KindBackend, Severity: gossip.Info, Detail: "the service " + service + " is serving again"}
	if !probe.Serving() {
		event.Severity = gossip.Warning
		event.Detail = "the service " + service + " reports NOT_SERVING"
	}
	s.Events.Emit(event, "service", service)
	s.Loop.Post(s.AdvertiseHealth)
}

// notServing returns the registered services whose last poll reported NOT_SERVING, as a new map.
func (s *Services) notServing() healthFlags {
	flags := healthFlags{}
	for name, probe := range s.Probes {
		if !probe.Serving() {
			flags[name] = view.OfferUnhealthy
		}
	}
	return flags
}
