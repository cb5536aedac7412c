package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/outbound"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

// JoinTimeout limits one call to Join, across all of the token's addresses.
const JoinTimeout = 90 * time.Second

// CrowdedPause is the average wait before another attempt if too many nodes join at once.
const CrowdedPause = time.Second

// A join that reached no member is retried after joinAgain, doubling up to joinAgainMax.
const (
	joinAgain    = time.Second
	joinAgainMax = 30 * time.Second
)

// errNotSaved means that the node was admitted, but could not save its membership.
var errNotSaved = errors.New("save membership")

// Joined is the result of a successful join.
type Joined struct {
	Network   pki.NetworkID // the network that the node joined
	Acceptor  pki.ID        // the member that handled the registration
	Nominator pki.ID        // the issuer of the token
	Mode      pki.Mode      // the mode that the token granted
	Depth     int           // length of this node's admission chain
	Warning   string        // why the acceptor could not connect back; empty on success
	Observed  string        // this node's address as seen by the acceptor
	Advice    string        // what else may keep this node from connecting; usually empty
}

// Join joins the token's network through the address at, or else through the token's addresses.
func (e *Enroller) Join(ctx context.Context, token pki.Token, at string) (Joined, error) {
	return e.join(ctx, credential{Token: token}, at)
}

// A credential is what a node joins with: a token, or only a mode and the founder key's signature.
type credential struct {
	pki.Token
	signRoot signer
}

// A signer returns the chain that admits a key to a network.
type signer = func(pki.Genesis, pki.Key, time.Time) (pki.Chain, error)

// JoinRoot joins through the server at the address at. Signed is an encoded chain in which the founder key admits
// this node. If signed is empty, JoinRoot changes nothing, and only returns the server's genesis record once the
// server has proved its membership. A former member is refused, because its old chain would stay valid too.
func (e *Enroller) JoinRoot(
	ctx context.Context, at string, signed []byte,
) (joined Joined, serverGenesis pki.Genesis, err error) {
	if err := e.Dir.CheckNewIdentity(); err != nil {
		return joined, serverGenesis, fmt.Errorf("join: %w", err)
	}
	mode := pki.Server
	if len(signed) == 0 {
		mode = pki.Client // binds and saves no ports
	}
	joined, err = e.join(ctx, credential{pki.Token{Mode: mode}, func(genesis pki.Genesis, key pki.Key, _ time.Time) (pki.Chain, error) {
		serverGenesis = genesis
		chain, err := pki.VerifyChain(signed, genesis)
		if err == nil && (chain.Depth() != 1 || chain.Subject() != key) {
			err = errors.New("the chain does not admit this node as a root")
		}
		return chain, err
	}}, at)
	// An empty chain always fails to verify, but the caller wanted only the genesis record.
	if len(signed) == 0 && !serverGenesis.IsZero() {
		err = nil
	}
	return joined, serverGenesis, err
}

// join implements Join and JoinRoot. It binds the node's ports, registers at the address at or else at the
// token's addresses, and saves those addresses.
func (e *Enroller) join(ctx context.Context, token credential, at string) (Joined, error) {
	if err := e.beginJoin(ctx); err != nil {
		return Joined{}, fmt.Errorf("join: %w", err)
	}
	defer e.endJoin()

	switch _, err := e.Self.Require(); {
	case err == nil:
		return Joined{}, fmt.Errorf("join: %w", core.ErrHasNetwork)
	case errors.Is(err, core.ErrStopped):
		return Joined{}, fmt.Errorf("join: %w", err)
	case !e.Life.Begun():
		return Joined{}, fmt.Errorf("join: %w: the node is not running yet", core.ErrInvalid)
	}

	addresses := token.Addresses
	if at != "" {
		if err := pki.CheckAddress(at); err != nil {
			return Joined{}, fmt.Errorf("join: %w: %w", core.ErrInvalid, err)
		}
		addresses = []string{at}
	}
	if len(addresses) == 0 {
		return Joined{}, fmt.Errorf("join: %w: the token contains no address; specify a member's registration address",
			core.ErrInvalid)
	}

	ctx, cancel := context.WithTimeout(ctx, JoinTimeout)
	defer cancel()
	ctx, unbind := e.Life.Bind(ctx)
	defer unbind()

	listeners, err := e.Listen(token.Mode)
	if err != nil {
		return Joined{}, fmt.Errorf("join: %w", err)
	}

	joined, err := e.joinAt(ctx, token, addresses, listeners)
	if err != nil && e.Self.Member() == nil { // a membership that has started owns the listeners
		listeners.Close()
	}
	if err == nil {
		_ = e.remember(context.WithoutCancel(ctx), addresses) // the node has joined, even if it stops now
	}
	return joined, err
}

