package checks

import (
	"go/ast"
	"go/token"
	"slices"
	"strings"
	"testing"
)

// pure lists the state machine's packages. They must not use a clock, socket, file, lock or
// goroutine, or any randomness that they are not given.
var pure = slices.Concat(
	internal("access", "allow", "balance", "gossip", "latency", "lists", "liveness", "patience", "records", "signature", "transfers", "view"),
	[]string{"pki", "proto/reason", "cmd/internal/serve/roster"},
)

// effects lists the standard packages that have side effects. Each includes its subpackages.
var effects = []string{"context", "io/ioutil", "log", "net", "os", "plugin", "runtime", "sync", "syscall", "testing", "unsafe"}

// clocks are the names of package time that read a clock or wait for one.
var clocks = []string{"After", "AfterFunc", "NewTicker", "NewTimer", "Now", "Since", "Sleep", "Tick", "Ticker", "Timer", "Until"}

// seeded are the names of math/rand and math/rand/v2 that do not draw from the global source.
var seeded = []string{"ChaCha8", "New", "NewChaCha8", "NewPCG", "NewSource", "NewZipf", "PCG", "Rand", "Source", "Source64", "Zipf"}

// limiter is the only third-party package that the state machine may use. A limiter holds just a
// count and a timestamp, but its methods that take no time argument read the clock.
const limiter = "golang.org/x/time/rate"

// limiterClockMethods are the methods of a limiter that read the clock.
var limiterClockMethods = []string{"Allow", "Reserve", "SetBurst", "SetLimit", "Tokens", "Wait", "WaitN"}

func isPure(pkg string) bool {
	return slices.ContainsFunc(pure, func(p string) bool { return inside(pkg, p) })
}

// purity checks that the non-test files of the pure packages have no side effects.
func purity(s source) []string {
	if !isPure(s.pkg()) || s.test() {
		return nil
	}
	complaints := effectful(s)
	names := s.names()
	ast.Inspect(s.file, func(n ast.Node) bool {
		if why := impure(n, names); why != "" {
			complaints = append(complaints, s.complain(n, "%s", why))
		}
		return true
	})
	return complaints
}

// effectful complains about the imports of a file.
func effectful(s source) []string {
	var complaints []string
	for _, spec := range s.file.Imports {
		if why := importProblem(importPath(spec)); why != "" {
			complaints = append(complaints, s.complain(spec, "imports %s: %s", importPath(spec), why))
		}
		if spec.Name != nil && spec.Name.Name == "." {
			complaints = append(complaints, s.complain(spec, "a dot import hides where names come from"))
		}
	}
	return complaints
}

// importProblem returns why a pure package may not import target, or "".
func importProblem(target string) string {
	first, _, _ := strings.Cut(target, "/")
	pkg, ours := strings.CutPrefix(target, module+"/")
	switch {
	case ours && !isPure(pkg):
		return "the state machine may import only pure packages"
	case target == limiter:
		return ""
	case !ours && strings.Contains(first, "."):
		return "the state machine may use only the standard library"
	case target == "net/netip" || target == "net/url" || target == "log/slog": // slog only for its values, through which secrets are redacted
		return ""
	case target == "crypto/rand":
		return "pass randomness as an argument"
	case slices.ContainsFunc(effects, func(e string) bool { return inside(target, e) }):
		return "the state machine must have no side effects"
	}
	return ""
}

// impure returns why a node of a syntax tree is not pure, or "".
func impure(n ast.Node, names map[string]string) string {
	switch n := n.(type) {
	case *ast.ChanType:
		return "a channel"
	case *ast.GoStmt:
		return "a go statement"
	case *ast.SelectStmt:
		return "a select"
	case *ast.SendStmt:
		return "a send"
	case *ast.UnaryExpr:
		if n.Op == token.ARROW {
			return "a receive"
		}
	case *ast.CallExpr:
		if f, ok := n.Fun.(*ast.Ident); ok && (f.Name == "print" || f.Name == "println") {
			return "prints"
		}
	case *ast.SelectorExpr:
		return impureName(n, names)
	}
	return ""
}

// impureName returns why a name from another package is not pure, or "".
func impureName(n *ast.SelectorExpr, names map[string]string) string {
	if names["rate"] == limiter && slices.Contains(limiterClockMethods, n.Sel.Name) {
		return n.Sel.Name + " of a limiter reads a clock: pass the time as an argument"
	}
	pkg, ok := n.X.(*ast.Ident)
	if !ok {
		return ""
	}
	name := n.Sel.Name
	switch names[pkg.Name] {
	case "time":
		if slices.Contains(clocks, name) {
			return "time." + name + ": pass the time as an argument"
		}
	case "math/rand", "math/rand/v2":
		if !slices.Contains(seeded, name) {
			return "rand." + name + " draws from the global source: pass randomness as an argument"
		}
	case "log/slog":
		if !strings.HasSuffix(name, "Value") && name != "LogValuer" {
			return "slog." + name + ": the state machine must not log"
		}
	case "fmt":
		if strings.HasPrefix(name, "Print") || strings.HasPrefix(name, "Scan") {
			return "fmt." + name + " reaches the terminal"
		}
	}
	return ""
}

