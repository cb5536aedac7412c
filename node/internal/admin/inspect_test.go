package admin

import (
	"context"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/g2g-net/g2g/node/internal/core"
	"github.com/g2g-net/g2g/node/internal/gossip"
	"github.com/g2g-net/g2g/node/internal/testutil"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// Every method of the admin API is in one of these lists. Only one that changes nothing, dials nothing and has no secret in
// its replies may be served to other members.
var (
	servedMethods = strings.Fields("Show Watch Events Why Services")
	localMethods  = strings.Fields(`Nominate Tokens RevokeToken Evict Vouch Preview SetRoles Admissions Rulings Join JoinStatus Found
		Rotate Ping Query StreamQuery Find Members Diagnose Inspect AddService RemoveService Counters ShowSignature PublishSignature
		LoadData ClearData PreviewData PurgeData DataOrigins DataStat DrawData Broadcast SetTags Items CheckService Connect Backup
		ExportData Config Reload Forget Leave WatchStop Restart AwaitRestart`)
)

func adminMethods() protoreflect.MethodDescriptors {
	return adminpb.File_adminpb_admin_proto.Services().ByName("Admin").Methods()
}

func TestEveryAdminMethodIsClassified(t *testing.T) {
	served := readOnlyMethods(&service{})
	answer := ReadOnly(Config{}) // a method that reached the node would panic
	for i := range adminMethods().Len() {
		name := string(adminMethods().Get(i).Name())
		switch {
		case slices.Contains(servedMethods, name):
			if served[name] == nil {
				t.Errorf("%s is not served", name)
			}
		case slices.Contains(localMethods, name):
			if err := answer(t.Context(), name, nil, nil); status.Code(err) != codes.Unimplemented {
				t.Errorf("%s: got %v, want it refused", name, err)
			}
		default:
			t.Errorf("decide whether other members may call %s, and add it to servedMethods or localMethods", name)
		}
	}
	if len(served) != len(servedMethods) {
		t.Errorf("%d methods are served, want %d", len(served), len(servedMethods))
	}
}

// Every field that a served method can return is listed in testdata/served_fields.txt. Add a new one there once you have
// made sure that it holds no secret, payload or part of a handler's command. Otherwise, clear it in withhold.
func TestEveryServedFieldIsClassified(t *testing.T) {
	classified := map[string][]string{}
	for line := range strings.Lines(string(testutil.Must(os.ReadFile("testdata/served_fields.txt")))) {
		message, fields, _ := strings.Cut(line, ":")
		classified[message] = append(classified[message], strings.Fields(fields)...)
	}

	var check func(protoreflect.MessageDescriptor)
	check = func(message protoreflect.MessageDescriptor) {
		for i := range message.Fields().Len() {
			field := message.Fields().Get(i)
			name := strings.TrimPrefix(string(message.FullName()), "g2g.admin.v1.")
			withheld := field.FullName() == "g2g.admin.v1.Event.payload"
			if slices.Contains(classified[name], string(field.Name())) == withheld {
				t.Errorf("%s: %s is not classified", name, field.Name())
			}
			if field.Message() != nil && !field.IsMap() {
				check(field.Message())
			}
		}
	}
	for _, name := range servedMethods {
		check(adminMethods().ByName(protoreflect.Name(name)).Output())
	}
}

func TestServedEventsHaveNoPayloadOrHandler(t *testing.T) {
	ring := core.NewEventRing()
	ring.Add(time.Now(), gossip.Event{Kind: gossip.KindBroadcast, Broadcast: "deploy", Payload: "secret"})
	ring.Add(time.Now(), gossip.Event{Kind: gossip.KindHandler, Detail: "handler /opt/secret failed"})
	ring.Close()

	for _, follow := range []bool{false, true} {
		var replies []string
		request := testutil.Must(proto.Marshal(&adminpb.EventsRequest{Follow: follow}))
		err := ReadOnly(Config{Events: ring})(context.Background(), "Events", request, func(reply []byte) error {
			replies = append(replies, string(reply))
			return nil
		})
		if all := strings.Join(replies, " "); err != nil || len(replies) != 2 || strings.Contains(all, "secret") || !strings.Contains(all, "deploy") {
			t.Errorf("follow %t: got %q, %v", follow, replies, err)
		}
	}
}

func TestMalformedInspectionRequest(t *testing.T) {
	for _, method := range servedMethods {
		if err := ReadOnly(Config{})(t.Context(), method, []byte{0xff}, nil); status.Code(err) != codes.InvalidArgument {
			t.Errorf("%s: got %v, want an invalid argument", method, err)
		}
	}
}
