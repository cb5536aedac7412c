// Command items replicates a set of words between nodes by implementing node.Items.
//
// Usage:
//
//	items DATA_DIR [WORD...]
package main

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"log"
	"math/rand/v2"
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

// The result of Have is a random salt followed by a Bloom filter with one bit per word.
const (
	saltSize = 8
	haveSize = 4096
)

func hash(salt []byte, word string) uint64 {
	sum := sha256.Sum256(slices.Concat(salt, []byte(word)))
	return binary.BigEndian.Uint64(sum[:])
}

// bit returns the position of a word's bit in have.
func bit(have []byte, word string) (index uint64, mask byte) {
	n := hash(have[:saltSize], word) % (8 * (haveSize - saltSize))
	return saltSize + n/8, 1 << (n % 8)
}

// Have returns a Bloom filter of the words. A collision hides a missing word from one transfer only,
// because the next filter has another salt.
func (w *words) Have(context.Context, node.ID) ([]byte, error) {
	have := make([]byte, haveSize)
	binary.BigEndian.PutUint64(have, rand.Uint64())
	w.mu.Lock()
	defer w.mu.Unlock()
	for word := range w.all {
		index, mask := bit(have, word)
		have[index] |= mask
	}
	return have, nil
}

// Offer returns words that are not in the peer's filter, up to room bytes.
func (w *words) Offer(_ context.Context, _ node.ID, have []byte, room int) (items [][]byte, err error) {
	if len(have) != haveSize {
		return nil, errors.New("invalid Bloom filter")
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for word := range w.all {
		if index, mask := bit(have, word); have[index]&mask == 0 && len(word)+4 <= room {
			items, room = append(items, []byte(word)), room-len(word)-4
		}
	}
	return items, nil
}

// Accept stores a peer's words and returns how many were new. The node backs off from peers that
// send nothing new.
func (w *words) Accept(_ context.Context, _ node.ID, items [][]byte) (fresh int, err error) {
	if slices.ContainsFunc(items, func(word []byte) bool { return len(word) == 0 }) {
		return 0, errors.New("empty word") // rejects the batch; the node skips this peer for an hour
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

// summary returns the mean word length, a histogram of first letters, the number of words and a
// content hash. The hash separates sets that agree in the other three, such as {ash} and {asp}.
func (w *words) summary() node.Summary {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.all) == 0 {
		return node.Summary{}
	}
	s := node.Summary{Mean: []float64{0}, Histogram: make([]float64, 32), Count: uint64(len(w.all))}
	for word := range w.all {
		s.Mean[0] += float64(len(word))
		s.Histogram[word[0]%32]++
		s.Hash ^= hash(nil, word)
	}
	s.Mean[0] /= float64(s.Count)
	return s
}

func main() {
	if len(os.Args) < 2 || slices.Contains(os.Args, "") {
		log.Fatal("usage: items DATA_DIR [WORD...]")
	}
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
		if _, err := n.PublishSummary(ctx, w.summary()); err != nil && ctx.Err() == nil {
			return err
		}
		select {
		case <-time.After(cfg.Signature.Period):
		case <-ctx.Done():
			return nil
		}
	}
}