// JoinUntil is like Join, but retries while no member is reachable, until ctx or the token expires.
func (e *Enroller) JoinUntil(ctx context.Context, token pki.Token, at string) error {
	var last error // of the previous attempt, which says more than that of an attempt that ctx has cut short
	for pause := joinAgain; ; pause = min(2*pause, joinAgainMax) {
		joined, err := e.Join(ctx, token, at)
		if err != nil && e.Life.StopRequested.Reached() {
			return core.ErrStopped
		}
		if joined.Advice != "" {
			e.Alerts.Warn("joined, but the network may be unreachable", "detail", joined.Advice)
		}

		switch {
		case err == nil && joined.Warning != "":
			e.Alerts.Warn("joined, but the acceptor could not connect back; this node needs an open gossip port or a relay",
				"error", joined.Warning)
			return nil
		case errors.Is(err, core.ErrHasNetwork) || err == nil: // g2g join may have succeeded during a pause
			return nil
		case errors.Is(err, transport.ErrUndecided): // the nominator could not be asked, so retry
		case !errors.Is(err, core.ErrUnreachable) || errors.Is(err, core.ErrRefused),
			errors.Is(err, transport.ErrGossipPort) && (at != "" || len(token.Addresses) == 1):
			// A retry would not help: the failure is not a lack of connectivity, or the only address is a gossip port.
			return err
		}

		if ctx.Err() != nil {
			return fmt.Errorf("%w: %w", context.Cause(ctx), cmp.Or(last, err))
		}
		last = err
		if time.Since(time.Unix(token.NotAfter, 0)) > pki.Tolerance {
			return core.Also(fmt.Errorf("%w; the token expired by this machine's clock, so issue a new one", err), core.ErrRefused)
		}

		wait := (pause/2 + rand.N(pause/2)).Round(time.Millisecond) // so that a fleet does not retry in step
		e.Alerts.Warn("cannot reach any member to join, retrying", "error", err, "after", wait.String())
		select {
		case <-time.After(wait):
		case <-e.Life.StopRequested:
			return core.ErrStopped
		case <-ctx.Done():
			return fmt.Errorf("%w: %w", context.Cause(ctx), err)
		}
	}
}

// beginJoin waits until no other call joins or creates a network. It fails once ctx has ended,
// because the caller then assumes that nothing was done.
func (e *Enroller) beginJoin(ctx context.Context) error {
	select {
	case e.joining <- struct{}{}:
		if ctx.Err() == nil {
			return nil
		}
		e.endJoin()
	case <-ctx.Done():
	}
	return ctx.Err()
}

func (e *Enroller) endJoin() { <-e.joining }

// remember saves a token's registration addresses, which may lead back to the network later. It
// waits for the disk, because "g2g join" exits right afterward.
func (e *Enroller) remember(ctx context.Context, addresses []string) error {
	err := e.Loop.Do(ctx, func(_ time.Time, m *gossip.Machine) {
		m.Remember(addresses)
		e.Loop.SaveSeeds()
	})
	if err != nil {
		return err
	}
	return e.Loop.Flush(ctx, e.Self.DoWithOrder)
}

// joinAt calls joinOnce, and repeats it until ctx ends as long as the only obstacle is a crowded acceptor. It also
// repeats a first attempt that has timed out.
func (e *Enroller) joinAt(
	ctx context.Context, token credential, addresses []string, listeners core.Listeners,
) (Joined, error) {
	defer e.joinRetry.Store(nil)
	for first := true; ; first = false {
		joined, err := e.joinOnce(ctx, token, addresses, listeners)
		netErr, ok := errors.AsType[net.Error](err)
		firstTimedOut := first && ok && netErr.Timeout()
		if firstTimedOut && ctx.Err() == nil && !errors.Is(err, core.ErrRefused) {
			continue // each dial had only a second, so that a dead address would not delay the next one
		}
		if ctx.Err() != nil && errors.Is(err, core.ErrUnreachable) {
			return joined, cmp.Or(e.JoinRetry(), err) // the reason for retrying says more than the interrupted attempt
		}
		if !errors.Is(err, transport.ErrCrowded) || errors.Is(err, core.ErrRefused) {
			return joined, err
		}
		e.noteJoinRetry(err)
		if !base.Sleep(ctx, CrowdedPause/2+rand.N(CrowdedPause)) {
			return joined, err
		}
	}
}

