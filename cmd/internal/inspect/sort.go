package inspect

import (
	"cmp"
	"math"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/pki"
	"github.com/g2g-net/g2g/proto/health"
)

// comparers holds the comparison function for each sort key.
var comparers = map[string]func(a, b api.PeerView) int{
	"name": func(a, b api.PeerView) int { return cmp.Compare(a.Name, b.Name) },
	"id":   func(a, b api.PeerView) int { return cmp.Compare(a.ID, b.ID) },
	"mode": func(a, b api.PeerView) int { return cmp.Compare(a.Mode, b.Mode) },
	"state": func(a, b api.PeerView) int {
		return slices.Index(api.States, a.State) - slices.Index(api.States, b.State)
	},
	"age":            func(a, b api.PeerView) int { return cmp.Compare(a.AgeMS, b.AgeMS) },
	"sequence":       func(a, b api.PeerView) int { return cmp.Compare(a.Sequence, b.Sequence) },
	"data_sync":      func(a, b api.PeerView) int { return cmp.Compare(a.DataSync, b.DataSync) },
	"divergence":     func(a, b api.PeerView) int { return compareKnown(a.Divergence, b.Divergence) },
	"epoch":          func(a, b api.PeerView) int { return cmp.Compare(a.Epoch, b.Epoch) },
	"group":          func(a, b api.PeerView) int { return cmp.Compare(a.Group, b.Group) },
	"position":       func(a, b api.PeerView) int { return cmp.Compare(a.Position-1, b.Position-1) }, // 0 (not in the order) wraps around and sorts last
	"latency":        func(a, b api.PeerView) int { return compareKnown(a.LatencyMS, b.LatencyMS) },
	"median":         func(a, b api.PeerView) int { return compareKnown(a.MedianMS, b.MedianMS) },
	"p99":            func(a, b api.PeerView) int { return compareKnown(a.P99MS, b.P99MS) },
	"depth":          func(a, b api.PeerView) int { return cmp.Compare(a.Depth, b.Depth) },
	"first_seen":     func(a, b api.PeerView) int { return compareTimes(a.FirstSeen, b.FirstSeen) },
	"last_exchange":  func(a, b api.PeerView) int { return compareTimes(a.LastExchange, b.LastExchange) },
	"addresses":      func(a, b api.PeerView) int { return slices.Compare(a.Addresses, b.Addresses) },
	"member_address": compareMemberAddresses,
	"release":        compareReleases,
	"roles":          func(a, b api.PeerView) int { return slices.Compare(a.Roles, b.Roles) },
	"seeds":          func(a, b api.PeerView) int { return slices.Compare(a.Seeds, b.Seeds) },
	"tags":           func(a, b api.PeerView) int { return slices.Compare(pki.TagList(a.Tags), pki.TagList(b.Tags)) },
	"via":            func(a, b api.PeerView) int { return cmp.Compare(viaText(a), viaText(b)) },
	"via_reason":     func(a, b api.PeerView) int { return cmp.Compare(a.ViaReason, b.ViaReason) },
}

// sortAliases maps abbreviated column headings to their sort keys.
var sortAliases = map[string]string{"pos": "position"}

// sortKey returns the key in comparers for a word of --sort or a column's title. It ignores case and a leading
// minus, and treats hyphens as underscores.
func sortKey(word string) string {
	name := strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(strings.TrimSpace(word), "-")), "-", "_")
	return cmp.Or(sortAliases[name], name)
}

// compareReleases sorts the oldest release first. An unknown one comes before all others.
func compareReleases(a, b api.PeerView) int {
	switch {
	case health.Before(a.Release, b.Release):
		return -1
	case health.Before(b.Release, a.Release):
		return 1
	}
	return cmp.Compare(a.Release, b.Release)
}

// compareMemberAddresses sorts numerically. An unknown address comes first.
func compareMemberAddresses(a, b api.PeerView) int {
	addressA, _ := netip.ParseAddr(a.MemberAddress)
	addressB, _ := netip.ParseAddr(b.MemberAddress)
	return addressA.Compare(addressB)
}

// compareKnown sorts nil last.
func compareKnown(a, b *float64) int {
	unknown := math.Inf(1)
	return cmp.Compare(*cmp.Or(a, &unknown), *cmp.Or(b, &unknown))
}

// compareTimes sorts nil first.
func compareTimes(a, b *time.Time) int {
	return cmp.Or(a, &time.Time{}).Compare(*cmp.Or(b, &time.Time{}))
}

// parseSort parses comma-separated sort keys, in either case. A leading minus reverses a key. Ties
// are broken by name, then by ID.
func parseSort(text string) (func(a, b api.PeerView) int, error) {
	chain := make([]func(a, b api.PeerView) int, 0, 4)
	for word := range strings.SplitSeq(text, ",") {
		key, reverse := strings.CutPrefix(strings.TrimSpace(word), "-")
		compare, known := comparers[sortKey(word)]
		if !known {
			return nil, cli.WrongChoice("sort key", key, cli.KeysOf(comparers))
		}
		if reverse {
			chain = append(chain, func(a, b api.PeerView) int { return compare(b, a) })
			continue
		}
		chain = append(chain, compare)
	}
	chain = append(chain, comparers["name"], comparers["id"])
	return func(a, b api.PeerView) int {
		for _, compare := range chain {
			if c := compare(a, b); c != 0 {
				return c
			}
		}
		return 0
	}, nil
}
