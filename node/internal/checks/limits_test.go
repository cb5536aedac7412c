// Package checks compares the manual with the constants and algorithms of the node.
package checks

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/internal/admin"
	"github.com/g2g-net/g2g/node/internal/audit"
	"github.com/g2g-net/g2g/node/internal/engine"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/lookup"
	"github.com/g2g-net/g2g/node/internal/patience"
	"github.com/g2g-net/g2g/node/internal/records"
	"github.com/g2g-net/g2g/node/internal/relay"
	"github.com/g2g-net/g2g/node/internal/signature"
	"github.com/g2g-net/g2g/node/internal/transfers"
	"github.com/g2g-net/g2g/node/internal/transport"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/node/internal/wire"
	"github.com/g2g-net/g2g/node/sim"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/pki"
)

var update = flag.Bool("update", false, "regenerate the generated parts of the manual")

// inManual returns the path of a file of the manual, given its name within docs.
func inManual(name string) string { return filepath.Join("..", "..", "..", "docs", name) }

// userLimits are the limits that a user can meet. Those of input files are literals, because they belong to the
// command. Its TestLimitsAreDocumented checks them.
var userLimits = []limitGroup{
	{"Network", []limit{
		{"Clock skew between nodes", pki.Tolerance, ""},
		{"Server-mode members in a node's view (default `view.size`)", view.MaxServers, ""},
		{"Randomly sampled members in a full view", view.MaxSampled, ""},
		{"Client-mode members connected to one node", view.MaxClients, ""},
		{"Dead, departed or evicted members that a node remembers", view.MaxFallen, ""},
		{"Time that a dead member is remembered, unless `dead.keep` is longer", view.Forget, ""},
		{"Active peers per node", gossip.MaxActive, ""},
		{"Entries in the address cache", gossip.MaxCachedAddresses, ""},
		{"Lifetime of an address cache entry", gossip.AddressCacheLife, ""},
		{"Members with a certificate revocation in the last 30 days", records.MaxCertRevocations, ""},
		{"Of those, members that joined with the tokens of one node", records.MaxCertRevocationsPerIssuer, ""},
	}},
	{"Names and addresses", []limit{
		{"Length of a node or network name", pki.MaxName, "characters"},
		{"Length of an address", pki.MaxAddress, "characters"},
		{"Length of a gRPC service name", pki.MaxServiceName, "characters"},
		{"Length of a TCP service or gRPC application name that contains a hyphen", 60, "characters"},
		{"Advertised addresses per node", view.MaxAddresses, ""},
		{"Seed addresses per node", view.MaxSeeds, ""},
		{"Services per node, where a gRPC application counts as one", view.MaxServes, ""},
	}},
	{"Tags, broadcasts and handlers", []limit{
		{"Tags per node", pki.MaxTags, ""},
		{"Total size of a node's tags, written as `key=value`", pki.MaxTagBytes, "bytes"},
		{"Length of a tag key", pki.MaxTagKey, "characters"},
		{"Size of a tag value", pki.MaxTagValue, "bytes"},
		{"Size of a broadcast payload", pki.MaxBroadcast, "bytes"},
		{"Retention period for delivering a broadcast to new or returning members", records.BroadcastLife, ""},
		{"Broadcasts per member during the retention period", records.MaxBroadcastsOfOne, ""},
		{"Broadcasts from all members during the retention period", records.MaxBroadcasts, ""},
		{"Event handlers (`[[on]]`) per node", config.MaxHandlers, ""},
		{"Broadcasts and other events queued for one handler, except member events", 256, ""},
	}},
	{"Tokens and certificates", []limit{
		{"Maximum token lifetime", pki.MaxTokenLife, ""},
		{"Lifetime of the tokens printed by `g2g init`", host.FirstTokenLife, ""},
		{"Uses per token", pki.MaxUses, ""},
		{"Maximum standing token lifetime", pki.MaxStandingLife, ""},
		{"Size of a token label", pki.MaxLabel, "bytes"},
		{"Addresses per token", pki.MaxTokenAddresses, ""},
		{"Token records (nominations) stored on a node", records.MaxNominations, ""},
		{"Token records stored for one issuer", records.MaxNominationsOfOne, ""},
		{"Length of an admission chain", pki.MaxDepth, ""},
		{"Evictions and standing tokens, combined", records.MaxRevocations, ""},
		{"Size of an eviction reason", pki.MaxReason, "bytes"},
		{"Descendant branches that one eviction can keep (one fewer if its signer did not admit the node)", pki.MaxKept, ""},
		{"Members that the revocation of a standing token can keep (one fewer if its signer did not issue it)", pki.MaxKept - 1, ""},
		{"Admission records on a node", records.MaxAdmissions, ""},
		{"Former names in an admission record", 8, ""},
	}},
	{"Roles", []limit{
		{"Length of a role name", pki.MaxName, "characters"},
		{"Roles in one grant, to hold or to grant", pki.MaxRoles, ""},
		{"Grants in a network, one for each signer and member or token", records.MaxGrants, ""},
	}},
	{"Registration", []limit{
		{"Join timeout", host.JoinTimeout, ""},
		{"Registrations per second from one address", transport.RegistrationRate, ""},
		{"Burst of registrations from one address", transport.RegistrationBurst, ""},
		{"Registrations per second from all addresses", transport.RegistrationRateInAll, ""},
		{"Concurrent registrations", transport.MaxRegistrations, ""},
	}},
	{"Connections", []limit{
		{"Authenticated connections", transport.MaxProven, ""},
		{"Authenticated connections from one member", transport.MaxInboundPerPeer, ""},
		{"Authenticated connections from one member, on a node with services", transport.MaxServingPerPeer, ""},
		{"Connections from one member that are held beyond 70 s", patience.MaxHeld, ""},
		{"Longest hold", patience.MaxHold, ""},
		{"Concurrent calls per connection, on a node without services", transport.MaxStreams, ""},
		{"Members in the outbound connection pool", transport.MaxPool, ""},
	}},
	{"Relays", []limit{
		{"Relays that a node uses", gossip.MaxRelays, ""},
		{"Members per relay", relay.MaxEdges, ""},
		{"Relayed connections per relay", relay.MaxConnections, ""},
		{"Of those, connections to one member", relay.MaxEdgeConnections, ""},
		{"New relayed connections to one member, per second", relay.NewRate, ""},
		{"New relayed connections to one member, in a burst", relay.NewBurst, ""},
		{"Unsuccessful attempts at direct connections per node and minute; gossip can use half", 64, ""},
		{"Dials per attempt", 32, ""},
		{"Pause after a failed attempt, which doubles with each further failure", 15 * time.Second, ""},
		{"Longest such pause", time.Hour, ""},
	}},
	{"Queries", []limit{
		{"Maximum fan-out", fanout.MaxFanout, ""},
		{"Members and answers in one result", fanout.MaxMembers, ""},
		{"Members that have run a restricted handler in the last 5.5 minutes", engine.MaxReplaySenders, ""},
		{"Maximum timeout", fanout.MaxBudget, ""},
		{"Default timeout", fanout.DefaultBudget, ""},
		{"Size of a query payload", fanout.MaxQuestion, "bytes"},
		{"Size of one node's answer", fanout.MaxAnswer, "bytes"},
		{"Size of the error message in an answer", fanout.MaxError, "bytes"},
		{"Total size of the answers relayed per query", engine.MaxRoom, "bytes"},
		{"Concurrent queries on a node", engine.MaxRunning, ""},
		{"Concurrent queries on a node from one member", engine.MaxRunningPeer, ""},
		{"Query handlers per node", fanout.MaxHandlers, ""},
	}},
	{"Lookups", []limit{
		{"Providers of a service that a node keeps in its view", lookup.MaxProviders, ""},
		{"Providers that it keeps while all of them are busy", lookup.MaxBusyProviders, ""},
		{"Peers that a node keeps in its view after lookups", gossip.MaxPinned, ""},
		{"Time that such a peer is kept after its last use", gossip.PinLife, ""},
		{"Longest pause after a search that found nothing", lookup.MissPause, ""},
		{"Names and IDs whose last match a node remembers", 8192, ""},
		{"Searches per second that a node starts, for members and for services each", lookup.SearchRate, ""},
		{"Burst of searches that a node starts, for each of the two", lookup.SearchBurst, ""},
		{"Concurrent searches on a node, for each of the two", lookup.MaxTargets, ""},
		{"Burst of searches for one target that a node relays, per radius", lookup.RelayBurst, ""},
		{"Interval between such searches after the burst", lookup.RelayEvery, ""},
		{"Searches per second that a node relays for all targets", lookup.RelayRate, ""},
		{"Burst of searches that a node relays for all targets", lookup.RelayBurstAll, ""},
	}},
	{"Data", []limit{
		{"Samples per node, by default", store.MaxSamples, ""},
		{"Samples per node, with the highest `data.capacity`", store.MaxCapacity, ""},
		{"Size of the column names that replicate, as JSON", store.MaxColumnBytes, "bytes"},
		{"Dimensions per sample", signature.MaxDimension, ""},
		{"Size of a replication batch of samples", transfers.MaxBulk, "bytes"},
		{"Size of one record in an input file, including labels", 1 << 20, "bytes"},
		{"Size of a table row whose quoted cells span several lines", 4 << 20, "bytes"},
		{"Input between two samples, or after an invalid record", 128 << 20, "bytes"},
		{"Lines between two samples, or after an invalid record", 2 << 20, ""},
		{"Bins per histogram", signature.MaxBins, ""},
	}},
	{"Local limits", []limit{
		{"Size of the configuration file", config.MaxFileSize, "bytes"},
		{"Size of an admin API message", admin.MaxMessage, "bytes"},
		{"Events retained per node", admin.RingSize, ""},
		{"Audit entries a minute per member and service", audit.MaxPerKey, ""},
		{"Repeated audit entries a minute in all", audit.MaxRepeats, ""},
		{"Nodes in a simulation", sim.MaxNodes, ""},
		{"Duration of a simulation", sim.MaxLength, ""},
		{"Size of a scenario file", sim.MaxScenario, "bytes"},
	}},
}

