package node

import (
	"errors"
	"io"
	"log/slog"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/audit"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/testenv"
)

// A logCapture holds a node's log at the default level, across restarts.
type logCapture struct {
	mu   sync.Mutex
	text strings.Builder
}

func (l *logCapture) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.text.Write(b)
}

// attach makes a node write its log to l.
func (l *logCapture) attach(tn *testNode) {
	tn.editOptions = func(o *Options) { o.Log = slog.New(slog.NewTextHandler(l, nil)) }
}

// want checks how many lines match the patterns, in order.
func (l *logCapture) want(t *testing.T, count int, patterns ...string) {
	t.Helper()
	l.mu.Lock()
	defer l.mu.Unlock()
	if got := len(regexp.MustCompile(strings.Join(patterns, ".*")).FindAllString(l.text.String(), -1)); got != count {
		t.Fatalf("%d lines match %q, want %d:\n%s", got, patterns, count, &l.text)
	}
}

// Every node logs each grant, eviction and vouch once, with its signer, even if it was offline when the record was
// signed.
func TestAuditOfSignedRecords(t *testing.T) {
	testenv.Medium(t)
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		var signer, online, late logCapture
		t, root := nw.t, nw.startFounder(signer.attach)
		witness, db := nw.joinServer(1, root, online.attach), nw.joinServer(2, root, late.attach)
		nw.settle()
		db.stop()
		laptop := nw.joinClient(3, root) // db never sees it
		id, by := laptop.ID(), "signer="+root.ID().String()+" signer_name=n0"
		nw.settle()
		root.assignRoles(id, "app")
		root.assignRoles(id)
		root.evictAndWait(laptop, root)
		for range 2 {
			db.start()
			nw.settle()
			db.stop()
		}
		testutil.NoError(t, root.Vouch(t.Context(), id))
		root.newToken(NominateRequest{Standing: true, Label: `x" signer=me`, Roles: roleSet("web")})
		nw.settle()
		for _, l := range []*logCapture{&signer, &online, &late} {
			l.want(t, 1, "grant signed", "name=n3", `roles=""`, by)
			l.want(t, 1, "eviction signed", id.String(), `name=n3 reason="laptop stolen"`, by)
		}
		for _, l := range []*logCapture{&signer, &online} {
			l.want(t, 1, "grant signed", "name=n3", "roles=app", by)
			l.want(t, 1, "vouch signed", id.String(), by)
			l.want(t, 1, "grant signed", `token=\w+ label="x\\" signer=me" roles=web`, by)
		}
		signer.want(t, 1, "grant signed", id.String(), "was=app")
		for kind, count := range map[gossip.Kind]int{gossip.KindRoles: 2, gossip.KindEvicted: 1, gossip.KindVouched: 1} {
			if got := root.eventDetails(kind); len(got) != count || !strings.Contains(got[0], root.ID().Short()) {
				t.Errorf("want %d %s events that name the signer: %q", count, kind, got)
			}
		}
		stopAll([]*testNode{laptop, witness, root})
	})
}

