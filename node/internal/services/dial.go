package services

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/proto/reason"
)

const (
	// providerWait is how long a dial waits for a first provider, whose record may still be spreading.
	providerWait = 2 * time.Second

	// The pauses between the attempts at a provider that fetches its grants add up to the 10 s that this can take.
	firstPause = 50 * time.Millisecond
	maxPause   = 5 * time.Second
)

// absences are the causes with which a dial fails while its provider restarts.
var absences = []health.Cause{health.CauseNoProvider, health.CauseUnreachable, health.CauseRelay}

// Tunnel is [proxy.Forwards.Dial] for a member of a network.
func (s *Services) Tunnel(ctx context.Context, to proxy.Target) (*proxy.Tunnel, health.Check, error) {
	if _, err := s.Self.Require(); err != nil {
		return nil, health.Check{}, err
	}
	return s.Forwards.Dial(ctx, to, time.Time{})
}

// Channel returns the shared connection to a peer. This node must be a member. Known holds the peer's addresses,
// if the caller has any.
func (s *Services) Channel(id pki.ID, known []string) upstream.SharedConn {
	return s.channel(id, known, s.Patient)
}

// channel is like Channel, for a caller that is patient or not.
func (s *Services) channel(id pki.ID, known []string, patient bool) redialer {
	pool := s.Self.Member().Pool
	latestAddresses := func(ctx context.Context) []string { return s.AddressesOf(ctx, id) }
	impatient := pool.Channel(id, known, latestAddresses)
	if !patient {
		return impatient
	}
	return patientChannel{Channel: pool.PatientChannel(id, known, latestAddresses), impatient: impatient, self: s.Self, peer: id}
}

// DialContext connects the program to PEER:SERVICE. The connection outlives ctx.
func (s *Services) DialContext(ctx context.Context, network, address string, show proxy.AddrFunc) (net.Conn, error) {
	to, err := s.target(ctx, network, address)
	to.Show = show
	if err == nil {
		var t *proxy.Tunnel
		if t, err = s.connect(ctx, to); err == nil {
			return t, nil
		}
	}
	if errors.Is(err, core.ErrNoPeer) || errors.Is(err, core.ErrUnreachable) {
		err = cmp.Or(s.lostMembership(ctx), err)
	}
	return nil, &net.OpError{Op: "dial", Net: "g2g", Addr: dialed(address), Err: cmp.Or(ctx.Err(), err)}
}

// lostMembership returns an error if the node knows that it is no longer a member.
func (s *Services) lostMembership(ctx context.Context) (err error) {
	_ = s.Loop.Do(ctx, func(now time.Time, m *gossip.Machine) { // if that fails, the node does not know
		if why := m.Evicted(now); why != "" {
			err = core.NotMember(why)
		}
	})
	return err
}

// A redialer is the shared connection to a peer; see [transport.Channel.Reconnect].
type redialer interface {
	upstream.SharedConn
	Reconnect(ctx context.Context, since time.Time) bool
}

// connect opens a tunnel that outlives ctx. It retries while the provider may have just started, because this node
// may still consider such a provider stopped, and the provider cannot check roles until it has fetched its grants.
func (s *Services) connect(ctx context.Context, to proxy.Target) (*proxy.Tunnel, error) {
	tunnelCtx, cancel := context.WithCancel(context.Background())
	detach := context.AfterFunc(ctx, cancel)
	deadline, _ := ctx.Deadline()

	began := time.Now()
	hadProvider := to.Via == nil && len(s.Self.Serving(to.Service)) > 0
	tunnel, check, err := s.Forwards.Dial(tunnelCtx, to, deadline)

	absent := func() bool {
		return time.Since(began) < providerWait && slices.Contains(absences, check.Cause)
	}
	if c, ok := to.Via.(redialer); ok && absent() && c.Reconnect(tunnelCtx, began) {
		tunnel, check, err = s.Forwards.Dial(tunnelCtx, to, deadline)
	}

	mayBeStarting := func() bool {
		if status.Code(err) != codes.Unavailable {
			return false
		}
		if inflight.RequiredRole(err) != "" {
			return true
		}
		return hadProvider && absent()
	}
	for pause := firstPause; pause < maxPause && mayBeStarting(); pause += pause / 2 {
		base.Sleep(tunnelCtx, pause)
		tunnel, check, err = s.Forwards.Dial(tunnelCtx, to, deadline)
	}

	detached := detach() // from here on, the end of ctx does not close the tunnel
	if detached && err == nil {
		return tunnel, nil
	}
	cancel()
	return nil, s.dialFailure(to, check, err)
}

// dialed is an address as the program gave it.
type dialed string

func (dialed) Network() string  { return "g2g" }
func (d dialed) String() string { return fmt.Sprintf("%.200s", string(d)) }

