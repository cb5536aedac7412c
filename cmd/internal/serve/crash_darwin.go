package serve

import "syscall"

// handleCrashes disables core dumps, which would contain the node's keys.
func handleCrashes() error { return syscall.Setrlimit(syscall.RLIMIT_CORE, &syscall.Rlimit{}) }
