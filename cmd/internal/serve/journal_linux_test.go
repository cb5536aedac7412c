package serve

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/g2g-net/g2g/cmd/internal/cli"
	"github.com/g2g-net/g2g/node/config"
)

// Each line for the journal starts with the priority of its message, except for the default priority info.
func TestJournalPriorities(t *testing.T) {
	for _, format := range []string{"text", "json"} {
		var out strings.Builder
		a := cli.NewApp(nil, nil, journalWriter{&out}, nil)
		log, err := cli.NewNodeLog(a.Err, config.Log{Format: format, Level: "debug"})
		if err != nil {
			t.Fatal(err)
		}
		log.Debug("one")
		log.Info("two", "level", "ERROR", "peer", "\n<0>") // attributes must not change the priority
		log.Warn("three")
		log.With("key", 1).Error("four")
		a.Warn("five")
		a.Failed(cli.Failure{Why: errors.New("six"), Hint: "seven"}, "", false) // two lines
		var got []string
		for line := range strings.Lines(out.String()) {
			// The text after the prefix starts with "time=", "{" or "g2g:".
			got = append(got, line[:strings.IndexAny(line, "t{g")])
		}
		if want := "<7>,,<4>,<3>,<4>,<3>,<3>"; strings.Join(got, ",") != want {
			t.Errorf("%s: the prefixes are not %s:\n%s", format, want, &out)
		}
	}
}

// Output gets priorities only if JOURNAL_STREAM has the device and inode of its file.
func TestPrioritiesOnlyForTheJournal(t *testing.T) {
	file, err := os.Create(filepath.Join(t.TempDir(), "stream"))
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()
	var stat syscall.Stat_t
	if err := syscall.Stat(file.Name(), &stat); err != nil {
		t.Fatal(err)
	}
	for stream, want := range map[string]io.Writer{
		fmt.Sprintf("%d:%d", stat.Dev, stat.Ino):   journalWriter{file},
		fmt.Sprintf("%d:%d", stat.Dev, stat.Ino+1): file,
		"": file,
	} {
		if got := withPriorities(file, stream); got != want {
			t.Errorf("JOURNAL_STREAM=%s: got %T, want %T", stream, got, want)
		}
	}
}
