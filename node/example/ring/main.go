// Command ring builds a consistent hash ring from the members tagged tier=cache and prints the two
// owners of each key after every event.
//
// Usage:
//
//	ring DATA_DIR [KEY...]
package main

import (
	"context"
	"crypto/sha256"
	"fmt"
	"log"
	"maps"
	"os"
	"os/signal"
	"path/filepath"
	"slices"

	"github.com/g2g-net/g2g/node"
)

func place(text string) string { return fmt.Sprintf("%x", sha256.Sum256([]byte(text))) }

// ring maps ring positions to member names. Each alive or late cache gets 100 positions (virtual
// nodes) to spread the keys evenly.
func ring(ctx context.Context, n *node.Node) map[string]string {
	places := map[string]string{}
	peers, _ := n.Peers(ctx)
	for _, p := range append(peers, node.Peer{ID: n.ID(), Name: n.Info().Name, State: node.StateAlive, Tags: n.Tags()}) {
		for i := 0; i < 100 && p.Tags["tier"] == "cache" && (p.State == node.StateAlive || p.State == node.StateLate); i++ {
			places[place(fmt.Sprint(p.ID, i))] = p.Name
		}
	}
	return places
}

// owners returns the first two distinct members at or after the key's position on the ring.
func owners(ring map[string]string, key string) (found []string) {
	places := slices.Sorted(maps.Keys(ring))
	first, _ := slices.BinarySearch(places, place(key))
	for i := 0; i < len(places) && len(found) < 2; i++ {
		if name := ring[places[(first+i)%len(places)]]; !slices.Contains(found, name) {
			found = append(found, name)
		}
	}
	return found
}

func main() {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()
	cfg := node.DefaultConfig()
	cfg.Name, cfg.Tags = filepath.Base(os.Args[1]), []string{"tier=cache"}
	cfg.View.Size = 1000 // the ring needs every member, and the default view holds only 256
	cfg.Gossip.Listen, cfg.Register.Listen = "127.0.0.1:0", "127.0.0.1:0"
	n, err := node.Start(ctx, os.Args[1], cfg, node.Options{Token: os.Getenv("TOKEN"), Found: os.Getenv("FOUND")})
	if err != nil {
		log.Panic(err)
	}
	defer n.Close()
	for e := range n.EventsAfter(ctx, 0) { // 0 includes the events emitted during startup
		caches := ring(ctx, n)
		for _, key := range os.Args[2:] {
			fmt.Println(e.Kind, e.Name+":", key, "is at", owners(caches, key))
		}
	}
}
