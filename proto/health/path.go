package health

import (
	"cmp"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/text"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/reason"
)

// A Cause says why a forward cannot use a provider. Its value appears in JSON output and in metric labels.
type Cause string

// The causes. The empty Cause means that the path works.
const (
	CauseSocket      Cause = "socket"  // the forward's Unix socket was deleted
	CauseAddress     Cause = "address" // a forward on members:PORT does not serve the provider's address
	CauseNoProvider  Cause = "no_provider"
	CauseExcluded    Cause = "excluded" // by the forward's allow list
	CauseProtocol    Cause = "protocol"
	CauseUnreachable Cause = "unreachable"
	CauseRelay       Cause = "relay"  // like CauseUnreachable, for a provider that has or needs a relay
	CauseDenied      Cause = "denied" // by the provider's allow list
	CauseBackend     Cause = "backend"
)

// Causes lists the causes in the order in which a call meets them.
var Causes = []Cause{
	CauseSocket, CauseAddress, CauseNoProvider, CauseExcluded, CauseProtocol, CauseUnreachable, CauseRelay, CauseDenied, CauseBackend,
}

// A Check is the outcome of a call or a test on the path to one provider. See PathCheck in admin.proto.
type Check struct {
	Time     time.Time `json:"time"`
	Cause    Cause     `json:"cause"`
	Provider string    `json:"provider_id"`
	Name     string    `json:"provider_name"`
	Message  string    `json:"message"`
	Advice   string    `json:"advice"` // set by ChecksOf

	// Address is the address and port that lead to the provider, for a forward on members:PORT.
	Address string `json:"address,omitempty"`

	// OpenWorks means that only new connections fail. The provider passed the test over the forward's open connection.
	OpenWorks bool `json:"open_works"`

	RolesCommand    string      `json:"-"` // grants the role that is missing, if one is; part of the advice
	Reason          reason.Code `json:"-"` // refines Cause
	OfferedProtocol string      `json:"-"` // with CauseProtocol, that of the provider
}

// String returns the cause, the provider and the message.
func (c Check) String() string {
	if c.OpenWorks {
		return fmt.Sprintf("provider %s: %s", c.Name, c.Message)
	}
	if c.Name == "" {
		return fmt.Sprintf("%s: %s", c.Cause, c.Message)
	}
	return fmt.Sprintf("%s (%s): %s", cmp.Or(c.Cause, "untested"), c.Name, c.Message)
}

// ChecksOf returns the checks of a forward of the node whose ID is self. The first check stands for the forward as a whole.
// Their advice considers only that forward, so a caller that has a snapshot uses [ChecksIn].
func ChecksOf(self string, forward *adminpb.ProxyRule) (checks []Check) {
	for _, pb := range forward.GetChecks() {
		checks = append(checks, checkOf(self, pb))
	}
	for i, c := range checks {
		if c.Address != "" {
			checks[i].Advice = c.memberAdvice(self, forward)
			continue
		}
		advice, overridden := c.adviceAmong(self, checks)
		if !overridden {
			advice = c.advice(self, forward)
		}
		checks[i].Advice = advice
	}
	return checks
}

// checkOf converts a check of the node whose ID is self.
func checkOf(self string, pb *adminpb.PathCheck) Check {
	c := Check{
		Time: time.UnixMilli(pb.GetTimeMs()).UTC(), Cause: Cause(pb.GetCause()), Provider: pb.GetProviderId(),
		Name: pb.GetProviderName(), Message: pb.GetMessage(), RolesCommand: pb.GetRolesCommand(), OpenWorks: pb.GetOpenWorks(),
		Reason: reason.Code(pb.GetReason()), OfferedProtocol: pb.GetOfferedProtocol(), Address: pb.GetAddress(),
	}

	// A provider's denial names the caller by its ID, which would fill the line.
	if args, ok := reason.Match(reason.DeniedFormat, c.Message); ok {
		if rest, isSelf := strings.CutPrefix(args[1], self); isSelf {
			c.Message = thisNode + rest
		}
	}
	return c
}

