package checks

import (
	"maps"
	"path"
	"slices"
	"strings"
	"testing"
)

// groups lists the groups of node/internal from the highest to the lowest. A package in one may import only its own
// group and lower ones. See docs/internals/design.md#packages.
var groups = []string{"subsystem", "core", "call", "query", "conn", "trust", "data", "base"}

// diagram lists the rows of the diagram in docs/internals/design.md#packages from the top. No import may point up. A name
// includes the packages below it, except for node.
var diagram = [][]string{
	{"cmd", "tui"},
	{"node/host", "node"},
	{"node/internal/instance"},
	{"node/internal/admin"},
	{"node/internal/subsystem"},
	{"node/internal/core"},
	{"node/internal/transport", "node/store"},
	{"node/internal/call", "node/internal/query"},
	{"node/internal/gossip", "node/internal/wire", "node/config"},
	{"node/internal/conn", "node/internal/trust", "node/internal/data"},
	{"node/internal/view", "node/internal/signature", "node/internal/engine"},
	{"node/internal/base", "proto", "pki"},
}

// ungrouped lists the only packages directly under node/internal. The first wires the groups, and the others serve tests.
var ungrouped = []string{"node/internal/instance", "node/internal/testhook", "node/internal/testutil"}

// layers assigns each package to a layer. The groups alone cannot order the packages, because released ones lie
// between the members of a group. A package may import only its own subpackages and those in lower layers.
// A package under node that is not listed is in the same layer as transport.
var layers = map[string]int{
	"node/internal/base/libtext":      -1,
	"pki":                             -1,
	"proto/reason":                    -1,
	"node/internal/base/chans":        0,
	"node/internal/base/errno":        0,
	"node/internal/base/interim":      0,
	"node/internal/lists":             0,
	"node/internal/base/meter":        0,
	"node/internal/base/panics":       0,
	"node/internal/base/queryname":    0,
	"node/internal/base/sharing":      0,
	"node/internal/base/stopwatch":    0,
	"node/internal/base/tasks":        0,
	"node/internal/call/callstats":    0,
	"node/internal/http1":             0,
	"node/internal/call/listening":    0,
	"node/internal/conn/codec":        0,
	"node/internal/conn/frames":       0,
	"node/internal/conn/handoff":      0,
	"node/internal/conn/handover":     0,
	"node/internal/outbound":          0,
	"node/internal/resume":            0,
	"node/internal/testhook":          0,
	"node/internal/allow":             0,
	"node/internal/audit":             0,
	"node/internal/records":           0,
	"node/naming":                     0,
	"node/spelling":                   0,
	"node/nodetest/testenv":           0,
	"node/text":                       0,
	"proto/adminpb":                   0,
	"proto/gossippb":                  0,
	"node/broadcasts":                 1,
	"node/fanout":                     1,
	"node/internal/balance":           1,
	"node/internal/call/drain":        1,
	"node/internal/call/memberaddr":   1,
	"node/internal/call/readiness":    1,
	"node/internal/conn/flowctl":      1,
	"node/internal/patience":          1,
	"node/internal/conn/refusal":      1,
	"node/internal/relay":             1,
	"node/internal/data/manifest":     1,
	"node/internal/trust/admissions":  1,
	"node/internal/trust/replay":      1,
	"node/internal/trust/roles":       1,
	"node/internal/latency":           1,
	"node/rulings":                    1,
	"node/internal/signature":         1,
	"node/stale":                      1,
	"node/tokens":                     1,
	"node/internal/transfers":         1,
	"proto/health":                    1,
	"node/config":                     2,
	"node/internal/inflight":          2,
	"node/internal/access":            2,
	"node/order":                      2,
	"node/internal/view":              2,
	"node/distance":                   3,
	"node/internal/call/attempt":      3,
	"node/internal/direct":            3,
	"node/internal/conn/nat64":        3,
	"node/internal/data/summary":      3,
	"node/internal/engine":            3,
	"node/internal/trust/revocations": 3,
	"node/internal/liveness":          3,
	"node/internal/gossip":            4,
	"node/internal/call/provider":     5,
	"node/internal/query/overlay":     5,
	"node/internal/wire":              5,
	"node/internal/call/balancer":     6,
	"node/internal/lookup":            ioLayer - 1,
	"node/internal/upstream":          ioLayer,
	"node/internal/core/report":       ioLayer,
	"node/internal/core/sockfile":     ioLayer,
	"node/sim":                        ioLayer,
	"node/store":                      ioLayer,
	"node/internal/transport":         ioLayer,
	"node/internal/proxy":             ioLayer + 1,
	"node/internal/core/eventlog":     ioLayer + 1,
	"node/internal/core/nodeerr":      ioLayer + 1,
	"node/internal/core/lifecycle":    ioLayer + 2,
	"node/internal/core/driver":       ioLayer + 3,
	"node/internal/core/membership":   ioLayer + 4,
	"node/internal/subsystem":         subsystem,
	"node/internal/admin":             subsystem + 1, // it calls the subsystems, so they must not import it
	"node/preflight":                  subsystem + 1,
	"node/internal/instance":          subsystem + 2,
	"node":                            api,
	"node/host":                       api,
	"node/monitor":                    api,
	"tui":                             api,
	"cmd/internal/cli":                api + 1,
	"cmd/internal/clitest":            api + 1,
	"node/example":                    api + 1,
	"node/nodetest":                   api + 1,
	"cmd/internal/api":                api + 2,
	"cmd/internal/local":              api + 3,
	"cmd/internal/peerfilter":         api + 3,
	"cmd/internal/complete":           api + 4,
	"cmd/internal":                    api + 5, // the command packages, which therefore cannot import each other
	"cmd/internal/root":               api + 6,
	"cmd":                             api + 7,
	"":                                api + 8, // main
}

