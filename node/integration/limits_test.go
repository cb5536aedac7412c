package integration

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"testing"

	"github.com/g2g-net/g2g/node/internal/conn/patience"
	"github.com/g2g-net/g2g/node/internal/conn/relay"
	"github.com/g2g-net/g2g/node/internal/query/engine"
	"github.com/g2g-net/g2g/node/internal/query/lookup"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/trust/admissions"
	"github.com/g2g-net/g2g/node/internal/trust/audit"
	"github.com/g2g-net/g2g/node/internal/trust/replay"
	"github.com/g2g-net/g2g/node/internal/trust/revocations"
	"github.com/g2g-net/g2g/node/internal/trust/roles"
)

// The generator of the pages of limits cannot import internal packages, so it repeats these values.
func TestInternalLimitsAreDocumented(t *testing.T) {
	const mebibyte = 1 << 20
	pages := slices.Concat(
		testutil.Must(os.ReadFile("../../docs/reference/limits.md")),
		testutil.Must(os.ReadFile("../../docs/internals/protocol-limits.md")),
	)

	for row, value := range map[string]float64{
		"Members with a certificate revocation in the last 30 days":                 revocations.Max,
		"Of those, members that joined with the tokens of one node":                 revocations.MaxPerIssuer,
		"Grants in a network, one for each signer and member or token":              roles.Max,
		"Admission records on a node":                                               admissions.Max,
		"Members that have run a restricted handler in the last 5.5 minutes":        replay.MaxSenders,
		"Providers of a service that a node keeps in its view":                      lookup.MaxProviders,
		"Providers that it keeps while all of them are busy":                        lookup.MaxBusyProviders,
		"Longest pause after a search that found nothing":                           lookup.MissPause.Seconds(),
		"Searches per second that a node starts, for members and for services each": lookup.SearchRate,
		"Burst of searches that a node starts, for each of the two":                 lookup.SearchBurst,
		"Concurrent searches on a node, for each of the two":                        lookup.MaxTargets,
		"Burst of searches for one target that a node relays, per radius":           lookup.RelayBurst,
		"Interval between such searches after the burst":                            lookup.RelayEvery.Seconds(),
		"Searches per second that a node relays for all targets":                    lookup.RelayRate,
		"Burst of searches that a node relays for all targets":                      lookup.RelayBurstAll,
		"Audit entries a minute per member and service":                             audit.MaxPerKey,
		"Repeated audit entries a minute in all":                                    audit.MaxRepeats,
		"Connections from one member that are held beyond 70 s":                     patience.MaxHeld,
		"Longest hold":                                      patience.MaxHold.Hours(),
		"Members per relay":                                 relay.MaxEdges,
		"Relayed connections per relay":                     relay.MaxConnections,
		"Of those, connections to one member":               relay.MaxEdgeConnections,
		"New relayed connections to one member, per second": relay.NewRate,
		"New relayed connections to one member, in a burst": relay.NewBurst,

		"Total size of the answers relayed per query":         engine.MaxRoom / mebibyte,
		"Concurrent queries on a node":                        engine.MaxRunning,
		"Concurrent queries on a node from one member":        engine.MaxRunningPeer,
		"Members that a node queries directly":                engine.MaxDirect,
		"Hops per query":                                      engine.MaxHops,
		"Answers relayed per sampling query":                  engine.MaxAnswers,
		"Answers buffered on a node":                          engine.MaxHeld / mebibyte,
		"Answers buffered on a node for one member's queries": engine.MaxHeldPeer / mebibyte,
		"Peer links listed per answer":                        engine.MaxLinks,
		"Query IDs remembered for deduplication":              engine.MaxSeen,
	} {
		if !regexp.MustCompile(fmt.Sprintf(`\| %s \| %g( s| h| MiB)? \|`, regexp.QuoteMeta(row), value)).Match(pages) {
			t.Errorf("no page of limits gives %g for %q", value, row)
		}
	}
}
