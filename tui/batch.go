package tui

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"github.com/g2g-net/g2g/proto/adminpb"
)

// A Size is the size of a screen in character cells.
type Size struct{ Width, Height int }

// Batch writes n screens to opt.Out as text, waiting opt.Interval between them. When replaying a
// recording, it writes the first n screens without waiting, or the last screen if n is 1.
func Batch(ctx context.Context, opt Options, size Size, n int) error {
	m, err := checkedModel(opt, onAny)
	if err != nil {
		return err
	}
	m.w, m.h = size.Width, size.Height
	if opt.Replay != nil {
		return m.batchReplay(n)
	}

	dial, remote := opt.Dial, opt.On != nil
	if remote {
		dial = opt.On.Dial
	}
	conn, err := dial(ctx)
	if err != nil {
		return err
	}
	defer conn.Close()

	var seen SeenEvents
	for i := range n {
		if i > 0 {
			select {
			case <-time.After(opt.Interval):
			case <-ctx.Done():
				return context.Cause(ctx)
			}
		}

		s, events, err := fetch(ctx, conn, 3*timeoutFor(remote))
		if err != nil {
			return err
		}

		messages := []any{eventsMsg{seen.fresh(events)}}
		// A failure to list the tokens is fatal only if they are the page to print.
		if tokens := fetchTokens(ctx, conn); tokens.err != nil && m.ui.page == tokensPage {
			return fmt.Errorf("list tokens: %w", tokens.err)
		} else if !tokens.same(m.tokens) {
			messages = append(messages, tokens)
		}

		for _, msg := range append(messages, snapshotMsg{s}) {
			if err := recordTo(opt.Record, msg); err != nil {
				return fmt.Errorf("write recording: %w", err)
			}
			m.Update(msg)
		}

		if err := m.print(i); err != nil {
			return err
		}
	}
	return nil
}

// batchReplay prints the first n screens of the recording, or its last screen if n is 1.
func (m *model) batchReplay(n int) error {
	shown := 0
	firstLine := 1
	if n == 1 {
		firstLine = m.opt.Replay.tail
	}
	var printErr error
	err := m.opt.Replay.read(firstLine, func(msg any) bool {
		m.Update(msg)
		if _, ok := msg.(snapshotMsg); ok && n > 1 {
			printErr = m.print(shown)
			shown++
		}
		return printErr == nil && (n == 1 || shown < n)
	})
	if err = errors.Join(err, printErr); err != nil || n > 1 {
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
func fetch(ctx context.Context, conn Conn, timeout time.Duration) (*adminpb.Snapshot, []*adminpb.Event, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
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
		events = trimEvents(append(events, e))
	}
}
