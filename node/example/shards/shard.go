package main

import (
	"context"
	"maps"
	"slices"
	"sync"

	"github.com/g2g-net/g2g/node/example/shards/shardpb"
)

// A shard holds one member's entries in memory. It is an ordinary gRPC service, and knows nothing of g2g.
type shard struct {
	shardpb.UnimplementedShardServer
	mu      sync.Mutex
	entries map[string]*shardpb.Entry
}

// Write stores an entry, unless the shard has a newer one.
func (s *shard) Write(_ context.Context, e *shardpb.Entry) (*shardpb.WriteResponse, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e.GetVersion() > s.entries[e.GetKey()].GetVersion() {
		s.entries[e.GetKey()] = e
	}
	return &shardpb.WriteResponse{}, nil
}

// Read returns the entry of a key, or an empty one.
func (s *shard) Read(_ context.Context, req *shardpb.ReadRequest) (*shardpb.Entry, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if e, ok := s.entries[req.GetKey()]; ok {
		return e, nil
	}
	return &shardpb.Entry{}, nil
}

// all returns the entries in any order.
func (s *shard) all() []*shardpb.Entry {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Values(s.entries))
}

// drop deletes an entry, unless a newer one has replaced it.
func (s *shard) drop(e *shardpb.Entry) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.entries[e.GetKey()] == e {
		delete(s.entries, e.GetKey())
	}
}
