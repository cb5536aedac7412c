//go:build !linux

package store

import "go.etcd.io/bbolt"

// readAhead does nothing on this system.
func readAhead(*bbolt.Tx) (stop func()) { return func() {} }
