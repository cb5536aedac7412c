package serve

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
)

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
