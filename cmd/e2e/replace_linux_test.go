package e2e

import (
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// replacePrelude simulates the reader of docs/replace.md, who confirms evictions and adds the founder
// key where the guide says so. The test starts the nodes itself, except that of a CI job.
const replacePrelude = `
ssh() { (export G2G_DIR="$PWD/$1" G2G_NAME="$1"; shift; "$@"); }
g2g() {
	case $* in
	serve) ;;
	serve*) exec timeout 120 g2g "$@" >job.log 2>&1 ;;
	evict*retired) command g2g "$@" --yes --founder-key founder.key ;;
	evict*) command g2g "$@" --yes ;;
	*) command g2g "$@" ;;
	esac
}
`

// A replacedNetwork has machines that keep their host names and settings when they are rebuilt.
type replacedNetwork struct {
	t              *testing.T
	home, postgres string
	hosts          map[string]*site
}

// install gives a host an empty disk, and returns its new site.
func (n *replacedNetwork) install(name string) *site {
	s := newSite(n.t, name)
	s.dir = filepath.Join(n.home, name)
	if err := os.RemoveAll(s.dir); err != nil {
		n.t.Fatal(err)
	}
	s.env = []string{"G2G_NAME=" + name}
	n.hosts[name] = s
	return s
}

// start starts a host's node. The host db provides PostgreSQL, and all others get a forward to it.
func (n *replacedNetwork) start(s *site, args ...string) {
	s.start(args...)
	if s.name == "db" {
		s.run("route", "add", "postgres", "--protocol", "tcp", "--backend", n.postgres, "--allow", "role:app")
	} else {
		s.run("forward", "add", "postgres", "--protocol", "tcp", "--listen", "127.0.0.1:0", "--allow", "role:database")
	}
}

// follow runs the guide's block that contains text on the host vm, after replacing pairs of strings.
func (n *replacedNetwork) follow(text string, pairs ...string) string {
	n.t.Helper()
	block, vm := strings.NewReplacer(pairs...).Replace(recipes(n.t, "docs/replace.md", text)[0]), n.hosts["vm"]
	c := vm.command("sh", "-ec", replacePrelude+block)
	c.Dir = n.home
	c.Env = append(c.Env, "G2G_DIR="+vm.dir, "G2G_GOSSIP_LISTEN=127.0.0.1:0", "G2G_REGISTER_LISTEN=127.0.0.1:0",
		"TMPDIR="+n.home, "PGUSER=g2g", "PGDATABASE=postgres")
	out, err := c.CombinedOutput()
	if err != nil {
		n.t.Fatalf("%s%v: %s", block, err, out)
	}
	return string(out)
}

// crash kills the node of one of the five hosts, waits until the other four have noticed, and returns the node's ID.
func (n *replacedNetwork) crash(name string) (id string) {
	s := n.hosts[name]
	await(n.t, slices.Collect(maps.Values(n.hosts)), "alive==4")
	s.kill()
	delete(n.hosts, name)
	await(n.t, slices.Collect(maps.Values(n.hosts)), "alive==3")
	return s.ready["id"]
}

// leave stops the node with g2g leave.
func (s *site) leave() {
	s.run("leave")
	s.kill() // collects the process
}

// expectAccess checks whether each site reaches the database through its forward. It waits for access that is wanted, but
// tries unwanted access only once.
func (n *replacedNetwork) expectAccess(want bool, sites ...*site) {
	n.t.Helper()
	for _, s := range sites {
		_, port, _ := net.SplitHostPort(s.snapshot().Self.Forwards[0].Listen)
		query := func() bool { return psql(port, "-c", "select 1").Run() == nil }
		if want && !awaitReady(nil, query) || !want && query() {
			n.t.Fatalf("%s reaches the database: %t, want %t", s.name, !want, want)
		}
	}
}

// newReplacedNetwork starts PostgreSQL and founds a network on the host vm, whose founder key it moves to the home directory.
// It also marks the test as long and parallel.
func newReplacedNetwork(t *testing.T) *replacedNetwork {
	testenv.Long(t)
	parallel(t)
	testenv.NeedPrograms(t, "psql")
	n := &replacedNetwork{t: t, home: t.TempDir(), postgres: startPostgres(t), hosts: map[string]*site{}}
	vm := n.install("vm")
	vm.found()
	if err := os.Rename(filepath.Join(vm.dir, "founder.key"), filepath.Join(n.home, "founder.key")); err != nil {
		t.Fatal(err)
	}
	n.start(vm)
	return n
}

// Every machine is replaced twice under its host name as docs/replace.md describes, first after a crash and then in an orderly
// way. Access to the database must follow the roles throughout, and a stolen laptop must stay evicted.
func TestEveryMachineIsReplacedTwice(t *testing.T) {
	n := newReplacedNetwork(t)
	roles := map[string]string{"db": "database", "web-1": "app", "web-2": "app", "mail": "mail", "laptop": "app"}
	admit := func(name string) {
		s := n.install(name)
		n.follow("ssh db g2g join", "database", roles[name], "db", name)
		n.start(s)
	}
	for name := range roles {
		admit(name)
	}
	// The laptop has access until it is stolen and evicted.
	laptop := n.hosts["laptop"]
	delete(n.hosts, "laptop")
	laptop.run("forward", "remove", "postgres") // without a role in its rules, it starts at once
	laptop.run("forward", "add", "postgres", "--protocol", "tcp", "--listen", "127.0.0.1:0", "--allow", "*")
	n.expectAccess(true, laptop)
	laptop.stop()
	n.hosts["vm"].run("evict", "laptop", "--yes")

	checkAccess := func() {
		n.expectAccess(true, n.hosts["vm"], n.hosts["web-1"], n.hosts["web-2"])
		n.hosts["mail"].awaitProviders("postgres", 1)
		n.expectAccess(false, n.hosts["mail"])
	}
	checkLaptopRefused := func() { // the thief finds the current database server
		laptop.kill()
		laptop.start("--seed", n.hosts["db"].ready["gossip"])
		if !awaitReady(nil, func() bool { return strings.Contains(laptop.run("seeds", "-o", "json"), "evicted") }) {
			t.Fatal("db does not refuse the laptop as evicted")
		}
	}
	// replaceRoot replaces vm, which admits all others, by joining with the founder key.
	replaceRoot := func(oldID string) {
		vm := n.install("vm")
		n.follow("g2g join --founder-key", "db:7402", n.hosts["db"].ready["register"])
		n.start(vm)
		await(t, []*site{vm}, "alive>=4")
		n.follow("--reason replaced", "$id", oldID)
		vm.run("roles", "set", vm.ready["id"], "app")
	}
	machines := []string{"db", "web-1", "web-2", "mail"}

	replaceRoot(n.crash("vm"))
	checkAccess()
	checkLaptopRefused()
	for _, name := range machines {
		n.crash(name)
		n.follow("--reason retired", "db", name)
		admit(name)
		checkAccess()
	}

	// A root that works is evicted before it leaves. It runs beside the new one, so it needs another directory.
	old := n.hosts["vm"]
	old.stop()
	old.dir = filepath.Join(n.home, "old-vm")
	if err := os.Rename(filepath.Join(n.home, "vm"), old.dir); err != nil {
		t.Fatal(err)
	}
	old.start()
	await(t, []*site{old}, "alive==4")
	replaceRoot(old.ready["id"])
	old.leave()
	checkAccess()
	checkLaptopRefused()
	for _, name := range machines {
		n.hosts[name].leave()
		n.follow("--reason retired", "db", n.hosts[name].ready["id"]) // --yes refuses a name that an evicted member had
		admit(name)
		checkAccess()
	}
	checkLaptopRefused()
	n.expectAccess(false, laptop)
}

// Two procedures of docs/replace.md work: a member keeps its access after the administrator who admitted it is evicted, and a
// CI job joins with a token and queries the database.
func TestAdminLeavesAndCIJobRuns(t *testing.T) {
	n := newReplacedNetwork(t)
	vm, alice, db, web := n.hosts["vm"], n.install("alice"), n.install("db"), n.install("web")
	n.start(alice, "--join", vm.run("nominate", "--role", "app", "--may-grant", "*"))
	n.start(db, "--join", alice.run("nominate", "--role", "database"))
	n.start(web, "--join", alice.run("nominate", "--role", "app"))
	n.expectAccess(true, alice, web)
	n.follow("--reason departed")
	await(t, []*site{db}, "peer:alice=evicted")
	n.expectAccess(true, web)

	n.follow("ci.token")
	vm.env = append(vm.env, "G2G_TOKEN=@ci.token")
	if out := n.follow("psql"); !strings.Contains(out, "(1 row)") {
		t.Errorf("the job printed %q, want a result with one row", out)
	}
}
