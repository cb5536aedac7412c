package config

import (
	"strings"
	"testing"
)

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
