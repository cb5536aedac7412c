// Package integration tests complete nodes through package node. It holds only tests, so it adds no API.
//
// A test belongs here if it needs a running node. Most start from runNetwork in harness_test.go, and run real gRPC, TLS and
// data directories over an in-memory network, in virtual time. They reach a node's private parts through package
// instance. Test what needs no node beside its source, and what needs a g2g process in cmd/e2e.
//
// Networks in virtual time run in parallel and without fsync. Call parallel(t) instead of t.Parallel, or serial(t) in a
// test that measures the heap. store.InjectFaults affects only the directory that it is given.
package integration
