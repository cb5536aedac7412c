package proxy

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/g2g-net/g2g/node/internal/base"
	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/upstream"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/proto/reason"
)

const (
	// failureLife is how long a failed connection counts against its member. The node does not test the path again by
	// itself, because an absent member would then cost traffic for as long as it is allowed.
	failureLife = 30 * time.Second

	maxMemberTests = 32 // at once; well below the number of members that a view can pin
	maxNamedRivals = 3

	unverifiedMessage = "this node could not ask the network whether an older member has the same address"
)

// failures returns a check for each member that its address is known not to lead to, or nil if there is none.
func (m *memberPorts) failures() *[]health.Check {
	var checks []health.Check
	for _, p := range m.snapshot() {
		if problems := m.problemsOf(p); len(problems) > 0 {
			checks = append(checks, problems...)
		} else if p.hasFailed() {
			checks = append(checks, m.about(p.Holders[0], p.failure))
		}
	}
	checks = append(checks, m.checkLimit()...)
	if len(checks) == 0 {
		return nil
	}
	return new(failuresFirst(checks))
}

// check tests the path to each member. It returns nil if ctx ends first.
func (m *memberPorts) check(ctx context.Context, f *forward) []health.Check {
	up := f.upstreams.Acquire()
	defer f.upstreams.Release(up)

	ports := m.snapshot()
	results := make([][]health.Check, len(ports))
	slots := make(chan struct{}, maxMemberTests)
	var tests sync.WaitGroup
	for i, p := range ports {
		slots <- struct{}{}
		tests.Go(func() {
			results[i] = m.checkPort(ctx, up, p)
			<-slots
		})
	}
	tests.Wait()

	if ctx.Err() != nil {
		return nil
	}
	if checks := append(slices.Concat(results...), m.checkLimit()...); len(checks) > 0 {
		return failuresFirst(checks)
	}
	message := "no other running server is in the allow list" + up.Filter().Allow.Accepts()
	return []health.Check{{Time: time.Now(), Cause: health.CauseNoProvider, Reason: reason.NoMembers, Message: message}}
}

// checkPort tests one address.
func (m *memberPorts) checkPort(ctx context.Context, up *upstream.Upstream, p memberPort) []health.Check {
	holder := p.Holders[0]
	probablyReplaced := holder.Standing && !holder.Running && !p.hasFailed()
	switch problems := m.problemsOf(p); {
	case len(problems) > 0:
		return problems
	case probablyReplaced:
		return nil
	case !holder.Verified:
		return []health.Check{m.about(holder, unverified())}
	}

	target, release := up.ForMember(holder.ID)
	defer release(false)
	checks := target.Check(ctx)
	if len(checks) == 0 {
		return nil
	}
	if checks[0].Cause == "" {
		m.noteResult(p.Address, health.Check{})
	}
	return []health.Check{m.about(holder, checks[0])}
}

// snapshot returns a copy of the addresses, in no particular order.
func (m *memberPorts) snapshot() []memberPort {
	m.mu.Lock()
	defer m.mu.Unlock()
	return lists.Map(slices.Collect(maps.Values(m.addresses)), func(p *memberPort) memberPort { return *p })
}

// hasFailed reports whether the latest connection to the address has failed, and recently.
func (p memberPort) hasFailed() bool {
	return p.failure.Cause != "" && time.Since(p.failure.Time) < failureLife
}

// problemsOf returns why the forward does not listen on an address, or nil if it does.
func (m *memberPorts) problemsOf(p memberPort) []health.Check {
	switch {
	case p.Contested():
		return lists.Map(p.Holders[:min(len(p.Holders), maxNamedRivals)], func(h sockets.Holder) health.Check {
			rivals := lists.Filter(p.Holders, func(other sockets.Holder) bool { return other.ID != h.ID })
			names := lists.Map(rivals, func(other sockets.Holder) string { return fmt.Sprintf("%s (%s)", other.Label(), other.ID) })
			message := fmt.Sprintf("%s leads to no member, because it is also the address of %s",
				netip.AddrPortFrom(p.Address, m.port), lists.JoinFirst(names, maxNamedRivals))
			return m.addressProblem(h, reason.Collision, message)
		})
	case base.IsErrno(p.bindErr, syscall.EADDRINUSE):
		message := fmt.Sprintf("another program listens on %s", netip.AddrPortFrom(p.Address, m.port))
		return []health.Check{m.addressProblem(p.Holders[0], reason.AddressInUse, message)}
	case p.bindErr != nil:
		return []health.Check{m.addressProblem(p.Holders[0], "", p.bindErr.Error())}
	}
	return nil
}

// checkLimit returns a check if running members have no listener because there are too many.
func (m *memberPorts) checkLimit() []health.Check {
	m.mu.Lock()
	defer m.mu.Unlock()
	running := lists.Filter(m.excess, func(a sockets.Assignment) bool { return a.Holders[0].Running })
	if len(running) == 0 {
		return nil
	}
	message := fmt.Sprintf("the allow list accepts %d running members, but a forward listens for at most %d",
		sockets.MaxMemberListeners+len(running), sockets.MaxMemberListeners)
	return []health.Check{m.addressProblem(running[0].Holders[0], reason.TooManyMembers, message)}
}

// unverified returns the check for a holder that is not verified.
func unverified() health.Check {
	return health.Check{Time: time.Now(), Cause: health.CauseAddress, Reason: reason.Unverified, Message: unverifiedMessage}
}

// addressProblem returns the check for a holder whose address does not lead to it.
func (m *memberPorts) addressProblem(h sockets.Holder, why reason.Code, message string) health.Check {
	return m.about(h, health.Check{Time: time.Now(), Cause: health.CauseAddress, Reason: why, Message: message})
}

// about adds a holder and its address to a check.
func (m *memberPorts) about(h sockets.Holder, c health.Check) health.Check {
	c.Provider = h.ID.String()
	c.Name = cmp.Or(c.Name, h.Label())
	c.Address = netip.AddrPortFrom(sockets.MemberAddress(h.ID), m.port).String()
	return c
}

// failuresFirst sorts checks by the step at which they fail, and then by name. The first stands for the whole forward, and
// no member can replace another.
func failuresFirst(checks []health.Check) []health.Check {
	step := func(c health.Check) int {
		if c.Cause == "" {
			return len(health.Causes)
		}
		return slices.Index(health.Causes, c.Cause)
	}
	slices.SortFunc(checks, func(a, b health.Check) int {
		return cmp.Or(cmp.Compare(step(a), step(b)), cmp.Compare(a.Name, b.Name), cmp.Compare(a.Provider, b.Provider))
	})
	return checks
}
