package e2e

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/bench"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// startPythonServer starts a script that serves on a free port, and returns its address.
func startPythonServer(t *testing.T, program string, script ...string) string {
	t.Helper()
	c := exec.Command(program, script...)
	bench.KillWithParent(c)
	c.Stderr = os.Stderr
	out, err := c.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	in, err := c.StdinPipe()
	if err == nil {
		err = c.Start()
	}
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		_ = in.Close()
		_ = c.Process.Kill() // its exit status does not matter, and the interpreter may wait for a thread
		_ = c.Wait()
	})
	port, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	return "127.0.0.1:" + strings.TrimSpace(port)
}

// configure appends text to the node's g2g.toml.
func (s *site) configure(text string) {
	s.t.Helper()
	f, err := os.OpenFile(filepath.Join(s.dir, "g2g.toml"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err == nil {
		_, err = fmt.Fprint(f, "\n"+text)
		if err := f.Close(); err != nil {
			s.t.Fatal(err)
		}
	}
	if err != nil {
		s.t.Fatal(err)
	}
}

var listens = regexp.MustCompile(`forwarding local port to service" service=(\S+) listen=(\S+)`)

// forwards returns the listen address of the node's latest forward for a service, which it reads from the log.
func (s *site) forwards(service string) (address string) {
	s.t.Helper()
	log, err := os.ReadFile(s.log)
	if err != nil {
		s.t.Fatal(err)
	}
	for _, m := range listens.FindAllStringSubmatch(string(log), -1) {
		if m[1] == service {
			address = m[2]
		}
	}
	if address == "" {
		s.t.Fatalf("%s: no forward of %s in its log", s.name, service)
	}
	return address
}

var errProvidersFound = errors.New("known")

// awaitProviders waits until the node's query order has exactly the given number of providers of a service.
func (s *site) awaitProviders(service string, peers int) {
	s.t.Helper()
	s.ask(func(ctx context.Context, c *api.Client) error {
		err := c.Watch(ctx, func(p api.Snapshot) error {
			if len(p.Serving(service)) == peers {
				return errProvidersFound
			}
			return nil
		})
		if errors.Is(err, errProvidersFound) {
			return nil
		}
		return fmt.Errorf("wait for %d providers of %s: %w", peers, service, err)
	})
}

// A Python client calls a Python server through a forward and a route, with balancing per call and per connection.
func TestForwardBetweenPrograms(t *testing.T) {
	testenv.Long(t)
	program := python(t)
	backend := startPythonServer(t, program, "testdata/python/program.py", "serve")
	far, near := newSite(t, "far"), newSite(t, "near")
	far.env = []string{"G2G_PROXY_MAX_MESSAGE=32MiB"}
	near.env = far.env
	far.found()
	far.configure("[[route]]\nservice = \"lab.Raw\"\nallow = [\"*\"]\nbackend = \"" + backend + "\"\nbalance = \"connection\"\n")
	far.start()
	near.join(far)
	near.configure("[[forward]]\nservice = \"lab.Raw\"\nallow = [\"*\"]\nlisten = \"127.0.0.1:0\"\n")
	near.start()
	near.awaitProviders("lab.Raw", 1)
	perCall := near.forwards("lab.Raw")
	perConnection := near.run("forward", "add", "lab.Raw", "--allow", "*", "--listen", "unix:"+filepath.Join(near.dir, "s"), "--balance", "connection", "-o", "name")
	// program.py makes the calls and checks their results. It gets the IDs of the caller and the provider.
	var both sync.WaitGroup
	for _, address := range []string{perCall, perConnection} {
		both.Go(func() {
			c := exec.Command(program, "testdata/python/program.py", "call", address, near.ready["id"], far.ready["id"])
			bench.KillWithParent(c)
			if out, err := c.CombinedOutput(); err != nil {
				t.Errorf("%s: %v:\n%s", address, err, out)
			}
		})
	}
	both.Wait()
	if got := near.run("forward", "list", "-o", "wide"); !strings.Contains(got, "grpc/connection") {
		t.Errorf("forward list does not show grpc/connection: %s", got)
	}
	if got := far.run("config", "view", "-o", "jsonl"); !strings.Contains(got, `{"key":"route","value":"lab.Raw=`+backend+`?allow=*&balance=connection"`) {
		t.Errorf("config view does not show the route with balance=connection: %s", got)
	}
}

// TestServicesPageInPython runs the program that docs/services.md prints, on both sides of two nodes.
func TestServicesPageInPython(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	program, script := python(t), "testdata/python/hello.py"
	far, near := newSite(t, "far"), newSite(t, "near")
	far.found()
	const rule = "service = \"hello\"\nprotocol = \"grpc-app\"\nallow = [\"*\"]\n"
	far.configure("[[route]]\n" + rule + "backend = \"" + startPythonServer(t, program, script, "serve", "127.0.0.1:0") + "\"\n")
	far.start()
	near.join(far)
	near.configure("[[forward]]\n" + rule + "listen = \"127.0.0.1:0\"\n")
	near.start()
	near.awaitProviders("hello", 1)
	c := exec.Command(program, script, "call", near.forwards("hello"))
	bench.KillWithParent(c)
	out, err := c.CombinedOutput()
	if want := "hello world, calling by " + near.ready["id"] + "\n"; err != nil || string(out) != want {
		t.Errorf("%v, printed %q, want %q", err, out, want)
	}
}
