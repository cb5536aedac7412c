package queries

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	"golang.org/x/time/rate"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/node/internal/audit"
	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/inflight"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

// Inspection passes requests and replies on as bytes, and package admin decides what they may contain. It must change
// nothing on behalf of another member.

// InspectRole lets a member inspect every other.
const InspectRole = "g2g.inspect"

// An Answerer runs a read-only method of the admin API, and passes each encoded reply to send. It returns when the method
// has ended, send has failed or ctx is done. Its error is a gRPC status.
type Answerer = func(ctx context.Context, method string, request []byte, send func(reply []byte) error) error

// InspectionConfig lists what an Inspection needs.
type InspectionConfig struct {
	Dir    *store.Dir
	Loop   *core.Loop
	Life   *core.Life
	Self   *core.Self
	Events *core.EventLog
	Panics *base.Recoverer

	LocalSnapshot func(context.Context) (core.Snapshot, error)
	FindingKinds  func(core.Snapshot) []string

	// Answer runs a read-only method of the admin API. It is nil if the node has none, and is set before the node runs.
	Answer Answerer

	Resolve      func(ctx context.Context, peer string) (pki.ID, error) // a server-mode member, or this node
	AddressesOf  func(context.Context, pki.ID) []string
	NameOf       func(pki.ID) string
	RolesCommand func(member pki.Chain, role string) string // see proxy.ForwardsConfig
}

// An Inspection is safe for concurrent use.
type Inspection struct {
	InspectionConfig
	probe   diskProbe
	streams streamLimit

	examining   chan struct{} // holds a value while a call uses the next two fields
	examination lookup.Examination
	examinedAt  time.Time
}

// NewInspection returns an Inspection. It starts no goroutines.
func NewInspection(cfg InspectionConfig) *Inspection {
	return &Inspection{InspectionConfig: cfg, streams: streamLimit{byCaller: map[pki.ID]int{}}, examining: make(chan struct{}, 1)}
}

// An InspectionTarget is a member that this node can ask to be inspected.
type InspectionTarget struct {
	ID           pki.ID
	Name         string
	RolesCommand string // gives this node the role that it lacks; empty if it lacks none
}

// Target returns the member with the given name, ID or ID prefix, which may be this node. It fails if the member cannot be
// inspected, whatever roles this node holds.
func (in *Inspection) Target(ctx context.Context, peer string) (InspectionTarget, error) {
	id, err := in.Resolve(ctx, peer)
	switch {
	case errors.Is(err, core.ErrNoPort):
		return InspectionTarget{}, errors.New("a client-mode member cannot be inspected, because it accepts no connections")
	case errors.Is(err, core.ErrAmbiguous):
		return InspectionTarget{}, core.Also(err, core.ErrInvalid)
	case errors.Is(err, core.ErrNoPeer):
		return InspectionTarget{}, core.Also(err, gossip.ErrNoPeer)
	case err != nil:
		return InspectionTarget{}, err
	case id == in.Self.ID():
		return InspectionTarget{ID: id, Name: in.NameOf(id)}, nil
	}

	target := InspectionTarget{ID: id, RolesCommand: in.RolesCommand(pki.Chain{}, InspectRole)}
	err = core.Try(ctx, in.Loop.Do, func(now time.Time, m *gossip.Machine) error {
		if why := m.Evicted(now); why != "" {
			return core.NotMember(why)
		}
		e := m.Held(id)
		if e != nil {
			target.Name = e.Name
		}
		return checkTarget(e)
	})
	return target, err
}

// checkTarget returns why the member of a view entry, which may be nil, must not be called.
func checkTarget(e *view.Entry) error {
	switch {
	case e == nil:
		return core.Also(errors.New("it is no longer in this node's view"), core.ErrUnreachable)
	case e.State == view.Evicted:
		return errors.New("it was evicted")
	case e.State == view.Left:
		return core.Also(errors.New("it has stopped"), core.ErrUnreachable)
	}
	return nil
}

// Call calls a read-only admin method of a member that Target has just returned, and passes the parts of its replies to
// take. A failure of the call is a gRPC status, whose text that member may have chosen.
func (in *Inspection) Call(ctx context.Context, id pki.ID, method string, request []byte, take func(transport.ReplyPart) error) error {
	if id == in.Self.ID() { // a user of the admin socket already has full access to this node
		return in.stream(ctx, method, request, take)
	}

	addresses := func(ctx context.Context) []string { return in.AddressesOf(ctx, id) }
	channel := in.Self.Member().Pool.Channel(id, addresses(ctx), addresses)
	received := false
	ask := func() error {
		return transport.AskInspect(ctx, channel, method, request, func(part transport.ReplyPart) error {
			received = true
			return take(part)
		})
	}

	// gRPC fails a call with the result of its last dial, which may predate a restart of the member.
	began := time.Now()
	err := ask()
	staleFailure := transport.Unreached(err) && !received && time.Since(began) < keepaliveTime
	if staleFailure && channel.Reconnect(ctx, began) {
		err = ask()
	}
	return plainStatus(err)
}

// plainStatus returns the status of a call without its details, and with a short text. Commands take details for
// statements of the local node, and a cancellation for that of the user.
func plainStatus(err error) error {
	if err == nil {
		return nil
	}
	code := status.Code(err)
	if code == codes.Canceled {
		return status.Error(codes.Unavailable, "the connection was closed")
	}
	text := base.DialError(status.Error(code, base.PlainError(err)))
	return status.Error(code, fmt.Sprintf("%.512s", text))
}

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

// A stream holds at most two replies, so these limits also bound the memory. A dashboard needs up to four streams.
const (
	maxStreams   = 32
	maxPerCaller = 16
)

