package config

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/allow"
	"github.com/g2g-net/g2g/pki"
)

// MaxHandlers is the maximum number of handlers in a configuration.
const MaxHandlers = 64

// A Handler describes a program that g2g serve runs in response to events, broadcasts or queries.
// It corresponds to one [[on]] table in g2g.toml. As a string, a Handler is written as event=path.
// A Handler that does not fit this short form is written as a JSON object.
type Handler struct {
	// Event lists what triggers the program. Each entry is an event kind, broadcast:NAME,
	// query:NAME, or one of Serf's filters, such as member-join, user:NAME, query or *.
	Event []string

	// Run holds the program's absolute path, followed by its arguments. No shell is involved.
	Run []string

	// Timeout limits each run of the program. For a query, the query's deadline applies instead.
	Timeout time.Duration

	// From is a list of node IDs. If it is not empty, the program runs only for events about
	// those nodes, and for the broadcasts and signed queries that they sent.
	From []string

	// Allow is like From, but takes the same entries as the list of a route. A handler cannot have both.
	// A handler of broadcasts or queries never runs without one of them.
	Allow AllowList

	// FailureOutput sends the end of the program's output to the sender of a query if the program
	// fails. Otherwise the sender learns only the exit status, because output can hold secrets.
	FailureOutput bool
}

// AllowList returns the members that can trigger h, whether Allow or From names them. A handler that only observes
// events needs no list, and then runs for every member. The result is not set if h lacks a list that it needs, or if
// From is empty but not nil.
func (h Handler) AllowList() AllowList {
	hasNoList := h.From == nil && !h.Allow.IsSet()
	switch {
	case len(h.From) > 0:
		return Allow(h.From...)
	case hasNoList && !h.runsOnRequest():
		return Allow(AnyMember)
	}
	return h.Allow
}

// runsOnRequest reports whether a member can make h run at will, with a broadcast or a query.
func (h Handler) runsOnRequest() bool {
	isBroadcast := func(event string) bool { return strings.HasPrefix(canonicalFilter(event), broadcastKind) }
	return len(h.Queries()) > 0 || slices.ContainsFunc(h.Event, isBroadcast)
}

// Keys of each [[on]].
const (
	eventKey         = "event"
	runKey           = "run"
	timeoutKey       = "timeout"
	fromKey          = "from"
	failureOutputKey = "failure_output"
)

// keys returns the keys of an [[on]] table, bound to the fields of h, in the order in which they are written.
func (h *Handler) keys() []tableKey {
	return []tableKey{
		{name: eventKey, field: &h.Event},
		{name: runKey, field: &h.Run},
		{name: timeoutKey, field: (*runTimeout)(&h.Timeout)},
		{name: fromKey, field: (*idList)(&h.From)},
		{name: allowKey, field: &h.Allow},
		{name: failureOutputKey, field: &h.FailureOutput},
	}
}

// clone returns a copy of h that shares no memory. An empty From stays distinct from a nil one.
func (h Handler) clone() Handler {
	h.Event = slices.Clone(h.Event)
	h.Run = slices.Clone(h.Run)
	h.From = slices.Clone(h.From)
	return h
}

const (
	handlerTimeout = 30 * time.Second
	broadcastKind  = "broadcast"
	queryKind      = "query"
	anyEvent       = "*" // all of serfKinds, and every query
)

// serfFilters maps Serf's event types to event kinds.
var serfFilters = map[string]string{
	"member-join": "alive", "member-leave": "left", "member-failed": "dead", "member-update": "tags",
	"member-reap": "forgotten", "user": broadcastKind,
}

// serfKinds are the event kinds that Serf also has.
var serfKinds = slices.Sorted(maps.Values(serfFilters))

const onRule = `up to 64 tables. "event" lists what triggers the handler. Each entry is an event kind, ` +
	`broadcast:NAME, query:NAME, or one of Serf's filters, such as member-join, user:NAME, query or *. ` +
	`The event kinds "handler" and "gap" are not allowed. "run" is a list that ` +
	`holds the program's absolute path, followed by its arguments. "timeout" is optional, ranges from 1s to 1h ` +
	`and defaults to 30s. "allow" is a list of role:NAME entries and node IDs that limits the handler to events about those ` +
	`members, and to broadcasts and queries from them. "*" stands for every member, and an empty list allows no one. ` +
	`A handler of broadcasts or queries needs a list, and others run for every member without one. ` +
	`"from" is an older form of "allow" that takes only node IDs. ` +
	`With "failure_output" = true, a query handler that fails returns the end of its output to the sender`