// noteJoinRetry records why a join is being retried, and logs the reason when it changes.
func (e *Enroller) noteJoinRetry(err error) {
	if last := e.joinRetry.Swap(&err); last == nil || (*last).Error() != err.Error() {
		e.Alerts.Warn("registration failed, retrying", "error", err)
	}
}

// JoinRetry returns why the join in progress is being retried, or nil.
func (e *Enroller) JoinRetry() error {
	if err := e.joinRetry.Load(); err != nil {
		return *err
	}
	return nil
}

// joinOnce tries each address in turn, until one answers.
func (e *Enroller) joinOnce(
	ctx context.Context, token credential, addresses []string, listeners core.Listeners,
) (Joined, error) {
	var errs []error
	for _, address := range addresses {
		out, err := e.register(ctx, token, address, listeners)
		if err == nil {
			joined := joinedBy(out)
			if token.signRoot == nil && !token.Standing() { // in the other cases, joinSigned has reached a gossip port
				joined.Advice = e.checkGossipPorts(ctx, out, address)
			}
			return joined, nil
		}

		if errors.Is(err, errNotSaved) {
			return Joined{}, fmt.Errorf("join: %w", err) // another address would not help
		}
		errs = append(errs, fmt.Errorf("at %s: %w", address, err))
		if errors.Is(err, transport.ErrRefused) {
			return Joined{}, fmt.Errorf("join: %w", core.Also(errs[len(errs)-1], core.ErrRefused))
		}
		if e.Self.Member() != nil { // the attempt failed after the membership had started
			return Joined{}, fmt.Errorf("join: %w: %w", core.ErrRefused, errs[len(errs)-1])
		}
	}

	err := errors.Join(errs...)
	if !errors.Is(err, transport.ErrOtherNetwork) && (errors.Is(err, transport.ErrUnreachable) || ctx.Err() != nil) {
		if e.Settings().Outbound.Proxy == "" && outbound.Variable() != "" {
			err = fmt.Errorf("%w (the proxy in the environment applies only if %w is env)", err, reason.Proxy)
		}
		return Joined{}, fmt.Errorf("join: %w", core.Also(err, core.ErrUnreachable))
	}
	return Joined{}, fmt.Errorf("join: %w: %w", core.ErrRefused, err)
}

func joinedBy(out transport.Outcome) Joined {
	return Joined{
		Network: out.Genesis.Network(), Acceptor: out.Acceptor.ID, Nominator: out.Chain.Nominator(),
		Mode: out.Chain.Mode(), Depth: out.Chain.Depth(), Warning: out.Warning, Observed: out.Observed,
	}
}

// checkGossipPorts returns advice if this node, which has just registered at address, can reach neither the gossip
// port of its acceptor nor that of any member that the acceptor introduced. That happens behind a forwarded port.
// Otherwise, it returns "". It blocks for up to peekTimeout.
func (e *Enroller) checkGossipPorts(ctx context.Context, out transport.Outcome, address string) string {
	host, _, _ := net.SplitHostPort(address)
	dialedBack := out.Chain.Mode() == pki.Server && out.Warning == ""
	// Skip the test if the acceptor has reached this node, and advertises the host at which this node reached it.
	if dialedBack && slices.ContainsFunc(out.Acceptor.Addresses, func(a string) bool { return strings.HasPrefix(a, net.JoinHostPort(host, "")) }) {
		return ""
	}

	limited, cancel := context.WithTimeout(ctx, peekTimeout)
	defer cancel()

	pool := transport.PoolConfig{Source: e.Self, Registry: e.Self.Member().Registry, Dial: e.Dialer.Dial}
	members := append([]*view.MemberRecord{out.Acceptor}, out.MemberRecords...)
	// Try every path of every member.
	_, err := transport.First(limited, members, func(ctx context.Context, c *view.MemberRecord) (bool, error) {
		return transport.First(ctx, c.Paths(), func(ctx context.Context, path string) (bool, error) {
			return true, transport.Found(ctx, pool, path, c.ID)
		}, func(bool) {})
	}, func(bool) {})
	if err == nil || ctx.Err() != nil {
		return ""
	}

	advice := "this node is isolated until you " + exposeAdvice(out.Acceptor)
	switch {
	case !dialedBack && errors.Is(err, reason.NoIPv4):
		advice = reason.NoIPv4.Error() + ", so this node is isolated until its network has IPv4 or NAT64, or gossip.advertise on " +
			out.Acceptor.Name + " includes an IPv6 address that leads to that port"
	case dialedBack && e.Settings().Relay.Offer:
		advice = "members that can connect to this node will use it as their relay; for a direct path, " + exposeAdvice(out.Acceptor)
	case dialedBack:
		advice += ", or turn on relay.offer here"
	case out.Chain.Mode() == pki.Server:
		advice += ", or let members connect to this node's own gossip port"
	}
	return fmt.Sprintf("%s accepted this node at %s, but this node cannot connect to its gossip port at %s; %s",
		out.Acceptor.Name, address, strings.Join(out.Acceptor.Addresses, ", "), advice)
}