// protocolLimits are the limits that matter only to an implementation of the protocol.
var protocolLimits = []limitGroup{
	{"Messages", []limit{
		{"Size of a gossip message, except a query request", wire.MaxMessage, "bytes"},
		{"Timeout of a gossip RPC, unless the path is slow", gossip.CallTimeout, ""},
		{"Size of a signed payload, such as a member record", pki.MaxPayload, "bytes"},
		{"Maximum lifetime of a member record", wire.MaxMemberRecordLife, ""},
		{"Minimum heartbeat interval", view.MinPeriod, ""},
		{"Maximum heartbeat interval", view.MaxPeriod, ""},
		{"Heartbeats per hash chain", view.HashChainLength, ""},
		{"Entries per digest", gossip.MaxDigest, ""},
		{"Heartbeats per message", gossip.MaxHeartbeats, ""},
		{"Member records per response or push", gossip.MaxMemberRecords, ""},
		{"Total size of the member records in a response or push", gossip.MaxMemberRecordBytes, "bytes"},
		{"Records of other members in a `Join` response", gossip.MaxIntroduced, ""},
		{"Suspicion hints per message", gossip.MaxHints, ""},
		{"Leave notices per message", gossip.MaxLeaveNotices, ""},
		{"Nominations per response", records.MaxNominationBatch, ""},
	}},
	{"Tokens and certificates", []limit{
		{"Recent uses listed per token", pki.MaxUsers, ""},
		{"Length of an encoded token", pki.MaxToken, "characters"},
		{"Token uses that the issuing node remembers", records.MaxClaims, ""},
		{"Size of a certificate", pki.MaxCertificate, "bytes"},
		{"Time by which a new certificate is backdated", pki.CertificateBackdate, ""},
	}},
	{"Connections", []limit{
		{"Unauthenticated connections per port", transport.MaxUnproven, ""},
		{"Unauthenticated connections from one address", transport.MaxUnprovenPerAddress, ""},
		{"Lifetime of an unauthenticated connection", transport.UnprovenLife, ""},
		{"Data read from an unauthenticated connection", transport.MaxUnprovenBytes, "bytes"},
	}},
	{"Queries", []limit{
		{"Members that a node queries directly", engine.MaxDirect, ""},
		{"Hops per query", engine.MaxHops, ""},
		{"Answers relayed per sampling query", engine.MaxAnswers, ""},
		{"Answers buffered on a node", engine.MaxHeld, "bytes"},
		{"Answers buffered on a node for one member's queries", engine.MaxHeldPeer, "bytes"},
		{"Peer links listed per answer", engine.MaxLinks, ""},
		{"Query IDs remembered for deduplication", engine.MaxSeen, ""},
	}},
	{"Data", []limit{
		{"Tombstones per node", store.MaxTombstones, ""},
		{"Total size of the manifests on a node", store.MaxManifestBytes, "bytes"},
		{"Size of a full data signature", signature.MaxStatement, "bytes"},
		{"Size of a short data signature", signature.MaxShortStatement, "bytes"},
		{"Size of the summary of existing data in a transfer request", transport.MaxHave, "bytes"},
		{"Total size of the items in one message of a transfer response", transport.MaxRoom, "bytes"},
		{"Items in a bulk response", transport.MaxBulkItems, ""},
	}},
}

