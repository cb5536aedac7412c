package node

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/pki"
)

// Joined is the result of a successful [Node.Join]. It is an alias for [admin.Joined] and has these
// fields:
//
//	Network   pki.NetworkID // the network that the node joined
//	Acceptor  ID            // the member that handled the registration
//	Nominator ID            // the issuer of the token
//	Mode      Mode          // the mode that the token granted
//	Depth     int           // length of this node's admission chain
//	Warning   string        // why the acceptor could not connect back; empty on success
//	Observed  string        // this node's address as seen by the acceptor
//	Advice    string        // what else may keep this node from connecting; usually empty
type Joined = admin.Joined

// JoinTimeout is the time limit for one call to [Node.Join], across all of the token's addresses.
const JoinTimeout = 90 * time.Second

// crowdedPause is how long a joiner waits, half of it more or less, where too many join at once.
const crowdedPause = time.Second

// Join joins the network for which token was issued. The at argument is the registration address
// (host:port) to connect to. If it is empty, Join uses the addresses in the token. The node must be
// running. It is safe to retry with a token that this same node has already used.
//
// Join returns [ErrHasNetwork] if the node already belongs to a network, [ErrRefused] if the token
// is rejected, and [ErrUnreachable] if no member responds.
func (n *Node) Join(ctx context.Context, token pki.Token, at string) (Joined, error) {
	if err := n.beginJoin(ctx); err != nil {
		return Joined{}, fmt.Errorf("join: %w", err)
	}
	defer n.endJoin()
	switch _, err := n.membership(); {
	case err == nil:
		return Joined{}, fmt.Errorf("join: %w", ErrHasNetwork)
	case errors.Is(err, ErrStopped):
		return Joined{}, fmt.Errorf("join: %w", err)
	case n.life.before(func() {}):
		return Joined{}, fmt.Errorf("join: %w: the node is not running yet", ErrInvalid)
	}
	addresses := token.Addresses
	if at != "" {
		if err := pki.CheckAddress(at); err != nil {
			return Joined{}, fmt.Errorf("join: %w: %w", admin.ErrInvalid, err)
		}
		addresses = []string{at}
	}
	if len(addresses) == 0 {
		return Joined{}, fmt.Errorf("join: %w: the token contains no address; specify a member's registration address",
			admin.ErrInvalid)
	}
	ctx, cancel := context.WithTimeout(ctx, JoinTimeout)
	defer cancel()
	defer n.life.whenStopped(cancel)()
	p, err := n.listen(token.Mode)
	if err != nil {
		return Joined{}, fmt.Errorf("join: %w", err)
	}
	joined, err := n.joinAt(ctx, token, addresses, p)
	if err != nil && n.member.Load() == nil {
		p.close()
	}
	if err == nil {
		_ = n.remember(context.WithoutCancel(ctx), addresses) // a node that ends now has joined all the same
	}
	return joined, err
}

// beginJoin waits until no other call joins or founds a network. It fails once ctx has ended: the caller has been told that nothing was done.
func (n *Node) beginJoin(ctx context.Context) error {
	select {
	case n.joining <- struct{}{}:
		if ctx.Err() == nil {
			return nil
		}
		n.endJoin()
	case <-ctx.Done():
	}
	return ctx.Err()
}

func (n *Node) endJoin() { <-n.joining }

// remember keeps the Registration addresses of a token at once, since g2g join ends then: they may lead back to the network.
func (n *Node) remember(ctx context.Context, addresses []string) error {
	err := n.do(ctx, func(_ time.Time, m *gossip.Machine) {
		m.Remember(addresses)
		n.keepSeeds()
	})
	if err != nil {
		return err
	}
	return n.flush(ctx)
}

// also is an error that counts as a second one, which its text need not repeat.
type also struct {
	error
	as error
}

func (a also) Unwrap() []error { return []error{a.error, a.as} }

// errNotKept is an admission that was granted, and that this node's own disk did not take.
var errNotKept = errors.New("save membership")

// joinAt tries the addresses until the time is over, as long as somebody says no more than that too many join at the moment.
func (n *Node) joinAt(ctx context.Context, token pki.Token, addresses []string, p ports) (Joined, error) {
	defer n.joinRetry.Store(nil)
	for {
		joined, err := n.joinOnce(ctx, token, addresses, p)
		if !errors.Is(err, transport.ErrCrowded) || errors.Is(err, ErrRefused) {
			return joined, err
		}
		n.noteJoinRetry(err)
		select {
		case <-time.After(crowdedPause/2 + rand.N(crowdedPause)):
		case <-ctx.Done():
			return joined, err
		}
	}
}

// joinOnce tries one address after the other, until somebody answers.
func (n *Node) joinOnce(ctx context.Context, token pki.Token, addresses []string, p ports) (Joined, error) {
	var errs []error
	for _, address := range addresses {
		out, err := n.register(ctx, token, address, p)
		if err == nil {
			return joinedBy(out, address), nil
		}
		if errors.Is(err, errNotKept) {
			return Joined{}, fmt.Errorf("join: %w", err) // at another address it would be the same
		}
		errs = append(errs, fmt.Errorf("at %s: %w", address, err))
		if errors.Is(err, transport.ErrRefused) {
			return Joined{}, fmt.Errorf("join: %w", also{errs[len(errs)-1], ErrRefused})
		}
		if n.member.Load() != nil {
			return Joined{}, fmt.Errorf("join: %w: %w", ErrRefused, errs[len(errs)-1])
		}
	}
	err := errors.Join(errs...)
	if errors.Is(err, transport.ErrOtherNetwork) {
		return Joined{}, fmt.Errorf("join: %w: %w", ErrRefused, err)
	}
	if errors.Is(err, transport.ErrUnreachable) {
		return Joined{}, fmt.Errorf("join: %w", also{err, ErrUnreachable})
	}
	return Joined{}, fmt.Errorf("join: %w: %w", ErrRefused, err)
}

