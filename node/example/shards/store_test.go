package main

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node"
	"github.com/g2g-net/g2g/node/example/shards/shardpb"
	"github.com/g2g-net/g2g/node/nodetest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
)

const keyCount = 100

// startStores starts a network in which all nodes but the last hold shards.
func startStores(t *testing.T, holders int) (nodetest.Network, []*store) {
	stores := make([]*store, holders+1)
	nodes := nodetest.Start(t, len(stores), func(i int, _ *node.Config, opt *node.Options) {
		stores[i] = newStore(opt) // called again at each restart, so the shard is then empty
	})
	nodes[:holders].SetRoles("store")
	for _, s := range stores {
		go s.Run(t.Context())
	}

	for i := range keyCount {
		await(t, func() error { return stores[0].Put(t.Context(), fmt.Sprint(i), "value") })
	}
	return nodes, stores
}

func TestShardIsRefilledAfterACrash(t *testing.T) {
	testenv.Long(t)
	t.Parallel()
	const holders = 15 // so that none fails three times, for which its peers would hold it dead for a while
	nodes, stores := startStores(t, holders)
	for round := range 30 {
		i := round % holders
		nodes.Crash(i)
		nodes.Restart(i) // before its peers declare it dead
		go stores[i].Run(t.Context())
		await(t, func() error { return checkPlacement(t, stores) })
	}
}

func TestKeysFollowTheRole(t *testing.T) {
	t.Parallel()
	nodes, stores := startStores(t, 3)
	nodes[3:].SetRoles("store")
	await(t, func() error { return checkPlacement(t, stores) })
	await(t, func() error { return checkSurplus(t, stores) })

	nodes[1:2].SetRoles()
	remaining := slices.Delete(slices.Clone(stores), 1, 2)
	await(t, func() error { return checkPlacement(t, remaining) })

	nodes.Crash(2)
	remaining = slices.Delete(remaining, 1, 2)
	await(t, func() error { return checkPlacement(t, remaining) })
	if value, err := stores[3].Get(t.Context(), "7"); value != "value" || err != nil {
		t.Errorf("Get: got %q, %v; want the value", value, err)
	}
}

func TestLaterPutWinsOverAClockThatIsAhead(t *testing.T) {
	t.Parallel()
	_, stores := startStores(t, 2)
	ahead := &shardpb.Entry{Key: "7", Value: "earlier", Version: time.Now().Add(time.Hour).UnixNano()}
	await(t, func() error { _, err := stores[1].write(t.Context(), ahead); return err })
	await(t, func() error { return stores[0].Put(t.Context(), "7", "later") })
	if value, err := stores[0].Get(t.Context(), "7"); value != "later" {
		t.Errorf("got %q, %v; want the later value", value, err)
	}
}

// checkPlacement returns an error unless each key is on both of its owners.
func checkPlacement(t *testing.T, running []*store) error {
	list, err := running[0].node.Providers(t.Context(), service, shardHolders)
	if err != nil {
		return err
	}

	type placement struct {
		key    string
		holder node.ID
	}
	held := map[placement]bool{}
	for _, s := range running {
		for _, e := range s.local.all() {
			held[placement{e.GetKey(), s.node.ID()}] = true
		}
	}

	for i := range keyCount {
		key := fmt.Sprint(i)
		owners, err := ownersOf(list, key)
		if len(owners) != copies {
			return fmt.Errorf("key %s has %d owners, want %d: %w", key, len(owners), copies, err)
		}
		for _, owner := range owners {
			if !held[placement{key, owner.ID}] {
				return fmt.Errorf("%s lacks the key %s", owner.Name, key)
			}
		}
	}
	return nil
}

// checkSurplus runs the periodic repair, and returns an error if more copies remain than the owners need.
func checkSurplus(t *testing.T, running []*store) error {
	total := 0
	for _, s := range running {
		if err := s.repair(t.Context()); err != nil {
			return err
		}
		total += len(s.local.all())
	}
	if total != copies*keyCount {
		return fmt.Errorf("the stores hold %d entries, want %d", total, copies*keyCount)
	}
	return nil
}

// await repeats try until it succeeds. It gives up long before a periodic repair could hide a missed change.
func await(t *testing.T, try func() error) {
	t.Helper()
	deadline := time.Now().Add(repairEvery * 3 / 4)
	ticks := time.Tick(10 * time.Millisecond)
	for err := try(); err != nil; err = try() {
		if (<-ticks).After(deadline) {
			t.Fatal(err)
		}
	}
}
