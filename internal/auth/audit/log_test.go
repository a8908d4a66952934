package audit

import (
	"bytes"
	"fmt"
	"log/slog"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
)

// testLog is a Log whose lines have neither time nor level, and which merges from the second entry on.
type testLog struct {
	*Log
	t   *testing.T
	out bytes.Buffer
	now *clock.Sim
}

func newTestLog(t *testing.T) *testLog {
	l := &testLog{t: t, now: clock.NewSim(time.Unix(0, 0))}
	drop := func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey || a.Key == slog.LevelKey || a.Key == "since" {
			return slog.Attr{}
		}
		return a
	}
	l.Log = NewLog(slog.New(slog.NewTextHandler(&l.out, &slog.HandlerOptions{ReplaceAttr: drop})), nil, l.now)
	l.unmerged = 1
	return l
}

// expect checks that one line was written for each text, and contains it.
func (l *testLog) expect(texts ...string) {
	l.t.Helper()
	written := l.out.String()
	l.out.Reset()

	lines := strings.Split(written, "\n")
	if len(lines)-1 != len(texts) {
		l.t.Fatalf("want %d lines, got:\n%.2000s", len(texts), written)
	}
	for i, text := range texts {
		if !strings.Contains(lines[i], text) {
			l.t.Errorf("the line %.2000s\nlacks %s", lines[i], text)
		}
	}
}

func commit(group string, partition int32, old, next int64) Entry {
	return Entry{
		Event: OffsetsSet, By: "User:ann", Host: netip.MustParseAddr("10.0.0.7"), Fields: []any{"group", group}, Routine: true,
		Offsets: []Offset{{Partition: partition, Old: old, HasOld: true, New: next}},
	}
}

func TestRepetitionsAreMergedWhileTheyLast(t *testing.T) {
	l := newTestLog(t)
	for i := range int64(100) {
		l.Write(commit("g", 0, i, i+1))
	}
	l.expect(`msg="a group's offsets were set" group=g old=0:0 new=0:1 by=User:ann host=10.0.0.7`)

	l.now.Advance(firstPeriod)
	l.expect("group=g old=0:1 new=0:100 by=User:ann host=10.0.0.7 repeated=99")

	l.Write(commit("g", 0, 100, 101))
	l.now.Advance(laterPeriod - time.Second)
	l.expect()
	l.now.Advance(time.Second)
	l.expect("old=0:100 new=0:101 by=User:ann host=10.0.0.7 repeated=1")

	l.now.Advance(laterPeriod)
	if len(l.series) != 0 || l.bytes != 0 {
		t.Errorf("%d series with %d bytes are left", len(l.series), l.bytes)
	}
	l.Write(commit("g", 0, 101, 102))
	l.Write(commit("g", 0, 102, 103))
	l.Flush()
	l.expect("new=0:102", "new=0:103 by=User:ann host=10.0.0.7 repeated=1")
}

func TestOnlySteadyRepetitionIsMerged(t *testing.T) {
	l := newTestLog(t)
	l.unmerged = Unmerged
	for i := range int64(Unmerged) {
		l.Write(commit("g", 0, i, i+1))
		l.expect(fmt.Sprintf("new=0:%d by=", i+1))
		l.now.Advance(30 * time.Second) // Kafka Streams trims at this interval.
	}

	l.Write(commit("g", 0, 10, 11))
	l.expect()
	l.now.Advance(2 * laterPeriod)
	l.expect("new=0:11 by=User:ann host=10.0.0.7 repeated=1")

	l.Write(commit("g", 0, 11, 12))
	l.Write(commit("g", 0, 12, 13))
	l.expect("new=0:12", "new=0:13")
}

func TestOnlyIdenticalFailuresAreMerged(t *testing.T) {
	l := newTestLog(t)
	for _, offset := range []int64{1, 2, 2, 3} {
		l.Write(Entry{Event: Failed, Offsets: []Offset{{New: offset}}, Routine: true})
	}
	l.expect("new=0:1", "new=0:2", "new=0:3")
}

func TestOnlyARepetitionIsMerged(t *testing.T) {
	long := strings.Repeat("g", 2*maxText)
	for name, edit := range map[string]func(*Entry){
		"a rewind":            func(e *Entry) { e.Offsets[0].New = 1 },
		"another partition":   func(e *Entry) { e.Offsets[0].Partition = 1 },
		"another user":        func(e *Entry) { e.By = "User:bob" },
		"another address":     func(e *Entry) { e.Host = e.Host.Next() },
		"another event":       func(e *Entry) { e.Event = RecordsDeleted },
		"another long name":   func(e *Entry) { e.Fields[1] = long + "2" },
		"a step back":         func(e *Entry) { e.Offsets[0] = Offset{New: 1} },
		"an entry of its own": func(e *Entry) { e.Routine = false },
	} {
		t.Run(name, func(t *testing.T) {
			l := newTestLog(t)
			l.Write(commit(long, 0, 1, 2))
			l.expect("…")

			e := commit(long, 0, 2, 3)
			edit(&e)
			l.Write(e)
			l.expect("new=")
		})
	}
}

