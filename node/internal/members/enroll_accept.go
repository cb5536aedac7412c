package members

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

// Together, nominatorTimeout and peekTimeout are less than [transport.UnprovenLife], the time that
// an unauthenticated client may stay connected.
const (
	nominatorTimeout = 5 * time.Second // for the nominator's decision
	peekTimeout      = 3 * time.Second // for finding a nominator that is not in the view
	peekDialTimeout  = time.Second     // for each of its addresses
)

// Network returns the genesis record and this node's provisional member record, which anyone may read. A joining node
// gets the full record once it has been admitted.
func (e *Enroller) Network() (pki.Genesis, *view.MemberRecord, error) {
	genesis := e.Self.Member().Genesis
	record, err := wire.SignMemberRecord(e.Self.Identity, genesis.Network(), e.Self.MemberRecord().Provisional())
	return genesis, record, err
}

// Accept gets the nominator's decision on a joining node. The nominator is this node, or another one
// that it asks over mTLS. Proven reports whether the token matches a known nomination.
func (e *Enroller) Accept(ctx context.Context, reg wire.Registration, observed string) (chain pki.Chain, proven bool, err error) {
	if err := reg.Claim.Verify(); err != nil {
		e.refused(reg, false, err)
		return pki.Chain{}, false, err
	}
	if reg.Claim.Nominator == e.Self.ID().Pin() {
		chain, err = e.Decide(ctx, reg.Claim)
		return chain, err == nil, err
	}
	nominator, proven, err := e.nominator(ctx, reg, observed)
	if proven && err == nil {
		err = transport.Proven(ctx) // asking may outlast the limit for unauthenticated clients
	}
	if err == nil {
		chain, err = e.askNominator(ctx, reg, nominator, proven)
	}
	if err != nil {
		e.refused(reg, proven, err)
	}
	return chain, proven || err == nil, err
}

// Decide admits or refuses a node that presents one of this node's tokens.
func (e *Enroller) Decide(ctx context.Context, claim pki.Claim) (chain pki.Chain, err error) {
	// A claim that this node accepted itself comes from an unauthenticated client, to which the limits on
	// registrations apply. A claim that another member has passed on is submitted on behalf of that member.
	submit := e.Loop.Do
	if acceptor := claim.Binding.Acceptor; acceptor != e.Self.ID() {
		submit = func(ctx context.Context, f core.LoopFunc) error { return e.Loop.DoFor(ctx, acceptor, f) }
	}

	var refusal error
	err = submit(ctx, func(now time.Time, m *gossip.Machine) {
		if _, known := m.Nomination(claim.Binding.Token); !known {
			// Refuse an unknown token before the durable step below, so that a guessed token cannot cause a write.
			_, refusal = m.Admit(now, claim)
		}
	})
	if err := cmp.Or(err, refusal); err != nil {
		return pki.Chain{}, err
	}

	err = e.Loop.Durably(ctx, submit, func(now time.Time, m *gossip.Machine) (err error) {
		chain, err = m.Admit(now, claim)
		return err
	})
	if errors.Is(err, store.ErrNoRoom) {
		err = &pki.Refusal{
			Reason: "the disk of the token's nominator takes no writes: try again when there is room",
			Proven: claim.Verify() == nil,
		}
	}
	if err != nil {
		return pki.Chain{}, err
	}
	return chain, nil
}

// refused emits the event for a refused join.
func (e *Enroller) refused(reg wire.Registration, proven bool, err error) {
	if refusal, ok := errors.AsType[*pki.Refusal](err); ok {
		proven = proven || refusal.Proven
	}
	e.Events.Emit(gossip.Event{
		Kind: gossip.KindRefused, Severity: gossip.Warning, Peer: reg.MemberRecord.ID, Name: reg.MemberRecord.Name, Unproven: !proven,
		Detail: fmt.Sprintf("token %s: %v", reg.Claim.Binding.Token, err),
	})
}

// nominator finds the member that issued a token, in the view or at the token's addresses. Proven reports
// whether the token matches a nomination that this node knows.
func (e *Enroller) nominator(ctx context.Context, reg wire.Registration, observed string) (c *view.MemberRecord, proven bool, err error) {
	var known bool
	if err := e.Loop.Do(ctx, func(_ time.Time, m *gossip.Machine) {
		nomination, ok := m.Nomination(reg.Claim.Binding.Token)
		proven = ok && nomination.TokenKey == reg.Claim.TokenKey && nomination.Nominator.ID().Pin() == reg.Claim.Nominator
		c, known = m.Find(reg.Claim.Nominator)
	}); err != nil {
		return nil, false, err
	}
	if known {
		return c, proven, nil
	}
	c, err = e.peek(ctx, reg, observed)
	return c, proven, err
}

