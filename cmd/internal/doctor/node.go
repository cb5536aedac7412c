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

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// responseTimeout is longer than a healthy node takes to return a snapshot, even when it is busy.
const responseTimeout = 3 * time.Second

// node checks the running node or, if there is none, whether one could start. It skips the checks that need the
// configuration c unless configValid is true.
func (d *doctor) node(ctx context.Context, c config.Loaded, configValid bool) {
	node, err := api.OpenDir(ctx, d.dir)
	switch {
	case errors.Is(err, api.ErrNoNode):
		d.stopped(ctx, c, configValid)
		return
	case err != nil:
		d.problem("node", cli.Explain(err).Hint, "%s", cli.Reason(err))
		return
	}
	defer node.Close()

	snapshotCtx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	p, err := node.Snapshot(snapshotCtx)
	if errors.Is(err, api.ErrUnsupported) {
		d.problem("node", cli.Explain(err).Hint, "%s", cli.Reason(err))
		return
	}
	if err != nil {
		d.problem("node", "check the node's log, then stop and start the node",
			"the node is not responding on its admin socket: %s", cli.Reason(err))
		return
	}

	d.running(ctx, node, p)
	d.diagnosis(p)
	running, _ := node.Config(ctx) // after an error, the checks below infer what they can
	if configValid {
		d.settings(ctx, node, c, running, p.Self.Status)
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

	d.checkPorts(ctx, p.Self.Status)
	d.wrongAddresses(ctx, node, p)

	if c.Config.Outbound.Proxy != "" {
		p.Self.Status.Observed = nil // peers see the proxy's address
	}
	d.addresses(ctx, p.Self.Status)

	member := p.Self.Status.Evicted == ""
	if member {
		d.relays(p.Self.Status)
		d.peers(ctx, node, p)
		d.seeds(ctx, node)
	} else {
		// Connectivity checks would fail and wrongly blame the network.
		d.problem("peers", "fix the membership problem above", "peers reject this node because it is no longer a member")
	}

	d.viewSize(running, p)
	if configValid {
		d.proxy(ctx, node, c.Config, p)
		d.sandbox(c.Config, p)
	}
	d.events(ctx, node, member)
}

// wrongAddresses warns of each advertised address that does not lead to the node.
func (d *doctor) wrongAddresses(ctx context.Context, node *api.Client, p api.Snapshot) {
	wrong := node.WrongAddresses(ctx, p.Self.Status)
	if wrong == nil {
		wrong = refusedLocally(ctx, p.Self.Status.Advertised)
	}
	for _, text := range wrong {
		d.warn("addresses", api.AddressAdvice, "%s", text)
	}
}

// running reports the node's uptime, and checks the mode of its admin socket and its version.
func (d *doctor) running(ctx context.Context, node *api.Client, p api.Snapshot) {
	s := p.Self.Status
	d.ok("node", "%s is running, uptime %s", s.Name, health.Span(max(time.Duration(s.UptimeS)*time.Second, time.Second)))
	socket := host.AdminSocket(d.dir)
	if info, err := os.Stat(socket); err == nil && hasFileModes && info.Mode().Perm()&0o077 != 0 {
		d.problem("socket", "chmod 600 "+cli.ShellWord(socket),
			"%s has mode %04o: other users can control the node", socket, info.Mode().Perm())
	}
	// An embedded node reports only its release, without the commit.
	if own := cli.BuildVersion().Version; own != s.Version && !strings.HasPrefix(own, s.Version+"+") {
		hint := "restart the node with this binary so that the versions match"
		if node.CanRestart(ctx) {
			hint = "make sure that this binary has replaced the node's, then run g2g restart" + d.atDir()
		}
		d.warn("version", hint, "the node is running g2g %s, but this binary is g2g %s", s.Version, own)
	}
}

// pending warns of each setting in g2g.toml that the node reports as not in effect.
func (d *doctor) pending(ctx context.Context, node *api.Client, running api.ConfigView) {
	if running.Error != "" {
		d.warn("config", "fix the file, then run g2g reload"+d.atDir(), "the node cannot reload: %s", running.Error)
	}
	for _, s := range running.Settings {
		inFile := s.Pending
		var hint string
		switch {
		case inFile == nil:
			inFile, hint = s.Overridden, s.Origin+" overrides the file; change or remove one of them"
		case s.Reloadable:
			hint = "run g2g reload" + d.atDir()
		default:
			hint = node.RestartHint(ctx, d.atDir())
		}
		if inFile != nil {
			d.warn("config", hint, "%s is set to %q, but the running node uses %q", cli.SettingName(s.Key), *inFile, s.Value)
		}
	}
}

// configModified reports whether g2g.toml changed after the node started. It compares the file with the admin
// socket, which is created at startup.
func (d *doctor) configModified() bool {
	file, err := os.Stat(filepath.Join(d.dir, config.FileName))
	if err != nil {
		return false
	}
	socket, err := os.Stat(host.AdminSocket(d.dir))
	return err == nil && file.ModTime().After(socket.ModTime())
}

// settings warns of settings in g2g.toml that are not in effect. For an embedded node, it
// infers a few settings from the node's state.
func (d *doctor) settings(ctx context.Context, node *api.Client, c config.Loaded, running api.ConfigView, s api.StatusView) {
	if running.Reloadable {
		d.pending(ctx, node, running)
		return
	}

	// If the file has not changed since the node read it, only an override can explain a difference.
	hint := "the program that embeds the node overrides the file or does not read it; check that program's own configuration"
	if d.configModified() {
		hint = "restart the program that embeds the node"
		d.warn("config", hint, "%s was modified after the node started, so some settings may not be in effect", config.FileName)
	}

	// check warns if a setting that comes from the file differs from what the node uses.
	check := func(key string, differs bool, format string, args ...any) {
		if differs && strings.HasPrefix(c.Origin(key), "file ") {
			d.warn("config", hint, "%s "+format, append([]any{key}, args...)...)
		}
	}

	want := c.Config
	check("name", want.Name != s.Name, "is set to %s, but the running node is named %s", want.Name, s.Name)
	for _, l := range []struct{ key, wanted, bound string }{
		{"gossip.listen", want.Gossip.Listen, s.GossipAddress}, {"register.listen", want.Register.Listen, s.RegisterAddress},
	} {
		check(l.key, l.bound != "" && !boundAs(l.wanted, l.bound),
			"is set to %s, but the node is listening on %s", l.wanted, l.bound)
	}

	for _, address := range want.Gossip.Advertise {
		advertised := s.Mode != api.ModeServer || slices.Contains(s.Advertised, address)
		check("gossip.advertise", !advertised, "includes %s, but the node is not advertising that address", address)
	}

	services, err := node.Seeds(ctx)
	for _, address := range want.Seeds {
		seed, ok := api.SeedAt(services, address)
		check("seeds", err == nil && (!ok || seed.Origin == api.OriginPeers),
			"includes %s, but the node has not loaded that seed address", address)
	}
}

// boundAs reports whether listening on the configured address can result in the bound address.
func boundAs(configured, bound string) bool {
	host, port, err := net.SplitHostPort(configured)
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
func (d *doctor) certificate(p api.Snapshot) {
	cert := p.Self.Certificate
	switch {
	case cert.NotAfter == nil || cert.NotBefore == nil:
		d.problem("leaf", "check the node's log", "the node has no certificate")
		return
	case cert.NotBefore.After(p.Taken):
		d.problem("clock", clockHint+", then run g2g cert rotate"+d.atDir(),
			"the certificate is not valid for another %s: the system clock has moved backward",
			health.Span(cert.NotBefore.Sub(p.Taken)))
	case !cert.NotAfter.After(p.Taken):
		d.problem("leaf", "run g2g cert rotate"+d.atDir()+", then check the log to see why automatic rotation failed",
			"the certificate expired %s ago", health.Span(p.Taken.Sub(*cert.NotAfter)))
	case len(api.DueOf(api.CertsOf(p)[:1], p.Taken, 0)) > 0: // less than a quarter of the lifetime remains
		d.warn("leaf", "run g2g cert rotate"+d.atDir()+", then check the log to see why automatic rotation failed",
			"the certificate is overdue for rotation and expires in %s", health.Span(cert.NotAfter.Sub(p.Taken)))
	default:
		d.ok("leaf", "%s", api.CertText(cert, p.Taken))
	}
	d.clocks(p)
}

// membership reports when a membership expires, unless the diagnosis has warned about it.
func (d *doctor) membership(p api.Snapshot) {
	if s := p.Self.Status; s.MemberUntil != nil && !d.reported("membership") {
		d.ok("membership", "valid until %s, granted by standing token %s", cli.Until(s.MemberUntil, p.Taken), s.StandingToken)
	}
}

// limits warns if the network nears a limit on its records or on admitting members, or has lost a removal.
func (d *doctor) limits(ctx context.Context, node *api.Client) {
	ctx, cancel := context.WithTimeout(ctx, api.CallTimeout)
	defer cancel()
	reply, err := node.RPC.Rulings(ctx, &adminpb.RulingsRequest{})
	// Members outside the node's view may change the result, so ask again with verification. If that fails, use
	// the first reply.
	if len(reply.GetLimitWarnings()) > 0 {
		verified, _ := node.RPC.Rulings(ctx, &adminpb.RulingsRequest{Verify: true})
		reply = cmp.Or(verified, reply)
	}
	if err != nil {
		d.warn("rulings", "", "%s", cli.Reason(err))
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

// checkPorts connects to the node's own ports.
func (d *doctor) checkPorts(ctx context.Context, s api.StatusView) {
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
