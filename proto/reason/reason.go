// Package reason says why an operation failed, so that no other package decides from the wording of a message.
// This package is not meant for programs to import.
//
// A [Code] travels in the chain of an error within a process, and in a field or a status detail over the admin API.
// released.go holds the phrases that nodes send or match instead. The package must stay pure, because the
// state machine imports it.
package reason

import "errors"

// A Code is a reason that changes what a node or a command does or advises. Its value is part of the admin API. It is
// also an error, which its producer returns or wraps. A failure without such a reason has the empty Code.
type Code string

// Why the backend of a route fails.
const (
	NotServing     Code = "not_serving"
	CheckTimeout   Code = "check_timeout"
	ConnectTimeout Code = "connect_timeout"
	NotGRPC        Code = "not_grpc"    // it accepts connections, but closes them or answers in another protocol
	MemberPort     Code = "member_port" // a forward on members:PORT has its port, so it cannot bind the wildcard address
)

// Why a forward fails, where the cause of its check does not say enough.
const (
	MissingTags   Code = "missing_tags"   // the service has providers, but the selector matches none
	NoMembers     Code = "no_members"     // it listens on members:PORT, and its allow list accepts no server
	OtherServices Code = "other_services" // the clients of its port call only services that it does not carry
	SplitPort     Code = "split_port"     // it is for reflection or health, and no provider has all other services of its port
	NodeLimit     Code = "node_limit"     // a recent request was too large or had an unknown encoding; the path may work
)

// Why the address of a member does not lead to it.
const (
	Collision      Code = "collision" // another allowed member has it too
	AddressInUse   Code = "address_in_use"
	TooManyMembers Code = "too_many_members"
	Unverified     Code = "unverified" // the node has yet to ask the network whether there is a collision
)

// Why a dial or a request fails.
const (
	Proxy         Code = "proxy"          // the outbound proxy has failed, or may be needed
	NoIPv4        Code = "no_ipv4"        // neither a route nor NAT64 leads to an IPv4 address
	NAT64         Code = "nat64"          // the dial has failed although this machine has a NAT64 gateway
	TokenRejected Code = "token_rejected" // by a member that does not say why
	OldRelease    Code = "old_release"    // the other node runs a release before 0.8
	Stopped       Code = "stopped"        // the local node
)

// Why a node is not accepted as a member. These values are also sent between nodes, and a newer peer may send others.
const (
	NotMember Code = "NOT_MEMBER"         // no valid chain for this network, or a revoked certificate
	Evicted   Code = "EVICTED"            // the node, its token or an ancestor was evicted
	Expired   Code = "MEMBERSHIP_EXPIRED" // the membership from a standing token has expired
)

// Of returns the first Code that err wraps, or "".
func Of(err error) Code {
	code, _ := errors.AsType[Code](err)
	return code
}
