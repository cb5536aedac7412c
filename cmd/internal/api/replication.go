package api

import (
	"fmt"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// The verdicts on whether a peer holds the same data as this node.
const (
	SyncSame      = "same"
	SyncDifferent = "different"
	SyncOff       = "off" // the peer does not replicate
	SyncUnknown   = "unknown"
)

const (
	capacityWarning = "the network holds more samples than a node can store, and some may have no replica"
	// CapacityAdvice is the remedy for samples that may have no replica.
	CapacityAdvice = "raise data.capacity, back up the nodes that load data, or load fewer samples"
)

// CapacityFields returns the row that warns of samples without a replica, if the node is over capacity.
func CapacityFields(overCapacity bool) []cli.Field {
	if !overCapacity {
		return nil
	}
	return []cli.Field{{Label: "capacity", Value: capacityWarning + "; " + CapacityAdvice}}
}

// ReplicationView holds the rates and the progress of a node's replication.
type ReplicationView struct {
	TakeRate    uint64 `json:"take_rate"` // recent bytes per second
	GiveRate    uint64 `json:"give_rate"`
	TakeLimited bool   `json:"take_limited"` // by this node's data.rate
	GiveLimited bool   `json:"give_limited"`
	Expected    uint64 `json:"expected"` // while samples are arriving, the most that an active peer has
}

func replicationOf(s *adminpb.Self) ReplicationView {
	return ReplicationView{s.GetTakeRate(), s.GetGiveRate(), s.GetTakeLimited(), s.GetGiveLimited(), s.GetDataExpected()}
}

// Rates describes the traffic in both directions.
func (r ReplicationView) Rates() string {
	return fmt.Sprintf("receiving %s, sending %s", health.ByteRate(r.TakeRate), health.ByteRate(r.GiveRate))
}

// Fields returns the rows for the progress and the limit of a node that has count samples, if they apply.
func (r ReplicationView) Fields(count uint64) (fields []cli.Field) {
	if r.Expected > count {
		fields = append(fields, cli.Field{Label: "progress",
			Value: fmt.Sprintf("%d of at least %d samples (%d%%)", count, r.Expected, 100*count/r.Expected)})
	}
	limited := "receiving and sending"
	switch {
	case !r.TakeLimited && !r.GiveLimited:
		return fields
	case !r.GiveLimited:
		limited = "receiving"
	case !r.TakeLimited:
		limited = "sending"
	}
	return append(fields, cli.Field{Label: "limit", Value: "this node's data.rate limits " + limited})
}
