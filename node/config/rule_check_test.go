package config

import (
	"fmt"
	"strings"
	"testing"
)

// Invalid options of routes and forwards are refused, both in the file and in G2G_ROUTE.
func TestRuleErrors(t *testing.T) {
	const route, forward = "[[route]]\nservice = 'db'\nbackend = '127.0.0.1:1'\n", "[[forward]]\nservice = 'db'\nlisten = '127.0.0.1:2'\n"
	for text, want := range map[string]string{
		route + "protocol = 'tcp'":                                       "requires allow",
		forward + "protocol = 'tcp'":                                     "requires allow",
		route + "protocol = 'udp'":                                       `unsupported protocol "udp"`,
		route + "allow = ['web-1']":                                      `allow entry "web-1" is not a full node ID, role:NAME or "*"`,
		route + "allow = ['']":                                           "not a full node ID",
		route + "allow = ['* *']":                                        "not a full node ID",
		route + "allow = ['x+*']":                                        "not a full node ID",
		route + "allow = ['" + someID[:20] + "']":                        "not a full node ID",
		route + "allow = '*'":                                            "expected a list of strings",
		route + "balance = 'stream'":                                     "balance must be call or connection",
		forward + "protocol = 'tcp'\nallow = []\nbalance = 'connection'": "balance requires gRPC",
		forward + "balance = 'connection'\n" + strings.Replace(forward, "db", "other", 1): "one that balances connections cannot share",
		route + "hold = '1h'": "hold requires TCP",
		route + "protocol = 'tcp'\nallow = ['*']\nhold = '69s'":                                    "hold must be from 70s to 12h",
		route + "protocol = 'tcp'\nallow = ['*']\nhold = '13h'":                                    "hold must be from 70s to 12h",
		route + "protocol = 'tcp'\nallow = ['*']\nhold = 'long'":                                   "hold must be a duration",
		route + "proxy_protocol = true":                                                            "proxy_protocol requires TCP",
		route + "member_address = true":                                                            "member_address requires TCP",
		route + "health_check = 'false'":                                                           "expected true or false",
		route + "wait = true":                                                                      `unknown key "route.wait"`,
		forward + "protocol = 'tcp'\nallow = ['*']\n" + strings.Replace(forward, "db", "other", 1): "a TCP forward cannot share one",
		strings.Replace(route, ":1", ":1?allow=*", 1):                                              "port is not a number",
		"proxy.max_message = '256MiB'":                                                             "require at least 1056MiB",
	} {
		dir := t.TempDir()
		writeConfig(t, dir, text)
		if _, err := Load(dir, environment{}.get, nil); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\ngot %v, want %q", text, err, want)
		}
	}
	for _, text := range []string{"?alow=*", "?protocol=tcp&alow=*", "?allow=*&allow=", "?allow", "?wait=true", "?health_check=no"} {
		if _, err := Load(t.TempDir(), environment{"G2G_ROUTE": "db=127.0.0.1:1" + text}.get, nil); err == nil {
			t.Errorf("G2G_ROUTE with %s was accepted", text)
		}
	}
}

// Only the name of a TCP service can contain hyphens. The tags of a gRPC forward can contain them too.
func TestHyphensNeedTCP(t *testing.T) {
	const tcp = "?protocol=tcp&allow=*"
	for _, variable := range []string{"G2G_ROUTE", "G2G_FORWARD"} {
		for text, want := range map[string]string{
			"redis-cache=127.0.0.1:1" + tcp:                  "",
			"redis-cache=127.0.0.1:1":                        "use --protocol tcp",
			"g2g.redis-cache=127.0.0.1:1" + tcp:              "are reserved",
			strings.Repeat("a-", 30) + "a=127.0.0.1:1" + tcp: "at most 60 if it contains a hyphen",
		} {
			_, err := Load(t.TempDir(), environment{variable: text}.get, nil)
			if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
				t.Errorf("%s=%s: got %v, want %q", variable, text, err, want)
			}
		}
	}
	if _, err := Forward.Check(Rule{Service: "pkg.Search?zone=eu-west", Address: "127.0.0.1:1"}); err != nil {
		t.Errorf("a hyphen in the tags of a gRPC forward: %v", err)
	}
}

func TestMemberAddressNeedsIPv4Loopback(t *testing.T) {
	for backend, want := range map[string]bool{
		"127.0.0.1:22": true, "127.77.0.1:22": true,
		"localhost:22": false, "[::1]:22": false, "10.0.0.1:22": false, "unix:/run/sshd.sock": false,
	} {
		_, err := Route.Check(Rule{Service: "ssh", Address: backend, Protocol: ProtocolTCP, Allow: Allow(AnyMember), MemberAddress: true})
		if got := err == nil; got != want {
			t.Errorf("%s: got %v, want valid = %t", backend, err, want)
		}
	}
}

