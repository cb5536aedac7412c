package tui

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/g2g-net/g2g/proto/adminpb"
	"github.com/g2g-net/g2g/proto/health"
)

// maxRecord limits a line of a recording, in bytes. Any admin API message fits as JSON.
const maxRecord = 64 << 20

// tailSnapshots is how many snapshots a recording's last screen is drawn from. They cover a minute or more.
const tailSnapshots = 100

// A record is one line of a recording: a snapshot, an event or the list of tokens.
type record struct {
	Snapshot json.RawMessage `json:"snapshot,omitempty"`
	Event    json.RawMessage `json:"event,omitempty"`
	Tokens   json.RawMessage `json:"tokens,omitempty"`
}

// A Recording is a file of snapshots and events in the order they were received. It is read one
// line at a time rather than loaded into memory.
type Recording struct {
	Cut bool // whether the last line is truncated and will be skipped

	open func() (io.ReadCloser, error)
	name string
	last int // number of the last whole line
	tail int // number of the line where the last tailSnapshots begin
}

// ReadRecording scans a recording and prepares it for replay. If it finds a malformed line, it
// returns an error with the line number. A malformed last line is skipped instead, because a full
// disk or a killed recorder can truncate it.
func ReadRecording(name string, open func() (io.ReadCloser, error)) (*Recording, error) {
	rec := &Recording{name: name, open: open}
	var tailLines []int // line numbers of the last tailSnapshots snapshots
	var malformed error
	err := rec.lines(func(n int, line []byte) error {
		if malformed != nil {
			return malformed
		}

		// Parse only up to the first snapshot, and then only the lines that do not look like a complete record.
		isSnapshot := bytes.HasPrefix(line, []byte(`{"snapshot":{`))
		isEvent := bytes.HasPrefix(line, []byte(`{"event":{`))
		looksComplete := (isSnapshot || isEvent) && bytes.HasSuffix(line, []byte("}}"))
		if len(tailLines) == 0 || !looksComplete {
			msg, err := readRecord(line)
			if err != nil {
				malformed = fmt.Errorf("%s: line %d: %w", name, n, err)
				return nil // an error only if another line follows
			}
			_, isSnapshot = msg.(snapshotMsg)
		}

		rec.last = n
		if isSnapshot {
			tailLines = append(tailLines[max(0, len(tailLines)+1-tailSnapshots):], n)
		}
		return nil
	})
	switch {
	case err != nil:
		return nil, err
	case len(tailLines) == 0 && malformed != nil:
		return nil, malformed
	case len(tailLines) == 0:
		return nil, fmt.Errorf("%s: not a g2g top recording: no snapshots found", name)
	}

	rec.Cut = malformed != nil
	rec.tail = tailLines[0]
	return rec, nil
}

// lines calls yield with each nonempty line and its number, starting at 1.
func (r *Recording) lines(yield func(n int, line []byte) error) error {
	file, err := r.open()
	if err != nil {
		return err
	}
	defer file.Close()
	lines := bufio.NewScanner(file)
	lines.Buffer(make([]byte, 1<<20), maxRecord)
	for n := 1; lines.Scan(); n++ {
		if len(lines.Bytes()) == 0 {
			continue
		}
		if err := yield(n, lines.Bytes()); err != nil {
			return err
		}
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("%s: %w", r.name, err)
	}
	return nil
}

// errStopReading ends the scan of a recording early.
var errStopReading = errors.New("enough")

// read calls yield with the message of each record until yield returns false. It skips the snapshots
// before firstLine, but not the other records.
func (r *Recording) read(firstLine int, yield func(msg any) bool) error {
	err := r.lines(func(n int, line []byte) error {
		if n > r.last {
			return errStopReading
		}
		if n < firstLine && bytes.HasPrefix(line, []byte(`{"snapshot":{`)) {
			return nil
		}
		msg, err := readRecord(line)
		if err != nil {
			return fmt.Errorf("%s: line %d: %w", r.name, n, err)
		}
		if !yield(msg) {
			return errStopReading
		}
		return nil
	})
	if errors.Is(err, errStopReading) {
		return nil
	}
	return err
}

