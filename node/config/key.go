package config

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node/internal/lists"
	"github.com/g2g-net/g2g/node/internal/outbound"
	"github.com/g2g-net/g2g/pki"
)

// A Type describes the syntax of a setting's value.
type Type string

// Setting types. In an environment variable, list items are separated by commas.
const (
	Text      Type = "text"
	Address   Type = "host:port"
	Addresses Type = "list of host:port"
	Duration  Type = "duration"
	Amount    Type = "number of bytes"
	Tags      Type = "list of key=value"
	Members   Type = "list of members"
	Number    Type = "number"
	Choice    Type = "choice"
	Switch    Type = "true or false"
	Rules     Type = "list of tables" // service=host:port items in an environment variable
	Handlers  Type = "tables [[on]]"  // event=path items in an environment variable
)

// stringList is the type of the lists within a table.
const stringList Type = "list of strings"

// isStrings reports whether t is a list of strings.
func (t Type) isStrings() bool { return t == Addresses || t == Tags || t == Members || t == stringList }

// A Key describes one setting: its names, type, default and valid values. The file parser,
// environment variables, flags, help topics and docs/reference/config.md are all derived from [Keys].
type Key struct {
	Path    string // dotted name in g2g.toml, such as "gossip.listen"
	Env     string // environment variable
	Flag    string // command-line flag without the leading dashes; empty if there is none
	Type    Type
	Unit    string // accepted units of a duration; empty for other types
	Default string // default value, formatted like Entry.Value; for "name", it is described in words
	Rule    string // description of the valid values
	Doc     string // description of the setting and its trade-offs
	Live    bool   // whether a change takes effect on reload rather than on restart

	field func(*Config) any // *string, *[]string, *[]Rule, *[]Handler, *bool, *int, *Bytes or *time.Duration
	most  int               // maximum number of list entries

	// check is a function that takes the value, or one entry of a list. It returns why that breaks Rule: a string, or for a
	// table, a problem. A Switch has none.
	check any
	cross func(Key, Config) []violation // checks against other settings; called only if each is valid by itself

	renamed  string // the new path, if the setting has one
	original string // the original path, if Path is the new one
}

const durationUnit = "ms, s, m or h"

// Keys returns a description of every setting, in a fixed order. The seed addresses have the
// path "services". Wherever this package accepts that path, it also accepts "seeds".
func Keys() []Key {
	defaults := Default()
	keys := slices.Clone(table)
	for i := range keys {
		k := &keys[i]
		k.Env = k.variable()
		if k.Type == Duration {
			k.Unit = durationUnit
		}
		k.Default = strings.Join(k.texts(defaults), ",")
		if k.Path == "name" {
			k.Default = "the sanitized hostname"
		}
	}
	return keys
}

