package checks

import (
	"slices"
	"strings"
	"testing"
)

// This file enforces the rules of docs/internals/design.md#rules, except for that of purity_test.go.

// internal returns the paths of packages in node/internal.
func internal(names ...string) (paths []string) {
	for _, name := range names {
		paths = append(paths, "node/internal/"+name)
	}
	return paths
}

var (
	subsystems = internal("members", "network", "queries", "replication", "restart", "services")
	// aboveSubsystems wire the subsystems, or offer them to programs and operators.
	aboveSubsystems = slices.Concat(internal("admin", "instance"), []string{"node", "node/host", "node/monitor", "node/nodetest"})
	// sharedByCommands are the packages in cmd/internal that implement no command.
	sharedByCommands = []string{"cmd/internal/api", "cmd/internal/cli", "cmd/internal/dataset", "cmd/internal/local"}
	// testOnly lists helper packages that must stay out of the product.
	testOnly = []string{"cmd/internal/clitest", "node/internal/testutil", testenvPackage, "tui/ptytest"}
)

const (
	testenvPackage = "node/nodetest/testenv"
	neighbors      = "node/example/neighbors"
)

// A restriction lists the only packages that may import the targets. A name that ends in a slash stands for a package and
// all packages below it.
type restriction struct {
	targets   []string
	importers []string
	why       string
}

var restrictions = []restriction{
	{subsystems, aboveSubsystems, "subsystems import neither each other nor what lies above them"},
	{internal("admin", "instance"), aboveSubsystems, "subsystems import neither each other nor what lies above them"},
	{internal("core"), slices.Concat(subsystems, aboveSubsystems), "only the running node knows its loop and its data directory"},
	{[]string{"node/store"}, slices.Concat(internal("core"), subsystems, aboveSubsystems, []string{"cmd/"}), "only the running node knows its loop and its data directory"},

	{[]string{"proto/gossippb"}, internal("transport", "wire"), "protobuf types stop at wire, transport and admin"},
	{[]string{"proto/adminpb"}, []string{"node/internal/admin", "proto/health", "node/example/", "tui/", "cmd/"}, "protobuf types stop at wire, transport and admin"},
	{
		[]string{"google.golang.org/protobuf/"},
		append(internal("admin", "grpcx", "transport", "wire"), "proto/", "node/example/", "tui/", "cmd/"),
		"protobuf types stop at wire, transport and admin",
	},

	{[]string{"github.com/prometheus/"}, []string{"node/monitor"}, "programs that embed a node must not link it"},
	{[]string{"github.com/charmbracelet/", "github.com/spf13/"}, []string{"tui/", "cmd/"}, "programs that embed a node must not link it"},
	{[]string{"node/monitor", "node/sim"}, []string{"cmd/"}, "programs that embed a node must not link it"},
}

// matches reports whether pkg is one of the names of a [restriction].
func matches(names []string, pkg string) bool {
	return slices.ContainsFunc(names, func(name string) bool {
		parent, withChildren := strings.CutSuffix(name, "/")
		return pkg == parent || withChildren && inside(pkg, parent)
	})
}

// inside reports whether pkg is other or one of its subpackages.
func inside(pkg, other string) bool {
	return pkg == other || other != "" && strings.HasPrefix(pkg, other+"/")
}

// imports checks a file's imports.
func imports(s source) []string {
	var complaints []string
	for _, spec := range s.file.Imports {
		if why := importRefusal(s, importPath(spec)); why != "" {
			complaints = append(complaints, s.complain(spec, "%s", why))
		}
	}
	return complaints
}

