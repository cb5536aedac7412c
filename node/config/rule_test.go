package config

import (
	"reflect"
	"testing"
	"time"
)

// Each field of a Rule survives both of its text forms. A field that Rule.options lacks would be lost.
func TestEveryFieldOfARuleIsAnOption(t *testing.T) {
	samples := map[reflect.Type]any{reflect.TypeFor[string](): "x", reflect.TypeFor[bool](): true, reflect.TypeFor[AllowList](): Allow("role:x")}
	samples[reflect.TypeFor[time.Duration]()] = 90 * time.Minute
	for field := range reflect.TypeFor[Rule]().Fields() {
		if field.Name == "Service" || field.Name == "Address" {
			continue
		}
		want := Rule{Service: "a.B", Address: "127.0.0.1:1"}
		reflect.ValueOf(&want).Elem().FieldByIndex(field.Index).Set(reflect.ValueOf(samples[field.Type]))
		if got, err := parseRule(want.text()); err != nil || got != want {
			t.Errorf("%s: the text %q reads as %+v, %v", field.Name, want.text(), got, err)
		}
		if keys := Forward.lines(want); len(keys) != 3 {
			t.Errorf("%s: got the keys %v, want the service, the address and one option", field.Name, keys)
		}
	}
}

// The environment can give options in any order.
func TestLocalIsRejectedBeforeItsProtocol(t *testing.T) {
	if p, err := parseRule("etcd=127.0.0.1:1?local=false&protocol=grpc-app&allow=*"); err == nil {
		t.Errorf("got %+v, want an error", p)
	}
}
