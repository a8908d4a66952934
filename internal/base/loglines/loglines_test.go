package loglines

import (
	"bytes"
	"log/slog"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

// lockedLog takes a log that timers write too.
type lockedLog struct {
	mu sync.Mutex
	b  bytes.Buffer
}

func (l *lockedLog) Write(p []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.Write(p)
}

func (l *lockedLog) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.b.String()
}

// logged returns what a level shows of lines, without their times.
func logged(level slog.Level, write func(*slog.Logger)) (before, after string) {
	out := &lockedLog{}
	log, flush := Sum(slog.New(slog.NewTextHandler(out, &slog.HandlerOptions{Level: level, ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}})))
	write(log)
	before = out.String()
	flush()
	return before, strings.TrimPrefix(out.String(), before)
}

func TestLinesOfManyPartitionsAreSummedUp(t *testing.T) {
	of := func(log *slog.Logger, topic string, partitions int, message string) {
		for i := range partitions {
			log.With("topic", topic, "partition", int32(i)).Info(message, "term", 2)
		}
	}
	write := func(log *slog.Logger) {
		of(log, "few", 2, "rare")
		for _, topic := range []string{"a", "b", "c", "d"} {
			of(log, topic, 50, "leading")
		}
		log.Info("replicas changed", "topic", "a", "partition", 3)
		log.With("topic", "a", "partition", 1).Warn("damaged")
		log.Info("connected")
		log.WithGroup("g").With("topic", "a", "partition", 1).Info("of a group")
		for range 5 {
			of(log, "a", 1, "flaps")
		}
		for i := range 5 {
			log.Info("groups loaded", "topic", "o", "partition", i, "groups", i, "end", 7)
		}
	}
	now, later := logged(slog.LevelInfo, write)
	if want := "level=WARN msg=damaged topic=a partition=1\nlevel=INFO msg=connected\nlevel=INFO msg=\"of a group\" g.topic=a g.partition=1\n"; now != want {
		t.Errorf("at once:\n%swant:\n%s", now, want)
	}
	want := `level=INFO msg=rare topic=few partition=0 term=2
level=INFO msg=rare topic=few partition=1 term=2
level=INFO msg=leading partitions=200 topics="a, b, c and others"
level=INFO msg="replicas changed" topic=a partition=3
level=INFO msg=flaps partitions=1 topics=a times=5
level=INFO msg="groups loaded" partitions=5 topics=o groups=10
`
	if later != want {
		t.Errorf("in the end:\n%swant:\n%s", later, want)
	}
	if now, later := logged(slog.LevelDebug, write); strings.Count(now, "msg=leading") != 200 || later != "" {
		t.Errorf("at DEBUG %d lines are written at once, and later: %s", strings.Count(now, "msg=leading"), later)
	}
	if now, later := logged(slog.LevelWarn, write); now != "level=WARN msg=damaged topic=a partition=1\n" || later != "" {
		t.Errorf("at WARN: %s%s", now, later)
	}
}

// A burst is written without a flush once it is over.
func TestABurstIsWrittenWhenItIsOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		out := &lockedLog{}
		log, flush := Sum(slog.New(slog.NewTextHandler(out, nil)))
		defer flush()
		for i := range 10 {
			log.Info("leading", "topic", "a", "partition", i)
		}
		<-time.After(2 * burstQuiet)
		if !strings.Contains(out.String(), "msg=leading partitions=10 topics=a") {
			t.Errorf("after a burst of ten lines: %s", out)
		}
		log.Info("leading", "topic", "a", "partition", 1)
		<-time.After(2 * burstQuiet)
		if !strings.Contains(out.String(), "msg=leading topic=a partition=1") {
			t.Errorf("after a single line: %s", out)
		}
	})
}

func TestEachReasonHasItsOwnLine(t *testing.T) {
	var out strings.Builder
	log, flush := Sum(slog.New(slog.NewTextHandler(&out, nil)))
	reasons := []string{"shutdown", "timeout"}
	for i := range 10_000 {
		log.Info("leader changed", "topic", "a", "partition", i, "reason", reasons[i%2])
	}
	flush()
	for _, reason := range reasons {
		if !strings.Contains(out.String(), "topics=a reason="+reason) || strings.Count(out.String(), "\n") > 10 {
			t.Errorf("got %s", &out)
		}
	}
}
