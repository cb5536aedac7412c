package bench

import (
	"math"
	"strings"
	"testing"
	"time"
)

// The breakdown of bytes and wake-ups adds up to the measured totals.
func TestShareAddsUp(t *testing.T) {
	start := time.Unix(1_800_000_000, 0)
	first := tally{at: start, sum: map[string]uint64{"loop_timers": 10, "saves": 7}}
	last := tally{at: start.Add(10 * time.Second), sum: map[string]uint64{
		"loop_timers": 50, "saves": 7, "socket_reads": 60, "handshake_reads": 20, "socket_written_bytes": 8000, "handshake_written_bytes": 1000,
		"asked Exchange": 20, "asked_sent_bytes Exchange": 4000, "answered Exchange": 20, "answered_sent_bytes Exchange": 2000,
		"answered_received_bytes Exchange": 4000, "asked_received_bytes Exchange": 2000,
	}}
	// The divisor 20 stands for two nodes over 10 seconds. The system measured 600 B/s and 12 wake-ups/s per node.
	b := View{Account: last.since(first, 20), SentBytesS: 600, WakeupsS: 12}
	if _, ok := b.Account["saves"]; ok {
		t.Error("a counter that did not grow is reported")
	}
	b.Share = b.share()
	if want := (shareView{Messages: 300, Framing: 100, Handshake: 50, Link: 150, Reads: 4, Timers: 2, Handing: 6}); b.Share != want {
		t.Errorf("share() = %+v, want %+v", b.Share, want)
	}
	s := b.Share
	bytes := s.Messages + s.Framing + s.Handshake + s.Link
	wakeups := s.Reads + s.Timers + s.Handing
	if math.Abs(bytes-b.SentBytesS)+math.Abs(wakeups-b.WakeupsS) > 1e-9 {
		t.Errorf("the parts sum to %v bytes and %v wake-ups, want %v and %v", bytes, wakeups, b.SentBytesS, b.WakeupsS)
	}
	// The last row describes the RPC: 20 calls each way, with 4000 bytes of requests and 2000 bytes of responses.
	var text strings.Builder
	for _, f := range accountFields(b) {
		text.WriteString(f.Label + ": " + f.Value + "\n")
	}
	if want := "Exchange: sent 1.00/s (request 200 B, response 100 B), served 1.00/s (request 200 B, response 100 B)\n"; !strings.HasSuffix(text.String(), want) {
		t.Errorf("got\n%s\nwant the last line %q", text.String(), want)
	}
}