func TestEveryRewindFollowsTheRepetitionsBeforeIt(t *testing.T) {
	l := newTestLog(t)
	l.Write(commit("g", 0, 1, 2))
	l.Write(commit("g", 0, 2, 9))
	l.Write(commit("g", 0, 9, 5))
	l.Write(commit("g", 0, 9, 5))
	l.expect("new=0:2", "new=0:9 by=User:ann host=10.0.0.7 repeated=1", "old=0:9 new=0:5 rewind=true", "old=0:9 new=0:5 rewind=true")
}

func TestOnlyANewAnnouncementWaitsForASync(t *testing.T) {
	l := newTestLog(t)
	var synced []int // the number of lines at each sync
	l.Log.out.sync = func() { synced = append(synced, strings.Count(l.out.String(), "\n")) }
	request := func(group string, routine bool) Entry {
		return Entry{Event: Requested, Fields: []any{"group", group}, Routine: routine}
	}

	for i := range int64(100) {
		l.Announce(request("flink", true))
		l.Write(commit("flink", 0, i, i+1))
	}
	l.Announce(request("a", false), request("b", false))
	l.Announce(request("a", false))
	l.Flush()

	if !slices.Equal(synced, []int{1, 4, 5}) {
		t.Errorf("the log was synced after the lines %v", synced)
	}
	l.expect(`requested" group=flink`, `set" group=flink`, "group=a", "group=b", "group=a", "new=0:100 by=User:ann host=10.0.0.7 repeated=99")
}

type writerFunc func([]byte)

func (w writerFunc) Write(p []byte) (int, error) {
	w(p)
	return len(p), nil
}

func TestAStalledDiskDoesNotHoldUpRepetitions(t *testing.T) {
	stalled, resume := make(chan struct{}), make(chan struct{})
	disk := writerFunc(func(line []byte) {
		if bytes.Contains(line, []byte(GroupDeleted)) {
			close(stalled)
			<-resume
		}
	})
	l := NewLog(slog.New(slog.NewTextHandler(disk, nil)), func() {}, clock.NewSim(time.Unix(0, 0)))
	routine := func(offset int64) {
		l.Announce(Entry{Event: Requested, Routine: true})
		l.Write(commit("g", 0, offset-1, offset))
	}
	for range Unmerged {
		routine(1)
	}

	var other sync.WaitGroup
	other.Go(func() { l.Write(Entry{Event: GroupDeleted}) })
	<-stalled
	routine(2)
	close(resume)
	other.Wait()
}

func TestLists(t *testing.T) {
	half, long := strings.Repeat("h", maxText/2-1), strings.Repeat("l", 2*maxText)
	for _, c := range []struct{ names, want []string }{
		{nil, nil},
		{[]string{"a", "b"}, []string{"a, b"}},
		{[]string{half, half, "a"}, []string{half + ", " + half, "a"}},
		{[]string{"a", long, "b"}, []string{"a", long, "b"}},
	} {
		if got := Lists(c.names); !slices.Equal(got, c.want) {
			t.Errorf("%.20q: %.20q", c.names, got)
		}
	}
}

func TestAFloodTakesBoundedMemoryAndHidesNothing(t *testing.T) {
	l := newTestLog(t)
	const flood = 2 * maxBytes / (seriesBytes + maxText)
	for i := range flood {
		l.Write(commit(fmt.Sprint(i, strings.Repeat("g", maxText)), 0, 1, 2))
	}
	if lines := strings.Count(l.out.String(), "\n"); lines != flood || l.bytes > maxBytes || len(l.series) > flood/2 {
		t.Errorf("%d entries have left %d lines, and %d series with %d bytes", flood, lines, len(l.series), l.bytes)
	}
	l.out.Reset()

	l.Write(commit("victim", 0, 1, 1000))
	l.Write(Entry{Event: GroupDeleted, Fields: []any{"group", "victim"}})
	l.expect("group=victim old=0:1 new=0:1000", `msg="a group was deleted" group=victim`)

	request := Entry{Event: Requested, Fields: []any{"group", strings.Repeat("n", maxText)}, By: strings.Repeat("u", maxText), Routine: true}
	l.Announce(request, request)
	l.expect("requested", "requested")

	l.now.Advance(firstPeriod) // The flood's series end, and merging resumes.
	l.Announce(request, request)
	l.expect("requested")
}

func TestAllPartitionsOfALargeEntryAreLogged(t *testing.T) {
	l := newTestLog(t)
	e := Entry{Event: RecordsDeleted}
	for p := range int32(offsetsPerLine + 1) {
		e.Offsets = append(e.Offsets, Offset{Partition: offsetsPerLine - p, New: 7})
	}
	l.Write(e)
	l.expect("new=0:7,1:7,", "new=100:7 by=")
}

func TestANameCannotForgeALine(t *testing.T) {
	l := newTestLog(t)
	l.Write(commit("g by=User:bob\n\x1b[2J", 0, 1, 2))
	l.expect(`group="g by=User:bob\n\x1b[2J" old=`)
}
