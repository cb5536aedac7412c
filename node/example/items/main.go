// Command items replicates a set of words between nodes by implementing node.Items.
//
// Usage:
//
//	items DATA_DIR [WORD...]
package main

import (
	"context"
	"errors"
	"log"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/g2g-net/g2g/node"
)

// words is the replicated set. Each word is one item.
type words struct {
	mu  sync.Mutex
	all map[string]bool
}

// Have returns an empty summary, so peers may resend words that this node already has. A larger
// data set needs a real summary to converge quickly.
func (w *words) Have(context.Context, node.ID) ([]byte, error) { return nil, nil }

// Offer returns up to room bytes of words. Map iteration order is random, so successive calls offer
// different words when the set does not fit.
func (w *words) Offer(_ context.Context, _ node.ID, _ []byte, room int) (items [][]byte, err error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for word := range w.all {
		if room -= len(word); room < 0 {
			break
		}
		items = append(items, []byte(word))
	}
	return items, nil
}

// Accept stores a peer's words and returns how many were new. The node backs off from peers that
// send nothing new.
func (w *words) Accept(_ context.Context, _ node.ID, items [][]byte) (fresh int, err error) {
	if slices.ContainsFunc(items, func(word []byte) bool { return len(word) == 0 }) {
		return 0, errors.New("an empty word") // rejects the batch; the node skips this peer for an hour
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	before := len(w.all)
	for _, word := range items {
		w.all[string(word)] = true
	}
	return len(w.all) - before, nil
}

// Accepted does nothing, because this program keeps its words after a peer has copied them.
func (w *words) Accepted(node.ID, [][]byte) {}

// signature returns the data signature of the set: the mean word length, a histogram of first
// letters, and the number of words.
func (w *words) signature() (mean, histogram []float64, count uint64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.all) == 0 {
		return nil, nil, 0
	}
	mean, histogram = []float64{0}, make([]float64, 32)
	for word := range w.all {
		mean[0] += float64(len(word)) / float64(len(w.all))
		histogram[word[0]%32]++
	}
	return mean, histogram, uint64(len(w.all))
}

func main() {
	if err := run(os.Args[1], os.Args[2:]); err != nil {
		log.Fatal(err)
	}
}

func run(dir string, own []string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	w := &words{all: map[string]bool{}}
	for _, word := range own {
		w.all[word] = true
	}
	cfg := node.DefaultConfig()
	cfg.Name, cfg.Signature.Source = filepath.Base(dir), "application"
	cfg.Gossip.Listen, cfg.Register.Listen = "127.0.0.1:0", "127.0.0.1:0"
	n, err := node.Start(ctx, dir, cfg, node.Options{Token: os.Getenv("TOKEN"), Found: os.Getenv("FOUND"), Items: w})
	if err != nil {
		return err
	}
	defer n.Close()
	for {
		mean, histogram, count := w.signature()
		if _, err := n.Publish(ctx, mean, histogram, count); err != nil && ctx.Err() == nil {
			return err
		}
		select {
		case <-time.After(cfg.Signature.Period):
		case <-ctx.Done():
			return nil
		}
	}
}
