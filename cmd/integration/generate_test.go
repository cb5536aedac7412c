package integration

import (
	"crypto/rand"
	"encoding/base64"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/pki"
)

const (
	anImage       = "IMAGE" // the placeholder in the templates
	unitDir       = "/var/lib/g2g"
	maxObjectName = 253 // in Kubernetes
)

// template returns one of the files that g2g generate embeds.
func template(t *testing.T, file string) string {
	t.Helper()
	text, err := fs.ReadFile(templates, "generate/"+file)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

// fileBlock matches a fenced block that shows a file on a page of the manual, and captures its text.
var fileBlock = regexp.MustCompile("(?s)```(?:ini|yaml|dockerfile)\n(.*?)```")

// A page that shows a file from g2g generate shows the current version in full.
func TestPagesShowTheGeneratedFiles(t *testing.T) {
	pages, err := filepath.Glob(filepath.Join("..", "..", "docs", "*.md"))
	if err != nil || len(pages) == 0 {
		t.Fatalf("found pages %q (%v), want at least one", pages, err)
	}
	files, err := fs.ReadDir(templates, "generate")
	if err != nil {
		t.Fatal(err)
	}
	for _, page := range pages {
		text, err := os.ReadFile(page)
		if err != nil {
			t.Fatal(err)
		}
		for _, block := range fileBlock.FindAllStringSubmatch(string(text), -1) {
			for _, f := range files {
				// A block counts as a copy of a file if their first lines are equal.
				if whole := template(t, f.Name()); firstLine(block[1]) == firstLine(whole) && block[1] != whole {
					t.Errorf("the copy in %s differs from cmd/generate/%s", page, f.Name())
				}
			}
		}
	}
}

// g2g generate puts the image into a manifest, and refuses an image name that is empty or could inject YAML or a flag.
func TestGenerate(t *testing.T) {
	for _, kind := range []string{"kubernetes", "compose"} {
		got := run(t, "", nil, "generate", kind, "--image", "registry.example:5000/g2g:v1")
		if got.code != cli.ExitDone || strings.Contains(got.out, anImage) || strings.Count(got.out, "image: registry.example:5000/g2g:v1\n") != 1 {
			t.Errorf("%s: exit %d (want %d), %s%s", kind, got.code, cli.ExitDone, got.out, got.err)
		}
		for _, image := range []string{"", "g2g\n    privileged: true", "a b", "--flag"} {
			if got := run(t, "", nil, "generate", kind, "--image="+image); got.code != cli.ExitUsage || got.out != "" {
				t.Errorf("%s, image %q: exit %d (want %d)", kind, image, got.code, cli.ExitUsage)
			}
		}
	}
	for _, kind := range []string{"container", "alerts"} {
		if got := run(t, "", nil, "generate", kind); got.code != cli.ExitDone || got.out == "" {
			t.Errorf("%s: exit %d (want %d), stderr %s", kind, got.code, cli.ExitDone, got.err)
		}
	}
	if got := run(t, "", nil, "generate", "helm"); got.code != cli.ExitUsage {
		t.Errorf("an unknown kind: exit %d (want %d)", got.code, cli.ExitUsage)
	}
}

// g2g generate systemd refuses a binary that the unit's sandbox would hide, and names the responsible option (hiddenBy).
func TestUnitCanExecuteItsBinary(t *testing.T) {
	for _, c := range []struct{ binary, dir, hiddenBy string }{
		{"/home/ann/go/bin/g2g", unitDir, "ProtectHome"},
		{"/root/g2g", unitDir, "ProtectHome"},
		{"/run/user/1000/g2g", "/srv/g2g", "ProtectHome"},
		{"/opt/../home/ann/g2g", unitDir, "ProtectHome"},
		{"/tmp/g2g", unitDir, "PrivateTmp"},
		{"/var/tmp/g2g", "/home/ann/.g2g", "PrivateTmp"},
		{"/home/ann/go/bin/g2g", "/home/ann/.g2g", ""}, // this unit has no ProtectHome
		{"/homebrew/bin/g2g", unitDir, ""},
	} {
		got := run(t, "", nil, "generate", "systemd", "--binary", c.binary, "--dir", c.dir)
		if c.hiddenBy == "" {
			if got.code != cli.ExitDone || !strings.Contains(got.out, "\nExecStart="+c.binary+" serve ") {
				t.Errorf("%v: exit %d (want %d), %s%s", c, got.code, cli.ExitDone, got.out, got.err)
			}
		} else if got.code != cli.ExitUsage || got.out != "" || !strings.Contains(got.err, c.hiddenBy) ||
			!strings.Contains(got.err, "install -m 755") {
			t.Errorf("%v: exit %d, %s%s", c, got.code, got.out, got.err)
		}
	}
}

// Without flags, the manifest equals the template. --replicas and --storage change it, and reject invalid values.
func TestKubernetesFlags(t *testing.T) {
	generate := func(flags ...string) call {
		return run(t, "", nil, append([]string{"generate", "kubernetes", "--image", anImage}, flags...)...)
	}
	if got := generate(); got.out != template(t, "kubernetes.yaml") {
		t.Errorf("the defaults differ from the template:\n%s%s", got.out, got.err)
	}
	got := generate("--replicas", "12", "--storage", "5Gi")
	if !strings.Contains(got.out, " replicas: 12\n") || !strings.Contains(got.out, "{storage: 5Gi}") {
		t.Errorf("the manifest lacks the replicas or the storage size: %+v", got)
	}
	for _, flag := range []string{
		"--replicas=0", "--replicas=-1", "--replicas=4294967297", "--storage=", "--storage=5", "--storage=5GB",
		"--storage=0Gi", "--storage=500m", "--storage=1Gi}\n",
	} {
		if got := generate(flag); got.code != cli.ExitUsage || got.out != "" {
			t.Errorf("%q: exit %d (want %d)", flag, got.code, cli.ExitUsage)
		}
	}
}

// g2g generate secret accepts only an intact, unexpired standing token on standard input, and only a valid Kubernetes
// name.
func TestSecretNeedsACompleteStandingToken(t *testing.T) {
	founder, err := pki.NewIdentity(rand.Reader)
	if err != nil {
		t.Fatal(err)
	}
	network, addresses := pki.NetworkID{1}, []string{"g2g:7402"}
	standing := func(issued time.Time) string {
		token, _, err := pki.NewStanding(rand.Reader, founder, pki.Chain{}, network, pki.Server, issued, time.Hour, "", addresses)
		if err != nil {
			t.Fatal(err)
		}
		return token.Reveal()
	}
	token := standing(time.Now())
	got := run(t, token+"\n", nil, "generate", "secret", "--name", "123")
	if !strings.Contains(got.out, "  name: \"123\"\n") ||
		!strings.HasSuffix(got.out, "  token: "+base64.StdEncoding.EncodeToString([]byte(token))+"\nkind: Secret\n") {
		t.Errorf("want a Secret with a quoted name and the token, got %+v", got)
	}

	ordinary, err := pki.NewToken(rand.Reader, pki.Server, time.Now().Add(time.Hour), network, founder.ID(), addresses)
	if err != nil {
		t.Fatal(err)
	}
	for _, in := range []string{
		"", "\n", token[:len(token)-1], token[:len(token)/2], "error: connection refused", ordinary.Reveal(),
		standing(time.Now().Add(-2 * time.Hour)),
	} {
		// A token in the environment must not hide that the previous command of the pipeline failed.
		if got := run(t, in, []string{"G2G_TOKEN=" + token}, "generate", "secret"); got.code == cli.ExitDone || got.out != "" {
			t.Errorf("input %q: got exit %d and %q, want a failure without output", in, got.code, got.out)
		}
	}
	for _, name := range []string{"", "Web", "a\nkind: Pod", "a..b", "-a", strings.Repeat("a", maxObjectName+1)} {
		if got := run(t, token, nil, "generate", "secret", "--name="+name); got.code != cli.ExitUsage || got.out != "" {
			t.Errorf("--name %q: exit %d (want %d)", name, got.code, cli.ExitUsage)
		}
	}
}
