package e2e

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/bench"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/doctor"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/health"
)

// A diagnosisCase causes a failure in a node and states what every output must then report.
type diagnosisCase struct {
	kind   health.Kind // empty if nothing is wrong with the node
	top    string      // text on the dashboard
	ready  bool
	doctor int                      // exit status
	setup  func(t *testing.T) *site // returns the node to examine
}

// diagnosisCases maps the name of each failure to its case. A case lists the finding, the dashboard's text, the readiness, the
// exit status of doctor, and the setup.
var diagnosisCases = map[string]diagnosisCase{
	"healthy": {"", "2 peers alive", true, cli.ExitDone, func(t *testing.T) *site { return monitoredNetwork(t, 3)[0] }},
	"dead peer": {"", "n2 silent", true, cli.ExitDone, func(t *testing.T) *site {
		nodes := monitoredNetwork(t, 3)
		nodes[2].kill()
		return nodes[0]
	}},
	"stalled": {health.Stalled, "ERROR  this node is stalled", false, cli.ExitUnhealthy, func(t *testing.T) *site {
		s := newSite(t, "app")
		s.env = []string{"G2G_SIGNATURE_SOURCE=application"}
		s.found()
		s.start(monitorFlag)
		file := filepath.Join(t.TempDir(), "signature.json")
		if err := os.WriteFile(file, []byte(`{"mean": [1], "histogram": [1], "count": 1}`), 0o600); err != nil {
			t.Fatal(err)
		}
		s.run("signature", "publish", file)
		return s
	}},
	"unreachable": {health.Unreachable, "ERROR  peers cannot connect", false, cli.ExitUnhealthy, func(t *testing.T) *site {
		nodes := monitoredNetwork(t, 2)
		nodes[1].stop()
		nodes[1].env = append(nodes[1].env, "G2G_RELAY_USE=none")
		nodes[1].start(monitorFlag, "--advertise", nodes[0].ready["register"]) // not its gossip port
		return nodes[1]
	}},
	"partitioned": {health.Partitioned, "2 of 3 silent", true, cli.ExitUnhealthy, func(t *testing.T) *site {
		nodes := monitoredNetwork(t, 4)
		nodes[2].kill()
		nodes[3].kill()
		return nodes[0]
	}},
	"partitioned after a restart": {health.Partitioned, "ERROR  the network may be partitioned", true, cli.ExitUnhealthy, func(t *testing.T) *site {
		nodes := monitoredNetwork(t, 5)
		for _, s := range nodes[2:] {
			s.kill()
		}
		await(t, nodes[:2], "dead==3")
		for _, s := range nodes[:2] {
			s.stop()
		}
		for _, s := range nodes[:2] {
			s.start(monitorFlag)
		}
		await(t, nodes[:2], "alive==1")
		// Of the three killed nodes, one is forgotten, which leaves two of three peers missing.
		nodes[0].run("forget", nodes[4].name)
		out, err := nodes[1].command("g2g", "query", "--dir", nodes[1].dir).CombinedOutput()
		if err == nil || !strings.Contains(string(out), "2 of 4 matching members answered") {
			t.Errorf("query: got %v, want a failure that counts the two missing members:\n%s", err, out)
		}
		return nodes[1]
	}},
	"slow disk": {health.DiskSlow, "WARNING  the disk is slow", true, cli.ExitDone, func(t *testing.T) *site {
		testenv.NeedRoot(t, "trace a process")
		testenv.NeedPrograms(t, "strace")
		s := monitoredNetwork(t, 1)[0]
		strace := exec.Command("strace", "-f", "-qq", "-o", os.DevNull, "-e", "trace=fsync,fdatasync",
			"-e", "inject=fsync,fdatasync:delay_enter=3s", "-p", fmt.Sprint(s.process.Process.Pid))
		bench.KillWithParent(strace)
		if err := strace.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _, _ = strace.Process.Kill(), strace.Wait() })
		pollDiagnosis(t, func() error {
			_ = s.command("g2g", "nominate", "--dir", s.dir).Run() // causes a write, and may time out
			if len(s.snapshot().Self.Status.Findings) == 0 {
				return fmt.Errorf("no write was delayed")
			}
			return nil
		})
		return s
	}},
	"backend": {health.Backend, "pkg.Down: backend unhealthy on this node", true, cli.ExitUnhealthy, func(t *testing.T) *site {
		s := monitoredNetwork(t, 1)[0]
		s.run("route", "add", "pkg.Down", "--allow", "*", "--backend", "127.0.0.1:9")
		return s
	}},
	"expiring": {health.Expiring, "WARNING  this node needs a newer standing token", true, cli.ExitDone, func(t *testing.T) *site {
		founder, pod := monitoredNetwork(t, 1)[0], newSite(t, "pod")
		pod.start(monitorFlag, "--name", pod.name, "--join", founder.run("nominate", "-q", "--standing", "--ttl", "1m"))
		return pod
	}},
}

const monitorFlag = "--monitor=127.0.0.1:0"

