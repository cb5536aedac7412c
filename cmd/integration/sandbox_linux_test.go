package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// unitMounts are mounts of a service with PrivateTmp, ProtectHome and BindPaths=/tmp/g2g-test-shared.
const unitMounts = `1 0 8:1 / / ro - ext4 /dev/sda1 rw
2 1 0:30 / /tmp rw - tmpfs tmpfs rw
3 2 0:30 /systemd-private-0f-g2g.service-Ab/tmp /tmp rw - tmpfs tmpfs rw
4 1 8:1 /var/tmp/systemd-private-0f-g2g.service-Cd/tmp /var/tmp rw - ext4 /dev/sda1 rw
5 1 0:25 /systemd/inaccessible/dir /home ro - tmpfs tmpfs rw
6 1 0:25 /systemd/inaccessible/dir /run/user ro - tmpfs tmpfs rw
7 3 0:30 /g2g-test-shared /tmp/g2g-test-shared rw - tmpfs tmpfs rw
`

// fakeMounts makes commands see the given mounts for a node in this process.
func fakeMounts(t *testing.T, mounts string) {
	t.Helper()
	original := api.ProcDir
	t.Cleanup(func() { api.ProcDir = original })
	api.ProcDir = t.TempDir()

	dir := filepath.Join(api.ProcDir, fmt.Sprint(os.Getpid()))
	if err := os.Mkdir(dir, 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(dir, "mountinfo"), []byte(mounts), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestCommandsNameTheSandboxThatHidesAPath(t *testing.T) {
	private := testenv.ShortTempDir(t)
	fakeMounts(t, unitMounts+"8 1 0:30 /systemd-private-0f-g2g.service-Ab/tmp "+private+" rw - tmpfs tmpfs rw\n")
	dir, _ := servedNetwork(t)
	tcp := []string{"--protocol", "tcp", "--allow", "*"}

	// None of these sockets exists, which is how a hidden one appears to the node.
	for socket, want := range map[string]string{
		"/tmp/g2g-test-none/s":      "PrivateTmp in the node's systemd unit hides /tmp from it",
		"/var/tmp/g2g-test-none/s":  "PrivateTmp in the node's systemd unit hides /var/tmp from it",
		"/home/g2g-test-none/s":     "ProtectHome in the node's systemd unit hides /home from it",
		"/run/user/g2g-test-none/s": "ProtectHome in the node's systemd unit hides /run/user from it",
		"/tmp/g2g-test-shared/s":    "start the backend or correct its address",
		"/tmp-g2g-test-none/s":      "start the backend or correct its address",
	} {
		added := runAt(t, dir, cli.ExitDone, append([]string{"route", "add", "db", "--replace", "--backend", "unix:" + socket}, tcp...)...)
		clitest.WantContains(t, added.err, want)

		why := runAt(t, dir, cli.ExitUnhealthy, "why", "--service", "db")
		clitest.WantContains(t, why.err, want)
		if strings.Contains(want, "hides") && strings.Contains(why.err, "is down") {
			t.Errorf("%s: g2g why calls a hidden backend down: %s", socket, why.err)
		}
	}

	runAt(t, dir, cli.ExitDone, append([]string{"route", "add", "db", "--replace", "--backend", "unix:/var/tmp/g2g-test-none/s"}, tcp...)...)
	added := runAt(t, dir, cli.ExitDone, append([]string{"forward", "add", "web", "--listen", "unix:" + private + "/s"}, tcp...)...)
	const hiddenForward = "other programs cannot see the socket of the forward for web: PrivateTmp"
	clitest.WantContains(t, added.err, hiddenForward)
	wantFailure(t, runAt(t, dir, cli.ExitUnhealthy, "why", "--service", "web"), hiddenForward)

	program := filepath.Join(private, "handler")
	if err := os.WriteFile(program, []byte("#!/bin/sh\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	runAt(t, dir, cli.ExitDone, "handler", "add", "dead", "--", program)

	wantFailure(t, runAt(t, dir, cli.ExitUnhealthy, "doctor"),
		"hides /var/tmp", hiddenForward, "the node cannot run the handler for dead events: PrivateTmp")
}
