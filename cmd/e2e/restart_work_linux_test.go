package e2e

import (
	"bytes"
	"compress/gzip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A node restarts during each kind of work that it can have in progress. The work completes or continues, or else the restart
// counts it as cut and its caller gets a true error. Meanwhile, new work succeeds, and peers notice nothing.
func TestRestartFinishesOrCountsAllWork(t *testing.T) {
	seed := uint64(envInt(t, "RESTART_SEED", 1)) //nolint:gosec // any value will do
	random := rand.New(rand.NewPCG(seed, 0))
	r := startWorkRig(t)

	r.playScene(random, "everything ends in time", 1, 0)
	r.playScene(random, "everything outlasts the wait", 1, 1)
	for i := range testenv.ByTier(1, 1, 30) {
		r.playScene(random, fmt.Sprintf("mixed scene %d of seed %d", i, seed), 0.6, 0.5)
	}

	for _, peer := range []*site{r.founder, r.near} {
		if gone := append(peer.events("dead"), peer.events("left")...); len(gone) > 0 {
			t.Errorf("%s: got the events %+v, want no member dead or left", peer.name, gone)
		}
	}
}

// A work is in progress on the restarting node until it is released.
type work struct {
	kind    string
	release func()

	// outcome waits for the end of released work, and checks what its caller has seen. It returns how many parts were cut.
	outcome func() (cut int)
	kept    int // connections that the restart must keep
}

// A workRig is a network whose node far restarts.
type workRig struct {
	*restartPair
	founder *site
	marks   string // the directory of the handlers' journals and gates
	monitor string
	scene   int
	samples int // that far must have

	calls     map[string]func() error
	callBegan chan chan struct{} // a backend waits until the channel that it sends is closed
}

// workHandler runs until the file JOURNAL.gate exists, and records how it ends in JOURNAL.
const workHandler = `journal=$0/$G2G_EVENT$G2G_EVENT_NAME
trap 'echo cut >>$journal; exit 1' TERM
echo began >>$journal
until [ -e $journal.gate ]; do sleep 0.05; done
echo done >>$journal`

// The samples exceed what the buffers of an export hold.
const (
	workSamples   = 20_000
	workDimension = 32
)

func startWorkRig(t *testing.T) *workRig {
	p, founder := startRestartPair(t)
	r := &workRig{restartPair: p, founder: founder, marks: t.TempDir(), samples: workSamples, callBegan: make(chan chan struct{})}
	r.calls = p.addLongCalls(func() {
		release := make(chan struct{})
		r.callBegan <- release
		<-release
	})

	entry := func(events ...string) string {
		return fmt.Sprintf("[[on]]\nevent = ['%s']\nallow = ['*']\ntimeout = '5m'\nrun = ['/bin/sh', '-c', '''%s''', '%s']\n",
			strings.Join(events, "', '"), workHandler, r.marks)
	}
	p.far.configure(entry("broadcast:running", "broadcast:queued") + entry("tags") + entry("nominated") + entry("query:inbound"))
	p.near.configure(entry("query:outbound"))
	p.near.run("reload")

	p.far.run("config", "set", "data.rate", "0")
	p.far.run("config", "set", "monitor.listen", "127.0.0.1:0")
	p.far.restart()
	log, _ := os.ReadFile(p.far.log)
	r.monitor = string(monitorAddress.FindSubmatch(log)[1])

	load := r.startCommand(p.far, "data", "load", "-")
	fmt.Fprint(load.in, randomRows(0, workSamples))
	_ = load.in.Close()
	load.finish("no failure")
	return r
}

// randomRows returns samples as CSV, which depend on the seed.
func randomRows(seed, count int) string {
	random := rand.New(rand.NewPCG(uint64(seed), 1)) //nolint:gosec // not negative
	var rows strings.Builder
	for range count {
		for range workDimension - 1 {
			fmt.Fprint(&rows, random.IntN(1<<20), ",")
		}
		fmt.Fprintln(&rows, 0)
	}
	return rows.String()
}

// playScene restarts the node during a share of the kinds of work, of which a share outlasts stop.timeout.
func (r *workRig) playScene(random *rand.Rand, name string, present, outlasting float64) {
	r.scene++
	timeout := "1s"
	if outlasting == 0 {
		timeout = "1m"
	}
	r.far.run("config", "set", "stop.timeout", timeout)

	var all, short []work
	for _, begin := range r.kindsOfWork() {
		if random.Float64() >= present {
			continue
		}
		w := begin()
		w.release = sync.OnceFunc(w.release)
		all = append(all, w)
		if random.Float64() >= outlasting {
			short = append(short, w)
		}
	}

	stopNewWork := r.keepStartingWork(name)
	result, messages := r.restartWhileReleasing(random, short)
	stopNewWork()

	var want restartResult
	var cutKinds []string
	for _, w := range all {
		w.release()
	}
	for _, w := range all {
		cut := w.outcome()
		if cut > 0 {
			cutKinds = append(cutKinds, w.kind)
		}
		want.Cut += cut
		want.Kept += w.kept
	}

	r.t.Logf("%s: of %d kinds of work, the restart has cut %q", name, len(all), cutKinds)
	if result.Cut != want.Cut || result.Kept+result.Paused != want.Kept {
		r.t.Errorf("%s: got %+v and %q, want %d kept and %d cut", name, result, messages, want.Kept, want.Cut)
	}
	if outlasting == 0 && want.Cut > 0 {
		r.t.Errorf("%s: got %q cut, want the restart to wait for all", name, cutKinds)
	}
}

// restartWhileReleasing restarts the node, and releases the work in a random order once the restart waits.
func (r *workRig) restartWhileReleasing(random *rand.Rand, short []work) (result restartResult, messages string) {
	restarts := func() int {
		log, _ := os.ReadFile(r.far.log)
		return bytes.Count(log, []byte("msg=restarting"))
	}
	before := restarts()
	var restart sync.WaitGroup
	restart.Go(func() { result, messages = r.far.restart() })
	pollUntil(r.t, clitest.Timeout, func() error { return unless(restarts() > before, "the restart has not begun") })

	for _, i := range random.Perm(len(short)) {
		cli.Pause(r.t.Context(), time.Duration(random.Int64N(int64(400*time.Millisecond))))
		short[i].release()
	}
	restart.Wait()
	return result, messages
}

func unless(holds bool, format string, args ...any) error {
	if holds {
		return nil
	}
	return fmt.Errorf(format, args...)
}

// keepStartingWork probes the node, and sends it commands and queries, until stop is called. None of them may fail.
func (r *workRig) keepStartingWork(scene string) (stop func()) {
	run := func(s *site, args ...string) func() error {
		return func() error {
			out, err := s.command("g2g", append(args, "--dir", s.dir)...).CombinedOutput()
			return unless(err == nil, "%v: %s", err, out)
		}
	}
	probe := func() error {
		client := http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
		response, err := client.Get("http://" + r.monitor + "/readyz")
		if err != nil {
			return err
		}
		defer response.Body.Close()
		body, _ := io.ReadAll(response.Body)
		return unless(response.StatusCode == http.StatusOK, "%s: %s", response.Status, body)
	}

	ctx, cancel := context.WithCancel(r.t.Context())
	var loops sync.WaitGroup
	for name, try := range map[string]func() error{
		"a probe": probe, "a command": run(r.far, "tags", "set", "probed=yes"), "a query": run(r.near, "query", "--timeout", "30s"),
	} {
		loops.Go(func() {
			for ctx.Err() == nil {
				if err := try(); err != nil {
					r.t.Errorf("%s: %s during the restart: %v", scene, name, err)
				}
				cli.Pause(ctx, 50*time.Millisecond)
			}
		})
	}
	return func() {
		cancel()
		loops.Wait()
	}
}

// kindsOfWork returns a function for each kind, which returns once the work is in progress.
func (r *workRig) kindsOfWork() []func() work {
	call := func(kind string) func() work { return func() work { return r.beginCall(kind) } }
	return []func() work{
		r.beginTunnel, call("a gRPC call"), call("a call in a whole connection"),
		r.beginBroadcasts, r.beginMemberEvent, r.beginOtherEvent, r.beginExport, r.beginBackup, r.beginLoad,
		r.beginInboundQuery, r.beginOutboundQuery, // last, because a query lasts for at most 30 s
	}
}

func (r *workRig) beginTunnel() work {
	ends := r.open()
	return work{kind: "a TCP connection", kept: 1, release: func() {}, outcome: func() int {
		r.wantOpen(ends, "after the restart")
		_ = ends.client.Close()
		_ = ends.server.Close()
		return 0
	}}
}

func (r *workRig) beginCall(kind string) work {
	ended := make(chan error, 1)
	go func() { ended <- r.calls[kind]() }()
	release := <-r.callBegan
	return work{kind: kind, release: func() { close(release) }, outcome: func() int {
		if <-ended != nil {
			return 1
		}
		return 0
	}}
}

// A handlerJournal is the file in which workHandler records its runs for one kind of event.
type handlerJournal struct {
	t    *testing.T
	path string
}

// newJournal empties the journal of an event, and closes its gate.
func (r *workRig) newJournal(event string) handlerJournal {
	j := handlerJournal{r.t, filepath.Join(r.marks, event)}
	_ = os.Remove(j.path)
	_ = os.Remove(j.path + ".gate")
	return j
}

func (j handlerJournal) openGate() {
	if err := os.WriteFile(j.path+".gate", nil, 0o600); err != nil {
		j.t.Fatal(err)
	}
}

// await waits until the journal has one of the given contents, whose words are separated by spaces, and counts the cut runs.
func (j handlerJournal) await(allowed ...string) (cut int) {
	j.t.Helper()
	pollUntil(j.t, clitest.Timeout, func() error {
		text, _ := os.ReadFile(j.path)
		got := strings.Join(strings.Fields(string(text)), " ")
		cut = strings.Count(got, "cut")
		return unless(slices.Contains(allowed, got), "the handler of %s: got %q, want one of %q", filepath.Base(j.path), got, allowed)
	})
	return cut
}

// beginBroadcasts starts a handler, behind which another broadcast is queued. That one must run in any case.
func (r *workRig) beginBroadcasts() work {
	running, queued := r.newJournal("broadcastrunning"), r.newJournal("broadcastqueued")
	queued.openGate()
	r.near.run("broadcast", "running")
	running.await("began")
	r.near.run("broadcast", "queued")
	return work{kind: "a broadcast's handler", release: running.openGate, outcome: func() int {
		queued.await("began done")
		return running.await("began done", "began cut")
	}}
}

// beginMemberEvent starts a handler that the next program repeats if it is cut.
func (r *workRig) beginMemberEvent() work {
	j := r.newJournal("tags")
	r.near.run("tags", "set", fmt.Sprint("scene=", r.scene))
	j.await("began")
	return work{kind: "a member event's handler", release: j.openGate, outcome: func() int {
		return j.await("began done", "began cut began done")
	}}
}

func (r *workRig) beginOtherEvent() work {
	j := r.newJournal("nominated")
	r.far.run("nominate", "-q")
	j.await("began")
	return work{kind: "another event's handler", release: j.openGate, outcome: func() int { return j.await("began done", "began cut") }}
}

// A runningCommand is a g2g command whose standard streams the test controls.
type runningCommand struct {
	t *testing.T
	*exec.Cmd
	in       io.WriteCloser
	out      io.Reader
	messages strings.Builder
}

func (r *workRig) startCommand(s *site, args ...string) *runningCommand {
	c := &runningCommand{t: r.t, Cmd: s.command("g2g", append(args, "--dir", s.dir)...)}
	c.Stderr = &c.messages
	var inErr, outErr error
	c.in, inErr = c.StdinPipe()
	c.out, outErr = c.StdoutPipe()
	if err := errors.Join(inErr, outErr, c.Start()); err != nil {
		r.t.Fatal(err)
	}
	return c
}

// finish reads the rest of the output, and returns 1 if the command has failed. It must then have given the reason.
func (c *runningCommand) finish(reason string) (output []byte, cut int) {
	output, _ = io.ReadAll(c.out)
	if c.Wait() == nil {
		return output, 0
	}
	wasHandler := strings.Contains(reason, "terminated")
	if code := c.ProcessState.ExitCode(); code != cli.ExitUnreachable && !wasHandler {
		c.t.Errorf("%v: got exit status %d, want 3", c.Args[1:], code)
	}
	if !strings.Contains(string(output)+c.messages.String(), reason) { // a query prints the errors of handlers as answers
		c.t.Errorf("%v: got %.200q and %q, want the reason %q", c.Args[1:], output, c.messages.String(), reason)
	}
	return output, 1
}

func (r *workRig) beginInboundQuery() work {
	j := r.newJournal("queryinbound")
	c := r.startCommand(r.near, "query", "inbound", "--timeout", "30s")
	j.await("began")
	return work{kind: "a query's handler", release: j.openGate, outcome: func() int {
		_, failed := c.finish("terminated because its node is stopping or restarting")
		return j.await([]string{"began done", "began cut"}[failed])
	}}
}

func (r *workRig) beginOutboundQuery() work {
	j := r.newJournal("queryoutbound")
	c := r.startCommand(r.far, "query", "outbound", "--timeout", "30s")
	j.await("began")
	return work{kind: "g2g query", release: j.openGate, outcome: func() int {
		_, cut := c.finish("cut by a restart")
		j.await("began done", "began cut") // its handler runs on the other node
		return cut
	}}
}

// beginDownload starts a command whose output is not read until the release. If it succeeds, check must accept the output.
func (r *workRig) beginDownload(check func(output []byte) error, args ...string) work {
	c := r.startCommand(r.far, args...)
	first := make([]byte, 1)
	if _, err := c.out.Read(first); err != nil {
		r.t.Fatalf("g2g %v: %v", args, err)
	}

	ended := make(chan int, 1)
	read := func() {
		rest, cut := c.finish("restart")
		if err := check(append(first, rest...)); cut == 0 && err != nil {
			r.t.Errorf("g2g %v has succeeded: %v", args, err)
		}
		ended <- cut
	}
	return work{kind: "g2g " + strings.Join(args, " "), release: func() { go read() }, outcome: func() int { return <-ended }}
}

func (r *workRig) beginExport() work {
	want := r.samples
	return r.beginDownload(func(output []byte) error {
		rows := bytes.Count(output, []byte("\n"))
		return unless(rows == want, "got %d rows, want %d", rows, want)
	}, "data", "export")
}

func (r *workRig) beginBackup() work {
	return r.beginDownload(func(output []byte) error {
		archive, err := gzip.NewReader(bytes.NewReader(output))
		if err != nil {
			return err
		}
		return errorOf(io.ReadAll(archive))
	}, "backup", "-")
}

// beginLoad starts a load whose input ends with the release. Its exit status must say whether it has taken effect.
func (r *workRig) beginLoad() work {
	const rows = 10_000 // more than one message, so that the command has called the node once it has read them
	c := r.startCommand(r.far, "data", "load", "-")
	if _, err := io.WriteString(c.in, randomRows(r.scene, rows)); err != nil {
		r.t.Fatal(err)
	}

	return work{kind: "g2g data load", release: func() { _ = c.in.Close() }, outcome: func() int {
		_, cut := c.finish("nothing was loaded")
		if cut == 0 {
			r.samples += rows
		}

		var stat struct{ Count int }
		_ = json.Unmarshal([]byte(r.far.run("data", "stat", "-o", "json")), &stat) // a failure leaves a wrong count
		if stat.Count != r.samples {
			r.t.Errorf("after a load that has said %q: got %d samples, want %d", c.messages.String(), stat.Count, r.samples)
		}
		return cut
	}}
}

// A handler that restarts its node runs once and to its end, and the sender of a query gets its answer.
func TestHandlerRestartsItsNode(t *testing.T) {
	p, _ := startRestartPair(t)
	journal := handlerJournal{t, filepath.Join(t.TempDir(), "upgrade")}
	p.far.run("config", "set", "stop.timeout", "10m")
	p.far.run("handler", "add", "broadcast:upgrade", "query:upgrade", "--allow", "*", "--", "/bin/sh", "-c",
		fmt.Sprintf("echo began >>%[1]s; %s restart -o json && echo done >>%[1]s", journal.path, pathOfG2G(t)))
	awaitRestart := func(starts int) {
		pollUntil(t, clitest.Timeout, func() error { return unless(p.far.starts() == starts, "the node has not restarted") })
		p.far.run("status")
	}

	p.near.run("broadcast", "upgrade")
	awaitRestart(2)
	journal.await("began done")

	clitest.WantContains(t, p.near.run("query", "upgrade", "--timeout", "30s"), `"pending": true`)
	awaitRestart(3)
	journal.await("began done began done")
}

// g2g leave returns only once the handlers have ended, so that the node can be started again at once.
func TestLeaveWaitsForHandlers(t *testing.T) {
	p, _ := startRestartPair(t)
	journal := handlerJournal{t, filepath.Join(t.TempDir(), "slow")}
	p.far.run("handler", "add", "broadcast:slow", "--allow", "*", "--", "/bin/sh", "-c",
		`trap 'sleep 1; echo cut >>$0; exit 1' TERM; echo began >>$0; while :; do sleep 0.05; done`, journal.path)
	p.near.run("broadcast", "slow")
	journal.await("began")

	p.far.run("leave")
	if text, _ := os.ReadFile(journal.path); !strings.Contains(string(text), "cut") {
		t.Errorf("the handler's journal: got %q, want it to have ended", text)
	}
}
