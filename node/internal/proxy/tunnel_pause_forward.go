package proxy

import (
	"context"
	"crypto/rand"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/pki"
)

const (
	// The delay between the attempts to continue a tunnel doubles from firstDelay to maxDelay.
	firstDelay = 20 * time.Millisecond
	maxDelay   = 500 * time.Millisecond

	// lookupAfter is how long a paused tunnel waits for its provider to be among those of its forward again.
	lookupAfter = 3 * time.Second
)

// errHandOver ends the attempt to open or continue a tunnel, because the next program will make it.
var errHandOver = errors.New("this node is restarting")

// A clientPause is the part of a socket that lets the caller's node pause and continue its tunnel.
type clientPause struct {
	paused   bool   // the tunnel has no stream, but its client is not finished
	ended    bool   // it needs no other stream, because only the spool and the half-close behind it are left
	provider pki.ID // zero until the tunnel has opened
	byMember bool   // the client has named the provider, which need not be among those of the forward

	// providerRestarts returns the context that ends when the provider of a stream announces its restart, or nil.
	providerRestarts func(stream context.Context) context.Context

	restarting context.Context //nolint:containedctx // ends when this node restarts; nil unless the socket can outlive that
}

// allowPause lets the tunnel of a client outlive the restart of its provider.
func (s *socket) allowPause(c ForwardsConfig) {
	if s.token == "" {
		s.token = rand.Text()
	}
	s.providerRestarts = c.ProviderRestarts
	s.spoolDir = c.Spools
}

// allowHandOver lets the tunnel outlive the restart of this node too. Its owner must call handOver if it ends paused.
func (s *socket) allowHandOver(c ForwardsConfig) {
	if s.canHandOver() {
		s.restarting = c.Calls.Pausing(inflight.Client)
	}
}

// mustHandOver reports whether the next program will carry the tunnel.
func (s *socket) mustHandOver() bool { return s.restarting != nil && s.restarting.Err() != nil }

// pauseSignals returns the contexts of which one ends when the tunnel on a stream must pause.
func (s *socket) pauseSignals(out grpc.ClientStream) (signals []context.Context) {
	if s.restarting != nil {
		signals = append(signals, s.restarting)
	}
	if provider := s.providerRestarts(out.Context()); provider != nil {
		signals = append(signals, provider)
	}
	return signals
}

// continueTunnel carries a paused tunnel on a new stream to its provider, until it ends or pauses again. It leaves the
// tunnel paused if this node restarts first.
func (f *forward) continueTunnel(ctx context.Context, s *socket) error {
	ctx = metadata.AppendToOutgoingContext(ctx, inflight.Continue, "true", inflight.Last, "true")
	began := time.Now()
	s.dialDeadline = began.Add(inflight.PauseLimit)
	s.chargeSpool()

	for delay := firstDelay; !s.mustHandOver(); delay = min(2*delay, maxDelay) {
		continued, err := f.offerPaused(ctx, s, time.Since(began))
		if errors.Is(err, errHandOver) {
			break
		}
		if continued || status.Code(err) != codes.Unavailable {
			return err
		}
		if err := f.network.CheckMembership(ctx); err != nil {
			return status.Error(codes.PermissionDenied, err.Error())
		}
		if time.Until(s.dialDeadline) <= delay {
			return status.Errorf(codes.Unavailable, "cannot continue the paused connection within %s: %s", inflight.PauseLimit, reasonOf(err))
		}
		if !base.Sleep(ctx, delay) {
			return status.FromContextError(ctx.Err()).Err()
		}
	}
	return nil
}

// deliverRest writes the spool of a tunnel that has ended. It leaves the tunnel paused if this node restarts first.
func (s *socket) deliverRest(ctx context.Context) {
	defer context.AfterFunc(ctx, s.close)()
	s.unpause()
	s.settle(sockets.Continued)
	if s.restarting != nil {
		defer s.onPause([]context.Context{s.restarting}, nil)()
	}

	// As on a stream, a write to a client that has left is no error of the tunnel.
	err := s.flushSpool(true)
	s.paused = err == nil && !s.spool.isEmpty()
	if err == nil && !s.paused {
		s.closeWrite()
	}
}

