package admin

import (
	"reflect"
	"testing"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/config"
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
		if field.Name == "Local" {
			continue
		}
		var rule Rule
		reflect.ValueOf(&rule.Passage).Elem().FieldByIndex(field.Index).Set(reflect.ValueOf(samples[field.Type]))
		if proto.Equal(rulesOf([]Rule{rule})[0], empty) {
			t.Errorf("%s has no effect on the rule that the API reports", field.Name)
		}
	}
}
