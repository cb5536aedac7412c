package docs_test

import (
	"flag"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/admin"
	"github.com/g2g-net/g2g/node/broadcasts"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/dataset"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/gossip"
	"github.com/g2g-net/g2g/node/rulings"
	"github.com/g2g-net/g2g/node/signature"
	"github.com/g2g-net/g2g/node/sim"
	"github.com/g2g-net/g2g/node/store"
	"github.com/g2g-net/g2g/node/tokens"
	"github.com/g2g-net/g2g/node/transport"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/node/wire"
	"github.com/g2g-net/g2g/pki"
)

var update = flag.Bool("update", false, "rewrite what the pages have from the code")

// limits are those that a user or another implementation can meet. The compiler holds them to the code.
var limits = []struct {
	subject string
	rows    []limit
}{
	{"Network", []limit{
		{"clocks apart", pki.Tolerance, ""},
		{"server-mode members that a node lists, unless `view.size` is larger", view.MaxServers, ""},
		{"client-mode members that call one node", view.MaxClients, ""},
		{"latest dead members that a node lists", view.MaxFallen, ""},
		{"life of a dead one there, unless `dead.keep` is longer", view.Forget, ""},
		{"active peers", gossip.MaxActive, ""},
		{"addresses of members on disk", gossip.MaxReserve, ""},
		{"life of an address there", gossip.ReserveLife, ""},
	}},
	{"Names and addresses", []limit{
		{"name of a node or a network", pki.MaxName, "characters"},
		{"address", pki.MaxAddress, "characters"},
		{"name of a gRPC service", pki.MaxServiceName, "characters"},
		{"addresses of a node", view.MaxAddresses, ""},
		{"shared addresses (`services`)", view.MaxServices, ""},
		{"gRPC services of a node", view.MaxServes, ""},
	}},
	{"Tags, broadcasts and handlers", []limit{
		{"tags of a node", pki.MaxTags, ""},
		{"all of them together, as `key=value`", pki.MaxTagBytes, "bytes"},
		{"key of a tag", pki.MaxTagKey, "characters"},
		{"value of a tag", pki.MaxTagValue, "bytes"},
		{"message of a broadcast", pki.MaxBroadcast, "bytes"},
		{"time for which a broadcast reaches members that join or come back", broadcasts.Life, ""},
		{"broadcasts of one member in that time", broadcasts.MaxOfOne, ""},
		{"broadcasts of all members in that time", broadcasts.Max, ""},
		{"`[[on]]` of a node", config.MaxHandlers, ""},
	}},
	{"Tokens and certificates", []limit{
		{"life of a token", pki.MaxTokenLife, ""},
		{"life of the tokens of `g2g init`", node.FirstTokenLife, ""},
		{"uses of a token", pki.MaxUses, ""},
		{"time for which a standing token admits", pki.MaxStandingLife, ""},
		{"label of a token", pki.MaxLabel, "bytes"},
		{"latest users that a token names", pki.MaxUsers, ""},
		{"text of a token", pki.MaxToken, "characters"},
		{"addresses in a token", pki.MaxTokenAddresses, ""},
		{"tokens of all members", tokens.MaxNominations, ""},
		{"tokens of one member", tokens.MaxOfOne, ""},
		{"uses that a nominator remembers", tokens.MaxClaims, ""},
		{"admissions from founder to member", pki.MaxDepth, ""},
		{"evictions and standing tokens", rulings.Max, ""},
		{"reason of an eviction", pki.MaxReason, "bytes"},
		{"branches below it that one eviction keeps", pki.MaxKept, ""},
		{"certificate", pki.MaxLeaf, "bytes"},
		{"time before its making from which it is valid", pki.LeafBackdate, ""},
	}},
	{"Registration", []limit{
		{"time for a join", node.JoinTimeout, ""},
		{"registrations a second from one address", transport.RegistrationRate, ""},
		{"in a burst from one address", transport.RegistrationBurst, ""},
		{"a second from all addresses", transport.RegistrationRateInAll, ""},
		{"under way at once", transport.MaxRegistrations, ""},
	}},
	{"Connections", []limit{
		{"unproven connections to a port", transport.MaxUnproven, ""},
		{"of these, from one address", transport.MaxUnprovenPerAddress, ""},
		{"life of an unproven connection", transport.UnprovenLife, ""},
		{"data read from it", transport.MaxUnprovenBytes, "bytes"},
		{"proven connections", transport.MaxProven, ""},
		{"from one member", transport.MaxInboundPerPeer, ""},
		{"calls at once on a connection", transport.MaxStreams, ""},
		{"members that a node is connected to", transport.MaxPool, ""},
	}},
	{"Messages", []limit{
		{"message between nodes", wire.MaxMessage, "bytes"},
		{"time for a call of the protocol", gossip.CallTimeout, ""},
		{"sealed payload, such as a contact", pki.MaxPayload, "bytes"},
		{"life of a contact", wire.MaxContactLife, ""},
		{"time between beats, least", view.MinPeriod, ""},
		{"time between beats, most", view.MaxPeriod, ""},
		{"beats of one ladder", view.LadderLength, ""},
		{"entries of a digest", gossip.MaxDigest, ""},
		{"beats of a message", gossip.MaxBeats, ""},
		{"contacts of an answer or a push", gossip.MaxContacts, ""},
		{"their size together", gossip.MaxContactBytes, "bytes"},
		{"contacts of an introduction", gossip.MaxIntroduced, ""},
		{"hints of a message", gossip.MaxHints, ""},
		{"nominations of an answer", tokens.MaxBatch, ""},
	}},
	{"Queries", []limit{
		{"fan-out", fanout.MaxFanout, ""},
		{"the same by default", fanout.DefaultFanout, ""},
		{"hops", fanout.MaxHops, ""},
		{"time", fanout.MaxBudget, ""},
		{"the same by default", fanout.DefaultBudget, ""},
		{"question", fanout.MaxQuestion, "bytes"},
		{"answer of one node", fanout.MaxAnswer, "bytes"},
		{"text of its error", fanout.MaxError, "characters"},
		{"answers passed on", fanout.MaxAnswers, ""},
		{"their size together", fanout.MaxRoom, "bytes"},
		{"answers held at a node", fanout.MaxHeld, "bytes"},
		{"of these, for queries from one member", fanout.MaxHeldPeer, "bytes"},
		{"question to or from an older node", fanout.ShortQuestion, "bytes"},
		{"answer to or from one", fanout.ShortAnswer, "bytes"},
		{"answers to or from one together", fanout.MaxBytes, "bytes"},
		{"links that an answer names", fanout.MaxLinks, ""},
		{"queries under way at a node", fanout.MaxRunning, ""},
		{"of these, from one member", fanout.MaxRunningPeer, ""},
		{"queries remembered", fanout.MaxSeen, ""},
		{"of these, from one member", fanout.MaxSeenPeer, ""},
		{"handlers of a program", fanout.MaxHandlers, ""},
	}},
	{"Data", []limit{
		{"samples of a node", store.MaxSamples, ""},
		{"numbers of a sample", signature.MaxDimension, ""},
		{"one sample in a file, with its labels", dataset.MaxRecord, "bytes"},
		{"bins of a histogram", signature.MaxBins, ""},
		{"signature, full", signature.MaxStatement, "bytes"},
		{"signature, short", signature.MaxShortStatement, "bytes"},
		{"what a node says that it has", transport.MaxHave, "bytes"},
		{"items of one answer", transport.MaxRoom, "bytes"},
	}},
	{"On one host", []limit{
		{"configuration file", config.MaxFileSize, "bytes"},
		{"message of the admin socket", admin.MaxMessage, "bytes"},
		{"events that a node keeps", admin.RingSize, ""},
		{"nodes of a simulation", sim.MaxNodes, ""},
		{"simulated time", sim.MaxLength, ""},
		{"scenario file", sim.MaxScenario, "bytes"},
	}},
}

