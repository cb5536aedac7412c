package host

import (
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"runtime"
	"slices"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/instance"
	"github.com/g2g-net/g2g/node/internal/network"
	"github.com/g2g-net/g2g/node/internal/outbound"
	"github.com/g2g-net/g2g/node/internal/services"
	"github.com/g2g-net/g2g/node/internal/sockets"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/pki"
)

// Preflight returns an error if a member could not start with cfg on this host. It opens none of the node's ports. The member has the
// given mode, and an admission chain of depth links. In addition to [config.Config.Validate], it
// checks that the member record can hold the settings, that no two listeners need the same port, and that
// the host can bind member addresses if a rule asks for them.
func Preflight(cfg config.Config, mode pki.Mode, depth int) error {
	if depth < 1 || depth > pki.MaxDepth {
		return fmt.Errorf("%w: depth %d is not between 1 and %d", core.ErrInvalid, depth, pki.MaxDepth)
	}
	if err := cfg.Validate(); err != nil {
		return err
	}
	return errors.Join(checkListeners(cfg, mode), checkRecord(cfg, mode, depth), services.CheckMemberAddresses(cfg, false))
}

// CheckEnvironment returns an error if cfg selects a variable of this process that is not valid.
func CheckEnvironment(cfg config.Config) error { return outbound.CheckEnvironment(cfg.Outbound.Proxy) }

// Unlisted returns the rules of cfg that lack an allow list. They do not keep a node from starting, but serve no one.
func Unlisted(cfg config.Config) []core.Unlisted { return services.Unlisted(&cfg) }

// IsRestriction reports whether a node refuses to start with the default of a setting that the configuration file sets.
func IsRestriction(key string) bool { return instance.IsRestriction(key) }

// CheckBackends returns an error if a route leads to the admin socket of dir.
func CheckBackends(dir string, routes ...config.Rule) error {
	return sockets.CheckBackends(dir, routes...)
}

// checkRecord encodes the record that the node would sign at startup, with the fields that it later
// needs to revoke its certificates and to leave.
func checkRecord(cfg config.Config, mode pki.Mode, depth int) error {
	// These placeholders take as many bytes on the wire as any time of this century.
	const seconds, milliseconds = math.MaxUint32, 1000 * math.MaxUint32
	c := view.MemberRecord{
		Name: cfg.Name, Mode: mode, Period: cfg.Signature.Period, Seeds: cfg.Seeds, Tags: pki.TagList(pki.TagMap(cfg.Tags)),
		Sequence: milliseconds, Incarnation: seconds, Epoch: seconds, MinEpoch: seconds, NotAfter: seconds, CertificateEnds: seconds,
		Features: view.Features, Interval: view.DeclaredInterval(cfg.Gossip.Interval), Left: true,
	}
	if mode == pki.Server {
		c.Addresses = network.PlannedGossipAddresses(cfg)
		c.Offers = services.OffersOf(nil, cfg.Routes, nil)
		c.Serves = view.Available(c.Offers)
		c.OffersRelay = cfg.Relay.Offer
	}
	if err := wire.CheckMemberRecord(c, depth); err != nil {
		return fmt.Errorf("the member record cannot hold these settings: %w", err)
	}
	return nil
}

// checkListeners returns an error for the first two listeners that need the same port.
func checkListeners(cfg config.Config, mode pki.Mode) error {
	type listener struct{ what, address string }
	all := []listener{{"monitor.listen", cfg.Monitor.Listen}}
	if mode == pki.Server {
		all = append(all, listener{"gossip.listen", cfg.Gossip.Listen})
		if cfg.Register.Listen != cfg.Gossip.Listen {
			all = append(all, listener{"register.listen", cfg.Register.Listen})
		}
	}
	for i, f := range cfg.Forwards {
		if f.Socket() != "" && runtime.GOOS == "windows" {
			return fmt.Errorf("the forward for %s cannot listen on a Unix socket on Windows, which ignores its mode; use a loopback port", f.Name())
		}

		// Forwards with the same address share a listener, so only the first of them counts.
		if !slices.ContainsFunc(cfg.Forwards[:i], func(p config.Rule) bool { return p.Address == f.Address }) {
			all = append(all, listener{"the forward for " + f.Name() + " at", f.Address})
		}
	}
	for i, a := range all {
		for _, b := range all[:i] {
			if overlap(a.address, b.address) {
				return fmt.Errorf("%s %q and %s %q need the same port; change one of them", b.what, b.address, a.what, a.address)
			}
		}
	}
	return nil
}

// overlap reports whether a process cannot listen on both addresses. It resolves no name other than
// localhost. Only Linux refuses a specific address beside a wildcard.
func overlap(a, b string) bool {
	hostA, portA := listenHost(a)
	hostB, portB := listenHost(b)
	samePort := portA == portB && portA != "" && portA != "0"
	wildcardConflicts := runtime.GOOS == "linux" && (hostA == "" || hostB == "")
	return samePort && (hostA == hostB || wildcardConflicts)
}

// listenHost splits a listen address, and normalizes the host so that equal addresses compare equal.
// The host is empty for a wildcard, which covers both IP versions. Both results are empty for an
// address that is not host:port.
func listenHost(address string) (host, port string) {
	host, port, _ = net.SplitHostPort(address)
	switch ip, err := netip.ParseAddr(host); {
	case host == "localhost":
		return "127.0.0.1", port
	case err != nil, ip.IsLinkLocalUnicast(): // a name, or an address whose zone matters
		return host, port
	case ip.WithZone("").IsUnspecified():
		return "", port
	default:
		return ip.Unmap().WithZone("").String(), port
	}
}