// adviceAmong returns the advice for c if the forward has a provider that works or is only down, and so is probably set
// up as intended. The usual advice would widen access or change the forward, and could merge two installations, such as
// production and staging.
func (c Check) adviceAmong(self string, checks []Check) (advice string, overridden bool) {
	has := func(causes ...Cause) bool {
		return slices.ContainsFunc(checks, func(other Check) bool {
			return other.Provider != "" && slices.Contains(causes, other.Cause)
		})
	}
	hasIntended := has("", CauseBackend, CauseRelay, CauseUnreachable)
	switch {
	case c.Cause == CauseExcluded:
		return "", hasIntended || has(CauseDenied, CauseProtocol) // the allow list accepts those providers too
	case !hasIntended || c.Provider == "":
		return "", false
	case c.Cause == CauseProtocol:
		return fmt.Sprintf("if %s should serve this forward too, correct the protocol of its route", c.Name), true
	case c.Cause != CauseDenied || c.Provider == self:
		return "", false
	}
	advice = fmt.Sprintf("%s may belong to another installation; g2g route list there shows which members it serves", c.Name)
	if !has("") {
		advice = "first restore the forward's other providers, which are down; " + advice
	}
	return advice, true
}

// granter says where to run a command that changes a member's roles.
func granter(command string) string {
	if strings.Contains(command, " --founder-key ") {
		return "a server-mode member"
	}
	return "the member's root, or another ancestor that may grant the role"
}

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
	case c.Reason == reason.NodeLimit: // the message has the fix, because the log shows it too
		return ""
	case c.OpenWorks:
		return fmt.Sprintf("do not restart either node before a relay for %s is running or its address is reachable; "+
			"on this node, g2g why %s shows what failed", name, c.Provider)
	case c.Cause == CauseNoProvider && self != "" && c.Provider == self && !forward.GetLocal():
		return localAdvice(forward)
	case c.Cause == CauseDenied && self != "" && c.Provider == self:
		// The role that the route requires would also open the routes of other members.
		return fmt.Sprintf("to let this node use its own route, run g2g route allow %s %s", service, self)
	case c.RolesCommand != "" && c.Cause == CauseExcluded:
		return fmt.Sprintf("%s, run on %s: %s", ifIntended(name), granter(c.RolesCommand), c.RolesCommand)
	case c.RolesCommand != "":
		return "if this node should have all access that the role gives, run on " + granter(c.RolesCommand) + ": " + c.RolesCommand
	}

	switch c.Cause {
	case CauseSocket:
		return "run g2g reload to create it again"
	case CauseNoProvider:
		if c.Reason == reason.MissingTags {
			return tagAdvice(forward)
		}
		if c.Reason == reason.NoMembers {
			return "start the servers, or compare the forward's allow list with g2g roles"
		}
		if c.Reason == reason.SplitPort {
			return "a server can describe only itself, so give the forwards of each server a separate port with --listen; " +
				"if one server has all of these services, add the missing routes on its node"
		}
		return "start the provider's node if it is stopped, or compare the name and tags with g2g catalog; " +
			"to provide the service, run g2g route add on the node next to its backend"
	case CauseExcluded:
		advice := fmt.Sprintf("%s, run on this node: g2g forward allow %s %s", ifIntended(name), service, cmp.Or(c.Provider, "MEMBER"))
		if address := forward.GetAddress(); address != "" { // the service's other forwards may be for other installations
			advice += " --listen " + text.ShellWord(address)
		}
		return advice
	case CauseProtocol:
		if c.Reason == reason.OtherServices {
			return applicationAdvice(forward)
		}
		return protocolAdvice(forward, c.OfferedProtocol, name)
	case CauseUnreachable:
		return fmt.Sprintf("on %s, run g2g doctor; on this node, run g2g why %s", name, c.Provider)
	case CauseRelay:
		return fmt.Sprintf("start a relay for %s, or the node itself if it is stopped; g2g doctor there says what it lacks, "+
			"and on this node, g2g why %s shows what failed", name, c.Provider)
	case CauseDenied:
		return fmt.Sprintf("on %s, run g2g route allow %s %s%s", name, service, self, goServiceHint)
	case CauseBackend:
		// Other members cannot tell a draining route from a backend that is down.
		return fmt.Sprintf("on %s, run g2g why --service %s; the backend may be stopped, hung or drained", name, service)
	}
	return ""
}

