package proxy

import (
	"cmp"
	"context"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/upstream"
)

// tunnel runs the session of a proxy's client on a tunnel to a host, as one call of the rule f. It leaves the connection
// to the session, so that the client can get the reason if no tunnel opens.
func (s *httpServer) tunnel(ctx context.Context, f *forward, host proxyHost, client *socket) error {
	err := f.track(ctx, client, s.config.Calls, inflight.Local, func(ctx context.Context) error {
		if err := s.checkMembership(ctx); err != nil {
			return err
		}

		client.call.SetPausable(client.restarting != nil) // so far, only an inherited tunnel can be handed over
		isConnect := client.token != ""
		if isConnect && client.canHandOver() {
			client.call.SetOpening()
		}

		err := s.tunnelToHost(ctx, f, host, client)
		if !client.established { // the node may have learned of its eviction from this very attempt
			err = cmp.Or(s.checkMembership(ctx), err)
		}
		if err != nil || !client.paused {
			return err
		}
		return client.handOverClient(s.config.Handover, pausedEnd{Service: f.service, Address: s.portKey, Proxied: host.service})
	})
	if code := status.Code(err); code != codes.OK && code != codes.Canceled {
		f.logFailure(err)
	}
	return err
}

// checkMembership returns a denial if the node knows that it is no longer a member. Its peers would otherwise just look
// unknown or unreachable.
func (s *httpServer) checkMembership(ctx context.Context) error {
	if err := s.config.Network.CheckMembership(ctx); err != nil {
		return status.Error(codes.PermissionDenied, err.Error())
	}
	return nil
}

// tunnelToHost carries a connection to the providers that a host names.
//
// A member in the host narrows the allow list of f and never replaces it. A named rule never falls back to "*",
// whose list may be wider. Clients choose the service names, so statistics and limits count under f.
func (s *httpServer) tunnelToHost(ctx context.Context, f *forward, host proxyHost, client *socket) error {
	switch {
	case host.member != "":
		return s.tunnelToMember(ctx, f, host, client)
	case f.service == upstream.AnyService:
		return s.tunnelToService(ctx, f, host.service, client)
	}
	return f.carry(ctx, client, nil)
}

// tunnelToService carries a connection to the nearest provider of a service, under the rule f for every service.
func (s *httpServer) tunnelToService(ctx context.Context, f *forward, service string, client *socket) error {
	up := f.upstreams.Acquire()
	defer f.upstreams.Release(up)
	target, release := up.ForService(service)
	defer func() { release(client.established) }()
	return f.through(target).carry(ctx, client, nil)
}

// tunnelToMember carries a connection to one member, if the rule f accepts that member. It uses the connection that all
// callers of the member share, so hundreds of targets need no balancers.
func (s *httpServer) tunnelToMember(ctx context.Context, f *forward, host proxyHost, client *socket) error {
	up := f.upstreams.Current()
	finding, cancel := context.WithTimeout(ctx, connectTime)
	defer cancel()
	member, conn, err := s.config.Network.FindMember(finding, host.member, up.Allow)
	if err != nil {
		return status.Errorf(codes.Unavailable, "member %s: %v", host.member, err)
	}
	if err := client.call.SetVerifiedPeer(member.ID, member.Chain); err != nil {
		return err
	}

	// The member need not advertise the service, so that a new route works at once.
	if conn == nil || up.Filter().CheckRecord(upstream.PlaceOf(member)).Has(upstream.WrongTags) {
		return status.Errorf(codes.PermissionDenied, "forward %s does not select the member %s", up.Service, host.member)
	}

	target := up.Narrow(host.service, upstream.Member{ID: member.ID, Chain: member.Chain, Conn: conn})
	defer target.Close()
	err = f.through(target).carry(metadata.AppendToOutgoingContext(ctx, inflight.Last, "true"), client, nil)
	switch code := status.Code(err); {
	case client.established:
	case code == codes.Unimplemented:
		return status.Errorf(code, "member %s has no TCP route named %s", host.member, host.service)
	case code == codes.Unavailable:
		return status.Errorf(code, "member %s: %s", host.member, base.DialError(err))
	}
	return err
}

// through returns a forward for the service of up whose tunnels count under the rule of f, and obey its allow list.
func (f *forward) through(up *upstream.Upstream) *forward {
	narrowed := &forward{service: up.Name(), protocol: f.protocol, rule: f.rule, network: f.network}
	narrowed.upstreams.Set(up)
	return narrowed
}
