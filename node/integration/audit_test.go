package integration

import (
	"errors"
	"io"
	"log/slog"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/internal/audit"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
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
	tn.editOptions = func(o *instance.Options) { o.Log = slog.New(slog.NewTextHandler(l, nil)) }
}

// want checks that exactly count lines of the log match all the patterns, in the given order within the line.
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
		var rootLog, onlineLog, dbLog logCapture
		t, root := nw.t, nw.startFounder(rootLog.attach)
		onlinePeer, db := nw.joinServer(1, root, onlineLog.attach), nw.joinServer(2, root, dbLog.attach)
		nw.settle()
		db.stop()
		laptop := nw.joinClient(3, root) // db never sees it
		id := laptop.ID()
		signedByRoot := "signer=" + root.ID().String() + " signer_name=n0"
		nw.settle()
		root.assignRoles(id, "app")
		root.assignRoles(id) // removes the role
		root.evictAndWait(laptop, root)
		// db learns of the records at its first start, and must not log them again at its second.
		for range 2 {
			db.start()
			nw.settle()
			db.stop()
		}
		testutil.NoError(t, root.Vouch(t.Context(), id))
		root.newToken(node.NominateRequest{Standing: true, Label: `x" signer=me`, Roles: roleSet("web")}) // the log must escape the label
		nw.settle()
		for _, l := range []*logCapture{&rootLog, &onlineLog, &dbLog} {
			l.want(t, 1, "grant signed", "name=n3", `roles=""`, signedByRoot)
			l.want(t, 1, "eviction signed", id.String(), `name=n3 reason="laptop stolen"`, signedByRoot)
		}
		// db missed the first grant, which was replaced, and was stopped for the vouch and the token.
		for _, l := range []*logCapture{&rootLog, &onlineLog} {
			l.want(t, 1, "grant signed", "name=n3", "roles=app", signedByRoot)
			l.want(t, 1, "vouch signed", id.String(), signedByRoot)
			l.want(t, 1, "grant signed", `token=\w+ label="x\\" signer=me" roles=web`, signedByRoot)
		}
		rootLog.want(t, 1, "grant signed", id.String(), "was=app")
		for kind, count := range map[gossip.Kind]int{gossip.KindRoles: 2, gossip.KindEvicted: 1, gossip.KindVouched: 1} {
			if got := root.eventDetails(kind); len(got) != count || !strings.Contains(got[0], root.ID().Short()) {
				t.Errorf("want %d %s events that name the signer: %q", count, kind, got)
			}
		}
		stopAll([]*testNode{laptop, onlinePeer, root})
	})
}

// A provider logs tunnels, calls and queries with the caller's identity and roles, and summarizes the entries that
// exceed the limit.
func TestAuditOfUse(t *testing.T) {
	runNetwork(t, time.Millisecond, func(nw *testNetwork) {
		var log logCapture
		t, backend := nw.t, nw.backend()
		defer backend.close()
		db := nw.startFounder(log.attach, withEcho, routing(backend))
		web := nw.joinClient(1, db, forwarding)
		listener := testutil.Must(db.Listen("pg", node.Allow("role:web")))
		go acknowledge(listener)
		testutil.NoError(t, errors.Join(db.HandleQuery("open", node.Allow("*"), emptyAnswer), db.HandleSignedQuery("own", emptyAnswer, db.ID())))
		nw.settle()
		db.assignRoles(web.ID(), "web")
		who := "peer=" + web.ID().String() + " name=n1"

		// One tunnel stays open until its caller loses the role. With it, the tunnels exceed the limit by two.
		held := testutil.Must(web.DialContext(t.Context(), "tcp", listener.Addr().String()))
		defer held.Close()
		for range audit.MaxPerKey + 1 {
			conn := testutil.Must(web.DialContext(t.Context(), "tcp", listener.Addr().String()))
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
		testutil.Must(web.Query(t.Context(), node.Query{Name: "open"}))
		// This handler accepts only queries that db has signed, so the query must not be logged as accepted.
		_, refusal := web.Query(t.Context(), node.Query{Name: "own"})
		expectErrorContains(t, refusal, "n0 (refused)")
		db.assignRoles(web.ID(), "other")
		testutil.NoError(t, callEcho(echo, 0))
		stopAll([]*testNode{web, db})

		log.want(t, audit.MaxPerKey, "tunnel opened", who, "service=pg roles=web address=10.0.0.2:")
		log.want(t, audit.MaxPerKey-1, "tunnel closed", who, `received=5 sent=1 reason=""`)
		log.want(t, 1, "tunnel closed", who, "not in the provider's allow list")
		log.want(t, 1, "audit entries suppressed", who, "service=pg", "count=2 received=10 sent=2")
		log.want(t, 2, "service called", who, "roles=web") // once for each service, not for each call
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
