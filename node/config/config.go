// Package config defines, loads and validates the settings of a g2g node.
//
// To configure a node in code, start with [Default] and change the fields you need. Use [Load] to
// read settings from g2g.toml, environment variables and flags, as the g2g command does.
//
// The package owns the table of settings and the format of g2g.toml. It must not act on a setting
// or depend on a running node.
package config

import (
	"cmp"
	"os"
	"strings"
	"time"
)

// FileName is the name of the configuration file in a node's data directory.
const FileName = "g2g.toml"

// MaxNameLength is the maximum length of a node name, in bytes.
const MaxNameLength = 63

// MaxSeeds and MaxAdvertise are the maximum numbers of seed addresses and advertised addresses.
const (
	MaxSeeds     = 64
	MaxAdvertise = 16
)

// A Config holds all of a node's settings. [Keys] and docs/reference/config.md describe each setting and its
// valid values.
//
// A Config must pass [Config.Validate] before a node can use it. The zero value is not valid, so
// start from [Default] or [Load]. This package always represents an empty list as nil.
type Config struct {
	Name      string   // human-readable node name; need not be unique
	Seeds     []string // seed addresses, as host:port
	Tags      []string // labels for this node, as key=value
	Gossip    Gossip
	Register  Register
	Signature Signature
	Data      Data
	Stale     Stale
	Dead      Dead
	View      View
	Order     Order
	Leaf      Leaf
	Stop      Stop
	Monitor   Monitor
	Log       Log
	Routes    []Rule    // local services exposed to other members
	Forwards  []Rule    // local ports for reaching services on other members
	On        []Handler // programs that g2g serve runs for events, broadcasts and queries
	Handlers  HandlerOptions
	Proxy     Proxy
	Relay     Relay
	Outbound  Outbound
}

// Outbound configures the connections that the node opens to other members.
type Outbound struct {
	Proxy string // URL of an HTTP or SOCKS5 proxy, "env" for the one in the environment, or empty for none
}

// Relay configures relays, which pass connections on to members that have no open port.
type Relay struct {
	Offer bool     // whether this node relays for other members
	Rate  Bytes    // limit on relayed traffic per second; 0 for none
	Use   []string // RelayAuto, or the names or IDs of this node's relays; empty for none

	Direct bool // whether connections leave their relay where the NATs allow it
}

// Special values of [Relay.Use], which must be its only entry.
const (
	RelayAuto = "auto" // choose relays when they are needed
	RelayNone = "none" // the same as an empty list, which an environment variable cannot express
)

// MaxRelayUse is the maximum number of entries in [Relay.Use].
const MaxRelayUse = 16

// Proxy limits the calls and tunnels of routes, forwards and Go services. A zero size selects its
// default.
type Proxy struct {
	MaxMessage Bytes // maximum size of a gRPC message
	Window     Bytes // unread data that the node accepts from a peer on one stream
	Memory     Bytes // limit on the memory of all calls and tunnels together

	Patient bool // whether forwards and "g2g connect" outlast the silence of their only provider
}

// WithDefaults returns p with its zero sizes replaced by their defaults.
func (p Proxy) WithDefaults() Proxy {
	p.MaxMessage = cmp.Or(p.MaxMessage, 4<<20)
	p.Window = cmp.Or(p.Window, 8<<20)
	p.Memory = cmp.Or(p.Memory, 1<<30)
	return p
}

// HandlerOptions configures all handlers in [Config.On].
type HandlerOptions struct {
	Serf bool // whether handlers receive the events and input that they would under Serf
}

// Gossip configures the gossip port, which carries all traffic between members.
type Gossip struct {
	Listen    string        // host:port; an empty host means all interfaces, port 0 picks a free port
	Advertise []string      // host:port addresses for peers to dial; detected automatically if empty
	Interval  time.Duration // time between gossip exchanges; extended while a large network is idle
}

// Register configures the registration port, where new nodes present a token to join.
type Register struct {
	Listen string // same format as Gossip.Listen
}

// Signature configures how the node publishes its data signature, a statistical summary of its
// data. Each publication is also a heartbeat.
type Signature struct {
	Period time.Duration // time between publications
	Source string        // SourceData or SourceApplication
}

// Valid values for [Signature.Source].
const (
	SourceData        = "data"        // the node summarizes the samples in its data directory
	SourceApplication = "application" // the application publishes its own data signature
)

// Data configures data replication.
type Data struct {
	Rate     Bytes // bandwidth limit per second in each direction; 0 disables replication
	Capacity int   // the most samples that the node stores; 0 selects the default
}

// Stale configures failure detection.
type Stale struct {
	// Strict makes the node use only the basic rule: a peer is late when its heartbeat age is more
	// than two standard deviations above the mean. Use it only to compare that rule with the
	// default detector.
	Strict bool
}

// Dead configures the retention of dead peers.
type Dead struct {
	Keep time.Duration // how long a dead peer stays listed
}

// View configures how many peers the node tracks.
type View struct {
	Size int // maximum number of server-mode peers; values below 256 are treated as 256
}

// Order configures the order in which the node queries its peers.
type Order struct {
	Rebuild time.Duration // how often to recompute the latency groups and the query order
	Strict  bool          // whether to sort each latency group newest first instead of shuffling
}

// Leaf configures the node's short-lived TLS certificate.
type Leaf struct {
	Life time.Duration // certificate lifetime
}

// Stop configures graceful shutdown.
type Stop struct {
	Timeout time.Duration // how long to wait for in-flight application calls
}

// Monitor configures the port on which g2g serve exposes metrics and health checks. The node.Start
// function does not open this port. A program that embeds a node can serve metrics and health
// checks with package monitor instead.
type Monitor struct {
	Listen string // same format as Gossip.Listen; empty disables the port
}

// Log configures logging to standard error.
type Log struct {
	Format string // text or json
	Level  string // debug, info, warn or error
}

// Default returns a valid configuration with every setting at its default value.
func Default() Config {
	host, _ := os.Hostname() // cleanName supplies a default
	return Config{
		Name:      cleanName(host),
		Gossip:    Gossip{Listen: ":7401", Interval: time.Second},
		Register:  Register{Listen: ":7402"},
		Signature: Signature{Period: time.Second, Source: SourceData},
		Data:      Data{Rate: 256 << 10, Capacity: 100_000},
		Dead:      Dead{Keep: 10 * time.Minute},
		View:      View{Size: 256},
		Order:     Order{Rebuild: 30 * time.Second},
		Leaf:      Leaf{Life: 24 * time.Hour},
		Stop:      Stop{Timeout: 20 * time.Second},
		Log:       Log{Format: "text", Level: "info"},
		Proxy:     Proxy{Patient: true}.WithDefaults(),
		Relay:     Relay{Offer: true, Rate: 256 << 10, Use: []string{RelayAuto}, Direct: true},
	}
}

// cleanName converts a host name to a valid node name. It lowercases the name and replaces each run
// of invalid bytes with '-'.
func cleanName(host string) string {
	words := strings.FieldsFunc(strings.ToLower(host), func(r rune) bool { return !isNameRune(r) })
	name := strings.TrimLeft(strings.Join(words, "-"), "-.")
	return cmp.Or(strings.TrimRight(name[:min(len(name), MaxNameLength)], "-."), "node")
}

func isNameRune(r rune) bool {
	return (r >= 'a' && r <= 'z') || (r >= '0' && r <= '9') || r == '-' || r == '.'
}
