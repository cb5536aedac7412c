package config

import (
	"bytes"
	"encoding/json"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/pki"
)

// MaxHandlers is the maximum number of handlers in a configuration.
const MaxHandlers = 64

// A Handler describes a program that g2g serve runs in response to events, broadcasts or queries.
// It corresponds to one [[on]] table in g2g.toml. As a string, a Handler is written as event=path.
// A Handler that does not fit this short form is written as a JSON object.
type Handler struct {
	// Event lists what triggers the program. Each entry is an event kind, broadcast:NAME or
	// query:NAME.
	Event []string

	// Run holds the program's absolute path, followed by its arguments. No shell is involved.
	Run []string

	// Timeout limits each run of the program. For a query, the query's deadline applies instead.
	Timeout time.Duration

	// From is a list of node IDs. If it is not empty, the program runs only for events about
	// those nodes, and for the broadcasts and signed queries that they sent. An empty list restricts
	// nothing; see [Config.Warnings].
	From []string
}

// Keys of each [[on]].
const (
	eventKey   = "event"
	runKey     = "run"
	timeoutKey = "timeout"
	fromKey    = "from"
)

// listKeys are keys within tables whose value is a list.
var listKeys = []string{eventKey, runKey, fromKey}

const (
	handlerTimeout = 30 * time.Second
	broadcastMark  = "broadcast:"
	queryMark      = "query:"
)

const onRule = `up to 64 tables. "event" lists what triggers the handler. Each entry is an event kind, ` +
	`broadcast:NAME or query:NAME. The event kinds "handler" and "gap" are not allowed. "run" is a list that ` +
	`holds the program's absolute path, followed by its arguments. "timeout" is optional, ranges from 1s to 1h ` +
	`and defaults to 30s. "from" is an optional list of node IDs that limits the handler to events about those ` +
	`nodes, and to broadcasts and queries from them`

// kinds are the events that a program can be run for.
var kinds = []string{
	"alive", "late", "dead", "forgotten", "left", "reachable", "unreachable", "nominated", "admitted", "refused", "revoked", "rotated", "address", "clone",
	"misbehaved", "halted", "regrouped", "order", "isolated", "disk", "evicted", "vouched", "membership", "differing", "alike", "broadcast", "tags",
	"dimension",
}

// handlerText is a Handler in JSON.
type handlerText struct {
	Event   []string `json:"event"`
	Run     []string `json:"run"`
	Timeout string   `json:"timeout,omitempty"`
	From    []string `json:"from,omitzero"`
}

func (h Handler) text() string {
	if len(h.Event) == 1 && len(h.Run) == 1 && h.Timeout == handlerTimeout && h.From == nil && !strings.ContainsAny(h.Event[0], "={") {
		return h.Event[0] + "=" + h.Run[0]
	}
	long := handlerText{Event: h.Event, Run: h.Run, From: h.From}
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

// parseHandler reads what text wrote. Whether the parts keep the rules is for Validate.
func parseHandler(text string) (Handler, error) {
	h := Handler{Timeout: handlerTimeout}
	if !strings.HasPrefix(text, "{") {
		event, path, ok := strings.Cut(text, "=")
		if !ok {
			return h, fmt.Errorf("on = %s: not in event=/path format", quoted(text))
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
	h.Event, h.Run, h.From = long.Event, long.Run, long.From
	return h, nil
}

func checkHandler(text string) string {
	h, err := parseHandler(text)
	if err != nil {
		return err.Error() // cannot happen: texts come from a Handler
	}
	if len(h.Event) == 0 {
		return "the event list is empty"
	}
	for i, event := range h.Event {
		if slices.Contains(h.Event[:i], event) {
			return quoted(event) + " is listed twice"
		}
		if reason := checkEvent(event); reason != "" {
			return reason
		}
	}
	if len(h.Run) == 0 || !filepath.IsAbs(h.Run[0]) {
		return "run must start with an absolute path"
	}
	if slices.ContainsFunc(h.Run, func(word string) bool { return strings.Contains(word, "\x00") }) {
		return "run must not contain a NUL byte"
	}
	for _, id := range h.From {
		if _, err := pki.ParseID(id); err != nil {
			return "from: " + err.Error()
		}
	}
	return within(time.Second, time.Hour)(h.Timeout.String())
}

func checkEvent(event string) string {
	name, broadcast := strings.CutPrefix(event, broadcastMark)
	if !broadcast {
		asked, query := strings.CutPrefix(event, queryMark)
		if name = asked; !query {
			if !slices.Contains(kinds, event) {
				return "unknown event " + quoted(event)
			}
			return ""
		}
		if name == "who" || strings.HasPrefix(name, "g2g.") {
			return quoted(event) + " is reserved for built-in queries"
		}
	}
	if err := pki.CheckName(name); err != nil {
		return "event " + quoted(event) + ": " + err.Error()
	}
	return ""
}

// crossHandlers refuses two programs for one query: there is one answer.
func crossHandlers(k Key, c Config) (faults []fault) {
	answered := map[string]bool{}
	for i, h := range c.On {
		for _, event := range h.Event {
			if strings.HasPrefix(event, queryMark) && answered[event] {
				faults = append(faults, k.fault(i, h.text(), event+" already has a handler"))
			}
			answered[event] = true
		}
	}
	return faults
}

// Warnings describes the settings that are valid but probably not what was intended.
func (c Config) Warnings() (warnings []string) {
	for _, h := range c.On {
		if h.From != nil && len(h.From) == 0 {
			warnings = append(warnings, fmt.Sprintf("the handler for %s has an empty from list, so every member can trigger it",
				strings.Join(h.Event, ", ")))
		}
	}
	return warnings
}

// Matches reports whether h should run for an event. The kind argument is the event's kind, and id
// is the ID of the node that the event is about. If the event is a broadcast, pass the broadcast's
// name in the broadcast argument and the sender's ID in id. For other events, leave broadcast
// empty.
func (h Handler) Matches(kind, broadcast, id string) bool {
	return (slices.Contains(h.Event, kind) || broadcast != "" && slices.Contains(h.Event, broadcastMark+broadcast)) &&
		(len(h.From) == 0 || slices.Contains(h.From, id))
}

// Queries returns the names of the queries that h answers.
func (h Handler) Queries() (names []string) {
	for _, event := range h.Event {
		if name, ok := strings.CutPrefix(event, queryMark); ok {
			names = append(names, name)
		}
	}
	return names
}
