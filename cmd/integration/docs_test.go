package integration

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/cmd/internal/clitest"
	"github.com/g2g-net/g2g/node/config"
)

// Commands and help topics get man pages. A page is dated only by the month of SOURCE_DATE_EPOCH, and does not name its
// generator.
func TestEveryCommandHasAPage(t *testing.T) {
	t.Setenv("SOURCE_DATE_EPOCH", "1700000000")
	dir := filepath.Join(t.TempDir(), "pages")
	got := run(t, "", nil, "docs", "man", dir)
	if got.code != cli.ExitDone || got.out != "" || !strings.Contains(got.err, "pages to "+dir) {
		t.Fatalf("docs man: exit %d (want %d), stdout %q, stderr %q", got.code, cli.ExitDone, got.out, got.err)
	}
	entries, err := os.ReadDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	var pages []string
	for _, e := range entries {
		pages = append(pages, e.Name())
	}
	for _, want := range []string{"g2g.1", "g2g-cert-rotate.1", "g2g-docs-man.1", "g2g-seeds-add.1", "g2g-exit-codes.7", "g2g-environment.7", "g2g-config.1"} {
		if !slices.Contains(pages, want) {
			t.Errorf("there is no %s in %q", want, pages)
		}
	}
	page, err := os.ReadFile(filepath.Join(dir, "g2g-wait.1"))
	if err != nil {
		t.Fatal(err)
	}
	clitest.WantContains(t, string(page), ".TH \"G2G-WAIT\" \"1\" \"Nov 2023\"", "alive==N         number of", "g2g wait --for 'alive==4'")
	if strings.Contains(string(page), "cobra") {
		t.Errorf("the page mentions cobra:\n%s", page)
	}
}

func TestManPagesNeedADirectory(t *testing.T) {
	file := filepath.Join(t.TempDir(), "file")
	if err := os.WriteFile(file, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if got := run(t, "", nil, "docs", "man", file); got.code != cli.ExitFailed || !strings.Contains(got.err, "docs man: create directory: ") {
		t.Errorf("a file as the directory: exit %d (want %d), stderr %q", got.code, cli.ExitFailed, got.err)
	}
	if got := run(t, "", nil, "docs", "man"); got.code != cli.ExitUsage {
		t.Errorf("no argument: exit %d (want %d), stderr %q", got.code, cli.ExitUsage, got.err)
	}
}

// Every g2g command, setting and event that docs/serf.md offers as an equivalent exists.
func TestSerfPageNamesOnlyWhatExists(t *testing.T) {
	program, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}

	page, err := os.ReadFile("../../docs/serf.md")
	if err != nil {
		t.Fatal(err)
	}
	commands := 0
	for line := range strings.Lines(string(page)) {
		// Only the rows of two-column tables matter. The second column has the g2g equivalents.
		cells := strings.Split(line, " | ")
		if len(cells) != 2 || strings.HasPrefix(line, "| --") {
			continue
		}
		for i, span := range strings.Split(cells[1], "`") {
			words := strings.Fields(span)
			switch {
			case i%2 == 0 || span == "[[on]]" || span == config.FileName || strings.Contains(span, " = "):
				// Skip prose, which is at the even indexes, the file's name and TOML syntax.
			case words[0] == "g2g":
				commands++
				if i := slices.Index(words, "/bin/sh"); i >= 0 {
					words[i] = program // Windows has no such shell
				}
				c, args, err := testRoot().Find(words[1:])
				if err == nil {
					err = c.ParseFlags(args)
				}
				if err == nil && c.Args != nil {
					err = c.Args(c, c.Flags().Args())
				}
				if err != nil || !c.Runnable() {
					t.Errorf("%s is not a runnable command line: %v", span, err)
				}
			default:
				// The span must name a setting, or else an event that a handler can subscribe to.
				isSetting := slices.ContainsFunc(config.Keys(), func(k config.Key) bool { return cli.SettingName(k.Path) == span })
				withHandler := config.Default()
				withHandler.On = []config.Handler{{Event: []string{span}, Run: []string{program}, Timeout: time.Second}}
				if !isSetting && withHandler.Validate() != nil {
					t.Errorf("%s is neither a setting nor an event", span)
				}
			}
		}
	}
	if commands < 20 {
		t.Errorf("found %d commands on the page, want at least 20", commands)
	}
}
