package tui

import (
	"fmt"
	"math"
	"slices"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// dataVerdict says how this node's data compare with those of its peers. It returns nil if no data are in use.
func dataVerdict(s *scene) phrase {
	switch {
	case s.snap.GetSelf().GetDataOverCapacity():
		return overCapacityVerdict()
	case s.snap.GetSelf().GetDataReplicated():
		const st = bold | good
		return phrase{say(3, word{st, "data replicated in shares"}), say(0, word{st, "replicated"})}
	case !s.snap.hasData:
		return nil
	case s.snap.byHash:
		return hashVerdict(s)
	}
	return thresholdVerdict(s)
}

// hashVerdict is the dataVerdict for data with a hash. It says "in sync" only if the node does.
func hashVerdict(s *scene) phrase {
	self := s.snap.GetSelf()
	sync := self.GetDataSync()
	outliers := s.snap.outliers
	same := s.snap.peersWithSync(syncSame)
	off := s.snap.peersWithSync(syncOff)
	peers := s.snap.dataPeers()

	switch {
	case sync != syncSame && percentReceived(self) != "":
		return receivingVerdict(s)
	case sync == syncDifferent: // before the outliers, which last and would hide it
		return differsVerdict(s)
	case len(outliers) > 0:
		return outlierVerdict(outliers, divergence(outlierLevel, divergenceOf(outliers[0])))
	case sync == syncSame && len(same) > 0: // the peers that agreed may all have gone silent
		return namingOffPeers(s, inSyncVerdict(len(same), len(peers)), off)
	case len(peers) == 0:
		return noDataVerdict()
	case sync == syncOff:
		return offVerdict(s, "on this node")
	}

	// An active peer without a verdict may replicate, so "no peer" would be wrong.
	pending := peersWhere(s.snap.peersWithSync(syncUnknown), func(p *adminpb.Peer) bool { return running(p) && p.GetActive() })
	if len(off) > 0 && len(same)+len(pending) == 0 {
		return offVerdict(s, "on "+somePeers(off, 1))
	}

	unknown := phrase{say(3, word{dim, "data sync unknown"}), say(0, word{dim, "data ?"})}
	if len(pending) == 0 {
		return unknown
	}
	return append(phrase{say(8, word{dim, "data sync unknown for " + somePeers(pending, 1)})}, unknown...)
}

// inSyncVerdict says that the data are in sync, and with how many peers unless that is all of them.
func inSyncVerdict(covered, all int) phrase {
	const st = bold | good
	if covered == all {
		return phrase{say(3, word{st, "data in sync"}), say(0, word{st, "in sync"})}
	}
	return phrase{
		say(4, word{st, fmt.Sprintf("data in sync with %d of %d", covered, all)}),
		say(0, word{st, fmt.Sprintf("in sync (%d/%d)", covered, all)}),
	}
}

// namingOffPeers adds longer variants to a phrase, which name the peers that do not replicate and give their divergence.
func namingOffPeers(s *scene, p phrase, off []*adminpb.Peer) phrase {
	if len(off) == 0 {
		return p
	}
	noted := func(rank int, v variant, note string) variant {
		return say(rank, slices.Concat(v.words, []word{{plain, note}})...)
	}
	who := somePeers(off, 1)
	note := "; replication off on " + who
	longer := phrase{noted(7, p[0], note), noted(4, p[len(p)-1], "; "+who+" not replicating")}
	if mean := s.snap.meanDivergenceOf(off); !math.IsNaN(mean) {
		longer = slices.Insert(longer, 0, noted(9, p[0], note+", divergence "+divergence(offLevel, mean)))
	}
	return append(longer, p...)
}

// differsVerdict gives the mean divergence of the peers whose data differ, and its trend.
func differsVerdict(s *scene) phrase {
	peers := s.snap.peersWithSync(syncDifferent)
	from := ""
	if len(peers) == 1 {
		from = " from " + somePeers(peers, 1)
	} else if len(peers) > 1 {
		from = " from " + health.Count(len(peers), "peer")
	}
	st := s.dataStyle(bold | warn)
	label := word{plain, "data "}
	mean := s.snap.meanDivergenceOf(peers)
	if math.IsNaN(mean) { // one side is empty, or the dimensions differ
		return phrase{say(4, label, word{st, "differs" + from}), say(0, label, word{st, "differs"})}
	}
	value := divergence(differsLevel, mean)
	direction := s.hashTrend(peers)
	if s.syncing(mean) {
		return phrase{
			say(9, label, word{st, "syncing, differs" + from + " by " + value + ", " + direction.word}),
			say(4, label, word{st, "syncing " + value + " " + direction.arrow}),
			say(0, word{st, "syncing " + value + direction.arrow}),
			say(0, word{st, "syncing"}),
		}
	}
	return phrase{
		say(9, label, word{st, "differs" + from + " by " + value + ", " + direction.word}),
		say(4, label, word{st, "differs " + value + " " + direction.arrow}),
		say(0, word{st, "differs " + value + direction.arrow}),
		say(0, word{st, "differs"}),
	}
}

// offVerdict says where replication is off, and by how much the data differ if the divergence shows that they do. It is no
// warning, because that is a setting.
func offVerdict(s *scene, where string) phrase {
	label := word{plain, "replication off"}
	long := word{plain, "data replication off " + where}
	peers := s.snap.dataPeers()
	mean := s.snap.meanDivergenceOf(peers)
	if math.IsNaN(mean) || mean <= roundingError {
		return phrase{say(8, long), say(0, label)}
	}
	value := divergence(offLevel, mean)
	direction := s.hashTrend(peers)
	return phrase{
		say(9, word{plain, "data "}, word{bold, "differs by " + value + ", " + direction.word}, word{plain, "; replication off " + where}),
		say(4, word{plain, "data "}, word{bold, "differs " + value + " " + direction.arrow}, word{plain, ", replication off"}),
		say(0, label, word{bold, " " + value + direction.arrow}),
		say(0, label),
	}
}

// outlierVerdict names the first of the outliers, whose divergence is value.
func outlierVerdict(outliers []*adminpb.Peer, value string) phrase {
	who := somePeers(outliers, 1)
	long := "▲ data outlier: " + who + " diverges by " + value
	if len(outliers) > 1 {
		long = "▲ data outliers: " + who + " diverge by up to " + value
	}
	return phrase{
		say(7, word{bold | bad, long}),
		say(1, word{bold | bad, "▲ data outlier " + who + " " + value}),
		say(0, word{bold | bad, "▲ outlier " + who}),
	}
}

// receivingVerdict gives the progress of replication. It is a warning only if samples have stopped arriving.
func receivingVerdict(s *scene) phrase {
	self := s.snap.GetSelf()
	st := bold
	if self.GetTakeRate() == 0 {
		st = s.dataStyle(bold | warn)
	}
	brief := word{st, "receiving " + percentReceived(self)}
	return phrase{say(8, word{st, "receiving " + progressText(self)}), say(3, word{plain, "data "}, brief), say(0, brief)}
}

// overCapacityVerdict warns that the network has more samples than a node can store.
func overCapacityVerdict() phrase {
	const st = bold | warn
	return phrase{
		say(7, word{st, "▲ data over capacity: samples may have no replica"}),
		say(1, word{st, "▲ samples may have no replica"}),
		say(0, word{st, "▲ over capacity"}),
	}
}

func noDataVerdict() phrase {
	return phrase{say(8, word{dim, "no data to compare"}), say(0, word{dim, "data -"})}
}
