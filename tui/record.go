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
	"slices"
	"time"

	"google.golang.org/protobuf/encoding/protojson"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// maxRecord bounds a line of a recording, in bytes: more than a message of the admin API comes to as JSON.
const maxRecord = 64 << 20

// tailPictures are the last pictures of a recording that its last screen is drawn from: a minute and more.
const tailPictures = 100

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
	tail int // of the line where the last pictures begin
}

// ReadRecording scans a recording and prepares it for replay. If it finds a malformed line, it
// returns an error with the line number. A malformed last line is skipped instead, because a full
// disk or a killed recorder can truncate it.
func ReadRecording(name string, open func() (io.ReadCloser, error)) (*Recording, error) {
	rec := &Recording{name: name, open: open}
	var pictures []int
	var bad error
	err := rec.lines(func(n int, line []byte) error {
		if bad != nil {
			return bad
		}
		is := bytes.HasPrefix(line, []byte(`{"snapshot":{`))
		if event := bytes.HasPrefix(line, []byte(`{"event":{`)); len(pictures) == 0 || !is && !event || !bytes.HasSuffix(line, []byte("}}")) {
			one, err := readRecord(line)
			if err != nil {
				bad = fmt.Errorf("%s: line %d: %w", name, n, err)
				return nil
			}
			_, is = one.(*adminpb.Snapshot)
		}
		if rec.last = n; is {
			pictures = append(pictures[max(0, len(pictures)+1-tailPictures):], n)
		}
		return nil
	})
	switch {
	case err != nil:
		return nil, err
	case len(pictures) == 0 && bad != nil:
		return nil, bad
	case len(pictures) == 0:
		return nil, fmt.Errorf("%s: not a g2g top recording: no snapshots found", name)
	}
	rec.Cut, rec.tail = bad != nil, pictures[0]
	return rec, nil
}

// lines gives each line that is not empty, with its number from 1.
func (r *Recording) lines(take func(n int, line []byte) error) error {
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
		if err := take(n, lines.Bytes()); err != nil {
			return err
		}
	}
	if err := lines.Err(); err != nil {
		return fmt.Errorf("%s: %w", r.name, err)
	}
	return nil
}

// errEnough ends the reading of a recording before its end.
var errEnough = errors.New("enough")

// read gives all events, and the pictures from a line on, until take returns false.
func (r *Recording) read(from int, take func(one any) bool) error {
	err := r.lines(func(n int, line []byte) error {
		if n > r.last {
			return errEnough
		}
		if n < from && bytes.HasPrefix(line, []byte(`{"snapshot":{`)) {
			return nil
		}
		one, err := readRecord(line)
		if err != nil {
			return fmt.Errorf("%s: line %d: %w", r.name, n, err)
		}
		if !take(one) {
			return errEnough
		}
		return nil
	})
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}

func readRecord(line []byte) (any, error) {
	var r record
	if err := json.Unmarshal(line, &r); err != nil {
		return nil, err
	}
	lenient := protojson.UnmarshalOptions{DiscardUnknown: true}
	switch {
	case r.Snapshot != nil:
		s := &adminpb.Snapshot{}
		return s, lenient.Unmarshal(r.Snapshot, s)
	case r.Event != nil:
		e := &adminpb.Event{}
		return e, lenient.Unmarshal(r.Event, e)
	case r.Tokens != nil:
		t := &adminpb.TokensResponse{}
		return t, lenient.Unmarshal(r.Tokens, t)
	}
	return nil, fmt.Errorf("expected a snapshot or an event")
}

// writeRecord appends a line to a recording.
func writeRecord(w io.Writer, one any) error {
	var r record
	var err error
	switch one := one.(type) {
	case *adminpb.Snapshot:
		r.Snapshot, err = protojson.Marshal(one)
	case *adminpb.Event:
		r.Event, err = protojson.Marshal(one)
	case *adminpb.TokensResponse:
		r.Tokens, err = protojson.Marshal(one)
	}
	if err != nil {
		return err
	}
	line, err := json.Marshal(r)
	if err != nil {
		return err
	}
	_, err = w.Write(append(line, '\n'))
	return err
}

// export writes the picture of a scene with its past and its events, so that it can be shown again.
func export(w io.Writer, s *scene) error {
	if err := errors.Join(recordTo(w, eventsMsg{s.events}), recordTo(w, tokensMsg{list: s.shownTokens()})); err != nil {
		return err
	}
	return writeRecord(w, &adminpb.Snapshot{
		TimeMs: s.pic.GetTimeMs(), Self: s.pic.GetSelf(), Peers: s.pic.GetPeers(), History: s.past.upTo(s.slot(), s.pic.GetPeers()),
	})
}

// upTo is the history as a node would send it with a picture.
func (h *history) upTo(slot int64, peers []*adminpb.Peer) *adminpb.History {
	out := &adminpb.History{StepMs: step.Milliseconds()}
	for _, p := range peers {
		out.Peers = append(out.Peers, &adminpb.Series{
			Id: p.GetId(), LatencyMs: trimmed(h.window(p.GetId(), latencies, slot, kept)),
			AgeMs: trimmed(h.window(p.GetId(), ages, slot, kept)), Distance: trimmed(h.window(p.GetId(), distances, slot, kept)),
		})
	}
	return out
}

// trimmed leaves out what is missing at the start.
func trimmed(w []float32) []float32 {
	first := slices.IndexFunc(w, func(v float32) bool { return !math.IsNaN(float64(v)) })
	if first < 0 {
		return nil
	}
	return w[first:]
}

// longestPause is how long a replay waits between two pictures at most.
const longestPause = 5 * time.Second

// run shows a recording at the pace in which it came, less the time that skip brings.
func (r *Recording) run(ctx context.Context, skip <-chan time.Duration, tell func(any)) {
	ahead := time.Duration(0)
	r.play(tell, func(pause time.Duration) bool {
		for pause > ahead {
			timer := time.NewTimer(pause - ahead)
			select {
			case <-timer.C:
				pause = ahead
			case more := <-skip:
				ahead += more
			case <-ctx.Done():
				return false
			}
			timer.Stop()
		}
		ahead -= pause
		return ctx.Err() == nil
	})
}

// play tells everything in a recording. It calls wait before each picture but the first, and ends when that returns false.
func (r *Recording) play(tell func(any), wait func(time.Duration) bool) {
	before := int64(0)
	on := true
	err := r.read(1, func(one any) bool {
		switch one := one.(type) {
		case *adminpb.Event:
			tell(eventsMsg{[]*adminpb.Event{one}})
		case *adminpb.TokensResponse:
			tell(tokensMsg{list: one})
		case *adminpb.Snapshot:
			if on = before == 0 || wait(min(max(millis(one.GetTimeMs()-before), 0), longestPause)); on {
				before = one.GetTimeMs()
				tell(pictureMsg{one})
			}
		}
		return on
	})
	if on {
		tell(endedMsg{err})
	}
}
