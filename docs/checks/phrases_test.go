package checks

import (
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"testing"
)

// phraseFiles may match the text of a message: the first for released versions of g2g, and the second for libraries.
var phraseFiles = []string{"proto/reason/released.go", "node/internal/base/libtext.go"}

var (
	// messageNames matches the fields and functions that yield the text of an error, a status, an event or advice.
	messageNames = regexp.MustCompile(`^(Get)?(\w*Error|Message|Detail|Advice|Hint)$`)
	// matcherNames matches the functions of packages strings, slices and regexp that search text.
	matcherNames = regexp.MustCompile(`^(Contains|(Has|Cut|Trim)(Prefix|Suffix)|Cut|(Last)?Index|Split\w*|EqualFold|(Match|Find\w*)String\w*)$`)
	// wordless matches a literal of only spaces and colons, with which a caller joins names that it already knows.
	wordless = regexp.MustCompile(`^"[ :]*"$`)
)

const matchesText = "matches the text of a message: use a reason.Code or a typed error, or add the phrase to package reason or to base/libtext.go"

// noTextMatching forbids product code to search a message or to compare it with a phrase. It works without types, so it
// follows a message through local variables, but not into another function.
func noTextMatching(s source) (complaints []string) {
	if s.test() || s.generated() || slices.Contains(phraseFiles, s.path) || slices.Contains(testOnly, s.pkg()) {
		return nil
	}
	for _, decl := range s.file.Decls {
		m := messages{packages: s.names(), variables: map[string]bool{}}
		for n := range ast.Preorder(decl) {
			if assign, ok := n.(*ast.AssignStmt); ok && len(assign.Lhs) == len(assign.Rhs) {
				m.track(assign)
			}
			if m.matchedBy(n) {
				complaints = append(complaints, s.complain(n, matchesText))
			}
		}
	}
	return slices.Compact(complaints)
}

// messages knows which expressions of one declaration are messages.
type messages struct {
	packages  map[string]string
	variables map[string]bool
}

func (m messages) track(assign *ast.AssignStmt) {
	for i, target := range assign.Lhs {
		if name, ok := target.(*ast.Ident); ok && m.has(assign.Rhs[i]) {
			m.variables[name.Name] = true
		}
	}
}

func (m messages) has(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.Ident:
		return m.variables[e.Name]
	case *ast.SliceExpr:
		return m.has(e.X)
	case *ast.CallExpr:
		return m.has(e.Fun)
	case *ast.SelectorExpr:
		if pkg, ok := e.X.(*ast.Ident); ok && m.packages[pkg.Name] != "" { // health.Error, for one, is a severity
			return slices.Contains([]string{"cli.Reason", "nodeerr.Plain", "libtext.Plain", "libtext.DialError"}, pkg.Name+"."+e.Sel.Name)
		}
		return messageNames.MatchString(e.Sel.Name)
	}
	return false
}

func (m messages) matchedBy(n ast.Node) bool {
	switch n := n.(type) {
	case *ast.CallExpr:
		f, ok := n.Fun.(*ast.SelectorExpr)
		return ok && matcherNames.MatchString(f.Sel.Name) && slices.ContainsFunc(n.Args, m.has) && !joinsNames(n.Args[len(n.Args)-1])
	case *ast.BinaryExpr:
		compares := n.Op == token.EQL || n.Op == token.NEQ
		return compares && m.has(n.X) != m.has(n.Y) && !isEmpty(n.X) && !isEmpty(n.Y)
	case *ast.SwitchStmt:
		return m.has(n.Tag)
	}
	return false
}

// joinsNames reports whether e is like name+": ". A caller looks for that to avoid printing the name twice.
func joinsNames(e ast.Expr) bool {
	sum, ok := e.(*ast.BinaryExpr)
	if !ok {
		return false
	}
	for n := range ast.Preorder(sum) {
		if literal, ok := n.(*ast.BasicLit); ok && !wordless.MatchString(literal.Value) {
			return false
		}
	}
	return true
}

func isEmpty(e ast.Expr) bool {
	if name, ok := e.(*ast.Ident); ok {
		return name.Name == "nil"
	}
	literal, ok := e.(*ast.BasicLit)
	return ok && literal.Value == `""`
}

func TestProductCodeDoesNotMatchMessages(t *testing.T) { checkRepository(t, noTextMatching) }

func TestTextMatchingRuleRejectsViolations(t *testing.T) {
	for body, rejected := range map[string]bool{
		`strings.Contains(err.Error(), "x")`:                             true,
		`text := status.Convert(err).Message(); strings.Cut(text, "; ")`: true,
		`pattern.MatchString(e.GetDetail())`:                             true,
		`strings.HasSuffix(r.Error, "found "+id)`:                        true,
		`_ = s.Message() == stopping`:                                    true,
		`switch err.Error() {}`:                                          true,
		`_ = r.Error != ""`:                                              false,
		`_ = err.Error() != last.Error()`:                                false,
		`strings.HasPrefix(err.Error(), command+": ")`:                   false,
		`strings.Cut(r.Service, "?")`:                                    false,
	} {
		text := "package a; func f() { " + body + " }"
		var want []string
		if rejected {
			want = []string{"cmd/a.go:1: " + matchesText}
		}
		checkSamples(t, noTextMatching, []sample{{"cmd/a.go", text, want}, {"cmd/a_test.go", text, nil}, {phraseFiles[0], text, nil}})
	}
}
