package integration

import (
	"errors"
	"math"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"unicode"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/g2g-net/g2g/cmd/internal/api"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// A replyFuzzer changes random fields of a reply to values that are extreme, hostile, or meaningful elsewhere.
type replyFuzzer struct {
	*rand.Rand
	texts []string
}

func newReplyFuzzer(seed uint64, address string) replyFuzzer {
	texts := []string{
		"", "\x1b[2J\a\r\n\u009b\u202e", "$(reboot); x", "*", "pkg.Search", "pkg.Search?zone=eu", "node-b", "A", "B", "role:db",
		address, "unix:/tmp/db.sock", "name.invalid:1", clitest.FakeID(1), clitest.FakeID(2), strings.Repeat("long ", 300),
		"alive", "late", "dead", "left", "evicted", "stalled", "client", "server", "tcp", "grpc", "http-proxy", "same", "error", health.Unhealthy,
	}
	for _, c := range health.Classes {
		texts = append(texts, string(c.Kind))
	}
	for _, c := range health.Causes {
		texts = append(texts, string(c))
	}
	return replyFuzzer{rand.New(rand.NewPCG(seed, 0)), texts}
}

// mutate changes about one field in four, at every depth.
func (f replyFuzzer) mutate(m protoreflect.Message) {
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		field := fields.Get(i)
		change := f.IntN(4) == 0
		switch {
		case field.IsMap():
		case field.IsList():
			f.mutateList(field, m.Mutable(field).List(), change)
		case field.Message() != nil && (change || m.Has(field)):
			f.mutate(m.Mutable(field).Message())
		case change:
			m.Set(field, f.scalar(field))
		}
	}
}

func (f replyFuzzer) mutateList(field protoreflect.FieldDescriptor, list protoreflect.List, grow bool) {
	for n := f.IntN(4); grow && n > 0; n-- {
		if field.Message() != nil {
			list.AppendMutable()
		} else {
			list.Append(f.scalar(field))
		}
	}
	for i := 0; field.Message() != nil && i < list.Len(); i++ {
		f.mutate(list.Get(i).Message())
	}
}

func (f replyFuzzer) scalar(field protoreflect.FieldDescriptor) protoreflect.Value {
	integer := []int64{0, 1, -1, 2, 1000, math.MaxInt32, math.MaxInt64, math.MinInt64}[f.IntN(8)]
	number := []float64{0, -1, 0.5, 80, 1e300, math.Inf(1), math.NaN()}[f.IntN(7)]
	text := f.texts[f.IntN(len(f.texts))]
	return protoreflect.ValueOf(map[protoreflect.Kind]any{
		protoreflect.BoolKind: true, protoreflect.StringKind: text, protoreflect.BytesKind: []byte(text),
		protoreflect.Int64Kind: integer, protoreflect.Uint64Kind: uint64(integer), protoreflect.Uint32Kind: uint32(integer),
		protoreflect.DoubleKind: number, protoreflect.FloatKind: float32(number),
	}[field.Kind()])
}

// hideTmpFrom makes every look at the mounts of the given processes find a private /tmp, which commands would report.
func hideTmpFrom(t *testing.T, pids ...string) {
	before := api.ProcDir
	t.Cleanup(func() { api.ProcDir = before })
	api.ProcDir = t.TempDir()
	for _, pid := range pids {
		dir := filepath.Join(api.ProcDir, pid)
		mount := []byte("1 1 0:1 /tmp/systemd-private-x/tmp /tmp rw\n")
		if err := errors.Join(os.Mkdir(dir, 0o700), os.WriteFile(filepath.Join(dir, "mountinfo"), mount, 0o600)); err != nil {
			t.Fatal(err)
		}
	}
}

// Whatever a member replies, no command panics, prints a control character, reads /proc or dials an address from the reply.
func TestHostileRepliesAreHarmless(t *testing.T) {
	hideTmpFrom(t, "0", "1", "2", "1000")
	trap := ownListener(t)
	var dials atomic.Int64
	go func() {
		for conn, err := trap.Accept(); err == nil; conn, err = trap.Accept() {
			dials.Add(1)
			_ = conn.Close()
		}
	}()

	var replies atomic.Pointer[map[string]proto.Message]
	node := serveInspecting(t, func(r *adminpb.InspectRequest, stream adminpb.Admin_InspectServer) error {
		return sendReply(stream, (*replies.Load())[r.GetMethod()])
	})

	lines := append([]string{"status -o json", "peers -o wide", "why node-b -o json", "top --once --size 200x60"}, inspectingCommands...)
	for seed := range uint64(testenv.ByTier(10, 30, 200)) { // cobra never frees a command tree, so more would take gigabytes
		replies.Store(new(fuzzedReplies(seed, trap.Addr())))
		for _, line := range lines {
			got := node.run(t, line)
			text := got.out + got.err
			hasControl := strings.ContainsFunc(text, func(r rune) bool { return r != '\n' && !unicode.IsPrint(r) })
			lookedAround := strings.Contains(text, "PrivateTmp") || strings.Contains(text, "cannot resolve advertised address name.invalid")
			if hasControl || lookedAround || dials.Load() > 0 {
				t.Fatalf("seed %d, %s: %d dials, and the output\n%q", seed, line, dials.Load(), text)
			}
		}
	}
}

// fuzzedReplies returns a reply to each method. The member has a backend at address and one with a socket in /tmp.
func fuzzedReplies(seed uint64, address net.Addr) map[string]proto.Message {
	s := troubledMember()
	s.Self.GossipAddress = address.String()
	s.Self.Advertised = []string{address.String(), "name.invalid:1"}
	s.Self.Routes[0].Address = "unix:/tmp/db.sock"
	s.Self.Routes[1].Address = address.String()

	replies := map[string]proto.Message{
		"Show": s, "Watch": s, "Events": &adminpb.Event{}, "Why": &adminpb.WhyResponse{}, "Services": &adminpb.ServicesResponse{},
	}
	f := newReplyFuzzer(seed, address.String())
	for _, method := range []string{"Show", "Events", "Why", "Services"} {
		if seed > 0 { // the first reply stays valid, so that it certainly reaches every check
			f.mutate(replies[method].ProtoReflect())
		}
	}
	s.Self.Id = clitest.FakeID(1) // any other is rejected at once
	return replies
}
