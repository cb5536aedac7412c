package admin

import (
	"reflect"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/view"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

func TestEveryFieldOfARuleReachesTheAPI(t *testing.T) {
	samples := map[reflect.Type]any{
		reflect.TypeFor[string](): "x", reflect.TypeFor[bool](): true, reflect.TypeFor[config.AllowList](): config.Allow("role:x"),
	}
	empty := rulesOf([]Rule{{}})[0]
	for field := range reflect.TypeFor[config.Passage]().Fields() {
		if field.Name == "NoHealthCheck" { // the API shows its effect, which is the health "unchecked"
			continue
		}
		var rule Rule
		reflect.ValueOf(&rule.Passage).Elem().FieldByIndex(field.Index).Set(reflect.ValueOf(samples[field.Type]))
		if proto.Equal(rulesOf([]Rule{rule})[0], empty) {
			t.Errorf("%s has no effect on the rule that the API reports", field.Name)
		}
	}
}

func TestForwardReportsTheProtocolOfAnApplication(t *testing.T) {
	offers := offersOf([]view.Offer{{Name: "etcd", Flags: view.OfferTCP | view.OfferApplication}})
	s := &adminpb.Snapshot{Peers: []*adminpb.Peer{{Id: "a", Offers: offers}}}
	got := forwardsOf([]Rule{{
		Passage: config.Passage{Service: "etcd?zone=eu", Protocol: config.ProtocolHTTPProxy},
		Checks:  &[]health.Check{{Cause: health.CauseProtocol, Provider: "a"}},
	}}, s)[0]
	if !got.GetLocal() || got.GetChecks()[0].GetProviderProtocol() != config.ProtocolGRPCApp {
		t.Errorf("got %v, want a local forward whose provider offers grpc-app", got)
	}
}

func TestRuleSelectorAcceptsTheWildcard(t *testing.T) {
	for text, wantValid := range map[string]bool{"*": true, "*?zone=eu": true, "db": true, "*?Zone=eu": false, "db*": false} {
		if _, err := parseRuleSelector(text); (err == nil) != wantValid {
			t.Errorf("%s: got error %v, want valid = %t", text, err, wantValid)
		}
	}
}
