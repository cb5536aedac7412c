package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node/example/neighbors/knn"
)

const (
	k          = 10 // neighbors per search
	maxQueries = 40 // searches per stage
)

// A demo changes a cluster in stages and compares its search results with a local model.
type demo struct {
	*cluster
	input   []knn.Record
	queries []knn.Record          // a sample of input; the stages change these records, so searches notice
	model   map[string]knn.Record // what the cluster should hold
}

func newDemo(c *cluster, input []knn.Record) *demo {
	d := &demo{cluster: c, input: input, model: map[string]knn.Record{}}
	count := min(maxQueries, len(input))
	for i := range count {
		d.queries = append(d.queries, input[i*len(input)/count])
	}
	return d
}

// run runs every stage on a cluster that starts with the given number of nodes. The timeout applies to
// each stage.
func (d *demo) run(ctx context.Context, nodes int, timeout time.Duration) error {
	quarter := len(d.queries) / 4
	moved := d.queries[:quarter]
	relabeled := d.queries[quarter : 2*quarter]
	deleted := d.queries[2*quarter : 3*quarter]

	stages := []struct {
		name string
		run  func(context.Context) error
	}{
		{"load", func(ctx context.Context) error { return d.load(ctx, nodes) }},
		{"kill -9", func(context.Context) error { d.kill(); return nil }},
		{"late join", func(ctx context.Context) error { _, err := d.start(ctx, nodeName(nodes)); return err }},
		{"update vectors", func(ctx context.Context) error { return d.move(ctx, moved) }},
		{"update labels", func(ctx context.Context) error { return d.relabel(ctx, relabeled) }},
		{"delete", func(ctx context.Context) error { return d.delete(ctx, deleted) }},
		{"restart", d.restart},
	}

	fmt.Printf("%d vectors of dimension %d, %d searches per stage\n\n", len(d.input), d.dimension, len(d.queries))
	fmt.Printf("%-14s  %5s  %7s  %8s  %12s  %9s\n", "STAGE", "NODES", "RECORDS", "SYNC", "SCANNED/NODE", "RECALL@10")
	for _, stage := range stages {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		err := d.runStage(ctx, stage.name, stage.run)
		cancel()
		if err != nil {
			return fmt.Errorf("%s: %w", stage.name, err)
		}
	}
	return nil
}

// runStage applies a change, waits for it to replicate and prints the recall.
func (d *demo) runStage(ctx context.Context, name string, change func(context.Context) error) error {
	if err := change(ctx); err != nil {
		return err
	}

	start := time.Now()
	if err := d.converge(ctx); err != nil {
		return err
	}
	elapsed := time.Since(start)

	var found, wanted, scanned, answers int
	for i, q := range d.queries {
		var result knn.Result
		// Search fails if it cannot guarantee an exact result, for example on an overloaded machine.
		err := retry(ctx, func() error { return d.workers[i%len(d.workers)].call(ctx, "Search", q.Vector, &result) })
		if err != nil {
			return err
		}

		want := d.bruteForce(q.Vector)
		found += matches(result.Hits, want)
		wanted += max(len(want), len(result.Hits)) // surplus hits lower the recall too
		scanned += result.Scanned
		answers += result.Nodes
	}

	fmt.Printf("%-14s  %5d  %7d  %7.1fs  %12d  %9.3f\n",
		name, len(d.workers), len(d.model), elapsed.Seconds(), scanned/answers, float64(found)/float64(wanted))
	if found < wanted {
		return fmt.Errorf("searches found only %d of %d neighbors", found, wanted)
	}
	return nil
}

// bruteForce returns the k records in the model that are nearest to vector.
func (d *demo) bruteForce(vector []float32) []knn.Hit {
	hits := make([]knn.Hit, 0, len(d.model))
	for _, r := range d.model {
		hits = append(hits, knn.Hit{Key: r.Key, Label: r.Label, Version: r.Version, Distance: knn.Distance(vector, r.Vector)})
	}
	slices.SortFunc(hits, func(a, b knn.Hit) int {
		return cmp.Or(cmp.Compare(a.Distance, b.Distance), cmp.Compare(a.Key, b.Key))
	})
	return hits[:min(k, len(hits))]
}

// matches counts the wanted hits that are in got. A stale label or version does not match.
func matches(got, want []knn.Hit) (count int) {
	for _, hit := range want {
		if slices.Contains(got, hit) {
			count++
		}
	}
	return count
}

func nodeName(i int) string { return fmt.Sprintf("node-%d", i) }

// load starts the workers and writes a different part of the input to each.
func (d *demo) load(ctx context.Context, nodes int) error {
	for i := range nodes {
		if _, err := d.start(ctx, nodeName(i)); err != nil {
			return err
		}
	}
	for i, p := range d.workers {
		if err := d.put(ctx, p, d.input[i*len(d.input)/nodes:(i+1)*len(d.input)/nodes]); err != nil {
			return err
		}
	}
	return nil
}

// move places each record halfway between its position and that of the last query.
func (d *demo) move(ctx context.Context, records []knn.Record) error {
	records = slices.Clone(records)
	target := d.queries[len(d.queries)-1].Vector
	for i, r := range records {
		records[i].Vector = make([]float32, len(target))
		for j := range target {
			records[i].Vector[j] = r.Vector[j]/2 + target[j]/2
		}
	}
	return d.put(ctx, d.workers[0], records)
}

// relabel changes the label of every other record and only the version of the rest. The data
// signature stays the same, so only the content hash reveals the change to peers.
func (d *demo) relabel(ctx context.Context, records []knn.Record) error {
	records = slices.Clone(records)
	for i := 0; i < len(records); i += 2 {
		records[i].Label = "reviewed"
	}
	return d.put(ctx, d.workers[1], records)
}

func (d *demo) delete(ctx context.Context, records []knn.Record) error {
	var keys []string
	for _, r := range records {
		keys = append(keys, r.Key)
		delete(d.model, r.Key)
	}
	return d.workers[2].call(ctx, "Delete", keys, nil)
}

// restart brings back the killed worker, whose disk still holds the replaced and deleted records.
func (d *demo) restart(ctx context.Context) error {
	loaded, err := d.start(ctx, nodeName(0))
	if err == nil && loaded != uint64(len(d.input)) {
		return errors.New("the killed node lost records")
	}
	return err
}

// put writes records through the worker p, and stores them in the model with the version that they got.
func (d *demo) put(ctx context.Context, p *process, records []knn.Record) error {
	var version int64
	if err := p.call(ctx, "Put", records, &version); err != nil {
		return err
	}
	for _, r := range records {
		r.Version = version
		d.model[r.Key] = r
	}
	return nil
}