// table defines all settings and is never modified. Keys fills in the derived fields.
var table = []Key{
	{
		Path: "name", Flag: "name", Type: Text, Live: true,
		Rule: "1 to 63 lowercase letters, digits, hyphens or dots, starting and ending with a letter or digit",
		Doc: "The node's human-readable name. Give each node a different name. Duplicates are allowed, but " +
			"commands reject a name that matches more than one live peer. Commands and variables take a name in any " +
			"case, but g2g.toml needs lower case.",
		field: func(c *Config) any { return &c.Name }, check: checkName,
	},
	{
		Path: "services", Flag: "seed", renamed: "seeds", Type: Addresses, Live: true, most: MaxSeeds,
		Rule: "up to 64 host:port addresses. " + addressRule,
		Doc: "The node's seed addresses. A seed address is an address that always leads to some member of the " +
			"network, such as a DNS name or a load balancer. Nodes dial seed addresses to discover each other, " +
			"and advertise them to their peers.",
		field: func(c *Config) any { return &c.Seeds }, check: checkAddress,
	},
	{
		Path: "tags", Flag: "tag", Type: Tags, Live: true, most: pki.MaxTags,
		Rule: "up to 64 key=value pairs, totaling at most 1024 bytes. Keys must be unique and can contain " +
			"lowercase letters, digits, hyphens, underscores and dots. Values must not contain commas",
		Doc: "Labels for this node, such as zone=eu. Use tags to select peers in commands (g2g peers -f " +
			"tag:zone=eu) and in service calls (pkg.Search?zone=eu). Each node chooses its own tags, so never " +
			"use them for authorization.",
		field: func(c *Config) any { return &c.Tags }, check: checkTag, cross: crossTags,
	},
	{
		Path: "gossip.listen", Flag: "listen", Type: Address, Rule: "host:port. " + listenRule,
		Doc: "The listen address of the gossip port, which carries all traffic between members over mTLS. Use a " +
			"fixed port if you need to refer to it in firewall rules.",
		field: func(c *Config) any { return &c.Gossip.Listen }, check: checkListen,
	},
	{
		Path: "gossip.advertise", Flag: "advertise", Type: Addresses, Live: true, most: MaxAdvertise,
		Rule: "up to 16 host:port addresses. " + addressRule,
		Doc: "The addresses at which peers should dial this node's gossip port. Set this if you forward a port " +
			"to a node behind NAT. If an address is wrong, peers lose time trying to connect to it. By " +
			"default, the node advertises the host's own addresses. It also advertises its public address if " +
			"peers can reach the node at that address.",
		field: func(c *Config) any { return &c.Gossip.Advertise }, check: checkAddress,
	},
	{
		Path: "gossip.interval", Type: Duration, Live: true, Rule: "100ms to 1h",
		Doc: "How often this node starts a gossip exchange. While nothing changes, the node waits up to ten " +
			"times as long, but at most 10s. A shorter interval uses more bandwidth and CPU. If this and " +
			"signature.period are both at least 10s, the node is quiet: peers call it at this pace.",
		field: func(c *Config) any { return &c.Gossip.Interval }, check: within(100*time.Millisecond, time.Hour),
	},
	{
		Path: "register.listen", Flag: "register", Type: Address,
		Rule: "exactly the value of gossip.listen, or a host:port that does not conflict with it. " + listenRule,
		Doc: "The listen address of the registration port, where new nodes present a token to join. Unlike the " +
			"gossip port, it serves non-members. Prefer a fixed port: tokens contain the port number, so " +
			"existing tokens can stop working if the port changes. If the value equals gossip.listen and the port " +
			"is not 0, gossip and registration share one port.",
		field: func(c *Config) any { return &c.Register.Listen }, check: checkListen, cross: crossRegister,
	},
	{
		Path: "signature.period", Type: Duration, Rule: "100ms to 1h, in whole milliseconds",
		Doc: "How often this node publishes its data signature, a statistical summary of its data. Each " +
			"publication is also a heartbeat. A shorter period speeds up failure detection but gives peers more " +
			"heartbeats to relay.",
		field: func(c *Config) any { return &c.Signature.Period }, check: checkPeriod,
	},
	{
		Path: "signature.source", Type: Choice, Rule: "data or application",
		Doc: "Where the data signature comes from. With \"data\", the node publishes a signature of the samples in " +
			"its data directory (see g2g data load). With \"application\", your program must publish a signature " +
			"at least once every signature.period; otherwise the node produces no heartbeats and appears " +
			"stalled.",
		field: func(c *Config) any { return &c.Signature.Source }, check: oneOf(SourceData, SourceApplication),
	},
	{
		Path: "data.rate", Type: Amount, Live: true, Rule: "0 to 64MiB",
		Doc: "The bandwidth limit for data replication, in bytes per second. It applies separately to sending " +
			"and receiving. Set it to \"0\" to disable replication, so that the node neither sends data to peers " +
			"nor fetches data from them.",
		field: func(c *Config) any { return &c.Data.Rate }, check: bytesWithin(0, 64<<20),
	},
	{
		Path: "data.capacity", Type: Number, Live: true, Rule: "1 to 1000000 (0 selects the default)",
		Doc: "The maximum number of samples that this node stores, including those that it has loaded. If the " +
			"network holds more, the node keeps a share of its peers' samples. Use the same value on every node. " +
			"Lowering it drops replicas, but never a sample that was loaded on this node.",
		field: func(c *Config) any { return &c.Data.Capacity }, check: numberWithin(0, 1_000_000),
	},
	{
		Path: "stale.strict", Type: Switch, Rule: "true or false",
		Doc: "If true, the node uses only the basic failure detection rule: a peer is late when the age of its " +
			"latest heartbeat is more than two standard deviations above the mean age. This rule misses " +
			"failures when there are five or fewer nodes, or when a fifth of the nodes stop at the same time. " +
			"It also occasionally marks healthy peers as late. Enable this setting only to compare the basic " +
			"rule with the default detector.",
		field: func(c *Config) any { return &c.Stale.Strict },
	},
	{
		Path: "dead.keep", Type: Duration, Live: true, Rule: "0s to 720h",
		Doc: "How long a dead peer stays listed in g2g peers and included in the count of dead peers. An alert " +
			"on that count keeps firing for the same length of time. Afterward, the node removes the peer and " +
			"emits a \"forgotten\" event. To remove a peer sooner, use g2g forget. " +
			"The findings \"partitioned\" and \"outage\" outlast this time. " +
			"The node keeps only the 256 peers that died most recently.",
		field: func(c *Config) any { return &c.Dead.Keep }, check: within(0, 720*time.Hour),
	},
	{
		Path: "view.size", Type: Number, Live: true, Rule: "0 to 3500 (values below 256 are treated as 256)",
		Doc: "The maximum number of server-mode peers that this node tracks. If your application needs to know " +
			"every member, for example to shard data, set this to at least the size of the network on " +
			"every node. Each tracked peer uses about 5 KiB of memory and adds 11 bytes in each direction to every gossip " +
			"exchange.",
		field: func(c *Config) any { return &c.View.Size }, check: numberWithin(0, 3500),
	},
	{
		Path: "order.rebuild", Type: Duration, Rule: "1s to 1h",
		Doc: "How often the node recomputes its latency groups and the order in which it queries its peers. " +
			"Regardless of this interval, the node updates the order within 200 ms when its peers change. With " +
			"a shorter interval, the first position in the order moves between peers more often and the node " +
			"detects RTT changes sooner, but it uses more CPU.",
		field: func(c *Config) any { return &c.Order.Rebuild }, check: within(time.Second, time.Hour),
	},
	{
		Path: "order.strict", Type: Switch, Rule: "true or false",
		Doc: "If true, the node does not shuffle the peers within each latency group. It sorts them by when they " +
			"were added to the group, newest first. As a result, nodes with the same latency groups tend to " +
			"query the same peers first.",
		field: func(c *Config) any { return &c.Order.Strict },
	},
	{
		Path: "leaf.life", Type: Duration, Rule: "1m to 720h",
		Doc: "The lifetime of the node's TLS certificate. The node renews the certificate automatically before " +
			"it expires. A shorter lifetime limits how long a leaked certificate key can be used, but " +
			"connections are reestablished more often.",
		field: func(c *Config) any { return &c.Leaf.Life }, check: within(time.Minute, 720*time.Hour),
	},
	{
		Path: "stop.timeout", Type: Duration, Live: true, Rule: "0s to 1h",
		Doc: "How long the node waits during shutdown for in-flight calls to finish. This covers calls to the " +
			"node's own services as well as calls that it proxies for route and forward rules. Forwards also " +
			"accept new calls during this time, as long as local programs keep using them. Keep the timeout " +
			"shorter than your process manager's grace period, which is 30s in the generated systemd unit and in " +
			"Kubernetes. It also limits how long a stopping node hands over its samples, and how long " +
			"g2g restart waits for the work that cannot pause.",
		field: func(c *Config) any { return &c.Stop.Timeout }, check: within(0, time.Hour),
	},
	{
		Path: "monitor.listen", Flag: "monitor", Type: Address,
		Rule: "a host:port that does not conflict with another listen address. " + listenRule,
		Doc: "The listen address for metrics and health checks. Leave it empty to disable them. The port serves " +
			"Prometheus metrics at /metrics, health checks at /healthz and /readyz, and the gRPC health " +
			"service. None of these use TLS. Use a loopback address or a private network, because anyone who " +
			"can connect can read the node's status. Responses contain the names of its services, but no " +
			"node names, addresses or IDs.",
		field: func(c *Config) any { return &c.Monitor.Listen }, check: optional(checkListen), cross: crossMonitor,
	},
	{
		Path: "log.format", Flag: "log-format", Type: Choice, Live: true, Rule: "text or json",
		Doc: "The format of the log written to standard error. Use \"text\" if people read the log, or \"json\" if a " +
			"program processes it.",
		field: func(c *Config) any { return &c.Log.Format }, check: oneOf("text", "json"),
	},
	{
		Path: "log.level", Type: Choice, Live: true, Rule: "debug, info, warn or error",
		Doc: "The minimum severity of the messages to log. The \"debug\" level is verbose, and the \"error\" level " +
			"omits the messages that lead up to a failure.",
		field: func(c *Config) any { return &c.Log.Level }, check: oneOf("debug", "info", "warn", "error"),
	},
	{
		Path: "handlers.serf", Type: Switch, Rule: "true or false",
		Doc: "If true, [[on]] handlers receive what they would under Serf. The node reports its own join, tag " +
			"changes and leave, omits client-mode members, and passes IP addresses instead of DNS names. Handlers " +
			"inherit SERF_* variables, query answers include standard error, and broadcasts that were sent before " +
			"the node joined run no handlers.",
		field: func(c *Config) any { return &c.Handlers.Serf },
	},
	{
		Path: "proxy.max_message", Type: Amount, Rule: "64KiB to 256MiB, or 0 for the default",
		Doc: "The maximum size of a gRPC message in a route, a forward or a Go service, after decompression. A " +
			"message must fit the limit on both nodes. TCP tunnels and grpc-app rules have no such limit.",
		field: func(c *Config) any { return &c.Proxy.MaxMessage }, check: bytesWithin(64<<10, 256<<20),
	},
	{
		Path: "proxy.window", Type: Amount, Rule: "64KiB to 64MiB, or 0 for the default",
		Doc: "The most data that this node accepts from a peer on one stream or tunnel before the receiver has read it. " +
			"A stream can carry somewhat less than one window per round trip, so a larger window is faster between " +
			"distant nodes. Windows grow to this size as needed, within proxy.memory.",
		field: func(c *Config) any { return &c.Proxy.Window }, check: bytesWithin(64<<10, 64<<20),
	},
	{
		Path: "proxy.memory", Type: Amount, Live: true,
		Rule: "64MiB to 1024GiB, and at least four times the sum of proxy.max_message and proxy.window; or 0 for the default",
		Doc: "The limit on the memory that calls and tunnels make this node use. The node slows senders down to stay " +
			"within it, and ends calls only as a last resort. The default is lowered to fit the memory limit of a " +
			"container. Keep any other value at or below half of that limit.",
		field: func(c *Config) any { return &c.Proxy.Memory }, check: bytesWithin(64<<20, 1<<40), cross: crossProxy,
	},
	{
		Path: "proxy.patient", Type: Switch, Rule: "true or false",
		Doc: "Whether forwards and \"g2g connect\" outlast an outage when no other provider could take their calls. Open " +
			"calls and tunnels then continue by any path that is found within 70 s, and new ones wait up to 10 s for the provider. " +
			"If false, they fail as soon as their socket does, or the provider is declared dead.",
		field: func(c *Config) any { return &c.Proxy.Patient },
	},
	{
		Path: "relay.direct", Type: Switch, Live: true, Rule: "true or false",
		Doc: "Whether this node's connections leave their relay for a direct path, where the NATs of both ends allow it. " +
			"Turning it off closes the connections that have done so, and patient callers continue through the relay.",
		field: func(c *Config) any { return &c.Relay.Direct },
	},
	{
		Path: "relay.offer", Type: Switch, Live: true, Rule: "true or false",
		Doc: "Whether this node passes connections on to members that others cannot reach, such as those behind " +
			"NAT. It cannot read these connections. A node that cannot be reached itself does not offer to relay.",
		field: func(c *Config) any { return &c.Relay.Offer },
	},
	{
		Path: "relay.rate", Type: Amount, Live: true, Rule: "32KiB to 1024GiB, or 0 for no limit",
		Doc: "The limit on the traffic that this node relays, in bytes per second, for all members and both " +
			"directions together. After a quiet period, 256 seconds' worth can pass at full speed. The default " +
			"allows at most 0.7 TB a month.",
		field: func(c *Config) any { return &c.Relay.Rate }, check: bytesWithin(32<<10, 1<<40),
	},
	{
		Path: "relay.use", Type: Members, Live: true, most: MaxRelayUse,
		Rule: `["auto"], up to 16 node names or IDs, or [] for none (in an environment variable, none)`,
		Doc: "The relays through which this node can be reached. With \"auto\", the node takes two relays if a " +
			"peer cannot connect to it. With names or IDs, it always uses up to two of those members. Set it to [] " +
			"where a firewall is meant to keep members from calling this node.",
		field: func(c *Config) any { return &c.Relay.Use }, check: checkRelay, cross: crossRelays,
	},
	{
		Path: outbound.Setting, Flag: "outbound-proxy", Type: Text, Live: true,
		Rule: "http://HOST:PORT or socks5://HOST:PORT, optionally with a percent-encoded USER:PASSWORD@ before the host; env; or empty",
		Doc: "The HTTP CONNECT or SOCKS5 proxy through which this node joins and connects to other members. With " +
			"\"env\", the node uses HTTPS_PROXY, ALL_PROXY or HTTP_PROXY, and honors NO_PROXY. Otherwise, it ignores " +
			"those variables. Backends and loopback addresses are always dialed directly. Commands and logs never " +
			"show the credentials.",
		field: func(c *Config) any { return &c.Outbound.Proxy }, check: outbound.Check,
	},
	{
		Path: "route", Type: Rules, Live: true, most: MaxRoutes, Rule: routeRule,
		Doc: "Exposes a local gRPC or TCP service to other members. The node accepts each call or connection on " +
			"its gossip port and passes it to the backend address. The connection to the backend is not encrypted, " +
			"so run the backend on the same host. Only the members in allow can use the route. " +
			"With protocol = \"grpc-app\", they can call every service of the backend. With health_check = false, the node never " +
			"checks or tests the backend, and advertises the service even while that is down. With proxy_protocol = true, it sends a TCP backend the caller's ID in a PROXY v2 header. With " +
			"member_address = true, it connects to a TCP backend on IPv4 loopback from a separate address for each caller. With " +
			"hold, the sessions of a TCP route outlast that much silence instead of 70s, as when a laptop sleeps. With " +
			"balance = \"connection\", a gRPC route also accepts whole connections from forwards. With " +
			"drain = true, the route refuses new calls and lets those in flight finish. The " +
			"environment variable accepts comma-separated entries such as pkg.Service=127.0.0.1:9000 or " +
			"postgres=127.0.0.1:5432?protocol=tcp&allow=role:web+ID.",
		field: func(c *Config) any { return &c.Routes }, check: Route.check, cross: crossRoutes,
	},
	{
		Path: "forward", Type: Rules, Live: true, most: MaxForwards, Rule: forwardRule,
		Doc: "Opens a local plaintext port through which programs on this host can reach a gRPC or TCP service on " +
			"other members. Any client that can connect makes calls with this node's identity: any user on this host for " +
			"a loopback port, the networks in sources if it is set, and the node's user for a Unix socket without socket_mode. " +
			"Calls go only to peers that offer the service, match any tags you specify and are in allow. " +
			"By default, the node balances calls across the nearest of those peers and fails over to more " +
			"distant ones. With pick = \"order\", it instead sends each call to the first matching peer in the query " +
			"order. With wait = true, it holds calls while no provider is available. With balance = \"connection\", it " +
			"sends all calls of a client connection to one provider, which is faster. With local = true, it prefers " +
			"this node's own route, as grpc-app and http-proxy forwards always do. With protocol = \"http-proxy\", the port " +
			"is an HTTP proxy for the hosts SERVICE.g2g and SERVICE.MEMBER.g2g. With listen = \"members:PORT\", it listens " +
			"on the member address of each member in allow, which leads only to that member. The environment variable " +
			"accepts comma-separated entries such as pkg.Service=127.0.0.1:9100 or " +
			"postgres=127.0.0.1:15432?protocol=tcp&allow=role:db+ID.",
		field: func(c *Config) any { return &c.Forwards }, check: Forward.check, cross: crossForwards,
	},
	{
		Path: "on", Type: Handlers, Live: true, most: MaxHandlers, Rule: onRule,
		Doc: "Defines handlers, which are programs that g2g serve runs in response to an event, a broadcast or a " +
			"query. A handler runs without a shell, as the same user as the node. It receives the details of " +
			"the event on standard input and in the SERF_* and G2G_EVENT* environment variables. Always quote " +
			"names, tags and payloads in scripts, because they come from other members. A query handler is " +
			"limited by the query's deadline instead of its own timeout. G2G_ON accepts comma-separated entries " +
			"such as dead=/path/to/script or query:load=/path/to/script?allow=role:ops+ID.",
		field: func(c *Config) any { return &c.On }, check: Handler.check, cross: crossHandlers,
	},
}

