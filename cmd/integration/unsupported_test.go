package integration

import (
	"cmp"
	"maps"
	"net"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/spf13/cobra"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/host"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/adminpb"
)

const upgradeFirst = "upgrade the node to 0.8 first (commit e5c0ad9e, see docs/upgrade.md)"

// A recordingNode is an admin server that records the methods that it receives.
type recordingNode struct {
	dir string

	mu      sync.Mutex
	methods []string
}

// serveRelease serves a node that answers Show with self, and Leave by stopping. If hasInspect is set, it rejects that
// method's requests as invalid. It lacks all other methods.
func serveRelease(t *testing.T, self *adminpb.Self, hasInspect bool) *recordingNode {
	t.Helper()
	n := &recordingNode{dir: testenv.ShortTempDir(t)}

	var server *grpc.Server
	server = grpc.NewServer(grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		method, _ := grpc.MethodFromServerStream(stream)
		n.mu.Lock()
		n.methods = append(n.methods, method)
		n.mu.Unlock()

		switch {
		case method == adminpb.Admin_Show_FullMethodName:
			return stream.SendMsg(&adminpb.Snapshot{Self: self})
		case method == adminpb.Admin_Leave_FullMethodName:
			go server.GracefulStop()
			return stream.SendMsg(&adminpb.LeaveResponse{})
		case method == adminpb.Admin_Inspect_FullMethodName && hasInspect:
			return status.Error(codes.InvalidArgument, "a peer is required")
		}
		return status.Error(codes.Unimplemented, "unknown method")
	}))

	socket := must(net.Listen("unix", host.AdminSocket(n.dir)))
	go func() { _ = server.Serve(socket) }()
	t.Cleanup(server.Stop)
	return n
}

// takeMethods returns the methods that the node has received since the previous call.
func (n *recordingNode) takeMethods() []string {
	n.mu.Lock()
	defer n.mu.Unlock()
	methods := n.methods
	n.methods = nil
	return methods
}

// contentsOf returns the names in dir, each with the contents of its file.
func contentsOf(dir string) map[string]string {
	contents := map[string]string{}
	for _, entry := range must(os.ReadDir(dir)) {
		data, _ := os.ReadFile(filepath.Join(dir, entry.Name())) // the socket has none
		contents[entry.Name()] = string(data)
	}
	return contents
}

// nodeCommands has at least one command line for each command that calls the running node. In it, ID stands for a
// member, KEY for a founder key and NEW for a file that does not exist.
var nodeCommands = []string{
	"backup NEW", "broadcast deploy", "catalog", "cert check", "cert list", "cert rotate", "cert show",
	"config set log.level debug", "config set log.level debug --no-reload", "config unset name", "config view", "connect ssh",
	"data clear", "data export", "data load -", "data origins", "data purge --unknown --yes", "data sample", "data stat",
	"doctor", "doctor --all", "doctor --on db", "events", "events --follow", "evict db --yes", "evict db --yes --founder-key KEY",
	"forget db", "forward add db --protocol tcp --listen 127.0.0.1:0 --allow ID", "forward allow db ID", "forward list",
	"forward remove db", "founder-key remove KEY", "groups", "handler add alive -- PROGRAM", "handler allow alive ID", "handler list",
	"handler remove alive", "init", "init --name other", "join -", "join --founder-key KEY --at 127.0.0.1:1", "nominate", "order",
	"peers", "peers --all", "peers --admitted", "peers --evicted", "peers --watch", "ping db", "query uptime", "reload", "restart",
	"roles", "roles set db web --yes", "route add db --protocol tcp --backend 127.0.0.1:1 --allow ID", "route allow db ID",
	"route allow db laptop", "route drain --all", "route list", "route remove db", "seeds add 127.0.0.1:1", "seeds list",
	"seeds remove 127.0.0.1:1", "signature publish -", "signature show", "staleness", "status", "status --on db", "tags list",
	"tags remove a", "tags set a=b", "tags set --save a=b", "token create", "token list", "token revoke 00000000000000aa",
	"top --once --record NEW", "vouch db --yes", "wait --for healthy", "why db",
}

// expandCommand returns the input and the arguments for a line of nodeCommands. New files go to the directory outputs.
func expandCommand(line, key, outputs string) (stdin string, args []string) {
	placeholders := map[string]string{"ID": clitest.FakeID(2), "KEY": key, "NEW": filepath.Join(outputs, "new"), "PROGRAM": os.Args[0]}
	inputs := map[string]string{"data load -": "1,2\n", "signature publish -": `{"mean": [1], "histogram": [1], "count": 1}`}
	return inputs[line], cli.Map(strings.Fields(line), func(word string) string { return cmp.Or(placeholders[word], word) })
}

// otherCommands holds the commands, and the groups of commands, that accept a running node of any release or never call one.
var otherCommands = []string{
	"leave", "config check",
	"bench", "completion", "demo", "docs", "founder-key export", "generate", "help", "restore", "serve", "sim", "token inspect", "version",
}

