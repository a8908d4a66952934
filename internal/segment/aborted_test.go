package segment

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// txnLog appends transactions to a log, one after the other.
type txnLog struct {
	*Log
	t       testing.TB
	aborted []AbortedTxn
}

// records appends a batch of a transaction, with one record for each key.
func (l *txnLog) records(producer int64, keys ...string) (first int64) {
	l.t.Helper()
	first = l.EndOffset()
	b := record.NewBuilder()
	b.BaseOffset, b.LeaderEpoch, b.ProducerID, b.ProducerEpoch, b.BaseSequence, b.Transactional = first, 1, producer, 1, int32(first), true
	for _, k := range keys {
		b.Add(t0+first, []byte(k), []byte("v"))
	}
	out, err := b.Build()
	if err == nil {
		err = l.Append(out)
	}
	if err != nil {
		l.t.Fatal(err)
	}
	return first
}

// end appends the marker of a transaction, which is the only one that was open.
func (l *txnLog) end(producer, first int64, commit bool) {
	l.t.Helper()
	at := l.EndOffset()
	if err := l.Append(markerAt(l.t, at, producer, first, commit)); err != nil {
		l.t.Fatal(err)
	}
	if !commit {
		l.aborted = append(l.aborted, AbortedTxn{ProducerID: producer, First: first, Last: at, Stable: at + 1})
	}
}

func markerAt(t testing.TB, at, producer, first int64, commit bool) []byte {
	t.Helper()
	m := record.Marker{ProducerID: producer, ProducerEpoch: 1, Commit: commit, Number: first + 1, First: first, Stable: at + 1}
	b, err := m.Batch(t0 + at)
	if err != nil {
		t.Fatal(err)
	}
	record.SetOffset(b, at, 1)
	return b
}

// abort appends n aborted transactions of one record.
func (l *txnLog) abort(n int) {
	l.t.Helper()
	for i := range int64(n) {
		l.end(i%7, l.records(i%7, "k"), false)
	}
}

// want checks the list of the transactions that lie in [from, to).
func (l *txnLog) want(from, to int64) {
	l.t.Helper()
	want := slices.DeleteFunc(slices.Clone(l.aborted), func(x AbortedTxn) bool { return x.First >= to || x.Last < from })
	if got, err := l.Aborted(from, to); err != nil || !slices.Equal(got, want) {
		l.t.Fatalf("aborted in [%d, %d): %v, %v, want %v", from, to, got, err, want)
	}
}

func txnIndexes(t testing.TB, o opener) (names []string) {
	t.Helper()
	all, err := o.fs.List(o.dir)
	if err != nil {
		t.Fatal(err)
	}
	return slices.DeleteFunc(all, func(n string) bool { return !strings.HasSuffix(n, txnExt) })
}

// A log in which nothing was aborted has no list: not in files, and a question costs no read, also
// after a restart.
func TestWithoutAbortedTransactionsThereIsNoList(t *testing.T) {
	o := onDisk(t, small)
	disk := &faulty{FS: o.fs}
	o.fs = disk
	l := &txnLog{Log: o.open(), t: t}
	for range 2 {
		for range 40 {
			fill(t, l.Log, 3, 1)
			l.end(5, l.records(5, "k"), true)
		}
		flush(t, l.Log)
		reads := disk.reads.Load()
		l.want(0, l.EndOffset())
		if n := disk.reads.Load() - reads; n > 0 {
			t.Errorf("%d reads", n)
		}
		closeLog(t, l.Log)
		l.Log = o.open()
	}
	closeLog(t, l.Log)
	if names := txnIndexes(t, o); len(names) > 0 || l.Segments() < 3 {
		t.Errorf("%d segments, %v", l.Segments(), names)
	}
}

// Each segment gets a file from the first aborted transaction on. A question reads no more than it
// needs.
func TestALongListIsNotReadWhole(t *testing.T) {
	o := onDisk(t, Config{SegmentBytes: 64 << 10})
	disk := &faulty{FS: o.fs}
	o.fs = disk
	l := &txnLog{Log: o.open(), t: t}
	fill(t, l.Log, 500, 1)
	l.abort(3000)
	flush(t, l.Log)
	closeLog(t, l.Log)
	var want []string
	for _, s := range l.segs[:len(l.segs)-1] {
		if s.end > l.aborted[0].Last {
			want = append(want, fileName(s.base, txnExt))
		}
	}
	if got := txnIndexes(t, o); !slices.Equal(got, want) || len(want) < 5 || want[0] == fileName(0, txnExt) {
		t.Fatalf("%v, want %v", got, want)
	}
	l.Log = o.open()
	defer closeLog(t, l.Log)
	end := l.EndOffset()
	for _, q := range []struct{ from, to, most int64 }{
		{0, 600, 20 << 10}, // before the first one
		{l.aborted[100].First, l.aborted[101].Last, 20 << 10},
		{l.aborted[1500].First, l.aborted[1500].First + 1, 20 << 10},
		{end - 20, end, 3 * walkChunk}, // in the active segment, which has no file
		{l.aborted[0].First, end, 1 << 20},
	} {
		read := disk.readBytes.Load()
		l.want(q.from, q.to)
		if n := disk.readBytes.Load() - read; n > q.most {
			t.Errorf("[%d, %d): %d bytes read, want at most %d", q.from, q.to, n, q.most)
		}
	}
}