// monitoredNetwork starts a network whose nodes have monitoring ports.
func monitoredNetwork(t *testing.T, size int) []*site {
	t.Helper()
	nodes := make([]*site, size)
	for i := range nodes {
		nodes[i] = newSite(t, fmt.Sprintf("n%d", i))
		if i == 0 {
			nodes[i].found()
		} else {
			nodes[i].join(nodes[0])
		}
		nodes[i].start(monitorFlag)
	}
	await(t, nodes, fmt.Sprintf("alive==%d", size-1))
	return nodes
}

// For each failure, doctor, status, top, readiness and the metrics report the same finding and no
// other. The liveness check passes, because a restart fixes none of them.
func TestOutputsAgreeOnDiagnosis(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	var all sync.WaitGroup // the cases mostly wait, so they share one of the test's parallel slots
	for name, c := range diagnosisCases {
		all.Go(func() {
			t.Run(name, func(t *testing.T) {
				s := c.setup(t)
				pollDiagnosis(t, func() error { return c.check(s) })
			})
		})
	}
	all.Wait()
}

// pollDiagnosis calls check once a second until it returns nil. After three minutes, it fails the test with the last error.
func pollDiagnosis(t *testing.T, check func() error) {
	t.Helper()
	deadline := time.Now().Add(3 * time.Minute)
	for tick := time.Tick(time.Second); ; <-tick {
		err := check()
		if err == nil {
			return
		}
		if time.Now().After(deadline) {
			t.Fatal(err)
		}
	}
}

var (
	activeFinding  = regexp.MustCompile(`(?m)^g2g_finding\{kind="(\w+)".*\} 1$`)
	monitorAddress = regexp.MustCompile(`(?s).*health checks are served[^\n]*address=(\S+)`)
)

// check returns an error for the first output that differs from the expected one.
func (c diagnosisCase) check(s *site) error {
	var want, inMetrics, inStatus, inDoctor []health.Kind
	if c.kind != "" {
		want = []health.Kind{c.kind}
	}
	_, metrics := s.get("/metrics")
	for _, match := range activeFinding.FindAllStringSubmatch(metrics, -1) {
		inMetrics = append(inMetrics, health.Kind(match[1]))
	}
	if !slices.Equal(inMetrics, want) || strings.Contains(metrics, "\ng2g_ready 1\n") != c.ready {
		return fmt.Errorf("metrics report %v, want %v and ready = %t", inMetrics, want, c.ready)
	}
	if c.kind == health.Expiring && strings.Count(metrics, "_expiry_timestamp_seconds gauge") != 3 {
		return fmt.Errorf("an expiry gauge is missing:\n%s", metrics)
	}
	if code, body := s.get("/readyz"); (code == http.StatusOK) != c.ready {
		return fmt.Errorf("/readyz returns %d %s", code, body)
	}
	if code, body := s.get("/healthz"); code != http.StatusOK {
		return fmt.Errorf("/healthz returns %d %s", code, body)
	}

	var status api.StatusView
	out, _ := s.try("status", "-o", "json")
	err := json.Unmarshal(out, &status)
	for _, f := range status.Findings {
		inStatus = append(inStatus, f.Kind)
	}
	if err != nil || !slices.Equal(inStatus, want) || status.Ready != c.ready || int(status.PID) != s.process.Process.Pid {
		return fmt.Errorf("status prints %s", out)
	}

	var findings []doctor.Finding
	out, code := s.try("doctor", "-o", "json")
	err = json.Unmarshal(out, &findings)
	for _, f := range findings {
		if f.Kind != "" {
			inDoctor = append(inDoctor, f.Kind)
		}
	}
	if err != nil || !slices.Equal(inDoctor, want) || code != c.doctor {
		return fmt.Errorf("doctor exits with status %d: %s", code, out)
	}

	out, _ = s.try("top", "--once")
	// The dashboard may show an error or a warning only if the expected text is one.
	banner := regexp.MustCompile(`\b(ERROR|WARNING)\b`)
	if !strings.Contains(string(out), c.top) || banner.Match(out) != banner.MatchString(c.top) {
		return fmt.Errorf("top does not show %q:\n%s", c.top, out)
	}
	for condition, met := range map[string]bool{"ready": c.ready, "healthy": c.kind == ""} {
		if _, code := s.try("wait", "--for", condition, "--timeout", "1s"); (code == cli.ExitDone) != met {
			return fmt.Errorf("wait --for %s exits with status %d", condition, code)
		}
	}
	return nil
}

// try runs a command that may fail, and returns its output and exit status.
func (s *site) try(command string, args ...string) (out []byte, code int) {
	c := s.command("g2g", append([]string{command, "--dir", s.dir}, args...)...)
	out, _ = c.Output()
	return out, c.ProcessState.ExitCode()
}

// get requests a path from the node's monitoring port. The code is 0 if the request fails.
func (s *site) get(path string) (code int, body string) {
	log, _ := os.ReadFile(s.log)
	match := monitorAddress.FindSubmatch(log)
	if match == nil {
		return 0, "the log names no monitoring port"
	}
	client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	resp, err := client.Get("http://" + string(match[1]) + path)
	if err != nil {
		return 0, err.Error()
	}
	defer resp.Body.Close()
	text, _ := io.ReadAll(resp.Body)
	return resp.StatusCode, string(text)
}
