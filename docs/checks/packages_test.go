package checks

import (
	"slices"
	"strings"
	"testing"
)

// publicPackages lists the packages that are meant for programs. See reference/compatibility.md.
var publicPackages = []string{
	"node", "node/config", "node/fanout", "node/monitor", "node/nodetest", "pki", "proto/adminpb", "proto/gossippb",
}

const notForPrograms = "This package is not meant for programs to import."

// importable reports whether the file is part of a package that another module can import.
func (s source) importable() bool {
	elements := strings.Split(s.pkg(), "/")
	return !s.test() && s.file.Name.Name != "main" && !slices.Contains(elements, "internal") && !slices.Contains(elements, "testdata")
}

// audience checks that the first paragraph of an importable package's comment contains
// notForPrograms, unless the package is public.
func audience(s source) []string {
	if !s.importable() || s.file.Doc == nil {
		return nil
	}
	first, _, _ := strings.Cut(s.file.Doc.Text(), "\n\n")
	warns := strings.Contains(strings.Join(strings.Fields(first), " "), notForPrograms)
	switch public := slices.Contains(publicPackages, s.pkg()); {
	case public && warns:
		return []string{s.complain(s.file.Doc, "the package is public, but its comment says: %s", notForPrograms)}
	case !public && !warns:
		return []string{s.complain(s.file.Doc, "the first paragraph must say: %s", notForPrograms)}
	}
	return nil
}

func TestOnlyPublicPackagesAreMeantForPrograms(t *testing.T) {
	documented := map[string]bool{}
	checkRepository(t, func(s source) []string {
		if s.importable() {
			documented[s.pkg()] = documented[s.pkg()] || s.file.Doc != nil
		}
		return audience(s)
	})
	for pkg, ok := range documented {
		if !ok {
			t.Errorf("%s has no package comment", pkg)
		}
	}
}

func TestAudienceRuleRejectsViolations(t *testing.T) {
	const plain, warning = "// Package a adds.\n", "// " + notForPrograms + "\n"
	missing := []string{"node/a/a.go:1: the first paragraph must say: " + notForPrograms}
	checkSamples(t, audience, []sample{
		{"node/a/a.go", plain + "package a", missing},
		{"node/a/a.go", plain + "//\n" + warning + "package a", missing},
		{"node/a/a.go", plain + warning + "package a", nil},
		{"node/a/a.go", plain + "package main", nil},
		{"node/a/a_test.go", plain + "package a", nil},
		{"node/internal/a/a.go", plain + "package a", nil},
		{"pki/a.go", plain + "package pki", nil},
		{"pki/a.go", plain + warning + "package pki", []string{"pki/a.go:1: the package is public, but its comment says: " + notForPrograms}},
	})
}
