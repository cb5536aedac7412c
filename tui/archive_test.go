package tui

import (
	"io"
	"runtime"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/nodetest/testenv"
	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// Rewinding shows the earlier screens. Stepping forward to the end shows the snapshots that arrived in the meantime.
func TestRewindShowsEarlierScreens(t *testing.T) {
	m := liveModel(t, "late-and-dead", Size{120, 36})
	first := proto.Clone(m.snap.Snapshot).(*adminpb.Snapshot)
	screens := map[int64][]string{}
	belowTitle := func() []string { return strings.Split(m.View(), "\n")[1:35] }
	// Deliver a snapshot per second for a minute, and remember each screen by its time.
	for i := range 60 {
		s := proto.Clone(first).(*adminpb.Snapshot)
		s.TimeMs += int64(i+1) * 1000
		for _, p := range s.Peers {
			p.AgeMs = int64(100 * (i % 20))
		}
		m.advanceClock(time.Second)
		m.Update(snapshotMsg{s})
		screens[s.TimeMs] = belowTitle()
	}
	// Three steps of 5 s lead from second 60 back to second 45.
	press(m, "< < <")
	rewoundMs := m.snap.GetTimeMs()
	if want := first.TimeMs + 45_000; rewoundMs != want || !strings.Contains(line(m.View(), 0), "◀ 12:05:16, 15s ago") {
		t.Errorf("three steps back show time %d, want %d and a title that says 15s ago: %s", rewoundMs, want, line(m.View(), 0))
	}
	if got := belowTitle(); strings.Join(got, "\n") != strings.Join(screens[rewoundMs], "\n") {
		t.Errorf("rewound screen: got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(screens[rewoundMs], "\n"))
	}
	// A new snapshot does not move the rewound screen.
	next := proto.Clone(first).(*adminpb.Snapshot)
	next.TimeMs += 61_000
	m.Update(snapshotMsg{next})
	if m.snap.GetTimeMs() != rewoundMs {
		t.Errorf("a new snapshot moved the rewound screen: got time %d, want %d", m.snap.GetTimeMs(), rewoundMs)
	}
	// Four steps forward pass the newest snapshot, which resumes the live view. So does esc.
	press(m, "> > > >")
	if m.snap.GetTimeMs() != next.TimeMs || !strings.Contains(line(m.View(), 0), "● live") {
		t.Errorf("stepping forward to the end did not resume the live view: the title is %q", line(m.View(), 0))
	}
	press(m, "< esc")
	if m.snap.GetTimeMs() != next.TimeMs {
		t.Errorf("after esc: got time %d, want the latest, %d", m.snap.GetTimeMs(), next.TimeMs)
	}
}

// The archive covers the last ten minutes of a large network and stays close to maxArchiveBytes.
func TestArchiveIsBounded(t *testing.T) {
	testenv.Long(t)
	w := newWorld()
	w.run(worldEnd)
	s := w.snapshot(false)
	// Enlarge the network with copies of its 14 peers.
	for i := range 400 {
		p := proto.Clone(s.Peers[i%14]).(*adminpb.Peer)
		p.Id = idOf(string(rune('a' + i)))
		s.Peers = append(s.Peers, p)
	}
	var a archive
	// Add a snapshot per second for 20 minutes, which is twice rewindTime.
	for range 1200 {
		s.TimeMs += 1000
		a.add(s)
		if a.size > maxArchiveBytes+maxArchiveBytes/8 {
			t.Fatalf("the archive holds %d bytes, want at most an eighth more than %d", a.size, maxArchiveBytes)
		}
	}
	if span := health.Millis(s.TimeMs - a.snapshots[0].ms); span > rewindTime+time.Minute || span < rewindTime*9/10 {
		t.Errorf("the archive covers the last %s, want about %s", span, rewindTime)
	}
}

// repeatedLines reads as a long recording that repeats one line, without holding it in memory.
type repeatedLines struct {
	line []byte
	at   int // offset of the next byte in line
	left int // number of lines still to be read
}

func (e *repeatedLines) Read(b []byte) (int, error) {
	if e.left == 0 {
		return 0, io.EOF
	}
	n := copy(b, e.line[e.at:])
	e.at += n
	if e.at == len(e.line) {
		e.at = 0
		e.left--
	}
	return n, nil
}

func (*repeatedLines) Close() error { return nil }

// A large recording is streamed, not loaded into memory.
func TestLargeRecording(t *testing.T) {
	w := newWorld()
	w.run(worldEnd)
	var b strings.Builder
	if err := writeRecord(&b, w.snapshot(false)); err != nil {
		t.Fatal(err)
	}
	const lines = 20_000
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	r, err := ReadRecording("large", func() (io.ReadCloser, error) { return &repeatedLines{line: []byte(b.String()), left: lines}, nil })
	if err != nil {
		t.Fatal(err)
	}
	// Any model will do. The large recording replaces its own, and batchReplay(1) draws the last screen.
	m := replayed(t, synthetic("well"), Size{80, 24})
	m.opt.Replay, m.opt.Out = r, io.Discard
	if err := m.batchReplay(1); err != nil {
		t.Fatal(err)
	}
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; used > 64<<20 {
		t.Errorf("allocated %d MB for the last screen of a %d MB recording, want at most 64 MB", used>>20, lines*b.Len()>>20)
	}
}
