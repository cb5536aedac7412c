package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// TestNetworkLargerThanTheView runs complete nodes with default settings (M13). The last ones to
// join appear in few views. TestScale in package sim covers larger networks.
func TestNetworkLargerThanTheView(t *testing.T) {
	testenv.Long(t)
	inWorld(t, 500*time.Microsecond, func(w *world) {
		l := large{world: w, nodes: []*actor{w.founder()}}
		defer l.close()
		founder := l.nodes[0]
		standing := NominateRequest{Standing: true, Life: 24 * time.Hour}
		first, second := founder.token(standing), founder.token(standing)
		for range 9 {
			l.add(second, "", func(*actor) {})
		}
		for len(l.nodes) < view.MaxServers+4 {
			l.add(first, "", func(*actor) {})
		}
		w.pass(5 * time.Second)
		var stock []*actor
		for i := range 3 {
			stock = append(stock, l.add(first, fmt.Sprint("stock-", i), withEcho))
		}
		w.pass(3 * time.Second)
		founder.mustReach(len(l.nodes))
		l.calls(stock)
		l.listings(stock)
		l.revocation(stock[2])
		l.tokenRevocation(second)
	})
}

type large struct {
	*world
	nodes []*actor
}

func (l *large) add(token pki.Token, name string, change func(*actor)) *actor {
	a := l.actor(len(l.nodes))
	if change(a); name != "" {
		a.name, a.cfg.Name = name, name
	}
	a.start()
	if _, err := a.Join(context.Background(), token, ""); err != nil {
		l.t.Fatalf("%s joins: %v", a.name, err)
	}
	l.nodes = append(l.nodes, a)
	return a
}

func (l *large) close() {
	var all sync.WaitGroup
	for _, a := range l.nodes {
		if a.Node != nil {
			all.Go(a.halt)
		}
	}
	all.Wait()
	l.pass(time.Minute)
}

// strangers returns count running nodes that list none of the given ones.
func (l *large) strangers(count int, to ...*actor) (out []*actor) {
	for _, a := range l.nodes {
		if a.Node == nil || slices.Contains(to, a) || len(out) == count {
			continue
		}
		peers, _ := a.Peers(context.Background())
		if !slices.ContainsFunc(peers, func(p Peer) bool {
			return slices.ContainsFunc(to, func(o *actor) bool { return o.ID() == p.ID })
		}) {
			out = append(out, a)
		}
	}
	if len(out) < count {
		l.t.Fatalf("only %d nodes do not list the late ones", len(out))
	}
	return out
}

func (l *large) calls(stock []*actor) {
	ctx := context.Background()
	dial := func(peer string) func(*actor) error {
		return func(a *actor) error {
			conn, err := a.Dial(ctx, peer)
			if err != nil {
				return err
			}
			return shout(conn, 0)
		}
	}
	ways := map[string]func(*actor) error{
		"call the service": func(a *actor) error {
			conn := a.newClient("test.Echo")
			defer conn.Close()
			return shout(conn, 0) // without WaitForReady
		},
		"dial by name": dial("stock-1"),
		"dial by ID":   dial(stock[2].ID().String()),
		"ping": func(a *actor) error {
			return a.Ping(ctx, stock[0].ID(), 1, func(_ time.Duration, err error) error { return err })
		},
	}
	var all sync.WaitGroup
	callers := l.strangers(10*len(ways), stock...)
	for what, try := range ways {
		for _, a := range callers[:10] {
			all.Go(func() {
				if err := try(a); err != nil {
					l.t.Errorf("%s cannot %s: %v", a.name, what, err)
				}
			})
		}
		callers = callers[10:]
	}
	all.Wait()
	if err := dial("nobody")(l.nodes[0]); !errors.Is(err, ErrNoPeer) {
		l.t.Errorf("dial a name that does not exist: %v", err)
	}
}

func (l *large) listings(stock []*actor) {
	ctx, asker := context.Background(), l.strangers(1, stock...)[0]
	list, err := asker.AllPeers(ctx, nil)
	if err != nil || list.Coverage != fanout.Complete || len(list.Peers) != len(l.nodes)-1 {
		l.t.Errorf("%d of %d peers listed, %s: %v", len(list.Peers), len(l.nodes)-1, list.Coverage, err)
	}
	// The admission chain of a member outside the view decides who may evict it.
	if err := asker.Evict(ctx, stock[0].ID(), ""); asker != l.nodes[0] && !errors.Is(err, gossip.ErrNotAbove) {
		l.t.Errorf("an eviction without authority: %v", err)
	}
	stock[0].halt()
	l.pass(time.Second)
	members, err := doors{asker.Node}.Members(ctx, "stock-0", nil)
	if err != nil || len(members.Records) != 1 || members.Records[0].State != view.Left || members.Records[0].Chain.IsZero() {
		l.t.Errorf("a member that left: %v, %+v", err, members)
	}
}

func (l *large) revocation(owner *actor) {
	th, victim := thief{doors: doors{owner.Node}, stolen: owner.leaf.Load()}, l.strangers(1, owner)[0]
	pool := transport.NewPool(transport.PoolConfig{Source: th, Registry: transport.NewRegistry(), Dial: l.net.Host("10.9.9.9").Dial})
	defer pool.Close()
	if err := th.call(victim, pool); err != nil {
		l.t.Errorf("before the revocation: %v", err)
	}
	if _, err := owner.Rotate(context.Background(), true); err != nil {
		l.t.Fatal(err)
	}
	l.until(15*time.Second, "every node knows of the revocation", func() bool {
		return !slices.ContainsFunc(l.nodes, func(a *actor) bool { return a.Node != nil && a.trust.Load().MinEpoch[owner.ID()] == 0 })
	})
	if th.call(victim, pool) == nil {
		l.t.Error("the stolen certificate still works")
	}
}

// tokenRevocation revokes a token, whose members must all be kept, also one that its issuer does not list.
func (l *large) tokenRevocation(token pki.Token) {
	founder := l.nodes[0]
	late := l.add(token, "", func(*actor) {})
	l.pass(2 * time.Second)
	if err := founder.do(context.Background(), func(now time.Time, m *gossip.Machine) {
		if _, err := m.Plan(now, gossip.RuleRequest{Token: token.ID().String(), KeepOthers: true}); !errors.Is(err, gossip.ErrUnlisted) {
			l.t.Errorf("a revocation from the view alone: %v", err)
		}
	}); err != nil {
		l.t.Fatal(err)
	}
	if _, err := founder.Revoke(context.Background(), token.ID().String()); err != nil {
		l.t.Fatal(err)
	}
	for _, a := range append(slices.Clone(l.nodes[1:10]), late) {
		if _, err := founder.trust.Load().Rulings.Judge(*a.member.Load().chain.Load()); err != nil {
			l.t.Errorf("%s was not kept: %v", a.name, err)
		}
	}
}
