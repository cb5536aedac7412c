package doctor

import (
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/config"
)

// answerTime is longer than a node that is well takes to show its picture, however busy.
const answerTime = 3 * time.Second

// node looks at the node in the folder: the one that runs, or the one that could.
func (d *doctor) node(ctx context.Context, c config.Loaded, known bool) {
	node, err := api.Dial(ctx, d.dir)
	switch {
	case errors.Is(err, api.ErrNoNode):
		d.stopped(ctx, c, known)
		return
	case err != nil:
		d.problem("node", cli.Explain(err).Hint, "%s", cli.Reason(err))
		return
	}
	defer node.Close()
	asking, cancel := context.WithTimeout(ctx, answerTime)
	defer cancel()
	p, err := node.Picture(asking)
	if err != nil {
		d.problem("node", "look at its log; end it and start it again", "it does not answer at its socket: %s", cli.Reason(err))
		return
	}
	d.running(p)
	if known {
		d.settings(ctx, node, c, p.Self.Status)
	}
	if p.Self.Network == "" {
		d.warn("network", "join one: g2g join"+d.a.AtDir(d.dir), "the node belongs to no network yet")
		return
	}
	d.leaf(p)
	d.membership(p)
	d.rulings(ctx, node)
	d.bound(ctx, p.Self.Status)
	d.addresses(ctx, p.Self.Status)
	d.peers(ctx, node, p)
	d.services(ctx, node)
	if known {
		d.passages(ctx, c.Config, p)
	}
	d.events(ctx, node)
}

func (d *doctor) running(p api.Picture) {
	s := p.Self.Status
	d.ok("node", "%s answers, up for %s", s.Name, cli.Span(max(time.Duration(s.UptimeS)*time.Second, time.Second)))
	socket := admin.SocketPath(d.dir)
	if info, err := os.Stat(socket); err == nil && modes && info.Mode().Perm()&0o077 != 0 {
		d.problem("socket", "chmod 600 "+cli.ShellWord(socket), "%s has mode %04o: other users can command the node", socket, info.Mode().Perm())
	}
	if own := cli.BuildVersion().Version; own != s.Version {
		d.warn("version", "start the node again to run this one", "the node runs g2g %s, this is g2g %s", s.Version, own)
	}
}

// unread says whether the node may not run with all that the file says: the file is younger than the admin socket (reloading.mark).
func (d *doctor) unread() bool {
	file, err := os.Stat(filepath.Join(d.dir, config.FileName))
	if err != nil {
		return false
	}
	socket, err := os.Stat(admin.SocketPath(d.dir))
	return err == nil && file.ModTime().After(socket.ModTime())
}

// settings looks for what the file says and the node does not do. The node can be asked for a few settings only.
func (d *doctor) settings(ctx context.Context, node *api.Client, c config.Loaded, s api.StatusView) {
	const flags = "a flag of g2g serve, or a G2G_ variable that it was given, goes before the file: change it there"
	reload, restart := flags, flags
	if d.unread() {
		reload, restart = "send the node SIGHUP", "start the node again"
		d.warn("config", "send the node SIGHUP: its log names the settings that wait for a restart",
			"%s was changed after the node's start: it may not run with all of it", config.FileName)
	}
	check := func(key, how string, wrong bool, format string, args ...any) {
		if wrong && strings.HasPrefix(c.Origin(key), "file ") {
			d.warn("config", how, "%s "+format, append([]any{key}, args...)...)
		}
	}
	want := c.Config
	check("name", reload, want.Name != s.Name, "is %s, the node's is %s", want.Name, s.Name)
	for _, l := range []struct{ key, wanted, bound string }{
		{"gossip.listen", want.Gossip.Listen, s.GossipAddress}, {"register.listen", want.Register.Listen, s.RegisterAddress},
	} {
		check(l.key, restart, l.bound != "" && !boundAs(l.wanted, l.bound), "is %s, the node listens at %s", l.wanted, l.bound)
	}
	for _, address := range want.Gossip.Advertise {
		told := s.Mode != api.ModeServer || slices.Contains(s.Advertised, address)
		check("gossip.advertise", reload, !told, "has %s, the node does not tell it", address)
	}
	services, err := node.Services(ctx)
	for _, address := range want.Services {
		at, ok := api.ServiceAt(services, address)
		check("services", reload, err == nil && (!ok || at.Origin == api.OriginPeers), "has %s, the node does not visit it", address)
	}
}

