package health

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// A Cause says why a forward cannot use a provider. Its value appears in JSON output and in metric labels.
type Cause string

// The causes. The empty Cause means that the path works.
const (
	CauseSocket      Cause = "socket" // the forward's Unix socket was deleted
	CauseNoProvider  Cause = "no_provider"
	CauseExcluded    Cause = "excluded" // by the forward's allow list
	CauseProtocol    Cause = "protocol"
	CauseUnreachable Cause = "unreachable"
	CauseRelay       Cause = "relay"  // like CauseUnreachable, for a provider that has or needs a relay
	CauseDenied      Cause = "denied" // by the provider's allow list
	CauseBackend     Cause = "backend"
)

// Causes lists the causes in the order in which a call meets them.
var Causes = []Cause{CauseSocket, CauseNoProvider, CauseExcluded, CauseProtocol, CauseUnreachable, CauseRelay, CauseDenied, CauseBackend}

// A Check is the outcome of a call or a test on the path to one provider. See PathCheck in admin.proto.
type Check struct {
	Time     time.Time `json:"time"`
	Cause    Cause     `json:"cause"`
	Provider string    `json:"provider_id"`
	Name     string    `json:"provider_name"`
	Message  string    `json:"message"`
	Advice   string    `json:"advice"` // set by ChecksOf

	RolesCommand string `json:"-"` // grants the role that is missing, if one is; part of the advice
}

// String returns the cause, the provider and the message.
func (c Check) String() string {
	if c.Name == "" {
		return fmt.Sprintf("%s: %s", c.Cause, c.Message)
	}
	return fmt.Sprintf("%s (%s): %s", cmp.Or(c.Cause, "untested"), c.Name, c.Message)
}

// ChecksOf returns the checks of a forward of the node whose ID is self. The first check stands for the forward as a whole.
func ChecksOf(self string, forward *adminpb.ProxyRule) (checks []Check) {
	service, _, _ := strings.Cut(forward.GetService(), "?") // without the tags of a selector
	for _, pb := range forward.GetChecks() {
		c := Check{
			Time: time.UnixMilli(pb.GetTimeMs()).UTC(), Cause: Cause(pb.GetCause()), Provider: pb.GetProviderId(),
			Name: pb.GetProviderName(), Message: strings.Replace(pb.GetMessage(), service+": node "+self, thisNode, 1),
			RolesCommand: pb.GetRolesCommand(),
		}
		c.Advice = c.advice(self, forward)
		checks = append(checks, c)
	}
	return checks
}

// granter says where a member's roles can be changed.
const granter = "the member's root, or another ancestor that may grant the role"

// advice returns how to fix the cause of a failed check, or "" if the path works. self is the ID of the
// forward's node.
func (c Check) advice(self string, forward *adminpb.ProxyRule) string {
	service, _, _ := strings.Cut(forward.GetService(), "?")
	name := cmp.Or(c.Name, "the provider")
	goServiceHint := ""
	if forward.GetProtocol() == "grpc" {
		goServiceHint = " (for a Go service, change Options.Allow)"
	}
	switch {
	case service == "*" && c.Cause == "": // the message says that services are tested one by one
		return ""
	case c.Cause == CauseNoProvider && self != "" && c.Provider == self && !forward.GetLocal():
		return localAdvice(forward)
	case c.Cause == CauseDenied && self != "" && c.Provider == self:
		// The role that the route requires would also open the routes of other members.
		return fmt.Sprintf("to let this node use its own route, run g2g route allow %s %s", service, self)
	case c.RolesCommand != "" && c.Cause == CauseExcluded:
		return fmt.Sprintf("if you trust %s, run on %s: %s", name, granter, c.RolesCommand)
	case c.RolesCommand != "":
		return "on " + granter + ", run " + c.RolesCommand
	}
	switch c.Cause {
	case CauseSocket:
		return "run g2g reload to create it again"
	case CauseNoProvider:
		return "start the provider's node if it is stopped, or compare the name and tags with g2g catalog; " +
			"to provide the service, run g2g route add on the node next to its backend"
	case CauseExcluded:
		advice := fmt.Sprintf("if you trust %s, run on this node: g2g forward allow %s %s", name, service, cmp.Or(c.Provider, "MEMBER"))
		if address := forward.GetAddress(); address != "" { // the service's other forwards may be for other installations
			advice += " --listen " + shellWord(address)
		}
		return advice
	case CauseProtocol:
		_, offered, _ := strings.Cut(c.Message, ": ") // the forward's node ends the message with the provider's protocol
		return protocolAdvice(forward, offered, name)
	case CauseUnreachable:
		return fmt.Sprintf("on %s, run g2g doctor; on this node, run g2g why %s", name, c.Provider)
	case CauseRelay:
		return fmt.Sprintf("start a relay for %s, or the node itself if it is stopped; g2g doctor there says what it lacks, "+
			"and on this node, g2g why %s shows what failed", name, c.Provider)
	case CauseDenied:
		return fmt.Sprintf("on %s, run g2g route allow %s %s%s", name, service, self, goServiceHint)
	case CauseBackend:
		return fmt.Sprintf("on %s, start the backend; g2g why --service %s there shows its address and error", name, service)
	}
	// A check with a message but no cause could not test the path.
	if c.Message != "" {
		return "make a real call, or upgrade " + name
	}
	return ""
}

