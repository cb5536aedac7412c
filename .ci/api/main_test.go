package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const before = `package p

import "example.com/m/inner"

const (
	Bound      = 8
	Kind Word = "kind"
)

type Word string

var Fault error

type Options struct {
	Name  string ` + "`json:\"name\"`" + `
	Place inner.Place
	Inner
}

type Inner struct{ Depth int }

func (Options) Valid() bool { return true }

func (*Options) Set(name string) {}

type Store interface{ Get(key string) []byte }

type Set[K comparable] struct{ Keys map[K]Word }

func (s *Set[K]) Has(key K) bool { return false }

func Open(dir string) (*Options, error) { return nil, nil }

func Merge[T any](list []T) (value T) { return value }

// The compiler names the results of a function that returns from a range over a function.
func First(all func(func(int) bool)) (int, bool) {
	for n := range all {
		return n, true
	}
	return 0, false
}

func (Word) First(all func(func(int) bool)) (int, bool) {
	for n := range all {
		return n, true
	}
	return 0, false
}
`

const beforeInner = `package inner

type Place struct{ X, Y int }

func (Place) Far() bool { return false }
`

// Whatever would break a program is named; what leaves programs alone is not.
func TestChanges(t *testing.T) {
	for _, c := range []struct {
		name  string
		edits []string // pairs: what stands in the files, what takes its place
		want  []string
	}{
		{"additions", []string{
			"Place inner.Place", "Place inner.Place\n\tMore int",
			"func Open(", "func Close() {}\n\nfunc Open(",
			"type Place struct{ X, Y int }\n\nfunc (Place)", "type Place = moved\n\ntype moved struct{ X, Y, Z int }\n\nfunc (moved)",
		}, nil},
		{"types", []string{
			"var Fault", "var Faults",
			"Place inner.Place", "Place inner.Place\n\tMore []int",
			"(Options) Valid", "(*Options) Valid",
			"Set(name string)", "Set(name string, more ...int)",
			"Get(key string) []byte", "Get(key string) []byte; Put()",
			"map[K]Word", "map[K]string",
			"Open(dir string)", "Open(dir Word)",
			"[T any](list []T)", "[T any](list ...T)",
			"X, Y int", "X int",
			") Far()", ") Near()",
		}, []string{
			"undefined: p.Fault", "p.Options does not satisfy comparable", "p.Options.Valid", "(*p.Options).Set", "missing method Put", "v.Keys", "p.Open",
			"p.Merge", "v.Y undefined", "(inner.Place).Far undefined",
		}},
		{"values", []string{"= 8", "= 9", `"kind"`, `"sort"`, `json:"name"`, `json:"title"`, "\tInner\n", "\tInner Inner\n"}, []string{
			"p.Bound is 9, was 8", "p.Kind is sort, was kind", `p.Options.Name is json:"title", was json:"name"`, "whether p.Options.Inner is embedded is false, was true",
		}},
	} {
		t.Run(c.name, func(t *testing.T) {
			got := changed(t, strings.NewReplacer(c.edits...))
			if len(c.want) == 0 && got != "" {
				t.Errorf("complaints about nothing:\n%s", got)
			}
			for _, want := range c.want {
				if !strings.Contains(got, want) {
					t.Errorf("%q is not in\n%s", want, got)
				}
			}
		})
	}
}

// changed writes the program for a module, edits the module, and returns what is said of the program then.
func changed(t *testing.T, edit *strings.Replacer) string {
	dir := t.TempDir()
	write(t, dir, "go.mod", "module example.com/m\n\ngo 1.26\n")
	write(t, dir, "p/p.go", before)
	write(t, dir, "inner/inner.go", beforeInner)
	text, err := program(dir, []string{"./p"})
	if err != nil {
		t.Fatal(err)
	}
	write(t, dir, "p/p.go", edit.Replace(before))
	write(t, dir, "inner/inner.go", edit.Replace(beforeInner))
	write(t, dir, "main.go", text)
	c := exec.Command("go", "run", "-gcflags=-e", ".")
	c.Dir = dir
	out, err := c.CombinedOutput()
	if (err != nil) != (len(out) > 0) {
		t.Fatalf("%v with the output %q", err, out)
	}
	return string(out)
}

func write(t *testing.T, dir, name, text string) {
	t.Helper()
	name = filepath.Join(dir, name)
	if err := os.MkdirAll(filepath.Dir(name), 0o700); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}
