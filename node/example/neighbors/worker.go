package main

import (
	"context"
	"io"
	"net/rpc"
	"os"
	"os/signal"
	"path/filepath"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/example/neighbors/knn"
)

// workerEnv is set in the environment of the child processes.
const workerEnv = "NEIGHBORS_WORKER"

// A Worker is a process that runs one node with one store. The parent calls its methods with
// net/rpc over standard input and output. The workers communicate only through g2g.
type Worker struct {
	store *knn.Store
	node  *node.Node
}

// serveWorker serves calls until standard input is closed, so a worker never outlives its parent.
func serveWorker() {
	signal.Ignore(os.Interrupt) // the parent handles Ctrl-C
	if err := rpc.Register(new(Worker)); err != nil {
		panic(err)
	}
	rpc.ServeConn(pipe{exitOnEOF{os.Stdin}, os.Stdout})
}

type pipe struct {
	io.Reader
	io.WriteCloser
}

// exitOnEOF ends the process at the end of its input, without waiting for calls in flight.
type exitOnEOF struct{ io.Reader }

func (r exitOnEOF) Read(b []byte) (int, error) {
	n, err := r.Reader.Read(b)
	if err != nil {
		os.Exit(0)
	}
	return n, err
}

// StartArgs are the arguments of Worker.Start.
type StartArgs struct {
	Dir       string
	Dimension int
	Token     string // empty for the first node, which creates the network
}

// Start opens the store, starts the node and returns the number of records that were on disk.
func (w *Worker) Start(args StartArgs, loaded *uint64) (err error) {
	if err := os.MkdirAll(args.Dir, 0o700); err != nil {
		return err
	}
	if w.store, err = knn.Open(filepath.Join(args.Dir, "records.db"), args.Dimension); err != nil {
		return err
	}
	summary, err := w.store.Summary()
	if err != nil {
		return err
	}
	*loaded = summary.Count

	cfg := node.DefaultConfig()
	cfg.Name = filepath.Base(args.Dir)
	cfg.Gossip.Listen, cfg.Register.Listen = "127.0.0.1:0", "127.0.0.1:0"
	cfg.Data.Rate = 16 << 20 // bytes per second; the default suits a shared network
	opt := node.Options{Token: args.Token, NoAdmin: true}
	if args.Token == "" {
		opt.Found = "neighbors"
	}
	w.store.Configure(&cfg, &opt)
	if w.node, err = node.Start(context.Background(), filepath.Join(args.Dir, "g2g"), cfg, opt); err != nil {
		return err
	}
	go w.store.Publish(w.node, cfg.Signature.Period)
	return nil
}

// Nominate returns a token with which one node can join.
func (w *Worker) Nominate(_ struct{}, token *string) error {
	t, _, err := w.node.Nominate(context.Background(), node.NominateRequest{})
	if err == nil {
		*token = t.Reveal()
	}
	return err
}

// Put writes records and returns their version.
func (w *Worker) Put(records []knn.Record, version *int64) (err error) {
	*version, err = w.store.Put(records...)
	return err
}

// Delete deletes keys.
func (w *Worker) Delete(keys []string, _ *struct{}) error { return w.store.Delete(keys...) }

// Search runs a distributed search.
func (w *Worker) Search(vector []float32, result *knn.Result) (err error) {
	*result, err = w.store.Search(context.Background(), w.node, vector, k)
	return err
}

// Status is the result of Worker.Status.
type Status struct {
	Members int
	Records uint64
	Hash    uint64
}

// Status describes the worker's store and its view of the network.
func (w *Worker) Status(_ struct{}, status *Status) error {
	summary, err := w.store.Summary()
	if err != nil {
		return err
	}
	members, err := knn.Members(context.Background(), w.node)
	*status = Status{Members: len(members), Records: summary.Count, Hash: summary.Hash}
	return err
}