// target parses an address, and finds its peer or waits briefly for a provider.
func (s *Services) target(ctx context.Context, network, address string) (to proxy.Target, err error) {
	head, tags, tagged := strings.Cut(address, "?")
	peer, service, found := strings.CutLast(head, ":")
	if !found || peer == "" {
		return to, fmt.Errorf("%w: the address must be PEER:SERVICE, where PEER is a name, an ID, role:NAME or *", core.ErrInvalid)
	}

	peer = strings.Trim(peer, "[]") // as net.JoinHostPort adds them
	anyPeer := namesManyMembers(peer)
	to = proxy.Target{From: s.Self.ID(), Service: proxy.ServiceName(service), Allow: config.Allow("*")}
	if tagged {
		to.Service += "?" + tags
	}
	if anyPeer {
		to.Allow = config.Allow(peer)
	}

	_, err = pki.ParseSelector(to.Service)
	switch {
	case !slices.Contains([]string{"tcp", "tcp4", "tcp6", "g2g", ""}, network):
		err = net.UnknownNetworkError(network)
	case tagged && !anyPeer:
		err = errors.New("tags select among providers, so they need role:NAME or * as the peer")
	}
	if err = cmp.Or(err, to.Allow.Validate()); err != nil {
		return to, core.Also(err, core.ErrInvalid)
	}

	if _, err = s.Self.Require(); err != nil || s.Life.Stopped.Reached() {
		return to, cmp.Or(err, core.ErrStopped)
	}

	if anyPeer {
		s.awaitProvider(ctx, to.Service)
		return to, nil
	}
	err = s.aim(ctx, &to, peer)
	return to, err
}

// aim points a target at the member that peer names, by its name, its ID or an ID prefix. That may be this node.
//
// Such a dial skips the load balancer and the advertised services, so it works as soon as the member's Listen has
// returned.
func (s *Services) aim(ctx context.Context, to *proxy.Target, peer string) (err error) {
	// Only the full ID of this node or of a peer in the query order needs no lookup. Other text yields the zero ID.
	id, _ := pki.ParseID(peer)
	if id != to.From && !slices.ContainsFunc(s.Self.Order(), func(p gossip.Place) bool { return p.ID == id }) {
		if id, err = s.resolve(ctx, peer); err != nil {
			return err
		}
	}
	to.Peer = id
	if id.HasPrefix(peer) && id != to.From { // an ID that was evicted does not regain trust by joining again
		to.Allow = config.Allow(id.String())
	}
	if id != to.From {
		to.Via = s.Channel(id, nil)
		return nil
	}
	if err := s.lostMembership(ctx); err != nil {
		return err
	}
	to.Via, err = s.Routes.Loopback(s.Self.AsCaller)
	return err
}

// resolve is like Resolve. If this node has no peers, it waits up to providerWait for a first one and tries again,
// because a member that has started after this node needs time to find it.
func (s *Services) resolve(ctx context.Context, peer string) (pki.ID, error) {
	began := time.Now()
	alone := len(s.Self.Order()) == 0
	id, err := s.Resolve(ctx, peer)
	for alone && errors.Is(err, core.ErrNoPeer) && time.Since(began) < providerWait && base.Sleep(ctx, providerWait/40) {
		alone = len(s.Self.Order()) == 0
		if !alone {
			id, err = s.Resolve(ctx, peer)
		}
	}
	if errors.Is(err, core.ErrNoPeer) && len(s.Self.Order()) == 0 {
		err = fmt.Errorf("%w; this node has not found any running peer", err)
	}
	return id, err
}

// awaitProvider returns once the view has a provider, or after providerWait. In a network larger than
// the view, it returns at once, because the dial searches.
func (s *Services) awaitProvider(ctx context.Context, service string) {
	// A provider that the dial will not accept ends the wait too, so that the program gets the reason at once.
	if len(s.Self.Serving(service)) > 0 {
		return
	}

	// A patient dial waits for a silent provider itself.
	expectedBack := func(r upstream.LastResort) bool {
		return patience.Patient.Tries(r.Doubt) || patience.Patient.Awaits(r.Doubt)
	}
	if s.Patient && slices.ContainsFunc(s.choose(upstream.ForService(service, config.Allow(config.AnyMember))).LastResorts(), expectedBack) {
		return
	}

	ctx, cancel := context.WithTimeout(ctx, providerWait)
	defer cancel()
	_ = s.Self.Await(ctx, providerWait/40, func(now time.Time, m *gossip.Machine) bool { // the dial reports any failure
		return !m.Whole(now) || len(s.Self.Serving(service)) > 0
	})
}

// dialFailure turns the status of a tunnel into one of the errors that package node documents.
func (s *Services) dialFailure(to proxy.Target, check health.Check, err error) error {
	text := base.PlainError(err)
	_, noRoute := reason.Match(reason.NoMethodFormat, text)
	if args, ok := reason.Match(reason.ForwardFormat, text); ok { // the program has no forward
		text = strings.Join(args, ": ")
	}
	if check.Message != "" && check.Provider != "" {
		text = fmt.Sprintf("provider %s: %s", cmp.Or(check.Name, check.Provider), check.Message)
	}
	switch code := status.Code(err); {
	case s.Life.Stopping.Reached():
		return core.ErrStopped
	case code == codes.PermissionDenied:
		return core.Also(errors.New(text), core.ErrRefused)
	case code == codes.ResourceExhausted:
		return core.Also(errors.New(text), core.ErrBusy)
	case code == codes.Unimplemented && noRoute:
		return core.Also(fmt.Errorf("%w: the member has no listener or TCP route named %s", syscall.ECONNREFUSED, to.Service), core.ErrUnreachable)
	case check.Cause == health.CauseNoProvider:
		text = fmt.Sprintf("no other member that matches provides %s", to.Service)
	}
	return core.Also(errors.New(text), core.ErrUnreachable)
}