func TestRulesOfEachProtocol(t *testing.T) {
	const (
		route   = "[[route]]\nbackend = '127.0.0.1:1'\n"
		forward = "[[forward]]\nlisten = '127.0.0.1:2'\n"
		app     = "protocol = 'grpc-app'\nallow = ['*']\n"
		proxy   = "protocol = 'http-proxy'\nallow = ['*']\n"
	)
	for _, test := range []struct{ file, wantErr string }{
		{route + app + "service = 'etcd-prod'\nbalance = 'connection'\n" + forward + app + "service = 'etcd-prod?zone=eu'", ""},
		{forward + proxy + "service = '*?zone=eu'\n" + forward + proxy + "service = 'node-exporter'\nwait = true", ""},
		{forward + "service = 'a.B'\nlocal = true", ""},
		{route + "service = 'etcd'\nprotocol = 'grpc-app'", "requires allow"},
		{forward + "service = '*'\nprotocol = 'http-proxy'", "requires allow"},
		{route + "service = 'etcd-prod'", "--protocol grpc-app"},
		{route + app + "service = 'g2g'", "reserved"},
		{route + app + "service = 'etcd'\nproxy_protocol = true", "proxy_protocol requires TCP"},
		{route + proxy + "service = 'web'", "only a forward"},
		{route + "service = 'a.B'\nlocal = true", "unknown key"},
		{forward + app + "service = '*'", "requires --protocol http-proxy"},
		{forward + app + "service = 'etcd'\nlocal = true", "local does not apply"},
		{forward + app + "service = 'etcd'\nlocal = false", "local does not apply"},
		{forward + proxy + "service = '*'\nlocal = false", "local does not apply"},
		{forward + proxy + "service = '*?Zone=eu'", "key must be"},
		{forward + proxy + "service = '*'\nbalance = 'call'", "balance requires gRPC"},
		{forward + proxy + "service = 'a.b'", "dots, capitals"},
		{forward + proxy + "service = 'Web'", "dots, capitals"},
		{forward + app + "service = 'etcd'\n" + forward + "service = 'a.B'", "grpc-app forward cannot share"},
		{forward + proxy + "service = '*'\n" + forward + "service = 'a.B'", "only with others of its kind"},
		{forward + proxy + "service = '*'\n" + forward + proxy + "service = '*?zone=eu'", "for the service"},
	} {
		layer, err := Parse([]byte(test.file), FileName)
		if err == nil {
			err = layer.Apply(Default()).Validate()
		}
		if test.wantErr == "" && err != nil {
			t.Errorf("%s\nwas rejected: %v", test.file, err)
		}
		if test.wantErr != "" && (err == nil || !strings.Contains(err.Error(), test.wantErr)) {
			t.Errorf("%s\ngot %v, want an error with %q", test.file, err, test.wantErr)
		}
	}
}

// A program can build rules that no file or variable could hold.
func TestValidateChecksWhatTheParsersRefuse(t *testing.T) {
	for want, p := range map[string]Rule{
		"sources must not be empty": {Service: "a.B", Address: ":1", Sources: " "},
		"local does not apply":      {Service: "a", Address: "127.0.0.1:1", Protocol: ProtocolGRPCApp, Allow: Allow(), Local: true},
		"drain does not apply":      {Service: "a.B", Address: "127.0.0.1:1", Drain: true},
		`write the "?" as %3F`:      {Service: "a.B?x=y?wait=z", Address: "127.0.0.1:1"},
	} {
		c := Default()
		c.Forwards = []Rule{p}
		if err := c.Validate(); !strings.Contains(errorText(err), want) {
			t.Errorf("%+v: got %v, want %q", p, err, want)
		}
	}
}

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

func TestForwardToMembers(t *testing.T) {
	const (
		forward = "[[forward]]\nservice = 'peer'\nlisten = 'members:7000'\nprotocol = 'tcp'\nallow = ['role:db']\n"
		route   = "[[route]]\nservice = 'peer'\nprotocol = 'tcp'\nallow = ['role:db']\n"
	)
	for text, want := range map[string]string{
		forward: "",
		strings.Replace(forward, "members", "Members", 1):                 "",
		forward + "local = true\n" + route + "backend = '127.0.0.1:7000'": "",
		forward + route + "backend = '127.200.1.2:7000'":                  "",

		forward + "local = true\n" + route + "backend = '127.200.1.2:7000'": "remove --local",
		strings.Replace(forward, "'role:db'", "'*'", 1):                     "requires roles or IDs",
		strings.Replace(forward, "'role:db'", "'role:db', '*'", 1):          "requires roles or IDs",
		strings.Replace(forward, "7000", "0", 1):                            "a port other than 0",
		strings.Replace(forward, "7000", "", 1):                             "port",
		strings.Replace(forward, "tcp", "grpc-app", 1):                      "requires TCP",
		forward + "sources = ['10.0.0.0/8']":                                "sources does not apply",
		forward + "pick = 'order'":                                          "pick does not apply",
		forward + strings.Replace(forward, "peer", "other", 1):              "a TCP forward cannot share one",
	} {
		dir := t.TempDir()
		writeConfig(t, dir, text)
		loaded, err := Load(dir, environment{}.get, nil)
		switch {
		case want == "" && (err != nil || loaded.Config.Forwards[0].MemberPort() != "7000"):
			t.Errorf("%s\ngot %v, want a forward on members:7000", text, err)
		case want != "" && (err == nil || !strings.Contains(err.Error(), want)):
			t.Errorf("%s\ngot %v, want %q", text, err, want)
		}
	}
}
