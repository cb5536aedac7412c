package libraries_test

import (
	"strings"
	"testing"
)

// The HTTP example serves a member that has the allowed role, and sees the same caller ID after that member restarts.
// Each mistake of a user makes the program exit with an error that names the cause.
func TestHTTPBetweenProcesses(t *testing.T) {
	m := newMachine(t)
	server := m.start("FOUND=forest http alder serve role:web")
	server.prints("listening on")
	token := m.g2g("nominate --dir alder --role web")
	first := m.start("TOKEN=" + token + " http birch get http://alder/").succeeds()
	again := m.start("http birch get http://alder/").succeeds()
	if _, id, _ := strings.Cut(first, "hello, "); !strings.HasPrefix(id, "g2gn1_") || !strings.HasSuffix(again, id) {
		t.Errorf("the responses do not name one caller:\n%s\n%s", first, again)
	} else if peers := m.g2g("peers --dir alder -o json"); !strings.Contains(peers, id) {
		t.Errorf("the caller %s is not a peer:\n%s", id, peers)
	}

	// The mistakes are an unknown peer, an unknown port and an invalid allow list, and then a token that is missing, is
	// malformed, is used up or lacks the role.
	m.start("http birch get http://elm/").fails("no such peer")
	m.start("http birch get http://alder:81/").fails("port_81")
	m.start("http birch serve web").fails("role:")
	m.start("http cedar get http://alder/").fails("Token")
	m.start("TOKEN=wrong http cedar get http://alder/").fails("not a g2g token")
	m.start("TOKEN=" + token + " http cedar get http://alder/").fails("used")
	m.start("TOKEN=" + m.g2g("nominate --dir alder") + " http cedar get http://alder/").fails("allow list")

	// The server exits when its node leaves, and its token then leads nowhere.
	token = m.g2g("nominate --dir alder")
	m.g2g("leave --dir alder")
	server.succeeds()
	m.start("TOKEN=" + token + " http elm get http://alder/").fails("connection refused")
}
