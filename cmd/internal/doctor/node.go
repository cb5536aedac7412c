package doctor

import (
	"cmp"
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
	"github.com/g2g-net/g2g/proto/adminpb"
)

// answerTime is longer than a healthy node takes to return a snapshot, even when it is busy.
const answerTime = 3 * time.Second

// node checks the running node or, if there is none, whether one could start.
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
		d.problem("node", "check the node's log, then restart the node",
			"the node is not responding on its admin socket: %s", cli.Reason(err))
		return
	}
	d.running(p)
	d.diagnosis(ctx, node, p)
	if known {
		d.settings(ctx, node, c, p.Self.Status)
	}
	if p.Self.Network == "" {
		d.lostState()
		return
	}
	d.stateInPlace()
	d.certificate(p)
	d.membership(p)
	d.rejoined(ctx, node)
	d.limits(ctx, node)
	d.bound(ctx, p.Self.Status)
	wrong := node.WrongAddresses(ctx, p.Self.Status)
	if wrong == nil {
		wrong = refusedAtHome(ctx, p.Self.Status.Advertised)
	}
	for _, text := range wrong {
		d.warn("addresses", api.AddressAdvice, "%s", text)
	}
	if c.Config.Outbound.Proxy != "" {
		p.Self.Status.Observed = nil // peers see the proxy's address
	}
	d.addresses(ctx, p.Self.Status)
	member := p.Self.Status.Evicted == ""
	if member {
		d.relays(p.Self.Status)
		d.peers(ctx, node, p)
		d.services(ctx, node)
	} else {
		// Connectivity checks would fail and wrongly blame the network.
		d.problem("peers", "fix the membership problem above", "peers reject this node because it is no longer a member")
	}
	if known {
		d.proxy(ctx, node, c.Config, p)
	}
	d.events(ctx, node, member)
}

func (d *doctor) running(p api.Picture) {
	s := p.Self.Status
	d.ok("node", "%s is running, uptime %s", s.Name, cli.Span(max(time.Duration(s.UptimeS)*time.Second, time.Second)))
	socket := admin.SocketPath(d.dir)
	if info, err := os.Stat(socket); err == nil && modes && info.Mode().Perm()&0o077 != 0 {
		d.problem("socket", "chmod 600 "+cli.ShellWord(socket),
			"%s has mode %04o: other users can control the node", socket, info.Mode().Perm())
	}
	// An embedded node reports only its release, without the commit.
	if own := cli.BuildVersion().Version; own != s.Version && !strings.HasPrefix(own, s.Version+"+") {
		d.warn("version", "restart the node with this binary so that the versions match",
			"the node is running g2g %s, but this binary is g2g %s", s.Version, own)
	}
}

// pending warns of each setting in g2g.toml that the node reports as not in effect.
func (d *doctor) pending(running api.ConfigView) {
	if running.Error != "" {
		d.warn("config", "fix the file, then run g2g reload"+d.a.AtDir(d.dir), "the node cannot reload: %s", running.Error)
	}
	for _, s := range running.Settings {
		wanted, hint := s.Pending, "restart the node"
		switch {
		case wanted == nil:
			wanted, hint = s.Overridden, s.Origin+" overrides the file; change or remove one of them"
		case s.Reloadable:
			hint = "run g2g reload" + d.a.AtDir(d.dir)
		}
		if wanted != nil {
			d.warn("config", hint, "%s is set to %q, but the running node uses %q", cli.SettingName(s.Key), *wanted, s.Value)
		}
	}
}

// unread reports whether g2g.toml is newer than the admin socket, which older nodes touch on reload.
func (d *doctor) unread() bool {
	file, err := os.Stat(filepath.Join(d.dir, config.FileName))
	if err != nil {
		return false
	}
	socket, err := os.Stat(admin.SocketPath(d.dir))
	return err == nil && file.ModTime().After(socket.ModTime())
}

// settings warns of settings in g2g.toml that are not in effect. For an older or embedded node, it
// infers a few settings from the node's state.
func (d *doctor) settings(ctx context.Context, node *api.Client, c config.Loaded, s api.StatusView) {
	if running, err := node.Config(ctx); err == nil && running.Reloadable {
		d.pending(running)
		return
	}
	const flags = "a g2g serve flag or G2G_ environment variable overrides the file; change or remove the override"
	reload, restart := flags, flags
	if d.unread() {
		reload, restart = "send SIGHUP to the node to reload its configuration", "restart the node"
		d.warn("config", "send SIGHUP to the node to reload the file; the log lists any settings that require a restart",
			"%s was modified after the node started, so some settings may not be in effect", config.FileName)
	}
	check := func(key, how string, wrong bool, format string, args ...any) {
		if wrong && strings.HasPrefix(c.Origin(key), "file ") {
			d.warn("config", how, "%s "+format, append([]any{key}, args...)...)
		}
	}
	want := c.Config
	check("name", reload, want.Name != s.Name, "is set to %s, but the running node is named %s", want.Name, s.Name)
	for _, l := range []struct{ key, wanted, bound string }{
		{"gossip.listen", want.Gossip.Listen, s.GossipAddress}, {"register.listen", want.Register.Listen, s.RegisterAddress},
	} {
		check(l.key, restart, l.bound != "" && !boundAs(l.wanted, l.bound),
			"is set to %s, but the node is listening on %s", l.wanted, l.bound)
	}
	for _, address := range want.Gossip.Advertise {
		advertised := s.Mode != api.ModeServer || slices.Contains(s.Advertised, address)
		check("gossip.advertise", reload, !advertised, "includes %s, but the node is not advertising that address", address)
	}
	services, err := node.Services(ctx)
	for _, address := range want.Services {
		at, ok := api.ServiceAt(services, address)
		check("seeds", reload, err == nil && (!ok || at.Origin == api.OriginPeers),
			"includes %s, but the node has not loaded that seed address", address)
	}
}

