package checks

import (
	"go/ast"
	"testing"
)

// noSleep forbids tests to sleep on the wall clock, including on a timer that nothing can
// interrupt. Files that use testing/synctest or testutil.Bubble are exempt, because their clock is virtual.
func noSleep(s source) []string {
	names := s.names()
	if !s.test() || names["synctest"] == "testing/synctest" || usesBubble(s.file) {
		return nil
	}
	var complaints []string
	ast.Inspect(s.file, func(n ast.Node) bool {
		for _, nap := range sleeps(n, names) {
			complaints = append(complaints, s.complain(nap, "sleeps on the wall clock: wait for a condition, or use testing/synctest"))
		}
		return true
	})
	return complaints
}

// usesBubble reports whether the file refers to testutil.Bubble.
func usesBubble(file *ast.File) bool {
	for n := range ast.Preorder(file) {
		sel, ok := n.(*ast.SelectorExpr)
		if !ok || sel.Sel.Name != "Bubble" {
			continue
		}
		if pkg, ok := sel.X.(*ast.Ident); ok && pkg.Name == "testutil" {
			return true
		}
	}
	return false
}

// sleeps finds uses of time.Sleep, and statements that consist only of <-time.After(...). In a
// select, that is a timeout and is allowed.
func sleeps(n ast.Node, names map[string]string) []ast.Node {
	var found []ast.Node
	switch n := n.(type) {
	case *ast.SelectorExpr:
		if fromTime(n, "Sleep", names) {
			found = append(found, n)
		}
	case *ast.BlockStmt:
		for _, stmt := range n.List {
			if awaitsTime(stmt, names) {
				found = append(found, stmt)
			}
		}
	}
	return found
}

// awaitsTime reports whether a statement consists only of <-time.After(...). names maps package names to import paths.
func awaitsTime(stmt ast.Stmt, names map[string]string) bool {
	expr, ok := stmt.(*ast.ExprStmt)
	if !ok {
		return false
	}
	receive, ok := expr.X.(*ast.UnaryExpr)
	if !ok {
		return false
	}
	call, ok := receive.X.(*ast.CallExpr)
	return ok && fromTime(call.Fun, "After", names)
}

// fromTime reports whether an expression is the given name from package time.
func fromTime(expr ast.Expr, name string, names map[string]string) bool {
	sel, ok := expr.(*ast.SelectorExpr)
	if !ok || sel.Sel.Name != name {
		return false
	}
	pkg, ok := sel.X.(*ast.Ident)
	return ok && names[pkg.Name] == "time"
}

func TestNoTestSleeps(t *testing.T) { checkRepository(t, noSleep) }

func TestSleepRuleRejectsViolations(t *testing.T) {
	const why = "sleeps on the wall clock: wait for a condition, or use testing/synctest"
	checkSamples(t, noSleep, []sample{
		{"cmd/a.go", "package a; import \"time\"\nfunc f() { time.Sleep(1) }", nil},
		{"cmd/a_test.go", "package a; import \"time\"\nfunc f() { time.Sleep(1) }", []string{"cmd/a_test.go:2: " + why}},
		{"cmd/a_test.go", "package a; import t \"time\"\nvar f = t.Sleep", []string{"cmd/a_test.go:2: " + why}},
		{"cmd/a_test.go", "package a; import \"time\"\nfunc f() { <-time.After(1) }", []string{"cmd/a_test.go:2: " + why}},
		{"cmd/a_test.go", "package a; import \"time\"\nfunc f() { select { case <-c: case <-time.After(1): t.Fatal() } }", nil},
		{"cmd/a_test.go", "package a; import (\"time\"; \"testing/synctest\")\nfunc f() { synctest.Wait(); time.Sleep(1) }", nil},
		{"node/a_test.go", "package a; import \"time\"\nfunc f() { testutil.Bubble(t, g); time.Sleep(1) }", nil},
	})
}
