package queries

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/proto/health"
)

const (
	// reuseTime is how long an examination or a test of the disk is reused. Any member can ask for them.
	reuseTime = time.Second

	// probePatience limits the wait for a test of the disk, because the node's answer holds up those of other members.
	probePatience = 250 * time.Millisecond
)

// Snapshot returns the node's state for another member. It also tests the disk, as g2g doctor does locally, because an
// idle node would not notice for a long time that its disk is full.
func (in *Inspection) Snapshot(ctx context.Context) (core.Snapshot, error) {
	diskErr := in.probe.result(in.Dir.Probe)
	p, err := in.LocalSnapshot(ctx)
	if err == nil && p.DiskError == "" && diskErr != nil {
		p.DiskError = diskErr.Error()
	}
	return p, err
}

// Examine implements [lookup.Directory.Examine]. Concurrent calls share one examination.
func (in *Inspection) Examine(ctx context.Context) (lookup.Examination, error) {
	select {
	case in.examining <- struct{}{}:
		defer func() { <-in.examining }()
	case <-ctx.Done():
		return lookup.Examination{}, ctx.Err()
	}
	if time.Since(in.examinedAt) < reuseTime {
		return in.examination, nil
	}

	p, err := in.Snapshot(ctx)
	if err != nil {
		return lookup.Examination{}, err
	}
	lifetime := p.Certificate.NotAfter.Sub(p.Certificate.NotBefore)
	exam := lookup.Examination{
		Findings:           in.findings(p),
		CertificateOverdue: p.Certificate.NotAfter.Sub(p.Now) < lifetime/4,
		SawClone:           in.sawClone(p.Now),
	}

	err = in.Loop.Do(ctx, func(now time.Time, m *gossip.Machine) {
		exam.Finished = m.Finished(now)
		exam.Unstarted = m.Unstarted(now)
	})
	if err != nil {
		return lookup.Examination{}, err
	}

	in.examination = exam
	in.examinedAt = time.Now()
	return exam, nil
}

// findings returns the kinds of the node's findings. Every node is isolated from its start until it has heard from a peer, so
// a node that has just started reports that it is connecting instead. Otherwise, any restart could fail a survey.
func (in *Inspection) findings(p core.Snapshot) []string {
	const isolated, connecting = string(health.Isolated), string(health.Connecting)

	kinds := in.FindingKinds(p)
	if in.Life.Settled.Reached() || !slices.Contains(kinds, isolated) {
		return kinds
	}
	others := slices.DeleteFunc(kinds, func(kind string) bool { return kind == isolated || kind == connecting })
	return append(others, connecting)
}

// sawClone reports whether the node has recently seen two nodes with one identity. That is no finding, but g2g doctor counts
// the event as a problem for as long.
func (in *Inspection) sawClone(now time.Time) bool {
	if in.Events.Count(gossip.KindClone) == 0 { // spares copying the events
		return false
	}
	return slices.ContainsFunc(in.Events.Ring.Since(time.Hour, now), func(e core.LoggedEvent) bool {
		return e.Kind == gossip.KindClone && e.Severity == gossip.Error
	})
}

// A diskProbe runs one test of the disk at a time, and remembers the outcome of the last.
type diskProbe struct {
	mu      sync.Mutex
	running chan struct{} // closed when the test in progress ends; nil if there is none
	endedAt time.Time
	err     error
}

// result starts test unless it is running or has just run, and returns its error. If the disk is too slow for
// probePatience, it returns that of the previous test.
func (p *diskProbe) result(test func() error) error {
	if running := p.start(test); running != nil {
		select {
		case <-running:
		case <-time.After(probePatience):
		}
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	return p.err
}

// start returns the channel of the test in progress, or nil if the last outcome is recent enough.
func (p *diskProbe) start(test func() error) <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.running != nil || time.Since(p.endedAt) < reuseTime {
		return p.running
	}

	p.running = make(chan struct{})
	go func() {
		err := test()

		p.mu.Lock()
		defer p.mu.Unlock()
		p.err = err
		p.endedAt = time.Now()
		close(p.running)
		p.running = nil
	}()
	return p.running
}
