package config

import (
	"slices"
	"testing"
)

// CheckEnvironment suggests the right name for each misspelled variable, without showing its value, and ignores
// unrelated ones.
func TestCheckEnvironment(t *testing.T) {
	for _, c := range []struct {
		environ []string
		want    string
	}{
		{nil, ""},
		{[]string{"PATH=/bin", "G2G_DIR=/x", "G2G_TOKEN=secret", "G2G_NAME=a", "G2G_LOG_LEVEL=", "g2g_zzz=1", "G2GX=1", "=C:=x"}, ""},
		{[]string{"G2G_TOKENS=secret", "G2G_DRI=x", "G2G_GOSIP_LITEN=:1", "G2G_LISTEN=:1", "G2G_LOG_FORMAT\x1b="},
			`environment: unknown variable "G2G_TOKENS", did you mean "G2G_TOKEN"?` + "\n" +
				`environment: unknown variable "G2G_DRI", did you mean "G2G_DIR"?` + "\n" +
				`environment: unknown variable "G2G_GOSIP_LITEN", did you mean "G2G_GOSSIP_LISTEN"?` + "\n" +
				`environment: unknown variable "G2G_LISTEN", did you mean "G2G_GOSSIP_LISTEN"?` + "\n" +
				`environment: unknown variable "G2G_LOG_FORMAT\x1b", did you mean "G2G_LOG_FORMAT"?`},
	} {
		if got := errorText(CheckEnvironment(c.environ)); got != c.want {
			t.Errorf("got  %s\nwant %s", got, c.want)
		}
	}
}

// Variables that Kubernetes sets for a Service whose name begins with g2g are not mistaken for misspelled settings. Nor
// are those that container images set, such as G2G_VERSION.
func TestForeignVariables(t *testing.T) {
	foreign := []string{"G2G_VERSION", "G2G_HOME", "G2G_SHA256", "G2G_ENV_PATH"}
	servicePrefixes := []string{"G2G_", "G2G_MY_SVC_"}
	for _, v := range Variables() {
		servicePrefixes = append(servicePrefixes, v.Name+"_")
	}
	for _, s := range servicePrefixes {
		for _, suffix := range []string{"SERVICE_HOST", "SERVICE_PORT", "SERVICE_PORT_GOSSIP", "PORT", "PORT_7401_TCP", "PORT_7401_TCP_PROTO", "PORT_7401_TCP_PORT", "PORT_7401_TCP_ADDR"} {
			foreign = append(foreign, s+suffix)
		}
	}
	// None of the foreign variables is an error, and ForeignVariables lists them but not the misspelled G2G_DRI.
	environ := []string{"PATH=/bin", "G2G_NAME=a"}
	for _, name := range foreign {
		environ = append(environ, name+"=tcp://10.96.0.1:7401")
	}
	if err := CheckEnvironment(environ); err != nil {
		t.Error(err)
	}
	if got := ForeignVariables(append(environ, "G2G_DRI=x")); !slices.Equal(got, foreign) {
		t.Errorf("got  %q\nwant %q", got, foreign)
	}
}

// G2G_SERVICES is an error that names G2G_SEEDS, unless it is empty.
func TestSeedsVariables(t *testing.T) {
	for entry, want := range map[string]string{
		"G2G_SEEDS=a:1":    "",
		"G2G_SEED=a:1":     `environment: unknown variable "G2G_SEED", did you mean "G2G_SEEDS"?`,
		"G2G_SERVICES=a:1": "environment: G2G_SERVICES is no longer supported; rename it to G2G_SEEDS",
		"G2G_SERVICES=":    "",
	} {
		if got := errorText(CheckEnvironment([]string{entry})); got != want {
			t.Errorf("%s: got the error %q, want %q", entry, got, want)
		}
	}
}
