package node

import (
	"context"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/pki"
)

// standing is the text of a standing token of this node, as a Secret holds it.
func (a *actor) standing(life time.Duration) string {
	return a.token(gossip.NominateRequest{Mode: pki.Server, Life: life, Standing: true}).Reveal()
}

// pod joins a new node by the text of a token, at a member.
func (w *world) pod(i int, text string, at *actor, change ...func(*actor)) (a *actor, err error) {
	w.t.Helper()
	a = w.actor(i)
	for _, f := range change {
		f(a)
	}
	a.start()
	err = a.joins(text, at)
	return a, err
}

func (a *actor) joins(text string, at *actor) error {
	token, err := pki.ParseToken(text)
	if err != nil {
		a.w.t.Fatal(err)
	}
	_, err = a.Join(context.Background(), token, at.Info().Register)
	return err
}

// pods are so many that joined.
func (w *world) pods(from, n int, text string, at *actor, change ...func(*actor)) (list []*actor) {
	w.t.Helper()
	for i := range n {
		a, err := w.pod(from+i, text, at, change...)
		if err != nil {
			w.t.Fatalf("%s joins: %v", a.name, err)
		}
		list = append(list, a)
	}
	return list
}

// Thirty generations of pods join by one standing token. In each, every member but one is replaced, and the token's maker is gone for good after the first.
// All are members, and none stands deeper than the first.
func TestStandingTokenNeedsNoNominator(t *testing.T) {
	testenv.Long(t)
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		text := f.standing(90 * 24 * time.Hour)
		alive := append([]*actor{f}, w.pods(1, 2, text, f)...)
		generations := 30
		if testenv.Race {
			generations = 5
		}
		for generation := range generations {
			w.allAlive(time.Minute, alive, 2)
			last := alive[2]
			for _, a := range alive[:2] {
				if generation%2 == 0 {
					a.kill()
				} else {
					a.halt()
				}
			}
			alive = append([]*actor{last}, w.pods(3+2*generation, 2, text, last)...)
			for _, a := range alive {
				if depth := a.self.Member().Chain().Depth(); depth > 3 {
					t.Fatalf("generation %d: %s stands at depth %d", generation, a.name, depth)
				}
			}
		}
		w.allAlive(time.Minute, alive, 2)
		haltAll(alive)
	})
}

// The attack: a standing token leaked and was revoked, then it is used again, at whichever member. Those that came by it before stay.
// Once the token is evicted, these are out, too.
func TestRevokedTokenKeepsItsMembers(t *testing.T) {
	testenv.Long(t)
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		n1 := w.joiner(1, f)
		text := f.standing(3 * time.Minute)
		id := parsed(t, text).ID()
		pods := w.pods(2, 2, text, n1)
		nodes := append([]*actor{f, n1}, pods...)
		w.allAlive(time.Minute, nodes, 3)
		if _, err := f.Revoke(context.Background(), id.String()); err != nil {
			t.Fatal(err)
		}
		w.pass(2 * time.Second)
		late := w.outsider(9)
		for _, at := range nodes {
			if err := late.joins(text, at); !errors.Is(err, ErrRefused) {
				t.Errorf("at %s the revoked token lets a node in: %v", at.name, err)
			}
		}
		w.pass(time.Minute)
		if got := w.allAlive(time.Second, nodes, 3); got > 0 {
			t.Errorf("members by the revoked token were gone for a while: %s", got)
		}
		pods[0].halt()
		pods[0].start()
		w.allAlive(20*time.Second, nodes, 3)
		if _, err := (adminBackend{f.Node}).Rule(context.Background(), admin.RuleRequest{RuleRequest: gossip.RuleRequest{Token: id.String()}}); err != nil {
			t.Fatal(err)
		}
		w.until(2*time.Second, "the token's members are out", func() bool {
			return all(states(nodes[:2], pods[0]), view.Evicted) && all(states(nodes[:2], pods[1]), view.Evicted)
		})
		pods[0].refusedBy("its token "+id.String()+" was evicted by "+f.ID().Short(), f, n1)
		haltAll(append(nodes, late))
	})
}

