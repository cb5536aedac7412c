package setup

import (
	"bytes"
	"context"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/local"
	"github.com/g2g-net/g2g/node/config"
)

const advertiseKey = "gossip.advertise"

// fromEnvironment reports whether the origin of a setting is an environment variable.
func fromEnvironment(origin string) bool { return strings.HasPrefix(origin, "environment ") }

// interfaceAddrs is a variable so that tests can replace it.
var interfaceAddrs = net.InterfaceAddrs

// isOwnAddress reports whether a host:port has the IP address of a network interface other than loopback.
func isOwnAddress(address string) bool {
	host, _, _ := net.SplitHostPort(address) // on failure, ParseAddr rejects the empty host
	ip, err := netip.ParseAddr(host)
	own, _ := interfaceAddrs()
	return err == nil && !ip.IsLoopback() && slices.ContainsFunc(own, func(a net.Addr) bool { return strings.HasPrefix(a.String(), ip.String()+"/") })
}

// initialConfig returns the contents of a new g2g.toml. It omits advertised addresses from the
// environment if they include one of the host's own, which in a pod changes at every start. The node
// advertises those by default.
func initialConfig(loaded config.Loaded) []byte {
	if fromEnvironment(loaded.Origin(advertiseKey)) && slices.ContainsFunc(loaded.Config.Gossip.Advertise, isOwnAddress) {
		loaded.Config.Gossip.Advertise = nil
	}
	return config.Template(loaded.Config)
}

// finishConfig replaces the g2g.toml that creating a network has just written with initialConfig. If
// a running node wrote the file, it also removes the advertised addresses that this node gets from its
// environment. It ignores errors, because the node works with either file.
func finishConfig(ctx context.Context, a *cli.App, dir string, loaded config.Loaded) {
	file, err := local.OpenConfig(ctx, dir)
	if err != nil {
		return
	}
	defer file.Close()
	data := file.Original
	if bytes.Equal(data, config.Template(loaded.Config)) {
		data = initialConfig(loaded)
	}
	running, _ := api.Ask(ctx, a, func(node *api.Client) (api.ConfigView, error) { return node.Config(ctx) })
	if slices.ContainsFunc(running.Settings, func(s api.SettingView) bool { return s.Key == advertiseKey && fromEnvironment(s.Origin) }) {
		unset, _ := config.Unset(advertiseKey)
		data, _, err = unset.Apply(data, file.Path)
	}
	if err == nil && !bytes.Equal(data, file.Original) {
		_ = file.Write(data)
	}
}
