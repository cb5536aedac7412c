package balance

import (
	"time"

	"github.com/g2g-net/g2g/pki"
)

// A Condition says why a provider gets fewer calls than its distance alone would give it.
type Condition string

// The conditions. The empty one means that nothing holds the provider back.
const (
	Busy        Condition = "busy"        // calls queue there
	Slow        Condition = "slow"        // it responds much later than others, even without a queue
	Failing     Condition = "failing"     // it refuses calls, or fails more of them than others
	Unreachable Condition = "unreachable" // the connection to it has failed
	Unhealthy   Condition = "unhealthy"   // it has withdrawn the service
)

// A Report describes where the calls of one balancer go. Recent figures cover about the last ten seconds
// in which there were calls.
type Report struct {
	Providers []ProviderReport // those that have had calls or have a condition, in order of preference
	LastCall  time.Time        // when the latest call began

	// Overflow is the fraction of recent calls that went beyond the nearest group, and Cause is the
	// condition of that group. Both are zero unless calls are overflowing now.
	Overflow float64
	Cause    Condition
}

// A ProviderReport describes one provider as one balancer sees it.
type ProviderReport struct {
	ID              pki.ID
	Condition       Condition
	Running         int           // calls, streams and tunnels in flight
	Calls, Failures uint64        // since the balancer learned of the provider
	Share           float64       // of recent calls, from 0 to 1
	FailureRate     float64       // of its recent calls, from 0 to 1
	ResponseTime    time.Duration // recent mean, including the RTT; zero if no call was timed
}
