package libraries_test

import (
	"errors"
	"os"
	"os/exec"
	"os/user"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A Go program with the role web reaches PostgreSQL through a sidecar's route, and its session survives certificate
// rotations on both ends. A member without the role is refused.
func TestPostgresBehindSidecar(t *testing.T) {
	m := newMachine(t)
	socket := startPostgres(t)
	m.g2g("init --dir admin --name admin" + loopback)
	m.serve("", "admin")
	m.g2g("join " + m.g2g("nominate --dir admin --role db") + " --dir db --name db" + loopback)
	m.serve("G2G_ROUTE=postgres=unix:"+socket+"?protocol=tcp&allow=role:web", "db")
	await(t, "the route", func() bool { return strings.Contains(m.g2g("catalog --dir admin"), "postgres") })

	web := m.embed("web", m.g2g("nominate --dir admin --role web"))
	db, err := openDB(web)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	session, err := db.Conn(t.Context()) // unlike db, it does not reconnect
	if err != nil {
		t.Fatal(err)
	}
	defer session.Close()
	// A temporary table exists only in its session, so reading it back proves that the connection survived.
	large := strings.Repeat("g2g", 1<<19)
	if _, err := session.ExecContext(t.Context(), "create temporary table notes as select $1::text as note", large); err != nil {
		t.Fatal(err)
	}
	m.g2g("cert rotate --dir db")
	m.g2g("cert rotate --dir web")
	var note string
	if err := session.QueryRowContext(t.Context(), "select note from notes").Scan(&note); err != nil || note != large {
		t.Errorf("read %d of %d bytes after the rotations: %v", len(note), len(large), err)
	}

	refused, err := openDB(m.embed("laptop", m.g2g("nominate --dir admin")))
	if err != nil {
		t.Fatal(err)
	}
	defer refused.Close()
	if err := refused.PingContext(t.Context()); !errors.Is(err, node.ErrRefused) {
		t.Errorf("a member without the role got %v, want ErrRefused", err)
	}
}

// startPostgres runs a server and returns the path of its socket.
func startPostgres(t *testing.T) string {
	t.Helper()
	found, _ := filepath.Glob("/usr/lib/postgresql/*/bin/initdb")
	if len(found) == 0 {
		testenv.Missing(t, "Debian's postgresql package is not installed")
	}
	dir, err := os.MkdirTemp("", "postgres") //nolint:usetesting // another user cannot enter t.TempDir
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { os.RemoveAll(dir) })
	attr := &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	if os.Geteuid() == 0 { // PostgreSQL refuses to run as root
		nobody, err := user.Lookup("nobody")
		if err != nil {
			t.Fatal(err)
		}
		uid, _ := strconv.Atoi(nobody.Uid)
		if err := os.Chown(dir, uid, uid); err != nil {
			t.Fatal(err)
		}
		attr.Credential = &syscall.Credential{Uid: uint32(uid), Gid: uint32(uid)}
	}
	run := func(program string, args ...string) *process {
		c := exec.Command(filepath.Join(filepath.Dir(found[0]), program), append(args, "-D", dir)...)
		c.SysProcAttr, c.Dir = attr, dir
		return start(t, c, syscall.SIGINT)
	}
	run("initdb", "--no-sync", "--no-locale", "-A", "trust", "-U", "app").succeeds()
	run("postgres", "-F", "-h", "", "-p", "5432", "-k", dir).prints("ready to accept connections")
	return filepath.Join(dir, ".s.PGSQL.5432")
}
