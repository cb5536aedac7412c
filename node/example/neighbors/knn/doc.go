// Package knn is a replicated nearest-neighbor store built on the public g2g API. It is an example
// to copy and adapt.
// This package is not meant for programs to import.
//
// With error handling omitted:
//
//	store, err := knn.Open("records.db", 3)
//	cfg, opt := node.DefaultConfig(), node.Options{Token: token}
//	store.Configure(&cfg, &opt)
//	n, err := node.Start(ctx, dir, cfg, opt)
//	go store.Publish(n, cfg.Signature.Period)
//
//	version, err := store.Put(knn.Record{Key: "apple", Label: "fruit", Vector: []float32{0.12, -0.5, 0.33}})
//	err = store.Delete("pear")
//	result, err := store.Search(ctx, n, []float32{0.1, -0.4, 0.3}, 10)
//
// # Writes
//
// Every node stores all records and accepts writes. A version is a timestamp, and the highest
// version of a key wins. A delete writes a tombstone, which replicates like any other version, so a
// stale node cannot restore the key.
//
// # Replication
//
// Each node publishes a data signature from [node.Summarize] and a content hash. The hash makes
// peers pull changes that leave the data signature the same, such as a new label.
//
// [Store.Have] returns one hash for each of 256 buckets of keys, and a Bloom filter of the records.
// [Store.Offer] sends only records that are not in the filter, so even small batches make progress.
// Each filter has a new salt, so a false positive only delays a record. Offer also reports which
// buckets differ, and a store with more than 6,000 keys limits its next filter to those.
//
// # Search
//
// The searching node divides the keys into one shard per live node. Each node scans two shards and
// returns its top k, and the searching node merges the hits by key and version. Because every shard
// is scanned twice, the result is exact even if a node has just crashed. [Store.Search] returns an
// error together with its hits if they may be inexact:
//
//   - [ErrPartial] if both nodes of a shard failed to answer, or the node cannot reach any peer.
//   - [ErrOutOfSync] if the nodes that answered have different content hashes. Hits may be missing,
//     stale or deleted.
//
// # Limits
//
//   - Adding nodes divides the work of a search, but not storage. Every node keeps all vectors in
//     memory.
//   - Search is an exact scan by Euclidean distance, with k up to 100. There is no index.
//   - The store is eventually consistent. Under continuous writes, most searches return
//     ErrOutOfSync. A search cannot detect writes that exist only on dead nodes or on the other side
//     of a partition.
//   - A write is on one disk until a peer pulls it. Of two concurrent writes to a key, the one with
//     the earlier timestamp is discarded.
//   - Tombstones are never removed.
//   - Every transfer scans all keys, and bulk loads slow down as the store grows.
//   - A record is never split. One with more than about 490 dimensions does not fit in the smallest
//     batch of 2 KiB, and waits until the node raises the batch size.
//   - Any member of the network can read and overwrite all records.
//
// # Files
//
//   - record.go encodes and validates records.
//   - store.go keeps records in memory and on disk, and resolves conflicts.
//   - exchange.go and filter.go implement [node.Items].
//   - node.go connects the store to a node and publishes its summary.
//   - search.go sends and answers the top-k query.
package knn
