// Package tui implements the terminal dashboard of g2g top and g2g demo. It displays snapshots and
// events from a node's admin API or from a recording.
// This package is not meant for programs to import.
//
// The package owns drawing, key handling and the recording format. It must not import node or pki.
// Changes that need a command's checks, such as an eviction, go through the [Console] that package
// cmd provides.
package tui

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"
	"time"

	tea "github.com/charmbracelet/bubbletea"
	"golang.org/x/term"

	"github.com/g2g-net/g2g/tui/quiet"
)

func init() { quiet.Restore() }

// Options configures a dashboard.
type Options struct {
	Dial         Dial       // connects to the node; nil if Replay is set
	Replay       *Recording // recording to show instead of a live node
	Name         string     // label for the node or recording until the first snapshot arrives
	Dir          string     // data directory to include in displayed commands; empty for the default
	In           io.Reader
	Out          io.Writer
	Interval     time.Duration // minimum time between snapshots
	Theme        string        // one of Themes; empty for auto
	ASCII        bool
	Mouse        bool
	AllowActions bool
	Console      Console     // required with Dial, except by Batch
	ParseFilter  ParseFilter // required
	View         string      // one of Views; empty for the overview
	Filter       string      // initial filter of that view
	Record       io.Writer   // if not nil, receives a recording of all snapshots and events
	Controls     []Control
	Try          string         // optional hint in the title bar; %s expands to the selected peer's name
	Zone         *time.Location // time zone for displayed times; nil means local time

	// Inspect returns the viewpoint of a member that answers, given its ID. It is required for the key @.
	Inspect func(ctx context.Context, id string) (*Viewpoint, error)
	On      *Viewpoint // to show first; nil for the local node
}

// framesPerSecond limits redraws. A higher rate makes no visible difference.
const framesPerSecond = 12

// Run displays the dashboard and blocks until the user quits or ctx is done. If ctx is done, the
// returned error wraps its cause.
func Run(ctx context.Context, opt Options) error {
	m, err := checkedModel(opt, guessBackground())
	if err != nil {
		return err
	}
	return m.run(ctx)
}

// Views lists the valid values of [Options.View].
var Views = []string{"overview", "events", "services", "tokens"}

var viewPages = map[string]page{"events": eventsPage, "services": servicesPage, "tokens": tokensPage}

// checkedModel returns a new model, or an error if the options conflict or the initial filter is invalid.
func checkedModel(opt Options, bg background) (*model, error) {
	renderer, err := newRenderer(opt, bg)
	if err != nil {
		return nil, err
	}
	m := newModel(opt, renderer)
	// The events view searches for the filter as text, so it need not be a valid peer filter there.
	if err := m.ui.filter.err; err != nil && m.ui.page == overviewPage {
		return nil, err
	}
	return m, m.ui.keys.checkConflicts()
}

// run displays the model until the user quits or ctx is done.
func (m *model) run(ctx context.Context) error {
	opt := m.opt
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	m.ctx = ctx

	options := []tea.ProgramOption{
		tea.WithContext(ctx), tea.WithInput(input(opt.In)), tea.WithOutput(opt.Out), tea.WithAltScreen(), tea.WithFPS(framesPerSecond),
		tea.WithoutSignalHandler(), // cmd has one for all commands
	}
	if opt.Mouse {
		options = append(options, tea.WithMouseCellMotion())
	}

	source := m.source(ctx)
	p := tea.NewProgram(m, options...)

	sourceDone := make(chan struct{})
	var recordErr error
	go func() {
		defer close(sourceDone)
		source(ctx, func(msg any) {
			if err := recordTo(opt.Record, msg); err != nil && recordErr == nil {
				recordErr = fmt.Errorf("write recording: %w", err)
			}
			p.Send(msg)
		})
	}()

	_, err := p.Run()
	canceled := ctx.Err() != nil // by the caller; this must be read before cancel
	cancel()
	<-sourceDone

	switch {
	case err != nil && canceled:
		return errors.Join(context.Cause(ctx), recordErr)
	case errors.Is(err, errTerminalClosed), errors.Is(err, syscall.EIO): // Linux reports a hangup as either EOF or EIO
		return errors.Join(errTerminalClosed, recordErr)
	case errors.Is(err, tea.ErrProgramPanic):
		return fmt.Errorf("internal dashboard error: %w", err)
	}
	return errors.Join(err, recordErr)
}

// source returns the function that sends snapshots and events to the model, from a recording or
// from the node. It also connects the keys that work only with that source.
func (m *model) source(ctx context.Context) func(ctx context.Context, send func(any)) {
	if m.opt.Replay != nil {
		skip := make(chan time.Duration, 64)
		m.skip = func(d time.Duration) { offer(skip, d) }
		return func(ctx context.Context, send func(any)) { m.opt.Replay.run(ctx, skip, send) }
	}
	s := switcher{local: m.opt.Dial, every: m.opt.Interval, reconnect: make(chan struct{}, 1), requests: make(chan *Viewpoint, 1)}
	m.reconnect = func() { offer(s.reconnect, struct{}{}) }
	m.switchTo = func(on *Viewpoint) { offer(s.requests, on) }
	m.call = newCaller(ctx, m.opt.Dial)
	first := m.opt.On
	return func(ctx context.Context, send func(any)) { s.run(ctx, first, send) }
}

// offer sends a request without blocking. It drops the request if the channel is full.
func offer[T any](to chan<- T, request T) {
	select {
	case to <- request:
	default:
	}
}

// errTerminalClosed ends a dashboard whose terminal was closed.
var errTerminalClosed = errors.New("the terminal was closed")

// A keyboard is a terminal's input. It turns EOF, which in raw mode means that the terminal was
// closed, into an error, because bubbletea would keep running without input.
type keyboard struct{ *os.File }

func (k keyboard) Read(b []byte) (int, error) {
	n, err := k.File.Read(b)
	if errors.Is(err, io.EOF) {
		err = errTerminalClosed
	}
	return n, err
}

// input wraps in as a keyboard if it is a terminal.
func input(in io.Reader) io.Reader {
	if file, isFile := in.(*os.File); isFile && term.IsTerminal(int(file.Fd())) {
		return keyboard{file}
	}
	return in
}

// recordTo writes msg to a recording, unless w is nil.
func recordTo(w io.Writer, msg any) error {
	if w == nil {
		return nil
	}
	switch msg := msg.(type) {
	case snapshotMsg:
		return writeRecord(w, msg.snapshot)
	case tokensMsg:
		if msg.list != nil {
			return writeRecord(w, msg.list)
		}
	case eventsMsg:
		for _, e := range msg.events {
			if err := writeRecord(w, e); err != nil {
				return err
			}
		}
	}
	return nil
}
