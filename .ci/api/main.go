// Command api checks that a program that follows the manual of an earlier tree still compiles with the current tree. It
// compares the Go names that this manual shows, and prints the changes that the current changelog does not name.
//
// A type that the manual does not name may be moved or renamed freely, even if a documented name exposes it. It must
// keep the fields and methods that the manual shows.
package main

import (
	"errors"
	"fmt"
	"os"
	"slices"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: api OLD-TREE NEW-TREE")
		os.Exit(2)
	}

	changes, err := check(os.Args[1], os.Args[2])
	if err != nil {
		fmt.Fprintln(os.Stderr, "api:", err)
		os.Exit(1)
	}
	for _, c := range changes {
		fmt.Printf("%s; keep it, or name `%s` in %s\n", c, lastTwo(c.name), changelogFile)
	}
	if len(changes) > 0 {
		os.Exit(1)
	}
}

// check returns the incompatible changes to documented names that the changelog does not name.
func check(oldDir, newDir string) ([]change, error) {
	was, wasErr := load(oldDir)
	now, nowErr := load(newDir)
	shown, manualErr := readManual(oldDir)
	named, changelogErr := readChangelog(newDir)
	if err := errors.Join(wasErr, nowErr, manualErr, changelogErr); err != nil {
		return nil, err
	}

	c := newComparison(was.module, now, shown)
	for _, path := range was.importable {
		c.pkg(was.checked[path])
	}
	if len(c.seen) == 0 {
		return nil, fmt.Errorf("the manual in %s shows no Go name", oldDir)
	}
	return slices.DeleteFunc(c.changes, func(c change) bool { return named[lastTwo(c.name)] }), nil
}
