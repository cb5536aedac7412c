package cmd

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
)

// fileBlock finds the files on a page of the manual.
var fileBlock = regexp.MustCompile("(?s)```(?:ini|yaml|dockerfile)\n(.*?)```")

// A page that shows a file which g2g generate prints shows that of this version, whole.
func TestPagesShowTheGeneratedFiles(t *testing.T) {
	pages, err := filepath.Glob(filepath.Join("..", "docs", "*.md"))
	if err != nil || len(pages) == 0 {
		t.Fatal(pages, err)
	}
	files, err := templates.ReadDir("generate")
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
				if whole := template(f.Name()); firstLine(block[1]) == firstLine(whole) && block[1] != whole {
					t.Errorf("%s shows another file than cmd/generate/%s", page, f.Name())
				}
			}
		}
	}
}

func TestGenerate(t *testing.T) {
	for _, kind := range []string{"kubernetes", "compose"} {
		got := run(t, "", nil, "generate", kind, "--image", "registry.example:5000/g2g:v1")
		if got.code != cli.ExitDone || strings.Contains(got.out, anImage) || strings.Count(got.out, "image: registry.example:5000/g2g:v1\n") != 1 {
			t.Errorf("%s: exit %d, %s%s", kind, got.code, got.out, got.err)
		}
		for _, image := range []string{"", "g2g\n    privileged: true", "a b", "--flag"} {
			if got := run(t, "", nil, "generate", kind, "--image="+image); got.code != cli.ExitUsage || got.out != "" {
				t.Errorf("%s, image %q: exit %d", kind, image, got.code)
			}
		}
	}
	for _, kind := range []string{"container", "alerts"} {
		if got := run(t, "", nil, "generate", kind); got.code != cli.ExitDone || got.out == "" {
			t.Errorf("%s: exit %d, %s", kind, got.code, got.err)
		}
	}
	if got := run(t, "", nil, "generate", "helm"); got.code != cli.ExitUsage {
		t.Errorf("an unknown kind: exit %d", got.code)
	}
}

func TestUnit(t *testing.T) {
	plain, err := unitFor(unitBinary, unitDir)
	if err != nil || plain != template("g2g.service") {
		t.Errorf("%s, %v", plain, err)
	}
	for _, c := range []struct {
		dir       string
		has, lack string
	}{
		{"/var/lib/mesh/a", "\nStateDirectory=mesh/a\n", "ReadWritePaths"},
		{"/srv/g2g", "\nReadWritePaths=/srv/g2g\n", "StateDirectory"},
		{"/home/ann/.g2g", "\nReadWritePaths=/home/ann/.g2g\n", "ProtectHome"},
	} {
		unit, err := unitFor("/opt/g2g", c.dir)
		if err != nil || !strings.Contains(unit, "\nExecStart=/opt/g2g serve --dir "+c.dir+"\n") || !strings.Contains(unit, c.has) || strings.Contains(unit, c.lack) {
			t.Errorf("%s: %v\n%s", c.dir, err, unit)
		}
	}
	for _, dir := range []string{"/srv/my nodes", "/srv/%h", "/srv/a\nUser=root", "relative"} {
		if unit, err := unitFor(unitBinary, dir); err == nil {
			t.Errorf("%q was accepted:\n%s", dir, unit)
		}
	}
}