const (
	ioLayer   = 7
	subsystem = ioLayer + 5 // one layer, so that subsystems cannot import each other
	api       = subsystem + 3
	protobuf  = "google.golang.org/protobuf"
)

// importers lists the only packages that may import a restricted package. A name that ends in a slash
// stands for all packages below it.
var importers = map[string][]string{
	// Protobuf types stop at input validation and at the admin socket, whose clients are tui and cmd.
	protobuf:         {"proto/", "node/internal/wire", "node/internal/transport", "node/internal/conn/codec", "node/internal/admin", "node/example/admin", "node/example/hello", "node/example/shards/shardpb", "tui", "tui/", "cmd", "cmd/"},
	"proto/gossippb": {"node/internal/wire", "node/internal/transport"},
	"proto/adminpb":  {"node/internal/admin", "proto/health", "node/example/admin", "tui", "tui/", "cmd", "cmd/"},
	// Only tests set the switches, and only these packages read them.
	"node/internal/testhook": {"node/internal/view"},
	// These are the interfaces to a running node.
	"node/internal/instance": {"node", "node/host", "node/monitor", "node/nodetest"},
	"node/host":              {"cmd/internal/local", "cmd/internal/serve", "cmd/internal/demo"},
	// The subsystems share types with the admin server through node/internal/core.
	"node/internal/admin": {"node", "node/host", "node/monitor", "node/internal/instance", "cmd/"},
	// The simulator is not part of a node.
	"node/sim": {"cmd/internal/sim"},
	// cli needs only node's error values. Commands that do not run a node use the admin socket.
	"node": {
		"cmd/internal/cli", "cmd/internal/local", "cmd/internal/serve", "cmd/internal/demo",
		"node/host", "node/monitor", "node/nodetest", "node/example", "node/example/",
	},
	// A program that embeds a node does not get what this one needs, unless it asks for it.
	"node/monitor": {"cmd/internal/serve"},
}

// restrictedModules lists the only packages that may import certain third-party modules, which would
// otherwise become dependencies of every program that embeds a node.
var restrictedModules = map[string][]string{
	"github.com/prometheus":    {"node/monitor"},
	"github.com/charmbracelet": {"tui", "tui/", "cmd/internal/root"},
	"github.com/spf13":         {"cmd", "cmd/"},
}

// testOnly lists helper packages that must stay out of the product.
var testOnly = []string{"cmd/internal/clitest", "node/internal/testutil", "node/nodetest/testenv", "tui/ptytest"}

// stable lists the packages with a stable API that the neighbors example may import. Users copy it.
var stable = []string{"node", "node/config", "node/fanout", "node/nodetest", "pki"}

const neighbors = "node/example/neighbors"

// layer returns a package's layer, or that of its nearest listed parent.
func layer(pkg string) int {
	for ancestor := pkg; ancestor != "."; ancestor = path.Dir(ancestor) {
		// The entry "node" is for that package alone. Its unlisted subpackages do not inherit its layer.
		if n, listed := layers[ancestor]; listed && (ancestor != "node" || pkg == "node") {
			return n
		}
	}
	return ioLayer
}

// group returns the position in groups of a package's group, and whether it has one.
func group(pkg string) (int, bool) {
	i := slices.IndexFunc(groups, func(g string) bool { return strings.HasPrefix(pkg, "node/internal/"+g+"/") })
	return i, i >= 0
}