func TestMachineIsPure(t *testing.T) {
	checkRepository(t, purity)
	sources, err := tree()
	if err != nil {
		t.Fatal(err)
	}
	for _, pkg := range pure {
		if !slices.ContainsFunc(sources, func(s source) bool { return s.pkg() == pkg && !s.test() }) {
			t.Errorf("%s: no source file: the rule has checked nothing there", pkg)
		}
	}
}

func TestPurityRuleRejectsViolations(t *testing.T) {
	const file = "pki/a.go"
	of := func(lines ...string) string { return "package a; " + strings.Join(lines, "\n") }
	checkSamples(t, purity, []sample{
		{"node/node.go", of(`import "os"`), nil},
		{"pki/a_test.go", of(`import "os"`), nil},
		{file, of(`import ("crypto/tls"; "io"; "net/netip"; "` + module + `/pki/vector")`), nil},
		{"node/internal/view/a.go", of(`import "` + module + `/node/internal/liveness"`), nil},
		{"node/internal/view/a.go", of(`import "` + module + `/node/internal/wire"`), []string{"node/internal/view/a.go:1: imports " + module + "/node/internal/wire: the state machine may import only pure packages"}},
		{file, of(`import "golang.org/x/net/trace"`), []string{"pki/a.go:1: imports golang.org/x/net/trace: the state machine may use only the standard library"}},
		{file, of(`import "golang.org/x/time/rate"`, `func f(l *rate.Limiter, t time.Time) { l.AllowN(t, 1)`, `l.Allow() }`), []string{"pki/a.go:3: Allow of a limiter reads a clock: pass the time as an argument"}},
		{file, of(`import "crypto/rand"`), []string{"pki/a.go:1: imports crypto/rand: pass randomness as an argument"}},
		{file, of(`import "net"`), []string{"pki/a.go:1: imports net: the state machine must have no side effects"}},
		{file, of(`import "net/http"`), []string{"pki/a.go:1: imports net/http: the state machine must have no side effects"}},
		{file, of(`import "os"`), []string{"pki/a.go:1: imports os: the state machine must have no side effects"}},
		{file, of(`import "sync/atomic"`), []string{"pki/a.go:1: imports sync/atomic: the state machine must have no side effects"}},
		{file, of(`import "context"`), []string{"pki/a.go:1: imports context: the state machine must have no side effects"}},
		{file, of(`import "log"`), []string{"pki/a.go:1: imports log: the state machine must have no side effects"}},
		{file, of(`import "log/slog"`, `func (secret) LogValue() slog.Value { return slog.StringValue("redacted") }`), nil},
		{file, of(`import "log/slog"`, `func f() { slog.Info("x") }`), []string{"pki/a.go:2: slog.Info: the state machine must not log"}},
		{file, of(`import . "time"`), []string{"pki/a.go:1: a dot import hides where names come from"}},
		{file, of(`import "time"`, `var limit = 3 * time.Second`), nil},
		{file, of(`import "time"`, `var a = time.Now()`), []string{"pki/a.go:2: time.Now: pass the time as an argument"}},
		{file, of(`import clock "time"`, `var now = clock.Now`), []string{"pki/a.go:2: time.Now: pass the time as an argument"}},
		{file, of(`import "time"`, `func f(t time.Time) { time.Since(t)`, `time.Until(t)`, `time.Sleep(1)`, `time.AfterFunc(1, nil) }`), []string{
			"pki/a.go:2: time.Since: pass the time as an argument",
			"pki/a.go:3: time.Until: pass the time as an argument",
			"pki/a.go:4: time.Sleep: pass the time as an argument",
			"pki/a.go:5: time.AfterFunc: pass the time as an argument",
		}},
		{file, of(`import "time"`, `type a struct { t *time.Timer }`), []string{"pki/a.go:2: time.Timer: pass the time as an argument"}},
		{file, of(`import "math/rand/v2"`, `func f(r *rand.Rand) int { return r.IntN(3) }`), nil},
		{file, of(`import "math/rand/v2"`, `var a = rand.IntN(3)`), []string{"pki/a.go:2: rand.IntN draws from the global source: pass randomness as an argument"}},
		{file, of(`import "math/rand"`, `var a = rand.Perm`), []string{"pki/a.go:2: rand.Perm draws from the global source: pass randomness as an argument"}},
		{file, of(`type a struct { c chan int }`), []string{"pki/a.go:1: a channel"}},
		{file, of(`func f(c <-chan int) {`, `<-c }`), []string{"pki/a.go:1: a channel", "pki/a.go:2: a receive"}},
		{file, of(`func f() {`, `go f()`, `select {} }`), []string{"pki/a.go:2: a go statement", "pki/a.go:3: a select"}},
		{file, of(`import "fmt"`, `func f() { fmt.Println()`, `println() }`), []string{"pki/a.go:2: fmt.Println reaches the terminal", "pki/a.go:3: prints"}},
	})
}
