package serve

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

// fakeNode has the events and peers that a test gives it.
type fakeNode struct {
	events chan host.Event

	mu        sync.Mutex
	peers     []node.Peer // those without a state are not listed
	reads     int         // calls of Peers
	answers   map[string]node.QueryHandler
	answer    func(ctx context.Context, name string, payload []byte) ([]byte, error)
	failures  []string
	printed   string // output of the last handler that failed
	senderErr error  // the result of authorizing any sender that is in the allow list
}

func (n *fakeNode) HandlerEvents() iter.Seq[host.Event] {
	return func(yield func(host.Event) bool) {
		for e := range n.events {
			if !yield(e) {
				return
			}
		}
	}
}

func (n *fakeNode) Peers(context.Context) ([]node.Peer, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.reads++
	return slices.DeleteFunc(slices.Clone(n.peers), func(p node.Peer) bool { return p.State == "" }), nil
}

func (n *fakeNode) RestoreEvent(_ context.Context, e host.Event, _ []byte) (host.Event, error) {
	return e, nil
}
func (n *fakeNode) Snapshot(context.Context) (host.Snapshot, error) {
	return host.Snapshot{}, node.ErrBusy
}
func (n *fakeNode) HoldDir() (func(), error)  { return func() {}, nil }
func (n *fakeNode) Stopping() <-chan struct{} { return nil }

// Tags returns the role that serfScript requires, and a tag whose key and value are unsafe in a shell.
func (n *fakeNode) Tags() map[string]string {
	return map[string]string{"role": "lb", "data-center": "$(id) 1"}
}
func (n *fakeNode) Info() node.Info { return node.Info{Name: "self"} }

func (n *fakeNode) AwaitRoles(context.Context) error   { return nil }
func (n *fakeNode) SenderRoles(e host.Event) pki.Roles { return e.Roles }

func (n *fakeNode) Reload(context.Context, config.Config) error { return nil }

func (n *fakeNode) SetQueryHandlers(lists map[string]config.AllowList, _ node.QueryHandler) error {
	for name := range lists {
		n.answers[name] = func(ctx context.Context, payload []byte) ([]byte, error) { return n.answer(ctx, name, payload) }
	}
	return nil
}

// AuthorizeQuery treats every query as coming from node-0.
func (n *fakeNode) AuthorizeQuery(_ context.Context, list config.AllowList) error {
	return n.AuthorizeSender(host.Event{Peer: pki.ID{1, 0}}, list)
}

func (n *fakeNode) AuthorizeSender(e host.Event, list config.AllowList) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if !list.Matcher()(e.Peer) {
		return errors.New("not listed")
	}
	return n.senderErr
}

func (n *fakeNode) setSenderError(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.senderErr = err
}

func (n *fakeNode) HandlerFailed(detail string, more ...any) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.failures = append(n.failures, detail)
	n.printed = fmt.Sprint(more...)
}

// failed returns the failures that handlers have reported, one per line.
func (n *fakeNode) failed() string {
	n.mu.Lock()
	defer n.mu.Unlock()
	return strings.Join(n.failures, "\n")
}

// A handlerTest runs handlers in its own temporary directory.
type handlerTest struct {
	*testing.T
	*fakeNode
	*handlers
	outDir string
	log    bytes.Buffer // read it only after end
	end    func()       // stops all programs
}

// startHandlers runs handlers for a fake node named "self". Its peers are node-0 to node-99, each listed only once
// setState gives it a state. Peer i has the ID {1, i}, the address 192.0.2.i and the tags role=web and n=i. The
// handlers can write files in $OUT.
func startHandlers(t *testing.T, list ...config.Handler) *handlerTest {
	t.Helper()
	return startHandlersWith(t, config.Config{On: list})
}

