package transport

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node/internal/relay"
	"github.com/g2g-net/g2g/proto/gossippb"
)

// proofs holds the tickets of the callers that have recently authenticated as members. Each new
// stream reports all of them, because a report can be lost with the stream that it replaces.
type proofs struct {
	mu      sync.Mutex
	recent  []proof
	expired int           // how many came before recent
	added   chan struct{} // closed by the next add; nil if nobody waits
}

type proof struct {
	ticket relay.Ticket
	at     time.Time
}

// add records a ticket, drops those older than relay.ProofTime and wakes the senders.
func (p *proofs) add(t relay.Ticket) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.recent = append(p.recent, proof{t, time.Now()})
	numExpired := slices.IndexFunc(p.recent, func(p proof) bool { return time.Since(p.at) < relay.ProofTime })
	p.recent = p.recent[numExpired:]
	p.expired += numExpired
	if p.added != nil {
		close(p.added)
		p.added = nil
	}
}

// after skips the first sent tickets that were ever added, and returns as many of the following ones as fit in a
// message. total is the value of sent for the next call, and added is closed when another ticket is added.
func (p *proofs) after(sent int) (tickets [][]byte, total int, added <-chan struct{}) {
	p.mu.Lock()
	defer p.mu.Unlock()
	sent = max(sent, p.expired)
	unsent := p.recent[sent-p.expired:]
	for _, proof := range unsent[:min(len(unsent), relay.MaxEdgeConnections)] {
		tickets = append(tickets, proof.ticket[:])
	}
	if p.added == nil {
		p.added = make(chan struct{})
	}
	return tickets, sent + len(tickets), p.added
}

// send reports tickets to the relay until the stream ends.
//
// It also sends an empty report when another connection of the node is reset. A router that has forgotten one has
// usually forgotten all, and the stream would otherwise find out only with its next ping. And it reports
// the node's restart once restarts is closed.
func (p *proofs) send(ctx context.Context, stream gossippb.Gossip_RelayClient, registry *Registry, restarts <-chan struct{}) {
	reset := registry.nextReset()
	for sent := 0; ; {
		tickets, total, added := p.after(sent)
		if sent = total; len(tickets) > 0 {
			if stream.Send(&gossippb.RelayRequest{Proven: tickets}) != nil {
				return
			}
			continue
		}
		select {
		case <-added:
		case <-reset:
			reset = registry.nextReset()
			if stream.Send(&gossippb.RelayRequest{}) != nil {
				return
			}
		case <-restarts:
			restarts = nil
			if stream.Send(&gossippb.RelayRequest{Restarting: true}) != nil {
				return
			}
		case <-ctx.Done():
			return
		}
	}
}