// boundAs says whether an address as bound is one that was to be listened on.
func boundAs(wanted, bound string) bool {
	host, port, err := net.SplitHostPort(wanted)
	at, atPort, err2 := net.SplitHostPort(bound)
	if err != nil || err2 != nil || port != "0" && port != atPort {
		return false
	}
	ip, is := net.ParseIP(host), net.ParseIP(at)
	switch {
	case host == "":
		return is == nil || is.IsUnspecified()
	case ip == nil: // a name
		return true
	}
	return ip.Equal(is) || ip.IsUnspecified() && is.IsUnspecified()
}

// leaf looks at the node's own leaf, and at what the others' say of the clocks.
func (d *doctor) leaf(p api.Picture) {
	l := p.Self.Leaf
	switch {
	case l.NotAfter == nil || l.NotBefore == nil:
		d.problem("leaf", "look at the log of the node", "the node has no leaf")
		return
	case l.NotBefore.After(p.Taken):
		d.problem("clock", clockHint+"; then g2g cert rotate"+d.a.AtDir(d.dir),
			"the leaf begins %s from now: this machine's clock has gone back", cli.Span(l.NotBefore.Sub(p.Taken)))
	case !l.NotAfter.After(p.Taken):
		d.problem("leaf", "g2g cert rotate"+d.a.AtDir(d.dir)+"; then look at the log for why it was not renewed",
			"the leaf ended %s ago", cli.Span(p.Taken.Sub(*l.NotAfter)))
	case len(api.DueOf(api.CertsOf(p)[:1], p.Taken, 0)) > 0:
		d.warn("leaf", "g2g cert rotate"+d.a.AtDir(d.dir)+"; then look at the log for why it was not renewed",
			"the leaf should have been renewed: it ends in %s", cli.Span(l.NotAfter.Sub(p.Taken)))
	default:
		d.ok("leaf", "%s", api.LeafText(l, p.Taken))
	}
	d.clocks(p)
}

// membership looks whether it holds, and for how long.
func (d *doctor) membership(p api.Picture) {
	s := p.Self.Status
	switch {
	case s.Evicted != "":
		d.problem("membership", "if that is a mistake: g2g vouch, where it was evicted", "the node is no member any more: %s", s.Evicted)
	case s.MemberUntil == nil:
	case len(s.DueMembership(p.Taken)) > 0:
		d.warn("membership", api.RenewMembership, "the node is a member until %s, by standing token %s", cli.Until(s.MemberUntil, p.Taken), s.StandingToken)
	default:
		d.ok("membership", "until %s, by standing token %s", cli.Until(s.MemberUntil, p.Taken), s.StandingToken)
	}
}

// manyRulings are three quarters of those that a node takes.
const manyRulings = 1536

// rulings looks at how many evictions the network keeps.
func (d *doctor) rulings(ctx context.Context, node *api.Client) {
	all, err := node.Rulings(ctx)
	switch {
	case status.Code(err) == codes.Unimplemented: // an older version, of which running tells
	case err != nil:
		d.warn("rulings", "", "%s", cli.Reason(err))
	case len(all) >= manyRulings:
		d.warn("rulings", "a machine that retires needs g2g leave, no eviction", "the network keeps %d evictions of at most %d", len(all), manyRulings/3*4)
	}
}

// bound connects to the node's own ports.
func (d *doctor) bound(ctx context.Context, s api.StatusView) {
	if s.Mode == api.ModeClient {
		d.ok("ports", "a client-mode node has none")
		return
	}
	for _, l := range []struct{ what, at string }{{"gossip", s.GossipAddress}, {"register", s.RegisterAddress}} {
		conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, "tcp", l.at)
		if err != nil {
			d.problem("ports", "is there a firewall on this machine? look at the log of the node", "%s: %v", l.what, err)
			continue
		}
		_ = conn.Close()
		d.ok("ports", "%s %s is held by the node", l.what, l.at)
	}
}
