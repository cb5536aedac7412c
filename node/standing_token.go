package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/pki"
)

// renewAgain is the minimum time between two calls to Options.Renew. The loop checks every hostsEvery.
const renewAgain = 12 * time.Second

// joinStanding joins by a standing token: any member shows the network, and nobody has to admit. Before the admission is kept, that member must have
// taken a call by it: it knows whether the token is out.
func (n *Node) joinStanding(ctx context.Context, token pki.Token, address string, p ports) (out transport.Outcome, err error) {
	conn, leaf, err := n.dialRegistration(ctx, address, token.Network)
	if err != nil {
		return out, err
	}
	defer func() { _ = conn.Close() }()
	greeting, cancel := context.WithTimeout(ctx, peekTimeout)
	defer cancel()
	welcome, err := transport.Peek(greeting, conn, leaf, token.Network)
	if err != nil {
		return out, err
	}
	now := time.Now()
	chain, err := token.Admit(welcome.Genesis, n.identity.Key(), now)
	if err == nil {
		err = n.tryChain(ctx, welcome, chain, now)
	}
	if err != nil {
		return out, err
	}
	out.Admission = transport.Admission{Genesis: welcome.Genesis, Acceptor: welcome.Contact, Admitted: wire.Admitted{Chain: chain}}
	_, err = n.admitted(ctx, out.Admission, p)
	return out, err
}

// tryChain makes one call to a member with a leaf for a chain that this node does not have yet.
func (n *Node) tryChain(ctx context.Context, welcome wire.Welcome, chain pki.Chain, now time.Time) error {
	epoch := uint64(max(1, now.Unix())) // no lower than a member of this identity revoked
	leaf, err := pki.MintLeaf(n.opt.Random, n.identity, welcome.Genesis.Network(), chain, epoch, now, time.Hour)
	if err != nil {
		return err
	}
	registry := transport.NewRegistry()
	defer registry.CloseAll()
	source := trial{leaf: leaf, trust: &pki.Trust{Genesis: welcome.Genesis}}
	config := transport.PoolConfig{Source: source, Registry: registry, Dial: n.dial}
	conn, err := transport.First(ctx, welcome.Contact.Addresses, func(ctx context.Context, address string) (*grpc.ClientConn, error) {
		conn, _, err := transport.Visit(ctx, config, address)
		return conn, err
	}, func(c *grpc.ClientConn) { _ = c.Close() })
	if err != nil {
		return err
	}
	defer func() { _ = conn.Close() }()
	ctx, cancel := context.WithTimeout(ctx, peekTimeout)
	defer cancel()
	switch _, err := transport.Ping(ctx, conn); {
	case transport.Refused(err):
		return fmt.Errorf("%w: %s", transport.ErrRefused, plain(err))
	case err != nil:
		return fmt.Errorf("%w: %s (%w)", transport.ErrUnreachable, plain(err), transport.ErrCrowded)
	}
	return nil
}

// A trial is the source of one call.
type trial struct {
	leaf  *pki.Leaf
	trust *pki.Trust
}

func (t trial) Leaf() *pki.Leaf   { return t.leaf }
func (t trial) Trust() *pki.Trust { return t.trust }

// renewBy switches the node's membership to a different standing token. It returns nil if the node
// has joined with that token already, and otherwise an error that says why it cannot switch.
func (n *Node) renewBy(ctx context.Context, token pki.Token) error {
	m, err := n.membership()
	if err != nil {
		return err
	}
	own := *m.chain.Load()
	switch current, _ := own.Token(own.Depth() - 1); {
	case token.Network != m.genesis.Network().Pin():
		return errors.New("the token is for a different network")
	case token.ID() == current:
		return nil
	case token.Nominator == n.ID().Pin():
		return errors.New("this node issued the token")
	case !token.Standing():
		return errors.New("a member can switch only to a standing token; to use this one, join with an empty data directory")
	}
	chain, err := token.Admit(m.genesis, n.identity.Key(), time.Now())
	if err != nil {
		return err
	}
	return n.switchChain(ctx, m, chain, token.ID())
}

