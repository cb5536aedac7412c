package api

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/pki"
)

// For random forwards of one service on two addresses, DiffAccess lists a member as gaining access to a forward exactly
// if it does. It never lists a false loss, and always lists the loss of a member that has no forward left.
func TestDiffAccessListsEveryChange(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	members := []pki.ID{{1}, {2}, {3}}
	randomConfig := func() (c config.Config) {
		for range random.IntN(4) {
			p := config.Rule{Service: "db", Address: fmt.Sprint("127.0.0.1:", random.IntN(2))}
			if random.IntN(5) > 0 {
				p.Allow = config.Allow(cli.Matching([]string{members[0].String(), members[1].String(), "*"}, func(string) bool { return random.IntN(3) == 0 })...)
			}
			c.Forwards = append(c.Forwards, p)
		}
		return c
	}
	for range 2000 {
		before, after := randomConfig(), randomConfig()
		changes := DiffAccess(before, after)
		for _, id := range members {
			allowed := func(c config.Config, address string) bool {
				return slices.ContainsFunc(c.Forwards, func(p config.Rule) bool { return p.Address == address && p.Allow.Matcher()(id) })
			}
			// at[0] is the forward under test, and at[1] is the other one.
			for _, at := range [][2]string{{"127.0.0.1:0", "127.0.0.1:1"}, {"127.0.0.1:1", "127.0.0.1:0"}} {
				listed := func(gains bool, member string) bool {
					return slices.ContainsFunc(changes, func(c AccessChange) bool {
						return c.Gains == gains && c.Member == member && c.Rule == "the gRPC forward for db at "+at[0]
					})
				}
				wasAllowed, isAllowed := allowed(before, at[0]), allowed(after, at[0])
				gains, loses := listed(true, id.String()), listed(false, id.String())
				missedGain := !wasAllowed && isAllowed && !gains && !listed(true, "*")
				falseGain := gains && (wasAllowed || !isAllowed)
				falseLoss := loses && (isAllowed || !wasAllowed)
				if missedGain || falseGain || falseLoss ||
					wasAllowed && !isAllowed && !allowed(after, at[1]) && !loses && !listed(false, "*") { // or a missed loss
					t.Fatalf("wrong changes for %s from %v to %v: %v", id, before.Forwards, after.Forwards, changes)
				}
			}
		}
	}
}

// The cases are, in order: a new program, an empty from list (which allows everyone), a dropped @TIME suffix, a loss
// that another handler covers, and a query that falls to the handler for all queries.
func TestDiffAccessOfHandlers(t *testing.T) {
	id := pki.ID{1}.String()
	on := func(event, program string, allow ...string) config.Handler {
		return config.Handler{Event: []string{event}, Run: []string{program}, Allow: config.Allow(allow...)}
	}
	for _, c := range []struct {
		before, after []config.Handler
		want          string
	}{
		{[]config.Handler{on("query:a", "/a", id)}, []config.Handler{on("query:a", "/b", id)},
			"[" + id + " gains access to the handler for query:a (/b)]"},
		{[]config.Handler{on("dead", "/a", id)}, []config.Handler{{Event: []string{"dead"}, Run: []string{"/a"}}},
			"[every member that is not in the list gains access to the handler for dead (/a)]"},
		{[]config.Handler{on("dead", "/a", id+"@2026-01-02T15:04:05Z")}, []config.Handler{on("dead", "/a", id)},
			"[" + id + ", as an evicted ID that has joined again, loses access to the handler for dead (/a)]"},
		{[]config.Handler{on("user:x", "/a", id), on("*", "/b", "*")}, []config.Handler{on("user:x", "/a"), on("*", "/b", "*")},
			"[" + id + " loses access to the handler for user:x (/a), but keeps access through the handler for * (/b)]"},
		{[]config.Handler{on("query:a", "/a"), on("query", "/b", id)}, []config.Handler{on("query", "/b", id)},
			"[" + id + " gains access to query:a, which now goes to the handler for all queries (/b)]"},
	} {
		if got := fmt.Sprint(DiffAccess(config.Config{On: c.before}, config.Config{On: c.after})); got != c.want {
			t.Errorf("got %s, want %s", got, c.want)
		}
	}
}

