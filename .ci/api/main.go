// Command api checks that a module's public API stays compatible. It reads an earlier tree and
// writes a Go program that uses every exported name of the given packages, and of the module's
// other types that those expose. If the current tree compiles that program, code written for the
// earlier tree still compiles, even if a type has moved behind an alias. When run, the program
// reports the constants and struct tags that have changed.
package main

import (
	"fmt"
	"os"
)

// differs lists the constants that may change their value and the interfaces that may gain methods,
// with the reasons.
var differs = map[string]string{
	"pki.MaxToken":                "a bound that may rise",
	"fanout.MaxQuestion":          "a bound that may rise",
	"fanout.MaxAnswer":            "a bound that may rise",
	"adminpb.AdminClient":         "has every call of the service; programs get theirs from NewAdminClient",
	"gossippb.GossipClient":       "has every call of the service; programs get theirs from NewGossipClient",
	"gossippb.RegistrationClient": "has every call of the service; programs get theirs from NewRegistrationClient",
}

func main() {
	if len(os.Args) < 3 {
		fmt.Fprintln(os.Stderr, "usage: api TREE PACKAGE... >program.go")
		os.Exit(2)
	}
	text, err := program(os.Args[1], os.Args[2:])
	if err != nil {
		fmt.Fprintln(os.Stderr, "api:", err)
		os.Exit(1)
	}
	fmt.Print(text)
}

// program returns the program for the packages of a tree, each given as ./DIR.
func program(tree string, packages []string) (string, error) {
	public, module, err := load(tree, packages)
	if err != nil {
		return "", err
	}
	w := newWriter(module)
	for _, p := range public {
		for _, name := range p.Scope().Names() {
			w.object(p.Scope().Lookup(name))
		}
	}
	return w.program()
}