// Revoking a token keeps its members, running or not, but no longer than the token would have.
func TestRevocationDoesNotExtendMemberships(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		text := f.standing(time.Minute)
		pods := w.pods(1, 2, text, f)
		w.allAlive(time.Minute, append(pods, f), 2)
		pods[0].halt()
		f.halt()
		f.start()
		w.allAlive(time.Minute, []*actor{f}, 1)
		testutil.Must(f.Revoke(context.Background(), parsed(t, text).ID().String()))
		pods[0].start()
		w.allAlive(time.Minute, append(pods, f), 2)
		testutil.NoError(t, pods[0].Broadcast(context.Background(), "deploy", nil))
		w.pass(82*time.Second + pki.Tolerance) // just past the expiry
		if f.CheckSender(f.broadcasts()[0]) == nil {
			t.Error("a queued broadcast of an expired member would still run")
		}
		for _, pod := range pods {
			pod.refusedBy("its membership ended at ", f)
		}
		haltAll(append(pods, f))
	})
}

// A different token replaces the old one whatever its lifetime, at the start or while the node runs.
// Otherwise, the node logs why not, once.
func TestTokenIsReplaced(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		ctx := context.Background()
		f := w.founder()
		var mounted atomic.Pointer[string]
		log := testutil.Must(os.Create(filepath.Join(t.TempDir(), "log")))
		defer log.Close()
		options := func(o *Options) {
			o.Renew, o.Log = func() (string, error) { return *mounted.Load(), nil }, slog.New(slog.NewTextHandler(log, nil))
		}
		mounted.Store(new(f.standing(90 * 24 * time.Hour)))
		pod := w.pods(1, 1, *mounted.Load(), f, func(a *actor) { a.options = options })[0]
		uses := func(text string) bool {
			id, _ := pod.self.Member().Chain().StandingToken()
			return id == parsed(t, text).ID()
		}
		revoked, shorter := f.standing(time.Hour), f.standing(24*time.Hour)
		testutil.Must(f.Revoke(ctx, parsed(t, revoked).ID().String()))
		mounted.Store(&shorter)
		w.until(20*time.Second, "the running pod switches", func() bool { return uses(shorter) })
		expired := f.standing(time.Minute)
		w.pass(time.Minute)
		for why, text := range map[string]string{
			"members would reject this node": revoked,
			"the token expired":              expired,
			"grants client mode":             f.token(gossip.NominateRequest{Mode: pki.Client, Standing: true}).Reveal(),
			"only to a standing token":       f.token(gossip.NominateRequest{}).Reveal(),
			"parse token":                    "nonsense",
		} {
			mounted.Store(&text)
			w.pass(time.Minute)
			logged := string(testutil.Must(os.ReadFile(log.Name())))
			if n := strings.Count(logged, why); n != 1 || !uses(shorter) {
				t.Errorf("%q was logged %d times:\n%s", why, n, logged)
			}
		}
		evict := gossip.RuleRequest{Token: parsed(t, shorter).ID().String()}
		testutil.Must(adminBackend{f.Node}.Rule(ctx, admin.RuleRequest{RuleRequest: evict}))
		w.until(time.Minute, "the pod is told", func() bool { return pod.snapshot().Evicted != "" })
		mounted.Store(new(f.standing(2 * time.Hour)))
		w.until(time.Minute, "the pod of an evicted token recovers", func() bool {
			return listed(f, pod) && listed(pod, f) && pod.snapshot().Evicted == ""
		})
		pod.halt()
		pod.options = nil
		shortest := f.standing(time.Hour)
		testutil.NoError(t, pod.begin(ctx, Options{Token: shortest}))
		if !uses(shortest) {
			t.Error("the token at the start was ignored")
		}
		testutil.NoError(t, pod.Close())
		f.halt()
	})
}

func parsed(t *testing.T, text string) pki.Token {
	t.Helper()
	token, err := pki.ParseToken(text)
	if err != nil {
		t.Fatal(err)
	}
	return token
}

