package gossip

import (
	"bytes"
	"go/ast"
	"go/parser"
	"go/token"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/node/internal/view"
	"github.com/g2g-net/g2g/pki"
)

// A fakeHost stands for the machine in the tests of one part. It records what the part asks of it, and
// holds the state that a machine would share. Its node is the first member of a network.
type fakeHost struct {
	cfg     Config
	view    *view.View
	cache   addressCache
	effects Effects

	record    *view.MemberRecord
	active    []pki.ID
	left      bool
	calls     []*call
	events    []Event
	published int // member records
	enforced  int // calls of enforceRevocations
}

func newFakeHost() *fakeHost {
	founder, self := testutil.Identity("founder"), testutil.Identity("self")
	genesis := testutil.Must(pki.Found(bytes.NewReader(make([]byte, 16)), founder, "test", startTime))
	chain := testutil.Must(pki.AdmitRoot(founder, genesis, self.Key(), startTime))
	settings := Settings{Name: "self", Addresses: []string{"192.168.1.2:1"}, Interval: time.Second, Relay: autoRelays}
	return &fakeHost{
		cfg:    Config{Settings: settings, Identity: self, Genesis: genesis, Chain: chain, Random: rand.New(rand.NewPCG(1, 2))},
		view:   view.New(self.ID()),
		record: &view.MemberRecord{ID: self.ID(), Name: "self", Mode: pki.Server, Addresses: settings.Addresses, Chain: chain},
	}
}

// fakePart returns the state that h shares with a part whose host has the type H.
func fakePart[H host](h *fakeHost) part[H] {
	return part[H]{host: host(h).(H), id: h.record.ID, cfg: &h.cfg, view: h.view, cache: &h.cache, effects: &h.effects}
}

// admit returns the member record of a new server below the member with the given record.
func (h *fakeHost) admit(name string, nominator *view.MemberRecord) *view.MemberRecord {
	identity, above := testutil.Identity(name), testutil.Identity(nominator.Name)
	n := pki.Nomination{Network: h.cfg.Genesis.Network(), Nominator: above.Key(), Mode: pki.Server, MayNominate: true}
	return &view.MemberRecord{
		ID: identity.ID(), Key: identity.Key(), Name: name, Mode: pki.Server, Sequence: 1, Period: time.Second,
		Chain: testutil.Must(nominator.Chain.Admit(above, identity.Key(), n, startTime)), Features: view.Features,
	}
}

// connect makes a member an alive, active peer.
func (h *fakeHost) connect(c *view.MemberRecord) *view.Entry {
	e, _ := h.view.Put(startTime, c)
	e.State = view.Alive
	h.active = append(h.active, c.ID)
	slices.SortFunc(h.active, pki.ID.Compare)
	return e
}

// takeCalls returns and forgets the calls that the part has made.
func (h *fakeHost) takeCalls() []*call {
	calls := h.calls
	h.calls = nil
	return calls
}

func (h *fakeHost) send(now time.Time, to pki.ID, req Message) *call {
	c := &call{to: to, req: req, begun: now}
	h.calls = append(h.calls, c)
	h.effects.Sends = append(h.effects.Sends, Send{To: to, Request: req})
	return c
}

func (h *fakeHost) publish(time.Time) error {
	h.published++
	return nil
}

func (h *fakeHost) MemberRecord() *view.MemberRecord         { return h.record }
func (h *fakeHost) ActivePeers() []pki.ID                    { return h.active }
func (h *fakeHost) hasLeft() bool                            { return h.left }
func (h *fakeHost) emitEvent(n Event)                        { h.events = append(h.events, n) }
func (h *fakeHost) enforceRevocations(time.Time)             { h.enforced++ }
func (h *fakeHost) Whole(time.Time) bool                     { return true }
func (h *fakeHost) Isolated() bool                           { return false }
func (h *fakeHost) Overloaded() bool                         { return false }
func (h *fakeHost) Stranded() bool                           { return false }
func (h *fakeHost) exchangeInterval(time.Time) time.Duration { return time.Second }
func (h *fakeHost) tryExchange(time.Time, pki.ID) bool       { return false }
func (h *fakeHost) postponesCall(time.Time, pki.ID) bool     { return false }
func (h *fakeHost) markChanged(time.Time)                    {}
func (h *fakeHost) checkSoon(time.Time)                      {}
func (h *fakeHost) announceTo(time.Time, pki.ID)             {}
func (h *fakeHost) announceToActive(time.Time)               {}
func (h *fakeHost) saveCache(time.Time)                      {}
func (h *fakeHost) orderChanged()                            {}

// inspectSources calls f for each syntax node in the non-test files that match pattern, with the name of the
// function that contains it, or "".
func inspectSources(t *testing.T, pattern string, f func(file, function string, n ast.Node)) {
	t.Helper()
	files := slices.DeleteFunc(testutil.Must(filepath.Glob(pattern)), func(name string) bool { return strings.HasSuffix(name, "_test.go") })
	if len(files) == 0 {
		t.Fatalf("no source file matches %s", pattern)
	}
	for _, file := range files {
		for _, decl := range testutil.Must(parser.ParseFile(token.NewFileSet(), file, nil, parser.SkipObjectResolution)).Decls {
			function := ""
			if fn, ok := decl.(*ast.FuncDecl); ok {
				function = fn.Name.Name
			}
			for n := range ast.Preorder(decl) {
				f(file, function, n)
			}
		}
	}
}

// The files of the parts must not name the Machine or its adapter, so that a part depends only on its host
// interface.
func TestPartsDoNotUseTheMachine(t *testing.T) {
	for _, pattern := range []string{"parts.go", "records*.go", "reach*.go", "absent*.go", "leaves*.go"} {
		inspectSources(t, pattern, func(file, _ string, n ast.Node) {
			if name, ok := n.(*ast.Ident); ok && (name.Name == "Machine" || name.Name == "partHost") {
				t.Errorf("%s uses %s; a part must ask its host instead", file, name.Name)
			}
		})
	}
}

func (h *fakeHost) idleInterval(interval time.Duration) time.Duration {
	return slowed(interval, idleIntervals)
}
