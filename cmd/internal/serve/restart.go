package serve

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
)

// A process is g2g serve across its restarts, in each of which it replaces its program and keeps its sockets.
//
// If a restart fails after the node has stopped, the process runs the node again with the previous settings, because the
// operator may have no other way in.
type process struct {
	a    *cli.App
	dir  string
	path string // of the binary, without resolving links

	from    handover // what this run of the node has inherited; zero after a start
	failure error    // why that restart has not brought about the new program with the new settings
	ready   chan struct{}

	// These belong to the next restart.
	mu      sync.Mutex
	next    *handover   // set by a check that has succeeded
	checked fs.FileInfo // of the binary then
	stopped bool        // the node has handed over its files
}

// newProcess takes what the previous program has left for this one, if there was any.
func newProcess(a *cli.App, dir string) (*process, error) {
	from, environ, err := inherit(a.Environ)
	if err != nil {
		return nil, fmt.Errorf("take over from the previous program: %w", err)
	}
	a.Environ = environ

	p := &process{a: a, dir: dir, path: from.Program, from: from, ready: make(chan struct{})}
	if p.path == "" {
		p.path = ownPath()
	}
	return p, nil
}

// ownPath returns the absolute path by which this program was started. It keeps symbolic links, because an upgrade may
// change their targets.
func ownPath() string {
	executable, _ := os.Executable() // if it is unknown, the check of a restart reports that
	path, err := exec.LookPath(os.Args[0])
	if err == nil {
		path, err = filepath.Abs(path)
	}

	// A supervisor can pass any text as the first argument.
	named, _ := os.Stat(path) //nolint:gosec // the operator has chosen the path
	running, _ := os.Stat(executable)
	if err != nil || !os.SameFile(named, running) {
		return executable
	}
	return path
}

// restarted reports whether the node runs as the result of a restart.
func (p *process) restarted() bool { return p.from.ID != "" }

// markReady lets g2g restart return. It can be called more than once, but not concurrently.
func (p *process) markReady() {
	if !p.isReady() {
		close(p.ready)
	}
}

func (p *process) isReady() bool {
	select {
	case <-p.ready:
		return true
	default:
		return false
	}
}

// takeMonitor returns the inherited listener of the monitoring port if that still has the address, and otherwise nil.
func (p *process) takeMonitor(address string) net.Listener {
	i := slices.IndexFunc(p.from.items, func(it host.Item) bool { return it.Name == monitorItem })
	if i < 0 {
		return nil
	}
	inherited := p.from.items[i]
	p.from.items = slices.Delete(p.from.items, i, i+1)

	defer inherited.File.Close()
	if string(inherited.Data) != address {
		return nil
	}
	l, _ := net.FileListener(inherited.File) // after a failure, the address is bound again
	return l
}

// previousSettings returns the settings from before the restart, to which the node returns because of err. It reports
// false if the node has not just restarted, or has already returned to them.
func (p *process) previousSettings(err error) (config.Loaded, bool) {
	if !p.restarted() || p.isReady() || p.failure != nil {
		return config.Loaded{}, false
	}
	layer, parseErr := config.Parse(p.from.Settings, "the previous settings")
	if parseErr != nil {
		return config.Loaded{}, false
	}
	p.failure = fmt.Errorf("the new program cannot start with the new settings, so it uses the previous ones: %s", cli.Reason(err))
	return config.Loaded{Config: layer.Apply(config.Default())}, true
}

// handedOver returns the restart for which the node has stopped, or nil.
func (p *process) handedOver() *handover {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.stopped {
		return nil
	}
	return p.next
}

// replace replaces the program after the node has handed over its files. If that fails, it returns the process in which
// the old program runs the node again.
func (p *process) replace(ctx context.Context, to *handover) *process {
	err := errors.New("the binary has changed since it was checked")
	if now, statErr := os.Stat(p.path); statErr == nil && sameContents(p.checked, now) {
		p.a.Async.Flush()
		err = execute(ctx, to, p.dir, p.a.Environ)
	}
	return &process{
		a: p.a, dir: p.dir, path: p.path, from: *to, ready: make(chan struct{}),
		failure: fmt.Errorf("cannot hand over to %s, so the old program goes on with the previous settings: %w", p.path, err),
	}
}

func sameContents(a, b fs.FileInfo) bool {
	return os.SameFile(a, b) && a.Size() == b.Size() && a.ModTime().Equal(b.ModTime())
}

// A restarter is the Options.Reloader of one run of the node. Its other methods let that node restart the process; see the
// interface Program in node/internal/restart.
type restarter struct {
	*reloader
	process *process
	options serveOptions
	monitor *monitored

	// Set before the node runs.
	handlers *handlers
}

// Inherited returns the files for the node.
func (r *restarter) Inherited() []host.Item {
	items := r.process.from.items
	r.process.from.items = nil
	return items
}

