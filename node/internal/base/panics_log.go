package base

import (
	"context"
	"log/slog"
)

// handler wraps a program's log handler. If that panics, only the log record is lost.
type handler struct {
	slog.Handler
	recoverer *Recoverer
}

const inLog = "log handler"

func (h handler) Enabled(ctx context.Context, level slog.Level) (enabled bool) {
	var err error
	defer h.recoverer.Catch(inLog, &err)
	return h.Handler.Enabled(ctx, level)
}

func (h handler) Handle(ctx context.Context, record slog.Record) (err error) {
	defer h.recoverer.Catch(inLog, &err)
	return h.Handler.Handle(ctx, record)
}

func (h handler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return h.with(func() slog.Handler { return h.Handler.WithAttrs(attrs) })
}

func (h handler) WithGroup(name string) slog.Handler {
	return h.with(func() slog.Handler { return h.Handler.WithGroup(name) })
}

// with returns the handler that change derives from h, or h itself if change panics.
func (h handler) with(change func() slog.Handler) slog.Handler {
	changed := h
	func() {
		var err error
		defer h.recoverer.Catch(inLog, &err)
		changed.Handler = change()
	}()
	return changed
}
