package e2e

import (
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// In the dashboard, "o" edits the roles of the selected peer. For a member of a standing token, it edits the token's roles.
func TestConsoleSetsRoles(t *testing.T) {
	testenv.Long(t)
	parallel(t)
	n := startConsoleNetwork(t)
	n.add("alpha", "join", strings.TrimSpace(n.on("root", "nominate", "-q", "--role", "db", "--may-grant", "web")))
	n.add("pod", "join", strings.TrimSpace(n.on("root", "nominate", "-q", "--standing", "--label", "pods", "--role", "web")))
	n.waitFor("root", "peer:alpha=alive")
	n.waitFor("root", "peer:pod=alive")
	c := n.openConsole("root", "--allow-actions")
	const erase = "\x15" // Ctrl-U

	// The roles that alpha has from its token are no change, and neither are those of the grant that this signs.
	c.choose("alpha")
	for range 2 {
		c.press("o", "Roles: db █")
		c.press("\r", "No roles change now", "Sign the grant?")
		c.press("y", "alpha already holds db", "esc closes")
		c.closeDialog()
	}
	c.press("o", "Roles: db █")
	c.press("*\r", "error:", "not a role", "esc closes")
	c.closeDialog()

	// A change that would undo another one, made after the preview, is refused.
	c.press("o", "Roles: db █")
	c.press("backup\r", "-> backup,db (may grant web)", "y = yes")
	n.on("root", "roles", "set", "alpha", "cache")
	c.press("y", "error: the affected members changed after the preview", "esc closes")
	n.wantNames("alpha", "peers", "-f", "role:cache")
	c.closeDialog()

	c.press("o", "Roles:")
	// An empty field removes all roles.
	c.press(erase+"\r", "cache (may grant web) -> none", "--none", "y = yes")
	c.press("y", "alpha now holds no roles", "esc closes")
	if holders := n.on("root", "roles"); strings.Contains(holders, "alpha") {
		t.Fatalf("alpha still has roles:\n%s", holders)
	}
	c.closeDialog()

	// pod joined with a standing token, so the change applies to that token.
	c.choose("pod")
	c.press("o", "ALL members", "Roles: web █")
	c.press("db\r", "web -> db,web", "Change the roles of the token and all its members?")
	c.press("y", "now gives db,web", "esc closes")
	n.wantNames("pod", "peers", "-f", "role:db")
	c.closeDialog()
	// The filter selects peers by role.
	c.press("/", "/█")
	c.press("role:db\r", "1-1 of 1", "pod db,web")
}