// startHandlersWith is like startHandlers, but takes a whole configuration. The node's environment includes
// G2G_TOKEN=secret, SERF_EVENT=old, SERF_HOME=old and variables of systemd.
func startHandlersWith(t *testing.T, cfg config.Config) *handlerTest {
	t.Helper()
	list := cfg.On
	h := &handlerTest{T: t, fakeNode: &fakeNode{events: make(chan host.Event), answers: map[string]node.QueryHandler{}}, outDir: t.TempDir()}
	for i := range 100 {
		h.peers = append(h.peers, node.Peer{
			ID: pki.ID{1, byte(i)}, Name: fmt.Sprint("node-", i), Addresses: []string{fmt.Sprintf("192.0.2.%d:7401", i)},
			Tags: map[string]string{"role": "web", "n": fmt.Sprint(i)},
		})
	}
	for i := range list {
		if list[i].Timeout == 0 {
			list[i].Timeout = time.Minute
		}
		if !list[i].AllowList().IsSet() {
			list[i].Allow = config.Allow("*")
		}
	}
	environ := []string{"PATH=" + os.Getenv("PATH"), "G2G_TOKEN=secret", "NOTIFY_SOCKET=/x", "WATCHDOG_USEC=1", "SERF_EVENT=old", "SERF_HOME=old"}
	environ = append(environ, standInEnviron(h.outDir)...)
	h.handlers = newHandlers(h.fakeNode, cfg, h.outDir, environ, slog.New(slog.NewTextHandler(&h.log, &slog.HandlerOptions{Level: slog.LevelDebug})))
	h.fakeNode.answer = h.handlers.answer
	h.start()
	h.end = sync.OnceFunc(func() {
		close(h.events)
		h.stop()
	})
	t.Cleanup(h.end)
	return h
}

// setState changes the state of the peers with the given indexes, and waits until the handlers have read the peers
// again.
func (h *handlerTest) setState(state string, peers ...int) {
	n := h.fakeNode
	n.mu.Lock()
	for _, i := range peers {
		n.peers[i].State = state
	}
	reads := n.reads
	n.mu.Unlock()
	h.events <- host.Event{Kind: state, Peer: n.peers[peers[0]].ID}
	h.waitFor("the handlers to read the peers", func() bool {
		n.mu.Lock()
		defer n.mu.Unlock()
		return n.reads > reads
	})
}

// read returns the contents of a file in $OUT, or "" if it does not exist.
func (h *handlerTest) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(h.outDir, name))
	return string(text)
}

// waitFor polls ok until it returns true, and fails the test on a timeout.
func (h *handlerTest) waitFor(what string, ok func() bool) {
	h.Helper()
	tick := time.NewTicker(5 * time.Millisecond)
	defer tick.Stop()
	for end := time.Now().Add(clitest.Timeout); !ok(); <-tick.C {
		if time.Now().After(end) {
			h.Fatalf("timed out waiting for %s; failures: %s", what, h.failed())
		}
	}
}

// A payload is data that no shell interprets, and a handler's environment has none of the node's secrets.
func TestPayloadsAreNotExecuted(t *testing.T) {
	h := startHandlers(t, config.Handler{Event: []string{"broadcast:deploy"}, Run: standIn("save-input payload", "save-environment env", "note done")})
	payload := "$(touch $OUT/bad); `touch $OUT/bad` '\"; touch $OUT/bad\n& touch $OUT/bad"
	h.events <- host.Event{Kind: node.EventBroadcast, Broadcast: "other", Peer: pki.ID{7}} // not subscribed to
	h.events <- host.Event{Kind: node.EventBroadcast, Broadcast: "deploy", Peer: pki.ID{7}, Payload: []byte(payload), Number: 42}
	h.waitFor("the program", func() bool { return h.read("done") != "" })
	if got := h.read("payload"); got != payload+"\n" {
		t.Errorf("got payload %q, want %q", got, payload+"\n")
	}
	if _, err := os.Stat(filepath.Join(h.outDir, "bad")); err == nil {
		t.Error("a shell executed the payload")
	}
	env := "\n" + h.read("env")
	for _, want := range []string{
		"SERF_EVENT=user", "SERF_USER_EVENT=deploy", "SERF_USER_LTIME=42", "SERF_SELF_NAME=self", "SERF_SELF_ROLE=lb", "SERF_TAG_DATA_CENTER=$(id) 1",
		"G2G_EVENT=broadcast", "G2G_EVENT_NAME=deploy", "G2G_EVENT_FROM=" + pki.ID{7}.String(), "G2G_DIR=" + h.outDir,
	} {
		if !strings.Contains(env, "\n"+want+"\n") {
			t.Errorf("the environment lacks %s", want)
		}
	}

	// startHandlers puts all of these in the node's own environment.
	for _, unwanted := range []string{"secret", "NOTIFY_", "WATCHDOG_", "=old"} {
		if strings.Contains(env, unwanted) {
			t.Errorf("the environment has %s", unwanted)
		}
	}
}

