//go:build !race

package sim

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// verdictNetworks are the networks that TestVerdicts applies each fault to.
var verdictNetworks = []struct {
	name    string
	nodes   int
	view    int  // 0 for the default
	victims int  // nodes that a fault affects
	faultAt int  // in seconds; a network is idle after a minute
	quiet   bool // gossip.interval and signature.period are 10 s, and a run continues six times as long
}{
	{name: "3", nodes: 3, victims: 1, faultAt: 30},
	{name: "8", nodes: 8, victims: 1, faultAt: 30},
	{name: "8-idle", nodes: 8, victims: 1, faultAt: 90},
	{name: "6-quiet", nodes: 6, victims: 1, faultAt: 150, quiet: true},
	{name: "16", nodes: 16, victims: 2, faultAt: 20},
	{name: "24-full", nodes: 24, view: 18, victims: 2, faultAt: 20},
}

// verdictFaults are scenario actions, in which VICTIMS stands for the number of nodes affected.
var verdictFaults = []struct {
	name    string
	action  string
	seconds int  // how long the run continues
	fatal   bool // the victims must be declared dead
}{
	{name: "none", action: "loss 0%", seconds: 30},
	{name: "killed", action: "kill VICTIMS", seconds: 15, fatal: true},
	{name: "suspended", action: "stop VICTIMS", seconds: 15, fatal: true},
	{name: "stalled", action: "stall VICTIMS", seconds: 15, fatal: true},
	{name: "loss", action: "loss 10%", seconds: 30},
	{name: "lossy-link", action: "loss 40% VICTIMS", seconds: 30},
	{name: "one-way", action: "close VICTIMS", seconds: 30},
	{name: "one-way-at-times", action: "close VICTIMS for 5s every 10s", seconds: 30},
	{name: "firewall", action: "reject VICTIMS", seconds: 30},
	{name: "pauses", action: "stop VICTIMS for 3s every 4s", seconds: 30},
	{name: "outages", action: "block VICTIMS for 4s every 6s", seconds: 30},
}

// A verdictTally sums up the runs of one fault in one network.
type verdictTally struct {
	runs      int
	detected  int     // runs in which 99% of the observers declared the victims dead
	median    float64 // sum of those runs' median detection times, in seconds
	p99       float64 // sum of their 99th percentiles
	worst     float64 // largest of their 99th percentiles
	falseDead int
	falseLate int
	messages  float64 // sum of the runs' messages per node and second
	bytes     float64 // the same for bytes
}

// add counts one run. Its traffic is that of the last phase, and its detection times count only if 99% of the observers
// reached a verdict.
func (v *verdictTally) add(r *Report) {
	v.runs++
	v.falseDead += r.False.Dead
	v.falseLate += r.False.Late
	cost := r.Cost[len(r.Cost)-1]
	v.messages += cost.MessagesS
	v.bytes += cost.BytesS
	if len(r.Detection) == 0 || r.Detection[0].Dead.P99 == nil {
		return
	}
	dead := r.Detection[0].Dead
	v.detected++
	v.median += *dead.Median
	v.p99 += *dead.P99
	v.worst = max(v.worst, *dead.P99)
}

func (v *verdictTally) String() string {
	runs, detected := float64(v.runs), float64(max(1, v.detected))
	return fmt.Sprintf("detected=%d/%d median=%.2fs p99=%.2fs worst=%.2fs false_dead=%d false_late=%d messages=%.2f bytes=%.0f",
		v.detected, v.runs, v.median/detected, v.p99/detected, v.worst, v.falseDead, v.falseLate, v.messages/runs, v.bytes/runs)
}

// TestVerdicts measures detection times, false verdicts and traffic, for comparing two versions of the failure
// detector. VERDICTS_SEEDS sets the number of seeds. With -v it prints one line per fault and network:
//
//   - detected counts the runs in which 99% of the observers declared the affected nodes dead.
//   - median and p99 are the times until half or 99% of the observers did so, averaged over those runs, and worst is the
//     largest p99.
//   - false_dead and false_late count the verdicts on healthy nodes in all runs.
//   - messages and bytes are the traffic per node and second after the fault. The fault none gives that without one.
func TestVerdicts(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	seeds := envInt("VERDICTS_SEEDS", testenv.ByTier(1, 1, 30))
	for _, fault := range verdictFaults {
		for _, network := range verdictNetworks {
			t.Run(fault.name+"/"+network.name, func(t *testing.T) {
				action := strings.ReplaceAll(fault.action, "VICTIMS", strconv.Itoa(network.victims))
				length := network.faultAt + fault.seconds
				p := plan(fmt.Sprintf("nodes %d\njoined\nlength %ds\nat %ds %s", network.nodes, length, network.faultAt, action))
				p.View = network.view
				if network.quiet {
					p.Interval = 10 * time.Second
					p.Period = 10 * time.Second
					p.Length += 5 * time.Duration(fault.seconds) * time.Second
				}
				var tally verdictTally
				for seed := range seeds {
					tally.add(play(t, p, uint64(seed)+1))
				}
				t.Logf("%s/%s %s", fault.name, network.name, &tally)
				if fault.fatal && network.view == 0 && tally.detected < seeds {
					t.Errorf("the victims were declared dead in %d of %d runs, want all", tally.detected, seeds)
				}
			})
		}
	}
}