// isTable reports whether any setting is in a table with the given name.
func isTable(name string) bool {
	return slices.ContainsFunc(table, func(k Key) bool { return strings.HasPrefix(k.Path, name+".") })
}

// paths returns the dotted names of all settings, in the form that help teaches.
func paths() []string { return lists.Map(table, func(k Key) string { return k.preferred().Path }) }

func envName(path string) string {
	return prefix + strings.ToUpper(strings.ReplaceAll(path, ".", "_"))
}

func (k Key) isList() bool { return k.Type.isStrings() || k.isTables() }

// isTables reports whether k is a list of tables.
func (k Key) isTables() bool { return k.Type == Rules || k.Type == Handlers }

// preferred returns k under the path that help teaches and that g2g writes. A renamed setting has two paths, and
// g2g.toml may have either. [Keys], [Loaded.Entries] and the admin API report the original one, which programs depend on.
func (k Key) preferred() Key {
	if k.renamed != "" {
		k.original = k.id()
		k.Path = k.renamed
	}
	return k
}

// variable returns the name of the environment variable that sets k.
func (k Key) variable() string { return envName(k.preferred().Path) }

// id returns the original path of k, which identifies the setting under either name.
func (k Key) id() string { return cmp.Or(k.original, k.Path) }

// preferredKeys is like Keys, but uses the names that help teaches.
func preferredKeys() []Key { return lists.Map(Keys(), Key.preferred) }

// spellings holds every setting once for each of its names, and is never modified.
var spellings = func() []Key {
	all := slices.Clone(table)
	for _, k := range table {
		if k.renamed != "" {
			all = append(all, k.preferred())
		}
	}
	return all
}()

// lookUp returns the setting with the given path, under the name that path uses.
func lookUp(path string) (Key, bool) {
	for _, k := range spellings {
		if k.Path == path {
			return k, true
		}
	}
	return Key{}, false
}

// idOf returns the id of the setting with the given path, or "" if there is none.
func idOf(path string) string {
	k, _ := lookUp(path)
	return k.id()
}
