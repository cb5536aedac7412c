package integration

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
		servers, caller, callLog := nw.startEchoProviders(2)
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
			served[s.ID().String()] = strings.Count(callLog.who(work), s.name)
		}
		balancers := caller.status().GetBalancers()
		if len(balancers) != 1 || balancers[0].GetService() != "test.Echo" || balancers[0].GetCalls() != calls ||
			balancers[0].GetOverflow() != 0 {
			nw.t.Fatalf("got balancers %v, want one for test.Echo with %d calls and no overflow", balancers, calls)
		}
		for _, p := range balancers[0].GetProviders() {
			wantCalls := served[p.GetId()]
			wantMs := float64((work + 2*delay).Milliseconds()) // the work and one round trip
			wrongCount := int(p.GetCalls()) != wantCalls || math.Abs(p.GetShare()-float64(wantCalls)/calls) > 0.1
			wrongTime := math.Abs(p.GetResponseMs()-wantMs) > 2
			if wrongCount || wrongTime || p.GetFailures() != 0 || p.GetRunning() != 0 || p.GetCondition() != "" {
				t.Errorf("got provider stats %v, want %d successful calls of %v ms each", p, wantCalls, wantMs)
			}
		}
		_ = conn.Close()
		if balancers := caller.status().GetBalancers(); len(balancers) > 0 {
			t.Errorf("after the client has closed: got balancers %v, want none", balancers)
		}
	})
}