// readRecord parses a line of a recording into a snapshotMsg, an eventsMsg or a tokensMsg.
func readRecord(line []byte) (any, error) {
	var r record
	if err := json.Unmarshal(line, &r); err != nil {
		return nil, err
	}
	lenient := protojson.UnmarshalOptions{DiscardUnknown: true}
	switch {
	case r.Snapshot != nil:
		s := &adminpb.Snapshot{}
		return snapshotMsg{s}, lenient.Unmarshal(r.Snapshot, s)
	case r.Event != nil:
		e := &adminpb.Event{}
		return eventsMsg{[]*adminpb.Event{e}}, lenient.Unmarshal(r.Event, e)
	case r.Tokens != nil:
		t := &adminpb.TokensResponse{}
		return tokensMsg{list: t}, lenient.Unmarshal(r.Tokens, t)
	}
	return nil, fmt.Errorf("expected a snapshot or an event")
}

// writeRecord appends a line with a snapshot, an event or the tokens to a recording.
func writeRecord(w io.Writer, msg proto.Message) error {
	encoded, err := protojson.Marshal(msg)
	if err != nil {
		return err
	}
	var r record
	switch msg.(type) {
	case *adminpb.Snapshot:
		r.Snapshot = encoded
	case *adminpb.Event:
		r.Event = encoded
	default:
		r.Tokens = encoded
	}
	return json.NewEncoder(w).Encode(r)
}

// export writes a scene's snapshot, history and events as a recording.
func export(w io.Writer, s *scene) error {
	if err := errors.Join(recordTo(w, eventsMsg{s.events}), recordTo(w, tokensMsg{list: s.shownTokens()})); err != nil {
		return err
	}
	return writeRecord(w, &adminpb.Snapshot{
		TimeMs: s.snap.GetTimeMs(), Self: s.snap.GetSelf(), Peers: s.snap.GetPeers(), History: s.past.upTo(s.slot(), s.snap.GetPeers()),
	})
}

// upTo returns the history in the form that a node sends with a snapshot, without leading gaps.
func (h *history) upTo(slot int64, peers []*adminpb.Peer) *adminpb.History {
	out := &adminpb.History{StepMs: step.Milliseconds()}
	for _, p := range peers {
		samplesOf := func(m metric) []float32 {
			samples := h.window(p.GetId(), m, slot, historySize)
			for len(samples) > 0 && math.IsNaN(float64(samples[0])) {
				samples = samples[1:]
			}
			return samples
		}
		out.Peers = append(out.Peers, &adminpb.Series{
			Id: p.GetId(), LatencyMs: samplesOf(latencies), AgeMs: samplesOf(ages), Distance: samplesOf(divergences),
		})
	}
	return out
}

// longestPause limits the wait between two snapshots in a replay.
const longestPause = 5 * time.Second

// run replays a recording at its original pace, minus the durations received from skip.
func (r *Recording) run(ctx context.Context, skip <-chan time.Duration, send func(any)) {
	ahead := time.Duration(0) // time that the user has skipped and that no pause has used up yet
	r.play(send, func(pause time.Duration) bool {
		for pause > ahead {
			select {
			case <-time.After(pause - ahead):
				pause = ahead
			case skipped := <-skip:
				ahead += skipped
			case <-ctx.Done():
				return false
			}
		}
		ahead -= pause
		return ctx.Err() == nil
	})
}

// play sends every record as a message, and then an endedMsg. Before each snapshot but the first, it calls
// wait with the time since the previous one. If wait returns false, play stops without an endedMsg.
func (r *Recording) play(send func(any), wait func(time.Duration) bool) {
	previousMs := int64(0)
	playing := true
	err := r.read(1, func(msg any) bool {
		if snapshot, ok := msg.(snapshotMsg); ok {
			playing = previousMs == 0 || wait(min(max(health.Millis(snapshot.snapshot.GetTimeMs()-previousMs), 0), longestPause))
			if !playing {
				return false
			}
			previousMs = snapshot.snapshot.GetTimeMs()
		}
		send(msg)
		return true
	})
	if playing {
		send(endedMsg{err})
	}
}