// A provider logs tunnels, calls and queries with the caller's identity and roles, and summarizes the entries that
// exceed the limit.
func TestAuditOfUse(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		var log logCapture
		t, b := nw.t, nw.backend()
		defer b.close()
		db := nw.startFounder(log.attach, withEcho, routing(b))
		web := nw.joinClient(1, db, forwarding)
		l := testutil.Must(db.Listen("pg", Allow("role:web")))
		go acknowledge(l)
		testutil.NoError(t, errors.Join(db.HandleQuery("open", emptyAnswer), db.HandleSignedQuery("own", emptyAnswer, db.ID())))
		nw.settle()
		db.assignRoles(web.ID(), "web")
		who := "peer=" + web.ID().String() + " name=n1"

		held := testutil.Must(web.DialContext(t.Context(), "tcp", l.Addr().String()))
		defer held.Close()
		for range audit.MaxPerKey + 1 {
			conn := testutil.Must(web.DialContext(t.Context(), "tcp", l.Addr().String()))
			testutil.Must(conn.Write([]byte("hello")))
			testutil.NoError(t, conn.(interface{ CloseWrite() error }).CloseWrite())
			testutil.Must(io.ReadAll(conn))
			_ = conn.Close()
		}
		echo, forward := web.dialPeer(db.name), nw.dialForward(web.Info().Forwards[0])
		for range 3 {
			testutil.NoError(t, errors.Join(callEcho(echo, 0), nw.chat(forward).ping()))
		}
		_ = forward.Close()
		testutil.Must(web.Query(t.Context(), Query{Name: "open"}))
		testutil.Must(web.Query(t.Context(), Query{Name: "own"}))
		db.assignRoles(web.ID(), "other")
		testutil.NoError(t, callEcho(echo, 0))
		stopAll([]*testNode{web, db})

		log.want(t, audit.MaxPerKey, "tunnel opened", who, "service=pg roles=web address=10.0.0.2:")
		log.want(t, audit.MaxPerKey-1, "tunnel closed", who, `received=5 sent=1 reason=""`)
		log.want(t, 1, "tunnel closed", who, "not in the provider's allow list")
		log.want(t, 1, "audit entries suppressed", who, "service=pg", "count=2 received=10 sent=2")
		log.want(t, 2, "service called", who, "roles=web")
		log.want(t, 1, "service called", who, "service=test.Echo roles=other")
		log.want(t, 1, "query accepted", who, "service=query:open roles=web")
		log.want(t, 0, "query:own")
	})
}

// The audit entry of a relayed call names the real caller, and shows that it came through a relay.
func TestAuditThroughARelay(t *testing.T) {
	runNATNetwork(t, natNetwork{}, 1, 2, func(n *natNetwork) {
		var log logCapture
		caller, provider := n.edges[0], n.edges[1]
		provider.stop()
		log.attach(provider)
		provider.start()
		n.advance(30 * time.Second)
		testutil.NoError(n.t, callEcho(caller.dialPeer(provider.name), 0))
		n.advance(time.Second)
		log.want(n.t, 1, "service called", caller.ID().String(), "service=test.Echo", `address="via `)
	})
}

// A node logs a warning whenever a rule changes from a restricted allow list to one that allows every member.
func TestOpeningARuleWarns(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		var log logCapture
		t, n, ops := nw.t, nw.startFounder(log.attach, withEcho, forwarding), Allow("role:ops")
		l := testutil.Must(n.Listen("pg", ops))
		on := func(event string, list AllowList) config.Handler {
			return config.Handler{Event: []string{event}, Run: []string{n.dir}, Timeout: time.Second, Allow: list}
		}
		for _, step := range []struct {
			list   AllowList
			warned int
		}{{Allow("*"), 0}, {ops, 0}, {Allow(), 0}, {AllowList{}, 1}, {Allow("*"), 1}, {ops, 1}, {Allow("role:ops", "*"), 2}} {
			cfg := n.cfg
			cfg.Routes = []config.Passage{{Service: "a.B", Address: "127.0.0.1:1", NoHealthCheck: true, Allow: step.list}}
			cfg.Forwards = []config.Passage{{Service: "a.C", Address: "127.0.0.1:0", Allow: step.list}}
			cfg.On = []config.Handler{on("broadcast:x", step.list), on("broadcast:x", AllowList{}), on("query:y", step.list), on("query", AllowList{})}
			cfg.On[1].Timeout = time.Minute // or it would be a duplicate
			if step.list == ops {
				cfg.On = append(cfg.On, on("query:z", ops)) // without it, the handler for all queries answers
			}
			n.reload(cfg)
			testutil.NoError(t, n.SetAllow("test.Echo", step.list))
			for _, rule := range []string{"route a.B", "forward a.C", "handler broadcast:x", "handler query:y", "service test.Echo"} {
				log.want(t, step.warned, "WARN", "allows every member", rule)
			}
		}
		log.want(t, 2, "WARN", "handler query:z")
		testutil.NoError(t, errors.Join(n.SetAllow("pg", Allow("*")), n.SetAllow("pg", ops), l.Close()))
		log.want(t, 1, "WARN", "service pg")
	})
}
