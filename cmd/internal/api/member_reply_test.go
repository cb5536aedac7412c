package api

import (
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// A string field without a rule would be empty in the output of every command with --on.
func TestEveryStringOfAReplyHasARule(t *testing.T) {
	found := map[string]bool{}
	var check func(protoreflect.MessageDescriptor)
	check = func(message protoreflect.MessageDescriptor) {
		for i := range message.Fields().Len() {
			switch field := message.Fields().Get(i); {
			case field.IsMap() && fieldName(field) != "Peer.tags":
				t.Errorf("cleanMessage takes the map %s for tags", fieldName(field))
			case field.IsMap():
			case field.Message() != nil:
				check(field.Message())
			case field.Kind() == protoreflect.StringKind:
				found[fieldName(field)] = true
				if stringRules[fieldName(field)] == nil {
					t.Errorf("add %s to stringRules", fieldName(field))
				}
			}
		}
	}

	methods := adminpb.File_adminpb_admin_proto.Services().ByName("Admin").Methods()
	for name := range replyLimits {
		check(methods.ByName(protoreflect.Name(name[strings.LastIndex(name, "/")+1:])).Output())
	}
	for name := range stringRules {
		if !found[name] {
			t.Errorf("no reply has the field %s", name)
		}
	}
}

// decodeSnapshot passes a snapshot of the member FakeID(1) through decodeReply.
func decodeSnapshot(t *testing.T, s *adminpb.Snapshot) (*adminpb.Snapshot, error) {
	encoded, err := proto.Marshal(s)
	if err != nil {
		t.Fatal(err)
	}
	var got adminpb.Snapshot
	return &got, decodeReply(encoded, &got, clitest.FakeID(1))
}

func TestDecodeReplyKeepsAnHonestSnapshot(t *testing.T) {
	s := clitest.FakeSnapshot()
	s.Self.MayGrant = []string{"*"}
	s.Self.Release = "v0.8.0+20270104120000.g1234567"
	s.Self.Forwards = []*adminpb.ProxyRule{
		{Service: "pkg.Search?zone=eu&tier=a%20b", Allow: []string{"role:db", clitest.FakeID(2) + "@2027-01-04T12:00:00.123+01:00"}},
		{Service: "*?zone=eu", Address: "unix:/run/my app/db.sock"},
	}
	s.Peers[0].Tags = map[string]string{"zone": "eu-1"}
	if got, err := decodeSnapshot(t, s); err != nil || !proto.Equal(got, s) {
		t.Errorf("got %v, %v\nwant %v", got, err, s)
	}
}

func TestDecodeReplyDistrustsTheMember(t *testing.T) {
	s := clitest.FakeSnapshot()
	s.Self.Pid = 1
	s.Self.DiskError = "a\x1b[2Jb"
	s.Self.Routes = []*adminpb.ProxyRule{{
		Service: "db;reboot", Denied: []string{"$(reboot)"}, Allow: []string{"role:a b"},
		Checks: []*adminpb.PathCheck{{RolesCommand: "g2g roles set intruder admin"}},
	}}

	want := clitest.FakeSnapshot()
	want.Self.DiskError = `a\x1b[2Jb`
	want.Self.Routes = []*adminpb.ProxyRule{{
		Service: invalidValue, Denied: []string{invalidValue}, Allow: []string{invalidValue}, Checks: []*adminpb.PathCheck{{}},
	}}
	if got, err := decodeSnapshot(t, s); err != nil || !proto.Equal(got, want) {
		t.Errorf("got %v, %v\nwant %v", got, err, want)
	}

	for what, change := range map[string]func(*adminpb.Snapshot){
		"another identity": func(s *adminpb.Snapshot) { s.Self.Id = clitest.FakeID(2) },
		"no self":          func(s *adminpb.Snapshot) { s.Self = nil },
		"an invalid tag":   func(s *adminpb.Snapshot) { s.Peers[0].Tags = map[string]string{"a": "\x1b"} },
		"a huge list":      func(s *adminpb.Snapshot) { s.Self.Roles = make([]string, maxListLength+1) },
	} {
		s := clitest.FakeSnapshot()
		change(s)
		if _, err := decodeSnapshot(t, s); err == nil {
			t.Errorf("accepted a snapshot with %s", what)
		}
	}
}
