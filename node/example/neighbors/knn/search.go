package knn

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/fanout"
	"github.com/g2g-net/g2g/pki"
)

// MaxK is the largest number of neighbors that a search can return.
const MaxK = 100

const (
	queryName     = "knn.scan"
	searchTimeout = 5 * time.Second
)

// Search returns these errors together with the best hits that it found.
var (
	ErrPartial   = errors.New("some records may not have been scanned")
	ErrOutOfSync = errors.New("the nodes hold different records, so hits may be missing or stale")
)

// A Hit is a record that a search found.
type Hit struct {
	Key      string
	Label    string
	Version  int64
	Distance float64
}

// A Result is the outcome of a search.
type Result struct {
	Hits    []Hit // nearest first
	Nodes   int   // number of nodes that answered
	Scanned int   // number of vectors that they scanned in total
}

// A scanRequest divides the keys into one shard per member. Member i scans shards i and i+1, so
// every shard is scanned twice and a search survives the loss of any one member.
type scanRequest struct {
	Vector  []byte
	K       int
	Members []string // node IDs
}

// shards returns the shards that a node scans. It reports false if the node is not a member.
func (r scanRequest) shards(id node.ID) ([2]int, bool) {
	i := slices.Index(r.Members, id.String())
	if i < 0 {
		return [2]int{}, false
	}
	return [2]int{i, (i + 1) % len(r.Members)}, true
}

type scanResponse struct {
	Hits    []Hit
	Scanned int
	Hash    uint64 // of the whole store
}

// Search returns the k records nearest to vector. A nil error means that every shard was scanned
// and that all nodes that answered hold the same records. With ErrPartial or ErrOutOfSync, the
// result is usable but may be inexact.
func (s *Store) Search(ctx context.Context, n *node.Node, vector []float32, k int) (Result, error) {
	if err := s.checkSearch(vector, k); err != nil {
		return Result{}, err
	}
	members, err := Members(ctx, n)
	if err != nil {
		return Result{}, err
	}
	req := scanRequest{Vector: appendVector(nil, vector), K: k, Members: members}
	payload, err := json.Marshal(req)
	if err != nil {
		return Result{}, err
	}
	r, err := n.Query(ctx, fanout.Query{Name: queryName, Question: payload, Budget: searchTimeout})
	if err != nil && !errors.Is(err, node.ErrIncomplete) { // two nodes scan each shard, so a gap may not matter
		return Result{}, err
	}
	return mergeAnswers(req, r)
}

// Members returns the IDs of n and of its live peers that serve a store.
func Members(ctx context.Context, n *node.Node) ([]string, error) {
	peers, err := n.Peers(ctx)
	members := []string{n.ID().String()}
	for _, p := range peers {
		if p.State == node.StateAlive && p.Mode == pki.Server && p.Tags[tagKey] == tagValue {
			members = append(members, p.ID.String())
		}
	}
	return members, err
}

// mergeAnswers keeps the latest version of each key and checks that the answers cover all shards.
func mergeAnswers(req scanRequest, r fanout.Result) (Result, error) {
	var result Result
	var failures []string
	latest := map[string]Hit{}
	covered := map[int]bool{}
	hashes := map[uint64]bool{}

	for _, a := range r.Answers {
		shards, ok := req.shards(a.ID)
		if !ok {
			continue
		}
		var resp scanResponse
		if a.Error != "" || json.Unmarshal(a.Body, &resp) != nil {
			failures = append(failures, a.Name+": "+cmp.Or(a.Error, "invalid answer"))
			continue
		}

		covered[shards[0]] = true
		covered[shards[1]] = true
		hashes[resp.Hash] = true
		result.Nodes++
		result.Scanned += resp.Scanned
		for _, hit := range resp.Hits {
			if old, ok := latest[hit.Key]; !ok || hit.Version > old.Version {
				latest[hit.Key] = hit
			}
		}
	}

	for _, m := range r.Missed {
		failures = append(failures, fmt.Sprintf("%s: %s", m.Name, m.Reason))
	}

	result.Hits = slices.SortedFunc(maps.Values(latest), compareHits)[:min(req.K, len(latest))]
	switch {
	case len(covered) < len(req.Members):
		return result, fmt.Errorf("%w: %d of %d shards answered; failures: %q",
			ErrPartial, len(covered), len(req.Members), failures)
	case r.Coverage == fanout.Unknown && result.Nodes == 1:
		return result, fmt.Errorf("%w: no peer is reachable", ErrPartial)
	case len(hashes) > 1:
		return result, ErrOutOfSync
	}
	return result, nil
}

// handleScan answers a scanRequest with the nearest records in the shards of node self.
func (s *Store) handleScan(ctx context.Context, self node.ID, payload []byte) ([]byte, error) {
	var req scanRequest
	if err := json.Unmarshal(payload, &req); err != nil {
		return nil, err
	}
	vector, err := parseVector(req.Vector)
	if err := cmp.Or(err, s.checkSearch(vector, req.K)); err != nil {
		return nil, err
	}

	shards, ok := req.shards(self)
	if !ok {
		return nil, nil // the searching node assigned no shard to this one
	}

	s.mu.RLock()
	defer s.mu.RUnlock()

	resp := scanResponse{Hash: s.hash}
	for _, e := range s.entries {
		shard := int(e.keyHash % uint64(len(req.Members))) //nolint:gosec // less than a length
		if e.Deleted() || !slices.Contains(shards[:], shard) {
			continue
		}
		if err := ctx.Err(); err != nil {
			return nil, err
		}

		resp.Scanned++
		hit := Hit{Key: e.Key, Label: e.Label, Version: e.Version, Distance: Distance(vector, e.Vector)}
		// Keep the K nearest hits in order, dropping the farthest if the list is full.
		if i, _ := slices.BinarySearchFunc(resp.Hits, hit, compareHits); i < req.K {
			resp.Hits = slices.Insert(resp.Hits[:min(len(resp.Hits), req.K-1)], i, hit)
		}
	}
	return json.Marshal(resp)
}

func (s *Store) checkSearch(vector []float32, k int) error {
	if k < 1 || k > MaxK {
		return fmt.Errorf("k is %d, want 1 to %d", k, MaxK)
	}
	return checkVector(vector, s.dimension)
}

// compareHits orders hits by distance. The key breaks ties, so that all nodes agree on the order.
func compareHits(a, b Hit) int {
	return cmp.Or(cmp.Compare(a.Distance, b.Distance), strings.Compare(a.Key, b.Key))
}

// Distance returns the Euclidean distance between two vectors of the same dimension.
func Distance(a, b []float32) float64 {
	sum := 0.0
	for i := range a {
		d := float64(a[i]) - float64(b[i])
		sum += d * d
	}
	return math.Sqrt(sum)
}