// DiffAccess takes roles into account. In the allow lists, A, B and C stand for node IDs. A holds ops and web, B holds
// web but was evicted and has joined again, and the roles of C are not known. With nil holders, no roles are known.
func TestDiffAccessWithRoles(t *testing.T) {
	a, b, c := pki.ID{1}.String(), pki.ID{2}.String(), pki.ID{3}.String()
	known := roleHolders{
		{ID: b, Name: "b", RolesView: RolesView{Roles: []string{"web"}}, State: "absent", Evicted: AtSecond(1)},
		{ID: a, Name: "a", RolesView: RolesView{Roles: []string{"ops", "web"}}},
	}
	route := func(entries string) config.Config {
		list := config.Allow(strings.Fields(strings.NewReplacer("A", a, "B", b, "C", c).Replace(entries))...)
		return config.Config{Routes: []config.Rule{{Service: "db", Address: "x:1", Allow: list}}}
	}
	short := strings.NewReplacer(a, "A", b, "B", c, "C", "the gRPC route for db at x:1", "db")
	for _, c := range []struct {
		known               roleHolders
		before, after, want string
	}{
		{known, "", "role:web", "role:web (held by a, b) gains access to db"},
		{known, "", "role:new", "role:new (held by no known member) gains access to db"},
		{known, "A", "A role:web", "role:web (held by a, b) gains access to db; already allowed by another entry: a"},
		{known, "role:web", "role:web A", ""},
		{known, "role:ops", "role:ops B", "B gains access to db"},
		{known, "role:web A", "role:web", "A is no longer listed in db, but keeps access through role:web"},
		{known, "role:ops B", "role:ops", "B loses access to db"},
		{known, "role:ops C", "role:ops", "C loses access to db, unless it has role:ops (held by a)"},
		{known, "role:web role:ops", "role:ops", "role:web (held by a, b) loses access to db; still allowed by another entry: a"},
		{known, "role:web B", "B", "role:web (held by a, b) loses access to db"}, // its eviction keeps B out
		{known, "role:web", "*", "every member that is not in the list gains access to db, unless it has role:web (held by a, b)"},
		{known, "*", "role:web", "every member that is not in the list loses access to db, unless it has role:web (held by a, b)"},
		{nil, "role:web A", "role:web", "A loses access to db, unless it has role:web"},
		{nil, "role:web A", "A", "role:web loses access to db; still allowed by another entry: any holder that matches A"},
	} {
		if got := short.Replace(fmt.Sprint(diffAccess(route(c.before), route(c.after), c.known))); got != "["+c.want+"]" {
			t.Errorf("from %q to %q: got %s, want %s", c.before, c.after, got, c.want)
		}
	}
}

// Narrowing the sources or the socket mode of a forward changes no member's access, but widening them does. In each
// pair, the wider configuration comes first.
func TestOnlyAWiderListenerIsAGain(t *testing.T) {
	with := func(sources, mode string) config.Config {
		return config.Config{Forwards: []config.Rule{{Service: "db", Address: "192.0.2.1:1", Sources: sources, SocketMode: mode, Allow: config.Allow("*")}}}
	}
	for _, c := range [][2]config.Config{
		{with("10.0.0.0/8", ""), with("10.1.0.0/16 10.2.0.1", "")},
		{with("", ""), with("127.0.0.5", "")},
		{with("", "0660"), with("", "")},
	} {
		if narrowed, widened := DiffAccess(c[0], c[1]), DiffAccess(c[1], c[0]); len(narrowed) > 0 || len(widened) == 0 {
			t.Errorf("%v: narrowing gives %v, and widening %v", c[1].Forwards, narrowed, widened)
		}
	}
}
