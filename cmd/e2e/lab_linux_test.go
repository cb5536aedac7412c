package e2e

import (
	"fmt"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A lab is a set of simulated hosts behind one router. Each is a network namespace, held open by a process that ends with the
// test, even if the test crashes. Nothing outside the namespaces is changed.
//
// Host i has the address 10.77.i.2/24, and the router has 10.77.i.1 on the link to it.
type lab struct {
	t      testing.TB
	router *host
	hosts  []*host
	public bool // add takes addresses from 198.51.100.0/24, which nodes treat as public
}

// A host is one namespace.
type host struct {
	t  testing.TB
	ip string
	at string // the file that names the namespace
	id int    // of the process that holds it
}

// newLab makes the router and n hosts.
func newLab(t testing.TB, n int) *lab {
	t.Helper()
	testenv.NeedRoot(t, "create network namespaces")
	testenv.NeedPrograms(t, "cat", "ip", "nft", "nsenter", "sh")
	l := &lab{t: t, router: newHost(t)}
	l.router.need("create veth devices", "ip link add probe0 type veth peer name probe1; ip link delete probe0")
	l.router.need("route and filter packets", `
		echo 1 >/proc/sys/net/ipv4/ip_forward
		for all in all default; do echo 0 >/proc/sys/net/ipv4/conf/$all/rp_filter; done
		nft -f - <<-END
			table inet lab {
				set cut { type ipv4_addr; }
				set far { type ipv4_addr; flags interval; }
				chain forward {
					type filter hook forward priority 0;
					ip daddr @far drop
					ip saddr @cut ip daddr != @cut drop
					ip saddr != @cut ip daddr @cut drop
				}
			}
		END`)
	for range n {
		l.add()
	}
	return l
}

// add links one more host to the router.
func (l *lab) add() *host {
	l.t.Helper()
	h := newHost(l.t)
	i := len(l.hosts) + 1
	h.ip = fmt.Sprintf("10.77.%d.2", i)
	gateway, bits := fmt.Sprintf("10.77.%d.1", i), 24
	if l.public {
		h.ip, gateway, bits = fmt.Sprint("198.51.100.", 4*i+2), fmt.Sprint("198.51.100.", 4*i+1), 30
	}
	l.router.sh(fmt.Sprintf(`
		ip link add v%[1]d type veth peer name wan0 netns %[2]d
		ip addr add %[3]s/%[4]d dev v%[1]d
		ip link set v%[1]d up`, i, h.id, gateway, bits))
	h.sh(fmt.Sprintf(`
		ip addr add %s/%d dev wan0
		ip link set wan0 up
		ip route add default via %s`, h.ip, bits, gateway))
	l.hosts = append(l.hosts, h)
	return h
}

// cut partitions the given hosts from all others. Packets are dropped in both directions.
func (l *lab) cut(hosts ...*host) {
	l.t.Helper()
	var ips []string
	for _, h := range hosts {
		ips = append(ips, h.ip)
	}
	l.router.sh("nft add element inet lab cut { " + strings.Join(ips, ", ") + " }")
}

// heal ends the partition that cut has made.
func (l *lab) heal() {
	l.t.Helper()
	l.router.sh("nft flush set inet lab cut")
}

// blackhole makes the router drop all packets to a prefix.
func (l *lab) blackhole(prefix string) {
	l.t.Helper()
	l.router.sh("nft add element inet lab far { " + prefix + " }")
}

// newHost creates a network namespace with only a loopback interface, which lasts until the test ends.
func newHost(t testing.TB) *host {
	t.Helper()
	holder := exec.Command("cat") // ends when its input does, which is at the latest when this process does
	holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET, Pdeathsig: syscall.SIGKILL}
	in, err := holder.StdinPipe()
	if err == nil {
		err = holder.Start()
	}
	if err != nil {
		testenv.Missing(t, "cannot create a network namespace: %v", err)
	}
	t.Cleanup(func() {
		_ = in.Close()
		_ = holder.Wait() // the exit status does not matter
	})
	h := &host{t: t, id: holder.Process.Pid, at: fmt.Sprintf("/proc/%d/ns/net", holder.Process.Pid)}
	h.need("configure a network namespace", "ip link set lo up")
	return h
}

// enter returns the command prefix that runs a program on the host.
func (h *host) enter() []string { return []string{"nsenter", "--net=" + h.at, "--"} }

// sh runs a script on the host, and fails the test if the script fails.
func (h *host) sh(script string) {
	h.t.Helper()
	if out, err := h.shell(script).CombinedOutput(); err != nil {
		h.t.Fatalf("%s: %v: %s", script, err, out)
	}
}

// need is like sh, for a script that depends on a privilege or a kernel feature. If the script
// fails, the prerequisite counts as missing.
func (h *host) need(purpose, script string) {
	h.t.Helper()
	if out, err := h.shell(script).CombinedOutput(); err != nil {
		testenv.Missing(h.t, "cannot %s: %v: %s", purpose, err, out)
	}
}

// shell returns a command that runs a script on the host.
func (h *host) shell(script string) *exec.Cmd {
	words := append(h.enter(), "sh", "-ec", script)
	return exec.Command(words[0], words[1:]...)
}

// site returns a node on the host that uses the default ports and addresses.
func (h *host) site(name string) *site {
	h.t.Helper()
	s := newSite(h.t, name)
	s.enter, s.flags = h.enter(), nil
	s.env = []string{
		"HTTPS_PROXY=" + unreachableProxy, "https_proxy=" + unreachableProxy, "HTTP_PROXY=" + unreachableProxy,
		"ALL_PROXY=" + unreachableProxy, "NO_PROXY=", "no_proxy=",
	}
	return s
}

// unreachableProxy is the proxy that the environment of a lab's nodes names. Members must not use it.
const unreachableProxy = "http://10.77.255.1:3128"

// sites returns one node for each host.
func (l *lab) sites() (sites []*site) {
	l.t.Helper()
	for i, h := range l.hosts {
		sites = append(sites, h.site(fmt.Sprint("n", i)))
	}
	return sites
}