type limitGroup struct {
	subject string
	rows    []limit
}

// A limit is one row of a table: the quantity that is limited, its maximum, and the unit of that value.
type limit struct {
	of    string
	value any
	unit  string
}

// String formats the value in the largest unit that divides it evenly. Durations of up to 48 hours are not given in days.
func (l limit) String() string {
	n, isInt := l.value.(int)
	switch d, isDuration := l.value.(time.Duration); {
	case isDuration && d%(24*time.Hour) == 0 && d > 48*time.Hour:
		return fmt.Sprint(int(d.Hours()/24), " days")
	case isDuration && d%time.Hour == 0:
		return fmt.Sprint(int(d.Hours()), " h")
	case isDuration && d%time.Minute == 0:
		return fmt.Sprint(int(d.Minutes()), " min")
	case isDuration && d%time.Second == 0:
		return fmt.Sprint(int(d.Seconds()), " s")
	case isDuration:
		return fmt.Sprint(d.Milliseconds(), " ms")
	case isInt && l.unit == "bytes" && n >= 1<<20 && n%(1<<20) == 0:
		return fmt.Sprint(n>>20, " MiB")
	case isInt && l.unit == "bytes" && n >= 1<<10 && n%(1<<10) == 0:
		return fmt.Sprint(n>>10, " KiB")
	}
	return strings.TrimSpace(fmt.Sprint(l.value, " ", l.unit))
}

