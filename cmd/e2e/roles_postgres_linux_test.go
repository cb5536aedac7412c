package e2e

import (
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// startCaller joins a node whose forward accepts only providers with the role db, and returns the
// forward's port as soon as the node has printed its ready line.
func startCaller(t *testing.T, name, token string) (s *site, port string) {
	t.Helper()
	s = newSite(t, name)
	s.env = []string{"G2G_FORWARD=postgres=127.0.0.1:0?protocol=tcp&allow=role:db", "GOMAXPROCS=1"}
	s.start("--name", name, "--join", token)
	_, port, _ = net.SplitHostPort(s.snapshot().Self.Forwards[0].Listen)
	return s, port
}

// A fleet gets and loses access to PostgreSQL by its role alone. No allow list is ever edited.
func TestPodsUsePostgresByRole(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	testenv.NeedPrograms(t, "psql")
	admin, db, impostor := newSite(t, "admin"), newSite(t, "db"), newSite(t, "impostor")
	admin.found()
	admin.start()
	db.env = []string{"G2G_ROUTE=postgres=" + startPostgres(t) + "?protocol=tcp&allow=role:web"}
	db.start("--name", "db", "--join", admin.run("nominate", "-q", "--role", "db"))
	// The impostor also provides postgres, but lacks the role db. Its backend must never get a connection.
	trap := listenLoopback(t)
	impostor.env = []string{"G2G_ROUTE=postgres=" + trap.Addr().String() + "?protocol=tcp&allow=*&health_check=false"}
	impostor.start("--name", "impostor", "--join", admin.run("nominate", "-q"))
	admin.awaitProviders("postgres", 2)
	go func() {
		if conn, err := trap.Accept(); err == nil {
			t.Error("a provider without the role got a connection")
			_ = conn.Close()
		}
	}()

	// The laptop is a fourth server-mode member. A pod gossips with three, so db knows some pods only by their connections.
	laptop, laptopPort := startCaller(t, "laptop", admin.run("nominate", "-q"))
	file := filepath.Join(t.TempDir(), "token")
	// issue atomically writes a new standing token to the file that the pods read.
	issue := func() {
		if err := os.WriteFile(file+".new", []byte(admin.run("nominate", "-q", "--standing", "--mode", "client", "--role", "web")), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := os.Rename(file+".new", file); err != nil {
			t.Fatal(err)
		}
	}
	issue()
	type client struct {
		*site
		console
		port, session string
	}
	// Each pod opens a session as soon as it is ready. The server's process ID identifies that session.
	const session = "select pg_backend_pid();"
	pods := make([]client, 20)
	for i := range pods {
		p := &pods[i]
		p.site, p.port = startCaller(t, fmt.Sprint("web-", i), "@"+file)
		p.console = startConsole(t, psql(p.port))
		if p.session = p.console.ask(session); strings.Trim(p.session, "0123456789") != "" {
			t.Fatalf("the first attempt of %s failed: %s", p.name, p.session)
		}
	}
	// denied checks that a node cannot reach the database, and that g2g why names the missing role.
	denied := func(s *site, port, why string) {
		t.Helper()
		if out, err := psql(port, "-c", "select 1").CombinedOutput(); err == nil {
			t.Fatalf("%s reached the database: %s", s.name, out)
		}
		if out, _ := s.command("g2g", "why", "--dir", s.dir, "--service", "postgres").CombinedOutput(); !strings.Contains(string(out), why) {
			t.Errorf("g2g why on %s does not say %q:\n%s", s.name, why, out)
		}
	}
	denied(laptop, laptopPort, "role:web")

	// The token is replaced, and the old one is revoked. Open sessions must survive both steps.
	tokenOf := func(p client) string { return p.snapshot().Self.Status.StandingToken }
	old := tokenOf(pods[0])
	issue()
	poll := func(what string, done func() bool) {
		t.Helper()
		if !awaitReady(nil, done) {
			t.Fatal("timed out waiting for " + what)
		}
	}
	for _, p := range pods {
		poll(p.name+" to switch", func() bool { return tokenOf(p) != old })
	}
	admin.run("token", "revoke", old)
	poll("the revocation", func() bool { return strings.Contains(db.run("token", "list"), "revoked") })
	if out, err := psql(pods[0].port, "-c", "select 1").CombinedOutput(); err != nil {
		t.Errorf("a pod cannot connect with the new token: %s", out)
	}
	for _, p := range pods {
		if now := p.console.ask(session); now != p.session {
			t.Fatalf("the session of %s was %s, and is now %q", p.name, p.session, now)
		}
		// Leave a statement running, so that the client reports the end of its connection at once.
		fmt.Fprintln(p.console.in, `select 'waiting'; select pg_sleep(600);`)
		p.line()
	}

	// Removing the token's role ends all sessions.
	began := time.Now()
	admin.run("roles", "set", "--token", tokenOf(pods[0]), "--none")
	for _, p := range pods {
		if line := p.line(); !strings.Contains(line, "connection") {
			t.Errorf("after the removal, the client on %s printed %q", p.name, line)
		}
	}
	t.Logf("%d sessions ended %s after g2g roles set started", len(pods), time.Since(began))
	denied(pods[0].site, pods[0].port, "role:web")

	// The impostor gets nothing even when it is the only provider.
	db.stop()
	denied(pods[0].site, pods[0].port, "role:db")
}
