package serve

import (
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/serve/roster"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/pki"
)

// noAddress is the address field of a member that has no address.
const noAddress = "-"

// reconcile queues the differences between the node's peers and what handlers will know once their
// queue is empty. While the queue is long, it does nothing, so later changes are merged, not lost.
func (h *handlers) reconcile() {
	q := h.memberQueue
	h.mu.Lock()
	queuedChanges := 0
	for _, j := range q.jobs {
		if j.entry == nil {
			queuedChanges++
		}
	}
	h.mu.Unlock()
	if queuedChanges >= maxQueued || h.awaitsRoles() || !h.readMembers() {
		return
	}
	// The node's own listing of a peer overrides what noteRemoval remembered about it.
	for _, m := range h.members {
		delete(h.removed, m.ID)
	}
	h.queueChanges(slices.AppendSeq(slices.Clip(h.members), maps.Values(h.removed)))
	clear(h.removed)
}

// awaitsRoles reports whether a handler for member events names a role, while the node may still have
// grants that were replaced before it started.
func (h *handlers) awaitsRoles() bool {
	ctx, cancel := context.WithTimeout(h.ctx, eventDelay)
	defer cancel()
	return slices.ContainsFunc(h.currentEntries(), func(entry *handler) bool { return entry.namesRoles() && entry.watchesMembers() }) &&
		h.node.AwaitRoles(ctx) != nil
}

// queueChanges queues the live members for each new or changed entry, and then for all entries the
// changes that lead to the current members.
func (h *handlers) queueChanges(current []roster.Member) {
	h.mu.Lock()
	defer h.mu.Unlock()

	if !anyWatchesMembers(h.entries) {
		return // a reload has just removed the last entry for member events
	}
	if h.tracker == nil {
		h.tracker = roster.NewTracker(h.journal, func(kind roster.Kind) bool {
			return slices.ContainsFunc(h.entries, func(entry *handler) bool { return entry.receives(kind) })
		})
	}

	q := h.memberQueue
	add := func(changes []roster.Change, only *backlog) {
		for _, c := range changes {
			q.jobs = append(q.jobs, &job{change: c, only: only})
			h.wake(q)
		}
	}

	for _, entry := range h.entries {
		if !entry.announced && entry.watchesMembers() {
			entry.announced = true
			add(h.tracker.Live(), entry.backlog)
		}
	}
	add(h.tracker.Reconcile(time.Now(), current), nil)
}

// noteRemoval remembers whether a peer died, left or was evicted. With a short dead.keep or after g2g forget, the
// node may no longer list the peer at the next readMembers, and handlers would otherwise learn only that it is
// missing.
func (h *handlers) noteRemoval(e host.Event) {
	i := slices.IndexFunc(h.members, func(m roster.Member) bool { return m.ID == e.Peer })
	isRemoval := e.Kind == node.EventDead || e.Kind == node.EventLeft || e.Kind == node.EventEvicted
	hasCapacity := len(h.removed) < len(h.members)
	if i >= 0 && isRemoval && hasCapacity {
		m := h.members[i]
		m.State = roster.Kind(e.Kind)
		h.removed[m.ID] = m
	}
}

// readMembers updates h.members and reports whether it succeeded. It fails if the node has no network, is busy or
// is stopping.
func (h *handlers) readMembers() bool {
	peers, err := h.node.Peers(h.ctx)
	if err == nil && h.serf != nil {
		peers, err = h.serf.members(h.ctx, peers)
	}
	if err != nil {
		return false
	}
	h.members, h.observedAt = make([]roster.Member, len(peers)), time.Now()
	for i, p := range peers {
		m := roster.Member{
			ID: p.ID, Name: p.Name, Address: noAddress, Tags: pki.TagList(p.Tags), Roles: p.Roles, State: roster.Kind(p.State),
		}
		if len(p.Addresses) > 0 {
			m.Address, _, _ = net.SplitHostPort(p.Addresses[0])
		}
		h.members[i] = m
	}
	return true
}

// subject returns the current details of the peer that an event is about, as far as they are known.
func (h *handlers) subject(e host.Event) roster.Member {
	if !e.Peer.IsZero() && !h.observedAt.After(e.Time) {
		h.readMembers() // h.members predates the event; on failure, the old details have to do
	}
	if i := slices.IndexFunc(h.members, func(m roster.Member) bool { return m.ID == e.Peer }); i >= 0 {
		return h.members[i]
	}
	return roster.Member{ID: e.Peer, Name: e.Name, Address: noAddress, Roles: e.Roles}
}

// runChanges runs the handlers for a batch of member changes, and records the changes in the journal before and
// after.
func (h *handlers) runChanges(batch []*job) {
	h.mu.Lock()
	for _, j := range batch {
		h.journal.Begin(j.change)
	}
	h.mu.Unlock()
	h.saveJournal()
	if interrupted := h.deliver(h.ctx, batch); interrupted {
		return // the next start repeats the batch
	}
	h.mu.Lock()
	for _, j := range batch {
		h.journal.Finish(j.change)
	}
	h.mu.Unlock()
	h.saveSoon()
}

// deliver runs each entry that wants some of the changes in batch, which all have the same kind and reason. It
// reports whether ctx ended before the entries had finished.
func (h *handlers) deliver(ctx context.Context, batch []*job) (interrupted bool) {
	kind, reason := batch[0].change.Kind, batch[0].change.Reason
	for _, entry := range h.currentEntries() {
		entry = h.latest(entry) // the previous entry may have run for a long time
		var members []roster.Member
		for _, j := range batch {
			if entry.wantsChange(j) {
				members = append(members, j.change.Member)
			}
		}
		if len(members) == 0 {
			continue
		}
		err := h.runForMembers(ctx, entry, kind, reason, members)
		if err != nil && ctx.Err() != nil {
			return true
		}
	}
	return false
}

// runForMembers runs one entry for a batch of members. If the batch takes too long, it repeats the
// run for one member at a time, until one of those runs also times out.
func (h *handlers) runForMembers(
	ctx context.Context, entry *handler, kind roster.Kind, reason roster.Reason, members []roster.Member,
) error {
	run := func(members ...roster.Member) error {
		if err := ctx.Err(); err != nil || h.latest(entry) == nil {
			return err // nil if a reload has removed the entry
		}

		p := h.memberProgram(entry, string(kind), members)
		if kind == roster.Evicted {
			p.environ = append(p.environ, "SERF_EVENT="+serfEvents[node.EventLeft])
		}
		if reason != "" {
			p.environ = append(p.environ, "G2G_EVENT_REASON="+string(reason))
		}
		return h.run(ctx, entry, string(kind), p)
	}

	err := run(members...)
	if len(members) == 1 || !errors.Is(err, errTimedOut) {
		return err
	}

	for _, m := range members {
		if err = run(m); errors.Is(err, errTimedOut) {
			break
		}
	}
	return err
}

// reportOwnLeave runs the handlers for left with this node as the member. That happens only with handlers.serf,
// which lists this node among the members. All other programs must have ended.
func (h *handlers) reportOwnLeave() {
	self := h.node.Info().ID
	if i := slices.IndexFunc(h.members, func(m roster.Member) bool { return m.ID.String() == self }); i >= 0 {
		ctx, cancel := context.WithTimeout(context.Background(), programGrace)
		defer cancel()
		h.deliver(ctx, []*job{{change: roster.Change{Kind: roster.Left, Member: h.members[i]}}})
	}
}
