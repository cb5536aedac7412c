package routes

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/g2g-net/g2g/node/config"
)

var sampleValues = map[reflect.Type]any{
	reflect.TypeFor[string](): "x", reflect.TypeFor[bool](): true, reflect.TypeFor[config.AllowList](): config.Allow("role:x"),
	reflect.TypeFor[time.Duration](): time.Hour,
}

// A field without an option would have no flag, and --replace would reset it. Drain has a command of its own, whose
// tests cover --replace.
func TestEveryFieldOfARuleHasAFlagAndSurvivesReplace(t *testing.T) {
	for field := range reflect.TypeFor[config.Rule]().Fields() {
		if field.Name == "Service" || field.Name == "Address" || field.Name == "Drain" {
			continue
		}
		old := config.Rule{Service: "db", Address: "127.0.0.1:1"}
		if field.Name == "SocketMode" {
			old.Address = "unix:/run/db"
		}
		value := reflect.ValueOf(&old).Elem().FieldByIndex(field.Index)
		value.Set(reflect.ValueOf(sampleValues[field.Type]))

		i := slices.IndexFunc(ruleOptions, func(o ruleOption) bool {
			return reflect.ValueOf(o.field(&old)).Pointer() == value.Addr().Pointer()
		})
		if i < 0 {
			t.Errorf("%s has no entry in ruleOptions", field.Name)
			continue
		}
		for _, kind := range []config.RuleKind{config.Route, config.Forward} {
			if only := ruleOptions[i].only; only != "" && only != kind {
				continue
			}
			r := ruleRequest{kind: kind, given: config.Rule{Service: "db"}, isGiven: func(string) bool { return false }, replace: true}
			if got := r.merge(old); got != old {
				t.Errorf("%s add --replace without --%s: got %+v, want %+v", kind, ruleOptions[i].flag, got, old)
			}
		}
	}
}