// kinds lists the event kinds that can trigger a handler.
var kinds = []string{
	"alive", "late", "dead", "forgotten", "left", "reachable", "unreachable", "nominated", "admitted", "refused", "revoked", "rotated", "address", "clone",
	"misbehaved", "halted", "regrouped", "order", "isolated", "disk", "evicted", "vouched", "membership", "differing", "alike", "broadcast", "tags",
	"dimension", "backend", "denied", "overloaded", "relay", "roles",
}

// handlerText is the JSON form of a Handler. Versions of g2g that do not know a key would ignore it,
// but they never see this form: G2G_ON is split at commas, and cannot hold it.
type handlerText struct {
	Event   []string `json:"event"`
	Run     []string `json:"run"`
	Timeout string   `json:"timeout,omitempty"`
	From    []string `json:"from,omitzero"`
	Allow   []string `json:"allow,omitzero"`

	FailureOutput bool `json:"failure_output,omitempty"`
}

// text returns h as event=path if that form can express all of it, and otherwise as a JSON object.
func (h Handler) text() string {
	if len(h.Event) == 1 && len(h.Run) == 1 && h.Timeout == handlerTimeout && h.From == nil && !h.Allow.IsSet() &&
		!h.FailureOutput && !strings.ContainsAny(h.Event[0], "={") && !strings.Contains(h.Run[0], "?") {
		return h.Event[0] + "=" + h.Run[0]
	}
	long := handlerText{Event: h.Event, Run: h.Run, From: h.From, FailureOutput: h.FailureOutput}
	if h.Allow.IsSet() {
		// An empty list must not be nil, or it would be omitted.
		long.Allow = append([]string{}, h.Allow.Entries()...)
	}
	if h.Timeout != handlerTimeout {
		long.Timeout = h.Timeout.String()
	}
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	if err := e.Encode(long); err != nil {
		panic(fmt.Sprintf("config: cannot encode handler: %v", err))
	}
	return strings.TrimSpace(b.String())
}

// parseHandler is the inverse of Handler.text. It checks only the syntax.
func parseHandler(text string) (Handler, error) {
	h := Handler{Timeout: handlerTimeout}
	if !strings.HasPrefix(text, "{") {
		event, path, ok := strings.Cut(text, "=")
		if !ok {
			return h, fmt.Errorf("on = %s: not in event=/path format", quoted(text))
		}
		if program, entries, hasList := strings.CutLast(path, "?"+allowKey+"="); hasList {
			path = program
			h.Allow = Allow(strings.FieldsFunc(entries, func(r rune) bool { return r == '+' })...)
		}
		h.Event, h.Run = []string{event}, []string{path}
		return h, nil
	}

	var long handlerText
	err := json.Unmarshal([]byte(text), &long)
	if err == nil && long.Timeout != "" {
		h.Timeout, err = time.ParseDuration(long.Timeout)
	}
	if err != nil {
		return h, fmt.Errorf("on = %s: %w", quoted(text), err)
	}

	h.Event = long.Event
	h.Run = long.Run
	h.From = long.From
	h.FailureOutput = long.FailureOutput
	if long.Allow != nil {
		h.Allow = Allow(long.Allow...)
	}
	return h, nil
}

// check returns why h is invalid, if it is.
func (h Handler) check() problem {
	if len(h.Event) == 0 {
		return problem{eventKey, "the event list is empty"}
	}
	for i, event := range h.Event {
		if slices.Contains(h.Event[:i], event) {
			return problem{eventKey, quoted(event) + " is listed twice"}
		}
		if reason := checkEvent(event); reason != "" {
			return problem{eventKey, reason}
		}
	}

	switch {
	case len(h.Run) == 0 || !filepath.IsAbs(h.Run[0]):
		return problem{runKey, "run must start with an absolute path"}
	case slices.ContainsFunc(h.Run, func(word string) bool { return strings.Contains(word, "\x00") }):
		return problem{runKey, "run must not contain a NUL byte"}
	case h.Timeout < time.Second || h.Timeout > time.Hour:
		return problem{timeoutKey, "timeout must be between 1s and 1h"}
	case h.FailureOutput && len(h.Queries()) == 0:
		return problem{eventKey, failureOutputKey + " applies only to query handlers"}
	}
	return h.checkList()
}

