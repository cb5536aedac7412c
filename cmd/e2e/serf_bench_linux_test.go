package e2e

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A rival is a network of one product on the loopback interface of its own host.
type rival struct {
	host    *host
	members []*site
	failed  string // matches the log line that declares a member failed, with %s for its name
}

// BenchmarkSerf runs 32 nodes beside 32 Serf agents, both with encryption and default timing. It compares
// their cost when idle, and the time until all members have detected a failure. Run it with -benchtime 1x.
//
// Each product has its own network namespace, so that its traffic is counted separately. After measuring the idle cost,
// the benchmark kills three members and suspends three, 70 s apart, and prints the median times. It takes about 17
// minutes.
func BenchmarkSerf(b *testing.B) {
	const members, rounds = 32, 3
	testenv.NeedRoot(b, "create network namespaces")
	testenv.NeedPrograms(b, "serf", "ip", "nsenter")
	rivals := [2]*rival{startG2GRival(b, members), startSerfRival(b, members)}
	report := func(figure string, g2gAndSerf [2]float64) {
		fmt.Printf("%-32s g2g %7.2f  Serf %7.2f  ratio %.2f\n", figure, g2gAndSerf[0], g2gAndSerf[1], g2gAndSerf[0]/g2gAndSerf[1])
	}

	letPass(4 * time.Minute) // until both networks are idle
	costs := idleCosts(rivals[:], 3*time.Minute)
	for i, figure := range []string{"KB sent per second", "packets per second", "CPU, ms per second"} {
		report(figure, [2]float64{costs[0][i], costs[1][i]})
	}
	for _, measure := range []string{"Rss", "Anonymous"} {
		report("memory, MB ("+measure+")", [2]float64{rivals[0].memory(measure), rivals[1].memory(measure)})
	}

	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
		var seconds [2][]float64
		for range rounds {
			var both sync.WaitGroup
			for i, r := range rivals {
				both.Go(func() { seconds[i] = append(seconds[i], r.detect(b, signal).Seconds()) })
			}
			both.Wait()
			letPass(70 * time.Second) // until g2g is idle again
		}
		report(fmt.Sprintf("seconds to detect %q", signal), [2]float64{median(seconds[0]), median(seconds[1])})
		b.Logf("%s: g2g %.1f, Serf %.1f", signal, seconds[0], seconds[1])
	}
}

// letPass waits for a time that is part of a measurement.
func letPass(d time.Duration) {
	ticker := time.NewTicker(d)
	defer ticker.Stop()
	<-ticker.C
}

// idleCosts measures the rates of [rival.totals] for each network, per member and second.
func idleCosts(rivals []*rival, period time.Duration) (costs [][]float64) {
	for _, r := range rivals {
		costs = append(costs, r.totals())
	}
	letPass(period)
	for i, r := range rivals {
		for figure, total := range r.totals() {
			costs[i][figure] = (total - costs[i][figure]) / period.Seconds() / float64(len(r.members))
		}
	}
	return costs
}

func startG2GRival(b *testing.B, n int) *rival { return startRivalOf(b, buildG2G(b), n) }

// startRivalOf starts a network of nodes that run a g2g binary.
func startRivalOf(b *testing.B, binary string, n int) *rival {
	r := &rival{host: newHost(b), failed: `msg=dead .* name=%s\b`}
	for i := range n {
		s := newSite(b, fmt.Sprint("n", i))
		s.enter, s.binary = r.host.enter(), binary
		r.members = append(r.members, s)
	}
	network(b, r.members)
	return r
}

func startSerfRival(b *testing.B, n int) *rival {
	r, key := &rival{host: newHost(b), failed: `EventMemberFailed: %s\b`}, strings.Repeat("A", 43)+"="
	address := func(i, port int) string { return fmt.Sprintf("127.0.0.%d:%d", i+1, port) } // the namespace is private
	for i := range n {
		s := newSite(b, fmt.Sprint("n", i))
		s.enter = r.host.enter()
		log, err := os.Create(s.log)
		if err != nil {
			b.Fatal(err)
		}
		s.process = s.command("serf", "agent", "-node", s.name, "-encrypt", key, "-bind", address(i, 7946),
			"-rpc-addr", address(i, 7373), "-retry-join", address(0, 7946), "-retry-interval", "1s")
		s.process.Stdout = log
		if s.in, err = s.process.StdinPipe(); err == nil {
			err = s.process.Start()
		}
		_ = log.Close()
		if err != nil {
			b.Fatal(err)
		}
		r.members = append(r.members, s)
	}
	for _, s := range r.members {
		r.awaitLogs(b, `EventMemberJoin: `+s.name+`\b`)
	}
	return r
}

// awaitLogs returns once the log of every member matches a pattern.
func (r *rival) awaitLogs(b *testing.B, pattern string) {
	line, deadline, ticker := regexp.MustCompile(pattern), time.Now().Add(2*time.Minute), time.NewTicker(20*time.Millisecond)
	defer ticker.Stop()
	for _, s := range r.members {
		for log, _ := os.ReadFile(s.log); !line.Match(log); log, _ = os.ReadFile(s.log) {
			if (<-ticker.C).After(deadline) {
				b.Errorf("%s has not logged %s", s.name, pattern)
				return
			}
		}
	}
}

// detect sends a signal to the last member, and returns the time until all others have declared it failed.
func (r *rival) detect(b *testing.B, signal syscall.Signal) time.Duration {
	victim := r.members[len(r.members)-1]
	r.members = r.members[:len(r.members)-1]
	began := time.Now()
	if err := victim.process.Process.Signal(signal); err != nil {
		b.Error(err)
	}
	r.awaitLogs(b, fmt.Sprintf(r.failed, victim.name))
	return time.Since(began)
}

// totals returns the KB and the packets that the members have sent, and their CPU time in milliseconds.
func (r *rival) totals() []float64 {
	var bytes, packets float64
	var cpu time.Duration
	data, err := os.ReadFile(fmt.Sprintf("/proc/%d/net/dev", r.host.id))
	_, counters, _ := strings.Cut(string(data), "lo:")
	if _, scanErr := fmt.Sscan(counters, &bytes, &packets); err != nil || scanErr != nil {
		r.host.t.Fatal(err, scanErr)
	}
	for _, s := range r.members {
		cpu += s.cpuTime()
	}
	return []float64{bytes / 1e3, packets, cpu.Seconds() * 1e3}
}

// memory returns the median of the members' memory usage in MB.
func (r *rival) memory(measure string) float64 {
	var all []float64
	for _, s := range r.members {
		all = append(all, s.memoryMB(measure))
	}
	return median(all)
}
