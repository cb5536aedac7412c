package checks

import (
	"go/ast"
	"testing"
)

// holdsMachine complains about a struct field in a running node that holds the state machine. Only
// the event loop may use the machine, and that is certain only if no one else keeps it.
func holdsMachine(s source) []string {
	// The rule covers package node and the packages in node/internal, except the file that declares the loop.
	if s.test() || s.path == "node/internal/core/loop.go" || s.pkg() != "node" && !inside(s.pkg(), "node/internal") {
		return nil
	}
	var complaints []string
	names := s.names()
	ast.Inspect(s.file, func(n ast.Node) bool {
		fields, ok := n.(*ast.StructType)
		if !ok {
			return true
		}
		ast.Inspect(fields, func(n ast.Node) bool {
			if name, ok := n.(*ast.SelectorExpr); ok && name.Sel.Name == "Machine" {
				if pkg, ok := name.X.(*ast.Ident); ok && names[pkg.Name] == module+"/node/internal/gossip" {
					complaints = append(complaints, s.complain(n, "only core.Loop may hold the state machine"))
				}
			}
			_, isFunc := n.(*ast.FuncType) // receiving it as an argument is the right way
			return !isFunc
		})
		return false
	})
	return complaints
}

func TestOnlyTheDriverHoldsTheMachine(t *testing.T) {
	checkRepository(t, holdsMachine)
	with := func(field string) string {
		return `package a; import "` + module + `/node/internal/gossip"; type a struct { f ` + field + ` }`
	}
	const complaint = ":1: only core.Loop may hold the state machine"
	checkSamples(t, holdsMachine, []sample{
		{"node/a.go", with("*gossip.Machine"), []string{"node/a.go" + complaint}},
		{"node/internal/members/a.go", with("[]*gossip.Machine"), []string{"node/internal/members/a.go" + complaint}},
		{"node/internal/members/a.go", with("func(*gossip.Machine)"), nil},
		{"node/internal/core/loop.go", with("*gossip.Machine"), nil},
		{"node/internal/core/self.go", with("*gossip.Machine"), []string{"node/internal/core/self.go" + complaint}},
	})
}