// boundAs reports whether listening on wanted can result in the bound address.
func boundAs(wanted, bound string) bool {
	host, port, err := net.SplitHostPort(wanted)
	boundHost, boundPort, boundErr := net.SplitHostPort(bound)
	portMatches := port == "0" || port == boundPort
	if err != nil || boundErr != nil || !portMatches {
		return false
	}
	ip, boundIP := net.ParseIP(host), net.ParseIP(boundHost)
	switch {
	case host == "":
		return boundIP == nil || boundIP.IsUnspecified()
	case ip == nil: // a host name
		return true
	}
	bothWildcards := ip.IsUnspecified() && boundIP.IsUnspecified()
	return ip.Equal(boundIP) || bothWildcards
}

// certificate checks the node's certificate, and checks its peers' certificates for clock skew.
func (d *doctor) certificate(p api.Picture) {
	l := p.Self.Leaf
	switch {
	case l.NotAfter == nil || l.NotBefore == nil:
		d.problem("leaf", "check the node's log", "the node has no certificate")
		return
	case l.NotBefore.After(p.Taken):
		d.problem("clock", clockHint+", then run g2g cert rotate"+d.a.AtDir(d.dir),
			"the certificate is not valid for another %s: the system clock has moved backward",
			cli.Span(l.NotBefore.Sub(p.Taken)))
	case !l.NotAfter.After(p.Taken):
		d.problem("leaf", "run g2g cert rotate"+d.a.AtDir(d.dir)+", then check the log to see why automatic rotation failed",
			"the certificate expired %s ago", cli.Span(p.Taken.Sub(*l.NotAfter)))
	case len(api.DueOf(api.CertsOf(p)[:1], p.Taken, 0)) > 0:
		d.warn("leaf", "run g2g cert rotate"+d.a.AtDir(d.dir)+", then check the log to see why automatic rotation failed",
			"the certificate is overdue for rotation and expires in %s", cli.Span(l.NotAfter.Sub(p.Taken)))
	default:
		d.ok("leaf", "%s", api.CertText(l, p.Taken))
	}
	d.clocks(p)
}

// membership reports when a membership expires, unless the diagnosis has warned about it.
func (d *doctor) membership(p api.Picture) {
	if s := p.Self.Status; s.MemberUntil != nil && !d.reported("membership") {
		d.ok("membership", "valid until %s, granted by standing token %s", cli.Until(s.MemberUntil, p.Taken), s.StandingToken)
	}
}

// manyRevocations is three quarters of the limit on revocation records.
const manyRevocations = 1536

// limits warns if the network nears a limit on its records or on admitting members, or has lost a removal.
func (d *doctor) limits(ctx context.Context, node *api.Client) {
	ctx, cancel := context.WithTimeout(ctx, api.CallTimeout)
	defer cancel()
	reply, err := node.RPC.Rulings(ctx, &adminpb.RulingsRequest{})
	if len(reply.GetLimitWarnings()) > 0 { // members outside the node's view may change the result
		verified, _ := node.RPC.Rulings(ctx, &adminpb.RulingsRequest{Verify: true})
		reply = cmp.Or(verified, reply)
	}
	switch stored := len(reply.GetRulings()); {
	case status.Code(err) == codes.Unimplemented: // an older node, which d.running reports
	case err != nil:
		d.warn("rulings", "", "%s", cli.Reason(err))
	case !reply.GetLimitsChecked() && stored >= manyRevocations:
		d.warn("rulings", "upgrade the node, so that it refuses to overflow the table",
			"the network stores %d revocation records; the limit is %d", stored, manyRevocations/3*4)
	}
	for _, w := range reply.GetLimitWarnings() {
		d.warn(w.GetCheck(), w.GetAdvice(), "%s", w.GetMessage())
	}
}

// rejoined warns of the evicted identities that are members again.
func (d *doctor) rejoined(ctx context.Context, node *api.Client) {
	for _, m := range node.EvictedMembers(ctx) {
		if m.Evicted != nil {
			d.warn("rulings", "if it is not trusted, run g2g evict "+m.ID+" with --founder-key; "+
				"otherwise run g2g vouch where it was evicted",
				"%s was evicted and has joined again; lists that name its plain ID refuse it, but it can use open rules", m.Label())
		}
	}
}

// bound connects to the node's own ports.
func (d *doctor) bound(ctx context.Context, s api.StatusView) {
	if s.Mode == api.ModeClient {
		d.ok("ports", "a client-mode node does not listen on any ports")
		return
	}
	for _, l := range []struct{ what, at string }{{"gossip", s.GossipAddress}, {"registration", s.RegisterAddress}} {
		conn, err := (&net.Dialer{Timeout: time.Second}).DialContext(ctx, "tcp", l.at)
		if err != nil {
			d.problem("ports", "check this machine's firewall rules and the node's log", "%s: %v", l.what, err)
			continue
		}
		_ = conn.Close()
		d.ok("ports", "%s address %s is accepting connections", l.what, l.at)
	}
}