type limit struct {
	of    string
	value any
	unit  string
}

func (l limit) String() string {
	n, whole := l.value.(int)
	switch d, timed := l.value.(time.Duration); {
	case timed && d%(24*time.Hour) == 0 && d > 48*time.Hour:
		return fmt.Sprint(int(d.Hours()/24), " days")
	case timed && d%time.Hour == 0:
		return fmt.Sprint(int(d.Hours()), " h")
	case timed && d%time.Minute == 0:
		return fmt.Sprint(int(d.Minutes()), " min")
	case timed && d%time.Second == 0:
		return fmt.Sprint(int(d.Seconds()), " s")
	case timed:
		return fmt.Sprint(d.Milliseconds(), " ms")
	case whole && l.unit == "bytes" && n >= 1<<20 && n%(1<<20) == 0:
		return fmt.Sprint(n>>20, " MiB")
	case whole && l.unit == "bytes" && n >= 1<<10 && n%(1<<10) == 0:
		return fmt.Sprint(n>>10, " KiB")
	}
	return strings.TrimSpace(fmt.Sprint(l.value, " ", l.unit))
}

func limitsPage() string {
	var b strings.Builder
	b.WriteString("# Limits\n\n<!-- Made from the table in docs/limits_test.go by: go test ./docs -run TestLimits -update -->\n\n" +
		"The limits of a node with default settings; [config.md](config.md) has the range of each setting.\n" +
		"[protocol.md](protocol.md) says what a node does with a message that breaks one.\n")
	for _, group := range limits {
		fmt.Fprintf(&b, "\n## %s\n\n| what | limit |\n| --- | --- |\n", group.subject)
		for _, l := range group.rows {
			fmt.Fprintf(&b, "| %s | %s |\n", l.of, l)
		}
	}
	return b.String()
}

func TestLimitsPageIsCurrent(t *testing.T) {
	const page = "limits.md"
	want := limitsPage()
	if *update {
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	if is, err := os.ReadFile(page); err != nil || string(is) != want {
		t.Errorf("docs/%s is not what the code gives (%v): run go test ./docs -run TestLimits -update", page, err)
	}
}
