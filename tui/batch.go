package tui

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// A Size is the size of a screen in character cells.
type Size struct{ Width, Height int }

// Batch writes n screens to opt.Out as text, waiting opt.Interval between them. When replaying a
// recording, it writes the first n screens without waiting, or the last screen if n is 1.
func Batch(ctx context.Context, opt Options, size Size, n int) error {
	renderer, err := newRenderer(opt, onAny)
	if err != nil {
		return err
	}
	m := newModel(opt, renderer)
	if err := m.check(); err != nil {
		return err
	}
	m.w, m.h = size.Width, size.Height
	if opt.Replay != nil {
		return m.batchReplay(n)
	}
	conn, err := opt.Dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()
	for i := range n {
		if i > 0 {
			select {
			case <-time.After(opt.Interval):
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}
		s, events, err := fetch(ctx, conn)
		if err != nil {
			return err
		}
		recorded := recordTo(opt.Record, eventsMsg{fresh(m.allEvents, events)})
		tokens := fetchTokens(ctx, conn)
		if tokens.err != nil && m.ui.page == tokensPage {
			return fmt.Errorf("list tokens: %w", tokens.err)
		}
		if !tokens.same(m.tokens) {
			recorded = errors.Join(recorded, recordTo(opt.Record, tokens))
			m.Update(tokens)
		}
		if err := errors.Join(recorded, recordTo(opt.Record, snapshotMsg{s})); err != nil {
			return fmt.Errorf("write recording: %w", err)
		}
		m.allEvents = nil // fetch returned all events again
		m.Update(eventsMsg{events})
		m.Update(snapshotMsg{s})
		if err := m.print(i); err != nil {
			return err
		}
	}
	return nil
}

// fresh returns the events that come after the known ones.
func fresh(known, events []*adminpb.Event) []*adminpb.Event {
	if len(known) == 0 {
		return events
	}
	last := known[len(known)-1].GetSeq()
	if i := slices.IndexFunc(events, func(e *adminpb.Event) bool { return e.GetSeq() > last }); i >= 0 {
		return events[i:]
	}
	return nil
}

func (m *model) batchReplay(n int) error {
	shown, from := 0, 1
	if n == 1 {
		from = m.opt.Replay.tail
	}
	var failed error
	err := m.opt.Replay.read(from, func(msg any) bool {
		m.Update(msg)
		if _, ok := msg.(snapshotMsg); ok && n > 1 {
			failed = m.print(shown)
			shown++
		}
		return failed == nil && (n == 1 || shown < n)
	})
	if err = errors.Join(err, failed); err != nil || n > 1 {
		return err
	}
	m.link.ended = true
	return m.print(0)
}

// print writes screen number i as text, separated from the previous one by an empty line.
func (m *model) print(i int) error {
	between := ""
	if i > 0 {
		between = "\n"
	}
	_, err := fmt.Fprintln(m.opt.Out, between+m.View())
	return err
}

// fetch requests a snapshot and the events from a node.
func fetch(ctx context.Context, conn Conn) (*adminpb.Snapshot, []*adminpb.Event, error) {
	ctx, cancel := context.WithTimeout(ctx, 3*requestTimeout)
	defer cancel()
	stream, err := conn.Watch(ctx, &adminpb.WatchRequest{HistoryMs: time.Minute.Milliseconds()})
	if err != nil {
		return nil, nil, err
	}
	s, err := stream.Recv()
	if err != nil {
		return nil, nil, err
	}
	eventStream, err := conn.Events(ctx, &adminpb.EventsRequest{})
	if err != nil {
		return nil, nil, err
	}
	var events []*adminpb.Event
	for {
		e, err := eventStream.Recv()
		if errors.Is(err, io.EOF) {
			return s, events, nil
		}
		if err != nil {
			return nil, nil, fmt.Errorf("read events: %w", err)
		}
		events = latest(append(events, e))
	}
}
