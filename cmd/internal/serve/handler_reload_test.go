package serve

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// reload replaces the handlers of a running host, also for its next start.
func (h *machine) reload(entries ...config.Handler) {
	h.cfg.On = entries
	h.w.must(h.handlers.Reload(context.Background(), h.cfg))
}

// only returns the entry with an allow list of the given hosts. Without hosts, the list allows no one.
func only(entry config.Handler, hosts ...*machine) config.Handler {
	var ids []string
	for _, h := range hosts {
		ids = append(ids, h.ID().String())
	}
	entry.Allow = config.Allow(ids...)
	return entry
}

// settle lets messages arrive and handlers start.
func settle(d time.Duration) {
	synctest.Sleep(d)
}

// A queueModel predicts which broadcasts each program runs for. A run lasts until the test ends it.
type queueModel struct {
	entries map[string]config.Handler // by program
	waiting map[string][]sent
	running map[string]bool
	want    map[string][]string
}

// A sent is a broadcast in a queueModel.
type sent struct {
	from    pki.ID
	payload string
}

func (m *queueModel) allows(program string, b sent) bool {
	entry, ok := m.entries[program]
	return ok && entry.AllowList().Matcher()(b.from)
}

// advance starts the next waiting broadcast whose sender the program allows now, unless the program is running.
func (m *queueModel) advance(program string) {
	for !m.running[program] && len(m.waiting[program]) > 0 {
		b := m.waiting[program][0]
		m.waiting[program] = m.waiting[program][1:]
		if m.allows(program, b) {
			m.running[program] = true
			m.want[program] = append(m.want[program], b.payload)
		}
	}
}

// Under random reloads and restarts, a handler runs exactly once and in order for the broadcasts
// whose sender it allows both on arrival and at the start, and a reload ends no program.
func TestBroadcastsUnderRandomReloads(t *testing.T) {
	testenv.Medium(t)
	seeds := uint64(3)
	if testenv.Quick() || testenv.Race {
		seeds = 1
	}
	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			inWorld(t, func(w *world) { reloadAtRandom(w, rand.New(rand.NewPCG(seed, 0))) })
		})
	}
}

// reloadAtRandom broadcasts, ends runs, changes and removes entries, and restarts the node at random. After each
// step, it compares the broadcasts that each program has run for with a queueModel.
func reloadAtRandom(w *world, random *rand.Rand) {
	programs := []string{"a", "b", "c"}
	model := &queueModel{map[string]config.Handler{}, map[string][]sent{}, map[string]bool{}, map[string][]string{}}
	ran, finish := map[string]*recorder{}, map[string]chan struct{}{}
	for _, program := range programs {
		ran[program], finish[program] = &recorder{}, make(chan struct{})
	}
	other, h := w.newHost("other").join(pki.Server), w.newHost("app")
	h.execute = func(ctx context.Context, p *program) error {
		ran[p.run[1]].add(strings.TrimSpace(p.input))
		select {
		case <-finish[p.run[1]]:
		case <-ctx.Done():
		}
		return ctx.Err()
	}
	senders := []*machine{w.founder, other, h.join(pki.Server)}
	endRun := func(program string) {
		if model.running[program] {
			finish[program] <- struct{}{}
			model.running[program] = false
		}
	}
	settle(15 * time.Second)
	for step := range 120 {
		program := programs[random.IntN(3)]
		allowed := slices.DeleteFunc(slices.Clone(senders), func(*machine) bool { return random.IntN(3) == 0 })
		switch n := random.IntN(40); {
		case n < 15:
			sender := senders[random.IntN(3)]
			w.must(sender.Broadcast(context.Background(), "deploy", fmt.Append(nil, step)))
			for _, program := range programs {
				if b := (sent{sender.ID(), fmt.Sprint(step)}); model.allows(program, b) {
					model.waiting[program] = append(model.waiting[program], b)
				}
			}
		case n < 26:
			endRun(program)
		case n < 37:
			// Add or change an entry. Only program "a" can get member-reap, which never occurs here but moves
			// the entry to the member queue. Most entries also get an allow list and another timeout.
			events := [][]string{{"broadcast:deploy"}, {"user", "query:" + program}, {"user", "member-reap"}}
			model.entries[program] = on(program, events[random.IntN(2+strings.Count(program, "a"))]...)
			if entry := only(model.entries[program], allowed...); n%4 != 0 {
				entry.Timeout = time.Hour - time.Duration(n)*time.Second
				model.entries[program] = entry
			}
			h.reload(shuffled(random, programs, model.entries)...)
		case n < 39:
			delete(model.entries, program)
			h.reload(shuffled(random, programs, model.entries)...)
			model.waiting[program] = nil
			endRun(program)
		default:
			h.stop()
			h.start()
			clear(model.running)
			settle(15 * time.Second)
		}
		settle(2 * time.Second)
		for _, program := range programs {
			model.advance(program)
			if err := ran[program].equals(strings.Join(model.want[program], "; "))(); err != nil {
				w.Fatalf("step %d, program %s: %v", step, program, err)
			}
		}
	}
}

