package serve

import (
	"cmp"
	"context"
	"fmt"
	"reflect"
	"regexp"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/serve/roster"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/pki"
)

// A handler is one version of an [[on]] entry. Only its backlog ever changes.
type handler struct {
	config.Handler
	*backlog
	allow  config.AllowList  // never absent, which the node would reject
	listed func(pki.ID) bool // reports whether the allow list accepts an ID regardless of its roles
	roles  []string          // the roles that the allow list names
}

// selects reports whether the handler runs for events about a peer. It does not apply to the senders of broadcasts
// and queries, which the node authorizes.
func (h *handler) selects(id pki.ID, roles pki.Roles) bool {
	return h.listed(id) || slices.ContainsFunc(h.roles, roles.Has)
}

func (h *handler) namesRoles() bool { return len(h.roles) > 0 }

// A backlog is the state that all versions of an entry share. It is guarded by handlers.mu.
type backlog struct {
	current   *handler // nil once the entry has been removed
	queue     *queue   // holds its jobs
	full      bool     // whether the current overflow has been reported
	announced bool     // whether the live members have been queued for it
}

// receives reports whether the handler runs for a kind of member event. An evicted peer is never
// reported as dead or left, so the handlers for left also run for it.
func (h *handler) receives(kind roster.Kind) bool {
	return h.Subscribes(string(kind)) || (kind == roster.Evicted && h.Subscribes(node.EventLeft))
}

// wants reports whether the handler runs for an event that is not a member event, provided that the
// sender of a broadcast is authorized. A nil handler wants nothing.
func (h *handler) wants(e host.Event) bool {
	if h != nil && e.Broadcast != "" {
		return h.Subscribes(e.Kind) || h.Subscribes(e.Kind+":"+e.Broadcast)
	}
	return h != nil && h.Subscribes(e.Kind) && h.selects(e.Peer, e.Roles)
}

// wantsChange reports whether the handler runs for the member change in j. A nil handler wants nothing.
func (h *handler) wantsChange(j *job) bool {
	c := j.change
	if h == nil {
		return false
	}
	if j.only != nil && j.only != h.backlog {
		return false // the change is for another entry
	}
	if !h.receives(c.Kind) || !h.selects(c.Member.ID, c.Member.Roles) {
		return false
	}
	if c.Reason == roster.Recovered && !h.receives(roster.Late) {
		return false // the handler never learned that the member was late
	}
	// A change of roles matters only if the handler does not select the member both before and after it.
	return c.Reason != roster.Roles || !h.selects(c.Member.ID, c.Other)
}

// watchesMembers reports whether the handler runs for any kind of member event.
func (h *handler) watchesMembers() bool { return slices.ContainsFunc(roster.Kinds(), h.receives) }

func anyWatchesMembers(entries []*handler) bool {
	return slices.ContainsFunc(entries, (*handler).watchesMembers)
}

func (h *handlers) currentEntries() []*handler {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.entries
}

// latest returns the current version of an entry, or nil if it has been removed.
func (h *handlers) latest(entry *handler) *handler {
	h.mu.Lock()
	defer h.mu.Unlock()
	return entry.current
}

// Reload applies cfg to the node, which may reject it, and then to the handlers.
func (h *handlers) Reload(ctx context.Context, cfg config.Config) error {
	err := h.node.Reload(ctx, cfg)
	if err == nil {
		h.configure(cfg.On)
	}
	return err
}

// configure replaces the entries in one step. It does not affect the programs that are running.
func (h *handlers) configure(on []config.Handler) {
	h.mu.Lock()
	defer h.mu.Unlock()

	old := h.entries
	h.entries = nextEntries(old, on)
	for _, entry := range old {
		h.dropUnwanted(entry)
	}

	if !anyWatchesMembers(h.entries) {
		// Drop the queued member changes. An entry that is added later continues from the journal.
		h.tracker = nil
		h.memberQueue.jobs = slices.DeleteFunc(h.memberQueue.jobs, func(j *job) bool { return j.entry == nil })
	}

	queries := map[string]config.AllowList{}
	for _, entry := range h.entries {
		for _, name := range entry.Queries() {
			queries[name] = entry.allow
		}
	}
	answer := func(ctx context.Context, in []byte) ([]byte, error) { return h.answer(ctx, fanout.NameFrom(ctx), in) }
	if err := h.node.SetQueryHandlers(queries, answer); err != nil {
		h.node.HandlerFailed(err.Error()) // cannot happen with a valid configuration
	}

	notify(h.reloaded)
	h.saveSoon()
}

// nextEntries returns a new entry for each of the [[on]] tables. Each continues the backlog of the most similar
// old entry that runs the same command. The other old entries are marked as removed.
func nextEntries(old []*handler, tables []config.Handler) []*handler {
	entries := make([]*handler, len(tables))
	for i, c := range tables {
		list := config.Allow(c.AllowList().Entries()...)
		entries[i] = &handler{Handler: c, allow: list, listed: list.Matcher(), roles: list.Roles()}
	}
	for _, entry := range old {
		entry.current = nil
	}

	// Pair new entries with old ones in three passes, from the strictest match to the loosest.
	for _, similar := range []func(a, b config.Handler) bool{
		func(a, b config.Handler) bool { return reflect.DeepEqual(a, b) },
		func(a, b config.Handler) bool { return slices.Equal(a.Run, b.Run) && slices.Equal(a.Event, b.Event) },
		func(a, b config.Handler) bool { return slices.Equal(a.Run, b.Run) },
	} {
		for _, entry := range entries {
			i := slices.IndexFunc(old, func(o *handler) bool { return o.current == nil && similar(o.Handler, entry.Handler) })
			if entry.backlog == nil && i >= 0 {
				entry.backlog, old[i].current = old[i].backlog, entry
				// An entry whose events or allow list changed must receive the live members again.
				entry.announced = entry.announced && slices.Equal(entry.Event, old[i].Event) && entry.allow == old[i].allow
			}
		}
	}

	for _, entry := range entries {
		if entry.backlog == nil {
			entry.backlog = &backlog{current: entry, queue: &queue{}}
		}
	}
	return entries
}