// offerPaused makes one attempt to continue a tunnel that has waited for some time, and reports whether it has continued.
//
// It prefers the forward's own connection, because a shared one has no hold. In a network larger than the view, the
// forward may have turned to other providers, so the tunnel then looks up its own.
func (f *forward) offerPaused(ctx context.Context, s *socket, waited time.Duration) (continued bool, err error) {
	up := f.upstreams.Acquire()
	defer f.upstreams.Release(up)

	if up.MemberPort() != "" {
		var release func(keep bool)
		up, release = up.ForMember(s.provider)
		defer release(true)
	}

	isProvider := func(p gossip.Place) bool { return p.ID == s.provider }
	unlisted := s.byMember || (waited >= lookupAfter && !slices.ContainsFunc(up.Providers().Usable(), isProvider))
	if unlisted && !up.HasOneProvider() {
		if up, err = f.narrowTo(ctx, up, s.provider); err != nil {
			return false, err
		}
		defer up.Close()
	}

	var attemptErr error
	_, err = up.TryProviders(ctx, f.rule, s.call, func(conn grpc.ClientConnInterface, seen *upstream.Attempt) (bool, error) {
		seen.Only = s.provider
		seen.Test = true // a provider that is not back yet has not failed
		var unopened bool
		unopened, attemptErr = f.connect(ctx, s, conn, seen)
		continued = !unopened
		if unopened && status.Code(attemptErr) == codes.Unimplemented && !seen.Unsent() {
			// No route has answered. The provider's old gossip port can be its registration port now.
			attemptErr = status.Error(codes.Unavailable, reasonOf(attemptErr))
		}
		return false, nil // nor has the path
	})
	if err != nil {
		return false, err
	}
	return continued, attemptErr
}

// narrowTo returns an upstream for one provider of the forward's service, which the caller must close.
func (f *forward) narrowTo(ctx context.Context, up *upstream.Upstream, provider pki.ID) (*upstream.Upstream, error) {
	ctx, cancel := context.WithTimeout(ctx, connectTime)
	defer cancel()
	member, conn, err := f.network.FindMember(ctx, provider.String(), up.Allow)
	if err != nil {
		return nil, status.Errorf(codes.Unavailable, "member %s: %v", provider.Short(), err)
	}
	if conn == nil {
		return nil, f.rule.Deny(provider)
	}
	return up.Narrow(f.service, upstream.Member{ID: member.ID, Chain: member.Chain, Conn: conn}), nil
}

// handOverClient keeps the socket of a tunnel that has ended paused for the next program.
func (s *socket) handOverClient(set *sockets.Handover, end pausedEnd) error {
	if !s.provider.IsZero() {
		end.Provider = s.provider.String()
	}
	end.ByMember = s.byMember
	end.Ended = s.ended
	end.Client = addrPortOf(s.conn.RemoteAddr()).String()
	return s.handOver(set, sockets.KindClient, end)
}

// HandOverPorts keeps the ports of the forwards for the next program. Their servers accept no more connections.
func (f *Forwards) HandOverPorts() {
	var kept []*port
	for _, e := range *f.entries.Load() {
		if e.port.members != nil {
			e.port.members.handOver(f.config.Handover)
		} else if !slices.Contains(kept, e.port) && e.port.failure() == nil {
			f.config.Handover.KeepListener(e.port.key, e.port.listener)
			kept = append(kept, e.port)
		}
	}
}

// InheritClients continues the tunnels that the previous program has handed over, if their forwards are unchanged. It must
// not run concurrently with a change of the forwards.
func (f *Forwards) InheritClients() {
	f.config.Handover.TakeConns(sockets.KindClient, func(in sockets.Inherited) bool {
		client, end, ok := inheritSocket(in, f.config.Spools)
		if !ok || !f.continueClient(client, end) {
			client.close()
			return false
		}
		return true
	})
}

// continueClient runs the tunnel of an inherited socket in the background. It reports false if no forward takes it.
func (f *Forwards) continueClient(client *socket, end pausedEnd) bool {
	protocol := config.ProtocolTCP
	if end.Proxied != "" {
		protocol = config.ProtocolHTTPProxy
	}
	entries := *f.entries.Load()
	i := slices.IndexFunc(entries, func(e entry) bool {
		return e.port.key == end.Address && e.service == end.Service && e.protocol == protocol
	})
	if i < 0 {
		return false
	}

	if client.conn.RemoteAddr() == nil { // it may still have data to read
		from, _ := netip.ParseAddrPort(end.Client)
		client.conn = endedConn{Conn: client.conn, remote: net.TCPAddrFromAddrPort(from)}
	}
	client.provider, _ = pki.ParseID(end.Provider) // zero if the tunnel has not opened
	client.paused = !client.provider.IsZero()
	client.established = client.paused
	client.byMember = end.ByMember
	client.ended = end.Ended
	switch s := entries[i].port.server.(type) {
	case *tunnelServer:
		return s.start(entries[i].forward, client)
	case *httpServer:
		return s.continueConnect(entries[i].forward, client, end.Proxied)
	}
	return false
}

// An endedConn is an inherited connection whose client has closed or reset it. The gate still needs its address.
type endedConn struct {
	net.Conn
	remote net.Addr
}

func (c endedConn) RemoteAddr() net.Addr { return c.remote }

func (c endedConn) Unwrap() net.Conn { return c.Conn }
