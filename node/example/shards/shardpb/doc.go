// Package shardpb holds the code that protoc generates from shard.proto, for the sharded store example.
// This package is not meant for programs to import.
package shardpb
