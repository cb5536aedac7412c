// Package base holds utilities that know nothing of the protocol: select statements, running tasks, bounded caches, byte
// rates, interim results, recovery from panics, and the errors of libraries and operating systems.
package base
