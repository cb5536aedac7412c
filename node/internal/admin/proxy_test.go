package admin

import (
	"reflect"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/config"
	"github.com/g2g-net/g2g/node/internal/proxy"
	"github.com/g2g-net/g2g/node/internal/view"
)

func TestEveryFieldOfARuleReachesTheAPI(t *testing.T) {
	samples := map[reflect.Type]any{
		reflect.TypeFor[string](): "x", reflect.TypeFor[bool](): true, reflect.TypeFor[config.AllowList](): config.Allow("role:x"),
		reflect.TypeFor[time.Duration](): time.Hour,
	}
	empty := ruleOf(config.Rule{})
	for field := range reflect.TypeFor[config.Rule]().Fields() {
		var rule config.Rule
		reflect.ValueOf(&rule).Elem().FieldByIndex(field.Index).Set(reflect.ValueOf(samples[field.Type]))
		if proto.Equal(ruleOf(rule), empty) {
			t.Errorf("%s has no effect on the rule that the API reports", field.Name)
		}
	}
}

func TestAPIReportsApplicationsAndProxies(t *testing.T) {
	if got := offersOf([]view.Offer{{Name: "etcd", Flags: view.OfferTCP | view.OfferApplication}})[0]; got.GetProtocol() != config.ProtocolGRPCApp {
		t.Errorf("got the offer %v, want the protocol grpc-app", got)
	}
	if got := forwardOf(proxy.ForwardStatus{Rule: config.Rule{Service: "*", Protocol: config.ProtocolHTTPProxy}}); !got.GetLocal() {
		t.Errorf("got the forward %v, want one that includes the local route", got)
	}
}

func TestRuleSelectorAcceptsTheWildcard(t *testing.T) {
	for text, wantValid := range map[string]bool{"*": true, "*?zone=eu": true, "db": true, "*?Zone=eu": false, "db*": false} {
		if _, err := parseRuleSelector(text); (err == nil) != wantValid {
			t.Errorf("%s: got error %v, want valid = %t", text, err, wantValid)
		}
	}
}
