package health

import (
	"fmt"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/reason"
)

// memberAdvice is like advice for a forward on members:PORT, where no member can stand in for another.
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
	case c.Cause == CauseNoProvider && c.Reason == "":
		return fmt.Sprintf("on %s, run g2g route add %s --protocol tcp, with --backend and --allow", c.Name, serviceOf(forward))
	case c.Cause == CauseUnreachable && !c.OpenWorks:
		return fmt.Sprintf("start %s, or run g2g doctor there; if it will not return, evict it or remove its role", c.Name)
	}
	return c.advice(self, forward)
}
