// Command api checks that a module's API stays compatible. It compares every exported name in the
// importable packages of an earlier tree with the current tree, and every type of the module that
// those names expose. It prints the changes that can break a program.
//
// A type that programs can name may move behind an alias. An internal or unexported type may be
// moved or renamed freely, but must keep its exported fields and methods.
package main

import (
	"fmt"
	"os"
	"strings"
)

// differs lists the constants that may change their value and the interfaces that may gain methods,
// with the reasons.
var differs = map[string]string{
	"pki.MaxToken":                "a bound that may rise",
	"fanout.MaxQuestion":          "a bound that may rise",
	"fanout.MaxAnswer":            "a bound that may rise",
	"view.Features":               "has the flag of every feature that this version supports",
	"sim.Language":                "is help text, which describes every statement that this version supports",
	"adminpb.AdminClient":         "has every call of the service; programs get theirs from NewAdminClient",
	"gossippb.GossipClient":       "has every call of the service; programs get theirs from NewGossipClient",
	"gossippb.RegistrationClient": "has every call of the service; programs get theirs from NewRegistrationClient",
}

func main() {
	if len(os.Args) < 4 {
		fmt.Fprintln(os.Stderr, "usage: api OLD-TREE NEW-TREE PATTERN...")
		os.Exit(2)
	}
	packages, changes, err := check(os.Args[1], os.Args[2], os.Args[3:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "api:", err)
		os.Exit(1)
	}
	if len(changes) > 0 {
		fmt.Println(strings.Join(changes, "\n"))
		os.Exit(1)
	}
	fmt.Println("compatible packages:", packages)
}

// check compares the importable packages that match the patterns in the old tree. It returns their
// number and their incompatible changes.
func check(oldDir, newDir string, patterns []string) (packages int, changes []string, err error) {
	was, err := load(oldDir, patterns...)
	if err != nil {
		return 0, nil, err
	}
	now, err := load(newDir, "./...")
	if err != nil {
		return 0, nil, err
	}
	c := newComparison(was.module, now)
	for _, path := range was.importable {
		c.pkg(was.checked[path])
	}
	return len(was.importable), c.changes, nil
}
