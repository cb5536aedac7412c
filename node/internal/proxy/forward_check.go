package proxy

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/internal/call/attempt"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/proto/health"
)

const (
	maxChecks = 8               // providers in one result; also the concurrent tests of one backend
	probeTime = 5 * time.Second // to connect to a provider and get its answer

	// denialLife is how long the denial of a call is believed if no test can confirm it.
	denialLife = 5 * time.Minute
)

// Check tests the path of a forward from [Forwards.Status], and updates its remembered failure. For
// any other rule, it tests the path that such a forward would have.
func (f *Forwards) Check(ctx context.Context, rule config.Passage) []health.Check {
	for _, e := range *f.entries.Load() {
		if up := e.upstreams.current(); up.Passage == rule {
			if failure := e.port.failure(); failure != nil {
				return *failure
			}
			return up.check(ctx)
		}
	}
	up := newUpstream(f.config, rule, nil)
	defer up.close()
	for _, e := range *f.entries.Load() {
		if cached := e.upstreams.current().services.lookup(rule.Name()); cached != nil && cached.Address == rule.Address {
			up.lent = cached.openConn()
		}
	}
	return up.check(ctx)
}

// check tests the path and remembers the result. It returns nil if ctx ends first.
func (u *upstream) check(ctx context.Context) []health.Check {
	if checks := u.test(ctx); checks != nil {
		return u.remember(checks)
	}
	return nil
}

// test tests the path to each provider concurrently. It returns nil if ctx ends first.
func (u *upstream) test(ctx context.Context) []health.Check {
	if u.Name() == anyService {
		return []health.Check{{Time: time.Now(), Message: "the rule is for every service; test one with g2g why SERVICE"}}
	}

	if len(u.providers()) == 0 { // connecting makes the node search for providers beyond its view
		if conn, err := u.network.Connect(u.selection()); err == nil {
			defer conn.Close()
			searching, cancel := context.WithTimeout(ctx, checkTimeout)
			defer cancel()
			attempt.AwaitConnection(searching, conn)
		}
	}

	usable, checks := u.survey(u.peers(ctx))
	probed := make([]health.Check, min(len(usable), maxChecks))
	var probes sync.WaitGroup
	for i := range probed {
		probes.Go(func() { probed[i] = u.probe(ctx, usable[i]) })
	}
	probes.Wait()

	if len(usable) > 0 {
		u.testOpen(ctx, probed, true)
	} else { // only then does the balancer stay connected to providers that are out of the query order
		u.testOpen(ctx, checks, false)
	}

	if ctx.Err() != nil {
		return nil
	}
	return append(probed, checks...)
}

// probe tests the path to one provider over a new connection.
func (u *upstream) probe(ctx context.Context, p gossip.Place) health.Check {
	seen := new(attempt.Attempt)
	err := u.sendProbe(ctx, p, seen)
	if !seen.Handed() { // the provider may have withdrawn the service since the survey
		_, checks := u.survey(nil)
		if i := slices.IndexFunc(checks, func(c health.Check) bool { return c.Provider == p.ID.String() }); i >= 0 {
			return checks[i]
		}
	}

	cause := causeOf(seen, err)
	code := status.Code(err)
	isRoute := offerOf(p, u.Name()).Has(view.OfferChecked)
	switch {
	case cause != "": // reported below
	case err == nil:
		return checkOf(p, "", "")
	case !seen.Handed():
		cause = health.CauseUnreachable
	case code == codes.Unavailable, code == codes.DeadlineExceeded, u.tunnels(), isRoute && seen.Unsent():
		cause = health.CauseBackend
	case isRoute:
		return checkOf(p, "", "") // the backend has answered that it lacks the method
	default:
		return u.untested(p)
	}
	return u.failedAt(p, cause, err)
}

// untested returns the check for an older provider that may be a Go service. Such a provider applies its allow list
// only to real calls, so a recent denial of a real call stands. Otherwise, the check passes with a note.
func (u *upstream) untested(p gossip.Place) health.Check {
	if last := u.failure.Load(); last != nil {
		for _, c := range *last {
			if c.Cause == health.CauseDenied && c.Provider == p.ID.String() && time.Since(c.Time) < denialLife {
				return c
			}
		}
	}
	return checkOf(p, "", "it answers, but its version of g2g is too old to test its allow list")
}

// sendProbe tests the path to p over a new connection, and returns nil if the provider accepts the test.
func (u *upstream) sendProbe(ctx context.Context, p gossip.Place, seen *attempt.Attempt) error {
	only := u.selection()
	only.Find = nil
	only.Keep = func(q gossip.Place) bool { return q.ID == p.ID }
	conn, err := u.network.Connect(only)
	if err != nil {
		return err
	}
	defer conn.Close()
	return u.sendProbeOver(ctx, conn, seen)
}

// sendProbeOver makes the call that tests a path, and returns nil if the provider accepts it. An older provider treats it
// as a normal call: it opens a tunnel, which sendProbeOver closes without data, or passes on a method that no backend has.
func (u *upstream) sendProbeOver(ctx context.Context, conn *grpc.ClientConn, seen *attempt.Attempt) error {
	ctx, cancel := context.WithTimeout(metadata.NewOutgoingContext(ctx, metadata.Pairs(checkKey, "true")), probeTime)
	defer cancel()

	method := checkMethod(u.Name(), u.Protocol == config.ProtocolGRPCApp)
	if u.tunnels() {
		method = tunnelMethod(u.Name(), false)
	}
	out, err := conn.NewStream(attempt.NewContext(ctx, seen), bidiStream, method, rawCodec)
	if err != nil {
		return err
	}

	if u.tunnels() {
		_ = out.SendMsg(new(frame)) // a half-close; RecvMsg reports any error
	} else {
		_ = out.CloseSend()
	}

	header, _ := out.Header()
	if header != nil {
		// The backend is connected. Wait briefly for a normal end, because the provider counts a cancellation as an error.
		defer time.AfterFunc(lastRead, cancel).Stop()
	}

	for f := new(frame); err == nil; f.free() {
		err = out.RecvMsg(f)
	}
	if header != nil || errors.Is(err, io.EOF) {
		return nil
	}
	return err
}