func limitsPage(title, introduction string, groups []limitGroup) string {
	var b strings.Builder
	fmt.Fprintf(&b, "# %s\n\n<!-- Generated from the table in node/internal/checks/limits_test.go by: go test ./node/internal/checks -run TestLimits -update -->\n\n%s\n",
		title, introduction)
	for _, group := range groups {
		fmt.Fprintf(&b, "\n## %s\n\n| Quantity | Limit |\n| --- | --- |\n", group.subject)
		for _, l := range group.rows {
			fmt.Fprintf(&b, "| %s | %s |\n", l.of, l)
		}
	}
	return b.String()
}

// growingCounts ends the page of the limits that users meet. A tilde stands for a backquote.
var growingCounts = strings.ReplaceAll(`
## Counts that grow

| Count | Warning | Result at the limit | Way out |
| --- | --- | --- | --- |
| Revocation records and grants | ~g2g doctor~ and previews, at three quarters | Commands [refuse new ones](membership.md#full-tables), and removals last. | Retire the member that signed the most. |
| Members that one node has admitted, or taken over from retired descendants | ~g2g doctor~, at 200 | ~g2g evict --keep-others~ fails for that node. | Evict some of them, and admit their replacements on another member. |
| Length of an admission chain | ~g2g doctor~ and ~g2g evict~, at 12 | The member cannot issue tokens. | [Add a root.](../replace.md#the-first-node-is-lost) |
| Admission records | ~g2g evict~ and ~g2g peers --admitted~, once records were dropped | The node [drops old records](membership.md#absent-members), but keeps those of permanent members and of the evicted IDs in its allow lists. | Evict retired machines, and remove their IDs from allow lists. Expired members are dropped after 30 days. |
| Former names | None | The node keeps the earliest. | Use the node ID. |
| Token records and their uses | None | The issuer refuses new tokens or joins. | They are dropped a day after the token expires. |
| Address cache | None | The least recently seen member is replaced. | Evicted and expired members are dropped. While a permanent server runs, so are [short-lived](peers.md#missing-members) ones, and other members of standing tokens after a day. For the rest, run ~g2g forget~. |
| Certificate revocations | None | The [command fails](membership.md#certificate-revocation). | They expire after 30 days. |
| Data origins and purges | In the log, at the limit | The node forgets the oldest origins without samples, and then ignores new ones. | ~g2g data purge~ |
| Seed addresses | None | ~g2g seeds add~ fails. Learned addresses replace the oldest. | ~g2g seeds remove~ |
`, "~", "`")

func TestLimitsPagesAreCurrent(t *testing.T) {
	for page, want := range map[string]string{
		"reference/limits.md": limitsPage("Limits",
			"These limits apply with default settings. See [Configuration](config.md) for the valid range of each setting,\n"+
				"[Services](services.md#limits) for calls and tunnels, [HTTP proxy](http-proxy.md#limits) for proxy ports,\n"+
				"[Inspecting other members](inspect.md#limits) for `--on`, and\n"+
				"[Protocol limits](../internals/protocol-limits.md) for the sizes of messages.", userLimits) + growingCounts,
		"internals/protocol-limits.md": limitsPage("Protocol limits",
			"An implementation of the [protocol](protocol.md) must observe these limits, in addition to\n"+
				"[those that users meet](../reference/limits.md). The protocol says how a node handles a message that exceeds one.",
			protocolLimits),
	} {
		if *update {
			if err := os.WriteFile(inManual(page), []byte(want), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got, err := os.ReadFile(inManual(page)); err != nil || string(got) != want {
			t.Errorf("docs/%s is out of date (%v): run go test ./node/internal/checks -run TestLimits -update", page, err)
		}
	}
}
