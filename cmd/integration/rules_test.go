package integration

import (
	"context"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// A ruleEdit is a case of TestRuleEdits.
type ruleEdit struct {
	file, command string // g2g.toml before the command, and the command line
	code          int
	want, says    string // the file afterward, or "" if it is unchanged, and part of the output
}

// ruleEdits returns the cases of TestRuleEdits, which explains their placeholders.
func ruleEdits() []ruleEdit {
	const (
		grpc    = "[[route]]\nservice = 'db'\nbackend = '127.0.0.1:1' # keep\n"
		tcp     = grpc + "protocol = 'tcp'\nproxy_protocol = true\nhealth_check = false\n"
		first   = "[[forward]]\nservice = 'db'\nlisten = '127.0.0.1:1'\n"
		second  = "[[forward]]\nservice = 'db'\nlisten = '127.0.0.1:2'\n"
		deploy  = "[[on]]\nevent = ['broadcast:deploy']\nrun = ['$P']\n"
		other   = "[[on]]\nevent = ['dead', 'broadcast:deploy']\nrun = ['//other']\n"
		onlyA   = "allow = [\"$A\"]\n"
		onlyB   = "allow = [\"$B\"]\n"
		both    = "allow = [\"$A\", \"$B\"]\n"
		noOne   = "allow = []\n"
		all     = "allow = [\"*\"]\n"
		atRoute = " access to the TCP route for db at 127.0.0.1:1"
	)
	return []ruleEdit{
		// Adding members to an allow list, and removing them.
		{tcp + onlyA, "route allow db $B", 0, tcp + both, "$B gains" + atRoute},
		{tcp + onlyA, "route allow db $A", 0, "", "no member gains or loses access"},
		{tcp + both, "route allow db $a --remove", 0, tcp + onlyB, "$A loses" + atRoute},
		{tcp + both, "route allow db $A --remove -o jsonl", 0, tcp + onlyB, `"member":"$A","name":"","gains":false,"status":"saved"`},
		{grpc + both, "route allow db $A,$B --remove -q", 0, grpc + noOne, "warning: the allow list is now empty"},
		{tcp + both, "route allow db $A $C --remove", cli.ExitNobody, "", "$C is not in the allow list"},
		{tcp + both, "route allow web $A", cli.ExitNobody, "", `no route for "web"`},
		{tcp + both, "route allow db laptop", cli.ExitUnreachable, "", "pass a full node ID"},
		{grpc, "route allow db $A", 0, grpc + onlyA, "$A gains"},
		{grpc, "route allow db $A --remove", cli.ExitFailed, "", "has no allow list"},
		{grpc + "allow = ['*', '$A']\n", "route allow db $A --remove", cli.ExitFailed, "", "would have no effect"},
		{grpc + "allow = ['*', '$A']\n", "route allow db * --remove", 0, grpc + onlyA, "not in the list loses access"},
		{grpc + "allow = ['*']\n", "route allow db $A", 0, grpc + "allow = [\"*\", \"$A\"]\n", "every member still has access"},
		{first + both + second + both, "forward allow db $B --remove", 0, first + onlyA + second + onlyA, "$B loses"},
		{first + both + second + all, "forward allow db $B --remove", cli.ExitFailed, "", "would have no effect"},
		{first + both + second + all, "forward allow db $B --remove --listen localhost:1 -q", 0, first + onlyA + second + all,
			"but keeps access through the gRPC forward for db at 127.0.0.1:2"},

		// Entries of the form ID@TIME, which allow an evicted ID that has joined again.
		{tcp + "allow = ['$A$T']\n", "route allow db $A", 0, "", ""},
		{tcp + "allow = ['$A$T']\n", "route allow db $A --remove", 0, tcp + noOne, "$A loses"},
		{tcp + onlyA, "route allow db $A$T", 0, tcp + "allow = [\"$A$T\"]\n", "$A, as an evicted ID that has joined again, gains"},
		{grpc + "allow = ['$A$T']\n", "route add db --backend 127.0.0.1:1 --allow $A", 0, "", ""},
		{tcp + "allow = ['$A$T']\n", "route add db --replace --allow $B,$A", 0, tcp + "allow = [\"$A$T\", \"$B\"]\n", "$B gains"},

		// Replacing a rule.
		{tcp + onlyA, "route add db --replace --backend 127.0.0.1:1 --allow $B", 0, tcp + onlyB, "$A loses" + atRoute},
		{tcp + onlyA, "route add db --backend 127.0.0.1:1 --allow $A", cli.ExitFailed, "", "pass --replace"},
		{tcp + onlyA, "route add db --replace --proxy-protocol=false", 0, strings.Replace(tcp, "proxy_protocol = true\n", "", 1) + onlyA, ""},
		{tcp + onlyA, "route add db --replace --backend 127.0.0.1:2", 0, strings.Replace(tcp, "'127.0.0.1:1'", `"127.0.0.1:2"`, 1) + onlyA, "$A gains"},
		{tcp + onlyA, "route add db --replace --backend 10.0.0.1:1 --member-address", cli.ExitUsage, "", "IPv4 loopback"},
		{tcp + onlyA, "route add db --replace --backend unix:$D/db", 0, strings.Replace(tcp, "'127.0.0.1:1'", `"unix:$D/db"`, 1) + onlyA, "as the node's user"},
		{tcp + onlyA, "route add web --replace", cli.ExitUsage, "", "missing --backend"},
		{first + onlyA + "wait = true\npick = 'order'\n", "forward add db --replace --wait=false", 0, first + onlyA + "pick = 'order'\n", ""},
		{first + "wait = true\n", "forward add db --replace --allow $A", 0, first + "wait = true\n" + onlyA, ""},
		{first + onlyA + second, "forward add db --replace --listen 127.0.0.1:3", cli.ExitUsage, "", "several forwards"},
		{first + onlyA + second, "forward add db --replace --listen localhost:1", cli.ExitUsage, "", "also delete the forward for db at 127.0.0.1:2"},
		{first + onlyA + second + onlyA, "forward add db --replace --listen localhost:1 -q", 0, first + onlyA, "deleted the forward for db at 127.0.0.1:2"},
		{strings.Replace(first, "'db'", "'db?a=b'", 1) + onlyA, "forward add db --replace --listen localhost:1 -q", 0,
			strings.Replace(first, "'db'", `"db"`, 1) + onlyA, "deleted the forward for db?a=b at 127.0.0.1:1"},
		{first + onlyA + second + both, "forward allow db $B -q", 0, first + both + second + both, "db selects 2 forwards"},

		// Every new or replaced rule needs a list, and other rules that lack one do not prevent an edit.
		{"", "route add db --backend 127.0.0.1:1", cli.ExitUsage, "", "missing --allow"},
		{"", "route add db --backend 127.0.0.1:1 --protocol tcp --replace", cli.ExitUsage, "", "missing --allow"},
		{"", "forward add db --listen 127.0.0.1:1", cli.ExitUsage, "", "missing --allow"},
		{"", "handler add query:q -- $P", cli.ExitUsage, "", "missing --allow"},
		{"", "handler add dead user -- $P", cli.ExitUsage, "", "missing --allow"},
		{"", "handler add * -- $P", cli.ExitUsage, "", "missing --allow"},
		{grpc, "route add db --replace --backend 127.0.0.1:2", cli.ExitUsage, "", "missing --allow"},
		{deploy, "handler add broadcast:deploy -- $P", cli.ExitUsage, "", "missing --allow"},
		{deploy + second + grpc, "route allow db *", 0, deploy + second + grpc + all, "gains access"},

		// Handlers.
		{"", "handler add query:q --allow * -- $P", 0, "\n[[on]]\nevent = [\"query:q\"]\nrun = [\"$P\"]\n" + all, "every member gains"},
		{"", "handler add dead -- $P", 0, "\n[[on]]\nevent = [\"dead\"]\nrun = [\"$P\"]\n", ""},
		{"[[on]]\nevent = ['dead']\nrun = ['$P']\n", "handler add dead -- $P", 0, "", ""},
		{"[[on]]\nevent = ['dead']\nrun = ['$P']\n", "handler allow dead $A", 0, "[[on]]\nevent = ['dead']\nrun = ['$P']\n" + onlyA, "not in the list loses"},
		{deploy + "from = ['$A']\n", "handler add broadcast:deploy -- $P", cli.ExitFailed, "", "pass --replace"},
		{deploy + "from = ['$A']\n", "handler add broadcast:deploy --replace --timeout 5m", 0, deploy + "from = ['$A']\ntimeout = \"5m\"\n", ""},
		{deploy + "timeout = '5m'\n", "handler add broadcast:deploy --replace --allow $A", 0, deploy + "timeout = '5m'\n" + onlyA, ""},
		{deploy, "handler add dead -- $P.missing", cli.ExitFailed, "", "name an executable file"},
		{"[[on]]\nevent = ['query:a']\nfailure_output = true\nrun = ['//a']\n" + all, "handler add query:a --replace -- $P", 0,
			"[[on]]\nevent = ['query:a']\nfailure_output = true\nrun = [\"$P\"]\n" + all, "the sender gets its output"},
		{deploy, "handler add dead $P", cli.ExitUsage, "", "missing PROGRAM"},
		{deploy, "handler add ded -- $P", cli.ExitUsage, "", `unknown event "ded"`},
		{deploy, "handler add dead -- $P \xff", cli.ExitUsage, "", "UTF-8"},
		{"[[on]]\nevent = ['query:a', 'dead']\nrun = ['//a']\n", "handler add query:a --allow * -- $P", cli.ExitFailed, "", "query:a already has a handler"},
		{deploy + "from = ['$A'] # ops\ntimeout = '1m'\n", "handler allow broadcast:deploy $B", 0,
			deploy + "allow = [\"$A\", \"$B\"] # ops\ntimeout = '1m'\n", "$B gains access to the handler for broadcast:deploy"},
		{deploy + "from = ['$A']\n", "handler allow broadcast:deploy $A --remove", 0, deploy + noOne, "$A loses"},
		{deploy + "from = []\n", "handler allow broadcast:deploy $A", 0, deploy + onlyA, "$A gains"},
		{deploy + other, "handler allow broadcast:deploy $A", cli.ExitUsage, "", "2: dead,broadcast:deploy (//other)"},
		{deploy + other, "handler remove broadcast:deploy --number 3", cli.ExitUsage, "", "choose one with --number"},
		{deploy + all + other + all, "handler remove broadcast:deploy --number 2", 0, deploy + all, "keeps access through the handler for broadcast:deploy"},
		{deploy + other, "handler remove left", cli.ExitNobody, "", `no handler for "left"`},
	}
}

// protocolEdits returns the cases of TestRuleEdits for grpc-app, http-proxy and --local.
func protocolEdits() []ruleEdit {
	const (
		onlyA   = "allow = [\"$A\"]\n"
		both    = "allow = [\"$A\", \"$B\"]\n"
		route   = "[[route]]\nservice = 'db'\nbackend = '127.0.0.1:1'\n" + onlyA
		forward = "[[forward]]\nservice = 'db'\nlisten = '127.0.0.1:1'\n" + onlyA
		tcp     = "protocol = \"tcp\"\n"
		app     = "protocol = \"grpc-app\"\n"
		proxy   = "protocol = \"http-proxy\"\n"
		all     = "[[forward]]\nservice = '*'\nlisten = '127.0.0.1:1'\n" + proxy
	)
	noOne := func(rule string) string { return strings.Replace(rule, onlyA, "allow = []\n", 1) }
	elsewhere := strings.Replace(all, ":1", ":2", 1)
	return []ruleEdit{
		{forward, "forward add db --replace --local", 0, forward + "local = true\n", ""},
		{forward + app, "forward add db --replace --local", cli.ExitUsage, "", "--local does not apply to grpc-app"},
		{forward + app, "forward add db --replace --local=false", cli.ExitUsage, "", "--local does not apply to grpc-app"},
		{"", "forward add * --protocol http-proxy --listen 127.0.0.1:1 --allow $A --local=false", cli.ExitUsage, "", "--local does not apply"},
		{forward + "local = true\nbalance = 'call'\n", "forward add db --replace --protocol http-proxy", 0, forward + proxy, ""},
		{route + tcp + "proxy_protocol = true\n", "route add db --replace --protocol grpc-app", 0, route + app, ""},
		{route, "route add db --replace --protocol grpc-app", 0, route + app, "$A gains access to the grpc-app route for db"},
		{route, "route add db --replace --protocol grpc-app -q", 0, route + app, "now gives access to every gRPC service"},
		{route, "route add db --replace", 0, "", "pass --protocol grpc-app"},

		// A named rule of an HTTP proxy hides its service from the rule for all services on the same port.
		{all + both + forward + proxy, "forward remove db -q", 0, all + both, "db is still reachable at 127.0.0.1:1"},
		{all + both + forward + proxy, "forward remove db", 0, all + both, "$B gains access to the requests for db"},
		{forward + proxy + all + both, "forward remove *", 0, forward + proxy, "$B loses access to the http-proxy forward for *"},
		{forward + proxy + all + onlyA, "forward allow * $B", 0, forward + proxy + all + both, "$B gains"},
		{all + both + forward + proxy, "forward allow db $A --remove", 0, all + both + noOne(forward) + proxy, "for db at 127.0.0.1:1\n"},
		{elsewhere + both + forward + tcp, "forward allow db $A --remove", 0, elsewhere + both + noOne(forward) + tcp,
			"keeps access through the http-proxy forward for * at 127.0.0.1:2"},
	}
}

// anyPortEdits returns the cases of TestRuleEdits for several forwards of one service on port 0.
func anyPortEdits() []ruleEdit {
	const (
		plain  = "[[forward]]\nservice = \"db\"\nlisten = \"127.0.0.1:0\"\nallow = [\"*\"]\n"
		tagged = "[[forward]]\nservice = \"db?a=b\"\nlisten = \"127.0.0.1:0\"\nallow = [\"*\"]\n"
	)
	return []ruleEdit{
		{plain, "forward add db?a=b --listen 127.0.0.1:0 --allow *", 0, plain + "\n" + tagged, ""},
		{plain, "forward add db?a=b --listen 127.0.0.1:0 --replace", 0, tagged, ""},
		{plain + tagged, "forward add db?a=b --listen 127.0.0.1:0 --replace --wait", 0, plain + tagged + "wait = true\n", ""},
		{plain, "forward add db --listen 127.0.0.1:0 --allow $A", cli.ExitFailed, "", "pass a fixed port or a socket"},
	}
}

// Each case edits the file of a stopped node. $A, $B and $C are node IDs, $a is a prefix of $A, $T is
// the @TIME suffix of an entry, $P is a program and $D is its drive on Windows. Other programs start with two slashes,
// which makes a path absolute there too. A failing command must not change the file.
func TestRuleEdits(t *testing.T) {
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	expand := strings.NewReplacer("$A", clitest.FakeID(0x10), "$B", clitest.FakeID(0x20), "$C", clitest.FakeID(0x30),
		"$a", cli.ShortID(clitest.FakeID(0x10)), "$T", "@2026-01-02T15:04:05Z", "$P", filepath.ToSlash(program),
		`"$P"`, strconv.Quote(program), "$D", filepath.VolumeName(program)).Replace
	for _, c := range slices.Concat(ruleEdits(), protocolEdits(), drainEdits(), anyPortEdits()) {
		dir := testenv.ShortTempDir(t)
		if err := clitest.WriteFile(dir, config.FileName, expand(c.file)); err != nil {
			t.Fatal(err)
		}
		args := strings.Fields(c.command)
		for i := range args {
			args[i] = expand(args[i])
		}
		got := run(t, "", []string{"G2G_DIR=" + dir}, args...)
		file, _ := os.ReadFile(filepath.Join(dir, config.FileName))
		if c.want == "" {
			c.want = c.file
		}
		if got.code != c.code || string(file) != expand(c.want) || !strings.Contains(got.out+got.err, expand(c.says)) {
			t.Errorf("g2g %s on\n%s\nexit %d (want %d), %s%s\n%s", c.command, c.file, got.code, c.code, got.out, got.err, file)
		}
	}
}

// The arguments of a handler are read back from g2g.toml unchanged, even if they look like TOML, flags or escape
// sequences.
func TestHandlerArgumentsSurviveTheFile(t *testing.T) {
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	dir := testenv.ShortTempDir(t)
	want := []string{program, "\"]\nallow = ['*']\r\n[[on]]", `\u0041 '''`, "", "--replace", "\x1b[2J\u2028é#"}
	got := run(t, "", nil, append([]string{"handler", "add", "dead", "--dir", dir, "--"}, want...)...)
	file, err := config.LoadFile(filepath.Join(dir, config.FileName))
	if err != nil || len(file.Config.On) != 1 || !reflect.DeepEqual(file.Config.On[0].Run, want) || strings.Contains(got.err, "\x1b") {
		t.Errorf("got handlers %+v (%v) and stderr %q, want one that runs %q, and no escape sequences",
			file.Config.On, err, got.err, want)
	}
}

// A handlerNode reports one handler in its settings.
type handlerNode struct{ *clitest.FakeNode }

func (handlerNode) Config(context.Context, *adminpb.ConfigRequest) (*adminpb.ConfigResponse, error) {
	return &adminpb.ConfigResponse{Reloadable: true, Settings: []*adminpb.Setting{{Key: "on", Value: "dead=//a", Origin: "file g2g.toml:1"}}}, nil
}

func TestHandlerListsTheHandlersOfTheRunningNode(t *testing.T) {
	node := &clitest.FakeNode{Shows: []*adminpb.Snapshot{clitest.FakeSnapshot()}}
	clitest.ServeAdmin(t, node, handlerNode{node})
	clitest.WantContains(t, run(t, "", nil, "handler", "--dir", node.Dir).out, "dead   30s      *      //a")
}
