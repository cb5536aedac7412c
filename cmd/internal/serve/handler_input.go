package serve

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/serve/roster"
	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/pki"
)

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