// shuffled returns the entries of the programs in random order.
func shuffled(random *rand.Rand, programs []string, entries map[string]config.Handler) (list []config.Handler) {
	for _, i := range random.Perm(len(programs)) {
		if entry, ok := entries[programs[i]]; ok {
			list = append(list, entry)
		}
	}
	return list
}

// Only an entry that is new, or that has a new allow list, receives the current members. The waiting jobs of a
// removed entry are logged.
func TestReloadOfMemberHandlers(t *testing.T) {
	inWorld(t, func(w *world) {
		var ran recorder
		other, h := w.newHost("other").join(pki.Server), w.newHost("app")
		h.execute = func(ctx context.Context, p *program) error {
			if p.run[1] == "slow" {
				return pause(ctx, time.Hour)
			}
			for line := range strings.Lines(p.input) {
				ran.add(p.run[1] + " " + strings.Fields(line)[0])
			}
			return nil
		}
		h.join(pki.Server)
		first, second := on("first", "alive"), on("second", "member-join")
		want := ""
		for _, step := range []struct {
			entries []config.Handler
			ran     string // the runs that the reload adds, each as program and member
		}{
			{[]config.Handler{first}, "first founder; first other"},
			{[]config.Handler{first, only(second, other)}, "; second other"},
			{[]config.Handler{second, first}, "; second founder; second other"},
			{nil, ""},
			{[]config.Handler{first}, "; first founder"}, // other has left in the meantime
			{[]config.Handler{on("slow", "alive", "user")}, ""},
		} {
			settle(5 * time.Second)
			h.reload(step.entries...)
			settle(5 * time.Second)
			want += step.ran
			w.must(ran.equals(want)())
			if step.entries == nil {
				other.stop()
			}
		}

		// A broadcast and a new member now wait behind the slow program. Removing its entry drops both.
		w.must(w.founder.Broadcast(context.Background(), "deploy", nil))
		w.newHost("third").join(pki.Server)
		settle(5 * time.Second)
		h.reload()
		h.stop()
		for _, line := range []string{`did not run for a broadcast" broadcast=deploy`, "events=1"} {
			if !strings.Contains(h.log.String(), line) {
				t.Errorf("the log lacks %q:\n%s", line, &h.log)
			}
		}
	})
}

// ask returns what the only node with a handler answers, or "<nil>" if there is none.
func (h *machine) ask(name string) string {
	r, err := h.Query(context.Background(), fanout.Query{Name: name, Budget: 20 * time.Second})
	if len(r.Answers) == 0 {
		return fmt.Sprint(err)
	}
	return string(r.Answers[0].Body) + r.Answers[0].Error
}

