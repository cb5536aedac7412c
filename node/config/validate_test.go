package config

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/pki"
)

const (
	wantListen   = "; valid values: host:port. " + listenRule
	wantRegister = "; valid values: exactly the value of gossip.listen, or a host:port that does not conflict with it. " + listenRule
	wantAddress  = " host:port addresses. " + addressRule
	wantName     = "; valid values: 1 to 63 lowercase letters, digits, hyphens or dots, starting and ending with a letter or digit"
)

// Each case changes a valid configuration and expects the exact error of Validate, or "" if the result is valid.
func TestValidate(t *testing.T) {
	for _, c := range []struct {
		name   string
		change func(*Config)
		want   string
	}{
		{"default", func(*Config) {}, ""},
		{"name empty", func(c *Config) { c.Name = "" }, `name = "": must not be empty` + wantName},
		{"name long", func(c *Config) { c.Name = strings.Repeat("a", 64) }, `name = "` + strings.Repeat("a", 64) + `": too long (64 bytes)` + wantName},
		{"name longest", func(c *Config) { c.Name = strings.Repeat("a", 63) }, ""},
		{"name upper case", func(c *Config) { c.Name = "Alpha" }, `name = "Alpha": contains invalid characters` + wantName},
		{"name control", func(c *Config) { c.Name = "a\x1b[2J\n" }, `name = "a\x1b[2J\n": contains invalid characters` + wantName},
		{"name like a flag", func(c *Config) { c.Name = "-a" }, `name = "-a": starts or ends with a hyphen or dot` + wantName},
		{"name every kind", func(c *Config) { c.Name = "a-1.b" }, ""},
		{"name huge", func(c *Config) { c.Name = strings.Repeat("a", 1000) },
			`name = "` + strings.Repeat("a", 300) + `"...: too long (1000 bytes)` + wantName},
		{"listen", func(c *Config) { c.Gossip.Listen = "7401" }, `gossip.listen = "7401": not in host:port format` + wantListen},
		{"register", func(c *Config) { c.Register.Listen = "" }, `register.listen = "": not in host:port format` + wantRegister},
		{"both any port", func(c *Config) { c.Gossip.Listen, c.Register.Listen = ":0", ":0" }, ""},
		{"same port", func(c *Config) { c.Register.Listen = "127.0.0.1:7401" },
			`register.listen = "127.0.0.1:7401": port conflicts with gossip.listen ":7401"` + wantRegister},
		{"same address", func(c *Config) { c.Gossip.Listen, c.Register.Listen = "a:1", "a:1" },
			""},
		{"same port, other host", func(c *Config) { c.Gossip.Listen, c.Register.Listen = "127.0.0.1:1", "127.0.0.2:1" }, ""},
		{"advertise", func(c *Config) { c.Gossip.Advertise = []string{"a:1", "b"} },
			`gossip.advertise[1] = "b": not in host:port format; valid values: up to 16` + wantAddress},
		{"advertise most", func(c *Config) { c.Gossip.Advertise = hosts(16) }, ""},
		{"advertise many", func(c *Config) { c.Gossip.Advertise = hosts(17) }, `gossip.advertise: too many addresses (17); valid values: up to 16` + wantAddress},
		{"services most", func(c *Config) { c.Seeds = hosts(64) }, ""},
		{"services many", func(c *Config) { c.Seeds = hosts(65) }, `services: too many addresses (65); valid values: up to 64` + wantAddress},
		{"services twice", func(c *Config) { c.Seeds = []string{"a:1", "b:1", "a:1"} }, `services[2] = "a:1": duplicate entry; valid values: up to 64` + wantAddress},
		{"interval short", func(c *Config) { c.Gossip.Interval = 99 * time.Millisecond }, `gossip.interval = "99ms": too short; valid values: 100ms to 1h`},
		{"interval shortest", func(c *Config) { c.Gossip.Interval = 100 * time.Millisecond }, ""},
		{"interval longest", func(c *Config) { c.Gossip.Interval = time.Hour }, ""},
		{"interval long", func(c *Config) { c.Gossip.Interval = time.Hour + 1 }, `gossip.interval = "1h0m0.000000001s": too long; valid values: 100ms to 1h`},
		{"period negative", func(c *Config) { c.Signature.Period = -time.Second }, `signature.period = "-1s": too short; valid values: 100ms to 1h, in whole milliseconds`},
		{"life short", func(c *Config) { c.Leaf.Life = 59 * time.Second }, `leaf.life = "59s": too short; valid values: 1m to 720h`},
		{"life long", func(c *Config) { c.Leaf.Life = 721 * time.Hour }, `leaf.life = "721h": too long; valid values: 1m to 720h`},
		{"format", func(c *Config) { c.Log.Format = "xml" }, `log.format = "xml": unknown value; valid values: text or json`},
		{"level", func(c *Config) { c.Log.Level = "INFO" }, `log.level = "INFO": unknown value; valid values: debug, info, warn or error`},
		{"route", func(c *Config) { c.Routes = rules("a.B=127.0.0.1:1", "C=app:2", "a.b_2.C=[::1]:3") }, ""},
		{"route with a reserved name", func(c *Config) {
			c.Routes = rules("g2g.gossip.v1.Gossip=127.0.0.1:1", "g2g=h:1")
		}, `route[0] = "g2g.gossip.v1.Gossip=127.0.0.1:1": service name "g2g.gossip.v1.Gossip": the packages g2g and g2g.* are reserved` + "\n" +
			`route[1] = "g2g=h:1": service name "g2g": the packages g2g and g2g.* are reserved`},
		{"route with an invalid name", func(c *Config) { c.Routes = rules("a/B=h:1", "=h:1", "a..B=h:1") },
			`route[0] = "a/B=h:1": service name "a/B": each part must contain only letters, digits and underscores, and must not start with a digit (a TCP service name can also contain hyphens)` + "\n" +
				`route[1] = "=h:1": service name has 0 characters, must have 1 to 128` + "\n" +
				`route[2] = "a..B=h:1": service name "a..B": must not have leading, trailing or consecutive dots`},
		{"route with an invalid backend", func(c *Config) { c.Routes = rules("a.B=h", "a.C=h:0") },
			`route[0] = "a.B=h": not in host:port format` + "\n" + `route[1] = "a.C=h:0": cannot dial port 0`},
		{"route twice", func(c *Config) { c.Routes = rules("a.B=h:1", "a.B=h:2") },
			`route[1] = "a.B=h:2": the service already has a route`},
		{"route that loops", func(c *Config) {
			c.Routes, c.Forwards = rules("a.B=localhost:1"), rules("a.B=127.0.0.1:1")
		}, `route[0] = "a.B=localhost:1": the backend is one of this node's forwards, which could create a loop`},
		{"routes many", func(c *Config) {
			for i := range 65 {
				c.Routes = append(c.Routes, Rule{Service: fmt.Sprintf("a.B%d", i), Address: "h:1"})
			}
		}, "route: too many tables (65); the limit is 64"},
		{"forward", func(c *Config) {
			c.Forwards = rules("a.B=127.0.0.1:0", "a.C=127.0.0.1:0", "a.D=[::1]:1", "a.D=127.9.9.9:1")
		}, ""},
		{"forward on a public address", func(c *Config) {
			c.Forwards = rules("a.B=:1", "a.B=0.0.0.0:1", "a.B=10.0.0.1:1", "a.B=example.org:1")
		},
			strings.Join([]string{
				`forward[0] = "a.B=:1"` + wantForward, `forward[1] = "a.B=0.0.0.0:1"` + wantForward, `forward[2] = "a.B=10.0.0.1:1"` + wantForward,
				`forward[3] = "a.B=example.org:1": not a loopback address or another IP address`,
			}, "\n")},
		{"forward with pick", func(c *Config) {
			c.Forwards = rules("a.B=127.0.0.1:1?pick=near", "a.C=127.0.0.1:2?pick=order", "a.D=127.0.0.1:3?pick=far")
			c.Routes = rules("a.B=127.0.0.1:9?pick=near")
		}, `route[0] = "a.B=127.0.0.1:9?pick=near": unsupported pick value "near"` + "\n" +
			`forward[2] = "a.D=127.0.0.1:3?pick=far": pick must be near or order, not "far"`},
		{"forward with tags", func(c *Config) {
			c.Forwards = rules("a.B?zone=eu&role=web=127.0.0.1:1", "a.B?zone=us=127.0.0.1:2?pick=order", "a.B?Zone=us=127.0.0.1:3")
			c.Routes = rules("a.B?zone=eu=127.0.0.1:9")
			if f := c.Forwards[1]; f != (Rule{Service: "a.B?zone=us", Address: "127.0.0.1:2", Pick: "order"}) {
				panic(fmt.Sprint(f))
			}
		}, `route[0] = "a.B?zone=eu=127.0.0.1:9": service name "a.B?zone=eu": only a forward can select peers by tag` + "\n" +
			`forward[2] = "a.B?Zone=us=127.0.0.1:3": service "a.B?Zone=us": tag "Zone=us": key must be 1 to 63 characters (a-z, 0-9, '-', '_', '.') and start and end with a letter or digit`},
		{"forward with a reserved name", func(c *Config) { c.Forwards = rules("g2g.admin.v1.Admin=127.0.0.1:1") },
			`forward[0] = "g2g.admin.v1.Admin=127.0.0.1:1": service name "g2g.admin.v1.Admin": the packages g2g and g2g.* are reserved`},
		{"forward twice", func(c *Config) { c.Forwards = rules("a.B=127.0.0.1:1", "a.B?x=y=127.0.0.1:1") },
			`forward[1] = "a.B?x=y=127.0.0.1:1": another forward already uses this port for the service`},
		{"everything", func(c *Config) { *c = Config{} }, strings.Join([]string{
			`name = "": must not be empty` + wantName,
			`gossip.listen = "": not in host:port format` + wantListen,
			`gossip.interval = "0s": too short; valid values: 100ms to 1h`,
			`register.listen = "": not in host:port format` + wantRegister,
			`signature.period = "0s": too short; valid values: 100ms to 1h, in whole milliseconds`,
			`signature.source = "": unknown value; valid values: data or application`,
			`order.rebuild = "0s": too short; valid values: 1s to 1h`,
			`leaf.life = "0s": too short; valid values: 1m to 720h`,
			`log.format = "": unknown value; valid values: text or json`,
			`log.level = "": unknown value; valid values: debug, info, warn or error`,
		}, "\n")},
	} {
		t.Run(c.name, func(t *testing.T) {
			config := Default()
			config.Name = "alpha"
			c.change(&config)
			if got := errorText(config.Validate()); got != c.want {
				t.Errorf("got  %s\nwant %s", got, c.want)
			}
		})
	}
}

