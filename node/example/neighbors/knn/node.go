package knn

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/config"
)

// The tag that distinguishes nodes with a store from other members of the network.
const tagKey, tagValue = "store", "knn"

// Configure prepares the arguments of node.Start, so that the node replicates s and answers
// searches. It replaces opt.Items and opt.Setup. Once the node has started, call Publish.
func (s *Store) Configure(cfg *node.Config, opt *node.Options) {
	cfg.Signature.Source = config.SourceApplication
	cfg.Tags = append(cfg.Tags, tagKey+"="+tagValue)
	opt.Items = s
	opt.Setup = func(n *node.Node) error {
		// Any member may search. A search changes nothing, and every server-mode member can replicate the records anyway.
		return n.HandleQuery(queryName, node.Allow("*"), func(ctx context.Context, payload []byte) ([]byte, error) {
			return s.handleScan(ctx, n.ID(), payload)
		})
	}
}

// Publish publishes the store's summary once per period, which must be the node's signature.period.
// It blocks until the node stops. Each summary is also a heartbeat, so peers notice if the store
// hangs.
func (s *Store) Publish(n *node.Node, period time.Duration) {
	ticker := time.NewTicker(period)
	defer ticker.Stop()
	for {
		summary, err := s.Summary()
		if err == nil {
			_, err = n.PublishSummary(context.Background(), summary)
		}
		if err != nil && !errors.Is(err, node.ErrStopped) {
			slog.Error("failed to publish summary", "error", err)
		}
		select {
		case <-ticker.C:
		case <-n.Done():
			return
		}
	}
}

// Summary returns the data signature of the vectors and a hash of all records. The hash lets peers
// notice changes that do not affect the data signature, such as a new label.
func (s *Store) Summary() (node.Summary, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.summary.Hash == s.hash {
		return s.summary, nil
	}
	summary, err := node.Summarize(func(yield func([]float32) bool) {
		for _, e := range s.entries {
			if !e.Deleted() && !yield(e.Vector) {
				return
			}
		}
	})
	if err != nil {
		return node.Summary{}, err
	}
	summary.Hash = s.hash
	s.summary = summary
	return summary, nil
}