// importRefusal returns why a file may not import a package, or "". Tests may import anything, except in pki.
func importRefusal(s source, path string) string {
	pkg := s.pkg()
	target, inModule := strings.CutPrefix(path, module+"/")
	forTests := s.test() || slices.Contains(testOnly, pkg)
	isCommand := inside(target, "cmd/internal") && !slices.Contains(sharedByCommands, target)
	joinsCommands := pkg == "cmd" || pkg == "cmd/internal/root"

	switch {
	case inside(pkg, "pki") && inModule && !inside(target, "pki") && target != testenvPackage:
		return "pki imports no other package of this module"
	case forTests:
		return ""
	case slices.Contains(testOnly, target):
		return "only tests may import it"
	case inside(pkg, "tui") && (inside(target, "node") || inside(target, "pki")):
		return "tui imports neither node nor pki"
	case isCommand && !joinsCommands && !inside(target, pkg):
		return "commands do not import each other"
	case inside(pkg, neighbors) && inModule && !inside(target, neighbors) && !slices.Contains(publicPackages, target):
		return "the example uses only the public API"
	}

	for _, r := range restrictions {
		if matches(r.targets, target) && !matches(r.importers, pkg) {
			return r.why
		}
	}
	return ""
}

func TestImportsFollowTheRules(t *testing.T) { checkRepository(t, imports) }

// A rule about a package that has moved would silently stop applying to it.
func TestRulesNamePackagesThatExist(t *testing.T) {
	named := slices.Concat(sharedByCommands, testOnly, publicPackages)
	for _, r := range restrictions {
		named = slices.Concat(named, r.targets, r.importers)
	}

	for _, pkg := range named {
		isLibrary := strings.Contains(pkg, ".")
		if !isLibrary && !exists(pkg) {
			t.Errorf("there is no package %s", pkg)
		}
	}
}

func TestImportsRuleRejectsViolations(t *testing.T) {
	const ours = module + "/"
	for _, c := range []struct{ file, imports, want string }{
		{"pki/a.go", "crypto/sha256", ""},
		{"pki/a.go", ours + "proto/reason", "pki imports no other"},
		{"pki/a_test.go", ours + "node/internal/view", "pki imports no other"},
		{"pki/a.go", ours + testenvPackage, "only tests"},
		{"cmd/a.go", ours + "cmd/internal/clitest", "only tests"},
		{"node/internal/members/a.go", ours + "node/internal/core", ""},
		{"node/internal/members/a.go", ours + "node/internal/network", "subsystems import neither"},
		{"node/internal/members/a.go", ours + "node/internal/admin", "subsystems import neither"},
		{"node/internal/core/a.go", ours + "node/internal/members", "subsystems import neither"},
		{"node/internal/proxy/a.go", ours + "node/internal/core", "only the running node"},
		{"node/internal/transport/a.go", ours + "node/store", "only the running node"},
		{"node/internal/transport/a.go", ours + "proto/gossippb", ""},
		{"node/internal/gossip/a.go", ours + "proto/gossippb", "protobuf types stop"},
		{"node/internal/services/a.go", ours + "proto/adminpb", "protobuf types stop"},
		{"node/internal/gossip/a.go", "google.golang.org/protobuf/proto", "protobuf types stop"},
		{"node/a.go", ours + "node/sim", "programs that embed"},
		{"node/a_test.go", ours + "node/sim", ""},
		{"node/a.go", ours + "node/monitor", "programs that embed"},
		{"node/a.go", "github.com/prometheus/client_golang/prometheus", "programs that embed"},
		{"tui/a.go", ours + "proto/adminpb", ""},
		{"tui/a.go", ours + "node/host", "tui imports neither"},
		{"cmd/internal/serve/a.go", ours + "cmd/internal/local", ""},
		{"cmd/internal/serve/a.go", ours + "cmd/internal/serve/roster", ""},
		{"cmd/internal/demo/a.go", ours + "cmd/internal/serve", "commands do not"},
		{"cmd/internal/api/a.go", ours + "cmd/internal/members", "commands do not"},
		{neighbors + "/a.go", ours + "node/store", "the example uses only"},
	} {
		s, err := parse(c.file, `package a; import "`+c.imports+`"`)
		if err != nil {
			t.Fatal(err)
		}
		got := importRefusal(s, c.imports)
		if !strings.HasPrefix(got, c.want) || (got == "") != (c.want == "") {
			t.Errorf("%s imports %s: got the refusal %q, want %q", c.file, c.imports, got, c.want)
		}
	}
}
