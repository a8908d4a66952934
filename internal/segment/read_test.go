package segment

import (
	"bytes"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

func TestReadFindsTheBatchOfEveryOffset(t *testing.T) {
	o := onDisk(t, small)
	l := o.open()
	fill(t, l, 300, 1)
	check := func(l *Log) {
		t.Helper()
		order := rand.New(rand.NewPCG(1, 2)).Perm(int(l.EndOffset()))
		for _, off := range order {
			b, err := l.Read(int64(off), l.EndOffset(), 1, nil)
			if err != nil {
				t.Fatal(err)
			}
			h, err := record.Check(b)
			if err != nil || h.BaseOffset > int64(off) || h.LastOffset() < int64(off) || h.Size() != len(b) {
				t.Fatalf("offset %d: batch %d-%d, %v", off, h.BaseOffset, h.LastOffset(), err)
			}
		}
	}
	check(l)
	closeLog(t, l)
	l = o.open() // indexes come from the files now
	defer closeLog(t, l)
	check(l)
}

func TestReadNeverReturnsTheLimit(t *testing.T) {
	l := onDisk(t, small).open()
	defer closeLog(t, l)
	fill(t, l, 100, 1)
	end := l.EndOffset()
	for limit := int64(0); limit <= end+5; limit++ {
		for off := max(0, limit-6); off <= min(limit, end); off++ {
			b, err := l.Read(off, limit, 1<<20, nil)
			if err != nil {
				t.Fatal(err)
			}
			if err := record.Each(b, func(h record.Header, _ []byte) error {
				if h.LastOffset() >= limit {
					t.Fatalf("read at %d below %d returned batch %d-%d", off, limit, h.BaseOffset, h.LastOffset())
				}
				return nil
			}); err != nil {
				t.Fatal(err)
			}
		}
	}
}

func TestReadReturnsOneBatchHoweverLarge(t *testing.T) {
	l := onDisk(t, small).open()
	defer closeLog(t, l)
	big := batchAt(t, 0, 1, 3, 100_000, record.None) // larger than a segment, too
	if err := l.Append(append(append([]byte{}, big...), batchAt(t, 3, 1, 1, 100, record.None)...)); err != nil {
		t.Fatal(err)
	}
	got, err := l.Read(1, 4, 10, make([]byte, 0, 64))
	if err != nil || !bytes.Equal(got, big) {
		t.Fatalf("%d bytes, %v", len(got), err)
	}
	if l.Segments() != 2 {
		t.Fatalf("%d segments", l.Segments())
	}
	buf := make([]byte, 1<<20)
	got, err = l.Read(3, 4, 1000, buf)
	if err != nil || &got[0] != &buf[0] {
		t.Fatalf("the buffer was not used: %v", err)
	}
}

func TestReadOutsideTheLog(t *testing.T) {
	l := onDisk(t, small).open()
	_, err := l.Read(1, 10, 100, nil)
	wantOffsetError(t, err, 0, 0)
	if b, err := l.Read(0, 10, 100, nil); err != nil || len(b) != 0 {
		t.Fatalf("%d bytes, %v", len(b), err)
	}
	fill(t, l, 20, 1)
	end := l.EndOffset()
	l.SetStartOffset(10)
	_, err = l.Read(9, end, 100, nil)
	wantOffsetError(t, err, 10, end)
	_, err = l.Read(end+1, end+5, 100, nil)
	wantOffsetError(t, err, 10, end)
	if b, err := l.Read(end, end+5, 100, nil); err != nil || len(b) != 0 {
		t.Fatalf("%d bytes, %v", len(b), err)
	}
	l.SetStartOffset(3)
	if l.StartOffset() != 10 {
		t.Fatal("the start went back")
	}
	l.SetStartOffset(end + 100)
	if l.StartOffset() != end {
		t.Fatal("the start went past the end")
	}
	closeLog(t, l)
	closeLog(t, l)
	if _, err := l.Read(end, end, 1, nil); !errors.Is(err, ErrClosed) {
		t.Fatal(err)
	}
	if err := l.Append(batchAt(t, end, 1, 1, 10, record.None)); !errors.Is(err, ErrClosed) {
		t.Fatal(err)
	}
}

// TestReplayComparesAndSkips tests the log's part of rule 7 in docs/internals/raft.md: entries
// after a checkpoint are applied again, and batches that the log has already are recognised by
// offset and CRC.
func TestReplayComparesAndSkips(t *testing.T) {
	o := onDisk(t, small)
	l := o.open()
	all := fill(t, l, 120, 1)
	flush(t, l)
	closeLog(t, l)
	l = o.open()
	defer closeLog(t, l)
	end, skipped := l.EndOffset(), 0
	err := record.Each(all, func(h record.Header, b []byte) error {
		got, crc, ok := l.BatchAt(h.BaseOffset)
		if !ok || crc != h.CRC || got != h {
			t.Fatalf("batch at %d: %+v %v", h.BaseOffset, got, ok)
		}
		if h.LastOffsetDelta > 0 {
			if _, _, ok := l.BatchAt(h.BaseOffset + 1); ok {
				t.Fatalf("a batch in the middle of one, at %d", h.BaseOffset+1)
			}
		}
		skipped++
		return nil
	})
	if err != nil || skipped != 120 {
		t.Fatal(skipped, err)
	}
	if _, _, ok := l.BatchAt(end); ok {
		t.Fatal("a batch at the end")
	}
}

// TestDeltaByOffsetsMakesIdenticalLogs tests the log's part of rule 13 in docs/internals/raft.md: a
// follower fetches a range of offsets as whole batches, and continues where it stopped. Its
// segments end at other offsets than the leader's.
func TestDeltaByOffsetsMakesIdenticalLogs(t *testing.T) {
	leader := onDisk(t, small).open()
	defer closeLog(t, leader)
	want := fill(t, leader, 300, 1)
	o := onDisk(t, Config{SegmentBytes: 3000})
	follower := o.open()
	for i := 0; follower.EndOffset() < leader.EndOffset(); i++ {
		b, err := leader.ReadChecked(follower.EndOffset(), leader.EndOffset(), 1000, nil)
		if err != nil {
			t.Fatal(err)
		}
		if err := follower.Append(b); err != nil {
			t.Fatal(err)
		}
		if i%20 == 7 { // a restart on the way
			flush(t, follower)
			closeLog(t, follower)
			follower = o.open()
		}
	}
	defer closeLog(t, follower)
	if got := readAll(t, follower, 0, follower.EndOffset(), 1<<20); !bytes.Equal(got, want) {
		t.Fatal("the follower holds other bytes")
	}
	// A log that ends below the leader's start gets a full copy.
	if err := follower.Reset(leader.segs[2].base); err != nil {
		t.Fatal(err)
	}
	if follower.StartOffset() != leader.segs[2].base || follower.EndOffset() != leader.segs[2].base || follower.Size() != 0 {
		t.Fatal("not empty after Reset")
	}
	closeLog(t, follower)
	follower = o.open()
	defer closeLog(t, follower)
	if follower.EndOffset() != leader.segs[2].base || follower.Damage() != nil {
		t.Fatalf("end %d after reopening, %v", follower.EndOffset(), follower.Damage())
	}
	if err := follower.Append(readAll(t, leader, leader.segs[2].base, leader.EndOffset(), 1<<20)); err != nil {
		t.Fatal(err)
	}
}

func TestCompactedLogsHaveGaps(t *testing.T) {
	o := onDisk(t, small)
	l := o.open()
	if err := l.AllowHoles(3000, 0); err != nil {
		t.Fatal(err)
	}
	var bases []int64
	for base := int64(0); base < 3000; base += 7 {
		bases = append(bases, base)
		if err := l.Append(batchAt(t, base, 1, 2, 120, record.None)); err != nil {
			t.Fatal(err)
		}
	}
	check := func(l *Log) {
		t.Helper()
		for off := int64(0); off < l.EndOffset(); off++ {
			b, err := l.Read(off, l.EndOffset(), 1, nil)
			if err != nil {
				t.Fatal(err)
			}
			h, _ := record.ParseHeader(b)
			if want := (off + 5) / 7 * 7; h.BaseOffset != want {
				t.Fatalf("offset %d: batch %d, want %d", off, h.BaseOffset, want)
			}
		}
	}
	check(l)
	closeLog(t, l)
	l = o.open()
	defer closeLog(t, l)
	check(l)
	if l.EndOffset() != bases[len(bases)-1]+2 {
		t.Fatal(l.EndOffset())
	}
}

func TestReadsBesideAppendFlushAndDeletion(t *testing.T) {
	o := opener{fs: vfs.NewMem(1), dir: "/data/t-0", cfg: small}
	files := NewFiles(o.fs, 16)
	l, err := Open(files, clock.System{}, o.dir, o.cfg, -1, 0, quiet)
	if err != nil {
		t.Fatal(err)
	}
	done := make(chan struct{})
	var wg sync.WaitGroup
	reader := func(seed uint64) {
		defer wg.Done()
		rng := rand.New(rand.NewPCG(seed, 1))
		var buf []byte
		from := int64(0)
		for {
			select {
			case <-done:
				return
			default:
			}
			end := l.EndOffset()
			if rng.IntN(10) == 0 {
				from = l.StartOffset() + rng.Int64N(max(1, end-l.StartOffset()))
			}
			b, err := l.ReadChecked(from, end, 2000, buf)
			var oe *OffsetError
			if errors.As(err, &oe) {
				from = oe.Start
				continue
			}
			if err != nil {
				t.Error(err)
				return
			}
			_ = record.Each(b, func(h record.Header, _ []byte) error { from = h.LastOffset() + 1; return nil })
			buf = b
			if _, _, _, err := l.OffsetForTimestamp(t0+10*from, end); err != nil {
				t.Error(err)
				return
			}
		}
	}
	for i := range 3 {
		wg.Add(1)
		go reader(uint64(i))
	}
	wg.Add(1)
	go func() {
		defer wg.Done()
		for {
			select {
			case <-done:
				return
			default:
			}
			if end, err := l.Flush(); err != nil || end > l.EndOffset() {
				t.Errorf("flush: %d, %v", end, err)
				return
			}
			l.Writeback(true)
		}
	}()
	for i := range 800 {
		fill(t, l, 1, int32(i/100))
		if i%50 == 49 {
			start, _ := l.RetentionStart(time.Now(), Config{RetentionBytes: 30_000, RetentionAge: -1})
			l.SetStartOffset(start)
			if err := l.RemoveOld(); err != nil {
				t.Error(err)
			}
		}
	}
	close(done)
	wg.Wait()
	closeLog(t, l)
	if n := files.Open(); n != 0 {
		t.Fatalf("%d files open after Close", n)
	}
}

// ReadNext returns the offset to continue at, whatever has ended the read. With exact it leaves out
// a first batch that is too large.
func TestReadNextLeadsThroughTheLog(t *testing.T) {
	l := onDisk(t, small).open()
	defer closeLog(t, l)
	fill(t, l, 300, 1)
	end := l.EndOffset()
	for _, most := range []int{0, 61, 500, 3000, 1 << 20} {
		reads, batches := 0, 0
		for at := int64(0); at < end; reads++ {
			b, next, err := l.ReadNext(at, end, most, false, nil)
			if err != nil || len(b) == 0 || next <= at {
				t.Fatalf("%d bytes at %d: %d bytes, go on at %d, %v", most, at, len(b), next, err)
			}
			last := at
			if err := record.Each(b, func(h record.Header, _ []byte) error { batches++; last = h.LastOffset() + 1; return nil }); err != nil || last != next {
				t.Fatalf("%d bytes at %d: ends at %d, go on at %d, %v", most, at, last, next, err)
			}
			h, err := record.ParseHeader(b)
			if err != nil {
				t.Fatal(err)
			}
			exact, where, err := l.ReadNext(at, end, most, true, nil)
			fits := h.Size() <= most
			if err != nil || fits && (!bytes.Equal(exact, b) || where != next) || !fits && (len(exact) != 0 || where > at) {
				t.Fatalf("exactly %d bytes at %d: %d bytes, go on at %d, %v; the first batch has %d", most, at, len(exact), where, err, h.Size())
			}
			at = next
		}
		if batches != 300 || most == 0 && reads != 300 {
			t.Fatalf("%d bytes at a time: %d batches in %d reads", most, batches, reads)
		}
	}
	if b, next, err := l.ReadNext(end, end, 100, false, nil); err != nil || len(b) != 0 || next != end {
		t.Fatalf("at the end: %d bytes, %d, %v", len(b), next, err)
	}
}

// flipped returns a log of nine batches, each with one record, in which a bit in the header of the
// batch at offset 3 has changed on the disk. at is a position in the header.
func flipped(t *testing.T, at int64, bit uint) (opener, *Log) {
	t.Helper()
	mem := vfs.NewMem(1)
	o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentBytes: 1 << 20, SegmentAge: math.MaxInt64}, start: 0}
	l := o.open()
	for offset := range int64(9) {
		if offset == 3 {
			at += l.Size()
		}
		if err := l.Append(oneRecord(t, offset)); err != nil {
			t.Fatal(err)
		}
	}
	flush(t, l)
	if err := mem.FlipBit(l.file(fileName(0, logExt)), at, bit); err != nil {
		t.Fatal(err)
	}
	l.cursors.clear()
	l.segs[0].checked.forget()
	return o, l
}

