package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// Six processes, each with an embedded node and a service, call each other continuously while their certificates rotate every few
// seconds and their connections are replaced. No unary call may fail, although callers do not retry, and no stream may end.
// ROTATE_SECONDS sets the length of a round. A busy machine runs more rounds, until there was enough activity.
func TestRotationLosesNoCallBetweenProcesses(t *testing.T) {
	testenv.Long(t)
	seconds := envInt(t, "ROTATE_SECONDS", 15)
	sites := make([]*site, 6)
	for i := range sites {
		sites[i] = newSite(t, fmt.Sprint("n", i))
		sites[i].program = "g2g-echo"
	}
	network(t, sites)
	const maxRounds = 5
	var sum loadView
	rotations, rounds, enough := 0, 0, false
	for ; !enough && rounds < maxRounds; rounds++ {
		beginLoad(t, sites)
		rotations += rotateInTurn(sites, time.Duration(seconds)*time.Second)
		sum = endLoad(t, sites) // fails the test if a call or a stream has failed
		// Six nodes have 30 directed pairs, so more than 30 shows that certificates and connections were replaced.
		enough = sum.Calls > 0 && sum.Messages > 0 && sum.Connections > 30 && sum.Certificates > 30
	}
	await(t, sites, "alive==5")
	t.Logf("%d s: %d unary calls, %d failed, at most %.0f ms late; %d messages on streams; %d rotations; "+
		"calls came with %d certificates on %d connections (30 without any rotation)",
		rounds*seconds, sum.Calls, sum.Failed, sum.LatestMS, sum.Messages, rotations, sum.Certificates, sum.Connections)
	if !enough {
		t.Error("too few calls, rotations or new connections for a meaningful result")
	}
	for _, s := range sites {
		s.stop()
	}
}

// beginLoad has each program call all others.
func beginLoad(t *testing.T, sites []*site) {
	t.Helper()
	for i, s := range sites {
		var others []string
		for k, other := range sites {
			if k != i {
				others = append(others, other.name)
			}
		}
		if _, err := fmt.Fprintln(s.in, "load", strings.Join(others, " ")); err != nil {
			t.Fatal(err)
		}
	}
}

// endLoad stops the calls, reports their failures, and returns the totals since the processes started.
func endLoad(t *testing.T, sites []*site) (sum loadView) {
	t.Helper()
	for _, s := range sites {
		if _, err := fmt.Fprintln(s.in, "end"); err != nil {
			t.Fatal(err)
		}
	}
	for _, s := range sites {
		var v loadView
		line, err := s.out.ReadBytes('\n')
		if err == nil {
			err = json.Unmarshal(line, &v)
		}
		if err != nil {
			t.Fatalf("%s: %v", s.name, err)
		}
		for _, failure := range v.Failures {
			t.Errorf("%s: %s", s.name, failure)
		}
		sum.Calls += v.Calls
		sum.Failed += v.Failed
		sum.Messages += v.Messages
		sum.Certificates += v.Certificates
		sum.Connections += v.Connections
		sum.LatestMS = max(sum.LatestMS, v.LatestMS)
	}
	return sum
}

// rotateInTurn rotates the certificate of one node after another, every half second, and returns the number of rotations.
func rotateInTurn(sites []*site, length time.Duration) (rotations int) {
	ticks := time.NewTicker(500 * time.Millisecond)
	defer ticks.Stop()
	for end := time.Now().Add(length); time.Now().Before(end); <-ticks.C {
		sites[rotations%len(sites)].ask(func(ctx context.Context, c *api.Client) error {
			_, err := c.Rotate(ctx, false)
			return err
		})
		rotations++
	}
	return rotations
}
