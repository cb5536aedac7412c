package network

import (
	"errors"
	"fmt"
	"runtime"
	"syscall"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/grpcx"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/reason"
)

// isolatedFor is how long a node reaches no peer before it warns. Restarting all peers takes less.
const isolatedFor = 15 * time.Second

// A remedy is advice for a node that reaches no peer. Lower values rest on stronger evidence.
type remedy int

const (
	remedyEvicted remedy = iota
	remedyExpired
	remedyValidity
	remedyTLSAlert
	remedyProxy
	remedyHandshake
	remedyIPv4
	remedyNetwork
	remedyDNS
	remedyFirewall
	remedyCount
)

const clockAdvice = "check this machine's clock and keep it synchronized with NTP"

// advice is the text of each remedy. The command g2g doctor splits the event's detail at its last
// semicolon, so the text must not contain one.
var advice = [remedyCount]string{
	remedyEvicted:  "if the eviction was a mistake, run g2g vouch on the node that evicted this one",
	remedyExpired:  "restart this node with a newer standing token: g2g serve --join @FILE",
	remedyValidity: clockAdvice,
	remedyTLSAlert: clockAdvice, // peers check this node's certificate against their own clocks
	remedyProxy:    "check outbound.proxy, and that the proxy allows connections to the gossip ports of peers",
	remedyHandshake: "if the peers are running, check the path MTU with " + mtuCommand(runtime.GOOS) + ", " +
		"and lower this machine's MTU if only smaller packets get through",
	remedyIPv4: "connect this machine to a network with IPv4, or with NAT64 and its DNS64 servers, " +
		"or add an IPv6 address to gossip.advertise on a peer that has one",
	remedyNetwork: "check this machine's network connection, and for peers behind NAT, that they can connect to " +
		"its gossip port and that relay.offer is on" + localNetworkAdvice(runtime.GOOS),
	remedyDNS: DNSAdvice,
	remedyFirewall: "check that no firewall blocks the gossip port. " +
		"If the peers have moved, add a peer's new gossip address with g2g seeds add HOST:PORT",
}

// mtuCommand returns the command that sends a 1500-byte packet which must not be fragmented.
func mtuCommand(system string) string {
	switch system {
	case "linux":
		return "ping -M do -s 1472 HOST"
	case "windows":
		return "ping -f -l 1472 HOST"
	default:
		return "ping -D -s 1472 HOST"
	}
}

// localNetworkAdvice returns a sentence for macOS, which reports "no route to host" when it denies a
// program access to the local network (Apple's technote TN3179).
func localNetworkAdvice(system string) string {
	if system != "darwin" {
		return ""
	}
	return ". macOS may also deny g2g the local network: allow it in System Settings > Privacy & Security > Local Network, " +
		"or run it as a LaunchDaemon instead of a LaunchAgent"
}

// An isolation is a period in which the node reaches no peer. It is zero at other times.
type isolation struct {
	warnAt   time.Time // when the next warning is due
	remedy   remedy    // for the most conclusive error since the last warning was due
	why      string    // that error
	reported string    // the advice in the last warning
}

// recordCall records the result of a call to a peer. It warns if no peer has been reached for isolatedFor,
// and again if the advice changes. After a warning, it also reports when a peer is reached again.
func (d *Dialer) recordCall(now time.Time, machine *gossip.Machine, err error) {
	if err != nil {
		d.addresses.callFailed()
	}

	state := &d.isolated
	if !machine.Isolated() {
		if state.reported != "" {
			d.warning.Store(nil)
			d.Events.Emit(gossip.Event{Kind: gossip.KindIsolated, Severity: gossip.Info, Detail: "reconnected to a peer"})
		}
		*state = isolation{}
		return
	}
	if err == nil {
		return
	}

	if state.why == "" {
		// This failure starts a new period, and any remedy is better than remedyCount.
		state.warnAt, state.remedy = now.Add(isolatedFor), remedyCount
	}
	if r := remedyFor(err); r < state.remedy {
		state.remedy, state.why = r, base.PlainError(err)
	}

	if now.Before(state.warnAt) {
		return
	}

	// The errors of calls can miss a DNS failure: a call can time out before its lookup does, and the dials
	// of seed addresses are not calls.
	if err := d.names.recentFailure(); err != nil && state.remedy > remedyDNS {
		state.remedy, state.why = remedyDNS, err.Error()
	}

	if text := advice[state.remedy]; text != state.reported {
		state.reported = text
		d.warning.Store(new(*state))
		d.Events.Emit(gossip.Event{Kind: gossip.KindIsolated, Severity: gossip.Warning,
			Detail: fmt.Sprintf("cannot reach any peer: %s; %s", state.why, text)})
	}
	state.why = ""
}

// DNSAdvice is the advice for a failure to resolve a host name.
const DNSAdvice = "check that this machine's DNS servers answer, and that the host name has a DNS record"

// Describe adds to a snapshot why the node reaches no peer, once it has warned of that. It is safe for concurrent use.
func (d *Dialer) Describe(p *core.Snapshot) {
	if warning := d.warning.Load(); warning != nil {
		p.IsolationError = warning.why
		p.IsolationAdvice = warning.reported
	}
}

// remedyFor returns the advice that fits the error of a failed call.
func remedyFor(err error) remedy {
	// gRPC keeps only the text of errors from the socket and from crypto/tls.
	switch refused, _ := grpcx.RefusalOf(err); {
	case refused == reason.Evicted:
		return remedyEvicted
	case refused == reason.Expired:
		return remedyExpired
	case errors.Is(err, pki.ErrValidity):
		return remedyValidity
	case base.TLSAlert(err):
		return remedyTLSAlert
	case core.HasReason(err, reason.Proxy):
		return remedyProxy
	case errors.Is(err, transport.ErrHandshakeTimeout):
		return remedyHandshake
	case core.HasReason(err, reason.NoIPv4):
		return remedyIPv4
	case base.DNSFailure(err.Error()):
		return remedyDNS
	case base.MentionsErrno(err, syscall.ENETUNREACH), base.MentionsErrno(err, syscall.EHOSTUNREACH), base.MentionsErrno(err, syscall.ENETDOWN):
		return remedyNetwork
	}
	return remedyFirewall
}
