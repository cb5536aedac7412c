package e2e

import (
	"fmt"
	"os/exec"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/bench"
)

// BenchmarkOverload starves 100 nodes of CPU for a minute, and prints their load until it has had time
// to return to idle. The nodes share one core. Run it with -benchtime 1x.
//
// The nodes run at the lowest priority, and 32 busy loops starve them. The benchmark takes about six minutes.
func BenchmarkOverload(b *testing.B) {
	const nodes, competitors, step = 100, 32, 10 * time.Second
	oneCore := []string{"taskset", "-c", "0"}
	var sites []*site
	for i := range nodes {
		s := newSite(b, fmt.Sprint("node-", i))
		s.enter = append([]string{"nice", "-n", "19"}, oneCore...)
		sites = append(sites, s)
	}
	network(b, sites)
	var all proxyPair
	for _, s := range sites {
		all.pids = append(all.pids, s.process.Process.Pid)
	}
	ticker := time.NewTicker(step)
	defer ticker.Stop()
	// cores waits for some steps, and returns how many cores the nodes used on average during that time.
	cores := func(steps int) float64 {
		began, before := time.Now(), all.cpu()
		for range steps {
			<-ticker.C
		}
		return (all.cpu() - before).Seconds() / time.Since(began).Seconds()
	}
	cores(4) // a new network is busy setting up connections
	idle := cores(2)
	fmt.Printf("idle        %.2f cores\n", idle)

	var busy []*exec.Cmd
	for range competitors {
		c := exec.Command(oneCore[0], oneCore[1], oneCore[2], "sh", "-c", "while :; do :; done")
		bench.KillWithParent(c)
		if err := c.Start(); err != nil {
			b.Fatal(err)
		}
		busy = append(busy, c)
	}
	fmt.Printf("starved     %.2f cores\n", cores(6))
	for _, c := range busy {
		_ = c.Process.Kill()
	}
	for i := range 8 {
		load := cores(1)
		fmt.Printf("after %2.0f s  %.2f cores  %.2f of idle\n", (time.Duration(i+1) * step).Seconds(), load, load/idle)
	}
	for _, c := range busy {
		_ = c.Wait() // it was killed
	}
	await(b, sites, fmt.Sprintf("alive==%d", nodes-1))
}