// CheckRestart has the binary check that it could take over.
func (r *restarter) CheckRestart(ctx context.Context) (id, path string, err error) {
	p := r.process
	info := r.handlers.node.Info()
	switch {
	case !canExecute || !p.a.OwnsProcess:
		return "", "", errors.New("this node cannot replace its program; stop it and start it again")
	case !info.Member && r.options.given == "-":
		return "", "", errors.New("the node is still joining with a token from standard input, which it cannot read again")
	}

	checked, err := os.Stat(p.path)
	if err != nil {
		return "", "", fmt.Errorf("find the new binary: %w", err)
	}
	held := append(listenAddresses(r.settings(), info.Gossip != ""), info.Gossip, info.Register)
	if err := runCheck(ctx, p.path, p.a.Environ, held); err != nil {
		return "", "", err
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	p.checked = checked
	p.next = &handover{ID: rand.Text(), Program: p.path}
	return p.next.ID, p.path, nil
}

// DeferBroadcasts leaves the queued broadcasts to the next program.
func (r *restarter) DeferBroadcasts() { r.handlers.deferBroadcasts() }

// DeferMemberEvents leaves the changes of members to the next program.
func (r *restarter) DeferMemberEvents() { r.handlers.deferMemberEvents() }

// RunningHandlers counts the running handlers.
func (r *restarter) RunningHandlers() (events, queries int) { return r.handlers.running() }

// StopHandlers terminates the handlers.
func (r *restarter) StopHandlers() { r.handlers.terminate() }

// CutHandlers counts the handlers that have not run to their end.
func (r *restarter) CutHandlers() int { return r.handlers.countCut() }

// BeginRestart keeps the monitoring port.
func (r *restarter) BeginRestart() {
	kept := r.monitor.handOver()

	r.process.mu.Lock()
	defer r.process.mu.Unlock()
	r.process.next.items = kept
}

// closeHandlers stops the handlers, if the start has come that far. A node that restarts does not tell them that it has left.
func (r *restarter) closeHandlers() {
	switch {
	case r.handlers == nil:
	case r.process.handedOver() != nil:
		r.handlers.suspend()
	default:
		r.handlers.stop()
	}
}

// HandOver takes the files of the node that has stopped.
func (r *restarter) HandOver(items []host.Item) {
	p := r.process
	settings := config.Template(r.settings())
	isMember := r.handlers.node.Info().Member

	p.mu.Lock()
	defer p.mu.Unlock()
	p.next.items = append(p.next.items, items...)
	p.next.Settings = settings
	p.next.Member = isMember
	p.stopped = true
}

// AwaitRestart blocks until the node is ready, and returns the outcome of the restart with the ID.
func (r *restarter) AwaitRestart(ctx context.Context, id string) error {
	p := r.process
	if id != p.from.ID {
		return errors.New("the node was stopped during the restart")
	}
	select {
	case <-p.ready:
		return p.failure
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Before a restart, the node runs its own command line with the new binary and the hidden flag checkFlag. That process
// reads a checkRequest, writes a checkResult and exits. Both pass between releases, so they must stay readable. A binary
// without g2g restart rejects the flag before it does anything.
const (
	checkFlag = "check-restart"

	// checkTimeout allows for a large binary on a slow disk.
	checkTimeout = 30 * time.Second
)

type checkRequest struct {
	Format int      `json:"format"` // of the handover
	Held   []string `json:"held"`   // the addresses on which the node listens now
}

type checkResult struct {
	Ready   bool   `json:"ready"`
	Problem string `json:"problem,omitempty"`
}

// runCheck returns an error unless the binary at path could take over from this program.
func runCheck(ctx context.Context, path string, environ, held []string) error {
	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	request, _ := json.Marshal(checkRequest{Format: handoverFormat, Held: held}) // cannot fail for this type

	var stdout, stderr bytes.Buffer
	c := exec.CommandContext(ctx, path, append(slices.Clone(os.Args[1:]), "--"+checkFlag)...) //nolint:gosec // this node's own binary
	c.Env = environ
	c.Stdin = bytes.NewReader(request)
	c.Stdout = &stdout
	c.Stderr = &stderr
	c.WaitDelay = time.Second
	err := runChild(c)

	var result checkResult
	answered := err == nil && json.Unmarshal(stdout.Bytes(), &result) == nil
	firstLine, _, _ := strings.Cut(stderr.String(), "\n")
	rejectsFlag := c.ProcessState.ExitCode() == cli.ExitUsage && strings.Contains(firstLine, checkFlag)
	blamesBinary := c.Process != nil || errors.Is(err, syscall.ENOEXEC)
	switch {
	case answered && result.Ready:
		return nil
	case answered:
		return errors.New(result.Problem)
	case ctx.Err() != nil:
		return fmt.Errorf("%s did not finish its check within %s", path, checkTimeout)
	case err == nil || rejectsFlag:
		return fmt.Errorf("%s cannot take over a running node, because it is too old or not g2g; to use it, stop the node and start it again", path)
	case !blamesBinary: // for example, the node is out of descriptors or memory
		return fmt.Errorf("the node cannot start a process to check %s: %w", path, err)
	}
	return fmt.Errorf("%s does not run, and may be damaged: %s", path, strings.TrimSuffix(fmt.Sprintf("%v: %.200s", err, firstLine), ": "))
}

// answerCheck is the process that runCheck starts.
func answerCheck(ctx context.Context, a *cli.App, o serveOptions) error {
	var request checkRequest
	if err := json.NewDecoder(a.In).Decode(&request); err != nil {
		return fmt.Errorf("read the request of a restarting node: %w", err)
	}

	result := checkResult{Ready: true}
	if err := checkStart(ctx, a, o, request); err != nil {
		result = checkResult{Problem: cli.Reason(err)}
	}
	return json.NewEncoder(a.Out).Encode(result)
}

// checkStart returns why this program could not take over the running node, or nil.
func checkStart(ctx context.Context, a *cli.App, o serveOptions, request checkRequest) error {
	if request.Format != handoverFormat && request.Format != plainHandoverFormat {
		return errors.New("the new binary cannot take over from the running release; stop the node and start it again")
	}

	if err := api.CheckUpgrade(ctx, o.dir); err != nil {
		return err
	}

	loaded, err := a.Load(o.dir, o.flags)
	if err != nil {
		return err
	}
	if loss, lost := cli.FindConfigLoss(o.dir, loaded); lost {
		return fmt.Errorf("%s; %s", loss.What, loss.Remedy)
	}
	member := local.StartingMembership(ctx, o.dir)
	_, cannotStart := member.CheckConfig(loaded.Config)
	lacksLists := local.RejectMissingLists(local.MissingLists(loaded, a.AtDir(o.dir)))
	if err := cmp.Or(cannotStart, host.CheckEnvironment(loaded.Config), lacksLists); err != nil {
		return err
	}

	for _, address := range listenAddresses(loaded.Config, member.Mode == api.ModeServer) {
		if err := checkAddress(address, request.Held); err != nil {
			return fmt.Errorf("cannot listen on the new address %s: %w", address, err)
		}
	}
	return nil
}

// listenAddresses returns the addresses on which a node listens. Only a server-mode member has ports for its peers.
func listenAddresses(c config.Config, isServer bool) (addresses []string) {
	if c.Monitor.Listen != "" {
		addresses = append(addresses, c.Monitor.Listen)
	}
	if isServer {
		addresses = append(addresses, c.Gossip.Listen, c.Register.Listen)
	}
	for _, f := range c.Forwards {
		addresses = append(addresses, f.Address)
	}
	return addresses
}

// checkAddress returns an error if the node could not listen on an address once it has released those that it holds.
func checkAddress(address string, held []string) error {
	if slices.Contains(held, address) {
		return nil
	}

	err := tryListen(address)
	hostName, port, _ := net.SplitHostPort(address)
	_, notNumeric := strconv.Atoi(port) // the path of a Unix socket
	holdsPort := func(other string) bool { return strings.HasSuffix(other, ":"+port) }
	if !host.AddressInUse(err) || notNumeric != nil || !slices.ContainsFunc(held, holdsPort) {
		return err
	}

	// The node itself has the port at another address, so test the host by itself.
	if err := tryListen(net.JoinHostPort(hostName, "0")); err != nil {
		return err
	}
	if !isWildcard(hostName) {
		return nil
	}
	return checkOtherHosts(port, held)
}

// checkOtherHosts returns an error if another program has the port at an address that the node does not hold.
func checkOtherHosts(port string, held []string) error {
	var own []netip.Addr
	for _, address := range held {
		host, heldPort, _ := net.SplitHostPort(address)
		ip, err := netip.ParseAddr(host)
		switch {
		case heldPort != port:
		case err != nil || ip.IsUnspecified(): // it may hold any of them
			return nil //nolint:nilerr // a name or a wildcard
		default:
			own = append(own, ip)
		}
	}

	interfaces, _ := net.InterfaceAddrs() // without them, a conflict shows when the node starts
	for _, a := range interfaces {
		prefix, err := netip.ParsePrefix(a.String())
		if err != nil || slices.Contains(own, prefix.Addr()) {
			continue
		}
		if err := tryListen(net.JoinHostPort(prefix.Addr().String(), port)); host.AddressInUse(err) {
			return err
		}
	}
	return nil
}

func isWildcard(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }

func tryListen(address string) error {
	l, err := host.ListenForward(address, net.Listen)
	if err != nil {
		return err
	}
	return l.Close()
}
