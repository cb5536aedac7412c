package knn

import (
	"encoding/json"
	"errors"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/node/nodetest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

// Four nodes each scan their own shard and the next one. The merged hits are exact unless two adjacent nodes fail,
// which yields ErrPartial. Nodes that hold different records yield ErrOutOfSync, but the latest versions still win.
func TestMergeReportsInexactResults(t *testing.T) {
	records := randomRecords(rand.New(rand.NewPCG(1, 1)), 200, 4)
	current, stale := open(t, 4), open(t, 4)
	// Both stores hold the same records, but those of current have a later version.
	put(t, stale, records...)
	version := put(t, current, records...)
	for version <= stale.entries[0].Version { // the clock may be coarse
		version = put(t, current, records...)
	}
	var want []Hit
	for _, r := range records {
		want = append(want, Hit{Key: r.Key, Version: version, Distance: Distance(records[0].Vector, r.Vector)})
	}
	slices.SortFunc(want, compareHits)
	want = want[:10]

	ids := []node.ID{{1}, {2}, {3}, {4}}
	req := scanRequest{Vector: appendVector(nil, records[0].Vector), K: 10}
	for _, id := range ids {
		req.Members = append(req.Members, id.String())
	}
	payload, err := json.Marshal(req)
	check(t, err)
	for name, c := range map[string]struct {
		stores []*Store // by node; nil if its handler fails, and absent if it is missed
		err    error
	}{
		"all answer":           {[]*Store{current, current, current, current}, nil},
		"one is missed":        {[]*Store{current, current, current}, nil},
		"opposite nodes fail":  {[]*Store{nil, current, nil, current}, nil},
		"adjacent nodes fail":  {[]*Store{current, nil, nil, current}, ErrPartial},
		"nobody answers":       {nil, ErrPartial},
		"one has old versions": {[]*Store{stale, current, current, current}, ErrOutOfSync},
		"one has just joined":  {[]*Store{current, current, open(t, 4), current}, ErrOutOfSync},
	} {
		r := fanout.Result{Coverage: fanout.Partial}
		for i, store := range c.stores {
			a := fanout.Answer{ID: ids[i], Error: "failed"}
			if store != nil {
				a.Error = ""
				a.Body, err = store.handleScan(t.Context(), ids[i], payload)
				check(t, err)
			}
			r.Answers = append(r.Answers, a)
		}
		got, err := mergeAnswers(req, r)
		if !errors.Is(err, c.err) {
			t.Errorf("%s: got error %v, want %v", name, err, c.err)
		}
		if !errors.Is(err, ErrPartial) && !slices.Equal(got.Hits, want) {
			t.Errorf("%s: got %v, want %v", name, got.Hits, want)
		}
	}
}

// Records written to one store replicate to the others, and a search from another node then finds the nearest one with
// every record scanned twice. Search refuses a k that is out of range.
func TestSearchOverNetwork(t *testing.T) {
	testenv.Medium(t)
	stores := []*Store{open(t, 4), open(t, 4), open(t, 4)}
	// The fourth node has no store, so it must not be given a shard.
	nodes := nodetest.Start(t, 4, func(i int, cfg *node.Config, opt *node.Options) {
		if i < len(stores) {
			stores[i].Configure(cfg, opt)
		}
	})
	for i, s := range stores {
		go s.Publish(nodes[i], node.DefaultConfig().Signature.Period)
	}
	records := randomRecords(rand.New(rand.NewPCG(1, 1)), 300, 4)
	put(t, stores[0], records...)
	for _, k := range []int{0, MaxK + 1} {
		if _, err := stores[0].Search(t.Context(), nodes[0], records[0].Vector, k); err == nil {
			t.Errorf("Search accepted k = %d", k)
		}
	}
	// Retry until replication has finished and all stores answer.
	deadline := time.After(2 * time.Minute)
	for {
		r, err := stores[2].Search(t.Context(), nodes[2], records[7].Vector, 1)
		if err == nil && r.Nodes == len(stores) {
			if len(r.Hits) != 1 || r.Hits[0].Key != records[7].Key || r.Scanned != 2*len(records) {
				t.Errorf("got %+v, want %s and every record scanned twice", r, records[7].Key)
			}
			return
		}
		select {
		case <-time.After(100 * time.Millisecond):
		case <-deadline:
			t.Fatalf("no search reached all stores in time; the last returned %+v, %v", r, err)
		}
	}
}
