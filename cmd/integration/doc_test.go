// Package integration tests commands through the whole command tree, in the test's own process. It holds only tests, so
// it adds no API.
//
// A test belongs here if it runs a command line, usually with run in run_test.go. Test a command's helpers in its own
// package under cmd/internal, and what needs a separate g2g process in cmd/e2e.
package integration
