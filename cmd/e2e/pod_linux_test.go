package e2e

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// TestPods runs the pods of the generated StatefulSet as processes in a lab, with the arguments and
// environment from the manifest. Three start without a token and are live but not ready. One creates
// the network, and its standing token reaches the others while they run. Two more join. Then each
// restarts at a new address while DNS is stale, and no call through the manual's sidecar fails.
// Finally, all restart at once.
func TestPods(t *testing.T) {
	testenv.Long(t)
	s := newPods(t)
	first, second := s.start(), s.start()
	s.start()
	for _, p := range s.pods {
		p.awaitProbe("/healthz", http.StatusOK)
		p.awaitProbe("/readyz", http.StatusServiceUnavailable)
	}
	first.awaitSocket()
	first.exec("init")
	// The founder key leaves the pod, as the manual advises.
	remove := first.command("g2g", "founder-key", "remove", "-")
	remove.Stdin = strings.NewReader(first.exec("founder-key"))
	if out, err := remove.CombinedOutput(); err != nil {
		t.Fatalf("remove the founder key: %v: %s", err, out)
	}
	first.awaitProbe("/readyz", http.StatusOK)
	s.token = first.exec("nominate --standing")
	// The pods of this test also provide the service that the manual's sidecar calls.
	first.run("roles", "set", "--token", first.run("token", "inspect", s.token, "-o", "name"), "stock")
	first.run("roles", "set", first.name, "stock")
	if code, why := second.probe("/readyz"); code != http.StatusServiceUnavailable || !strings.Contains(why, "not a member") {
		t.Errorf("/readyz without a token: got %d %s, want 503 and \"not a member\"", code, why)
	}
	s.publishSecret()
	s.start()
	s.start()
	s.awaitSettled()

	// Restart the pods one at a time, in the order of a StatefulSet, while the sidecar makes calls.
	stopCalls := s.startCalls()
	for i, p := range slices.Backward(s.pods) {
		if i == 0 {
			s.stopDuringCall(p)
		}
		s.restart(p)
	}
	if n := stopCalls(); n < 100 {
		t.Errorf("only %d calls were made, want at least 100", n)
	}

	// Restart all pods at once, each at a new address.
	for _, p := range s.pods {
		p.stop()
	}
	for _, p := range s.pods {
		s.move(p)
	}
	s.updateDNS()
	for _, p := range s.pods {
		p.launch()
	}
	s.awaitSettled()
	if log, err := os.ReadFile(first.log); err != nil || strings.Contains(string(log), "failed to extend membership") {
		t.Errorf("the token's issuer failed to extend its own membership, or its log is unreadable (%v):\n%s", err, log)
	}
}