// The list of the active segment is in memory, so a segment ends when its list is long.
func TestASegmentEndsWhenManyTransactionsWereAborted(t *testing.T) {
	o := opener{t: t, fs: vfs.NewMem(1), dir: "/data/t-0", start: 0}
	l := &txnLog{Log: o.open(), t: t}
	defer closeLog(t, l.Log)
	l.abort(maxAborted + 1)
	if segs := l.segments(); len(segs) != 2 || segs[1].base != 2*maxAborted {
		t.Fatalf("%d segments, the last from %d on", len(segs), segs[len(segs)-1].base)
	}
	l.want(0, l.EndOffset())

	aborted, committed := markerAt(t, 1, 1, 0, false), markerAt(t, 1, 1, 0, true)
	f, err := BeginFilling(aborted)
	if err != nil {
		t.Fatal(err)
	}
	for i := range maxAborted + 1 {
		if !f.Takes(committed, 0, Config{}) && i < maxAborted {
			t.Fatalf("an extent ends after %d transactions of which half were aborted", 2*i)
		}
		if takes := f.Takes(aborted, 0, Config{}); takes != (i < maxAborted) {
			t.Fatalf("an extent with %d aborted transactions takes another: %v", i, takes)
		}
	}
}

// A file that is missing, damaged or wrong is made again, by whoever needs it or by the scrubber.
func TestDamagedTransactionIndexIsMadeAgain(t *testing.T) {
	for _, c := range []struct {
		what   string
		damage func(mem *vfs.Mem, name string) error
		unseen bool // a question alone does not notice it
	}{
		{"missing", func(mem *vfs.Mem, name string) error { return mem.Remove(name) }, false},
		{"half an entry", func(mem *vfs.Mem, name string) error { truncate(t, mem, name, 50); return nil }, false},
		{"impossible offset", func(mem *vfs.Mem, name string) error { return mem.FlipBit(name, 18, 6) }, false},
		{"another producer", func(mem *vfs.Mem, name string) error { return mem.FlipBit(name, 9, 0) }, true},
		{"too short", func(mem *vfs.Mem, name string) error { truncate(t, mem, name, txnEntrySize); return nil }, true},
	} {
		mem := vfs.NewMem(1)
		o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: small, start: 0}
		l := &txnLog{Log: o.open(), t: t}
		l.abort(100)
		closeLog(t, l.Log)
		files := content(t, mem, o.dir, txnExt)
		name := txnIndexes(t, o)[1]
		if err := c.damage(mem, o.dir+"/"+name); err != nil {
			t.Fatal(err)
		}
		rep, err := VerifyDir(mem, o.dir, 0, -1)
		if err != nil || !rep.Sound() {
			t.Fatalf("%s: %v %+v", c.what, err, rep)
		}
		for _, f := range rep.Files {
			if bad := fileName(f.Base, txnExt) == name && c.what != "missing"; bad != (f.Index != nil) {
				t.Errorf("%s: verify says of %s: %v", c.what, f.File, f.Index)
			}
		}
		l.Log = o.open()
		for s := l.Scrub(); c.unseen; {
			if out, err := s.Step(1 << 20); err != nil || len(out.Lost) > 0 {
				t.Fatal(c.what, err, out.Lost)
			} else if out.Done {
				break
			}
		}
		l.want(0, l.EndOffset())
		flush(t, l.Log)
		if err := same(content(t, mem, o.dir, txnExt), files); err != nil {
			t.Errorf("%s: %v", c.what, err)
		}
		closeLog(t, l.Log)
	}
}

// If the segment was deleted in which the fetched batches were, the list can't be complete.
func TestListOfADeletedSegmentIsRefused(t *testing.T) {
	o := opener{t: t, fs: vfs.NewMem(1), dir: "/data/t-0", cfg: small, start: 0}
	l := &txnLog{Log: o.open(), t: t}
	defer closeLog(t, l.Log)
	l.abort(100)
	second := l.segs[1].base
	l.SetStartOffset(second)
	if err := l.RemoveOld(); err != nil {
		t.Fatal(err)
	}
	_, err := l.Aborted(second-1, second)
	wantOffsetError(t, err, second, l.EndOffset())
	l.want(second, l.EndOffset())
}

