package tui

import (
	"fmt"
	"math"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// percentReceived returns the share of the expected samples that this node has. It returns "" if the node has them all.
func percentReceived(self *adminpb.Self) string {
	n, expected := self.GetSignature().GetCount(), self.GetDataExpected()
	if expected <= n {
		return ""
	}
	return fmt.Sprintf("%.0f%%", math.Floor(100*float64(n)/float64(expected)))
}

// progressText says how far replication has come and whether this node's data.rate limits it. It
// returns "" if neither applies.
func progressText(self *adminpb.Self) string {
	var parts []string
	if percent := percentReceived(self); percent != "" {
		parts = append(parts, percent+" of "+thousands(self.GetDataExpected())+" samples")
	}
	switch receiving, sending := self.GetTakeLimited(), self.GetGiveLimited(); {
	case receiving && sending:
		parts = append(parts, "data.rate limits both ways")
	case receiving:
		parts = append(parts, "data.rate limits receiving")
	case sending:
		parts = append(parts, "data.rate limits sending")
	}
	return strings.Join(parts, "; ")
}

// replicationText formats the replication rates and the number of samples from peers.
func replicationText(self *adminpb.Self) string {
	text := fmt.Sprintf("in %s, out %s", health.ByteRate(self.GetTakeRate()), health.ByteRate(self.GetGiveRate()))
	if n := self.GetSignature().GetCount(); n > 0 {
		text += fmt.Sprintf("; %s of %s samples from peers", thousands(self.GetDataReceived()), thousands(n))
	}
	return text
}

// thousands abbreviates a count with k or M.
func thousands(n uint64) string {
	switch {
	case n < 1000:
		return fmt.Sprint(n)
	case n < 10_000 && n%1000 >= 100:
		return fmt.Sprintf("%d.%dk", n/1000, n%1000/100)
	case n < 1_000_000:
		return fmt.Sprintf("%dk", n/1000)
	}
	return fmt.Sprintf("%dM", n/1_000_000)
}
