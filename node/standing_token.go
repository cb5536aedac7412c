package node

import (
	"context"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/pki"
)

// renewAgain is the time between two looks for a newer standing token, in the last third of a membership.
const renewAgain = time.Minute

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

// renewBy goes on with a newer standing token: with the same identity and for longer. One that brings no later end changes nothing.
func (n *Node) renewBy(ctx context.Context, token pki.Token) (renewed bool, err error) {
	m, err := n.membership()
	if err != nil || !token.Standing() || token.Nominator == n.ID().Pin() { // its own token admits others alone
		return false, err
	}
	chain, err := token.Admit(m.genesis, n.identity.Key(), time.Now())
	if err != nil {
		return false, err
	}
	var verdict error
	err = n.do(ctx, func(now time.Time, machine *gossip.Machine) {
		if renewed, verdict = machine.Prolongs(chain); !renewed || verdict != nil {
			return
		}
		if verdict = n.dir.SaveMembership(m.genesis, chain); verdict != nil {
			return
		}
		m.chain.Store(&chain)
		machine.Prolong(chain)
		verdict = n.rotate(now) // the new leaf carries the chain, as does the contact that goes with it
	})
	return renewed, firstOf(err, verdict)
}

// A prolonging is what the loop knows of a membership that ends.
type prolonging struct {
	look time.Time // for a newer token
	told time.Time // that there is none
}

// watchMembership looks for a newer standing token in the last third of a membership, where Options.Renew says where.
func (n *Node) watchMembership(now time.Time) {
	from, until := n.machine.Membership()
	if until == 0 || now.Before(n.prolong.look) || now.Unix() < until-(until-from)/3 {
		return
	}
	n.prolong.look = now.Add(renewAgain)
	warn := now.Sub(n.prolong.told) >= 24*time.Hour
	if warn {
		n.prolong.told = now
	}
	n.tasks.Go(func() {
		why := n.renewNow()
		if why == "" || !warn {
			return
		}
		n.events.tell(gossip.Notice{Kind: gossip.KindMembership, Severity: gossip.Warning, Detail: fmt.Sprintf(
			"this node's membership expires at %s; %s", time.Unix(until, 0).UTC().Format(time.DateTime+" UTC"), why)})
	})
}

// renewNow tells why there is no longer membership.
func (n *Node) renewNow() (why string) {
	if n.opt.Renew == nil {
		return "restart the node with a newer standing token: g2g serve --join @FILE"
	}
	text, err := n.opt.Renew()
	if err != nil {
		return fmt.Sprintf("renewal requires a newer standing token: %v", err)
	}
	token, err := pki.ParseToken(text)
	if err != nil {
		return fmt.Sprintf("renewal requires a newer standing token: %v", err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), gossip.CallTimeout)
	defer cancel()
	switch renewed, err := n.renewBy(ctx, token); {
	case err != nil:
		return fmt.Sprintf("renewal requires a newer standing token: %v", err)
	case !renewed:
		return "replace the standing token with a newer one, which this node will load automatically"
	}
	return ""
}
