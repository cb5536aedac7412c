package setup

import (
	"net"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/node/config"
)

// Advertised addresses from the environment are not saved if one of them belongs to a network interface other than
// loopback. Other settings from the environment, here the tags, are saved.
func TestInitialConfigOmitsThePodAddress(t *testing.T) {
	interfaceAddrs = func() (own []net.Addr, _ error) {
		for _, text := range []string{"127.0.0.1/8", "10.244.0.17/24", "fd00:10::3/64"} {
			ip, network, _ := net.ParseCIDR(text)
			own = append(own, &net.IPNet{IP: ip, Mask: network.Mask})
		}
		return own, nil
	}
	defer func() { interfaceAddrs = net.InterfaceAddrs }()
	for _, c := range []struct {
		variable, flag string // gossip.advertise in the environment and on the command line
		saved          bool   // whether g2g.toml has gossip.advertise
	}{
		{"[10.244.0.17]:7401,g2g-0.g2g.default.svc:7401", "", false},
		{"[fd00:10:0::3]:7401", "", false},
		{"10.244.0.1:7401", "", true}, // not the host's own, so the node could not discover it
		{"mesh.example:7401", "", true},
		{"127.0.0.1:7401", "", true},
		{"10.244.0.17:7401", "10.244.0.17:7401", true}, // a flag is always saved
	} {
		environment, flags := map[string]string{"G2G_GOSSIP_ADVERTISE": c.variable, "G2G_TAGS": "zone=a"}, config.Values{}
		if c.flag != "" {
			flags[advertiseKey] = []string{c.flag}
		}
		loaded, err := config.Load(t.TempDir(), func(name string) string { return environment[name] }, flags)
		if err != nil {
			t.Fatal(err)
		}
		file := string(initialConfig(loaded))
		if strings.Contains(file, "\ngossip.advertise") != c.saved || !strings.Contains(file, "\ntags = [\"zone=a\"]") {
			t.Errorf("%+v: want the tags, and gossip.advertise only if saved is true; got\n%s", c, file)
		}
	}
}
