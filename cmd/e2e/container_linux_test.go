package e2e

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// A container is the g2g container of a pod template.
type container struct {
	args         []string
	env          []string // NAME=VALUE, in which $(NAME) is an earlier variable or a field of the pod
	startupProbe []string // arguments of g2g
}

// The manifests write these fields in YAML's flow style. Package .ci/manifests parses them properly.
var (
	containerArgs  = regexp.MustCompile(`(?m)^ +args: \[(.*)\]$`)
	containerProbe = regexp.MustCompile(`(?m)^ +exec: \{command: \[/g2g, (.*)\]\}$`)
	containerEnv   = regexp.MustCompile(`- \{name: (\w+), (?:value: "?([^"}]*)"?|valueFrom: \{fieldRef: \{fieldPath: ([\w.]+)\}\})\}`)
)

// readRepoFile returns the contents of a file, whose name is relative to the repository's root.
func readRepoFile(t testing.TB, name string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("..", "..", name))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func statefulSetContainer(t *testing.T) container {
	t.Helper()
	return parseContainer(readRepoFile(t, "cmd/generate/kubernetes.yaml"))
}

func sidecarContainer(t *testing.T) container {
	t.Helper()
	return parseContainer(readRepoFile(t, "docs/kubernetes.md"))
}

// parseContainer extracts the arguments, the startup probe and the environment from the text of a manifest.
func parseContainer(manifest string) container {
	list := func(pattern *regexp.Regexp) []string {
		if m := pattern.FindStringSubmatch(manifest); m != nil {
			return strings.Split(strings.ReplaceAll(m[1], `"`, ""), ", ")
		}
		return nil
	}
	c := container{args: list(containerArgs), startupProbe: list(containerProbe)}
	for _, m := range containerEnv.FindAllStringSubmatch(manifest, -1) {
		name, value, field := m[1], m[2], m[3]
		if field != "" {
			value = "$(" + field + ")"
		}
		c.env = append(c.env, name+"="+value)
	}
	return c
}

// environ returns the environment that the kubelet gives the container in the namespace default.
func (c container) environ(podName, podIP string) (environ []string) {
	// known holds pairs of a reference and its value. Each variable can refer to those before it.
	known := []string{"$(metadata.name)", podName, "$(metadata.namespace)", "default", "$(status.podIP)", podIP}
	for _, variable := range c.env {
		variable = strings.NewReplacer(known...).Replace(variable)
		name, value, _ := strings.Cut(variable, "=")
		environ = append(environ, variable)
		known = append(known, "$("+name+")", value)
	}
	return environ
}

// With the environment of either manifest, a pod advertises its IPv4 or IPv6 address. A pod of the StatefulSet adds its DNS
// name after it.
func TestPodsAdvertiseTheirIPFirst(t *testing.T) {
	parallel(t)
	for _, c := range []struct {
		spec     container
		ip, want string
	}{
		{statefulSetContainer(t), "10.1.2.3", "10.1.2.3:7401,g2g-0.g2g.default.svc:7401"},
		{statefulSetContainer(t), "fd00:10::3", "[fd00:10::3]:7401,g2g-0.g2g.default.svc:7401"},
		{sidecarContainer(t), "10.1.2.3", "10.1.2.3:7401"},
		{sidecarContainer(t), "fd00:10::3", "[fd00:10::3]:7401"},
	} {
		pod := newSite(t, "g2g-0")
		pod.env = c.spec.environ(pod.name, c.ip)
		want := regexp.MustCompile(`(?m)^gossip\.advertise +` + regexp.QuoteMeta(c.want) + `( |$)`)
		if got := pod.run("config", "view", "-o", "wide"); !want.MatchString(got) {
			t.Errorf("gossip.advertise is not %s:\n%s", c.want, got)
		}
	}
}
