package health

import (
	"slices"
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// SettlingTime is how long a node measures a peer before it relies on the peer's latency group. The
// first few measurements can be distorted by the load of starting up.
const SettlingTime = 2 * time.Minute

// ProvisionalGroups reports whether the latency groups are likely to change as measurements arrive:
// more than a quarter of the peers in the query order have no group or are newer than SettlingTime,
// or noisy measurements have merged peers at clearly different distances into one group.
func ProvisionalGroups(s *adminpb.Snapshot) bool {
	queried, unsettled := 0, 0
	for _, p := range s.GetPeers() {
		if p.GetPosition() == 0 {
			// The peer is not in the query order.
			continue
		}
		queried++
		knownForMs := min(s.GetSelf().GetUptimeMs(), s.GetTimeMs()-p.GetFirstSeenMs())
		if p.GetGroup() == "" || knownForMs < SettlingTime.Milliseconds() {
			unsettled++
		}
	}
	return 4*unsettled > queried || slices.ContainsFunc(s.GetSelf().GetGroups(), func(g *adminpb.Group) bool { return blurred(g, s) })
}

// blurred reports whether noisy measurements may have merged distant peers into a group, as happens on an
// overloaded host. That is the case if the group's RTTs span more than a factor of two and more than 20
// ms, and the median RTT of a member exceeds its RTT estimate by more than a quarter of that span.
func blurred(g *adminpb.Group, s *adminpb.Snapshot) bool {
	members := g.GetMembers()
	if len(members) == 0 {
		return false
	}
	near, far := members[0].GetLatencyMs(), members[len(members)-1].GetLatencyMs()
	return far-near > max(near, 20) && slices.ContainsFunc(s.GetPeers(), func(p *adminpb.Peer) bool {
		return p.GetGroup() == g.GetLetter() && p.GetMedianMs()-p.GetLatencyMs() > (far-near)/4
	})
}