// dropUnwanted removes and logs the waiting jobs of an entry from before a reload, unless its current version
// wants them. The caller holds h.mu.
func (h *handlers) dropUnwanted(old *handler) {
	dropped := 0
	old.queue.jobs = slices.DeleteFunc(old.queue.jobs, func(j *job) bool {
		drop := j.isFor(old) && !j.taken && !old.current.wants(j.event)
		if drop && j.isBroadcast() {
			h.logLost(old.Run, j.event, errEntryChanged.Error())
		} else if drop {
			dropped++
		}
		return drop
	})
	// Member changes are only counted, because the other entries still need them.
	for _, j := range h.memberQueue.jobs {
		if j.entry == nil && !j.taken && old.wantsChange(j) && !old.current.wantsChange(j) {
			dropped++
		}
	}
	if dropped > 0 {
		h.log.Warn("handler did not run for queued events", "program", old.Run[0], "events", dropped, "reason", errEntryChanged)
	}
}

// serfEvents maps event kinds to the values of SERF_EVENT.
var serfEvents = map[string]string{
	node.EventAlive: "member-join", node.EventLeft: "member-leave", node.EventDead: "member-failed",
	node.EventTags: "member-update", node.EventBroadcast: "user", "query": "query",
}

// invalidInVariable matches the characters that the name of an environment variable cannot contain.
var invalidInVariable = regexp.MustCompile(`[^A-Z0-9_]`)

// inheritedVariables removes the variables that are meant for the node alone, such as its token.
func inheritedVariables(environ []string, serf bool) []string {
	private := []string{"G2G_", "NOTIFY_", "WATCHDOG_"}
	if !serf {
		private = append(private, "SERF_")
	}
	return slices.DeleteFunc(slices.Clone(environ), func(variable string) bool {
		return slices.ContainsFunc(private, func(prefix string) bool { return strings.HasPrefix(variable, prefix) })
	})
}

// newProgram returns a run of the entry's program with the variables that every event has.
func (h *handlers) newProgram(entry *handler, kind, input string, variables ...string) *program {
	tags := h.node.Tags()
	environ := slices.Concat(h.environ, variables, []string{
		"G2G_EVENT=" + kind, "G2G_DIR=" + h.dir, "SERF_SELF_NAME=" + h.node.Info().Name, "SERF_SELF_ROLE=" + tags["role"],
	})
	if name := serfEvents[kind]; name != "" {
		environ = append(environ, "SERF_EVENT="+name)
	} else if kind == string(roster.Forgotten) && (h.serf != nil || !slices.Contains(entry.Event, kind)) {
		// Either handlers.serf is set, or the entry subscribes without using g2g's name "forgotten".
		environ = append(environ, "SERF_EVENT=member-reap")
	}
	for _, tag := range pki.TagList(tags) {
		key, value, _ := strings.Cut(tag, "=")
		environ = append(environ, "SERF_TAG_"+invalidInVariable.ReplaceAllString(strings.ToUpper(key), "_")+"="+value)
	}
	return &program{run: entry.Run, environ: environ, input: input}
}

// memberProgram returns a run that reads one line per member in Serf's format: name, address, role
// and tags, separated by tabs.
func (h *handlers) memberProgram(entry *handler, kind string, members []roster.Member) *program {
	var lines strings.Builder
	ids, roles := make([]string, len(members)), make([]string, len(members))
	for i, m := range members {
		fmt.Fprintf(&lines, "%s\t%s\t%s\t%s\n", m.Name, m.Address, pki.TagMap(m.Tags)["role"], strings.Join(m.Tags, ","))
		ids[i] = m.ID.String()
		roles[i] = cmp.Or(m.Roles.String(), "-")
	}
	return h.newProgram(entry, kind, lines.String(), "G2G_EVENT_IDS="+strings.Join(ids, " "), "G2G_EVENT_ROLES="+strings.Join(roles, " "))
}

// broadcastProgram returns a run of the entry's program that reads the payload of a broadcast.
func (h *handlers) broadcastProgram(entry *handler, e host.Event) *program {
	return h.newProgram(entry, e.Kind, withNewline(e.Payload), "SERF_USER_EVENT="+e.Broadcast,
		fmt.Sprintf("SERF_USER_LTIME=%d", e.Number), "G2G_EVENT_NAME="+e.Broadcast, "G2G_EVENT_FROM="+e.Peer.String(),
		"G2G_EVENT_ROLES="+h.node.SenderRoles(e).String())
}

// withNewline terminates a nonempty payload with the newline that a shell's read command needs.
func withNewline(payload []byte) string {
	text := string(payload)
	if text == "" || strings.HasSuffix(text, "\n") {
		return text
	}
	return text + "\n"
}
