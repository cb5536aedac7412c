package tui

import (
	"bytes"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/charmbracelet/bubbles/key"
	tea "github.com/charmbracelet/bubbletea"
	"github.com/charmbracelet/x/ansi"
	"github.com/muesli/termenv"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// line returns line n of a screen, counting from 0.
func line(screen string, n int) string { return strings.Split(screen, "\n")[n] }

// The summary line names the failed peers in every view and at every size.
func TestSummaryIsInEveryView(t *testing.T) {
	for _, size := range []Size{{200, 60}, {160, 48}, {120, 36}, {100, 30}, {80, 24}, {60, 16}, {50, 12}} {
		m := replayed(t, synthetic("late-and-dead"), size)
		for _, keys := range []string{"1", "2", "3", "4", "5", "?", "esc c", "esc z", "/"} {
			press(m, keys)
			if got := line(m.View(), 1); !strings.Contains(got, "✗ akl-1 stalled") || !strings.Contains(got, "▲ chi-1 late") {
				t.Errorf("%v after %q: the summary is %q", size, keys, got)
			}
		}
	}
}

// At every size, the overview labels its panels and names the farthest group, the first peer to query and the dead peer.
func TestOverviewIsLabeled(t *testing.T) {
	for _, size := range []Size{{200, 60}, {160, 48}, {120, 36}, {100, 30}, {80, 24}, {60, 16}} {
		wantOnScreen(t, replayed(t, synthetic("late-and-dead"), size),
			"Latency groups", "Query order: syd-1 first", "Signature staleness", "D far", "akl-1 declared dead", "┃3.2s")
	}
	wantOnScreen(t, replayed(t, synthetic("late-and-dead"), Size{50, 12}), "farthest group D", "syd-1 queried first", "akl-1 declared dead")
}

// liveModel returns a model that has played a synthetic recording and then acts as if connected to a live node.
func liveModel(t testing.TB, name string, size Size) *model {
	t.Helper()
	m := replayed(t, synthetic(name), size)
	m.link.replay, m.link.ended = false, false
	now := worldEnd
	m.clockOf = func() time.Time { return now }
	m.link.updatedAt = now
	return m
}

// advanceClock advances the model's clock by d and delivers a tick.
func (m *model) advanceClock(d time.Duration) {
	now := m.clockOf().Add(d)
	m.clockOf = func() time.Time { return now }
	m.Update(tickMsg{})
}

// When the node becomes unreachable, the last data stays on screen in gray, with its age and the time of the next attempt. The
// dashboard recovers when the node returns.
func TestUnreachableNodeKeepsLastData(t *testing.T) {
	m := liveModel(t, "well", Size{120, 36})
	m.renderer = colored(t)
	before := ansi.Strip(m.View())
	m.Update(lostMsg{why: "the node has stopped", attempt: 3, next: worldEnd.Add(4 * time.Second)})
	m.advanceClock(2 * time.Second)
	got := m.View()
	if title := ansi.Strip(line(got, 0)); !strings.Contains(title, "✗ NODE UNREACHABLE, data 2s old, attempt 3 in 2s") {
		t.Errorf("the title is %q, want NODE UNREACHABLE with the age of the data and the next attempt", title)
	}
	// Everything below the title keeps its text and loses its color.
	if wantLines, gotLines := strings.Split(before, "\n")[1:], strings.Split(ansi.Strip(got), "\n")[1:]; !reflect.DeepEqual(wantLines, gotLines) {
		t.Errorf("the data changed when the connection was lost: got %q, want %q", gotLines, wantLines)
	}
	if strings.Contains(strings.Join(strings.Split(got, "\n")[1:35], "\n"), m.renderer.open[good]) {
		t.Error("stale data is still shown in green, want gray")
	}
	// A new snapshot shows that the node is back.
	m.Update(snapshotMsg{proto.Clone(m.snap.Snapshot).(*adminpb.Snapshot)})
	if title := ansi.Strip(line(m.View(), 0)); !strings.Contains(title, "● live 1s") {
		t.Errorf("after reconnecting, the title is %q, want live", title)
	}
	// After more than 10 s without a snapshot, the node counts as silent.
	m.advanceClock(11 * time.Second)
	if title := ansi.Strip(line(m.View(), 0)); !strings.Contains(title, "✗ NODE SILENT, last data 11s old") {
		t.Errorf("after 11s without a snapshot, the title is %q, want NODE SILENT", title)
	}
}

// Before the first snapshot, no key breaks the screen. A failed connection shows its cause and the time of the next attempt.
func TestDashboardStartsWithoutNode(t *testing.T) {
	m := newModel(Options{Name: "/var/lib/g2g", Interval: time.Second}, &renderer{})
	m.w, m.h = 80, 24
	for _, keys := range []string{"", "j", "enter", "3", "1", "space", "space", "E", "p", "z", "s", "/ x enter", "?"} {
		press(m, keys)
		if !strings.Contains(m.View(), "g2g top") {
			t.Fatalf("after %q, the screen has no title:\n%s", keys, m.View())
		}
	}
	press(m, "esc 1")
	m.Update(lostMsg{why: "no node runs in /var/lib/g2g", attempt: 2, next: m.now.Add(time.Second)})
	if got := m.View(); !strings.Contains(got, "no node runs in /var/lib/g2g") || !strings.Contains(got, "UNREACHABLE in 1s") {
		t.Errorf("the screen does not say why the node is unreachable and when the next attempt is:\n%s", got)
	}
}

// Actions need --allow-actions, and Enter never confirms one.
func TestActionsNeedFlagAndConfirmation(t *testing.T) {
	m := liveModel(t, "well", Size{120, 36})
	var ran []string
	m.call = func(c call) tea.Cmd { ran = append(ran, c.command); return nil }
	// Without the flag, the action keys do nothing.
	press(m, "p R y N y e F V T 5 D 1 enter")
	if len(ran) != 0 || m.ui.prompt != nil || m.ui.dialog != nil {
		t.Errorf("a read-only dashboard opened a prompt or a dialog, or ran commands: %q", ran)
	}

	// With the flag, rotating (R) and nominating (N) need y, and a ping (p) needs no confirmation.
	m.ui.page = overviewPage
	m.opt.Dir = "d"
	m.ui.keys, m.ui.actions = newKeys(true, nil), true
	for _, c := range []struct{ keys, command string }{
		{"R enter", ""}, {"R n", ""}, {"R esc", ""}, {"N enter", ""}, {"R y", "g2g cert rotate --dir d"}, {"N y", "g2g nominate --dir d"},
		{"p", "g2g ping akl-1 -c 3 --dir d"},
	} {
		ran, m.ui.dialog = nil, nil
		press(m, c.keys)
		if got := strings.Join(ran, ""); got != c.command {
			t.Errorf("%q ran %q, want %q", c.keys, got, c.command)
		}
	}

	// The footer, on line 35, shows the equivalent command with the question and with the result.
	press(m, "R")
	if footer := line(m.View(), 35); !strings.Contains(footer, "g2g cert rotate --dir d") || !strings.Contains(footer, "y = yes, other keys = no") {
		t.Errorf("the prompt is %q, want the command and the keys that answer it", footer)
	}
	press(m, "esc")
	m.Update(doneMsg{command: "g2g cert rotate", text: "certificate rotated to epoch 7"})
	if footer := line(m.View(), 35); !strings.Contains(footer, "epoch 7   = g2g cert rotate") {
		t.Errorf("the footer is %q, want the result and the command", footer)
	}
}

// A paused screen ignores new data and says that it is paused. It can still be sorted, filtered and exported.
func TestPause(t *testing.T) {
	original := replayed(t, synthetic("late-and-dead"), Size{120, 36}).View()
	m := liveModel(t, "late-and-dead", Size{120, 36})
	t.Chdir(t.TempDir())
	// Pause with 14 peers. 42 s later, a snapshot with only 3 peers and a new event arrive.
	press(m, "space")
	next := proto.Clone(m.snap.Snapshot).(*adminpb.Snapshot)
	next.TimeMs += 1000
	next.Peers = next.Peers[:3]
	m.advanceClock(42 * time.Second)
	m.Update(snapshotMsg{next})
	m.Update(eventsMsg{[]*adminpb.Event{{Seq: 99, Kind: "alive", Name: "new-1", TimeMs: next.TimeMs}}})
	got := m.View()
	if !strings.Contains(line(got, 0), "▮▮ PAUSED 12:04:31 (+42s buffered)") {
		t.Errorf("the title is %q, want PAUSED with 42s buffered", line(got, 0))
	}
	if !strings.Contains(got, " of 14") || strings.Contains(got, "new-1") {
		t.Errorf("new data changed the paused screen:\n%s", got)
	}
	press(m, "/ syd enter s s") // filter by name, and sort by RTT
	if got := m.View(); !strings.Contains(got, "1-2 of 2 (14 total)") || !strings.Contains(got, "sorted by rtt ▾") {
		t.Errorf("the paused screen is not filtered and sorted:\n%s", got)
	}
	// Export a recording and save a text file. The recording replays as the screen from before the pause.
	press(m, "E ctrl+s")
	files, _ := filepath.Glob("g2g-top-*")
	if len(files) != 2 {
		t.Fatalf("exported files: got %q, want 2", files)
	}
	r, err := ReadRecording("exported", func() (io.ReadCloser, error) {
		return os.Open(strings.TrimSuffix(files[0], filepath.Ext(files[0])) + ".jsonl")
	})
	if err != nil {
		t.Fatal(err)
	}
	if got := replayed(t, r, Size{120, 36}).View(); got != original {
		t.Errorf("the export shows\n%s\nwant\n%s", got, original)
	}
	press(m, "esc space") // clear the filter, and resume
	if got := m.View(); !strings.Contains(got, "of 3") || !strings.Contains(got, "new-1") {
		t.Errorf("after resuming, the screen lacks the data that arrived during the pause:\n%s", got)
	}
}

// Rows keep their order while the cursor moves, and the selection stays on the same peer when they are sorted again.
func TestOrderIsHeldWhileTheCursorMoves(t *testing.T) {
	m := liveModel(t, "well", Size{120, 36})
	press(m, "s s down down") // sort by RTT, and move the cursor
	selected := m.ui.cursor
	before := idsOf(m.rows())
	// New RTTs would give the rows another order.
	next := proto.Clone(m.snap.Snapshot).(*adminpb.Snapshot)
	for i, p := range next.Peers {
		v := float64(i)
		p.LatencyMs = &v
	}
	m.Update(snapshotMsg{next})
	if got := idsOf(m.rows()); !reflect.DeepEqual(got, before) || m.ui.cursor != selected {
		t.Errorf("the rows or the selection changed right after the cursor moved: got rows %q, want %q", got, before)
	}
	m.advanceClock(3 * time.Second) // longer than holdTime
	if got := idsOf(m.rows()); reflect.DeepEqual(got, before) || m.ui.cursor != selected {
		t.Errorf("3s later, the rows are still not sorted, or the selection changed: got cursor %s, want %s", m.ui.cursor, selected)
	}
}

func idsOf(rows []*adminpb.Peer) (ids []string) {
	for _, p := range rows {
		ids = append(ids, p.GetId())
	}
	return ids
}

// colored returns a true-color renderer.
func colored(t testing.TB) *renderer {
	t.Helper()
	return rendererOf(termenv.TrueColor, onDark, false)
}

// Without colors, symbols and words still show the states, the selection and the query order.
func TestScreenIsReadableWithoutColor(t *testing.T) {
	m := replayed(t, synthetic("late-and-dead"), Size{80, 24})
	got := m.View()
	press(m, "down down")
	got += m.View()
	for _, shape := range []string{"▸✗ stalled", "▲ late", "● alive", "✗akl-1", "▸syd-1", "┏●nyc-2━┓"} {
		if !strings.Contains(got, shape) {
			t.Errorf("no %q in\n%s", shape, got)
		}
	}
	if strings.Contains(got, "\x1b") {
		t.Error("the plain renderer wrote escape sequences")
	}
	// The symbols remain when there are colors.
	m.renderer = colored(t)
	if strip := ansi.Strip(m.View()); !strings.Contains(strip, "✗ stalled") || !strings.Contains(m.View(), "\x1b[") {
		t.Error("the color renderer wrote no colors, or dropped the symbols")
	}
}

// On every page, each glyph has an ASCII replacement, and ASCII mode writes only printable ASCII.
func TestASCII(t *testing.T) {
	for _, name := range []string{"late-and-dead", "diverging"} {
		m := replayed(t, synthetic(name), Size{120, 36})
		m.renderer = &renderer{ascii: true}
		for _, keys := range []string{"", "enter", "?", "esc 3", "4", "5", "1 c", "esc z"} {
			press(m, keys)
			// Draw with glyphs first, to check that each has a replacement.
			m.renderer = &renderer{}
			for _, r := range m.View() {
				if _, known := asASCII[r]; r >= utf8.RuneSelf && !known {
					t.Errorf("%s after %q: %c has no ASCII replacement", name, keys, r)
				}
			}
			m.renderer = &renderer{ascii: true}
			got := m.View()
			if i := strings.IndexFunc(got, func(r rune) bool { return r >= utf8.RuneSelf || r < ' ' && r != '\n' }); i >= 0 {
				t.Errorf("%s after %q: the output is not printable ASCII at %q", name, keys, got[i:min(len(got), i+20)])
			}
			if strings.Contains(strings.Join(strings.Split(got, "\n")[1:], ""), "?????") {
				t.Errorf("%s after %q: symbols were replaced with question marks\n%s", name, keys, got)
			}
		}
	}
}

// The help is generated from the key map. Each binding appears in it exactly once, has a description, and shares no key with
// another.
func TestEveryKeyHasHelp(t *testing.T) {
	controls := []Control{{Key: "X", Help: "stop it"}}
	k := newKeys(true, controls)
	fieldByKey := map[string]string{}
	timesListed := map[string]int{}
	for _, g := range k.groups() {
		for _, b := range g.keys {
			timesListed[b.Help().Key+"|"+b.Help().Desc]++
		}
	}
	checkBinding := func(field string, b key.Binding) {
		if b.Help().Key == "" || b.Help().Desc == "" {
			t.Errorf("%s has no help", field)
		}
		if n := timesListed[b.Help().Key+"|"+b.Help().Desc]; n != 1 {
			t.Errorf("%s appears %d times in the help, want once", field, n)
		}
		for _, name := range b.Keys() {
			if other, taken := fieldByKey[name]; taken {
				t.Errorf("%s and %s are both bound to %q", field, other, name)
			}
			fieldByKey[name] = field
		}
	}
	// Reflection also finds the bindings that groups omits.
	v := reflect.ValueOf(k)
	for i := range v.NumField() {
		switch f := v.Field(i).Interface().(type) {
		case key.Binding:
			checkBinding(v.Type().Field(i).Name, f)
		case []key.Binding:
			for _, b := range f {
				checkBinding("control "+b.Help().Key, b)
			}
		default:
			t.Errorf("%s is not a key binding", v.Type().Field(i).Name)
		}
	}
	// At each size, paging through the help shows every binding.
	for _, size := range []Size{{120, 44}, {80, 24}, {60, 16}} {
		m := replayed(t, synthetic("well"), size)
		m.ui.keys = k
		help := ""
		for press(m, "?"); m.ui.helpPage > 0; press(m, "?") {
			help += m.View()
		}
		for _, g := range k.groups() {
			for _, b := range g.keys {
				if !strings.Contains(help, b.Help().Key) || !strings.Contains(help, b.Help().Desc) {
					t.Errorf("%v: the help has no %q: %q", size, b.Help().Key, b.Help().Desc)
				}
			}
		}
	}
}

// esc goes back but never quits. q quits unless a filter is being typed, and ctrl+c always does.
func TestNavigationAndQuitKeys(t *testing.T) {
	m := liveModel(t, "well", Size{120, 36})
	quits := func(k string) bool {
		_, cmd := m.Update(keyOf(k))
		if cmd == nil {
			return false
		}
		_, quit := cmd().(tea.QuitMsg)
		return quit
	}
	for range 5 {
		if quits("esc") {
			t.Error("esc quits")
		}
	}
	press(m, "down enter")
	if m.ui.page != peerPage || !strings.Contains(m.View(), "Peer "+name(m.snap.byID[m.ui.cursor])) {
		t.Error("enter does not open the page of the selected peer")
	}
	before := m.ui.cursor
	press(m, "]")
	if m.ui.cursor == before || m.ui.page != peerPage {
		t.Error("] does not go to the next peer")
	}
	press(m, "esc")
	if m.ui.page != overviewPage {
		t.Error("esc does not go back")
	}
	press(m, "3")
	if m.ui.page != eventsPage {
		t.Error("3 does not open the events page")
	}
	press(m, "/ b")
	if quits("q") {
		t.Error("q quits while a filter is typed")
	}
	if m.ui.filter.text != "bq" {
		t.Errorf("the filter is %q, want bq", m.ui.filter.text)
	}
	if !quits("ctrl+c") {
		t.Error("ctrl+c does not quit from a prompt")
	}
	press(m, "esc esc")
	if !quits("q") || !quits("ctrl+c") {
		t.Error("q or ctrl+c does not quit")
	}
}

// A click on a column header sorts by that column, and a second click reverses the order.
func TestClickOnAHeader(t *testing.T) {
	for _, size := range []Size{{120, 36}, {80, 24}} {
		m := liveModel(t, "well", size)
		m.mouse = true
		// Find the line of the header, and the column of the title RTT in it.
		screen := strings.Split(m.View(), "\n")
		y := 0
		for !strings.Contains(screen[y], "STATE") {
			y++
		}
		before, _, _ := strings.Cut(screen[y], "RTT")
		x := len([]rune(before))
		for _, want := range []string{"sorted by rtt ▾", "sorted by rtt ▴"} {
			m.Update(tea.MouseMsg{X: x, Y: y, Button: tea.MouseButtonLeft, Action: tea.MouseActionPress})
			if !strings.Contains(m.View(), want) {
				t.Errorf("%v: no %q in\n%s", size, want, m.View())
			}
		}
	}
}

// Replaying a recording produces the same screen as the original session.
func TestRecordAndReplay(t *testing.T) {
	var b bytes.Buffer
	r := situations["diverging"]()
	m := newModel(Options{Replay: r}, &renderer{})
	m.now = m.now.UTC()
	m.w, m.h = 120, 36
	// Show a session, and record each of its messages.
	r.play(func(msg any) {
		if err := recordTo(&b, msg); err != nil {
			t.Fatal(err)
		}
		m.Update(msg)
	}, func(time.Duration) bool { return true })
	again, err := ReadRecording("again", openString(b.String()))
	if err != nil {
		t.Fatal(err)
	}
	if got := replayed(t, again, Size{120, 36}).View(); got != m.View() {
		t.Errorf("replayed screen: got\n%s\nwant\n%s", got, m.View())
	}
}

// A truncated line is tolerated only at the end of a recording.
func TestTruncatedRecording(t *testing.T) {
	wholeLine := "{\"snapshot\":{\"timeMs\":\"1\"}}\r\n"
	r, err := ReadRecording("x", openString(wholeLine+wholeLine[:15]))
	if err != nil || !r.Cut || r.last != 1 {
		t.Errorf("truncated last line: got %+v, %v; want a recording that is marked as cut", r, err)
	}
	if _, err := ReadRecording("x", openString(wholeLine+wholeLine[:15]+"\n"+wholeLine)); err == nil {
		t.Error("a truncated line in the middle was accepted")
	}
}

// A file that is not a recording is rejected with its name and, if a line is malformed, the line number.
func TestInvalidRecordingsAreRejected(t *testing.T) {
	for text, want := range map[string]string{
		"":                                  "x: not a g2g top recording: no snapshots found",
		"\n{}\n":                            "x: line 2: expected a snapshot or an event",
		"{\"snapshot\":{\"timeMs\":[]}}":    "x: line 1: proto:",
		"PNG":                               "x: line 1: invalid character 'P'",
		"{\"event\":{\"kind\":\"dead\"}}\n": "x: not a g2g top recording: no snapshots found",
	} {
		if _, err := ReadRecording("x", openString(text)); err == nil || !strings.HasPrefix(err.Error(), want) {
			t.Errorf("ReadRecording(%q) returned %v, want %s", text, err, want)
		}
	}
}

// Drawing does not change the model, and drawing twice gives the same output.
func TestViewIsPure(t *testing.T) {
	for _, size := range sizes {
		m := replayed(t, synthetic("late-and-dead"), size)
		for _, keys := range []string{"1", "2", "3", "4", "5", "?", "esc z", "z", "z", "z", "z"} {
			press(m, keys)
			snap, ui := proto.Clone(m.snap.Snapshot), m.ui
			first := view(&m.scene)
			if view(&m.scene) != first {
				t.Errorf("%v after %q: drawing twice gave different screens", size, keys)
			}
			if !proto.Equal(snap, m.snap.Snapshot) || !reflect.DeepEqual(ui.held, m.ui.held) || ui.top != m.ui.top || ui.cursor != m.ui.cursor {
				t.Errorf("%v after %q: drawing changed the model", size, keys)
			}
		}
	}
}

// thousandPeers returns a recording with a thousand peers. The latency groups hold all of them, and the table shows a part.
func thousandPeers() *Recording {
	w := newWorld()
	w.now = worldEnd.Add(-20 * time.Second)
	random := rand.New(rand.NewPCG(1, 2))
	for i := range 986 { // newWorld has 14 already
		w.nodes = append(w.nodes, &member{
			name: "node-" + string(rune('a'+i%26)) + short(idOf(string(rune(i))))[6:], mode: "server", ms: 0.2 + 300*random.Float64(), state: "alive", factor: 1,
			certExpiry: worldEnd.Add(9 * time.Hour),
		})
	}
	w.run(worldEnd.Add(-time.Second))
	w.records = append(w.records, w.snapshot(true))
	return recordingOf(w.records)
}

func BenchmarkUpdate1000(b *testing.B) {
	m := replayed(b, thousandPeers(), Size{120, 36})
	s := proto.Clone(m.snap.Snapshot).(*adminpb.Snapshot)
	for b.Loop() {
		s.TimeMs += 1000
		m.Update(snapshotMsg{s})
	}
}
