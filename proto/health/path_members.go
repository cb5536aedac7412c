package health

import (
	"fmt"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/reason"
)

// maxNamedMembers limits the further members in a [Verdict].
const maxNamedMembers = 5

// Verdict says why a forward is failing, given its checks. For members:PORT, it names each member that fails.
func Verdict(checks []Check) string {
	var others []string
	for _, c := range checks[1:] {
		if c.Address != "" && c.Cause != "" {
			others = append(others, fmt.Sprintf("%s (%s)", c.Name, c.Cause))
		}
	}
	if len(others) == 0 {
		return checks[0].String()
	}
	if more := len(others) - maxNamedMembers; more > 0 {
		others = append(others[:maxNamedMembers], fmt.Sprintf("and %d more", more))
	}
	return checks[0].String() + "; it also fails for " + strings.Join(others, ", ")
}

// memberAdvice is like advice for a forward on members:PORT, where no member can replace another.
func (c Check) memberAdvice(self string, forward *adminpb.ProxyRule) string {
	switch {
	case c.Reason == reason.Collision:
		return "evict one of them or remove its role; a machine gets another address if it joins with a new data directory"
	case c.Reason == reason.AddressInUse && c.Provider == self:
		return "make the server bind 127.0.0.1, or leave the address to it: repeat g2g forward add with --replace --local=false"
	case c.Reason == reason.TooManyMembers:
		return "give each cluster a role of its own, and allow only that role"
	case c.Reason == reason.Unverified:
		return "start the members that are down; on this node, g2g peers --admitted shows which do not answer"
	case c.Cause == CauseAddress:
		return "stop that program, or make it bind only 127.0.0.1 or this node's member address"
	case c.Reason == reason.MissingTags:
		return fmt.Sprintf("on %s, add the tags with g2g tags set, or remove them from the forward's service", c.Name)
	case c.Cause == CauseNoProvider:
		return fmt.Sprintf("on %s, run g2g route add %s --protocol tcp, with --backend and --allow", c.Name, serviceOf(forward))
	case c.Cause == CauseUnreachable && !c.OpenWorks:
		return fmt.Sprintf("start %s, or run g2g doctor there; if it will not return, evict it or remove its role", c.Name)
	}
	return c.advice(self, forward)
}
