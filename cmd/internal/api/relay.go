package api

import (
	"cmp"
	"context"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
	"github.com/g2g-net/g2g/proto/reason"
)

// RelayView is a member that passes connections on to another member.
type RelayView struct {
	ID              string     `json:"id"`   // empty if the node does not know the relay
	Name            string     `json:"name"` // its address if the node does not know it
	Addresses       []string   `json:"addresses"`
	Throttled       bool       `json:"throttled"`
	RegisterAddress string     `json:"register_address,omitempty"` // only for the node's own relays
	Since           *time.Time `json:"since,omitempty"`            // only for the node's own relays
}

// RelayUseView describes how a node uses relays. See RelayStatus in admin.proto for the fields.
type RelayUseView struct {
	Use         []string          `json:"use"`
	Pending     bool              `json:"pending"`
	Needed      bool              `json:"needed"`
	Witness     string            `json:"witness"`
	WitnessName string            `json:"witness_name"`
	Failures    []DialFailureView `json:"failures"`
	Relays      []RelayView       `json:"relays"`
	Error       string            `json:"error"`
}

// RelayingView describes a node's work as a relay.
type RelayingView struct {
	Members     []string `json:"members"`
	Connections uint32   `json:"connections"`
	Bytes       uint64   `json:"bytes"`
	Rate        uint64   `json:"rate"`  // bytes per second
	Limit       uint64   `json:"limit"` // bytes per second; 0 for none
	WaitedMS    int64    `json:"waited_ms"`
	Throttled   bool     `json:"throttled"`
	Full        bool     `json:"full"`
}

// DialFailureView is a failed attempt to connect to a member.
type DialFailureView struct {
	Address string     `json:"address"`
	Relayed bool       `json:"relayed"` // the address belongs to one of the member's relays
	Error   string     `json:"error"`
	Time    *time.Time `json:"time"`

	Reason reason.Code `json:"-"`
}

// RelayNames returns the name of each relay.
func RelayNames(relays []RelayView) []string {
	return cli.Map(relays, func(r RelayView) string { return r.Name })
}

// String returns the relay's name and addresses.
func (r RelayView) String() string {
	if addresses := cli.List(r.Addresses); addresses != r.Name {
		return r.Name + " at " + addresses
	}
	return r.Name
}

// RegisterAddresses returns the registration addresses of the node's relays.
func (r RelayUseView) RegisterAddresses() (addresses []string) {
	for _, relay := range r.Relays {
		if relay.RegisterAddress != "" {
			addresses = append(addresses, relay.RegisterAddress)
		}
	}
	return addresses
}

// DialTargets lists the peer's addresses and relays, for a hint about a failed connection.
func (p PeerView) DialTargets() string {
	var targets []string
	if len(p.Addresses) > 0 {
		targets = append(targets, cli.List(p.Addresses))
	}
	for _, r := range p.Relays {
		targets = append(targets, "its relay "+r.String())
	}
	return strings.Join(targets, " or ")
}

func relayUseOf(r *adminpb.RelayStatus) RelayUseView {
	return RelayUseView{
		Use: cli.NonNil(r.GetUse()), Pending: r.GetPending(), Needed: r.GetNeeded(),
		Witness: r.GetWitness(), WitnessName: r.GetWitnessName(), Failures: viewsOf(r.GetFailures(), dialFailureOf),
		Relays: viewsOf(r.GetRelays(), relayOf), Error: r.GetError(),
	}
}

func relayingOf(r *adminpb.Relaying) RelayingView {
	return RelayingView{
		Members: cli.NonNil(r.GetMembers()), Connections: r.GetConnections(), Bytes: r.GetBytes(),
		Rate: r.GetRate(), Limit: r.GetLimit(), WaitedMS: r.GetWaitedMs(), Throttled: r.GetThrottled(), Full: r.GetFull(),
	}
}

func relayOf(r *adminpb.Relay) RelayView {
	return RelayView{
		ID: r.GetId(), Name: health.RelayName(r), Addresses: cli.NonNil(r.GetAddresses()), Throttled: r.GetThrottled(),
		RegisterAddress: r.GetRegisterAddress(), Since: atMilli(r.GetSinceMs()),
	}
}

func dialFailureOf(f *adminpb.DialFailure) DialFailureView {
	return DialFailureView{
		Address: f.GetAddress(), Relayed: f.GetRelayed(), Error: f.GetError(), Time: atMilli(f.GetTimeMs()), Reason: reason.Code(f.GetReason()),
	}
}

// RelayedOnlyBy returns the names of the members that depend entirely on the nodes in ids: they are not in ids
// themselves, but all of their relays are. It considers this node and its live peers.
func (p Snapshot) RelayedOnlyBy(ids map[string]bool) (names []string) {
	check := func(id, name string, relays []RelayView) {
		if !ids[id] && len(relays) > 0 && !slices.ContainsFunc(relays, func(r RelayView) bool { return !ids[r.ID] }) {
			names = append(names, name)
		}
	}
	check(p.Self.ID, p.Self.Name, p.Self.Status.Relay.Relays)
	for _, peer := range p.Peers {
		if peer.State == StateAlive || peer.State == StateLate {
			check(peer.ID, peer.Name, peer.Relays)
		}
	}
	return names
}

// WarnThrottled warns if this node reaches any of the peers through a relay that is at its rate limit.
func WarnThrottled(a *cli.App, peers ...PeerView) {
	var relays []string
	for _, p := range peers {
		live := p.State == StateAlive || p.State == StateLate
		if live && p.Throttled && !slices.Contains(relays, p.Via) {
			relays = append(relays, p.Via)
		}
	}
	if len(relays) > 0 {
		a.Warn("relayed traffic is throttled; %s", health.RateAdvice(relays...))
	}
}

// AddressAdvice explains how to fix what WrongAddresses reports.
const AddressAdvice = "open or forward that port, or correct gossip.advertise; if the node cannot accept connections, run g2g config unset gossip.advertise"

// WrongAddresses describes each address in gossip.advertise at which a peer has failed to connect to this node. It
// applies only to a node that has relays, because a node without relays reports the failure itself.
func (c *Client) WrongAddresses(ctx context.Context, s StatusView) []string {
	if len(s.Relay.Relays) == 0 || len(s.Relay.Failures) == 0 {
		return nil
	}
	running, _ := c.Config(ctx) // after an error, no address counts as configured
	configured, _ := running.Setting("gossip.advertise")
	return wrongAddresses(s, strings.Split(configured.Value, ","))
}

// wrongAddresses describes the dial failures in s that concern one of the configured addresses.
func wrongAddresses(s StatusView, configured []string) (found []string) {
	for _, f := range s.Relay.Failures {
		// Behind NAT, a private address is meant only for the peers on the same network.
		at, _ := netip.ParseAddrPort(f.Address) // a host name gives the zero value, which is not private
		behindNAT := at.Addr().IsPrivate() && len(s.Observed) > 0 && !slices.Contains(s.Observed, at.Addr().String())
		if slices.Contains(configured, f.Address) && !behindNAT {
			found = append(found, fmt.Sprintf("%s cannot connect to the advertised address %s (%s), so the node depends on rate-limited relays",
				cmp.Or(s.Relay.WitnessName, "a peer"), f.Address, f.Error))
		}
	}
	return found
}
