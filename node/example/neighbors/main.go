// Command neighbors runs a replicated nearest-neighbor store on several local processes. It loads
// vectors, kills a node, adds a node, updates and deletes records, and restarts the killed node.
// After each stage it prints the recall of distributed searches, compared with brute force. It exits
// with status 1 if recall is below 1.0.
//
// Usage:
//
//	neighbors [-nodes N] [-timeout DURATION] [FILE]
//
// FILE is a CSV file with a key followed by numbers on each line, and an optional header. Without
// it, the command generates vectors.
//
// The store itself is in package knn. See docs/feature-store.md for how it works.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/signal"
	"syscall"
	"time"
)

func main() {
	log.SetFlags(0)
	log.SetPrefix("neighbors: ")
	if os.Getenv(workerEnv) != "" {
		serveWorker()
		return
	}
	nodes := flag.Int("nodes", 4, "number of processes to start, from 3 to 32")
	timeout := flag.Duration("timeout", 5*time.Minute, "time limit for each stage")
	flag.Usage = func() {
		fmt.Fprint(os.Stderr, "Usage: neighbors [-nodes N] [-timeout DURATION] [FILE]\n\n"+
			"FILE is a CSV file with a key followed by numbers on each line. The default is generated vectors.\n\n")
		flag.PrintDefaults()
	}
	flag.Parse()
	if flag.NArg() > 1 || *nodes < 3 || *nodes > 32 || *timeout <= 0 {
		flag.Usage()
		os.Exit(2)
	}
	if err := run(flag.Arg(0), *nodes, *timeout); err != nil {
		log.Fatal(err)
	}
}

func run(file string, nodes int, timeout time.Duration) (err error) {
	records := generate(2000, 32)
	if file != "" {
		if records, err = readFile(file); err != nil {
			return err
		}
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	defer stop()
	signal.Ignore(syscall.SIGPIPE) // clean up even if standard output is closed
	dir, err := os.MkdirTemp("", "neighbors-")
	if err != nil {
		return err
	}
	c := &cluster{dir: dir, dimension: len(records[0].Vector)}
	defer func() { err = errors.Join(err, c.close()) }()
	err = newDemo(c, records).run(ctx, nodes, timeout)
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	return err
}