// A handler that subscribes to late events also gets the recovery from late. Other handlers get alive only for a new or dead
// peer.
func TestRecoveryOfLatePeers(t *testing.T) {
	h := startHandlers(t, config.Handler{Event: []string{"alive", "late"}, Run: standIn("save-input both")}, config.Handler{Event: []string{"alive"}, Run: standIn("save-input alive")})
	for _, kind := range []string{"alive", "late", "alive", "late", "dead", "alive"} {
		h.setState(kind, 1)
	}
	// The first handler gets every state but dead. The second gets only the first and the last alive.
	h.waitFor("all runs", func() bool {
		return strings.Count(h.read("both"), "\n") == 5 && strings.Count(h.read("alive"), "\n") >= 2
	})
	h.end()
	if strings.Count(h.read("alive"), "\n") != 2 {
		t.Errorf("the alive handler got %q, want 2 lines", h.read("alive"))
	}
}

// Many deaths are delivered in a few runs, each death once. Each broadcast gets its own run.
func TestMemberEventsAreBatched(t *testing.T) {
	h := startHandlers(t, config.Handler{Event: []string{"dead", "broadcast"}, Run: standIn("save-input lines", "note runs $G2G_EVENT")})
	var all []int
	for i := range 100 {
		all = append(all, i)
	}
	h.setState("dead", all...)
	h.events <- host.Event{Kind: node.EventBroadcast, Broadcast: "a", Payload: []byte("first")}
	h.events <- host.Event{Kind: node.EventBroadcast, Broadcast: "b", Payload: []byte("second\n")}
	h.waitFor("the second broadcast", func() bool { return strings.Count(h.read("runs"), "broadcast") == 2 })
	if runs := strings.Count(h.read("runs"), "dead"); runs > 20 {
		t.Errorf("100 deaths took %d runs, want at most 20", runs)
	}
	lines := strings.Split(h.read("lines"), "\n")
	// Split returns 100 members, two payloads and an empty string after the last newline.
	if len(lines) != 103 || !strings.HasPrefix(lines[99], "node-99\t192.0.2.99\tweb\t") || lines[100] != "first" || lines[101] != "second" {
		t.Errorf("got %d lines that end in %q, want 100 members and then the two payloads", len(lines), lines[max(0, len(lines)-5):])
	}
}

// Only sender 7 is in the handler's from list. Each payload is the index of its broadcast.
func TestHandlerRunsOnlyForListedSenders(t *testing.T) {
	testenv.Medium(t)
	h := startHandlers(t, config.Handler{Event: []string{"broadcast:deploy"}, Run: standIn("save-input payloads"), From: []string{pki.ID{7}.String()}})
	for i, sender := range []byte{8, 7, 9, 7} {
		h.events <- host.Event{Kind: node.EventBroadcast, Broadcast: "deploy", Peer: pki.ID{sender}, Payload: []byte(fmt.Sprint(i))}
	}
	h.waitFor("the last broadcast", func() bool { return strings.Contains(h.read("payloads"), "3") })
	if got := h.read("payloads"); got != "1\n3\n" {
		t.Errorf("the handler ran for payloads %q, want only 1 and 3", got)
	}
}

// Failing handlers are reported and do not affect the others.
func TestFailingHandlersAreReported(t *testing.T) {
	h := startHandlers(t,
		config.Handler{Event: []string{"dead"}, Run: []string{filepath.Join(t.TempDir(), "missing")}},
		config.Handler{Event: []string{"dead"}, Run: standIn("exit 3")},
		config.Handler{Event: []string{"dead", "alive"}, Run: standIn("note runs")},
	)
	h.setState("dead", 1)
	h.setState("alive", 1)
	h.waitFor("the second run and both failures", func() bool { return h.read("runs") == "\n\n" && strings.Count(h.failed(), "\n") == 1 })
	for _, want := range []string{"missing failed on dead event: ", "handler " + standIn()[0] + " failed on dead event: exit status 3"} {
		if !strings.Contains(h.failed(), want) {
			t.Errorf("the failures lack %q: %s", want, h.failed())
		}
	}
}

