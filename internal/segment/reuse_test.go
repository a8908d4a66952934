package segment

import (
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/extent"
	"github.com/chronik-go/chronik/internal/vfs"
)

// Deleted segments are offered for new records, unless somebody may still read them.
func TestFilesThatNobodyReadsAreReused(t *testing.T) {
	for _, c := range []struct {
		name string
		use  func(t *testing.T, l *Log, clk *clock.Sim) (end func())
		want bool
	}{
		{"never read", func(*testing.T, *Log, *clock.Sim) func() { return func() {} }, true},
		{"sent a moment ago", func(t *testing.T, l *Log, clk *clock.Sim) func() {
			sendFirst(t, l).Release()
			clk.Advance(extent.SentFor / 2)
			return func() {}
		}, false},
		{"sent long ago", func(t *testing.T, l *Log, clk *clock.Sim) func() {
			sendFirst(t, l).Release()
			clk.Advance(extent.SentFor + time.Second)
			return func() {}
		}, true},
		{"being sent for long", func(t *testing.T, l *Log, clk *clock.Sim) func() {
			s := sendFirst(t, l)
			clk.Advance(extent.SentFor + time.Second)
			return s.Release
		}, false},
	} {
		for _, whole := range []bool{false, true} {
			disk, clk := vfs.NewMem(1), clock.NewSim(time.UnixMilli(t0))
			files := NewFiles(disk, 100)
			var taken []string
			files.SetReuse(func(path string, sent time.Time) bool {
				if clk.Now().Sub(sent) <= extent.SentFor {
					return false
				}
				taken = append(taken, path)
				return disk.Remove(path) == nil
			})
			l, err := Open(files, clk, "/t-0", Config{SegmentBytes: 200_000}, -1, 0, quiet)
			if err != nil {
				t.Fatal(err)
			}
			fillLarge(t, l, 20)
			flush(t, l)
			first := l.segs[0].log.Path()
			end := c.use(t, l, clk)
			if whole { // the partition is deleted
				files.Reuse(l.Discard())
			} else {
				l.SetStartOffset(l.segs[1].base)
				if err := l.RemoveOld(); err != nil {
					t.Fatal(err)
				}
				if _, err := disk.Stat(first); err == nil {
					t.Error("the file is still there")
				}
			}
			end()
			if got := slices.Contains(taken, first); got != c.want {
				t.Errorf("%s, the whole log %v: reused %v", c.name, whole, got)
			}
			if !whole {
				closeLog(t, l)
			}
		}
	}
}

// sendFirst returns a span at the log's beginning.
func sendFirst(t *testing.T, l *Log) *Span {
	t.Helper()
	var s Span
	if _, _, err := l.ReadOrSpan(0, l.EndOffset(), 1<<20, false, nil, &s); err != nil || s.File == nil {
		t.Fatalf("no span: %v", err)
	}
	return &s
}

// The kernel may still be sending parts of a file to a client when the process that asked for it
// has ended.
func TestFilesThatAnEarlierProcessSentAreNotReused(t *testing.T) {
	for pause, want := range map[time.Duration]bool{time.Second: false, extent.SentFor + time.Minute: true} {
		disk, clk := vfs.NewMem(1), clock.NewSim(time.UnixMilli(t0))
		open := func() (l *Log, taken *[]string) {
			files := NewFiles(disk, 100)
			taken = &[]string{}
			files.SetReuse(func(path string, sent time.Time) bool {
				if clk.Now().Sub(sent) <= extent.SentFor {
					return false
				}
				*taken = append(*taken, path)
				return disk.Remove(path) == nil
			})
			l, err := Open(files, clk, "/t-0", Config{SegmentBytes: 200_000}, -1, 0, quiet)
			if err != nil {
				t.Fatal(err)
			}
			return l, taken
		}
		l, _ := open()
		fillLarge(t, l, 20)
		flush(t, l)
		sendFirst(t, l).Release()
		closeLog(t, l)

		l, taken := open()
		first := l.segs[0].log.Path()
		clk.Advance(pause)
		l.SetStartOffset(l.segs[1].base)
		if err := l.RemoveOld(); err != nil {
			t.Fatal(err)
		}
		if got := slices.Contains(*taken, first); got != want {
			t.Errorf("%v after the restart: reused %v", pause, got)
		}
		closeLog(t, l)
	}
}

// The write-ahead log would meet the same error, which stops the node.
func TestAFileThatTheDiskHasRefusedIsNotReused(t *testing.T) {
	for _, op := range []vfs.Op{vfs.OpOpen, vfs.OpRead} {
		for _, whole := range []bool{false, true} {
			disk := vfs.NewMem(1)
			files := NewFiles(disk, 100)
			var offered []string
			files.SetReuse(func(path string, _ time.Time) bool {
				offered = append(offered, path)
				return false
			})
			l, err := Open(files, clock.NewSim(time.UnixMilli(t0)), "/t-0", Config{SegmentBytes: 200_000}, -1, 0, quiet)
			if err != nil {
				t.Fatal(err)
			}
			fillLarge(t, l, 40)
			flush(t, l)
			bad := l.segs[0].log.Path()
			l.segs[0].closeIdle()
			disk.Inject(vfs.Fault{Ops: op, Match: bad, Count: -1})
			if _, err := l.ReadRetained(0, l.EndOffset(), 1, nil); err == nil {
				t.Fatal("the file was read")
			}
			if whole {
				files.Reuse(l.Discard())
			} else {
				l.SetStartOffset(l.segs[2].base)
				if err := l.RemoveOld(); err != nil {
					t.Fatal(err)
				}
				closeLog(t, l)
			}
			if len(offered) == 0 || slices.Contains(offered, bad) {
				t.Errorf("%v, the whole log %v: offered %v", op, whole, offered)
			}
		}
	}
}