// peek finds a nominator that is not in the view. An unauthenticated client chose the addresses, so
// they are checked first, and nothing but a hello is sent to them.
func (e *Enroller) peek(ctx context.Context, reg wire.Registration, observed string) (*view.MemberRecord, error) {
	ctx, cancel := context.WithTimeout(ctx, peekTimeout)
	defer cancel()
	network := e.Self.Member().Genesis.Network().Pin()
	var errs []error
	for _, address := range reg.Addresses {
		c, err := e.peekAt(ctx, address, observed, network)
		if err == nil && c.ID.Pin() == reg.Claim.Nominator {
			return c, nil
		}
		errs = append(errs, err)
	}
	return nil, fmt.Errorf("the token's nominator is not known here and could not be reached: %w", errors.Join(errs...))
}

// peekAt returns the member record of the node at a registration address that a joining node has named.
func (e *Enroller) peekAt(ctx context.Context, address, observed string, network pki.Pin) (*view.MemberRecord, error) {
	ctx, cancel := context.WithTimeout(ctx, peekDialTimeout)
	defer cancel()
	conn, cert, err := transport.DialRegistration(ctx, e.Dialer.DialFor(observed), address, network)
	if err != nil {
		return nil, err
	}
	defer func() { _ = conn.Close() }()
	welcome, err := transport.Peek(ctx, conn, cert, network)
	if err != nil {
		return nil, err
	}
	return welcome.MemberRecord, nil
}

// askNominator passes a registration on to the token's nominator, and returns the chain that admits the joining
// node. If the call fails and the nominator has been evicted, the error is a refusal.
func (e *Enroller) askNominator(ctx context.Context, reg wire.Registration, nominator *view.MemberRecord, proven bool) (pki.Chain, error) {
	ctx, cancel := context.WithTimeout(ctx, nominatorTimeout)
	defer cancel()
	m := e.Self.Member()
	conn, err := m.Pool.Conn(nominator.ID, nominator.Paths())
	if err != nil {
		return pki.Chain{}, err
	}
	chain, err := transport.AskClaim(ctx, conn, m.Gate, nominator.ID, reg)
	if refusal, ok := errors.AsType[*pki.Refusal](err); ok {
		return pki.Chain{}, refusal
	}
	if _, evicted := e.Self.Trust().Revocations.Judge(nominator.Chain); err != nil && evicted != nil {
		return pki.Chain{}, &pki.Refusal{Reason: "the token's issuer is no longer a member: " + evicted.Error(), Proven: proven}
	}
	if err != nil {
		return pki.Chain{}, fmt.Errorf("its nominator %s (%s) cannot be reached: %w", nominator.Name, nominator.ID.Short(), err)
	}
	return chain, nil
}

// Peers returns the members to introduce to a joining node.
func (e *Enroller) Peers(ctx context.Context, joiner pki.ID) (out []*view.MemberRecord) {
	_ = e.Loop.Do(ctx, func(_ time.Time, m *gossip.Machine) { out = m.Introduction(joiner) })
	return out
}

// DialBack connects to a new server-mode member, verifies its identity and exchanges the first data.
// A client-mode member has no port, and connects by itself. Connecting back detects a wrong advertised address at once,
// and keeps this node from gossiping a third party's address. A failure is only a warning, because a node behind NAT
// can take part through relays.
func (e *Enroller) DialBack(ctx context.Context, record *view.MemberRecord, observed string) error {
	if record.Mode == pki.Client {
		return nil
	}
	err := e.dialBack(ctx, record, observed)
	if err != nil {
		e.Events.Emit(gossip.Event{
			Kind: gossip.KindUnreached, Severity: gossip.Warning, Peer: record.ID, Name: record.Name,
			Detail: fmt.Sprintf("joined through this node but is not reachable: %v", err),
		})
	}
	return err
}

// dialBack implements DialBack. It dials only those addresses that a node at observed may name.
func (e *Enroller) dialBack(ctx context.Context, record *view.MemberRecord, observed string) error {
	addresses := slices.DeleteFunc(slices.Clone(record.Addresses), func(a string) bool { return e.Dialer.CheckAddress(a, observed) != nil })
	if len(addresses) == 0 {
		return fmt.Errorf("dial back: none of the advertised addresses %v can be dialed from the accepting node",
			record.Addresses)
	}
	m := e.Self.Member()
	conn, err := m.Pool.Conn(record.ID, addresses)
	if err != nil {
		return fmt.Errorf("dial back: %w", err)
	}
	var greeting gossip.JoinRequest
	if err := e.Loop.Do(ctx, func(now time.Time, m *gossip.Machine) { greeting = m.Greeting(now) }); err != nil {
		return fmt.Errorf("dial back: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, 2*gossip.CallTimeout)
	defer cancel()
	resp, err := transport.Ask(ctx, conn, m.Gate, greeting)
	if err != nil {
		return fmt.Errorf("dial back to %v: %w", addresses, err)
	}
	return e.Loop.Do(ctx, func(now time.Time, m *gossip.Machine) { m.Meet(now, record, resp.(gossip.JoinResponse)) })
}