// Up to 256 events wait for a slow handler. Further ones are dropped, which is reported as one failure.
func TestFullQueue(t *testing.T) {
	t.Parallel()
	// The handler blocks until the file "go" exists.
	h := startHandlers(t, config.Handler{Event: []string{"broadcast"}, Run: standIn("note runs", "await go", "save-input payloads")})
	for i := range 300 {
		h.events <- host.Event{Kind: node.EventBroadcast, Broadcast: "a", Number: uint64(i), Payload: []byte(fmt.Sprint(i))}
		h.waitFor("the first run", func() bool { return h.read("runs") != "" })
	}
	for range 2 { // two events can be in transit, so these push the last broadcasts through
		h.events <- host.Event{Kind: "unsubscribed"}
	}
	if err := os.WriteFile(filepath.Join(h.outDir, "go"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	h.waitFor("three runs", func() bool { return strings.Count(h.read("payloads"), "\n") >= 3 })
	h.end()
	if got := h.failed(); got != "handler "+standIn()[0]+" is too slow: 256 events are queued, dropping new events" {
		t.Errorf("got failures %q, want one about the full queue", got)
	}
	if got := h.read("payloads"); !strings.HasPrefix(got, "0\n1\n2\n") {
		t.Errorf("the payloads start with %.20q, want 0, 1, 2 in order", got)
	}
	log := h.log.String()
	for i := range 300 {
		// Broadcast 0 was running and 1 to maxQueued were waiting, so exactly the later ones were dropped.
		dropped := regexp.MustCompile(fmt.Sprintf(`number=%d program=.+ reason="the queue is full"`, i)).MatchString(log)
		if dropped != (i > maxQueued) {
			t.Fatalf("broadcast %d logged as dropped: %t\n%s", i, dropped, log)
		}
	}
}

// A query's answer is the output of its handler. At most maxQueryHandlers run concurrently, so a member that floods a
// node with queries cannot start any number of programs.
func TestQueryHandlers(t *testing.T) {
	testenv.Medium(t)
	t.Parallel()
	h := startHandlers(t,
		config.Handler{Event: []string{"query:load"}, Run: standIn("print $SERF_QUERY_NAME $G2G_EVENT_NAME $SERF_EVENT", "print-input", "warn aside")},
		config.Handler{Event: []string{"query:bad"}, Run: standIn("print secret", "exit 4")},
		config.Handler{Event: []string{"query:silent"}, Run: standIn()},
		config.Handler{Event: []string{"query:long"}, Run: standIn("print-zeros 2000000")},
		config.Handler{Event: []string{"query:slow"}, Run: standIn("note running", "await never")},
	)

	// The answer is the standard output of a program that succeeds, and only the exit status of one that fails.
	for name, want := range map[string]string{
		"load": "load load query\n$(id)\n", "bad": "the handler failed: exit status 4", "silent": "",
	} {
		answer, err := h.answers[name](t.Context(), []byte("$(id)"))
		if err != nil {
			answer = []byte(err.Error())
		}
		if string(answer) != want {
			t.Errorf("%s: %q, want %q", name, answer, want)
		}
	}
	if answer, err := h.answers["long"](t.Context(), nil); err != nil || len(answer) != fanout.MaxAnswer+1 {
		t.Errorf("got %d bytes (%v), want MaxAnswer+1, so that fanout sees that the answer is too long", len(answer), err)
	}

	// Take every slot. A query without time to wait is then refused as busy.
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var all sync.WaitGroup
	for range maxQueryHandlers {
		all.Go(func() { _, _ = h.answers["slow"](ctx, nil) })
	}
	h.waitFor("all slots to be taken", func() bool { return strings.Count(h.read("running"), "\n") == maxQueryHandlers })
	if _, err := h.answers["load"](t.Context(), nil); !errors.Is(err, fanout.ErrBusy) || err.Error() != "busy" {
		t.Errorf("with all slots taken: got %v, want %v", err, fanout.ErrBusy)
	}

	// A query with time to wait gets a slot once the slow queries are canceled.
	longDeadline, stop := context.WithTimeout(t.Context(), time.Hour)
	defer stop()
	time.AfterFunc(50*time.Millisecond, cancel)
	if _, err := h.answers["load"](longDeadline, nil); err != nil {
		t.Errorf("with time to wait for a slot: %v", err)
	}
	all.Wait()
}

// An evicted node neither dies nor leaves, but a load balancer must drop it. Handlers therefore get the eviction as member-leave.
func TestEvictedMembersLeave(t *testing.T) {
	h := startHandlers(t,
		config.Handler{Event: []string{"alive", "dead", "left"}, Run: standIn("note all $SERF_EVENT $G2G_EVENT_IDS")},
		config.Handler{Event: []string{"left", "evicted", "dead"}, From: []string{pki.ID{1, 0}.String(), pki.ID{1, 2}.String()},
			Run: standIn("note both $G2G_EVENT $SERF_EVENT $G2G_EVENT_IDS")})
	for i := range 3 {
		h.setState("alive", i)
	}
	h.setState("evicted", 0)
	h.events <- host.Event{Kind: node.EventEvicted, Severity: "error", Peer: h.peers[1].ID, Name: "node-1"} // node-1 refuses this node
	h.setState("dead", 2)
	h.waitFor("the last event", func() bool {
		return strings.Contains(h.read("all"), "member-failed") && strings.Contains(h.read("both"), "dead")
	})

	evicted, dead := h.peers[0].ID.String(), h.peers[2].ID.String()
	_, departures, _ := strings.Cut(h.read("all"), "member-leave ")
	if departures != evicted+"\nmember-failed "+dead+"\n" {
		t.Errorf("the handler for left got %q, want node-0 to leave and node-2 to fail", h.read("all"))
	}
	if got := h.read("both"); got != "evicted member-leave "+evicted+"\ndead member-failed "+dead+"\n" {
		t.Errorf("the handler for left and evicted got %q, want one eviction and one death", got)
	}
}

// A broadcast that is queued when its sender is evicted does not run. Nor does a query's handler.
func TestSenderIsCheckedBeforeEachRun(t *testing.T) {
	sender := pki.ID{1, 0}
	h := startHandlers(t,
		config.Handler{Event: []string{"broadcast:slow"}, Run: standIn("save-input slow", "await go")},
		config.Handler{Event: []string{"query:open"}, Run: standIn("save-input open")},
		config.Handler{Event: []string{"broadcast:later"}, Run: standIn("save-input later")},
	)
	broadcast := func(name, payload string) {
		h.events <- host.Event{Kind: node.EventBroadcast, Peer: sender, Broadcast: name, Payload: []byte(payload)}
	}
	broadcast("slow", "first")
	broadcast("slow", "queued")
	broadcast("later", "proves that the previous one is queued")
	h.waitFor("the first run", func() bool { return h.read("slow") != "" && h.read("later") != "" })

	// Evict the sender while the first run blocks, and then let that run finish.
	h.setSenderError(errors.New("evicted"))
	if err := os.WriteFile(filepath.Join(h.outDir, "go"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	h.waitFor("the refusal", func() bool { return strings.Contains(h.failed(), "did not run for broadcast slow") })
	if _, err := h.answers["open"](t.Context(), []byte("query")); err == nil || h.read("slow")+h.read("open") != "first\n" {
		t.Errorf("the query returned %v; the handlers read %q and %q", err, h.read("slow"), h.read("open"))
	}
}

// With handlers.serf, a program inherits the node's SERF_HOME=old, and its standard error is part of the answer.
// It never inherits G2G_TOKEN.
func TestSerfModeEnvironmentAndAnswers(t *testing.T) {
	for serf, want := range map[bool]string{false: "query \n", true: "query old\naside\n"} {
		h := startHandlersWith(t, config.Config{Handlers: config.HandlerOptions{Serf: serf}, On: []config.Handler{
			{Event: []string{"query:load"}, Run: standIn("print $SERF_EVENT $SERF_HOME$G2G_TOKEN", "warn aside")},
		}})
		if answer, err := h.answers["load"](t.Context(), nil); err != nil || string(answer) != want {
			t.Errorf("serf = %t: got %q, %v; want %q", serf, answer, err, want)
		}
	}
}
