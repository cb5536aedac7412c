package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

// renewAgain is the minimum time between two calls to Renew. The loop checks once per [core.HookPeriod].
const renewAgain = 12 * time.Second

// A standingToken is the state of the watch for a newer standing token.
type standingToken struct {
	checkAt  time.Time              // when to read the token next
	warnedAt time.Time              // when the last warning about the expiry was due
	busy     atomic.Bool            // a read of the token is in progress
	logged   atomic.Pointer[string] // why the last token was not used
}

// ParseToken parses a token's text, ignoring surrounding white space.
func ParseToken(text string) (pki.Token, error) { return pki.ParseToken(strings.TrimSpace(text)) }

// joinSigned joins with a standing token or the founder key, which need no nominator. Before the node
// saves its admission, a member must accept a call with it, because only a member knows if it is revoked.
func (e *Enroller) joinSigned(
	ctx context.Context, network pki.Pin, sign signer, address string, listeners core.Listeners,
) (out transport.Outcome, err error) {
	conn, cert, err := e.Dialer.DialRegistration(ctx, address, network)
	if err != nil {
		return out, err
	}
	defer func() { _ = conn.Close() }()

	peekCtx, cancel := context.WithTimeout(ctx, peekTimeout)
	defer cancel()
	welcome, err := transport.Peek(peekCtx, conn, cert, cmp.Or(network, cert.Network.Pin()))
	if err != nil {
		return out, err
	}

	now := time.Now()
	chain, err := sign(welcome.Genesis, e.Self.Identity.Key(), now)
	if err == nil {
		err = e.tryChain(ctx, welcome, chain, now)
	}
	if err != nil {
		return out, err
	}

	out.Admission = transport.Admission{Genesis: welcome.Genesis, Acceptor: welcome.MemberRecord, Admitted: wire.Admitted{Chain: chain}}
	_, err = e.admitted(ctx, out.Admission, listeners)
	return out, err
}

// tryChain makes one call to a member, with a certificate for a chain that the node has not saved.
func (e *Enroller) tryChain(ctx context.Context, welcome wire.Welcome, chain pki.Chain, now time.Time) error {
	epoch := uint64(max(1, now.Unix())) // above any epoch that this identity has revoked
	cert, err := pki.MintCertificate(e.Random, e.Self.Identity, welcome.Genesis.Network(), chain, epoch, now, time.Hour)
	if err != nil {
		return err
	}

	registry := transport.NewRegistry()
	defer registry.CloseAll()

	source := trial{certificate: cert, trust: &pki.Trust{Genesis: welcome.Genesis}}
	pool := transport.PoolConfig{Source: source, Registry: registry, Dial: e.Dialer.Dial}
	conn, err := transport.First(ctx, welcome.MemberRecord.Addresses, func(ctx context.Context, address string) (*grpc.ClientConn, error) {
		conn, _, err := transport.Visit(ctx, pool, address)
		return conn, err
	}, func(c *grpc.ClientConn) { _ = c.Close() })
	if err != nil {
		return fmt.Errorf("%w (joining this way also needs the gossip port: %s)", err, exposeAdvice(welcome.MemberRecord))
	}
	defer func() { _ = conn.Close() }()

	ctx, cancel := context.WithTimeout(ctx, peekTimeout)
	defer cancel()
	switch _, err := transport.Ping(ctx, conn); {
	case transport.Refused(err):
		return fmt.Errorf("%w: %s", transport.ErrRefused, base.PlainError(err))
	case err != nil:
		// The handshake has succeeded, so the member is probably overloaded. ErrCrowded makes joinAt retry.
		return fmt.Errorf("%w: %s (%w)", transport.ErrUnreachable, base.PlainError(err), transport.ErrCrowded)
	}
	return nil
}

// A trial is the [transport.Source] of tryChain's call.
type trial struct {
	certificate *pki.Certificate
	trust       *pki.Trust
}

func (t trial) Certificate() *pki.Certificate { return t.certificate }
func (t trial) Trust() *pki.Trust             { return t.trust }

// UseToken joins with the text of a token. If the node is a member already, it switches to the token
// if that is a different standing token, and otherwise logs why it does not.
func (e *Enroller) UseToken(ctx context.Context, text, at string) error {
	m := e.Self.Member()
	token, err := ParseToken(text)
	switch {
	case m == nil && err != nil:
		return core.Also(err, core.ErrInvalid)
	case m == nil:
		return e.JoinUntil(ctx, token, at)
	case err == nil && token.Network != m.Genesis.Network().Pin():
		return fmt.Errorf("%w, and the token is for a different network", core.ErrHasNetwork)
	case err != nil:
		e.logUnusedToken(token, err)
		return nil
	}
	e.logUnusedToken(token, e.renewBy(ctx, token))
	return e.remember(ctx, token.Addresses)
}

// renewBy switches the node's membership to a different standing token. It returns nil if the node
// has joined with that token already, and otherwise an error that says why it cannot switch.
func (e *Enroller) renewBy(ctx context.Context, token pki.Token) error {
	m, err := e.Self.Require()
	if err != nil {
		return err
	}
	ownChain := m.Chain()
	switch current, _ := ownChain.Token(ownChain.Depth() - 1); {
	case token.Network != m.Genesis.Network().Pin():
		return errors.New("the token is for a different network")
	case token.ID() == current:
		return nil
	case token.Nominator == e.Self.ID().Pin():
		return errors.New("this node issued the token")
	case !token.Standing():
		return errors.New("a member can switch only to a standing token; to use this one, join with an empty data directory")
	}
	issued := max(time.Now().Unix(), ownChain.IssuedAt()+1) // peers recognize the newer chain by its later time
	chain, err := token.Admit(m.Genesis, e.Self.Identity.Key(), time.Unix(issued, 0))
	if err != nil {
		return err
	}
	return e.switchChain(ctx, m, chain, token.ID())
}

