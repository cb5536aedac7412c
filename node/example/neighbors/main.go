// Command neighbors runs a replicated nearest-neighbor store on several local processes. It loads
// vectors, kills a node, adds a node, updates and deletes records, and restarts the killed node.
// After each stage it waits until all nodes hold the same records, then prints the recall of
// distributed searches, compared with brute force.
//
// Usage:
//
//	neighbors [-nodes N] [-timeout DURATION] [FILE]
//
// FILE is a CSV file with an optional header and at least 10 rows. Each row has a unique key followed
// by numbers, such as "apple,0.12,-0.5,0.33". The first column is always the key, even if it is
// numeric. Without FILE, the command generates vectors.
//
// In the output, SYNC is the time that replication took. A hit counts toward recall only if its key,
// label, version and distance are all correct. In the last stage, the disk of the restarted node
// still holds the records that were since replaced or deleted.
//
// The command exits with status 1 if recall is below 1.0 or a stage takes longer than -timeout
// (5 minutes by default). It stops its processes and removes their data when it exits, including on
// Ctrl-C.
//
// The store itself is in package knn, whose documentation explains how it works.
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
