package health

import (
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// SettlingTime is how long a node measures a peer before it relies on the peer's latency group. The
// first few measurements can be distorted by the load of starting up.
const SettlingTime = 2 * time.Minute

// ProvisionalGroups reports whether the latency groups are likely to change as measurements arrive:
// more than a quarter of the peers in the query order have no group or are newer than SettlingTime.
func ProvisionalGroups(s *adminpb.Snapshot) bool {
	queried, unsettled := 0, 0
	for _, p := range s.GetPeers() {
		if p.GetPosition() == 0 {
			continue
		}
		queried++
		known := min(s.GetSelf().GetUptimeMs(), s.GetTimeMs()-p.GetFirstSeenMs())
		if p.GetGroup() == "" || known < SettlingTime.Milliseconds() {
			unsettled++
		}
	}
	return 4*unsettled > queried
}