// The fault: a pod's membership ends and nobody put a newer token into its place. It is out, with its open streams; a new pod is not let in before that. One
// whose token was replaced goes on all the while, as the same node and with its streams.
func TestMembershipByAStandingTokenEnds(t *testing.T) {
	testenv.Long(t)
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder(withEcho)
		text := f.standing(3 * time.Minute)
		var mounted atomic.Pointer[string]
		mounted.Store(&text)
		forgotten := w.pods(1, 1, text, f)[0]
		renewed := w.pods(2, 1, text, f, func(a *actor) {
			a.options = func(o *Options) { o.Renew = func() (string, error) { return *mounted.Load(), nil } }
		})[0]
		nodes := []*actor{f, forgotten, renewed}
		w.allAlive(time.Minute, nodes, 2)
		ends, goes := forgotten.talk(f), renewed.talk(f)
		id := renewed.ID()
		w.pass(2 * time.Minute)
		secret := f.standing(time.Hour)
		mounted.Store(&secret)
		w.pass(90 * time.Second)
		if _, until := renewed.ends(); until < time.Now().Add(time.Hour).Unix() {
			t.Errorf("the membership still ends at %s", time.Unix(until, 0))
		}
		late, err := w.pod(3, text, f)
		if !errors.Is(err, ErrRefused) {
			t.Errorf("a pod joins after the token's end: %v", err)
		}
		if len(goes) > 0 {
			t.Errorf("the renewal ended a stream: %v", <-goes)
		}
		w.allAlive(time.Second, nodes, 2)
		w.pass(7 * time.Minute)
		if len(ends) == 0 || !all(states([]*actor{f, renewed}, forgotten), view.Evicted) {
			t.Errorf("after its end the pod is %v", states([]*actor{f, renewed}, forgotten))
		}
		forgotten.refusedBy("its membership ended at ", f, renewed)
		if err := forgotten.Membership(); !errors.Is(err, ErrRefused) || renewed.Membership() != nil {
			t.Errorf("Membership after its end: %v; after a renewal: %v", err, renewed.Membership())
		}
		if renewed.ID() != id || !listed(f, renewed) || !listed(renewed, f) {
			t.Error("the pod with the newer token is lost")
		}
		if err := late.joins(secret, renewed); err != nil {
			t.Errorf("by the newer token: %v", err)
		}
		id = forgotten.ID()
		forgotten.halt()
		if err := forgotten.begin(context.Background(), Options{Token: secret}); err != nil {
			t.Fatal(err)
		}
		testutil.NoError(t, forgotten.Membership())
		w.allAlive(20*time.Second, append(nodes, late), 3)
		if forgotten.ID() != id {
			t.Error("with the newer token it is another node")
		}
		if err := forgotten.Close(); err != nil {
			t.Error(err)
		}
		haltAll([]*actor{f, renewed, late})
	})
}

// Client-mode members join by a standing token of theirs, and by no other.
func TestStandingTokenForClients(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder(withEcho)
		n1 := w.joiner(1, f)
		text := f.token(gossip.NominateRequest{Mode: pki.Client, Life: time.Hour, Standing: true}).Reveal()
		guests := w.pods(2, 2, text, n1)
		w.settle()
		for _, a := range guests {
			if a.Info().Gossip != "" || shout(a.program("n0"), 0) != nil {
				t.Errorf("%s listens at %q, and calls: %v", a.name, a.Info().Gossip, shout(a.program("n0"), 0))
			}
		}
		w.until(10*time.Second, "the founder lists both", func() bool { return listed(f, guests...) })
		haltAll(append(guests, f, n1))
	})
}

// ends is the time of a node's membership.
func (a *actor) ends() (from, until int64) {
	s := a.snapshot()
	return s.MemberFrom, s.MemberUntil
}

// Ignoring either restriction would admit more nodes than the caller intended.
func TestStandingTokenRejectsRestrictions(t *testing.T) {
	inWorld(t, 5*time.Millisecond, func(w *world) {
		f := w.founder()
		for _, req := range []gossip.NominateRequest{{Standing: true, Uses: 3}, {Standing: true, For: f.ID()}} {
			if _, _, err := f.Nominate(context.Background(), req); !errors.Is(err, ErrInvalid) {
				t.Errorf("Nominate(%+v) = %v, want ErrInvalid", req, err)
			}
		}
		f.halt()
	})
}
