package config

import (
	"fmt"
	"strings"
	"testing"
)

// Forwards and routes are checked for safe addresses, sources and Unix sockets. Each file maps to a part of its error,
// or to "" if it is valid.
func TestListenAndBackendAddressValidation(t *testing.T) {
	forward := func(service, listen, more string) string {
		return fmt.Sprintf("[[forward]]\nservice = %q\nlisten = %q\n%s\n", service, listen, more)
	}
	route := func(backend string) string {
		return fmt.Sprintf("[[route]]\nservice = \"a.R\"\nbackend = %q\n", backend)
	}
	const bridge = `sources = ["172.17.0.0/16", "fd00::1"]`
	for text, want := range map[string]string{
		forward("a.B", ":1", bridge) + forward("a.C", ":1", `sources = ["fd00::1", "172.17.0.0/16"]`): "",
		forward("a.B", "[fe80::1%br0]:1", bridge):                                                     "",
		forward("a.B", "127.0.0.1:1", bridge):                                                         "",
		forward("a.B", "unix:///run/A b.sock", `socket_mode = "0660"`) + route("unix:/run/b.sock"):    "",
		forward("a.B", ":1", bridge) + route("db.example:1"):                                          "",
		route("unix:9000"): "",

		forward("a.B", "172.17.0.1:1", ""):                                     "--source",
		forward("a.B", "127.0.0.1:1", "sources = []"):                          "must not be empty",
		forward("a.B", ":1", `sources = [" "]`):                                "must not be empty",
		forward("a.B", ":1", `sources = ["10.0.0.2/8"]`):                       "10.0.0.2 for one host, or 10.0.0.0/8 for",
		forward("a.B", ":1", `sources = ["docker0"]`):                          "not an IP address",
		forward("a.B", ":1", `sources = ["::ffff:10.0.0.0/104"]`):              "IPv4-mapped",
		forward("a.B", ":1", `sources = ["fe80::1%br0"]`):                      "zones",
		forward("a.B", ":1", bridge) + forward("a.C", ":1", `sources=["::1"]`): "different sources",
		forward("a.B", "0.0.0.0:1", bridge) + route("127.0.0.1:1"):             "loop",

		forward("a.B", "unix:/a", bridge):                                                "does not apply",
		forward("a.B", "unix:a.sock", ""):                                                "must be absolute",
		forward("a.B", "unix:/a?b", ""):                                                  "must not contain",
		forward("a.B", "unix:/"+strings.Repeat("a", 103), ""):                            "too long",
		forward("a.B", "unix:/a", `socket_mode = "4660"`):                                "octal",
		forward("a.B", "127.0.0.1:1", `socket_mode = "0660"`):                            "requires a unix:",
		forward("a.B", "unix:/a", "") + forward("a.C", "unix:/a", `socket_mode = "666"`): "different sources or socket_mode",
		forward("a.B", "unix:/a", "") + route("unix:/b/../a"):                            "loop",
	} {
		layer, err := Parse([]byte(text), FileName)
		if err == nil {
			err = layer.Apply(Default()).Validate()
		}
		// Ignore the description of the valid values, which could contain the expected text too.
		if got, _, _ := strings.Cut(fmt.Sprint(err), "; valid values"); (err == nil) != (want == "") || !strings.Contains(got, want) {
			t.Errorf("%sgot %s, want %q", text, got, want)
		}
	}
	// Only a socket that all users can write to, and only sources with a /0 network, get a warning.
	if got := (Config{Forwards: []Rule{{SocketMode: "0664"}, {SocketMode: "666"}}}).Warnings(); len(got) != 1 {
		t.Errorf("got warnings about socket modes %q, want one", got)
	}
	for sources, want := range map[string]int{"10.0.0.0/8 ::/0": 1, "10.0.0.0/8": 0} {
		if got := (Config{Forwards: []Rule{{Sources: sources}}}).Warnings(); len(got) != want {
			t.Errorf("%s: got warnings %q, want %d", sources, got, want)
		}
	}
}
