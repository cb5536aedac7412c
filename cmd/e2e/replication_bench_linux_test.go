package e2e

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// BenchmarkReplication copies samples of 768 values between nodes that are 100 ms apart, with
// data.rate at its maximum. It reports the rate of one receiver from its first samples on, and the
// largest anonymous memory of a sender and of a receiver. Run it with -benchtime 1x.
//
// The delay is added above TCP, and memory is sampled every 20 ms. The benchmark takes about four minutes.
func BenchmarkReplication(b *testing.B) {
	for _, c := range []struct {
		name                        string
		senders, receivers, samples int
		distinct                    bool // each sender has a part of the samples, instead of all
	}{
		{"pair", 1, 1, 20_000, false},
		{"pair-full", 1, 1, 100_000, false},
		{"seven-copies", 7, 1, 21_000, false},
		{"seven-parts", 7, 1, 21_000, true},
		{"seven-receivers", 1, 7, 20_000, false},
	} {
		b.Run(c.name, func(b *testing.B) {
			sites := distantSites(b, buildG2G(b), c.senders+c.receivers)
			for i, s := range sites[:c.senders] {
				from, n := 0, c.samples
				if c.distinct {
					from, n = i*n/c.senders, n/c.senders
				}
				if _, err := loadSeries(s, from, n); err != nil {
					b.Fatal(err)
				}
				s.stop() // to release the memory of the load
				s.start()
			}
			await(b, sites, fmt.Sprintf("alive==%d", len(sites)-1))
			for _, s := range sites {
				s.run("config", "set", "data.rate", "64MiB")
			}
			b.ResetTimer()
			took, peaks := awaitSamples(b, sites, c.senders, c.samples)
			b.ReportMetric(float64(c.samples)*768*4/1e6/took.Seconds(), "MB/s")
			b.ReportMetric(float64(peaks[0]), "sender-MiB")
			b.ReportMetric(float64(peaks[1]), "receiver-MiB")
			for _, s := range sites {
				if log, _ := os.ReadFile(s.log); strings.Contains(string(log), "msg=dead") {
					b.Errorf("%s reported a peer as dead", s.name)
				}
			}
		})
	}
}

// BenchmarkBaselineFirstCopy compares the time of a first copy of 10,000 samples with that of the g2g binary at the absolute
// path BASELINE_BINARY, in the setting of BenchmarkReplication. Each iteration is one run of both, so use -benchtime 5x.
func BenchmarkBaselineFirstCopy(b *testing.B) {
	baseline := os.Getenv("BASELINE_BINARY")
	if baseline == "" {
		b.Skip("BASELINE_BINARY is not set")
	}
	binaries := [2]string{buildG2G(b), baseline}
	for _, senders := range []int{1, 3} {
		b.Run(fmt.Sprint("senders=", senders), func(b *testing.B) {
			var ratios []float64
			for b.Loop() {
				var seconds [2]float64
				first := len(ratios) % 2 // each build runs first equally often
				for _, i := range []int{first, 1 - first} {
					seconds[i] = timeFirstCopy(b, binaries[i], senders).Seconds()
				}
				b.Logf("%.2f s, baseline %.2f s", seconds[0], seconds[1])
				ratios = append(ratios, seconds[0]/seconds[1])
			}
			b.Logf("ratio %.3f (%.3f to %.3f) in %d runs", median(ratios), slices.Min(ratios), slices.Max(ratios), len(ratios))
		})
	}
}

// timeFirstCopy returns how long one receiver takes to copy the samples that all senders have.
func timeFirstCopy(b *testing.B, binary string, senders int) time.Duration {
	const samples = 10_000
	sites := distantSites(b, binary, senders+1)
	for _, s := range sites[:senders] {
		if _, err := loadSeries(s, 0, samples); err != nil {
			b.Fatal(err)
		}
	}
	await(b, sites, fmt.Sprintf("alive==%d", senders))
	for _, s := range sites {
		s.run("config", "set", "data.rate", "64MiB")
	}
	took, _ := awaitSamples(b, sites, senders, samples)
	for _, s := range sites {
		s.kill()
	}
	return took
}

// distantSites returns a network whose nodes run a binary, are 100 ms apart, and do not replicate yet.
func distantSites(b *testing.B, binary string, n int) (sites []*site) {
	for i := range n {
		s, link := newSite(b, fmt.Sprint("n", i)), listenLoopback(b)
		s.binary = binary
		s.env = []string{"G2G_GOSSIP_ADVERTISE=" + link.Addr().String()}
		if i == 0 {
			s.found()
		} else {
			s.join(sites[0])
		}
		s.run("config", "set", "data.rate", "0")
		s.start()
		s.flags[1] = s.ready["gossip"] // the value of --listen, so that a restart keeps the port
		go relayDelayed(link, s.ready["gossip"], 50*time.Millisecond)
		sites = append(sites, s)
	}
	return sites
}

// awaitSamples waits until the sites after the senders have all samples. It returns how long that
// took since the first arrived, and the largest anonymous memory of a sender and a receiver, in MiB.
func awaitSamples(b *testing.B, sites []*site, senders, samples int) (took time.Duration, peaks [2]int) {
	var began time.Time
	done := make(chan struct{})
	measured := make(chan [2]int, 1)
	go func() {
		var peaks [2]int
		for tick := time.Tick(20 * time.Millisecond); ; {
			for i, s := range sites {
				role := min(1, i/senders) // 0 for a sender, 1 for a receiver
				peaks[role] = max(peaks[role], s.anonymousMemory())
			}
			select {
			case <-tick:
			case <-done:
				measured <- peaks
				return
			}
		}
	}()
	defer func() { close(done); peaks = <-measured }()
	pollUntil(b, 2*time.Minute, func() (missing error) {
		for _, s := range sites[senders:] {
			s.ask(func(ctx context.Context, c *api.Client) error {
				stat, err := c.RPC.DataStat(ctx, &adminpb.DataStatRequest{})
				if began.IsZero() && stat.GetCount() > 0 {
					began = time.Now()
				}
				if int(stat.GetCount()) < samples {
					missing = fmt.Errorf("%s has %d samples", s.name, stat.GetCount())
				}
				return err
			})
		}
		return missing
	})
	return time.Since(began), peaks
}

// anonymousMemory returns the node's resident memory without mapped files, in MiB.
func (s *site) anonymousMemory() int {
	var kib int
	data, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", s.process.Process.Pid))
	_, rest, _ := strings.Cut(string(data), "RssAnon:")
	_, _ = fmt.Sscan(rest, &kib) // fails if the node has ended, which awaitSamples reports
	return kib >> 10
}