// switchChain saves the chain that a standing token grants, then starts to use it.
func (n *Node) switchChain(ctx context.Context, m *member, chain pki.Chain, token pki.TokenID) error {
	if err := n.beginJoin(ctx); err != nil {
		return err
	}
	defer n.endJoin()
	if current, _ := m.chain.Load().StandingToken(); current == token {
		return nil // a concurrent call has switched
	}
	var verdict error
	err := n.doWhenFree(ctx, func(now time.Time, machine *gossip.Machine) { verdict = machine.CheckRenewal(now, chain) })
	if err := firstOf(err, verdict); err != nil {
		return err
	}
	if err := n.dir.SaveMembership(m.genesis, chain); err != nil {
		return err
	}
	err = n.doWhenFree(context.WithoutCancel(ctx), func(now time.Time, machine *gossip.Machine) {
		m.chain.Store(&chain)
		machine.Prolong(now, chain)
		verdict = n.rotate(now) // the new leaf carries the chain, as does the contact that goes with it
	})
	return firstOf(err, verdict)
}

// logUnusedToken logs why the node did not switch to a token, unless it logged the same last time.
func (n *Node) logUnusedToken(err error) {
	why := fmt.Sprint(err)
	if last := n.prolong.logged.Swap(&why); err == nil || n.life.over() || last != nil && *last == why {
		return
	}
	level := slog.LevelWarn
	if _, standing := n.member.Load().chain.Load().StandingToken(); !standing {
		level = slog.LevelInfo // it has no membership to renew
	}
	n.log.Log(context.Background(), level, "keeping the current membership instead of using the token", "reason", why)
}

// A prolonging is the state of watching for a new standing token.
type prolonging struct {
	look   time.Time // when to read the token next
	told   time.Time // when the last warning about the expiry was due
	busy   atomic.Bool
	logged atomic.Pointer[string] // why the last token was not used
}

// watchMembership reads the token of a node that joined with a standing token. In the last third of
// the membership, it warns once a day if the token does not extend it.
func (n *Node) watchMembership(now time.Time) {
	current := n.member.Load().chain.Load()
	if _, standing := current.StandingToken(); !standing || now.Before(n.prolong.look) || n.prolong.busy.Swap(true) {
		return
	}
	n.prolong.look = now.Add(renewAgain)
	from, until := n.machine.Membership()
	warn := until != 0 && now.Unix() >= until-(until-from)/3 && now.Sub(n.prolong.told) >= 24*time.Hour
	if warn {
		n.prolong.told = now
	}
	n.tasks.Go(func() {
		defer n.prolong.busy.Store(false)
		if remedy := n.renewNow(); warn && n.member.Load().chain.Load() == current {
			n.events.tell(gossip.Notice{Kind: gossip.KindMembership, Severity: gossip.Warning, Detail: fmt.Sprintf(
				"this node's membership expires at %s; %s", time.Unix(until, 0).UTC().Format(time.DateTime+" UTC"), remedy)})
		}
	})
}

// renewNow tries the token from Options.Renew. It returns what to do if that changes nothing.
func (n *Node) renewNow() (remedy string) {
	if n.opt.Renew == nil {
		return "restart the node with a newer standing token: g2g serve --join @FILE"
	}
	text, err := n.opt.Renew()
	var token pki.Token
	if err == nil {
		token, err = pki.ParseToken(text)
	}
	if err == nil {
		ctx, cancel := context.WithTimeout(context.Background(), gossip.CallTimeout)
		defer cancel()
		err = n.renewBy(ctx, token)
	}
	if n.logUnusedToken(err); err != nil {
		return fmt.Sprintf("renewal requires a newer standing token: %v", err)
	}
	return "replace the standing token with a newer one, which this node will load automatically"
}