// checkList returns why the from or allow list is invalid, if it is.
func (h Handler) checkList() problem {
	const fix = `; "g2g peers -o json" shows IDs, and "g2g handler add --allow" accepts names`
	if h.From != nil && h.Allow.IsSet() {
		return problem{fromKey, "from and allow cannot be combined; keep only allow"}
	}
	for _, id := range h.From {
		if strings.HasPrefix(id, allow.RolePrefix) {
			return problem{fromKey, "from takes only node IDs; to use " + quoted(id) + ", rename from to allow"}
		}
		if _, err := pki.ParseID(id); err != nil {
			return problem{fromKey, "from entry " + quoted(id) + " is not a full node ID" + fix}
		}
	}
	if err := h.Allow.Validate(); err != nil {
		return problem{allowKey, err.Error() + fix}
	}
	return problem{}
}

// checkEvent returns why an entry of an event list is invalid, or "" if it is valid.
func checkEvent(event string) string {
	filter := canonicalFilter(event)
	kind, name, named := strings.Cut(filter, ":")
	switch {
	case filter == anyEvent, filter == queryKind, slices.Contains(kinds, filter):
		return ""
	case !named, kind != broadcastKind && kind != queryKind:
		return "unknown event " + quoted(event) + `; "g2g help config" describes the valid ones`
	case kind == queryKind && (name == "who" || strings.HasPrefix(name, "g2g.")):
		return quoted(event) + " is reserved for built-in queries"
	}
	if _, err := pki.EncodeMessageName(name); err != nil {
		return "event " + quoted(event) + ": " + err.Error()
	}
	return ""
}

// canonicalFilter translates an entry of an event list from Serf's spelling, if necessary.
func canonicalFilter(event string) string {
	if kind, name, ok := strings.Cut(event, ":"); ok && (kind == "user" || kind == broadcastKind) {
		return broadcastKind + ":" + pki.DecodeMessageName(name) // the name may be in its escaped form
	}
	return cmp.Or(serfFilters[event], event)
}

// crossHandlers rejects two handlers for the same query, because a node sends only one answer.
func crossHandlers(k Key, c Config) (violations []violation) {
	answered := map[string]bool{}
	for i, h := range c.On {
		for _, name := range h.Queries() {
			if answered[name] {
				violations = append(violations, k.violation(i, h.text(), "query:"+name+" already has a handler"))
			}
			answered[name] = true
			if len(answered) > MaxHandlers {
				return append(violations, k.violation(i, h.text(), fmt.Sprintf("too many query names (limit %d)", MaxHandlers)))
			}
		}
	}
	return violations
}

// Matches reports whether h should run for an event. The kind argument is the event's kind, and id
// is the ID of the node that the event is about. If the event is a broadcast, pass the broadcast's
// name in the broadcast argument and the sender's ID in id. For other events, leave broadcast
// empty. Entries of the form role:NAME match no one here; see [AllowList.Roles].
func (h Handler) Matches(kind, broadcast, id string) bool {
	subscribed := h.Subscribes(kind)
	if !subscribed && broadcast != "" {
		subscribed = h.Subscribes(broadcastKind + ":" + broadcast)
	}
	peer, _ := pki.ParseID(id) // no list holds the zero ID
	return subscribed && h.AllowList().Matcher()(peer)
}

// Subscribes reports whether h.Event includes an event kind, in either g2g's or Serf's spelling.
func (h Handler) Subscribes(kind string) bool {
	return slices.ContainsFunc(h.Event, func(event string) bool {
		if event != anyEvent {
			return canonicalFilter(event) == kind
		}
		return slices.Contains(serfKinds, kind)
	})
}

// Queries returns the names of the queries that h answers. The name "*" stands for every query that
// has no handler of its own.
func (h Handler) Queries() (names []string) {
	for _, event := range h.Event {
		if name, ok := strings.CutPrefix(event, queryKind+":"); ok {
			names = append(names, name)
		}
	}
	if slices.Contains(h.Event, queryKind) || slices.Contains(h.Event, anyEvent) {
		names = append(names, anyEvent)
	}
	return names
}
