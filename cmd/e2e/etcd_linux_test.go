package e2e

import (
	"bytes"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// etcdctl returns a client of the etcd at an address.
func etcdctl(address string, args ...string) *exec.Cmd {
	flags := []string{"--endpoints", address, "--dial-timeout", "60s", "--command-timeout", "60s"}
	c := exec.Command("etcdctl", append(flags, args...)...)
	c.Env = append(os.Environ(), "ETCDCTL_API=3")
	return c
}

// startEtcd runs an empty etcd with one member until the test ends, and returns its address.
func startEtcd(t *testing.T) string {
	t.Helper()
	testenv.NeedPrograms(t, "etcd", "etcdctl")
	return startServer(t, func(port string) *exec.Cmd {
		url := "http://127.0.0.1:" + port
		return exec.Command("etcd", "--data-dir", t.TempDir(), "--listen-client-urls", url, "--advertise-client-urls", url,
			"--listen-peer-urls", "http://127.0.0.1:0", "--unsafe-no-fsync", "--bcrypt-cost", "4")
	}, func(port string) *exec.Cmd {
		return etcdctl("127.0.0.1:"+port, "--dial-timeout", "1s", "--command-timeout", "1s", "endpoint", "health")
	})
}

// etcdctl needs one route and one forward for all of etcd's services, and two installations on one host never mix.
func TestEtcd(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	prodBackend, stagingBackend := startEtcd(t), startEtcd(t)
	far, near := pair(t)
	prod, staging := waysTo(far, near, "etcd-prod", prodBackend), waysTo(far, near, "etcd-staging", stagingBackend)
	value := strings.Repeat("0123456789", 100_000)
	for i := range 5 {
		put := etcdctl(prod["call"], "put", fmt.Sprint("large/", i))
		put.Stdin = strings.NewReader(value)
		outputOf(t, put)
	}
	for way, address := range prod {
		t.Run(way, func(t *testing.T) {
			checkEtcdWatch(t, address, "watched/"+way)
			checkEtcdSnapshot(t, address)
			if got := outputOf(t, etcdctl(address, "lock", "mutex", "echo", "held")); got != "held\n" {
				t.Errorf("lock printed %q, want the output of its command", got)
			}
			got := outputOf(t, etcdctl(address, "get", "--prefix", "large/", "--print-value-only"))
			if want := strings.Repeat(value+"\n", 5); got != want {
				t.Errorf("the range differs from what was stored: got %d bytes, want %d", len(got), len(want))
			}
		})
	}
	t.Run("installations", func(t *testing.T) {
		checkEtcdsNeverMix(t, map[string]map[string]string{"prod": prod, "staging": staging})
	})
	t.Run("authentication", func(t *testing.T) { checkEtcdAuthentication(t, prod) })
}

// checkEtcdWatch checks that a watch reports a past change, and then a new one.
func checkEtcdWatch(t *testing.T, address, key string) {
	outputOf(t, etcdctl(address, "put", key, "past"))
	watch := startConsole(t, etcdctl(address, "watch", key, "--rev", "1"))
	expect := func(value string) {
		for _, want := range []string{"PUT", key, value} {
			if got := watch.line(); got != want {
				t.Fatalf("watch printed %q, want %q", got, want)
			}
		}
	}
	expect("past")
	outputOf(t, etcdctl(address, "put", key, "new"))
	expect("new")
}

// checkEtcdSnapshot saves a snapshot, and verifies the hash that etcd appends to it.
func checkEtcdSnapshot(t *testing.T, address string) {
	file := filepath.Join(t.TempDir(), "snapshot.db")
	outputOf(t, etcdctl(address, "snapshot", "save", file))
	data, err := os.ReadFile(file)
	if err != nil || len(data) < 5_000_000 {
		t.Fatalf("the snapshot has %d bytes (%v), want at least 5 MB", len(data), err)
	}
	end := len(data) - sha256.Size
	if sum := sha256.Sum256(data[:end]); !bytes.Equal(sum[:], data[end:]) {
		t.Error("the snapshot does not match its hash")
	}
}

// checkEtcdsNeverMix writes to each installation in every way, and checks that every way reads exactly those keys.
func checkEtcdsNeverMix(t *testing.T, installations map[string]map[string]string) {
	for name, ways := range installations {
		for way, address := range ways {
			outputOf(t, etcdctl(address, "put", "owner/"+name+"/"+way, name))
		}
	}
	for name, ways := range installations {
		want := strings.Repeat(name+"\n", len(ways))
		for way, address := range ways {
			for range 3 {
				if got := outputOf(t, etcdctl(address, "get", "--prefix", "owner/", "--print-value-only")); got != want {
					t.Errorf("%s, %s: read %q, want %q", name, way, got, want)
				}
			}
		}
	}
}

// checkEtcdAuthentication turns authentication on, and checks that only the right password gets data.
func checkEtcdAuthentication(t *testing.T, ways map[string]string) {
	for _, command := range []string{"put secret value", "user add root:password", "user grant-role root root", "auth enable"} {
		outputOf(t, etcdctl(ways["call"], strings.Fields(command)...))
	}
	for way, address := range ways {
		if got := outputOf(t, etcdctl(address, "--user", "root:password", "get", "secret")); got != "secret\nvalue\n" {
			t.Errorf("%s: read %q with the password, want the key and its value", way, got)
		}
		for command, want := range map[string]string{
			"get secret":                   "user name is empty",
			"--user root:wrong get secret": "authentication failed",
		} {
			out, err := etcdctl(address, strings.Fields(command)...).CombinedOutput()
			if err == nil || !strings.Contains(string(out), want) {
				t.Errorf("%s: %s printed %q (%v), want the error %q", way, command, out, err, want)
			}
		}
	}
}
