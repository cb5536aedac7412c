package reason

import (
	"cmp"
	"slices"
	"strings"
)

// Nodes and commands of release 0.8 send or match every phrase in this file, so none of them may change.

// The formats of messages that have no [Code]. Their producers pass them to package fmt, and their readers to [Match].
const (
	// Between nodes.
	RefusedFormat   = "refused: %w"                // the answer of a node that did not run a query's handler
	WrongNodeFormat = "expected node %s, found %s" // in a response to Reach
	UndecidedFormat = "registration refused: %s"   // a later attempt may succeed, unless the whole is pki.ErrUniform
	DeniedFormat    = "%s: node %s"                // the service, then the caller's ID and how it relates to the allow list
	DrainingFormat  = "route %s is draining"
	NoMethodFormat  = "no method %s here"
	TooLargeFormat  = "%s; raise proxy.max_message on both nodes, and check the backend's own limit"

	// From a relay, at the end of an edge's stream.
	RelayRestartingFormat = "it is restarting"

	// To the clients of a forward: the service, then the cause.
	ForwardFormat = "forward %s: %s"

	// The statuses that end a tunnel, which g2g connect receives unchanged.
	ProviderStoppingFormat = "the provider is stopping"
	CallerStoppingFormat   = "this node is stopping"
)

// phrases holds the text of each Code, and the fragments that identify it in a message.
var phrases = map[Code]struct {
	text      string
	fragments []string
}{
	NotServing:     {"the backend reports NOT_SERVING", []string{"NOT_SERVING"}},
	CheckTimeout:   {"the health check timed out", []string{"health check timed out"}},
	ConnectTimeout: {"the connection attempt timed out", []string{"timed out"}}, // so test for CheckTimeout first
	NotGRPC:        {"the backend sent no HTTP/2 server preface", []string{"server preface", "write: broken pipe", "write: connection reset"}},
	MissingTags:    {"members provide the service, but none has the tags", []string{"none has the tags"}},
	OtherServices:  {"the port has received only calls to other services", []string{"calls to other services"}},
	Proxy:          {"outbound.proxy", []string{"outbound.proxy"}},
	NoIPv4:         {"this machine has no IPv4 route", []string{"no IPv4 route"}},
	NAT64:          {"NAT64", []string{"through NAT64", "only for public addresses"}},
	TokenRejected:  {"the token is not accepted here", []string{"the token is not accepted here"}},
	OldRelease:     {"runs a release of g2g before 0.8; upgrade that node to 0.8 first", []string{"a release of g2g before 0.8"}},
	Stopped:        {"the node is stopped", []string{"the node is stopped"}},
}

// Error returns the phrase that identifies c in a message.
func (c Code) Error() string { return cmp.Or(phrases[c].text, string(c)) }

// Explains reports whether c is the reason for a failure that came with the given code and message. The message counts
// only without a code.
func (c Code) Explains(sent Code, message string) bool {
	if sent != "" {
		return sent == c
	}
	return slices.ContainsFunc(phrases[c].fragments, func(fragment string) bool { return strings.Contains(message, fragment) })
}

// Match reports whether a whole message has one of the formats above, and returns the text in place of each verb. If
// that is ambiguous, the earlier verb gets the longer text.
func Match(format, message string) (args []string, ok bool) {
	literals := strings.Split(strings.ReplaceAll(format, "%w", "%s"), "%s")
	last := len(literals) - 1
	if last == 0 {
		return nil, message == format
	}

	rest, hasPrefix := strings.CutPrefix(message, literals[0])
	rest, hasSuffix := strings.CutSuffix(rest, literals[last])
	if !hasPrefix || !hasSuffix {
		return nil, false
	}

	args = make([]string, last)
	for i := last - 1; i > 0; i-- {
		before, arg, found := strings.CutLast(rest, literals[i])
		if !found {
			return nil, false
		}
		rest, args[i] = before, arg
	}
	args[0] = rest
	return args, true
}

// OfRefusal returns the reason and the detail that a membership refusal without status details would have in them, or ""
// for any other message. Package pki, which imports no other package, produces these phrases.
func OfRefusal(message string) (why Code, detail string) {
	_, detail, found := strings.Cut(message, "not a member of this network: ")
	switch {
	case !found:
		return "", ""
	case strings.Contains(detail, "evicted"):
		return Evicted, detail
	case strings.Contains(detail, "membership ended"):
		return Expired, detail
	}
	return NotMember, detail
}
