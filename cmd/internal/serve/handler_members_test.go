package serve

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// A balancer has slow, separate scripts for joining and leaving, which keep two lists.
type balancer struct {
	mu     sync.Mutex
	byID   map[string]string // name, address and tags
	byName map[string]string // address; an existing entry is never overwritten
}

// execute runs a script for each member in the input, with a delay before and after each. The script "leave"
// removes the member, and any other adds or updates it.
func (b *balancer) execute(ctx context.Context, p *program) error {
	script, ids := p.run[1], strings.Fields(p.getenv("G2G_EVENT_IDS"))
	delay := map[string]time.Duration{"join": 300 * time.Millisecond, "leave": 1700 * time.Millisecond}[script]
	for i, line := range slices.Collect(strings.Lines(p.input)) {
		if err := pause(ctx, delay); err != nil {
			return err
		}
		fields := strings.Split(strings.TrimSuffix(line, "\n"), "\t") // name, address, role, tags
		b.mu.Lock()
		if script == "leave" {
			delete(b.byID, ids[i])
			delete(b.byName, fields[0])
		} else {
			b.byID[ids[i]] = strings.Join([]string{fields[0], fields[1], fields[3]}, " ")
			if b.byName[fields[0]] == "" {
				b.byName[fields[0]] = fields[1]
			}
		}
		b.mu.Unlock()
		if err := pause(ctx, delay); err != nil {
			return err
		}
	}
	return nil
}

// check compares the lists with the observer's live peers, of which there must be count.
func (b *balancer) check(observer *machine, count int) error {
	peers, err := observer.Peers(context.Background())
	if err != nil {
		return err
	}
	byID, byName := map[string]string{}, map[string]string{}
	for _, p := range peers {
		if p.State == node.StateAlive || p.State == node.StateLate {
			ip, _, _ := net.SplitHostPort(p.Addresses[0])
			byID[p.ID.String()] = fmt.Sprint(p.Name, " ", ip, " ", strings.Join(pki.TagList(p.Tags), ","))
			byName[p.Name] = ip
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(byID) != count || !maps.Equal(byID, b.byID) || !maps.Equal(byName, b.byName) {
		return fmt.Errorf("%d peers are running\npeers:   %v\nby ID:   %v\nby name: %v", count, byID, b.byID, b.byName)
	}
	return nil
}

// Once things settle, a list kept by handlers equals the node's live peers, by name and by ID.
func TestHandlerListsEqualPeers(t *testing.T) {
	testenv.Medium(t)
	seeds, steps := uint64(3), 30
	if testenv.Quick() || testenv.Race {
		seeds, steps = 1, 20
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inWorld(t, func(w *world) { churn(w, rand.New(rand.NewPCG(seed, 0)), steps) })
		})
	}
}

// churn randomly starts, stops, replaces, evicts and retags servers, and restarts the observer. Every ten steps, it checks the
// observer's lists.
func churn(w *world, random *rand.Rand, steps int) {
	b := &balancer{byID: map[string]string{}, byName: map[string]string{}}
	observer := w.newHost("lb")
	observer.cfg.On = []config.Handler{on("join", "alive"), on("leave", "dead", "left"), on("update", "tags")}
	observer.execute = b.execute
	observer.join(pki.Server)
	stopOrKill := func(h *machine) {
		if h.Node != nil && random.IntN(2) == 0 {
			h.kill()
		}
		h.stop()
	}
	var servers [4]*machine
	for step := range steps {
		i := random.IntN(len(servers))
		switch h := servers[i]; {
		case random.IntN(5) == 0 && observer.Node != nil:
			stopOrKill(observer)
		case random.IntN(3) == 0 && observer.Node == nil:
			observer.start()
		case h == nil || random.IntN(5) == 0: // a replacement joins before the old machine stops
			servers[i] = w.newHost(fmt.Sprint("web-", i)).join(pki.Server)
			if h != nil {
				stopOrKill(h)
			}
		case h.Node == nil: // a stopped server
			h.start()
		default:
			switch random.IntN(7) {
			case 0:
				w.must(w.founder.Evict(context.Background(), h.ID(), "test"))
				stopOrKill(h)
				servers[i] = nil
			case 1:
				w.must(h.SetTags(context.Background(), map[string]string{"step": fmt.Sprint(step)}))
			case 2, 3: // restart at another address
				stopOrKill(h)
				h.newAddress()
				h.start()
			default:
				stopOrKill(h)
			}
		}
		time.Sleep(time.Duration(random.IntN(3000)) * time.Millisecond)
		if step%10 < 9 {
			continue
		}
		if observer.Node == nil {
			observer.start()
		}
		running := 1 // the founder
		for _, h := range servers {
			if h != nil && h.Node != nil {
				running++
			}
		}
		w.eventually(func() error { return b.check(observer, running) })
		time.Sleep(20 * time.Second) // a queued run must not undo the agreement
		w.eventually(func() error { return b.check(observer, running) })
	}
}

// churningNode has peers that change without any event.
type churningNode struct {
	*host.Node
	mu    sync.Mutex
	peers []node.Peer
}

func (n *churningNode) Peers(context.Context) ([]node.Peer, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.peers, nil
}

