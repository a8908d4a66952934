package engine

import (
	"context"
	"fmt"
	"log/slog"
	"strings"
)

// logHandler writes a process's log lines into the trace, and passes them on to the Observer.
type logHandler struct {
	p     *Process
	attrs []slog.Attr
}

// LogLine is a line that a process has logged.
type LogLine struct {
	*slog.Record
	logger []slog.Attr // attributes of the logger, which every line has
}

// Enabled implements slog.Handler.
func (h *logHandler) Enabled(_ context.Context, l slog.Level) bool { return l >= slog.LevelInfo }

// Handle implements slog.Handler.
func (h *logHandler) Handle(_ context.Context, r slog.Record) error {
	if h.p.Dead {
		return nil
	}
	w := h.p.Node.w
	at := w.Clock.Now().Sub(Epoch)
	w.trace.Mix(uint64(at), uint64(h.p.Node.ID))
	w.trace.mixString(r.Message)
	line := &LogLine{&r, h.attrs}
	if w.trace.sink != nil {
		w.trace.print(at, fmt.Sprintf("node %d %s %s", h.p.Node.ID, r.Level, line))
	}
	w.observer.Logged(h.p, line)
	return nil
}

// String returns the line as the trace shows it.
func (l *LogLine) String() string {
	var b strings.Builder
	b.WriteString(l.Message)
	put := func(a slog.Attr) bool {
		fmt.Fprintf(&b, " %s=%s", a.Key, a.Value.String())
		return true
	}
	for _, a := range l.logger {
		put(a)
	}
	l.Attrs(put)
	return b.String()
}

// Attr returns an attribute of a line, and whether it has it.
func (l *LogLine) Attr(key string) (v slog.Value, ok bool) {
	for _, a := range l.logger {
		if a.Key == key {
			return a.Value, true
		}
	}
	l.Attrs(func(a slog.Attr) bool {
		if a.Key == key {
			v, ok = a.Value, true
		}
		return !ok
	})
	return v, ok
}

// WithAttrs implements slog.Handler.
func (h *logHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &logHandler{p: h.p, attrs: append(append([]slog.Attr(nil), h.attrs...), attrs...)}
}

// WithGroup implements slog.Handler.
func (h *logHandler) WithGroup(string) slog.Handler { return h }
