package tui

import (
	"fmt"
	"math"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// A band holds the peers whose data are at the same level.
type band struct {
	level word
	value string // their mean divergence
	peers []*adminpb.Peer
}

// bands returns the bands that have peers, the most serious first.
func (p *snapshot) bands() (bands []band) {
	if p.byHash {
		bands = p.hashBands()
	} else {
		bands = p.thresholdBands()
	}
	for _, b := range bands {
		slices.SortStableFunc(b.peers, func(a, b *adminpb.Peer) int { return compareNames(name(a), name(b)) })
	}
	return slices.DeleteFunc(bands, func(b band) bool { return len(b.peers) == 0 })
}

// drawData shows which peers' data differ from this node's, and the state of replication.
func drawData(a area, s *scene) {
	in := panel(a, s.framed(), "Data divergence", meanWords(s))
	self := s.snap.GetSelf()
	y := 0
	if self.GetDataOverCapacity() {
		drawPhrases(in.at(0, 0, in.w, 1), overCapacityVerdict())
		y++
	}

	progress := progressText(self)
	bands := s.snap.bands()
	// Leave one line for the replication rates and one for any progress, but not at the cost of the first band.
	rows := max(1, in.h-y-1-min(1, len(progress)))
	for _, b := range bands[:min(len(bands), rows)] {
		x := in.put(0, y, s.dataStyle(b.level.style), pad(b.level.text, 9))
		x = in.put(x, y, plain, pad(b.value, 6))
		in.put(x, y, plain, fitNames(b.peers, in.w-x))
		y++
	}
	if len(bands) == 0 {
		in.put(0, y, dim, "no data to compare")
		y++
	}

	if progress != "" {
		in.put(0, y, plain, fit(progress, in.w))
		y++
	}

	replication := []string{replicationText(self)}
	if s.snap.byHash && self.GetDataSync() == syncOff {
		replication = []string{"replication is off on this node"}
	}
	if width(replication[0]) > in.w {
		replication = strings.Split(replication[0], "; ")
	}
	for i, line := range replication {
		in.put(0, y+i, dim, fit(line, in.w))
	}
}

// meanWords returns the mean divergence from all peers and its trend, for the border of the panel.
func meanWords(s *scene) []word {
	mean := meanDivergence(s.snap.Snapshot)
	if math.IsNaN(mean) {
		return nil
	}
	if !s.snap.byHash {
		return []word{{s.dataStyle(thresholdLevel(mean).style), "mean " + divergenceText(mean) + " " + s.thresholdTrend(mean).arrow}}
	}
	level := offLevel
	direction := s.hashTrend(s.snap.GetPeers())
	switch sync := s.snap.GetSelf().GetDataSync(); {
	case sync == syncDifferent:
		level = differsLevel
	case sync == syncSame && len(s.snap.peersWithSync(syncOff)) == 0:
		level, direction = inSyncLevel, settled
	}
	return []word{{s.dataStyle(level.style), "mean " + divergence(level, mean) + " " + direction.arrow}}
}

// fitNames lists as many peers as fit in width w, and counts the others.
func fitNames(peers []*adminpb.Peer, w int) string {
	// A name takes at least three cells with its separator, which limits how many can fit.
	n := min(len(peers), max(1, w/3))
	for n > 1 && width(somePeers(peers[:n], n)+andMore(len(peers)-n)) > w {
		n--
	}
	return somePeers(peers, n)
}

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
