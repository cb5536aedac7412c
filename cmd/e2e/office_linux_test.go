package e2e

import (
	"bytes"
	"crypto/rand"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// background runs a script on the host until the test ends. The script must end with exec.
func (h *host) background(script string) *os.Process {
	h.t.Helper()
	c := (&site{t: h.t, enter: h.enter()}).command("sh", "-ec", script)
	var log bytes.Buffer
	c.Stdout, c.Stderr = &log, &log
	c.WaitDelay = 1 // children may keep the output open
	if err := c.Start(); err != nil {
		h.t.Fatal(err)
	}
	h.t.Cleanup(func() {
		_ = c.Process.Kill()
		_ = c.Wait()
		if h.t.Failed() {
			h.t.Logf("%s:\n%s", script, &log)
		}
	})
	return c.Process
}

// runSSHD is a shell script for a new mount namespace. It runs sshd at the address $1, with the file $0/key as the key of
// both the host and the user.
const runSSHD = `mount -t tmpfs none /run; mkdir /run/sshd
	exec "$(command -v sshd)" -De -f /dev/null -h "$0/key" -o AuthorizedKeysFile="$0/key.pub" \
		-o ListenAddress="$1" -o StrictModes=no -o PidFile=none`

// sshOptions returns the options with which ssh logs in to the server of runSSHD.
func sshOptions(key string) []string {
	return []string{
		"-F", "/dev/null", "-i", key, "-o", "BatchMode=yes", "-o", "LogLevel=ERROR",
		"-o", "StrictHostKeyChecking=no", "-o", "UserKnownHostsFile=/dev/null",
	}
}

// startSSH runs sshd on port 22 of one of the host's addresses until the test ends. Once it listens, startSSH
// returns a shell command that logs in, without the destination.
func (h *host) startSSH(ip string) string {
	h.t.Helper()
	testenv.NeedPrograms(h.t, "ssh", "ssh-keygen", "sshd", "unshare")
	h.need("create a mount namespace", "unshare --mount mount -t tmpfs none /run")
	dir := h.t.TempDir()
	h.sh("cd " + dir + "; ssh-keygen -q -t ed25519 -N '' -f key")
	h.background(fmt.Sprintf("exec unshare --mount sh -ec '%s' %s %s", runSSHD, dir, ip))
	pollUntil(h.t, clitest.Timeout, func() error { return h.shell("ss -Htln sport 22 | grep -q .").Run() })
	return "ssh " + strings.Join(sshOptions(dir+"/key"), " ")
}

// TestSSHThroughAProxy reaches a member whose only way out is an HTTP proxy that allows port 443:
//
//	desk - tinyproxy - NAT - vm:443 - laptop
func TestSSHThroughAProxy(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	testenv.NeedPrograms(t, "tinyproxy", "rsync")
	l, dir := newLab(t, 2), t.TempDir()
	office := l.addNAT("192.168.1")
	inside := office.addHost()
	// The office's router forwards nothing from the LAN, and runs the proxy.
	office.sh(`nft add rule ip nat forward iifname lan0 drop
		nft insert rule ip nat input ct state established accept`)
	office.background(`cd ` + dir + `
		printf 'Listen 192.168.1.1\nPort 3128\nConnectPort 443\nBasicAuth alice s3cret\n' >tinyproxy.conf
		exec tinyproxy -d -c tinyproxy.conf`)
	ssh := inside.startSSH("127.0.0.1") + " -o 'ProxyCommand=g2g connect ssh %h'"

	vm, laptop, desk := l.hosts[0].site("vm"), l.hosts[1].site("laptop"), inside.site("desk")
	const https = ":443" // free, because the host is a new namespace
	vm.flags = []string{"--listen", https, "--register", https}
	vm.found()
	vm.start()
	laptop.env = append(laptop.env, "G2G_RELAY_OFFER=false", "G2G_DIR="+laptop.dir)
	startMembers(vm, laptop)
	join := func(password string) error {
		out, err := desk.command("g2g", "join", vm.run("nominate", "-q"), "--dir", desk.dir, "--name", "desk",
			"--outbound-proxy", "http://alice:"+password+"@192.168.1.1:3128").CombinedOutput()
		if err != nil {
			return fmt.Errorf("%w: %s", err, out)
		}
		return nil
	}
	// Once the proxy is up, a wrong password fails with a 40x status, which depends on the proxy's version. The error must not
	// contain the password.
	pollUntil(t, clitest.Timeout, func() error {
		if err := join("wr0ng"); !strings.Contains(fmt.Sprint(err), ":443: 40") || strings.Contains(err.Error(), "wr0ng") {
			return fmt.Errorf("a join with a wrong password: %w", err)
		}
		return nil
	})
	if err := join("s3cret"); err != nil {
		t.Fatal(err)
	}
	desk.start() // without --outbound-proxy, which the join has saved
	desk.run("route", "add", "ssh", "--protocol", "tcp", "--backend", "127.0.0.1:22", "--allow", "*")
	desk.awaitRelay(vm)

	// The laptop logs in to the desk, and copies a file to it.
	data := []byte(strings.Repeat(rand.Text(), 100_000))
	if err := os.WriteFile(filepath.Join(dir, "sent"), data, 0o600); err != nil {
		t.Fatal(err)
	}
	pollUntil(t, clitest.Timeout, func() error {
		if out, err := laptop.command("sh", "-c", ssh+" desk echo logged in").CombinedOutput(); err != nil || !bytes.Contains(out, []byte("logged in")) {
			return fmt.Errorf("ssh: %w: %s", err, out)
		}
		return nil
	})
	out, err := laptop.command("rsync", "-e", ssh, dir+"/sent", "desk:"+dir+"/received").CombinedOutput()
	if got, _ := os.ReadFile(filepath.Join(dir, "received")); err != nil || !bytes.Equal(got, data) {
		t.Errorf("rsync copied %d of %d bytes: %v: %s", len(got), len(data), err, out)
	}
	if log, _ := os.ReadFile(desk.log); bytes.Contains(log, []byte("s3cret")) {
		t.Error("the log contains the proxy's password")
	}
}