func joinedBy(out transport.Outcome, address string) Joined {
	return Joined{
		Network: out.Genesis.Network(), Acceptor: out.Acceptor.ID, Nominator: out.Chain.Nominator(),
		Mode: out.Chain.Mode(), Depth: out.Chain.Depth(), Warning: out.Warning, Observed: out.Observed,
		Advice: acceptorAdvice(out.Acceptor, address, out.Observed),
	}
}

// acceptorAdvice detects an acceptor that was reached over the internet at address, but does not know
// its public address. That is the default on a cloud VM.
func acceptorAdvice(acceptor *view.Contact, address, observed string) string {
	host, _, _ := net.SplitHostPort(address)
	public := func(host string) bool {
		ip, err := netip.ParseAddr(host)
		return err == nil && view.IsPublic(netip.AddrPortFrom(ip, 0).String())
	}
	if !public(host) && !public(observed) || len(acceptor.Relays) > 0 || slices.ContainsFunc(acceptor.Addresses, view.IsPublic) {
		return ""
	}
	return fmt.Sprintf("%s accepted this node at %s, but advertises only %s, which this node probably cannot reach; "+
		"set gossip.advertise on %[1]s to its public address", acceptor.Name, address, strings.Join(acceptor.Addresses, ", "))
}

func (n *Node) register(ctx context.Context, token pki.Token, address string, p ports) (transport.Outcome, error) {
	if token.Standing() {
		return n.joinStanding(ctx, token, address, p)
	}
	conn, leaf, err := n.dialRegistration(ctx, address, token.Network)
	if err != nil {
		return transport.Outcome{}, err
	}
	defer func() { _ = conn.Close() }()
	return transport.Register(ctx, conn, leaf, transport.Joining{
		Identity: n.identity, Token: token,
		Contact: func(genesis pki.Genesis) (*view.Contact, error) { return n.joinerContact(genesis, token.Mode, p) },
		Admitted: func(ctx context.Context, in transport.Admission) (*view.Contact, error) {
			return n.admitted(ctx, in, p)
		},
	})
}

// dialRegistration finds an acceptor behind an address. The look-up of a name has its own time.
func (n *Node) dialRegistration(ctx context.Context, address string, network pki.Pin) (*grpc.ClientConn, pki.LeafClaims, error) {
	addresses, err := n.names.behind(ctx, address)
	if err != nil {
		return nil, pki.LeafClaims{}, fmt.Errorf("%w: %w", transport.ErrUnreachable, err)
	}
	type acceptor struct {
		conn *grpc.ClientConn
		leaf pki.LeafClaims
	}
	found, err := transport.First(ctx, addresses, func(ctx context.Context, address string) (acceptor, error) {
		conn, leaf, err := transport.DialRegistration(ctx, n.opt.Dial, address, network)
		return acceptor{conn, leaf}, err
	}, func(a acceptor) { _ = a.conn.Close() })
	return found.conn, found.leaf, err
}

// joinerContact is the contact of a node that is no member yet.
func (n *Node) joinerContact(genesis pki.Genesis, mode pki.Mode, p ports) (*view.Contact, error) {
	now, cfg := time.Now(), n.cfg.Load()
	c := view.Contact{
		Name: cfg.Name, Mode: mode, Sequence: uint64(max(1, now.UnixMilli())), NotAfter: now.Add(JoinTimeout).Unix(),
		Epoch: 1, Incarnation: 1, Anchor: view.Link{1}, Period: cfg.Signature.Period, Services: cfg.Services,
		Features: view.Features,
	}
	if p.gossip != nil {
		c.Addresses = advertised(cfg.Gossip.Advertise, p.gossip.Addr().String(), n.opt.hosts)
	}
	return wire.SealContact(n.identity, genesis.Network(), c)
}

// admitted keeps the admission for good, then brings the ports up: what is kept is carried through, whoever gives up waiting.
func (n *Node) admitted(ctx context.Context, in transport.Admission, p ports) (contact *view.Contact, err error) {
	defer func() {
		if err != nil {
			err = fmt.Errorf("%w: %w", errNotKept, err)
		}
	}()
	// Addresses first: a member that knows nobody could not find its network after a kill.
	if err := n.dir.Save(gossip.Save{Reserve: addressesOf(time.Now(), in), ReserveChanged: true}); err != nil {
		return nil, err
	}
	if err := n.dir.SaveMembership(in.Genesis, in.Chain); err != nil {
		return nil, err
	}
	err = n.becomeMember(ctx, in.Genesis, in.Chain, p, func(now time.Time) {
		n.machine.Introduce(now, in.Acceptor.ID, append(in.Contacts, in.Acceptor))
		contact = n.machine.Contact()
	})
	return contact, err
}

// addressesOf is the first reserve of a member: its acceptor and those it was introduced to.
func addressesOf(now time.Time, in transport.Admission) (reserve []gossip.Address) {
	for _, c := range append(in.Contacts, in.Acceptor) {
		known := slices.ContainsFunc(reserve, func(a gossip.Address) bool { return a.ID == c.ID })
		if len(c.Addresses) > 0 && !known {
			reserve = append(reserve, gossip.Address{Located: c.Located(), Heard: now.Unix()})
		}
	}
	return reserve
}