const wantForward = ": not a loopback address, so other hosts could make calls with this node's identity; list the networks that may " +
	`connect with --source 172.17.0.0/16 or sources = ["172.17.0.0/16"]`

// rules parses routes or forwards in the form that environment variables use.
func rules(texts ...string) (list []Rule) {
	for _, text := range texts {
		p, _ := parseRule(text)
		list = append(list, p)
	}
	return list
}

// Of the errors for 40 empty addresses, Validate lists the first maxErrors and counts the rest.
func TestValidateLimitsTheNumberOfErrors(t *testing.T) {
	c := Default()
	c.Seeds = make([]string, 40)
	lines := strings.Split(errorText(c.Validate()), "\n")
	if len(lines) != maxErrors+1 || lines[maxErrors] != "and 8 more errors" {
		t.Errorf("got %d lines ending with %q, want maxErrors and a count of 8 more", len(lines), lines[len(lines)-1])
	}
}

// hosts returns n different valid addresses.
func hosts(n int) []string {
	var list []string
	for i := range n {
		list = append(list, fmt.Sprintf("h%d:1", i))
	}
	return list
}

func errorText(err error) string {
	if err == nil {
		return ""
	}
	return err.Error()
}

// relay.use accepts up to 16 names and full IDs, or "auto" or "none" alone. Each list maps to a part of its error, or
// to "" if it is valid.
func TestRelayUse(t *testing.T) {
	id := pki.ID{1}
	for use, want := range map[string]string{
		"":                                  "",
		"none":                              "",
		"vm " + id.String():                 "",
		"off":                               "not a switch",
		"auto vm":                           "must be the only entry",
		"vm none":                           "must be the only entry",
		id.Short():                          "not a node name or a full node ID",
		"198.51.100.1:7401":                 "not a node name or a full node ID",
		"a b c d e f g h i j k l m n o p q": "too many members",
	} {
		c := Default()
		c.Relay.Use = strings.Fields(use)
		if err := c.Validate(); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: got %v, want %q", use, err, want)
		}
	}
}
