package cli

import (
	"context"
	"io"
	"log/slog"
	"strconv"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc/grpclog"

	"github.com/g2g-net/g2g/node/config"
)

// NodeLog is a node's log. Its level and format can change while it is in use.
type NodeLog struct {
	*slog.Logger
	level *slog.LevelVar
	json  *atomic.Bool
}

// NewNodeLog returns a log that writes to w with the configured format and level.
func NewNodeLog(w io.Writer, c config.Log) (NodeLog, error) {
	l := NodeLog{level: new(slog.LevelVar), json: new(atomic.Bool)}
	l.Logger = l.To(w)
	return l, l.Set(c)
}

// JSONLog returns a JSON log for a node that failed before it loaded its configuration.
func JSONLog(w io.Writer) *NodeLog {
	l, err := NewNodeLog(w, config.Log{Format: AsJSON, Level: "info"})
	if err != nil {
		panic(err) // the level is a valid constant
	}
	return &l
}

// TakeAll redirects the default loggers of Go and gRPC to this log.
func (l NodeLog) TakeAll(getenv func(string) string) {
	slog.SetDefault(l.Logger)
	verbosity, _ := strconv.Atoi(getenv("GRPC_GO_LOG_VERBOSITY_LEVEL")) // 0 if unset or invalid
	writers := map[string]io.Writer{"info": io.Discard, "warning": io.Discard, "error": io.Discard}
	level := strings.ToLower(getenv("GRPC_GO_LOG_SEVERITY_LEVEL")) // a writer also gets the more severe levels
	if writers[level] == nil {
		level = "error"
	}
	writers[level] = grpcLines{l.Logger}
	grpclog.SetLoggerV2(grpclog.NewLoggerV2WithVerbosity(writers["info"], writers["warning"], writers["error"], verbosity))
}

// grpcLines converts gRPC's log lines, of the form "TIME SEVERITY: TEXT", to log records.
type grpcLines struct{ log *slog.Logger }

func (g grpcLines) Write(line []byte) (int, error) {
	header, text, _ := strings.Cut(strings.TrimSpace(string(line)), ": ")
	level := slog.LevelWarn
	if strings.HasSuffix(header, "INFO") {
		level = slog.LevelInfo
	}
	g.log.Log(context.Background(), level, text, "from", "grpc")
	return len(line), nil
}

// To returns a logger that shares this log's level and format, but writes to w.
func (l NodeLog) To(w io.Writer) *slog.Logger {
	options := &slog.HandlerOptions{Level: l.level}
	return slog.New(eitherHandler{json: l.json, lines: slog.NewJSONHandler(w, options), text: slog.NewTextHandler(w, options)})
}

// Set changes the level and format. If it fails, it changes nothing.
func (l NodeLog) Set(c config.Log) error {
	if err := l.level.UnmarshalText([]byte(c.Level)); err != nil {
		return err
	}
	l.json.Store(c.Format == "json")
	return nil
}

// An eitherHandler writes each record in the currently selected format.
type eitherHandler struct {
	json        *atomic.Bool
	lines, text slog.Handler
}

func (h eitherHandler) current() slog.Handler {
	if h.json.Load() {
		return h.lines
	}
	return h.text
}

// Enabled can ask either handler, because they share the level.
func (h eitherHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return h.current().Enabled(ctx, level)
}

func (h eitherHandler) Handle(ctx context.Context, r slog.Record) error {
	return h.current().Handle(ctx, r)
}

func (h eitherHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return eitherHandler{h.json, h.lines.WithAttrs(attrs), h.text.WithAttrs(attrs)}
}

func (h eitherHandler) WithGroup(name string) slog.Handler {
	return eitherHandler{h.json, h.lines.WithGroup(name), h.text.WithGroup(name)}
}
