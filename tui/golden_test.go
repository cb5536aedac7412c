package tui

import (
	"bytes"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

var update = flag.Bool("update", false, "rewrite the golden screens")

// sizes are those at which the screens are kept as text.
var sizes = []Size{{160, 48}, {120, 36}, {80, 24}, {60, 16}, {50, 12}}

// golden compares with a file of testdata, or writes it.
func golden(t *testing.T, name string, got []byte) {
	t.Helper()
	path := filepath.Join("testdata", name)
	if *update {
		if err := os.WriteFile(path, got, 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(got, want) {
		t.Errorf("%s is another (go test ./tui -update writes it):\n%s", name, got)
	}
}

// recordings are those of testdata: record.sh makes them with a demo that runs. Each has one thing to be seen in five seconds.
var recordings = []string{"well", "late-and-dead", "region-cut", "cut-off", "apart", "certificate"}

// opened is a recording of testdata.
func opened(t testing.TB, name string) *Recording {
	t.Helper()
	r, err := ReadRecording(name, func() (io.ReadCloser, error) { return os.Open(filepath.Join("testdata", name+".jsonl")) })
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// replayed is a model that has shown a recording to its end.
func replayed(t testing.TB, r *Recording, size Size) *model {
	t.Helper()
	m := newModel(Options{Replay: r, Name: r.name, Interval: time.Second}, &renderer{})
	m.now = m.now.UTC()
	m.w, m.h = size.Width, size.Height
	r.play(func(msg any) { m.Update(msg) }, func(time.Duration) bool { return true })
	return m
}

func TestScreens(t *testing.T) {
	for _, size := range sizes {
		for _, name := range recordings {
			m := replayed(t, opened(t, name), size)
			golden(t, fmt.Sprintf("%s-%dx%d.txt", name, size.Width, size.Height), []byte(m.View()+"\n"))
		}
	}
}

// Each of these faults can be diagnosed from an 80x24 overview.
func TestFaultsAreNamed(t *testing.T) {
	for name, want := range map[string]string{
		"own-stall":  "this node is stalled",
		"region-cut": "region at",
		"outlier":    "data outlier",
		"backend":    "backend unhealthy on node-3",
		"token":      "join token",
		"released":   "node-7 stalled", // recorded by 3a0db46
	} {
		m := replayed(t, opened(t, name), Size{80, 24})
		wantOnScreen(t, m, want, "farthest", "Query order: node-", "stalest peer node-")
		golden(t, name+"-80x24.txt", []byte(m.View()+"\n"))
	}
}

func TestListViews(t *testing.T) {
	var b strings.Builder
	for _, size := range sizes[1:4] {
		for _, view := range []struct{ recording, key string }{{"backend", "4"}, {"token", "5"}} {
			m := replayed(t, opened(t, view.recording), size)
			type_(m, view.key)
			b.WriteString(m.View() + "\n\n")
		}
	}
	golden(t, "lists.txt", []byte(b.String()))
}

func TestPages(t *testing.T) {
	for _, size := range sizes[:4] {
		var b strings.Builder
		m := replayed(t, opened(t, "late-and-dead"), size)
		for _, keys := range []string{"enter", "esc 3", "1 ?", "esc c", "esc z", "z z z z", "esc /"} {
			type_(m, keys)
			fmt.Fprintf(&b, "after %s\n%s\n\n", keys, m.View())
		}
		golden(t, fmt.Sprintf("pages-%dx%d.txt", size.Width, size.Height), []byte(b.String()))
	}
}
