package segment

import (
	"errors"
	"path/filepath"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// understated returns a batch whose header says that it is two hours old. Its youngest record is
// half an hour old.
func understated(t *testing.T, base int64, now time.Time) []byte {
	ts := now.Add(-2 * time.Hour).UnixMilli()
	return claims(spread(t, base, ts, record.None), ts)
}

// keepsYoungRecords opens a log of understated batches, and checks that retention keeps them.
func keepsYoungRecords(t *testing.T, o opener, now time.Time) {
	t.Helper()
	l := o.open()
	defer closeLog(t, l)
	if l.EndOffset() == 0 {
		t.Fatal("the log is empty")
	}
	if start, _ := l.RetentionStart(now, Config{RetentionBytes: -1, RetentionAge: time.Hour}); start != 0 {
		t.Errorf("retention deletes the records below %d", start)
	}
}

// A power cut leaves the recovery point from before the first unchecked headers arrived.
func TestUncheckedHeadersStayUncheckedAfterAPowerCut(t *testing.T) {
	for _, mixed := range []bool{false, true} {
		now := time.Now()
		o, disk := inMemory(t)
		l := o.open()
		flush(t, l)
		if err := l.point.Sync(); err != nil { // the kernel has written it by itself
			t.Fatal(err)
		}
		l.SetMixed(mixed)
		if err := l.AppendDoubtful(understated(t, 0, now)); err != nil {
			t.Fatal(err)
		}
		flush(t, l)
		o.fs = disk.CrashCloneWith(vfs.LoseUnsynced())
		closeLog(t, l)
		keepsYoungRecords(t, o, now)
	}
}

// A flush covers batches with unchecked headers before their append has returned. Later flushes
// find nothing to do, and the process is killed.
func TestAFlushBesideAnAppendKnowsOfUncheckedHeaders(t *testing.T) {
	now := time.Now()
	o, disk := inMemory(t)
	o.cfg = Config{SegmentBytes: 1 << 20, IndexIntervalBytes: 1}
	l := o.open()
	l.files.SetLimits(Limits{SpillEntries: 1})
	flush(t, l)
	flushed := false
	disk.SetHook(func(_ vfs.Op, name string, _ time.Duration) {
		if filepath.Ext(name) == timeExt {
			disk.SetHook(nil)
			flush(t, l)
			flushed = true
		}
	})
	if err := l.AppendDoubtful(append(understated(t, 0, now), understated(t, 3, now)...)); err != nil || !flushed {
		t.Fatal(flushed, err)
	}
	o.fs = disk.CrashCloneWith(vfs.KeepUnsynced())
	closeLog(t, l)
	l = o.open()
	defer closeLog(t, l)
	sealActive(t, l)
	if err := l.reindex(l.segs[0], errors.New("damaged")); err != nil {
		t.Fatal(err)
	}
	if start, _ := l.RetentionStart(now, Config{RetentionBytes: -1, RetentionAge: time.Hour}); start != 0 {
		t.Errorf("retention deletes the records below %d", start)
	}
}

// One reader has completed a segment's list of aborted transactions. Before it uses the list,
// another reader finds the file damaged and gives it up.
func TestAbortedBesideAReaderThatDropsTheList(t *testing.T) {
	o, disk := inMemory(t)
	l := &txnLog{Log: o.open(), t: t}
	l.abort(2)
	closeLog(t, l.Log)
	l.Log = o.open() // the list of the first segment is not known
	defer closeLog(t, l.Log)
	for l.Segments() < 3 {
		l.abort(1)
	}
	s, dropped := l.segs[0], false
	disk.SetHook(func(op vfs.Op, name string, _ time.Duration) {
		if file := s.txns.file; file != nil && op == vfs.OpRename {
			disk.SetHook(nil)
			dropped = l.replaceTxnIndex(s, file, txnIndex{since: s.end, unread: s.size}, errors.New("damaged"))
		}
	})
	l.want(0, l.EndOffset())
	if !dropped {
		t.Fatal("the list was not dropped")
	}
}
