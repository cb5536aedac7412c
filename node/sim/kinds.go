package sim

import (
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/wire"
)

// kindNames lists the message types. A request and its response have the same type.
var kindNames = [...]string{"exchange", "push", "probe", "hint", "ping", "join", "other"}

// pings is the index of "ping" in kindNames.
const pings = 4

// A tally counts the messages of each kind.
type tally [len(kindNames)]struct{ messages, bytes int }

// A Kind reports the traffic for one message type, per running node per second.
type Kind struct {
	Kind      string  `json:"kind"`
	MessagesS float64 `json:"messages_s"`
	BytesS    float64 `json:"bytes_s"`
}

// kindOf returns the index of a message's type in kindNames.
func kindOf(m gossip.Message) int {
	switch m.(type) {
	case gossip.ExchangeRequest, gossip.ExchangeResponse:
		return 0
	case gossip.PushRequest, gossip.PushResponse:
		return 1
	case gossip.ProbeRequest, gossip.ProbeResponse:
		return 2
	case gossip.HintRequest, gossip.HintResponse:
		return 3
	case gossip.PingRequest, gossip.PingResponse:
		return pings
	case gossip.JoinRequest, gossip.JoinResponse:
		return 5
	}
	return len(kindNames) - 1
}

// sent counts a message. An RTT probe is a series of calls: the first request is counted when it is
// sent, and the other messages with the response.
func (p *phase) sent(m gossip.Message) {
	count, size := 1, 0
	switch m := m.(type) {
	case gossip.PingRequest: // carries nothing
	case gossip.PingResponse:
		count = 2*len(m.RTTs) - 1 // a request and a response per sample, less the first request
	default:
		size = wire.Size(m)
	}
	p.messages += count
	p.bytes += size
	k := &p.kinds[kindOf(m)]
	k.messages += count
	k.bytes += size
}

// costs returns the traffic of each message type that was sent.
func (t *tally) costs(nodeSeconds int) []Kind {
	kinds := []Kind{}
	for i, k := range t {
		if k.messages > 0 {
			n := float64(max(1, nodeSeconds))
			kinds = append(kinds, Kind{kindNames[i], float64(k.messages) / n, float64(k.bytes) / n})
		}
	}
	return kinds
}
