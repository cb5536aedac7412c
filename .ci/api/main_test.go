package main

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

const before = `package p

import (
	"time"

	"example.com/m/inner"
)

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

func Sum[N ~int | ~uint](n N) {}

type Hook func(done chan bool, key [4]byte, pair struct{ A int }, s interface{ Stop() }, set Set[int], d time.Duration)
`

const beforeInner = `package inner

type Place struct{ X, Y int }

func (Place) Far() bool { return false }

func Unreached() {}
`

// Package q exposes types that programs cannot name.
const beforeQ = `package q

import "example.com/m/internal/engine"

type Stats = engine.Counts

type Car struct{ *base }

type base struct{ Wheels int }

func (*base) Honk() {}

type handle struct{ ID int }

func Take() handle { return handle{} }

func Give(handle) {}

func Start(size int, log engine.Logger) map[string][]*engine.Motor { return nil }
`

const beforeEngine = `package engine

type Counts struct{ Calls int ` + "`json:\"calls\"`" + ` }

type Logger interface{ Log() }

type Motor struct {
	Next  *Motor
	Speed int
}

func (*Motor) Parts() box[part] { return box[part]{} }

type box[E any] struct{ First E }

type part struct{ Weight int }

func Private() {}
`

const beforeNode = `package node

type Shell struct{ Pearl, Unshown int }

func (Shell) Quiet() {}

func Bare() Shell { return Shell{} }

func Sample() {}

func Secret() {}
`

const readme = "Secret is prose, but `Bare` and `Pearl` are code.\n"

const guide = "```go\n" + `
p.Bound p.Kind p.Word p.Fault p.Options p.Inner p.Store p.Set p.Open p.Merge p.Sum p.Hook inner.Place inner.Unreached
q.Stats q.Car q.Take q.Give q.Start
Name Depth Valid Get Keys Has X Y Far Wheels Honk ID Calls Log Next Speed Parts First Weight
` + "```\n"

var module = map[string]string{
	"go.mod":                    "module example.com/m\n\ngo 1.27\n",
	"main.go":                   "package main\n\nfunc Private() {}\n\nfunc main() {}\n",
	"p/p.go":                    before,
	"inner/inner.go":            beforeInner,
	"q/q.go":                    beforeQ,
	"internal/engine/engine.go": beforeEngine,
	"node/node.go":              beforeNode,
	"README.md":                 readme,
	"docs/programs.md":          guide,
	"docs/internals/design.md":  "`node.Secret` is not for users.\n",
	"docs/changelog.md":         "# Changelog\n\n## 2\n\n| Soon | Step |\n\n## 1\n\n| Earlier | |\n",
	"node/example/a/main.go":    "package main\n\n// node.Sample\nfunc main() {}\n",
	"tests/only_test.go":        "package tests\n",
}

