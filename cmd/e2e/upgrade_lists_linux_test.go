package e2e

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/types/known/wrapperspb"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
)

// Rules without an allow list stop an upgrade, which names the commands that repair them. A node that starts with the new
// binary anyway, as after a reboot, keeps serving its other rules. The upgrade step of .ci/run sets BASELINE_BINARY.
func TestUpgradeStopsAtRulesWithoutLists(t *testing.T) {
	baseline := os.Getenv("BASELINE_BINARY")
	if baseline == "" {
		t.Skip("BASELINE_BINARY is not set")
	}

	for name, reboots := range map[string]bool{"in place": false, "with a reboot": true} {
		t.Run(name, func(t *testing.T) {
			parallel(t)
			n := &upgradeNetwork{t: t, baseline: baseline, sites: map[string]*site{}}
			laptop, server := newSite(t, "laptop"), n.newSite("server")
			server.env = append(server.env, "G2G_MONITOR_LISTEN=127.0.0.1:0")
			network(t, []*site{laptop, server})
			laptop.run("roles", "set", "laptop", "app")

			server.run("route", "add", "a.Calls", "--backend", serveGRPC(t, grpc.NewServer(grpc.UnknownServiceHandler(echoOnce))))
			server.run("forward", "add", "a.Other?zone=eu", "--listen", "127.0.0.1:0")
			server.run("handler", "add", "broadcast:deploy", "--", "true")
			server.run("handler", "add", "dead", "broadcast:deploy", "--", "true")
			server.run("handler", "add", "left", "--", "true") // needs no list
			const unlisted = 4
			server.addTCPRoute("ssh", serveTCPEcho(t), laptop)
			ssh, calls := laptop.addForward("ssh", "--protocol", "tcp"), dialGRPC(t, laptop.addForward("a.Calls"))
			call := func() error {
				return calls.Invoke(t.Context(), "/a.Calls/Echo", wrapperspb.String("a"), new(wrapperspb.StringValue))
			}
			session := n.openSession(ssh)

			server.replaceBinary("")
			_, checkSays, checkStatus := server.tryLine("config check")
			_, restartSays, restartStatus := server.tryRestart()
			commands := repairCommands(checkSays)
			bothFail := checkStatus == cli.ExitFailed && restartStatus == cli.ExitFailed
			if !bothFail || len(commands) != unlisted || !strings.Contains(restartSays, commands[unlisted-1]) {
				t.Fatalf("config check: status %d: %s\nrestart: status %d: %s\nwant both to fail with %d commands",
					checkStatus, checkSays, restartStatus, restartSays, unlisted)
			}
			pollUntil(t, clitest.Timeout, call) // the old release still serves the route

			if reboots {
				session = rebootWithoutLists(n, server, ssh, unlisted)
				if err := call(); err == nil {
					t.Error("a route without a list served a call")
				}
			}

			for _, command := range commands {
				if out, err := server.command("sh", "-c", strings.Replace(command, "role:ROLE", "role:app", 1)).CombinedOutput(); err != nil {
					t.Fatalf("%s: %v: %s", command, err, out)
				}
			}
			server.run("config", "check")
			server.restart()
			await(t, []*site{server}, "healthy")
			pollUntil(t, clitest.Timeout, call)
			if err := echoRandom(session, 1); err != nil {
				t.Errorf("the session did not survive: %v", err)
			}
		})
	}
}

// repairCommands returns the commands that a message suggests for rules without a list.
func repairCommands(message string) (commands []string) {
	for _, m := range regexp.MustCompile(`run (g2g \w+ allow .*?), with`).FindAllStringSubmatch(message, -1) {
		commands = append(commands, m[1])
	}
	return commands
}

// rebootWithoutLists kills and starts a node with the given number of rules that lack a list, and checks that it reports
// them. It returns a new session through the forward at address.
func rebootWithoutLists(n *upgradeNetwork, s *site, address string, unlisted int) net.Conn {
	s.kill()
	if err := os.Truncate(s.log, 0); err != nil { // get reads the monitoring port from it
		n.t.Fatal(err)
	}
	s.start()
	session := n.openSession(address)

	if out, _, status := s.tryLine("doctor -o jsonl"); status != cli.ExitUnhealthy || strings.Count(out, `"no_allow_list"`) != unlisted {
		n.t.Errorf("doctor: got status %d and %s, want %d problems with lists", status, out, unlisted)
	}
	pollUntil(n.t, clitest.Timeout, func() error {
		if code, body := s.get("/readyz"); code != http.StatusServiceUnavailable || !strings.Contains(body, "no allow list") {
			return fmt.Errorf("/readyz: got %d %s, want a failure that names the lists", code, body)
		}
		return nil
	})
	return session
}