// A marker may be in batches that are lost. Until they are repaired, nobody can say what was
// aborted before them.
func TestNoListWhereMarkersMayBeLost(t *testing.T) {
	mem := vfs.NewMem(1)
	o := opener{t: t, fs: mem, dir: "/data/t-0", start: 0}
	l := &txnLog{Log: o.open(), t: t}
	first := l.records(1, "a")
	l.end(1, first, false)
	fill(t, l.Log, 3, 1)
	end := flush(t, l.Log)
	closeLog(t, l.Log)
	h, err := record.ParseHeader(mustRead(t, mem, o.dir+"/"+fileName(0, logExt)))
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(mem.FlipBit(o.dir+"/"+fileName(0, logExt), int64(h.Size())+record.BatchOverhead+3, 1), mem.Remove(o.dir+"/"+pointFile)); err != nil {
		t.Fatal(err)
	}
	if l.Log, err = Open(NewFiles(mem, 64), l.clk, o.dir, o.cfg, 0, end, quiet); err != nil {
		t.Fatal(err)
	}
	defer closeLog(t, l.Log)
	if got, err := l.Aborted(0, 1); damageOf(err) == nil {
		t.Fatalf("%v, %v", got, err)
	}
}

// agrees compares the list with the markers in the log.
func (l *txnLog) agrees(what string) {
	l.t.Helper()
	end := l.EndOffset()
	var want []AbortedTxn
	for at := int64(0); at < end; {
		b, next, err := l.ReadNext(at, end, 1<<20, false, nil)
		if err != nil {
			l.t.Fatalf("%s: %v", what, err)
		}
		want, at = append(want, l.abortedOf(b)...), next
	}
	if got, err := l.Aborted(0, end); err != nil || !slices.Equal(got, want) {
		l.t.Fatalf("%s: aborted up to %d: %v, %v, the log has %v", what, end, got, err, want)
	}
}

// A log goes on after a power cut, and the power fails again. No file may be left from a time when
// its segment had fewer markers.
func TestListsSurvivePowerCuts(t *testing.T) {
	files := 0
	for seed := range uint64(60) {
		rng := rand.New(rand.NewPCG(seed, 34))
		mem := vfs.NewMem(seed)
		if err := vfs.MkdirAllSync(mem, "/data"); err != nil {
			t.Fatal(err)
		}
		for life := range uint64(5) {
			o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentBytes: 1500, IndexIntervalBytes: 300}, start: 0}
			l := &txnLog{Log: o.open(), t: t}
			files += len(txnIndexes(t, o))
			l.agrees(fmt.Sprintf("seed %d, life %d", seed, life))
			var next *vfs.Mem
			left, soon := 1+rng.IntN(80), life%2 == 0 // soon: the power fails once a file has got its name, which is not durable yet
			mem.SetHook(func(op vfs.Op, name string, _ time.Duration) {
				if op&vfs.OpChanges == 0 {
					return
				}
				if left--; left == 0 {
					next = mem.CrashClone(seed*10 + life)
				}
				if soon && op == vfs.OpRename && strings.Contains(name, txnExt) {
					left, soon = 1, false
				}
			})
			for range 8 {
				switch rng.IntN(4) {
				case 0:
					sealActive(t, l.Log)
				case 1:
					flush(t, l.Log)
				case 2:
					fill(t, l.Log, 1, 1)
				default:
					l.abort(1 + rng.IntN(5))
				}
			}
			l.agrees(fmt.Sprintf("seed %d, end of life %d", seed, life))
			mem.SetHook(nil)
			if next == nil {
				next = mem.CrashClone(seed*10 + life)
			}
			l.Discard()
			mem = next
		}
	}
	if files < 100 {
		t.Errorf("only %d files were there after a power cut", files)
	}
}

// A power cut leaves an old recovery point, and the first file is lost with the only abort marker.
// A repair brings the file back. The marker must count after another crash, whenever that comes.
func TestAnAbortThatARepairBringsSurvivesACrash(t *testing.T) {
	for _, flushed := range []bool{false, true} {
		mem := vfs.NewMem(1)
		o := opener{t: t, fs: mem, dir: "/data/t-0", start: 0}
		l := &txnLog{Log: o.open(), t: t}
		first := l.records(1, "a")
		flush(t, l.Log)
		point := mustRead(t, mem, l.file(pointFile))
		l.end(1, first, false)
		sound := mustRead(t, mem, l.file(fileName(0, logExt)))
		sealActive(t, l.Log)
		l.end(1, l.records(1, "b"), true)
		end := flush(t, l.Log)
		mem.CrashWith(vfs.LoseUnsynced())
		if err := errors.Join(mem.Remove(l.file(fileName(0, logExt))), vfs.WriteFileAtomic(mem, l.file(pointFile), point)); err != nil {
			t.Fatal(err)
		}
		l.Log = o.reopen(mem, end)
		r, err := l.Rebuild(0, 1)
		if err == nil {
			err = errors.Join(r.Append(sound), r.Commit())
		}
		if err != nil {
			t.Fatal(err)
		}
		l.want(0, end)
		if flushed {
			flush(t, l.Log)
		}
		mem.CrashWith(vfs.LoseUnsynced())
		l.Log = o.reopen(mem, end)
		l.want(0, end)
		closeLog(t, l.Log)
	}
}