// ifIntended returns the condition under which a forward's allow list should accept the named provider.
func ifIntended(name string) string {
	return fmt.Sprintf("if you trust %s and it should get this forward's calls", name)
}

// tagAdvice returns what to do if no provider has the tags of a forward's selector.
func tagAdvice(forward *adminpb.ProxyRule) string {
	_, query, _ := strings.Cut(forward.GetService(), "?")
	var tags []string
	for tag := range strings.SplitSeq(query, "&") {
		if unescaped, err := url.QueryUnescape(tag); err == nil {
			tag = unescaped
		}
		tags = append(tags, text.ShellWord(tag))
	}
	return "if the intended provider has these tags, run g2g route add there; " +
		"a selector matches tags, not the names of members: to choose a member, omit the tags and name it in the forward's " +
		"--allow, or run on the intended provider: g2g tags set --save " + strings.Join(tags, " ")
}

// applicationAdvice returns how to make a forward for one gRPC service carry the other services that its clients call.
func applicationAdvice(forward *adminpb.ProxyRule) string {
	service, _, _ := strings.Cut(forward.GetService(), "?")
	flags := "--protocol grpc-app --replace"
	command := fmt.Sprintf("g2g forward add %s --listen %s %s", text.ShellWord(forward.GetService()), text.ShellWord(forward.GetAddress()), flags)
	if mayLackAllowList(forward) {
		command += " --allow MEMBER"
	}
	return fmt.Sprintf("this rule carries only the gRPC service whose full name is %s: add rules for the services that are called, "+
		"or give access to all services of the backend, with --allow if the route has no list\n"+
		"on each provider: g2g route add %[1]s %s\non this node: %s", service, flags, command)
}

// localAdvice returns how a forward can use the route of its own node, which is the only provider.
func localAdvice(forward *adminpb.ProxyRule) string {
	if forward.GetAddress() == "" {
		return "connect to the backend directly, or through a forward with --local; see g2g forward add --help"
	}
	return fmt.Sprintf("to use this node's own route, run g2g forward add %s --listen %s --replace --local",
		text.ShellWord(forward.GetService()), text.ShellWord(forward.GetAddress()))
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
	if mayLackAllowList(forward) {
		flags += " and --allow"
	}
	return fmt.Sprintf("on this node, repeat g2g forward add with %s, or correct the route on %s; "+
		"--replace also deletes any other forward for the service", flags, name)
}

// recentFailure is how long a failed call or test makes its forward a finding. An idle forward
// affects no caller, and a failure on another node must not keep this node unhealthy indefinitely.
const recentFailure = time.Minute

// forwards reports the forwards that have failed recently and are still failing, and explains the first. known holds
// the findings about the node itself.
func (d *diagnosis) forwards(known []*adminpb.Finding) {
	var failing []Check
	var detail, advice string
	for _, f := range d.self.GetForwards() {
		if checks := checksIn(d.snapshot, known, f); len(checks) > 0 && d.now.Sub(checks[0].Time) < recentFailure {
			failing = append(failing, checks[0])
			detail = cmp.Or(detail, f.GetService()+": "+Verdict(checks))
			advice = cmp.Or(advice, checks[0].Advice)
		}
	}
	if len(failing) > 1 {
		detail += fmt.Sprintf(" (and %d more in g2g forward list)", len(failing)-1)
	}
	if len(failing) == 0 {
		return
	}
	d.add(Forward, detail, advice)
	if !slices.ContainsFunc(failing, func(c Check) bool { return !c.OpenWorks }) {
		d.findings[len(d.findings)-1].Summary = "a forward cannot reconnect"
	}
}