// exposeAdvice says how to make an acceptor's gossip port reachable. The text before it must mention that port.
func exposeAdvice(acceptor *view.MemberRecord) string {
	return "open or forward that port and set gossip.advertise on " + acceptor.Name + " to include its outside address"
}

// register joins through one registration address, in the way that the credential requires.
func (e *Enroller) register(
	ctx context.Context, token credential, address string, listeners core.Listeners,
) (transport.Outcome, error) {
	switch {
	case token.signRoot != nil:
		// Without a token, the network is not known in advance.
		return e.joinSigned(ctx, pki.Pin{}, token.signRoot, address, listeners)
	case token.Standing():
		return e.joinSigned(ctx, token.Network, token.Admit, address, listeners)
	}
	conn, cert, err := e.Dialer.DialRegistration(ctx, address, token.Network)
	if err != nil {
		return transport.Outcome{}, err
	}
	defer func() { _ = conn.Close() }()
	return transport.Register(ctx, conn, cert, transport.Joining{
		Identity: e.Self.Identity, Token: token.Token,
		MemberRecord: func(genesis pki.Genesis) (*view.MemberRecord, error) {
			return e.joinerMemberRecord(genesis, token.Mode, listeners)
		},
		Admitted: func(ctx context.Context, in transport.Admission) (*view.MemberRecord, error) {
			return e.admitted(ctx, in, listeners)
		},
	})
}

// joinerMemberRecord returns the signed member record with which a node registers. The record is provisional: it
// expires after JoinTimeout, and has placeholders for the epoch, the incarnation and the heartbeat anchor.
func (e *Enroller) joinerMemberRecord(genesis pki.Genesis, mode pki.Mode, listeners core.Listeners) (*view.MemberRecord, error) {
	now, cfg := time.Now(), e.Settings()
	c := view.MemberRecord{
		Name: cfg.Name, Mode: mode, Sequence: uint64(max(1, now.UnixMilli())), NotAfter: now.Add(JoinTimeout).Unix(),
		Epoch: 1, Incarnation: 1, Anchor: view.Link{1}, Period: cfg.Signature.Period, Seeds: cfg.Seeds,
		Features: view.Features,
	}
	if listeners.Gossip != nil {
		c.Addresses = e.Dialer.GossipAddresses(cfg, listeners.Gossip.Addr().String())
	}
	return wire.SignMemberRecord(e.Self.Identity, genesis.Network(), c)
}

// admitted saves an admission and then starts the membership, even if the caller stops waiting.
func (e *Enroller) admitted(
	ctx context.Context, admission transport.Admission, listeners core.Listeners,
) (record *view.MemberRecord, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("%w: %w", errNotSaved, err)
		}
	}()
	// Addresses first: after a crash, a member without any could not find its network.
	if err := e.Dir.Save(gossip.Save{AddressCache: addressesOf(time.Now(), admission), AddressCacheChanged: true}); err != nil {
		return nil, err
	}
	if err := e.Dir.SaveMembership(admission.Genesis, admission.Chain); err != nil {
		return nil, err
	}
	err = e.BecomeMember(ctx, admission.Genesis, admission.Chain, listeners, func(now time.Time, machine *gossip.Machine) {
		machine.Introduce(now, admission.Acceptor.ID, append(admission.MemberRecords, admission.Acceptor))
		record = machine.MemberRecord()
	})
	return record, err
}

// addressesOf returns a new member's first address cache: its acceptor and the members that the
// acceptor introduced.
func addressesOf(now time.Time, admission transport.Admission) (cache []gossip.Address) {
	for _, c := range append(admission.MemberRecords, admission.Acceptor) {
		known := slices.ContainsFunc(cache, func(a gossip.Address) bool { return a.ID == c.ID })
		if len(c.Addresses) > 0 && !known {
			cache = append(cache, gossip.Address{Located: c.Located(), Heard: now.Unix()})
		}
	}
	return cache
}