// A reload changes at once which program answers a query, and who may send the query. Each program answers with
// its own name.
func TestReloadOfQueryHandlers(t *testing.T) {
	inWorld(t, func(w *world) {
		const refused, none = "refused: this handler does not accept", "<nil>"
		other := w.newHost("other").join(pki.Server)
		h := w.newHost("app")
		release := make(chan struct{}) // lets the slow program finish
		h.execute = func(_ context.Context, p *program) error {
			if p.run[1] == "slow" {
				<-release
			}
			_, err := fmt.Fprint(p.answer, p.run[1])
			return err
		}
		h.join(pki.Server)
		settle(15 * time.Second)
		load, all := on("load", "query:load"), on("all", "query")
		for i, step := range []struct {
			entries        []config.Handler
			founder, other string // the start of the answer that each sender gets to the query "load"
		}{
			{[]config.Handler{load}, "load", "load"},
			{[]config.Handler{all, only(load, w.founder)}, "load", refused},
			{[]config.Handler{only(load), all}, refused, refused},
			{[]config.Handler{only(all, other)}, refused, "all"},
			{[]config.Handler{on("new", "query:load")}, "new", "new"},
			{nil, none, none},
		} {
			h.reload(step.entries...)
			if a, b := w.founder.ask("load"), other.ask("load"); !strings.HasPrefix(a, step.founder) || !strings.HasPrefix(b, step.other) {
				t.Errorf("step %d: the answers are %q and %q, want %q and %q", i, a, b, step.founder, step.other)
			}
		}

		// A new allow list also applies to the queries that are waiting for a slot. A later query that it
		// refuses does not wait for one.
		slow := on("slow", "query:slow")
		h.reload(slow, load)
		var queries sync.WaitGroup
		ask := func(sender *machine, name, want string) {
			queries.Go(func() {
				if got := sender.ask(name); !strings.HasPrefix(got, want) {
					t.Errorf("%s got %q for %s, want %q", sender.cfg.Name, got, name, want)
				}
			})
			settle(100 * time.Millisecond)
		}
		for range maxQueryHandlers {
			ask(h, "slow", "slow")
		}
		ask(w.founder, "load", "load")
		ask(other, "load", refused)
		h.reload(only(load, w.founder))
		if got := other.ask("load"); !strings.HasPrefix(got, refused) {
			t.Errorf("while all slots are taken: got %q, want %q", got, refused)
		}
		close(release)
		queries.Wait()
	})
}

// A refusal emits one denied event, even if the handler for that event causes the same refusal again. An evicted
// ID that has joined again is refused only by handlers that have an allow list.
func TestDeniedSenders(t *testing.T) {
	testenv.Medium(t)
	inWorld(t, func(w *world) {
		var ran recorder
		other, h := w.newHost("other"), w.newHost("app")
		h.execute = func(ctx context.Context, p *program) error {
			ran.add(p.run[1] + " " + p.getenv("G2G_EVENT_NAME"))
			if p.run[1] == "alert" {
				return other.Broadcast(ctx, "deploy", nil)
			}
			return nil
		}
		// The deploy handler allows no one. The alert handler makes other repeat the refused broadcast.
		h.cfg.On = []config.Handler{only(on("deploy", "user:deploy", "query:deploy")), on("alert", "denied")}
		// h admits other, so that it has the authority to evict other below.
		token, _, err := h.join(pki.Server).Nominate(context.Background(), node.NominateRequest{Mode: pki.Server})
		w.must(err)
		other.startWith(node.Options{Token: token.Reveal()})
		settle(15 * time.Second)

		// A refused broadcast and a refused query cause one alert each.
		w.must(other.Broadcast(context.Background(), "deploy", nil))
		settle(10 * time.Second)
		w.must(ran.equals("alert ")())
		other.ask("deploy")
		settle(10 * time.Second)
		w.must(ran.equals("alert ; alert ")())

		// After other is evicted and joins again, only the handler without an allow list runs for it.
		h.reload(only(on("listed", "user", "query:listed"), other), on("open", "user", "query:open"))
		w.must(h.Evict(context.Background(), other.ID(), "test"))
		other.stop()
		other.forgetNetwork()
		settle(10 * time.Second)
		other.join(pki.Server)
		settle(15 * time.Second)
		w.must(other.Broadcast(context.Background(), "again", nil))
		settle(5 * time.Second)
		other.ask("listed")
		other.ask("open")
		w.must(ran.equals("alert ; alert ; open again; open open")())
	})
}

// forgetNetwork deletes the databases of a stopped host, and keeps its identity.
func (h *machine) forgetNetwork() {
	names, err := filepath.Glob(filepath.Join(h.dir, "*.db"))
	h.w.must(err)
	for _, name := range names {
		h.w.must(os.Remove(name))
	}
}
