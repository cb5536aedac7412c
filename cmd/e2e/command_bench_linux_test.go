package e2e

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// commandBenchSizes are the numbers of members among which commands are measured.
var commandBenchSizes = []int{3, 30}

// BenchmarkCommandStart compares the CPU time of g2g peers with that of serf members, and with that of the g2g binary
// at the absolute path BASELINE_BINARY if that is set. Each asks a member of its own network. Run it with
// -benchtime 1x. It takes about half a minute.
func BenchmarkCommandStart(b *testing.B) {
	testenv.NeedRoot(b, "create network namespaces")
	testenv.NeedPrograms(b, "serf", "ip", "nsenter")
	for _, members := range commandBenchSizes {
		b.Run(fmt.Sprint("members=", members), func(b *testing.B) {
			g2g, serf := startG2GRival(b, members), startSerfRival(b, members)
			listers := []*memberLister{
				newPeersLister(b, g2g),
				{name: "serf", rival: serf, words: []string{"serf", "members"}, alive: members},
			}
			if path := os.Getenv("BASELINE_BINARY"); path != "" {
				baseline := newPeersLister(b, startRivalOf(b, path, members))
				baseline.name = "baseline"
				listers = append(listers, baseline)
			}

			// The commands take turns, so that a busy machine affects them alike.
			const rounds = 100
			for range rounds {
				for _, l := range listers {
					l.run(b)
				}
			}

			b.ReportMetric(0, "ns/op")
			for i, l := range listers {
				b.ReportMetric(median(l.ms), l.name+"-ms")
				if i > 0 {
					b.ReportMetric(median(listers[0].ms)/median(l.ms), "g2g/"+l.name)
				}
			}
		})
	}
}

// A memberLister is a command that lists the members of a network.
type memberLister struct {
	name  string
	rival *rival
	words []string
	alive int       // how many members it must list as alive
	ms    []float64 // the CPU time of each run
}

func newPeersLister(b *testing.B, r *rival) *memberLister {
	first := r.members[0]
	words := []string{copyOfBinary(b, first.binary), "peers", "--dir", first.dir}
	return &memberLister{name: "g2g", rival: r, words: words, alive: len(r.members) - 1}
}

// run runs the command once, and records its CPU time.
func (l *memberLister) run(b *testing.B) {
	out, cpu := l.rival.runOnHost(b, l.words...)
	if alive := strings.Count(out, " alive"); alive != l.alive {
		b.Fatalf("%s lists %d members as alive, want %d:\n%s", l.name, alive, l.alive, out)
	}
	l.ms = append(l.ms, cpu.Seconds()*1e3)
}

// runOnHost runs a program on the rival's host, and returns its output and CPU time. It does not use nsenter, whose time
// would count too.
func (r *rival) runOnHost(b *testing.B, words ...string) (output string, cpu time.Duration) {
	c := (&site{t: b}).command(words[0], words[1:]...)
	var out []byte
	err := onHost(r.host, func() (err error) {
		out, err = c.CombinedOutput()
		return err
	})
	if err != nil {
		b.Fatalf("%s: %v: %s", words, err, out)
	}
	return string(out), c.ProcessState.UserTime() + c.ProcessState.SystemTime()
}

// BenchmarkBroadcastCost compares what a broadcast costs each member with what a user event costs each agent of Serf.
// Run it with -benchtime 1x. It takes about 80 seconds.
//
// The members send four messages a second. The figures exclude the commands that send them, and what the members use
// in the same time without messages. Gossip runs at full pace throughout.
func BenchmarkBroadcastCost(b *testing.B) {
	testenv.NeedRoot(b, "create network namespaces")
	testenv.NeedPrograms(b, "serf", "ip", "nsenter")
	for _, members := range commandBenchSizes {
		b.Run(fmt.Sprint("members=", members), func(b *testing.B) { benchmarkBroadcastCost(b, members) })
	}
}

func benchmarkBroadcastCost(b *testing.B, members int) {
	const (
		messages = 40
		spacing  = 250 * time.Millisecond
		pause    = 32 // ticks without a message
		tail     = 4  // ticks in which Serf still repeats the last message
	)
	g2g, serf := startG2GRival(b, members), startSerfRival(b, members)
	rivals := [2]*rival{g2g, serf}

	// measure lasts for a number of ticks, and sends a message in each of the first ones. It returns each rival's totals
	// per second, and the seconds.
	measure := func(ticks, sends int) (rates [2][]float64, seconds float64) {
		ticker := time.NewTicker(spacing)
		defer ticker.Stop()
		began := time.Now()
		before := [2][]float64{g2g.totals(), serf.totals()}
		for i := range ticks {
			if i < sends {
				// The senders take turns, because a node limits its own broadcasts.
				name, sender := fmt.Sprint("deploy", i), g2g.members[i%members]
				g2g.runOnHost(b, sender.binary, "broadcast", "--dir", sender.dir, name, "v1")
				serf.runOnHost(b, "serf", "event", "-coalesce=false", fmt.Sprintf("-rpc-addr=127.0.0.%d:7373", i%members+1), name, "v1")
			}
			<-ticker.C
		}

		seconds = time.Since(began).Seconds()
		for i, r := range rivals {
			for figure, total := range r.totals() {
				rates[i] = append(rates[i], (total-before[i][figure])/seconds)
			}
		}
		return rates, seconds
	}

	measure(pause, 0) // the networks settle
	before, _ := measure(pause, 0)
	during, seconds := measure(messages+tail, messages)
	after, _ := measure(pause, 0)

	for i := range messages {
		name := fmt.Sprint("deploy", i)
		g2g.awaitLogs(b, `msg=broadcast .*\b`+name+`\b`)
		serf.awaitLogs(b, `user-event: `+name+`\b`)
	}

	b.ReportMetric(0, "ns/op")
	for figure, unit := range []string{"KB", "packets", "ms"} {
		var cost [2]float64
		for i := range rivals {
			background := (before[i][figure] + after[i][figure]) / 2
			cost[i] = (during[i][figure] - background) * seconds / messages / float64(members)
		}
		b.ReportMetric(cost[0], "g2g-"+unit)
		b.ReportMetric(cost[1], "serf-"+unit)
		b.ReportMetric(cost[0]/cost[1], "ratio-"+unit)
	}
}
