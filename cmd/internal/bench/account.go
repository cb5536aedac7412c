package bench

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// counterKey returns a key that is unique to a counter and its method.
func counterKey(c api.CounterView) string {
	if c.Method == "" {
		return c.Name
	}
	return c.Name + " " + path.Base(c.Method)
}

// A tally holds the nodes' own counters, summed over all nodes, by counterKey.
type tally struct {
	at  time.Time
	sum map[string]uint64
}

// tally reads the counters of every node in turn.
func (b *fleet) tally(ctx context.Context) (tally, error) {
	t := tally{at: time.Now(), sum: map[string]uint64{}}
	for _, v := range b.nodes {
		node, err := api.Dial(ctx, v.dir)
		if err != nil {
			return tally{}, err
		}
		counters, err := node.Counters(ctx)
		node.Close()
		if err != nil {
			return tally{}, fmt.Errorf("read counters from %s: %w", v.name, err)
		}
		for _, c := range counters {
			t.sum[counterKey(c)] += c.Value
		}
	}
	return t, nil
}

// since returns, for each counter that grew after the tally before, its increase divided by divisor.
func (t tally) since(before tally, divisor float64) map[string]float64 {
	rates := map[string]float64{}
	for key, n := range t.sum {
		if n > before.sum[key] {
			rates[key] = float64(n-before.sum[key]) / divisor
		}
	}
	return rates
}

// A shareView splits the bytes and wake-ups per second and node into parts that sum to the totals.
type shareView struct {
	Messages  float64 `json:"messages_bytes_s"`  // RPC payloads
	Framing   float64 `json:"framing_bytes_s"`   // gRPC, HTTP/2 and TLS around them
	Handshake float64 `json:"handshake_bytes_s"` // of new connections
	Link      float64 `json:"link_bytes_s"`      // TCP, IP and Ethernet headers, acknowledgements
	Reads     float64 `json:"reads_s"`           // a socket was readable
	Timers    float64 `json:"timers_s"`          // a timer of the event loop fired
	Handing   float64 `json:"handing_s"`         // the rest: Go scheduler handoffs and gRPC timers
}

// share splits the traffic and wake-ups that the system measured into parts, using the nodes' own counters. The
// parts that have no counter are the remainders.
func (b View) share() shareView {
	s := shareView{Handshake: b.Account["handshake_written_bytes"], Timers: b.Account["loop_timers"]}
	for key, rate := range b.Account {
		if strings.HasPrefix(key, "asked_sent_bytes ") || strings.HasPrefix(key, "answered_sent_bytes ") {
			s.Messages += rate
		}
	}
	s.Reads = b.Account["socket_reads"] + b.Account["handshake_reads"]
	s.Framing = b.Account["socket_written_bytes"] - s.Messages
	s.Link = b.SentBytesS - b.Account["socket_written_bytes"] - s.Handshake
	s.Handing = b.WakeupsS - s.Reads - s.Timers
	return s
}

// accountFields returns the table rows for the breakdown and for each RPC.
func accountFields(b View) []cli.Field {
	s := b.Share
	fields := []cli.Field{
		{Label: "traffic by type", Value: fmt.Sprintf("messages %.0f, framing %.0f, handshakes %.0f, link %.0f B/s",
			s.Messages, s.Framing, s.Handshake, s.Link)},
		{Label: "wake-ups by cause", Value: fmt.Sprintf("sockets %.1f/s, timers %.1f/s, threads %.1f/s",
			s.Reads, s.Timers, s.Handing)},
	}
	for _, method := range methodsOf(b.Account) {
		fields = append(fields, cli.Field{Label: method,
			Value: fmt.Sprintf("sent %.2f/s (request %.0f B, response %.0f B), served %.2f/s (request %.0f B, response %.0f B)",
				b.Account["asked "+method], b.perCall("asked_sent_bytes", "asked", method), b.perCall("asked_received_bytes", "asked", method),
				b.Account["answered "+method], b.perCall("answered_received_bytes", "answered", method), b.perCall("answered_sent_bytes", "answered", method))})
	}
	return fields
}

// perCall returns the mean number of bytes per call of method, from the two named counters. It returns 0 if there
// were no calls.
func (b View) perCall(bytesCounter, callsCounter, method string) float64 {
	if n := b.Account[callsCounter+" "+method]; n > 0 {
		return b.Account[bytesCounter+" "+method] / n
	}
	return 0
}

// methodsOf returns the sorted names of the RPCs that were called.
func methodsOf(account map[string]float64) (methods []string) {
	for key := range account {
		name, method, ok := strings.Cut(key, " ")
		if ok && (name == "asked" || name == "answered") && !slices.Contains(methods, method) {
			methods = append(methods, method)
		}
	}
	slices.Sort(methods)
	return methods
}

// startFields returns the table row for the cost of starting a node. A node verifies each peer's admission chain once
// and performs a few handshakes. The rest of the cost does not depend on the size of the network. Building with
// CGO_ENABLED=0 avoids the cost of loading the C library.
func startFields(b View) []cli.Field {
	return []cli.Field{{Label: "startup",
		Value: fmt.Sprintf("%.0f ms of CPU time, %.1f outbound handshakes, %.1f joins, %.1f exchanges, %.1f pushes, "+
			"%.1f member records and %.1f admission chains verified per node",
			b.StartCPUMS, b.Start["handshakes_dialled"], b.Start["asked Join"], b.Start["asked Exchange"], b.Start["asked Push"],
			b.Start["contacts_verified"], b.Start["chains_verified"])}}
}