// localAdvice returns how a forward can use the route of its own node, which is the only provider.
func localAdvice(forward *adminpb.ProxyRule) string {
	if forward.GetAddress() == "" {
		return "connect to the backend directly, or through a forward with --local; see g2g forward add --help"
	}
	return fmt.Sprintf("to use this node's own route, run g2g forward add %s --listen %s --replace --local",
		shellWord(forward.GetService()), shellWord(forward.GetAddress()))
}

// protocolAdvice returns how to make a forward agree with the named provider, which offers another protocol.
func protocolAdvice(forward *adminpb.ProxyRule, offered, name string) string {
	switch {
	case forward.GetProtocol() == "http-proxy":
		return fmt.Sprintf("an HTTP proxy reaches only TCP services: on this node, run g2g forward add for another port "+
			"with --protocol %s, or change the route on %s to --protocol tcp", cmp.Or(offered, "as in g2g catalog"), name)
	case offered == "":
		return "on this node, repeat g2g forward add with --replace and the protocol that g2g catalog shows, " +
			"or correct the route on " + name
	}
	flags := "--protocol " + offered + " --replace"
	// Only grpc works without an allow list, and a forward without one reports "*".
	if forward.GetProtocol() == "grpc" && slices.Equal(forward.GetAllow(), []string{"*"}) {
		flags += " and --allow"
	}
	return fmt.Sprintf("on this node, repeat g2g forward add with %s, or correct the route on %s", flags, name)
}

var bareWord = regexp.MustCompile(`^[\w./:-]+$`)

// shellWord quotes a selector or an address for a POSIX shell, if it needs that.
func shellWord(word string) string {
	if bareWord.MatchString(word) {
		return word
	}
	return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
}

// recentFailure is how long a failed call or test makes its forward a finding. An idle forward
// affects no caller, and a failure on another node must not keep this node unhealthy indefinitely.
const recentFailure = time.Minute

// forwards reports the forwards that have failed recently and are still failing, and explains the first.
func (d *diagnosis) forwards() {
	var failing []Check
	var detail string
	for _, f := range d.self.GetForwards() {
		if checks := ChecksOf(d.self.GetId(), f); len(checks) > 0 && d.now.Sub(checks[0].Time) < recentFailure {
			failing = append(failing, checks[0])
			detail = cmp.Or(detail, f.GetService()+": "+checks[0].String())
		}
	}
	if len(failing) > 1 {
		detail += fmt.Sprintf(" (and %d more in g2g forward list)", len(failing)-1)
	}
	if len(failing) > 0 {
		d.add(Forward, detail, failing[0].Advice)
	}
}
