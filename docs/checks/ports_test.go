package checks

import (
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
)

// fixedPort matches a port other than 0 at the end of an address.
var fixedPort = regexp.MustCompile(`:0*[1-9][0-9]*$`)

// ports forbids tests to listen on a fixed port. It checks the arguments of functions named
// Listen..., fields and variables named Listen or Register, and the values of the flags with those
// names. The tests of the configuration are exempt, because they only parse such values.
func ports(s source) []string {
	if !s.test() || s.pkg() == "node/config" || s.pkg() == "docs/checks" {
		return nil
	}
	var complaints []string
	ast.Inspect(s.file, func(n ast.Node) bool {
		for _, address := range fixedListenAddresses(n) {
			complaints = append(complaints, s.complain(address, "listens on the fixed port of %s: use port 0 and read the assigned port", address.Value))
		}
		return true
	})
	return complaints
}

// fixedListenAddresses lists the addresses with a fixed port that one node of a syntax tree listens on.
func fixedListenAddresses(n ast.Node) []*ast.BasicLit {
	switch n := n.(type) {
	case *ast.CallExpr:
		if strings.HasPrefix(lastName(n.Fun), "Listen") {
			return fixedPorts(n.Args)
		}
		return afterFlag(n.Args)
	case *ast.CompositeLit:
		return afterFlag(n.Elts)
	case *ast.KeyValueExpr:
		if isListenField(n.Key) {
			return fixedPorts([]ast.Expr{n.Value})
		}
	case *ast.AssignStmt:
		if len(n.Lhs) == len(n.Rhs) && slices.ContainsFunc(n.Lhs, isListenField) {
			return fixedPorts(n.Rhs)
		}
	}
	return nil
}

// isListenField reports whether an expression names a field or variable that holds a listen address.
func isListenField(name ast.Expr) bool {
	return slices.Contains([]string{"Listen", "Register"}, lastName(name))
}

// lastName returns the last name in a chain of selectors.
func lastName(expr ast.Expr) string {
	switch e := expr.(type) {
	case *ast.Ident:
		return e.Name
	case *ast.SelectorExpr:
		return e.Sel.Name
	}
	return ""
}

// text returns the value of a string literal, and the literal. If expr is anything else, the literal is nil.
func text(expr ast.Expr) (string, *ast.BasicLit) {
	lit, ok := expr.(*ast.BasicLit)
	if !ok || lit.Kind != token.STRING {
		return "", nil
	}
	value, err := strconv.Unquote(lit.Value)
	if err != nil {
		return "", nil
	}
	return value, lit
}

// fixedPorts returns the string literals among exprs that end in a fixed port.
func fixedPorts(exprs []ast.Expr) []*ast.BasicLit {
	var found []*ast.BasicLit
	for _, expr := range exprs {
		if value, lit := text(expr); lit != nil && fixedPort.MatchString(value) {
			found = append(found, lit)
		}
	}
	return found
}

// afterFlag lists the fixed ports given to the flags that listen, as one argument or as two.
func afterFlag(args []ast.Expr) []*ast.BasicLit {
	var found []*ast.BasicLit
	previous := ""
	for _, arg := range args {
		value, lit := text(arg)
		flag, flagValue, _ := strings.Cut(value, "=")
		if lit != nil && (flagListens(previous) && fixedPort.MatchString(value) ||
			flagListens(flag) && fixedPort.MatchString(flagValue)) {
			found = append(found, lit)
		}
		previous = value
	}
	return found
}

func flagListens(flag string) bool { return flag == "--listen" || flag == "--register" }

func TestNoTestUsesAFixedPort(t *testing.T) { checkRepository(t, ports) }

func TestPortsRuleRejectsViolations(t *testing.T) {
	const why = ": listens on the fixed port of \"%\": use port 0 and read the assigned port"
	problem := func(address string) []string {
		return []string{"cmd/a_test.go:2" + strings.Replace(why, "%", address, 1)}
	}
	var samples []sample
	// Each line of code maps to the address that the rule must report, or to "" if the line is allowed.
	for line, address := range map[string]string{
		`var l = net.Listen("tcp", "127.0.0.1:0")`:           "",
		`var l = net.Listen("tcp", "127.0.0.1:7401")`:        "127.0.0.1:7401",
		`var l = (&net.ListenConfig{}).Listen(c, "", ":80")`: ":80",
		`var c = config{Listen: "[::1]:9000"}`:               "[::1]:9000",
		`func f() { c.Gossip.Listen = ":7401" }`:             ":7401",
		`func f() { c.Register.Listen = ":0" }`:              "",
		`var a = netip.MustParseAddrPort("10.0.0.1:7401")`:   "",
		`var a = []string{"serve", "--listen", ":7401"}`:     ":7401",
		`var a = run("serve", "--register=:7402")`:           "--register=:7402",
		`var a = run("serve", "--register", ":0")`:           "",
		`var a = run("join", "--at", "127.0.0.1:7402")`:      "",
	} {
		s := sample{"cmd/a_test.go", "package a\n" + line, nil}
		if address != "" {
			s.want = problem(address)
		}
		samples = append(samples, s)
	}
	checkSamples(t, ports, samples)
}