// inHigherGroup reports whether both packages are in groups, and that of target is above that of pkg.
func inHigherGroup(target, pkg string) bool {
	targetGroup, targetHasOne := group(target)
	pkgGroup, pkgHasOne := group(pkg)
	return targetHasOne && pkgHasOne && targetGroup < pkgGroup
}

// diagramRow returns the row of the diagram that shows a package, or -1. A package's own box counts before its group's.
func diagramRow(pkg string) int {
	if own := slices.IndexFunc(diagram, func(row []string) bool { return slices.Contains(row, pkg) }); own >= 0 {
		return own
	}

	shows := func(name string) bool { return pkg == name || name != "node" && inside(pkg, name) }
	return slices.IndexFunc(diagram, func(row []string) bool { return slices.ContainsFunc(row, shows) })
}

// pointsUp reports whether the diagram shows both packages, and target above pkg.
func pointsUp(target, pkg string) bool {
	targetRow := diagramRow(target)
	return targetRow >= 0 && targetRow < diagramRow(pkg)
}

// grouped checks that a file in node/internal is in a package of one of the groups, and that the package has a layer.
func grouped(s source) []string {
	pkg := s.pkg()
	_, hasGroup := group(pkg)
	_, hasLayer := layers[pkg]
	switch {
	case !inside(pkg, "node/internal"), slices.Contains(ungrouped, pkg):
		return nil
	case !hasGroup:
		return []string{s.complain(s.file.Name, "put the package below one of these groups: %s", strings.Join(groups, ", "))}
	case !hasLayer && !inside(pkg, "node/internal/subsystem"):
		return []string{s.complain(s.file.Name, "%s", needsLayer)}
	}
	return nil
}

const needsLayer = "add the package to layers in docs/checks/imports_test.go, just above the packages that it imports"

// mayImport reports whether pkg matches an entry of importers.
func mayImport(importers []string, pkg string) bool {
	return slices.ContainsFunc(importers, func(r string) bool {
		return r == pkg || strings.HasSuffix(r, "/") && strings.HasPrefix(pkg, r)
	})
}

// inside reports whether pkg is other or one of its subpackages.
func inside(pkg, other string) bool {
	return pkg == other || other != "" && strings.HasPrefix(pkg, other+"/")
}

// imports checks a file's imports. Tests may import anything, except that pki's stay within pki.
func imports(s source) []string {
	var complaints []string
	for _, spec := range s.file.Imports {
		if why := importRefusal(s, importPath(spec)); why != "" {
			complaints = append(complaints, s.complain(spec, "%s imports %s: %s", displayName(s.pkg()), importPath(spec), why))
		}
	}
	return complaints
}

func displayName(pkg string) string {
	if pkg == "" {
		return "main"
	}
	return pkg
}

// importRefusal returns why a file may not import a package, or "". The first case that matches decides.
func importRefusal(s source, target string) string {
	pkg := s.pkg()
	targetPkg, inModule := strings.CutPrefix(target, module+"/")
	switch {
	case s.test() && targetPkg == "node/nodetest/testenv":
		return ""
	case inModule && inside(pkg, "pki") && !inside(targetPkg, "pki"):
		return "pki may import no other package of this module"
	case s.test(), targetPkg == "node/nodetest/testenv" && slices.Contains(testOnly, pkg):
		return ""
	case inside(target, protobuf) && !mayImport(importers[protobuf], pkg):
		return "protobuf types stop at wire, transport, admin and tui"
	case !inModule:
		for restricted, allowed := range restrictedModules {
			if inside(target, restricted) && !mayImport(allowed, pkg) {
				return "only these may: " + strings.Join(allowed, ", ")
			}
		}
		return ""
	case inside(pkg, "tui") && (inside(targetPkg, "node") || inside(targetPkg, "pki")):
		return "tui imports neither node nor pki"
	case inside(pkg, neighbors) && !inside(targetPkg, neighbors) && !slices.Contains(stable, targetPkg):
		return "the example uses only the public API"
	case importers[targetPkg] != nil && !mayImport(importers[targetPkg], pkg):
		return "only these may: " + strings.Join(importers[targetPkg], ", ")
	case slices.Contains(testOnly, targetPkg):
		return "only tests may"
	case targetPkg == "cmd" && pkg != "":
		return "only main may"
	case inside(targetPkg, pkg) || inside(pkg, targetPkg):
		return ""
	case inHigherGroup(targetPkg, pkg):
		return "a group of node/internal may import only lower groups"
	case layer(targetPkg) >= layer(pkg):
		return "a package may import only lower layers"
	case pointsUp(targetPkg, pkg):
		return "no import may point up in the design page's diagram"
	}
	return ""
}