// A change is reported if it breaks a program that follows the manual, unless the changelog names it.
func TestChanges(t *testing.T) {
	for _, c := range []struct {
		name  string
		edits []string // pairs: text in the files or their paths, and its replacement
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
			"p.Fault is gone", "p.Options is no longer comparable", "p.Options.Valid needs a pointer", "p.Options.Set is func", "p.Store has gained the method Put",
			"p.Set.Keys is map[K]string", "p.Open is func", "p.Merge is func", "inner.Place.Y is gone", "inner.Place.Far is gone",
		}},
		{"values", []string{"= 8", "= 9", `"kind"`, `"sort"`, `json:"name"`, `json:"title"`, "\tInner\n", "\tInner Inner\n"}, []string{
			"p.Bound is 9, was 8", `p.Kind is "sort", was "kind"`, `p.Options.Name has the tag json:"title", had json:"name"`, "p.Options.Inner has changed whether",
			"p.Options.Depth is gone",
		}},
		{"kinds", []string{"Bound      = 8", "Bound int = 8", "var Fault error", "type Fault = error", "~int | ~uint", "~int"}, []string{
			"p.Bound is int, was untyped int", "p.Fault is type", "p.Sum has another constraint on N",
		}},
		{"promoted field", []string{"\tPlace inner.Place\n", "", "Depth int", "Depth int; Place inner.Place"}, []string{"p.Options.Place is promoted"}},
		{"channel", []string{"chan bool", "<-chan bool"}, []string{"p.Hook is"}},
		{"array", []string{"[4]byte", "[5]byte"}, []string{"p.Hook is"}},
		{"unnamed struct", []string{"A int", "B int"}, []string{"p.Hook is"}},
		{"unnamed interface", []string{"Stop()", "Halt()"}, []string{"p.Hook is"}},
		{"type argument", []string{"Set[int]", "Set[uint]"}, []string{"p.Hook is"}},
		{"type of another module", []string{"time.Duration", "time.Month"}, []string{"p.Hook is"}},
		{"another package", []string{"Unreached", "unreached"}, []string{"inner.Unreached is gone"}},
		{"package moves", []string{"node/", "internal/node/"}, []string{"node.Bare is gone", "node.Sample is gone"}},
		{"undocumented", []string{"Secret", "Other", "Unshown", "Renamed", "Quiet()", "Quiet(int)", "Shell", "Case"}, nil},
		{"member of an undocumented type", []string{"Pearl", "Sand"}, []string{"node.Shell.Pearl is gone"}},
		{"named in the changelog", []string{"Bare", "Plain", "Pearl", "Sand", "Soon", "`node.Bare` and `Shell.Pearl` are gone"}, nil},
		{"named vaguely", []string{"Bare", "Plain", "Soon", "node.Bare, `Bare` and `node.Barely` are gone"}, []string{"node.Bare is gone"}},
		{"named only in a step", []string{"Bare", "Plain", "Step", "Use `node.Bare`"}, []string{"node.Bare is gone"}},
		{"named for an earlier release", []string{"Bare", "Plain", "Earlier", "`node.Bare` is gone"}, []string{"node.Bare is gone"}},
		{"hidden types move", []string{
			"internal/engine", "internal/sub/engine", "Motor", "Drive", "handle", "Handle", "base", "chassis", "box", "crate", "Private", "private",
		}, nil},
		{"hidden types change", []string{
			"internal/engine", "internal/sub/engine", "Wheels", "wheels", "Honk", "honk", "ID int", "ID []int", `"calls"`, `"n"`,
			"Log()", "Log(); Flush()", "Speed int", "Speed uint", "First E", "Last E", "Weight", "Mass",
		}, []string{
			"q.Car.Wheels is gone", "q.Car.Honk is gone", "q.handle.ID is []int", "q.handle is no longer comparable", "engine.Counts.Calls has the tag",
			"engine.Logger has gained the method Flush", "engine.Motor.Speed is uint", "engine.box.First is gone", "engine.part.Weight is gone",
		}},
		{"hidden method", []string{"Parts()", "Parts(int)"}, []string{"engine.Motor.Parts is func(int)"}},
		{"beside a hidden type", []string{"size int", "size uint"}, []string{"q.Start is func"}},
		{"hidden type splits", []string{"func Give(handle)", "type other handle\n\nfunc Give(other)"}, []string{"q.Take is func"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			expect(t, c.edits, c.want)
		})
	}
}

func TestCheckingNothingIsAnError(t *testing.T) {
	if _, err := check(edited(t, readme, "", guide, "", "node.Sample", ""), edited(t)); err == nil {
		t.Error("got no error for a manual that shows no name")
	}
}

// expect checks that editing the module causes exactly the wanted reports.
func expect(t *testing.T, edits, want []string) {
	t.Helper()
	changes, err := check(edited(t), edited(t, edits...))
	if err != nil {
		t.Fatal(err)
	}
	got := fmt.Sprint(changes)
	if len(changes) != len(want) {
		t.Errorf("want %d changes, got\n%s", len(want), got)
	}
	for _, text := range want {
		if !strings.Contains(got, text) {
			t.Errorf("%q is not in\n%s", text, got)
		}
	}
}

// edited writes the module with the edits applied, and returns its directory.
func edited(t *testing.T, edits ...string) string {
	dir, edit := t.TempDir(), strings.NewReplacer(edits...)
	for name, text := range module {
		write(t, dir, edit.Replace(name), edit.Replace(text))
	}
	return dir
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