// While a handler is too slow for a whole batch, the view turns over many times. The queue stays
// bounded, and no change is lost.
func TestSlowHandlerMissesNoChange(t *testing.T) {
	inWorld(t, func(w *world) {
		const viewSize = 300
		n := &churningNode{Node: w.founder.Node}
		listed := map[string]bool{} // the list that the handler keeps, guarded by n.mu
		cfg := config.Config{On: []config.Handler{on("list", "alive", "left")}}
		cfg.On[0].Timeout = 3 * time.Second // at 40 ms per member, too short for a full batch
		h := newHandlers(n, cfg, w.founder.dir, nil, slog.New(slog.DiscardHandler))
		h.execute = func(ctx context.Context, p *program) error {
			for id := range strings.FieldsSeq(p.getenv("G2G_EVENT_IDS")) {
				if err := pause(ctx, 40*time.Millisecond); err != nil {
					return err
				}
				n.mu.Lock()
				listed[id] = true
				if p.getenv("G2G_EVENT") == "left" {
					delete(listed, id)
				}
				n.mu.Unlock()
			}
			return nil
		}
		w.founder.handlers = h // so that stopping the founder stops h
		h.start()

		// Replace every peer ten times.
		want := map[string]bool{}
		for round := range 10 {
			clear(want)
			var peers []node.Peer
			for i := range viewSize {
				id := pki.ID{byte(round), byte(i), byte(i >> 8)}
				peers = append(peers, node.Peer{ID: id, Name: id.Short(), State: node.StateAlive})
				want[id.String()] = true
			}
			n.mu.Lock()
			n.peers = peers
			n.mu.Unlock()
			time.Sleep(2 * pollInterval)
		}
		synctest.Wait()
		h.mu.Lock()
		// The last reconcile below maxQueued can add one view each of alive, left and forgotten changes.
		if queued := len(h.memberQueue.jobs); queued > maxQueued+3*viewSize {
			w.Errorf("%d changes are queued, want at most %d", queued, maxQueued+3*viewSize)
		}
		h.mu.Unlock()
		w.eventually(func() error {
			n.mu.Lock()
			defer n.mu.Unlock()
			if !maps.Equal(listed, want) {
				return fmt.Errorf("the list has %d members, which are not the %d peers", len(listed), len(want))
			}
			return nil
		})
	})
}

// With handlers.serf, the handlers of lb see lb itself, no client-mode member, IP addresses in place of DNS names,
// and no broadcast from before lb joined. Hosts get the addresses 10.0.0.1, 10.0.0.2 and so on, in order of
// creation.
func TestSerfMode(t *testing.T) {
	testenv.Medium(t)
	for serf, want := range map[bool][]string{
		false: {
			"member-join founder 10.0.0.1", "user old", "member-join laptop -", "member-join web web.example",
			"user new",
		},
		true: {
			"member-join founder 10.0.0.1", "member-join lb 10.0.0.2", "member-join web 10.0.0.4",
			"member-update lb 10.0.0.2", "user new", "member-leave lb 10.0.0.2",
		},
	} {
		inWorld(t, func(w *world) {
			w.must(w.founder.Broadcast(context.Background(), "deploy", []byte("old")))
			time.Sleep(2 * time.Second)
			var got recorder
			lb := w.newHost("lb")
			lb.cfg.On, lb.cfg.Handlers.Serf = []config.Handler{on("record", "*")}, serf
			lb.execute = func(_ context.Context, p *program) error {
				for line := range strings.Lines(p.input) {
					fields := strings.Fields(line)
					got.add(p.getenv("SERF_EVENT") + " " + strings.Join(fields[:min(2, len(fields))], " "))
				}
				return nil
			}
			lb.join(pki.Server)
			synctest.Sleep(15 * time.Second)
			if serf {
				lb.handlers.serf.lookup = func(context.Context, string, string) ([]netip.Addr, error) {
					return []netip.Addr{netip.MustParseAddr("::ffff:10.0.0.4")}, nil
				}
			}
			w.newHost("laptop").join(pki.Client)
			web := w.newHost("web")
			web.cfg.Gossip.Advertise = []string{"web.example:7401"}
			web.join(pki.Server)
			time.Sleep(15 * time.Second)
			w.must(lb.SetTags(context.Background(), map[string]string{"v": "1"}))
			w.must(w.founder.Broadcast(context.Background(), "app:deploy", []byte("new")))
			time.Sleep(5 * time.Second)
			lb.stop()
			// The order of the events does not matter here.
			slices.Sort(got.lines)
			slices.Sort(want)
			w.must(got.equals(strings.Join(want, "; "))())
		})
	}
}

// A peer that is forgotten as soon as it dies is still reported as dead.
func TestDeathWithoutRetention(t *testing.T) {
	inWorld(t, func(w *world) {
		var got recorder
		web, lb := w.newHost("web").join(pki.Server), w.newHost("lb")
		lb.cfg.On = []config.Handler{on("record", "dead", "left", "forgotten")}
		lb.cfg.Dead.Keep = 0
		lb.execute = func(_ context.Context, p *program) error {
			got.add(p.getenv("G2G_EVENT") + "/" + p.getenv("G2G_EVENT_REASON") + " " + strings.Fields(p.input)[0])
			return nil
		}
		lb.join(pki.Server)
		time.Sleep(15 * time.Second)
		web.kill()
		w.eventually(got.equals("dead/ web; forgotten/dead web"))
	})
}
