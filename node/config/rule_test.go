package config

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/pki"
)

var someID, otherID = pki.ID{1}.String(), pki.ID{2}.String()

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

// An absent list and "*" allow every member, an ID allows only that member, and an empty list or a name allows none.
func TestAllowList(t *testing.T) {
	for _, c := range []struct {
		list         AllowList
		first, other bool // whether the list allows someID and otherID
	}{
		{AllowList{}, false, false},
		{Allow(), false, false},
		{Allow(someID), true, false},
		{Allow(someID, "*"), true, true},
		{Allow("db"), false, false},
	} {
		if allows := c.list.Matcher(); allows(pki.ID{1}) != c.first || allows(pki.ID{2}) != c.other {
			t.Errorf("%+v: allows the two members: %t and %t, want %t and %t",
				c.list, allows(pki.ID{1}), allows(pki.ID{2}), c.first, c.other)
		}
	}
}

// randomRule returns a valid route or forward for the named service, with random options.
func randomRule(random *rand.Rand, kind RuleKind, name string) Rule {
	p := Rule{Service: name, Address: "127.0.0.1:0"}
	p.Allow = []AllowList{{}, Allow(), Allow("*"), Allow(someID, otherID)}[random.IntN(4)]
	if p.Allow.IsSet() && random.IntN(2) == 0 {
		p.Protocol = ProtocolTCP
	} else if random.IntN(2) == 0 {
		p.Balance = BalanceConnection
	}
	if kind == Route {
		p.Address, p.ProxyProtocol, p.NoHealthCheck = "[::1]:9", p.TCP() && random.IntN(2) == 0, random.IntN(2) == 0
	} else {
		p.Service += []string{"", "?allow=x", "?zone=eu&protocol=h2"}[random.IntN(3)]
		p.Pick, p.Wait = []string{"", PickOrder}[random.IntN(2)], random.IntN(2) == 0
	}
	return p
}

// After any series of edits, the file holds exactly the expected rules and all of its comments. The
// rules also survive the environment and the template.
func TestEditRules(t *testing.T) {
	testenv.Long(t)
	random := rand.New(rand.NewPCG(1, 2))
	for _, original := range []string{"", string(Template(Default())), longFile(t), "# first\r\n[log]\r\nlevel = 'warn' # last\r\n"} {
		data, want := []byte(original), map[RuleKind][]Rule{}
		for range 200 {
			// Each edit removes the rule for one of four services, and two times out of three adds a new one.
			kind, name := []RuleKind{Route, Forward}[random.IntN(2)], string(rune('a'+random.IntN(4)))
			remove := func(p Rule) bool { return p.Name() == name }
			var add []Rule
			if random.IntN(3) > 0 {
				add = append(add, randomRule(random, kind, name))
			}
			e, err := EditRules(kind, remove, add...)
			if err != nil {
				t.Fatal(err)
			}
			var loaded Loaded
			if data, loaded, err = e.Apply(data, "f"); err != nil {
				t.Fatal(err)
			}
			if i := slices.IndexFunc(want[kind], remove); i >= 0 {
				want[kind] = slices.Replace(want[kind], i, i+1, add...)
			} else {
				want[kind] = append(want[kind], add...)
			}
			layer, errs := parse(Template(loaded.Config), "template")
			// WithLive converts the rules to the syntax of the environment and back.
			for _, c := range []Config{loaded.Config, Default().WithLive(loaded.Config), layer.Apply(Default())} {
				if len(errs) > 0 || !slices.Equal(c.Routes, want[Route]) || !slices.Equal(c.Forwards, want[Forward]) {
					t.Fatalf("got %+v and %+v, want %+v: %v", c.Routes, c.Forwards, want, errs)
				}
			}
		}
		for _, kind := range []RuleKind{Route, Forward} {
			e, _ := EditRules(kind, func(Rule) bool { return true })
			data, _, _ = e.Apply(data, "f")
		}
		if string(data) != original {
			t.Errorf("removing every rule did not restore the file:\n%s", data)
		}
	}
}

// A new rule that replaces two for the same service edits the table with the same address in place, and keeps its
// comments. The other table is deleted.
func TestReplacedRuleKeepsItsPlaceAndComments(t *testing.T) {
	const before = `# orders
[[forward]]
service = "a.B"
listen = "127.0.0.1:1"

# search
[[forward]] # header
  # about the service
  service = 'a.B' # keep
  listen = "localhost:2"
  pick = "order" # why order
  allow = [
    "*", # everyone
  ]
  wait = false # was off

[log]
level = "info"
`
	after := strings.NewReplacer(`pick = "order" #`, "#", "wait = false # was off\n", "wait = true # was off\n  protocol = \"tcp\"\n",
		"[[forward]]\nservice = \"a.B\"\nlisten = \"127.0.0.1:1\"\n", "").Replace(before)
	e, err := EditRules(Forward, func(Rule) bool { return true },
		Rule{Service: "a.B", Address: "127.0.0.1:2", Protocol: ProtocolTCP, Allow: Allow("*"), Wait: true})
	if err != nil {
		t.Fatal(err)
	}
	if got, _, err := e.Apply([]byte(before), "f"); string(got) != after {
		t.Errorf("%v, got:\n%s\nwant:\n%s", err, got, after)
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