// The duration and the spacing of the attempts in presentChain.
const (
	presentLimit   = 10 * time.Second
	presentSpacing = 250 * time.Millisecond
)

// switchChain saves the chain that a standing token grants, then starts to use it.
func (e *Enroller) switchChain(ctx context.Context, m *core.Member, chain pki.Chain, token pki.TokenID) error {
	if err := e.beginJoin(ctx); err != nil {
		return err
	}
	defer e.endJoin()

	if current, _ := m.Chain().StandingToken(); current == token {
		return nil // a concurrent call has switched
	}
	err := core.Try(ctx, e.Self.DoWithOrder, func(now time.Time, machine *gossip.Machine) error {
		return machine.CheckRenewal(now, chain)
	})
	if err != nil {
		return err
	}

	if err := e.Dir.SaveMembership(m.Genesis, chain); err != nil {
		return err
	}

	ctx = context.WithoutCancel(ctx)
	err = core.Try(ctx, e.Self.DoWithOrder, func(now time.Time, machine *gossip.Machine) error {
		m.SetChain(chain)
		machine.RenewMembership(now, chain)
		return e.Rotate(now, machine) // the new certificate and member record carry the chain
	})
	if err == nil {
		err = e.Loop.Flush(ctx, e.Self.DoWithOrder)
	}

	// A call has the roles of the chain in its connection's handshake.
	m.RedialOwn()
	for _, c := range m.Pool.Clients() {
		m.Pool.Redial(c.ID)
		if e.Self.HasGrants() {
			e.Loop.Go(func() { e.presentChain(m, c.ID) })
		}
	}
	return err
}

// presentChain calls a peer with the new chain, so that the peer ends the streams that needed a role of the old
// chain. Gossip is not enough, because a client's member record reaches only its own servers. If the peer does
// not answer, this node ends its streams to that peer itself.
func (e *Enroller) presentChain(m *core.Member, peer pki.ID) {
	ctx, unbind := e.Life.Bind(context.Background())
	defer unbind()
	ctx, cancel := context.WithTimeout(ctx, presentLimit)
	defer cancel()
	for base.Sleep(ctx, presentSpacing) {
		if _, err := e.Self.Ping(ctx, peer); err == nil {
			return
		}
	}
	if errors.Is(ctx.Err(), context.DeadlineExceeded) {
		m.Registry.CloseCalls(peer)
	}
}

// logUnusedToken logs why the node did not switch to a token, unless it logged the same last time.
func (e *Enroller) logUnusedToken(token pki.Token, err error) {
	why := fmt.Sprint(err)
	last := e.standing.logged.Swap(&why) // also after a success, so that the next failure is logged again
	repeated := last != nil && *last == why
	if err == nil || e.Life.Stopped.Reached() || repeated {
		return
	}
	log := e.Alerts.Warn
	if _, standing := e.Self.Member().Chain().StandingToken(); !standing && token.Standing() {
		log = e.Log.Info // a fleet shares the token, and this node has no membership to renew
	}
	log("keeping the current membership instead of using the token", "reason", why)
}

// watchMembership checks in the background for a newer token, if the node joined with a standing token. In the
// last third of the membership, it warns once a day if the token does not extend the membership.
func (e *Enroller) watchMembership(now time.Time, machine *gossip.Machine) {
	current := e.Self.Member().Chain()
	if _, standing := current.StandingToken(); !standing || now.Before(e.standing.checkAt) || e.standing.busy.Swap(true) {
		return
	}
	e.standing.checkAt = now.Add(renewAgain)
	from, until := machine.Membership()
	inLastThird := until != 0 && now.Unix() >= until-(until-from)/3
	warn := inLastThird && now.Sub(e.standing.warnedAt) >= 24*time.Hour
	if warn {
		e.standing.warnedAt = now
	}
	e.Loop.Go(func() {
		defer e.standing.busy.Store(false)
		remedy := e.renewNow()
		if warn && e.Self.Member().Chain().Hash() == current.Hash() { // the membership was not renewed
			e.Events.Emit(gossip.Event{Kind: gossip.KindMembership, Severity: gossip.Warning, Detail: fmt.Sprintf(
				"this node's membership expires at %s; %s", time.Unix(until, 0).UTC().Format(time.DateTime+" UTC"), remedy)})
		}
	})
}

// renewNow reads a token from Renew and tries to switch to it. It returns the advice for the operator, which
// applies only if the membership has stayed the same.
func (e *Enroller) renewNow() (remedy string) {
	if e.Renew == nil {
		return "restart the node with a newer standing token: g2g serve --join @FILE"
	}
	text, err := e.Renew()
	var token pki.Token
	if err == nil {
		token, err = pki.ParseToken(text)
	}
	if err == nil {
		ctx, cancel := context.WithTimeout(context.Background(), gossip.CallTimeout)
		defer cancel()
		err = e.renewBy(ctx, token)
	}
	e.logUnusedToken(token, err)
	if err != nil {
		return fmt.Sprintf("renewal requires a newer standing token: %v", err)
	}
	return "replace the standing token with a newer one, which this node will load automatically"
}
