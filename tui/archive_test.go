package tui

import (
	"io"
	"runtime"
	"strings"
	"testing"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/node/testenv"
	"github.com/g2g-net/g2g/proto/adminpb"
)

// Stepping back shows the screens of before, and forward to the end what came meanwhile.
func TestBackInTime(t *testing.T) {
	m := watched(t, "late-and-dead", Size{120, 36})
	first := proto.Clone(m.snap.Snapshot).(*adminpb.Snapshot)
	screens := map[int64][]string{}
	below := func() []string { return strings.Split(m.View(), "\n")[1:35] }
	for i := range 60 {
		s := proto.Clone(first).(*adminpb.Snapshot)
		s.TimeMs += int64(i+1) * 1000
		for _, p := range s.Peers {
			p.AgeMs = int64(100 * (i % 20))
		}
		m.later(time.Second)
		m.Update(snapshotMsg{s})
		screens[s.TimeMs] = below()
	}
	type_(m, "< < <")
	ms := m.snap.GetTimeMs()
	if want := first.TimeMs + 45_000; ms != want || !strings.Contains(line(m.View(), 0), "◀ 12:05:16, 15s ago") {
		t.Errorf("three steps back show %d, want %d: %s", ms, want, line(m.View(), 0))
	}
	if got := below(); strings.Join(got, "\n") != strings.Join(screens[ms], "\n") {
		t.Errorf("got\n%s\nwant\n%s", strings.Join(got, "\n"), strings.Join(screens[ms], "\n"))
	}
	next := proto.Clone(first).(*adminpb.Snapshot)
	next.TimeMs += 61_000
	m.Update(snapshotMsg{next})
	if m.snap.GetTimeMs() != ms {
		t.Error("what comes moves the picture of before")
	}
	type_(m, "> > > >")
	if m.snap.GetTimeMs() != next.TimeMs || !strings.Contains(line(m.View(), 0), "● live") {
		t.Errorf("at the end it does not go on: %s", line(m.View(), 0))
	}
	type_(m, "< esc")
	if m.snap.GetTimeMs() != next.TimeMs {
		t.Error("esc does not return to now")
	}
}

// A network of any size takes no more than the reel's room for the last ten minutes.
func TestReelIsBounded(t *testing.T) {
	testenv.Long(t)
	w := newWorld()
	w.run(start)
	s := w.snapshot(false)
	for i := range 400 {
		p := proto.Clone(s.Peers[i%14]).(*adminpb.Peer)
		p.Id = idOf(string(rune('a' + i)))
		s.Peers = append(s.Peers, p)
	}
	var r archive
	for range 1200 {
		s.TimeMs += 1000
		r.add(s)
		if r.size > maxArchiveBytes+maxArchiveBytes/8 {
			t.Fatalf("%d bytes", r.size)
		}
	}
	if span := millis(s.TimeMs - r.snapshots[0].ms); span > rewindTime+time.Minute || span < rewindTime*9/10 {
		t.Errorf("it holds the last %s", span)
	}
}

// endless is a recording of many pictures that is nowhere in memory.
type endless struct {
	line []byte
	at   int
	left int
}

func (e *endless) Read(b []byte) (int, error) {
	if e.left == 0 {
		return 0, io.EOF
	}
	n := copy(b, e.line[e.at:])
	if e.at += n; e.at == len(e.line) {
		e.at = 0
		e.left--
	}
	return n, nil
}

func (*endless) Close() error { return nil }

// A large recording is read where it is.
func TestLargeRecording(t *testing.T) {
	w := newWorld()
	w.run(start)
	var b strings.Builder
	if err := writeRecord(&b, w.snapshot(false)); err != nil {
		t.Fatal(err)
	}
	const lines = 20_000
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	r, err := ReadRecording("large", func() (io.ReadCloser, error) { return &endless{line: []byte(b.String()), left: lines}, nil })
	if err != nil {
		t.Fatal(err)
	}
	m := replayed(t, made("well"), Size{80, 24})
	m.opt.Replay, m.opt.Out = r, io.Discard
	if err := m.batchReplay(1); err != nil {
		t.Fatal(err)
	}
	runtime.ReadMemStats(&after)
	if used := after.TotalAlloc - before.TotalAlloc; used > 64<<20 {
		t.Errorf("%d MB of memory for the last screen of a recording of %d MB", used>>20, lines*b.Len()>>20)
	}
}
