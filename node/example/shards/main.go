// Command shards is an in-memory key-value store that keeps two copies of each key on the members with the role store.
// docs/programs.md explains it.
//
// Usage:
//
//	shards DATA-DIRECTORY
//
// It reads the commands "put KEY VALUE" and "get KEY" from standard input, and stops at the end of the input.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"strings"

	"github.com/g2g-net/g2g/node"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: shards DATA-DIRECTORY")
	}
	if err := run(context.Background(), os.Args[1]); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context, dir string) error {
	cfg := node.DefaultConfig()
	cfg.Name = filepath.Base(dir)
	cfg.Gossip.Listen, cfg.Register.Listen = "127.0.0.1:0", "127.0.0.1:0"
	cfg.View.Size = 1000 // sharding needs every server in the view, and the default holds 256
	opt := node.Options{Token: os.Getenv("TOKEN"), Found: os.Getenv("FOUND")}
	s := newStore(&opt)
	n, err := node.Start(ctx, dir, cfg, opt)
	if err != nil {
		return err
	}
	go func() {
		if err := s.Run(ctx); !errors.Is(err, node.ErrStopped) {
			log.Print("repairs have ended: ", err)
		}
	}()

	lines := bufio.NewScanner(os.Stdin)
	for lines.Scan() {
		reply, err := execute(ctx, s, strings.Fields(lines.Text()))
		if err != nil {
			reply = "error: " + err.Error()
		}
		fmt.Println(reply)
	}
	return errors.Join(lines.Err(), n.Close())
}

// execute runs one command, and returns its reply.
func execute(ctx context.Context, s *store, words []string) (string, error) {
	switch {
	case len(words) == 3 && words[0] == "put":
		return "ok", s.Put(ctx, words[1], words[2])
	case len(words) == 2 && words[0] == "get":
		return s.Get(ctx, words[1])
	}
	return "", errors.New(`the commands are "put KEY VALUE" and "get KEY"`)
}
