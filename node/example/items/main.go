// Command items shares words with its peers, until all have the same.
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

// words are this program's items.
type words struct {
	mu  sync.Mutex
	all map[string]bool
}

// Have could say what is here, so that peers need not send it.
func (w *words) Have(context.Context, node.ID) ([]byte, error) { return nil, nil }

// Offer gives as many words as there is room for. Those that the peer lacks come sooner or later: a map begins anywhere.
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

// Accept tells how many were new: a peer that brings nothing is asked less and less.
func (w *words) Accept(_ context.Context, _ node.ID, items [][]byte) (fresh int, err error) {
	if slices.ContainsFunc(items, func(word []byte) bool { return len(word) == 0 }) {
		return 0, errors.New("an empty word") // none of these items counts, and the peer is not asked again for long
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	before := len(w.all)
	for _, word := range items {
		w.all[string(word)] = true
	}
	return len(w.all) - before, nil
}

// Accepted is for programs that move items instead of copying them.
func (w *words) Accepted(node.ID, [][]byte) {}

// signature says what the words come to: the mean of their lengths, and how many begin with which letter.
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
