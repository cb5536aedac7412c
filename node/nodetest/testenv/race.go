//go:build race

package testenv

// Race reports whether the race detector is on. It makes cryptography about ten times slower, so
// tests reduce their load.
const Race = true