func oneRecord(t *testing.T, offset int64) []byte { return batchAt(t, offset, 1, 1, 80, record.None) }

// wantAllBut3 checks that the batches up to end can be read, except the one at offset 3.
func wantAllBut3(t *testing.T, l *Log, end int64, what string) {
	t.Helper()
	for at := range end {
		b, _, err := l.ReadNext(at, at+1, 1, false, nil)
		if at == 3 && damageOf(err) == nil || at != 3 && (err != nil || !bytes.Equal(b, oneRecord(t, at))) {
			t.Errorf("%s, at %d: %d bytes, %v", what, at, len(b), err)
		}
	}
}

// A bit in the header of a batch has changed on the disk. The sound batches around it can still be
// read, also while others are appended.
func TestADamagedHeaderHidesNoOtherBatch(t *testing.T) {
	for at := range int64(record.BatchOverhead) {
		_, l := flipped(t, at, 3)
		var appends sync.WaitGroup
		appends.Go(func() { fill(t, l, 20, 1) })
		wantAllBut3(t, l, 9, fmt.Sprintf("byte %d, during appends", at))
		appends.Wait()
		sealActive(t, l)
		wantAllBut3(t, l, 9, fmt.Sprintf("byte %d, in a sealed segment", at))
		closeLog(t, l)
	}
}

