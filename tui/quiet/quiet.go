// Package quiet prevents bubbletea from querying the terminal's background color at program
// startup. It must import nothing but os.
// This package is not meant for programs to import.
//
// bubbletea v1 sends the query from an init function (tea_init.go). Every command in a program that
// links bubbletea would therefore write to the terminal and wait up to five seconds for a reply,
// even if it never shows a dashboard. bubbletea skips the query when TERM is "dumb", so this
// package sets that value temporarily.
//
// This relies on initialization order. Go initializes packages in import path order as soon as
// their dependencies are ready. This package imports only os, so it runs before
// golang.org/x/sys/unix, which bubbletea depends on.
package quiet

import "os"

const name = "TERM"

var original, wasSet = hide()

// hide sets TERM to "dumb". It returns the original value, and whether there was one.
func hide() (string, bool) {
	value, set := os.LookupEnv(name)
	_ = os.Setenv(name, "dumb") // cannot fail: the name is valid
	return value, set
}

// Restore resets TERM to its original value. Call it after bubbletea is initialized, from an init
// function in a package that imports bubbletea.
func Restore() {
	if wasSet {
		_ = os.Setenv(name, original)
	} else {
		_ = os.Unsetenv(name)
	}
}
