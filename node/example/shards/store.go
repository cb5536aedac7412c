package main

import (
	"bytes"
	"context"
	"crypto/sha256"
	"errors"
	"slices"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/example/shards/shardpb"
)

const (
	service     = "shards.Shard"
	copies      = 2
	callTimeout = 5 * time.Second
	retryEvery  = time.Second // after a repair has failed
	repairEvery = time.Minute // for the writes of members whose lists were behind
)

// shardHolders are the members that hold shards, and the only ones that may call them.
var shardHolders = node.Allow("role:store")

var (
	errNotReady = errors.New("no member holds the role store, or this one cannot tell which do")
	errNotFound = errors.New("no such key")
)

// A store spreads keys over the shards of all members with the role store.
type store struct {
	node  *node.Node
	local *shard
}

// newStore returns a store whose shard is served by the node that starts with opt.
func newStore(opt *node.Options) *store {
	s := &store{local: &shard{entries: map[string]*shardpb.Entry{}}}
	opt.Allow = map[string]node.AllowList{service: shardHolders}
	opt.Setup = func(n *node.Node) error {
		s.node = n
		shardpb.RegisterShardServer(n, s.local)
		return nil
	}
	return s
}

// ownersOf returns the members that hold a key, by rendezvous hashing. A member that joins or leaves moves only its own keys.
func ownersOf(list node.ProviderList, key string) ([]node.Peer, error) {
	if !list.Complete || len(list.Peers) == 0 {
		return nil, errNotReady
	}
	score := func(p node.Peer) []byte {
		sum := sha256.Sum256([]byte(p.ID.String() + key))
		return sum[:]
	}
	ranked := slices.SortedFunc(slices.Values(list.Peers), func(a, b node.Peer) int { return bytes.Compare(score(a), score(b)) })
	return ranked[:min(copies, len(ranked))], nil
}

// each calls the shard of each owner of a key, which may be this member's own.
func (s *store) each(ctx context.Context, key string, call func(context.Context, shardpb.ShardClient) error) ([]node.Peer, error) {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	list, err := s.node.Providers(ctx, service, shardHolders)
	if err != nil {
		return nil, err
	}

	owners, err := ownersOf(list, key)
	for _, owner := range owners {
		conn, callErr := s.node.Dial(ctx, owner.ID.String())
		if callErr == nil {
			callErr = call(ctx, shardpb.NewShardClient(conn))
		}
		err = errors.Join(err, callErr)
	}
	return owners, err
}

// write sends an entry to its owners, and returns them. It fails unless all have stored it.
func (s *store) write(ctx context.Context, e *shardpb.Entry) ([]node.Peer, error) {
	return s.each(ctx, e.GetKey(), func(ctx context.Context, shard shardpb.ShardClient) error {
		_, err := shard.Write(ctx, e)
		return err
	})
}

// read returns the newest entry of a key. It asks every owner, because one may have just restarted.
func (s *store) read(ctx context.Context, key string) (newest *shardpb.Entry, err error) {
	_, err = s.each(ctx, key, func(ctx context.Context, shard shardpb.ShardClient) error {
		e, err := shard.Read(ctx, &shardpb.ReadRequest{Key: key})
		if e.GetVersion() > newest.GetVersion() {
			newest = e
		}
		return err
	})
	return newest, err
}

// Put sets the value of a key.
func (s *store) Put(ctx context.Context, key, value string) error {
	previous, err := s.read(ctx, key)
	if err != nil {
		return err
	}
	version := max(time.Now().UnixNano(), previous.GetVersion()+1) // the previous writer's clock may be ahead
	_, err = s.write(ctx, &shardpb.Entry{Key: key, Value: value, Version: version})
	return err
}

// Get returns the value of a key.
func (s *store) Get(ctx context.Context, key string) (string, error) {
	e, err := s.read(ctx, key)
	if err == nil && e == nil {
		err = errNotFound
	}
	return e.GetValue(), err
}

// Run repairs the store after each change of its members, until ctx ends or the node stops or is evicted.
func (s *store) Run(ctx context.Context) error {
	for {
		list, err := s.node.Providers(ctx, service, shardHolders)
		if err != nil {
			return err
		}

		wait := repairEvery
		if s.repair(ctx) != nil {
			wait = retryEvery
		}
		select {
		case <-list.Changed: // also after a restart that was too quick for anyone to notice a failure
		case <-time.After(wait):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// repair sends each local entry to its owners, and drops those that belong elsewhere once the owners have them.
func (s *store) repair(ctx context.Context) (failure error) {
	isSelf := func(p node.Peer) bool { return p.ID == s.node.ID() }
	for _, e := range s.local.all() {
		owners, err := s.write(ctx, e)
		if err != nil {
			failure = err
		} else if !slices.ContainsFunc(owners, isSelf) {
			s.local.drop(e)
		}
	}
	return failure
}