// The offset in the header of a batch has changed on the disk, perhaps to that of a later batch. No
// CRC covers it. No reader may get this batch in the place of another, and the others can still be
// read.
func TestABatchWithAChangedOffsetIsNotReadForAnother(t *testing.T) {
	for bit := range uint(5) {
		_, l := flipped(t, 7, bit)
		wantAllBut3(t, l, 9, fmt.Sprintf("bit %d", bit))
		closeLog(t, l)
	}
}

// The offset of a batch has changed on the disk, and the header behind it is damaged. The batches
// that follow can still be read, each at its offset.
func TestAChangedOffsetBesideADamagedHeaderHidesNoOtherBatch(t *testing.T) {
	o, l := flipped(t, 7, 2) // 3 becomes 7
	defer closeLog(t, l)
	if err := o.fs.(*vfs.Mem).FlipBit(l.file(fileName(0, logExt)), 4*int64(len(oneRecord(t, 0)))+9, 3); err != nil {
		t.Fatal(err)
	}
	for at := int64(5); at < 9; at++ {
		if b, _, err := l.ReadNext(at, at+1, 1, false, nil); err != nil || !bytes.Equal(b, oneRecord(t, at)) {
			t.Errorf("at %d: %d bytes, %v", at, len(b), err)
		}
	}
}

