// Package manifests validates the deployment files that g2g generates against the types of the
// programs that read them.
package manifests

import (
	"context"
	"maps"
	"os"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
	apps "k8s.io/api/apps/v1"
	core "k8s.io/api/core/v1"
	policy "k8s.io/api/policy/v1"
	"sigs.k8s.io/yaml"
)

func read(t *testing.T, name string) string {
	t.Helper()
	text, err := os.ReadFile("../../cmd/generate/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// decode parses a YAML document and rejects unknown fields.
func decode[T any](t *testing.T, document, apiVersion, kind string) (object T) {
	t.Helper()
	if !strings.HasPrefix(document, "apiVersion: "+apiVersion+"\nkind: "+kind+"\n") {
		t.Fatalf("not a %s %s:\n%s", apiVersion, kind, document)
	}
	if err := yaml.UnmarshalStrict([]byte(document), &object); err != nil {
		t.Fatal(err)
	}
	return object
}

func TestKubernetes(t *testing.T) {
	documents := strings.Split(read(t, "kubernetes.yaml"), "\n---\n")
	if len(documents) != 3 {
		t.Fatalf("%d documents", len(documents))
	}
	service := decode[core.Service](t, documents[0], "v1", "Service")
	budget := decode[policy.PodDisruptionBudget](t, documents[1], "policy/v1", "PodDisruptionBudget")
	set := decode[apps.StatefulSet](t, documents[2], "apps/v1", "StatefulSet")

	pod := set.Spec.Template
	checkPod(t, pod, "/readyz", set.Spec.VolumeClaimTemplates, service.Spec.Selector, budget.Spec.Selector.MatchLabels, set.Spec.Selector.MatchLabels)
	if set.Spec.ServiceName != service.Name || service.Spec.ClusterIP != core.ClusterIPNone {
		t.Error("the pods have no names in DNS")
	}
	if !service.Spec.PublishNotReadyAddresses || set.Spec.PodManagementPolicy != apps.ParallelPodManagement {
		t.Error("pods would wait for each other to become ready")
	}
	// Kubernetes 1.32 ignores minReadySeconds if pods are managed in parallel.
	if pod.Spec.Containers[0].ReadinessProbe.InitialDelaySeconds < set.Spec.MinReadySeconds {
		t.Error("a rollout would not pause between pods on older clusters")
	}
	for _, port := range pod.Spec.Containers[0].Ports {
		if !slices.ContainsFunc(service.Spec.Ports, func(p core.ServicePort) bool { return p.Name == port.Name && p.Port == port.ContainerPort }) {
			t.Errorf("the Service lacks port %s", port.Name)
		}
	}

	// Applying a manifest without replicas over one that had them scales down to one pod.
	if set.Spec.Replicas == nil {
		t.Error("replicas is not set")
	}
	immutable := apps.StatefulSetSpec{
		ServiceName: set.Spec.ServiceName, PodManagementPolicy: set.Spec.PodManagementPolicy, Selector: set.Spec.Selector,
		VolumeClaimTemplates: set.Spec.VolumeClaimTemplates,
	}
	var released apps.StatefulSetSpec
	if err := yaml.UnmarshalStrict([]byte(releasedFields), &released); err != nil || !reflect.DeepEqual(immutable, released) {
		t.Errorf("the manifest cannot be applied over a released one: %+v, %v", immutable, err)
	}
}

// releasedFields are the immutable fields of the StatefulSets that released versions generate.
const releasedFields = `
serviceName: g2g
podManagementPolicy: Parallel
selector: {matchLabels: {app: g2g}}
volumeClaimTemplates:
  - metadata: {name: node}
    spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
`

func TestSidecar(t *testing.T) {
	_, document, _ := strings.Cut(read(t, "../../docs/kubernetes.md"), "```yaml\n")
	document, _, _ = strings.Cut(document, "```")
	deployment := decode[apps.Deployment](t, document, "apps/v1", "Deployment")
	checkPod(t, deployment.Spec.Template, "/readyz/backends", nil, deployment.Spec.Selector.MatchLabels)
	if deployment.Spec.MinReadySeconds < 10 {
		t.Error("a rollout would stop an old pod before callers know the new one")
	}
	sidecar := deployment.Spec.Template.Spec.InitContainers[0]
	if !is(sidecar.RestartPolicy, core.ContainerRestartPolicyAlways) {
		t.Error("g2g is not a native sidecar")
	}
	// The application starts only after this probe succeeds, and readiness can depend on the application.
	if probe := sidecar.StartupProbe; probe == nil || probe.Exec == nil || !slices.Contains(probe.Exec.Command, "joined") {
		t.Errorf("the startup probe must wait for membership only: %v", probe)
	}
}

func is[T comparable](field *T, want T) bool { return field != nil && *field == want }

// checkPod checks what types cannot: that names resolve, that every container has resource
// requests, and that the pod meets the restricted Pod Security Standard.
func checkPod(t *testing.T, pod core.PodTemplateSpec, readiness string, claims []core.PersistentVolumeClaim, selectors ...map[string]string) {
	t.Helper()
	for _, labels := range selectors {
		if len(labels) == 0 || !maps.Equal(labels, pod.Labels) {
			t.Errorf("selector %v, but the pods have the labels %v", labels, pod.Labels)
		}
	}
	if s := pod.Spec.SecurityContext; !is(s.RunAsNonRoot, true) || s.SeccompProfile.Type != core.SeccompProfileTypeRuntimeDefault {
		t.Errorf("the pod is not restricted: %v", s)
	}
	for _, c := range slices.Concat(pod.Spec.InitContainers, pod.Spec.Containers) {
		if s := c.SecurityContext; !is(s.AllowPrivilegeEscalation, false) || !slices.Contains(s.Capabilities.Drop, "ALL") {
			t.Errorf("%s is not restricted: %v", c.Name, s)
		}
		if c.Resources.Requests.Cpu().IsZero() || c.Resources.Requests.Memory().IsZero() {
			t.Errorf("%s lacks a resource request", c.Name)
		}
		for _, mount := range c.VolumeMounts {
			if !slices.ContainsFunc(pod.Spec.Volumes, func(v core.Volume) bool { return v.Name == mount.Name }) &&
				!slices.ContainsFunc(claims, func(c core.PersistentVolumeClaim) bool { return c.Name == mount.Name }) {
				t.Errorf("no volume is called %s", mount.Name)
			}
		}
		if c.Name != "g2g" {
			continue
		}
		if limits := c.Resources.Limits; limits.Memory().Cmp(*c.Resources.Requests.Memory()) < 0 || !limits.Cpu().IsZero() {
			t.Errorf("g2g needs a memory limit and no CPU limit: %v", limits)
		}
		for path, probe := range map[string]*core.Probe{"/healthz": c.LivenessProbe, readiness: c.ReadinessProbe} {
			get := probe.HTTPGet
			if get.Path != path || !slices.ContainsFunc(c.Ports, func(p core.ContainerPort) bool { return p.Name == get.Port.StrVal }) {
				t.Errorf("the probe for %s is %v", path, get)
			}
		}
	}
}

func TestCompose(t *testing.T) {
	project, err := loader.LoadWithContext(context.Background(), types.ConfigDetails{
		WorkingDir: t.TempDir(), ConfigFiles: []types.ConfigFile{{Filename: "compose.yaml", Content: []byte(read(t, "compose.yaml"))}},
	}, func(o *loader.Options) { o.SetProjectName("g2g", true) })
	if err != nil {
		t.Fatal(err)
	}
	if s := project.Services["g2g"]; s.Image != "IMAGE" || s.NetworkMode != "host" || s.Restart != types.RestartPolicyUnlessStopped ||
		!is(s.StopGracePeriod, types.Duration(30*time.Second)) {
		t.Errorf("%+v", s)
	}
}