func TestImportsFollowTheLayers(t *testing.T) { checkRepository(t, imports) }

func TestInternalPackagesAreInGroups(t *testing.T) { checkRepository(t, grouped) }

func TestGroupRuleRejectsViolations(t *testing.T) {
	why := ":1: put the package below one of these groups: " + strings.Join(groups, ", ")
	checkSamples(t, grouped, []sample{
		{"node/internal/relay/a.go", "package relay", nil},
		{"node/internal/subsystem/a/a.go", "package a", nil},
		{"node/internal/conn/a/a.go", "package a", []string{"node/internal/conn/a/a.go:1: " + needsLayer}},
		{"node/internal/testutil/a.go", "package testutil", nil},
		{"node/internal/a/a.go", "package a", []string{"node/internal/a/a.go" + why}},
		{"node/internal/a/b/a.go", "package b", []string{"node/internal/a/b/a.go" + why}},
		{"node/internal/conn/a.go", "package conn", []string{"node/internal/conn/a.go" + why}},
	})
}

// A rule about a package that has moved would silently stop applying to it.
func TestRulesNamePackagesThatExist(t *testing.T) {
	named := slices.Concat(slices.Collect(maps.Keys(layers)), slices.Concat(diagram...), ungrouped, testOnly, stable, pure)
	for target, allowed := range importers {
		named = append(append(named, target), allowed...)
	}
	for _, allowed := range restrictedModules {
		named = append(named, allowed...)
	}

	for _, pkg := range named {
		if pkg != protobuf && !exists(pkg) {
			t.Errorf("there is no package %s", pkg)
		}
	}
}