// The offset of a batch has changed on the disk to one behind the last checkpoint. The next start
// removes what lies behind the checkpoint, and must leave the batches before it.
func TestAChangedOffsetRemovesNoOtherBatch(t *testing.T) {
	o, l := flipped(t, 7, 2)
	closeLog(t, l)
	l, err := Open(NewFiles(o.fs, 64), clock.System{}, o.dir, o.cfg, 0, 6, quiet)
	if err != nil {
		t.Fatal(err)
	}
	defer closeLog(t, l)
	if err := l.CutTail(6); err != nil {
		t.Fatal(err)
	}
	wantAllBut3(t, l, 6, "after a restart")
}

// In a compacted log, the offset of a batch has changed on the disk to one between the next
// batches. A consumer must not get that batch in another place, and then miss the one behind it.
func TestAChangedOffsetInACompactedLogSkipsNoRecord(t *testing.T) {
	offsets := []int64{0, 5, 10, 20, 30}
	for _, size := range []int{1, 200, 1000} {
		mem := vfs.NewMem(1)
		o := opener{t: t, fs: mem, dir: "/data/t-0", cfg: Config{SegmentBytes: 1 << 20, SegmentAge: math.MaxInt64}, start: 0}
		l := o.open()
		if err := l.AllowHoles(100, 0); err != nil {
			t.Fatal(err)
		}
		for _, at := range offsets {
			if err := l.Append(oneRecord(t, at)); err != nil {
				t.Fatal(err)
			}
		}
		flush(t, l)
		if err := mem.FlipBit(l.file(fileName(0, logExt)), l.Size()/5+7, 3); err != nil { // 5 becomes 13
			t.Fatal(err)
		}
		l.cursors.clear()
		l.segs[0].checked.forget()
		for i, at := range offsets {
			b, _, err := l.ReadNext(at, l.EndOffset(), size, false, nil)
			if at == 5 && damageOf(err) == nil || at != 5 && (err != nil || !bytes.HasPrefix(b, oneRecord(t, at))) {
				t.Errorf("at %d: %d bytes, %v", at, len(b), err)
			}
			if i == 0 && len(b) != len(oneRecord(t, 0)) {
				t.Errorf("%d bytes at the beginning, with the batch whose offset has changed", len(b))
			}
		}
		closeLog(t, l)
	}
}
