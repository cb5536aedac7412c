package inspect

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/proto/health"
)

// viaText returns the VIA column for a peer: the relay that carries the connection, "direct", or in parentheses
// the peer's relays if the path is unknown.
func viaText(p api.PeerView) string {
	if p.Direct && len(p.Relays) > 0 {
		return "direct"
	}
	if p.Via == "" && len(p.Relays) > 0 {
		return "(" + cli.List(api.RelayNames(p.Relays)) + ")"
	}
	return p.Via
}

// relayFields returns one status line if the node uses or seeks relays, and one if it relays for others.
func relayFields(s api.StatusView) (fields []cli.Field) {
	add := func(text string) { fields = append(fields, cli.Field{Label: "relay", Value: text}) }
	switch use := s.Relay; {
	case len(use.Relays) > 0:
		add("reached through " + strings.Join(api.RelayNames(use.Relays), ", "))
	case use.Pending && use.Needed:
		add("looking for a relay")
	}
	if r := s.Relaying; len(r.Members) > 0 || r.Connections > 0 {
		add(fmt.Sprintf("relays for %s: %s, %s", health.Count(len(r.Members), "member"),
			health.Count(int(r.Connections), "connection"), relayRateText(r.Rate, r.Limit)))
	}
	return fields
}

// relayRateText formats a rate and its limit in the same unit. Both are in bytes per second.
func relayRateText(rate, limit uint64) string {
	size, unit := 1024.0, "KiB/s"
	if max(rate, limit) >= 10<<20 {
		size, unit = 1<<20, "MiB/s"
	}
	scaled := func(n uint64) string {
		value := float64(n) / size
		if value < 10 {
			return strconv.FormatFloat(math.Round(value*10)/10, 'f', -1, 64)
		}
		return strconv.FormatFloat(value, 'f', 0, 64)
	}
	if limit == 0 {
		return fmt.Sprintf("%s %s (no limit)", scaled(rate), unit)
	}
	return fmt.Sprintf("%s of %s %s", scaled(rate), scaled(limit), unit)
}

// A connectionView describes how this node connects to a peer.
type connectionView struct {
	Via       string                `json:"via"`       // the relay that the latest connection went through; empty if none
	Throttled bool                  `json:"throttled"` // that relay's rate limit is delaying the peer's connections
	Relays    []api.RelayView       `json:"relays"`
	Failures  []api.DialFailureView `json:"failures"`
	Direct    bool                  `json:"direct"`     // false also if this node has not called the peer
	ViaReason string                `json:"via_reason"` // why the connection through Via is not direct
}

// connectionOf describes the connection to p. If p has relays but is reached directly, it keeps only the failures
// through relays.
func connectionOf(p api.PeerView) connectionView {
	c := connectionView{Via: p.Via, Throttled: p.Throttled, Relays: p.Relays, Failures: p.DialFailures, Direct: p.Direct, ViaReason: p.ViaReason}
	if c.Direct && len(c.Relays) > 0 { // the peer has relays because its own addresses fail
		c.Failures = slices.DeleteFunc(slices.Clone(c.Failures), func(f api.DialFailureView) bool { return !f.Relayed })
	}
	return c
}

// connectionFields returns the lines of g2g why about relays and failed addresses, if there are any.
func connectionFields(c connectionView, now time.Time) (fields []cli.Field) {
	add := func(label, text string) { fields = append(fields, cli.Field{Label: label, Value: text}) }

	if c.Via != "" {
		add("via", c.Via)
	} else if c.Direct && len(c.Relays) > 0 {
		add("path", "direct")
	}
	if c.Throttled {
		add("", "throttled; "+health.RateAdvice(c.Via))
	}
	if c.ViaReason != "" {
		add("not direct", c.ViaReason)
	}

	for _, r := range c.Relays {
		text := r.String()
		if r.Throttled {
			text += " (throttled by its relay.rate)"
		}
		add("relay", text)
	}

	for _, f := range c.Failures {
		text := f.Address
		if f.Relayed {
			text = "relay " + text
		}
		if f.Time != nil {
			text += ", " + health.Span(max(0, now.Sub(*f.Time))) + " ago"
		}
		add("dial failed", text+": "+f.Error)
	}
	return fields
}