func TestImportsRuleRejectsViolations(t *testing.T) {
	file := func(pkg string, imports ...string) string {
		return "package " + pkg + "\nimport \"" + strings.Join(imports, "\"\nimport \"") + "\"\n"
	}
	ours := module + "/"
	nodeImporters := "only these may: " + strings.Join(importers["node"], ", ")
	checkSamples(t, imports, []sample{
		{"pki/id.go", file("pki", "crypto/sha256"), nil},
		{"pki/id.go", file("pki", ours+"proto/gossippb"), []string{"pki/id.go:2: pki imports " + ours + "proto/gossippb: pki may import no other package of this module"}},
		{"pki/id_test.go", file("pki", ours+"node/internal/view"), []string{"pki/id_test.go:2: pki imports " + ours + "node/internal/view: pki may import no other package of this module"}},
		{"node/internal/view/view.go", file("view", ours+"pki", ours+"node/internal/gossip"), []string{"node/internal/view/view.go:3: node/internal/view imports " + ours + "node/internal/gossip: a package may import only lower layers"}},
		{"node/internal/gossip/m.go", file("gossip", ours+"proto/gossippb"), []string{"node/internal/gossip/m.go:2: node/internal/gossip imports " + ours + "proto/gossippb: only these may: node/internal/wire, node/internal/transport"}},
		{"node/internal/gossip/m.go", file("gossip", "google.golang.org/protobuf/proto"), []string{"node/internal/gossip/m.go:2: node/internal/gossip imports google.golang.org/protobuf/proto: protobuf types stop at wire, transport, admin and tui"}},
		{"node/internal/transport/t.go", file("transport", ours+"node/internal/wire", ours+"proto/gossippb"), nil},
		{"node/internal/transport/t.go", file("transport", ours+"node/store"), []string{"node/internal/transport/t.go:2: node/internal/transport imports " + ours + "node/store: a package may import only lower layers"}},
		{"node/metrics/m.go", file("metrics", ours+"node/internal/transport"), []string{"node/metrics/m.go:2: node/metrics imports " + ours + "node/internal/transport: a package may import only lower layers"}},
		{"node/internal/admin/a.go", file("admin", ours+"node"), []string{"node/internal/admin/a.go:2: node/internal/admin imports " + ours + "node: " + nodeImporters}},
		{"node/node.go", file("node", ours+"node/internal/transport", ours+"node/internal/admin", ours+"node/store"), nil},
		{"node/node.go", file("node", ours+"node/sim"), []string{"node/node.go:2: node imports " + ours + "node/sim: only these may: cmd/internal/sim"}},
		{"node/internal/subsystem/certs/a.go", file("certs", ours+"node/internal/core/driver", ours+"node/internal/subsystem/dialer"), []string{"node/internal/subsystem/certs/a.go:3: node/internal/subsystem/certs imports " + ours + "node/internal/subsystem/dialer: a package may import only lower layers"}},
		{"node/internal/core/driver/a.go", file("driver", ours+"node/internal/subsystem/certs"), []string{"node/internal/core/driver/a.go:2: node/internal/core/driver imports " + ours + "node/internal/subsystem/certs: a group of node/internal may import only lower groups"}},
		{"node/internal/trust/roles/a.go", file("roles", ours+"node/internal/conn/frames"), []string{"node/internal/trust/roles/a.go:2: node/internal/trust/roles imports " + ours + "node/internal/conn/frames: a group of node/internal may import only lower groups"}},
		{"node/internal/view/a.go", file("view", ours+"node/internal/trust/roles"), []string{"node/internal/view/a.go:2: node/internal/view imports " + ours + "node/internal/trust/roles: no import may point up in the design page's diagram"}},
		{"node/internal/trust/roles/a.go", file("roles", ours+"node/internal/lists", ours+"node/internal/records"), nil},
		{"node/internal/subsystem/certs/a.go", file("certs", ours+"node"), []string{"node/internal/subsystem/certs/a.go:2: node/internal/subsystem/certs imports " + ours + "node: " + nodeImporters}},
		{"node/internal/subsystem/certs/a.go", file("certs", ours+"node/internal/admin"), []string{"node/internal/subsystem/certs/a.go:2: node/internal/subsystem/certs imports " + ours + "node/internal/admin: only these may: " + strings.Join(importers["node/internal/admin"], ", ")}},
		{"node/node_test.go", file("node", ours+"node/sim"), nil},
		{"node/node.go", file("node", ours+"node/monitor"), []string{"node/node.go:2: node imports " + ours + "node/monitor: only these may: cmd/internal/serve"}},
		{"node/a.go", file("node", "github.com/prometheus/client_golang/prometheus"), []string{"node/a.go:2: node imports github.com/prometheus/client_golang/prometheus: only these may: node/monitor"}},
		{"tui/peers.go", file("tui", ours+"proto/adminpb"), nil},
		{"tui/peers.go", file("tui", ours+"node/internal/admin"), []string{"tui/peers.go:2: tui imports " + ours + "node/internal/admin: tui imports neither node nor pki"}},
		{"cmd/internal/serve/a.go", file("serve", ours+"node", ours+"cmd/internal/local"), nil},
		{"cmd/peers.go", file("cmd", ours+"node", ours+"tui"), []string{"cmd/peers.go:2: cmd imports " + ours + "node: " + nodeImporters}},
		{"cmd/internal/api/a.go", file("api", ours+"node"), []string{"cmd/internal/api/a.go:2: cmd/internal/api imports " + ours + "node: " + nodeImporters}},
		{"cmd/internal/cli/a.go", file("cli", ours+"cmd/internal/api"), []string{"cmd/internal/cli/a.go:2: cmd/internal/cli imports " + ours + "cmd/internal/api: a package may import only lower layers"}},
		{"cmd/internal/demo/a.go", file("demo", ours+"cmd/internal/serve"), []string{"cmd/internal/demo/a.go:2: cmd/internal/demo imports " + ours + "cmd/internal/serve: a package may import only lower layers"}},
		{"cmd/internal/top/a.go", file("top", ours+"cmd/internal/complete", ours+"cmd/internal/members"), []string{"cmd/internal/top/a.go:3: cmd/internal/top imports " + ours + "cmd/internal/members: a package may import only lower layers"}},
		{"cmd/internal/clitest/a.go", file("clitest", ours+"cmd"), []string{"cmd/internal/clitest/a.go:2: cmd/internal/clitest imports " + ours + "cmd: only main may"}},
		{"cmd/a.go", file("cmd", ours+"cmd/internal/clitest"), []string{"cmd/a.go:2: cmd imports " + ours + "cmd/internal/clitest: only tests may"}},
		{neighbors + "/a.go", file("main", ours+"node", ours+"node/internal/signature"), []string{neighbors + "/a.go:3: " + neighbors + " imports " + ours + "node/internal/signature: the example uses only the public API"}},
		{"main.go", file("main", ours+"cmd"), nil},
		{"main.go", file("main", ours+"node"), []string{"main.go:2: main imports " + ours + "node: " + nodeImporters}},
		{"node/order/o.go", file("order", ours+"node/internal/latency", ours+"node/order/internal/ring"), nil},
	})
}
