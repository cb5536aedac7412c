package config

import (
	"strings"
	"testing"
)

func TestRulesOfEachProtocol(t *testing.T) {
	const (
		route   = "[[route]]\nbackend = '127.0.0.1:1'\n"
		forward = "[[forward]]\nlisten = '127.0.0.1:2'\n"
		app     = "protocol = 'grpc-app'\nallow = ['*']\n"
		proxy   = "protocol = 'http-proxy'\nallow = ['*']\n"
	)
	for _, test := range []struct{ file, wantErr string }{
		{route + app + "service = 'etcd-prod'\nbalance = 'connection'\n" + forward + app + "service = 'etcd-prod?zone=eu'", ""},
		{forward + proxy + "service = '*?zone=eu'\n" + forward + proxy + "service = 'node-exporter'\nwait = true", ""},
		{forward + "service = 'a.B'\nlocal = true", ""},
		{route + "service = 'etcd'\nprotocol = 'grpc-app'", "requires allow"},
		{forward + "service = '*'\nprotocol = 'http-proxy'", "requires allow"},
		{route + "service = 'etcd-prod'", "--protocol grpc-app"},
		{route + app + "service = 'g2g'", "reserved"},
		{route + app + "service = 'etcd'\nproxy_protocol = true", "proxy_protocol requires TCP"},
		{route + proxy + "service = 'web'", "only a forward"},
		{route + "service = 'a.B'\nlocal = true", "unknown key"},
		{forward + app + "service = '*'", "requires --protocol http-proxy"},
		{forward + app + "service = 'etcd'\nlocal = true", "local does not apply"},
		{forward + app + "service = 'etcd'\nlocal = false", "local does not apply"},
		{forward + proxy + "service = '*'\nlocal = false", "local does not apply"},
		{forward + proxy + "service = '*?Zone=eu'", "key must be"},
		{forward + proxy + "service = '*'\nbalance = 'call'", "balance requires gRPC"},
		{forward + proxy + "service = 'a.b'", "dots, capitals"},
		{forward + proxy + "service = 'Web'", "dots, capitals"},
		{forward + app + "service = 'etcd'\n" + forward + "service = 'a.B'", "grpc-app forward cannot share"},
		{forward + proxy + "service = '*'\n" + forward + "service = 'a.B'", "only with others of its kind"},
		{forward + proxy + "service = '*'\n" + forward + proxy + "service = '*?zone=eu'", "for the service"},
	} {
		layer, err := Parse([]byte(test.file), FileName)
		if err == nil {
			err = layer.Apply(Default()).Validate()
		}
		if test.wantErr == "" && err != nil {
			t.Errorf("%s\nwas rejected: %v", test.file, err)
		}
		if test.wantErr != "" && (err == nil || !strings.Contains(err.Error(), test.wantErr)) {
			t.Errorf("%s\ngot %v, want an error with %q", test.file, err, test.wantErr)
		}
	}
}

// The environment can give options in any order.
func TestLocalIsRejectedBeforeItsProtocol(t *testing.T) {
	if p, err := parseRule("etcd=127.0.0.1:1?local=false&protocol=grpc-app&allow=*"); err == nil {
		t.Errorf("got %+v, want an error", p)
	}
}

// A program can build rules that no file or variable could hold.
func TestValidateChecksWhatTheParsersRefuse(t *testing.T) {
	for want, p := range map[string]Rule{
		"sources must not be empty": {Service: "a.B", Address: ":1", Sources: " "},
		"local does not apply":      {Service: "a", Address: "127.0.0.1:1", Protocol: ProtocolGRPCApp, Allow: Allow(), Local: true},
		"drain does not apply":      {Service: "a.B", Address: "127.0.0.1:1", Drain: true},
		`write the "?" as %3F`:      {Service: "a.B?x=y?wait=z", Address: "127.0.0.1:1"},
	} {
		c := Default()
		c.Forwards = []Rule{p}
		if err := c.Validate(); !strings.Contains(errorText(err), want) {
			t.Errorf("%+v: got %v, want %q", p, err, want)
		}
	}
}