// TestPodsWithAConfigMap mounts g2g.toml in pods whose volumes are empty. One creates the network and
// the other joins it. Both then restart at new addresses with a changed ConfigMap.
func TestPodsWithAConfigMap(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	s := newPods(t)
	s.configMap = filepath.Join(s.dir, "g2g.toml")
	setTag := func(tag string) {
		if err := os.WriteFile(s.configMap, []byte(`tags = ["`+tag+`"]`), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	setTag("version=1")
	first, second := s.start(), s.start()
	first.awaitSocket()
	first.exec("init")
	s.token = first.exec("nominate --standing")
	s.publishSecret()
	s.awaitSettled()
	clitest.WantContains(t, second.run("tags"), "version", "1")
	if out, err := second.command("g2g", "config", "set", "name", "b").CombinedOutput(); err == nil || !strings.Contains(string(out), "ConfigMap") {
		t.Errorf("g2g config set: got %v: %s; want an error that mentions the ConfigMap", err, out)
	}
	// A pod whose data directory is deleted joins again, although the rest of its volume remains from the first start.
	second.stop()
	if err := os.RemoveAll(filepath.Join(second.volume, "node")); err != nil {
		t.Fatal(err)
	}
	second.launch()
	second.run("wait", "--for", "joined")
	setTag("release=2")
	for _, p := range s.pods {
		p.stop()
		s.move(p)
		p.launch()
		s.awaitSettled()
		clitest.WantContains(t, p.run("tags"), "release", "2")
	}
}

// g2g init in a pod saves the pod's name in g2g.toml, but not its IP address, which changes at every restart.
func TestFirstPodDoesNotSaveItsAddress(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	first := newPods(t).start()
	first.awaitSocket()
	first.exec("init")
	saved, err := os.ReadFile(filepath.Join(first.volume, "node", "g2g.toml"))
	if err != nil || strings.Contains(string(saved), first.host.ip) || !strings.Contains(string(saved), `name = "g2g-0"`) {
		t.Errorf("want the pod's name but not its IP in g2g.toml, got (%v):\n%s", err, saved)
	}
}

// awaitSocket waits until the node accepts commands, which is later than it answers probes.
func (p *pod) awaitSocket() {
	p.t.Helper()
	p.run("wait", "--for", "peers>=0")
}

// pods are a StatefulSet.
type pods struct {
	t       *testing.T
	lab     *lab
	dir     string
	token   string // in the Secret; empty while there is none
	pods    []*pod
	caller  *pod // a sidecar outside the StatefulSet; nil for none
	backend *grpc.Server
	held    chan chan struct{} // calls that the backend holds open; each ends when its channel is closed

	configMap string // a file to mount as g2g.toml; empty for none
}

// A pod is a node on its own host. Its volume outlives the host.
type pod struct {
	*site
	spec          container
	host          *host
	volume, token string // directories
	secret        string // its own token, if it does not use that of the StatefulSet
}

const (
	podUser    = 65532
	podProbe   = "7403"
	podForward = "127.0.0.1:9100"
)

// newPods returns an empty StatefulSet, and the gRPC backend that serves on every pod's host.
func newPods(t *testing.T) *pods {
	t.Helper()
	testenv.NeedPrograms(t, "mkdir", "mount", "setpriv", "touch", "unshare")
	clitest.NeedOtherUser(t)
	s := &pods{t: t, lab: newLab(t, 0), dir: t.TempDir(), backend: grpc.NewServer(), held: make(chan chan struct{})}
	s.lab.router.need("mount in a namespace", "unshare --mount mount -t tmpfs tmpfs /run")
	s.backend.RegisterService(&grpc.ServiceDesc{ServiceName: "lab.Tallied", Streams: []grpc.StreamDesc{{StreamName: "Call", Handler: s.answer}}}, nil)
	t.Cleanup(s.backend.Stop)
	return s
}

// podRoot is a script that sets up a container's file system, which is read-only except for the node's volume. Only the names of
// the other pods resolve. It then runs a program as the pod's user, without privileges.
const podRoot = `
volume=$1 token=$2 names=$3 program=$4
shift 4
mount --make-rprivate /
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /var/lib
mount -t tmpfs tmpfs /dev/shm
mkdir /run/g2g /run/bin /var/lib/g2g
touch /run/bin/g2g
mount --bind "$program" /run/bin/g2g
mount --bind "$token" /run/g2g
mount --bind "$names" /etc/hosts
mount --bind /dev/null /etc/resolv.conf
mount --bind "$volume" /var/lib/g2g
if [ -n "${CONFIG_MAP:-}" ]; then # like runc, it creates the mount point and its directory as root
	mkdir -p -m 755 /var/lib/g2g/node
	[ -e /var/lib/g2g/node/g2g.toml ] || touch /var/lib/g2g/node/g2g.toml
	mount --bind -o ro "$CONFIG_MAP" /var/lib/g2g/node/g2g.toml
fi
for at in / /run /run/g2g /var/lib /dev/shm; do mount -o remount,bind,ro $at; done
exec setpriv --reuid 65532 --regid 65532 --groups 65532 --no-new-privs --bounding-set -all --inh-caps -all --pdeathsig KILL /run/bin/g2g "$@"
`

// start adds a pod with an empty volume, and launches it.
func (s *pods) start() *pod {
	s.t.Helper()
	p := s.newPod(fmt.Sprint("g2g-", len(s.pods)), statefulSetContainer(s.t))
	// The first route is for the other pods' forwards, and the second for the manual's sidecar.
	const routes = "lab.Tallied=127.0.0.1:9000?allow=role:stock,stock-api=127.0.0.1:9000?protocol=grpc-app&allow=role:cart"
	p.spec.env = append(p.spec.env, "G2G_ROUTE="+routes, "G2G_FORWARD=lab.Tallied="+podForward+"?allow=*")
	s.pods = append(s.pods, p)
	s.move(p)
	s.updateDNS()
	p.launch()
	return p
}

// newPod returns a pod with an empty volume and no host.
func (s *pods) newPod(name string, spec container) *pod {
	s.t.Helper()
	p := &pod{site: newSite(s.t, name), spec: spec, volume: filepath.Join(s.dir, name), token: filepath.Join(s.dir, name+"-token")}
	for _, dir := range []string{p.volume, p.token} {
		if err := os.Mkdir(dir, 0o755); err != nil {
			s.t.Fatal(err)
		}
	}
	p.dir = "/var/lib/g2g/node"
	p.spec.env = append(p.spec.env, "HOME=/",
		// Kubernetes sets these variables for a Service named g2g if enableServiceLinks is on.
		"G2G_SERVICE_HOST=10.96.0.1", "G2G_SERVICE_PORT=7401", "G2G_SERVICE_PORT_GOSSIP=7401", "G2G_PORT=tcp://10.96.0.1:7401",
		"G2G_PORT_7401_TCP=tcp://10.96.0.1:7401", "G2G_PORT_7401_TCP_PROTO=tcp", "G2G_PORT_7401_TCP_PORT=7401", "G2G_PORT_7401_TCP_ADDR=10.96.0.1",
	)
	return p
}

// move gives a stopped pod a new host, and makes the pod's group the owner of its volume. The kubelet does that at the first
// mount, and at every mount unless fsGroupChangePolicy is set.
func (s *pods) move(p *pod) {
	s.t.Helper()
	p.host = s.lab.add()
	p.env = append(p.spec.environ(p.name, p.host.ip), "CONFIG_MAP="+s.configMap)
	p.enter = append(p.host.enter(), "unshare", "--mount", "sh", "-ec", podRoot, "sh", p.volume, p.token, filepath.Join(s.dir, "hosts"))
	err := filepath.WalkDir(p.volume, func(path string, d os.DirEntry, err error) error {
		if err != nil || d.Type()&os.ModeSocket != 0 {
			return err
		}
		info, err := d.Info()
		if err == nil {
			err = os.Lchown(path, -1, podUser)
		}
		mode := info.Mode().Perm() | 0o660
		if d.IsDir() {
			mode |= os.ModeSetgid | 0o110
		}
		if err == nil {
			err = os.Chmod(path, mode)
		}
		return err
	})
	if err != nil {
		s.t.Fatal(err)
	}
	s.publishSecret()
	l, err := listenOn(p.host, "127.0.0.1:9000")
	if err != nil {
		s.t.Fatal(err)
	}
	go func() { _ = s.backend.Serve(l) }()
}

// updateDNS writes the current addresses of all pods to the hosts file, which simulates the cluster's DNS.
func (s *pods) updateDNS() {
	s.t.Helper()
	var names strings.Builder
	for _, p := range s.pods {
		if p.host != nil {
			fmt.Fprintf(&names, "%s g2g g2g.default.svc %s.g2g.default.svc\n", p.host.ip, p.name)
		}
	}
	if err := os.WriteFile(filepath.Join(s.dir, "hosts"), []byte(names.String()), 0o644); err != nil { // in place: it is mounted
		s.t.Fatal(err)
	}
}

// publishSecret delivers the Secret to the pods as the kubelet does: as a group-readable file behind a link to the newest
// version.
func (s *pods) publishSecret() {
	s.t.Helper()
	if s.token == "" {
		return
	}
	for _, p := range s.all() {
		version, err := os.MkdirTemp(p.token, "..")
		if err != nil {
			s.t.Fatal(err)
		}
		file, newest := filepath.Join(version, "token"), filepath.Join(p.token, "..data")
		for _, step := range []error{
			os.Chmod(version, 0o755), os.WriteFile(file, []byte(cmp.Or(p.secret, s.token)), 0o440), os.Chown(file, 0, podUser),
			os.Symlink(filepath.Base(version), newest+"_tmp"), os.Rename(newest+"_tmp", newest),
		} {
			if step != nil {
				s.t.Fatal(step)
			}
		}
		if err := os.Symlink("..data/token", filepath.Join(p.token, "token")); err != nil && !os.IsExist(err) {
			s.t.Fatal(err)
		}
	}
}

// launch runs the container, and returns at once.
func (p *pod) launch() {
	p.t.Helper()
	c := p.command("g2g", p.spec.args...)
	log, err := os.OpenFile(p.log, os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
	if err != nil {
		p.t.Fatal(err)
	}
	defer log.Close()
	c.Stdout, c.Stderr = log, log
	if p.in, err = c.StdinPipe(); err == nil {
		err = c.Start()
	}
	if err != nil {
		p.t.Fatal(err)
	}
	p.process = c
}

// exec runs a command in the pod with the arguments that docs/kubernetes.md gives it.
func (p *pod) exec(command string) string {
	p.t.Helper()
	_, args, ok := strings.Cut(readRepoFile(p.t, "docs/kubernetes.md"), "kubectl exec "+p.name+" -- /g2g "+command)
	if !ok {
		p.t.Fatalf("docs/kubernetes.md does not have %s run g2g %s", p.name, command)
	}
	words := strings.Fields(command + args[:strings.IndexAny(args, ">|\n")])
	return p.run(words[0], words[1:]...)
}

// probe requests a path as the kubelet does. The code is 0 if the request fails.
func (p *pod) probe(path string) (code int, body string) {
	client := http.Client{Timeout: 5 * time.Second, Transport: &http.Transport{DisableKeepAlives: true, DialContext: dialOn(p.host)}}
	answer, err := client.Get("http://" + net.JoinHostPort(p.host.ip, podProbe) + path)
	if err != nil {
		return 0, err.Error()
	}
	defer answer.Body.Close()
	text, _ := io.ReadAll(answer.Body)
	return answer.StatusCode, string(text)
}

// awaitProbe polls a path until it returns the HTTP status want.
func (p *pod) awaitProbe(path string, want int) {
	p.t.Helper()
	ticker := time.NewTicker(50 * time.Millisecond)
	defer ticker.Stop()
	for end := time.Now().Add(clitest.Timeout); ; <-ticker.C {
		code, body := p.probe(path)
		if code == want {
			return
		}
		if time.Now().After(end) {
			p.t.Fatalf("%s: %s returns %d %s, want %d", p.name, path, code, body, want)
		}
	}
}

// awaitSettled waits until every pod is ready and lists all others.
func (s *pods) awaitSettled() {
	s.t.Helper()
	for _, p := range s.pods {
		p.awaitProbe("/readyz", http.StatusOK)
	}
	sites := s.sites()
	await(s.t, sites, fmt.Sprintf("alive==%d", len(sites)-1))
}

// all returns the pods of the StatefulSet and the caller.
func (s *pods) all() []*pod {
	if s.caller == nil {
		return s.pods
	}
	return append(slices.Clone(s.pods), s.caller)
}

func (s *pods) sites() (all []*site) {
	for _, p := range s.all() {
		all = append(all, p.site)
	}
	return all
}

// restart replaces a pod as a StatefulSet does. Its DNS name keeps the old address, as it does in a
// cache, until every peer has reached the new one.
func (s *pods) restart(p *pod) {
	s.t.Helper()
	p.stop()
	s.move(p)
	p.launch()
	s.awaitSettled()
	sites := s.sites()
	for _, other := range sites {
		if other != p.site {
			other.awaitPing(p.name)
		}
	}
	await(s.t, sites, fmt.Sprintf("order==%d", len(sites)-1))
	s.updateDNS()
}

// stopDuringCall stops a pod during a call through its forward. Until the call ends, the pod must be live but not ready.
func (s *pods) stopDuringCall(p *pod) {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(metadata.AppendToOutgoingContext(context.Background(), "hold", "yes"), clitest.Timeout)
	defer cancel()
	called := make(chan error, 1)
	conn := s.dial(p.host)
	go func() { called <- conn.Invoke(ctx, countMethod, wrapperspb.UInt64(0), &wrapperspb.UInt64Value{}) }()
	var call chan struct{}
	select {
	case call = <-s.held:
	case err := <-called:
		s.t.Fatalf("%s: a call through its forward: %v", p.name, err)
	}
	if err := p.process.Process.Signal(syscall.SIGTERM); err != nil {
		s.t.Fatal(err)
	}
	p.awaitProbe("/readyz", http.StatusServiceUnavailable)
	if code, why := p.probe("/readyz"); code != http.StatusServiceUnavailable || !strings.Contains(why, "shutting down") {
		s.t.Errorf("/readyz during shutdown: got %d %s, want 503 and \"shutting down\"", code, why)
	}
	if code, why := p.probe("/healthz"); code != http.StatusOK {
		s.t.Errorf("/healthz during shutdown: got %d %s, want 200", code, why)
	}
	close(call)
	if err := <-called; err != nil {
		s.t.Errorf("%s: the call in flight during shutdown failed: %v", p.name, err)
	}
	p.end(syscall.Signal(0)) // it already has SIGTERM, so only wait
}

// answer implements the pods' service. It echoes a request, and first holds a call that has the metadata key "hold".
func (s *pods) answer(_ any, stream grpc.ServerStream) error {
	in := &wrapperspb.UInt64Value{}
	if err := stream.RecvMsg(in); err != nil {
		return err
	}
	if head, _ := metadata.FromIncomingContext(stream.Context()); len(head.Get("hold")) > 0 {
		call := make(chan struct{})
		s.held <- call
		<-call
	}
	return stream.SendMsg(in)
}

// dial connects to the forward on a host, for calls with a retry policy.
func (s *pods) dial(h *host) *grpc.ClientConn {
	s.t.Helper()
	conn, err := grpc.NewClient("passthrough:///"+podForward, grpc.WithTransportCredentials(insecure.NewCredentials()),
		grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) { return dialOn(h)(ctx, "tcp", address) }),
		grpc.WithDefaultServiceConfig(`{"methodConfig":[{"name":[{"service":"lab.Tallied"}],"retryPolicy":{
			"maxAttempts":5,"initialBackoff":"0.1s","maxBackoff":"1s","backoffMultiplier":2,"retryableStatusCodes":["UNAVAILABLE"]}}]}`))
	if err != nil {
		s.t.Fatal(err)
	}
	s.t.Cleanup(func() { _ = conn.Close() })
	return conn
}

// startCalls starts the manual's sidecar, and calls the StatefulSet's service through it with a retry
// policy. The returned function stops the calls and returns their number.
func (s *pods) startCalls() (end func() int) {
	s.t.Helper()
	caller := s.newPod("cart-7d4b9c-x2x9p", sidecarContainer(s.t))
	s.caller, caller.secret = caller, s.pods[0].exec("nominate --standing --label cart")
	s.move(caller)
	caller.launch()
	for end := time.Now().Add(clitest.Timeout); ; { // the probe itself waits
		out, err := caller.command("g2g", caller.spec.startupProbe...).CombinedOutput()
		if err == nil {
			break
		}
		if time.Now().After(end) {
			s.t.Fatalf("startup probe: %v: %s", err, out)
		}
	}
	if conn, err := dialOn(caller.host)(s.t.Context(), "tcp", podForward); err != nil {
		s.t.Errorf("the application would start before the forward listens: %v", err)
	} else {
		_ = conn.Close()
	}
	caller.awaitProbe("/readyz/backends", http.StatusOK)
	s.awaitSettled()
	s.pods[0].awaitPing(caller.name)
	conn := s.dial(caller.host)
	ctx, stop := context.WithCancel(context.Background())
	v := &callLoad{}
	var all sync.WaitGroup
	all.Go(func() {
		ticks := time.NewTicker(10 * time.Millisecond)
		defer ticks.Stop()
		for ctx.Err() == nil {
			v.call(conn)
			<-ticks.C
		}
	})
	return func() int {
		stop()
		all.Wait()
		v.all.Wait()
		caller.stop()
		s.caller = nil
		for i, err := range v.errs {
			if err != nil {
				s.t.Errorf("call %d: %v", i, err)
			}
		}
		return len(v.errs)
	}
}

// onHost runs do on a thread that is temporarily in the host's network namespace. Sockets that it creates stay in that namespace.
func onHost(h *host, do func() error) error {
	runtime.LockOSThread()
	home, err := os.Open("/proc/thread-self/ns/net")
	if err != nil {
		return err
	}
	defer home.Close()
	away, err := os.Open(h.at)
	if err != nil {
		return err
	}
	defer away.Close()
	if err := unix.Setns(int(away.Fd()), unix.CLONE_NEWNET); err != nil {
		return err
	}
	err = do()
	if restoreErr := unix.Setns(int(home.Fd()), unix.CLONE_NEWNET); restoreErr != nil {
		panic(restoreErr) // no other goroutine may run here
	}
	runtime.UnlockOSThread()
	return err
}

// dialOn returns a dial function whose connections start on the host.
func dialOn(h *host) func(ctx context.Context, network, address string) (net.Conn, error) {
	return func(ctx context.Context, network, address string) (conn net.Conn, err error) {
		err = onHost(h, func() error {
			conn, err = (&net.Dialer{}).DialContext(ctx, network, address)
			return err
		})
		return conn, err
	}
}

// listenOn opens a TCP listener on the host.
func listenOn(h *host, address string) (l net.Listener, err error) {
	err = onHost(h, func() error {
		l, err = net.Listen("tcp", address)
		return err
	})
	return l, err
}