const (
	// partSize is small enough for a slow link to show progress every few seconds.
	partSize = 16 << 10

	// A stream may carry any one snapshot at once, and then about one of a full view per second. More would crowd out
	// other traffic on a slow link or a relay.
	burstBytes     = 1 << 20
	bytesPerSecond = 256 << 10

	// keepaliveTime is the longest pause between two parts. The caller is authorized before each, so it is also the time
	// within which the loss of its role ends a stream.
	keepaliveTime = time.Second
)

var inspectors = config.Allow(allow.RolePrefix + InspectRole)

var errStopping = status.Error(codes.Unavailable, "the node is stopping")

var _ transport.Inspectable = (*Inspection)(nil)

// Serve implements [transport.Inspectable].
func (in *Inspection) Serve(ctx context.Context, caller pki.Member, method string, request []byte, send func(transport.ReplyPart) error) error {
	if err := in.authorize(ctx, caller, metadata.ValueFromIncomingContext(ctx, inflight.Grants)...); err != nil {
		return err
	}
	if in.Answer == nil {
		return status.Error(codes.FailedPrecondition, "its program has turned inspection off with Options.NoAdmin")
	}

	// Only authorized callers count, so that others cannot use up the streams.
	if !in.streams.enter(caller.ID) {
		return status.Errorf(codes.ResourceExhausted, "too many inspections at once (limit %d, and %d per member)", maxStreams, maxPerCaller)
	}
	defer in.streams.leave(caller.ID)

	if key := (audit.Key{Action: "inspected", Peer: caller.ID}); in.Events.Trail.Admit(key) {
		in.Events.Trail.Write(key, slog.String("method", fmt.Sprintf("%.32s", method)))
	}

	return in.stream(ctx, method, request, func(part transport.ReplyPart) error {
		if err := in.authorize(ctx, caller); err != nil {
			return err
		}
		return send(part)
	})
}

// authorize returns an error unless the caller is a member and holds InspectRole. After a start or a suspension, it first waits for
// the records that the node has missed. It then applies the grants that the caller presents, if any, so that a role works as
// soon as its holder knows of it.
func (in *Inspection) authorize(ctx context.Context, caller pki.Member, presented ...string) error {
	var err error
	if in.Self.CatchingUp() {
		err = in.Self.AwaitRecordsFor(ctx, caller, true)
	}
	if err == nil && len(presented) > 0 {
		in.Self.LearnGrants(ctx, caller.Chain, []byte(presented[len(presented)-1]))
	}
	if err == nil {
		err = in.Self.Authorize(inspectors, caller.Chain)
	}

	switch {
	case err == nil:
		return nil
	case in.Life.Stopping.Reached():
		return errStopping
	case ctx.Err() != nil, errors.Is(err, allow.ErrUnsynchronized):
		return status.Error(codes.Unavailable, err.Error())
	case errors.Is(err, allow.ErrNotListed):
		err = errors.New("it lacks the role " + InspectRole)
	}

	detail := fmt.Sprintf("%s is not allowed to inspect this node: %v", caller.ID, err)
	in.Events.Emit(gossip.Event{Kind: gossip.KindDenied, Severity: gossip.Warning, Peer: caller.ID, Name: in.NameOf(caller.ID), Detail: detail})
	return status.Error(codes.PermissionDenied, detail)
}

// stream runs a method, and passes its replies to send in parts. While there is no reply, it sends an empty part every
// keepaliveTime. A send that blocks holds up only this stream: the method waits with its next reply.
func (in *Inspection) stream(ctx context.Context, method string, request []byte, send func(transport.ReplyPart) error) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	replies := make(chan []byte)
	ended := make(chan error, 1)
	go func() { ended <- in.answer(ctx, method, request, replies) }()

	limiter := rate.NewLimiter(bytesPerSecond, burstBytes)
	keepalive := time.NewTicker(keepaliveTime)
	defer keepalive.Stop()
	for {
		var err error
		select {
		case reply := <-replies:
			err = sendParts(ctx, reply, limiter, send)
		case <-keepalive.C:
			err = send(transport.ReplyPart{})
		case <-in.Life.Stopping:
			return errStopping
		case err := <-ended:
			return err
		}
		if err != nil {
			return err
		}
	}
}

// answer runs a method, and hands over its replies one at a time.
func (in *Inspection) answer(ctx context.Context, method string, request []byte, replies chan<- []byte) (err error) {
	defer in.Panics.Catch("Inspect", &err)
	return in.Answer(ctx, method, request, func(reply []byte) error {
		select {
		case replies <- reply:
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	})
}

// sendParts sends one reply, which may be empty, at the rate that limiter allows.
func sendParts(ctx context.Context, reply []byte, limiter *rate.Limiter, send func(transport.ReplyPart) error) error {
	for {
		size := min(len(reply), partSize)
		if err := limiter.WaitN(ctx, size); err != nil {
			return status.Error(codes.DeadlineExceeded, err.Error())
		}

		part := transport.ReplyPart{Data: reply[:size], End: size == len(reply)}
		if err := send(part); err != nil || part.End {
			return err
		}
		reply = reply[size:]
	}
}

// A streamLimit counts the streams that a node serves.
type streamLimit struct {
	mu       sync.Mutex
	total    int
	byCaller map[pki.ID]int
}

// enter counts a stream, and reports false if it would exceed a limit.
func (l *streamLimit) enter(caller pki.ID) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.total >= maxStreams || l.byCaller[caller] >= maxPerCaller {
		return false
	}
	l.total++
	l.byCaller[caller]++
	return true
}

func (l *streamLimit) leave(caller pki.ID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.total--
	l.byCaller[caller]--
	if l.byCaller[caller] == 0 {
		delete(l.byCaller, caller)
	}
}
