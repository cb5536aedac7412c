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

// sizes are the terminal sizes of the golden screens.
var sizes = []Size{{160, 48}, {120, 36}, {80, 24}, {60, 16}, {50, 12}}

// golden compares got with a file in testdata. With -update, it rewrites the file.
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
		t.Errorf("the output differs from %s (go test ./tui -update rewrites it):\n%s", name, got)
	}
}

// recordings names files in testdata, which record.sh captures from a running demo. Each shows one condition that a user should
// spot within five seconds.
var recordings = []string{"well", "late-and-dead", "region-cut", "cut-off", "apart", "certificate"}

// openRecording opens a recording in testdata.
func openRecording(t testing.TB, name string) *Recording {
	t.Helper()
	r, err := ReadRecording(name, func() (io.ReadCloser, error) { return os.Open(filepath.Join("testdata", name+".jsonl")) })
	if err != nil {
		t.Fatal(err)
	}
	return r
}

// replayed returns a model that has played a recording to its end.
func replayed(t testing.TB, r *Recording, size Size) *model {
	t.Helper()
	m := newModel(Options{Replay: r, Name: r.name, Interval: time.Second}, &renderer{})
	m.now = m.now.UTC()
	m.w, m.h = size.Width, size.Height
	r.play(func(msg any) { m.Update(msg) }, func(time.Duration) bool { return true })
	return m
}

// The overview of each recording matches its golden file at every size.
func TestScreens(t *testing.T) {
	for _, size := range sizes {
		for _, name := range recordings {
			m := replayed(t, openRecording(t, name), size)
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
		"released":   "node-7 stalled", // a recording without findings
	} {
		m := replayed(t, openRecording(t, name), Size{80, 24})
		wantOnScreen(t, m, want, "farthest", "Query order: node-")
		if screen := m.View(); !strings.Contains(screen, "stalest peer node-") && !strings.Contains(screen, " declared dead") {
			t.Errorf("%s: the screen names neither the stalest peer nor a dead one:\n%s", name, screen)
		}
		golden(t, name+"-80x24.txt", []byte(m.View()+"\n"))
	}
}

// The services page (4) and the tokens page (5) match their golden file from 120x36 down to 60x16.
func TestListViews(t *testing.T) {
	var b strings.Builder
	for _, size := range sizes[1:4] {
		for _, view := range []struct{ recording, key string }{{"backend", "4"}, {"token", "5"}} {
			m := replayed(t, openRecording(t, view.recording), size)
			press(m, view.key)
			b.WriteString(m.View() + "\n\n")
		}
	}
	golden(t, "lists.txt", []byte(b.String()))
}

// The pages and overlays match their golden files at every size that shows the full dashboard.
func TestPages(t *testing.T) {
	for _, size := range sizes[:4] {
		var b strings.Builder
		m := replayed(t, openRecording(t, "late-and-dead"), size)
		// The keys open the peer page, the events, the help, the column chooser, two maximized panels and the filter prompt.
		for _, keys := range []string{"enter", "esc 3", "1 ?", "esc c", "esc z", "z z z z", "esc /"} {
			press(m, keys)
			fmt.Fprintf(&b, "after %s\n%s\n\n", keys, m.View())
		}
		golden(t, fmt.Sprintf("pages-%dx%d.txt", size.Width, size.Height), []byte(b.String()))
	}
}
