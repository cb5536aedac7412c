package e2e

import (
	"fmt"
	"io"
	"net"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// BenchmarkTunnelConnect compares new connections through a tunnel with those through ssh -L, one at a time and ten at
// once. Run it with -benchtime 1x, as root.
//
// Each connection echoes one byte and closes. The two take turns for 21 rounds of 300 connections, and the results are
// medians. The CPU time is that of both nodes, or of the SSH client and its server.
func BenchmarkTunnelConnect(b *testing.B) {
	const rounds, conns = 21, 300
	backend := listenLoopback(b)
	go echoConnections(backend)
	pairs := [2]*proxyPair{g2gPair(b, "tcp", backend.Addr().String()), sshPair(b, backend.Addr().String())}

	for _, callers := range []int{1, 10} {
		b.Run(fmt.Sprint("callers=", callers), func(b *testing.B) {
			var elapsed, cpu [2][]float64
			for round := range rounds {
				for _, i := range []int{round % 2, 1 - round%2} {
					began, before := time.Now(), pairs[i].cpu()
					echoOnNewConnections(b, pairs[i].address, callers, conns/callers)
					elapsed[i] = append(elapsed[i], time.Since(began).Seconds()*1e6/conns)
					cpu[i] = append(cpu[i], (pairs[i].cpu()-before).Seconds()*1e6/conns)
				}
			}
			for what, micros := range map[string][2][]float64{"time": elapsed, "CPU time": cpu} {
				ours, theirs := median(micros[0]), median(micros[1])
				b.Logf("%s per connection: g2g %.0f µs, SSH %.0f µs, ratio %.2f", what, ours, theirs, ours/theirs)
			}
		})
	}
}

// echoOnNewConnections runs several callers, which each open count connections one after another.
func echoOnNewConnections(b *testing.B, address string, callers, count int) {
	echo := func() error {
		conn, err := net.Dial("tcp", address)
		if err != nil {
			return err
		}
		defer conn.Close()
		data := []byte{1}
		if _, err := conn.Write(data); err != nil {
			return err
		}
		_, err = io.ReadFull(conn, data)
		return err
	}

	var all sync.WaitGroup
	for range callers {
		all.Go(func() {
			for range count {
				if err := echo(); err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	all.Wait()
}

// sshPair starts an SSH server, and a client that forwards a port through it to the backend.
func sshPair(b *testing.B, backend string) *proxyPair {
	testenv.NeedRoot(b, "run sshd")
	testenv.NeedPrograms(b, "ssh", "ssh-keygen", "sshd", "unshare", "pgrep", "bash")
	key := filepath.Join(b.TempDir(), "key")
	if out, err := exec.Command("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key).CombinedOutput(); err != nil {
		b.Fatalf("%v: %s", err, out)
	}
	listens := func(port string) *exec.Cmd { return exec.Command("bash", "-c", "exec 3<>/dev/tcp/127.0.0.1/"+port) }

	var server, client *exec.Cmd
	address := startServer(b, func(port string) *exec.Cmd {
		server = exec.Command("unshare", "--mount", "sh", "-ec", runSSHD, filepath.Dir(key), "127.0.0.1:"+port)
		return server
	}, listens)
	forward := startServer(b, func(port string) *exec.Cmd {
		client = exec.Command("ssh", append(sshOptions(key), "-N", "-L", "127.0.0.1:"+port+":"+backend, "ssh://"+address)...)
		return client
	}, listens)

	return &proxyPair{name: "SSH", address: forward, pids: append(processTree(server.Process.Pid), client.Process.Pid)}
}

// processTree returns a process and its descendants.
func processTree(pid int) []int {
	tree := []int{pid}
	children, _ := exec.Command("pgrep", "-P", strconv.Itoa(pid)).Output() // fails if there are none
	for child := range strings.FieldsSeq(string(children)) {
		id, _ := strconv.Atoi(child)
		tree = append(tree, processTree(id)...)
	}
	return tree
}
