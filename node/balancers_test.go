package node

import (
	"math"
	"strings"
	"testing"
	"time"
)

// The admin API reports what the providers saw of a Go client's calls.
func TestBalancerStatsMatchTheProviders(t *testing.T) {
	const calls, work, delay = 40, 20 * time.Millisecond, 5 * time.Millisecond
	runNetwork(t, delay, func(nw *testNetwork) {
		servers, caller, h := nw.startEchoProviders(2)
		defer stopAll(append(servers, caller))
		conn := caller.newClient("test.Echo")
		defer conn.Close()
		for range calls {
			if err := callEcho(conn, work); err != nil {
				nw.t.Fatal(err)
			}
		}
		served := map[string]int{}
		for _, s := range servers {
			served[s.ID().String()] = strings.Count(h.who(work), s.name)
		}
		all := caller.status().GetBalancers()
		if len(all) != 1 || all[0].GetService() != "test.Echo" || all[0].GetCalls() != calls || all[0].GetOverflow() != 0 {
			nw.t.Fatalf("got balancers %v, want one for test.Echo with %d calls and no overflow", all, calls)
		}
		for _, p := range all[0].GetProviders() {
			n, ms := served[p.GetId()], float64((work + 2*delay).Milliseconds())
			if int(p.GetCalls()) != n || math.Abs(p.GetShare()-float64(n)/calls) > 0.1 || math.Abs(p.GetResponseMs()-ms) > 2 ||
				p.GetFailures() != 0 || p.GetRunning() != 0 || p.GetCondition() != "" {
				t.Errorf("got provider stats %v, want %d successful calls of %v ms each", p, n, ms)
			}
		}
		_ = conn.Close()
		if all := caller.status().GetBalancers(); len(all) > 0 {
			t.Errorf("after the client has closed: got balancers %v, want none", all)
		}
	})
}
