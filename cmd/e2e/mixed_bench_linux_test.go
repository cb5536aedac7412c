package e2e

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// A releaseMix says how many members of a network run the previous release.
type releaseMix struct {
	name    string
	old     int
	oldMode string
}

// BenchmarkMixedDetection measures idle networks of eight nodes in which none, some or all run the g2g binary at the absolute
// path BASELINE_BINARY. It prints their traffic and the times until all members have detected a failure, and fails if a
// running member is declared dead. Run it with -benchtime 1x, as root. It takes about 15 minutes.
//
// The members of the previous release join when the others are already idle, and so know only old heartbeats. A
// client-mode member of either release learns of a failure about 3 s after the servers.
func BenchmarkMixedDetection(b *testing.B) {
	const members = 8
	baseline := os.Getenv("BASELINE_BINARY")
	if baseline == "" {
		b.Skip("BASELINE_BINARY is not set")
	}
	testenv.NeedRoot(b, "create network namespaces")
	testenv.NeedPrograms(b, "ip", "nsenter")
	mixes := []releaseMix{
		{"none old", 0, ""},
		{"one old server", 1, "server"},
		{"one old client", 1, "client"},
		{"half old", members / 2, "server"},
		{"all old", members, "server"},
	}

	var rivals []*rival
	binary := buildG2G(b)
	for _, mix := range mixes {
		if mix.old == members {
			rivals = append(rivals, startRivalOf(b, baseline, members))
		} else {
			rivals = append(rivals, startRivalOf(b, binary, members-mix.old))
		}
	}
	letPass(3 * time.Minute)
	for i, r := range rivals {
		for len(r.members) < members {
			r.addOld(b, baseline, mixes[i].oldMode)
		}
	}
	letPass(3 * time.Minute)

	for i, cost := range idleCosts(rivals, time.Minute) {
		fmt.Printf("%-16s %.2f KB sent per second\n", mixes[i].name, cost[0])
	}
	for _, signal := range []syscall.Signal{syscall.SIGSTOP, syscall.SIGSTOP, syscall.SIGSTOP, syscall.SIGKILL} {
		var all sync.WaitGroup
		for i, r := range rivals {
			all.Go(func() {
				r.checkNoneDead(b)
				fmt.Printf("%-16s %.2f s to detect %q\n", mixes[i].name, r.detect(b, signal).Seconds(), signal)
			})
		}
		all.Wait()
		letPass(90 * time.Second) // until the networks are idle again
	}
}

// addOld adds a member that runs another binary. It becomes the second member, so the newer ones fail first.
func (r *rival) addOld(b *testing.B, binary, mode string) {
	s := newSite(b, fmt.Sprint("n", len(r.members)))
	s.enter, s.binary = r.host.enter(), binary
	s.joinAt(r.members[0], r.members[0].ready["register"], "--mode", mode)
	r.members = slices.Insert(r.members, 1, s)
}

// checkNoneDead fails the benchmark if a member has declared one of the running members dead.
func (r *rival) checkNoneDead(b *testing.B) {
	for _, observer := range r.members {
		log, _ := os.ReadFile(observer.log)
		for _, s := range r.members {
			if verdict := regexp.MustCompile(fmt.Sprintf(r.failed, s.name)).Find(log); verdict != nil {
				b.Errorf("%s logged a false verdict: %s", observer.name, verdict)
			}
		}
	}
}