func TestEveryCommandIsTestedWithAnUnsupportedNode(t *testing.T) {
	walkTree(testRoot(), func(c *cobra.Command) {
		if !c.Runnable() || c.HasSubCommands() {
			return
		}
		path := strings.TrimPrefix(c.CommandPath(), "g2g ") + " "
		tested := slices.ContainsFunc(nodeCommands, func(line string) bool { return strings.HasPrefix(line+" ", path) })
		exempt := slices.ContainsFunc(otherCommands, func(name string) bool { return strings.HasPrefix(path, name+" ") })
		if !tested && !exempt {
			t.Errorf("%s is in neither nodeCommands nor otherCommands", c.CommandPath())
		}
	})
}

func TestCommandsRefuseAnUnsupportedNodeAndChangeNothing(t *testing.T) {
	node := serveRelease(t, &adminpb.Self{Release: "v0.7.0"}, false)
	if err := clitest.WriteFile(node.dir, config.FileName, "name = \"old\"\n"); err != nil {
		t.Fatal(err)
	}
	before := contentsOf(node.dir)

	outputs := t.TempDir()
	key, _ := clitest.ServeEvictor(t, nil).FounderKey(t)

	for _, line := range nodeCommands {
		if line == "restart" && runtime.GOOS == "windows" { // it fails there before it calls the node
			continue
		}
		stdin, args := expandCommand(line, key, outputs)
		got := run(t, stdin, []string{"G2G_DIR=" + node.dir}, args...)

		wantCode := cli.ExitFailed
		if line == "doctor" {
			wantCode = cli.ExitUnhealthy
		}
		output := strings.Join(strings.Fields(got.out+got.err), " ")
		if got.code != wantCode || !strings.Contains(output, "runs g2g v0.7.0; "+upgradeFirst) || strings.Contains(output, "restart it") {
			t.Errorf("g2g %s: got %+v, want status %d and only the advice to upgrade", line, got, wantCode)
		}

		for _, method := range node.takeMethods() {
			onlyReads := slices.Contains([]string{"Inspect", "Show", "Services"}, path.Base(method))
			if !onlyReads {
				t.Errorf("g2g %s called %s", line, method)
			}
		}
		if after := contentsOf(node.dir); !maps.Equal(after, before) {
			t.Fatalf("g2g %s changed the data directory: got %q, want %q", line, after, before)
		}
		if created := contentsOf(outputs); len(created) > 0 {
			t.Fatalf("g2g %s left files behind: %q", line, created)
		}
	}
}

func TestReleaseDecidesWhetherANodeIsSupported(t *testing.T) {
	for _, c := range []struct {
		release, version string
		refused          bool
	}{
		{release: "", version: "(devel)", refused: true},
		{release: "", version: "v2.0.0", refused: true},
		{release: "v0.5.0+20260101.gabc", version: "v2.0.0", refused: true},
		{release: "v0.8.0", version: "v0.1.0"},
		{release: "v0.10.0", version: "shop 2"},
	} {
		node := serveRelease(t, &adminpb.Self{Release: c.release, Version: c.version}, false)
		got := run(t, "", nil, "status", "--dir", node.dir)
		if strings.Contains(got.err, upgradeFirst) != c.refused || (got.code == cli.ExitDone) == c.refused {
			t.Errorf("release %q, version %q: got %+v, want refused = %t", c.release, c.version, got, c.refused)
		}
	}
}

func TestSupportedNodeIsCheckedOnceAndWithoutASnapshot(t *testing.T) {
	node := serveRelease(t, &adminpb.Self{Release: "v0.8.0"}, true)
	client := must(api.OpenDir(t.Context(), node.dir))
	defer client.Close()

	_, _ = client.Counters(t.Context())
	_, _ = client.Counters(t.Context())

	want := []string{adminpb.Admin_Inspect_FullMethodName, adminpb.Admin_Counters_FullMethodName, adminpb.Admin_Counters_FullMethodName}
	if got := node.takeMethods(); !slices.Equal(got, want) {
		t.Errorf("got the calls %q, want %q", got, want)
	}
}

// An upgrade checks the configuration and stops the old node with the new binary.
func TestUpgradeCommandsAcceptAnUnsupportedNode(t *testing.T) {
	node := serveRelease(t, &adminpb.Self{Release: "v0.7.0"}, false)
	if err := clitest.WriteFile(node.dir, config.FileName, "name = \"old\"\n"); err != nil {
		t.Fatal(err)
	}

	for _, line := range []string{"config check", "leave"} {
		got := run(t, "", []string{"G2G_DIR=" + node.dir}, strings.Fields(line)...)
		if got.code != cli.ExitDone || strings.Contains(got.err, "warning") {
			t.Errorf("g2g %s: got %+v, want success without a warning", line, got)
		}
	}
}
