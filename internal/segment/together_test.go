package segment

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/extent"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment/files"
	"github.com/chronik-go/chronik/internal/vfs"
)

// together is a log whose users run as goroutines. Its model changes only between two rounds.
type together struct {
	*txnWorld
	l       *Log
	pool    *extent.Pool
	padding int  // bytes of a record that stays
	damaged bool // a header has changed on the disk before this round
}

// All users of a log run at once, in rounds. Before some rounds one header changes on the disk. The
// race detector judges the locks.
func TestUsersOfALogBesideEachOtherLoseNothing(t *testing.T) {
	for seed := range uint64(4) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { runTogether(t, seed) })
	}
}

func runTogether(t *testing.T, seed uint64) {
	w := &together{txnWorld: newTxnWorld(t, seed), padding: 1}
	if seed%4 == 3 { // large enough for spans
		w.padding, w.cfg.SegmentBytes = files.MinSpan, 5*files.MinSpan
	}
	if err := vfs.MkdirAllSync(w.mem, "/wal"); err != nil {
		t.Fatal(err)
	}
	extents := &filled{disk: w.mem}
	extents.start()
	w.pool, w.l = extents.pool, w.openLog(w.mem, "t-0")
	defer func() { closeLog(t, w.l) }()
	w.mem.SetHook(func(vfs.Op, string, time.Duration) { // lets others overtake at any operation
		for range rand.IntN(1 << rand.IntN(7)) {
			runtime.Gosched()
		}
	})
	for round := 0; round < 25 && !t.Failed(); round++ {
		w.round()
		if lost := scrubRest(t, w.l.Scrub()); len(lost) > 0 {
			t.Fatalf("round %d: lost %+v", round, lost)
		}
		w.damaged = false
		if err := w.fetch(w.start, w.l.EndOffset()); err != nil {
			t.Fatalf("round %d: %v", round, err)
		}
	}
	w.check(w.l, "at the end")
	closeLog(t, w.l)
	w.l = w.openLog(w.mem, "t-0")
	w.check(w.l, "after a restart")
}

func (w *together) round() {
	l := w.l
	w.clk.Advance(confirmLife)
	end, options := l.EndOffset(), w.options(l, l)
	var batches [][]byte
	for range 3 {
		batches = append(batches, w.step(), w.step(), w.step(), w.lasting())
	}
	w.damaged = w.rng.IntN(2) == 0 && w.changeHeader()
	from, placed := w.start+w.rng.Int64N(end-w.start+1), w.rng.IntN(2*len(batches))
	start, broken := max(w.start, end-300), []int64{from, end - 1, end - 20}[w.rng.IntN(3)]
	users := map[string]func() error{
		"append": func() error { return w.append(batches, placed) },
		"flush":  func() error { _, err := l.Flush(); return err },
		"clean":  func() error { return tryClean(l, options) },
		"trim":   func() error { l.SetStartOffset(start); return l.RemoveOld() },
		"scrub":  w.scrub,
		"scrub2": w.scrub,
		"fetch":  func() error { return w.fetch(start, end) },
		"fetch2": func() error { return w.fetch(from, end) },
		"copy":   func() error { return w.copy(start, end) },
		"repair": func() error { return w.repair(broken) },
	}
	var wg sync.WaitGroup
	for name, user := range users {
		wg.Add(1)
		go func() {
			defer wg.Done()
			if err := user(); !w.expected(err) {
				w.t.Errorf("%s: %v", name, err)
			}
		}()
	}
	wg.Wait()
	w.start = l.StartOffset()
}

// expected reports whether an error only tells a user to begin again.
func (w *together) expected(err error) bool {
	var outside *OffsetError
	return err == nil || errors.As(err, &outside) || errors.Is(err, ErrReplaced) || w.damaged && damageOf(err) != nil
}

// lasting returns the next batch, with a key that no other record has.
func (w *together) lasting() []byte {
	b := record.NewBuilder()
	b.BaseOffset, b.LeaderEpoch = int64(len(w.recs)), 1
	r := txnRecord{key: fmt.Sprint("lasting", b.BaseOffset), value: strings.Repeat("v", w.padding), txn: -1}
	w.recs = append(w.recs, r)
	out, err := b.Add(w.clk.Now().UnixMilli(), []byte(r.key), []byte(r.value)).Build()
	if err != nil {
		w.t.Fatal(err)
	}
	return out
}

// changeHeader flips a bit in the offset or the leader epoch of a batch in a sealed segment.
func (w *together) changeHeader() bool {
	segs := w.l.segs
	if len(segs) < 2 {
		return false
	}
	s := segs[w.rng.IntN(len(segs)-1)]
	var headers []int64
	_, err := eachHeader(s, 0, s.size, func(_ []byte, pos int64) bool { headers = append(headers, pos); return true })
	if err != nil || len(headers) == 0 || s.knownLocked().batches < 0 {
		return false
	}
	at := headers[w.rng.IntN(len(headers))] + []int64{7, 7, 7, 15}[w.rng.IntN(4)]
	return w.mem.FlipBit(s.log.Path(), at, uint(w.rng.IntN(2))) == nil
}

// append appends batches. If placed is less than their number, all are written to an extent, and so
// many are taken from there.
func (w *together) append(batches [][]byte, placed int) (err error) {
	var at extent.Place
	if placed < len(batches) {
		if at.File, err = w.pool.Take(); err != nil {
			return err
		}
		at.File.Stage(slices.Concat(batches...))
		if _, err := at.File.Write(false); err != nil {
			return err
		}
		for _, b := range batches[:placed] {
			if err := w.l.AppendPlaced(b, at, false); err != nil {
				return err
			}
			at.Off += int64(len(b))
		}
		batches, err = batches[placed:], at.File.End()
	}
	for _, b := range batches {
		err = errors.Join(err, w.l.Append(b))
	}
	return err
}

// scrub reads the log once. It must mend a changed header, and not report it.
func (w *together) scrub() error {
	for c := w.l.Scrub(); ; {
		out, err := c.Step(300)
		if err != nil || out.Done {
			return err
		}
		if len(out.Lost) > 0 {
			return fmt.Errorf("lost %+v", out.Lost)
		}
	}
}

// fetch reads as a consumer does, who may get a changed offset until it is mended.
func (w *together) fetch(at, end int64) (err error) {
	for at < end && err == nil {
		at, err = w.read(at, end, !w.damaged)
	}
	return err
}

// copy reads for another replica, which must never get a changed offset.
func (w *together) copy(at, end int64) (err error) {
	for at < end && err == nil {
		suspect := false
		if _, err = ConfirmOffsets(w.l, at, func(Lost) { suspect = true }); suspect {
			return &DamageError{Reason: headerChanged}
		}
		if err == nil {
			at, err = w.read(at, end, true)
		}
	}
	return err
}

// read reads once. With judge it compares the records with the model.
func (w *together) read(at, end int64, judge bool) (next int64, err error) {
	var span Span
	b, next, err := w.l.ReadOrSpan(at, end, 300+3*w.padding, false, nil, &span)
	if span.File != nil {
		b = make([]byte, span.Size)
		_, err = span.File.ReadAt(b, span.Off)
		span.Release()
	}
	var aborted []AbortedTxn
	if err == nil {
		aborted, err = w.l.Aborted(at, min(next, w.stable(end)))
	}
	if err != nil || !judge {
		return next, err
	}
	got := map[int64]bool{}
	err = record.Each(b, func(h record.Header, b []byte) error {
		return record.Records(b, 1<<20, func(r record.Record) error {
			off := h.BaseOffset + int64(r.OffsetDelta)
			got[off] = true
			if was := w.recs[off]; !h.IsControl() && (was.key != string(r.Key) || was.value != string(r.Value)) {
				return fmt.Errorf("offset %d holds the key %s, written was %s", off, r.Key, was.key)
			}
			if !h.IsControl() && off >= at && off < w.stable(end) {
				return w.judgeAborted(h, aborted)
			}
			return nil
		})
	})
	for off := at; off < next && err == nil; off++ {
		if !got[off] && strings.HasPrefix(w.recs[off].key, "lasting") {
			err = fmt.Errorf("a read of [%d, %d) lacks offset %d", at, next, off)
		}
	}
	return next, err
}

// judgeAborted checks that a list names the transaction of a batch if, and only if, it was aborted.
func (w *together) judgeAborted(h record.Header, list []AbortedTxn) error {
	txn := w.recs[h.BaseOffset].txn
	listed := slices.ContainsFunc(list, func(x AbortedTxn) bool {
		return x.ProducerID == h.ProducerID && x.First <= h.BaseOffset && h.BaseOffset < x.Last
	})
	if listed == (txn >= 0 && !w.txns[txn].commit) {
		return nil
	}
	b, err := w.l.ReadChecked(h.BaseOffset, h.LastOffset()+1, 1, nil)
	if now, _ := record.ParseHeader(b); err != nil || !listed && now.Count == 0 {
		return err // the cleaner has removed the records, and then their marker
	}
	return fmt.Errorf("the batch at %d is listed as aborted: %t", h.BaseOffset, listed)
}

// repair writes the segment that holds an offset again, from its own batches.
func (w *together) repair(offset int64) error {
	r, err := w.l.Rebuild(offset, offset+1)
	if err != nil {
		return err
	}
	defer r.Abort()
	if len(r.old) == 0 || r.Doubtful() { // only another replica could supply these batches
		return nil
	}
	for !r.Full() {
		b, err := w.l.ReadRetained(r.Next(), r.end, 600, nil)
		if err != nil {
			return err
		}
		if len(b) == 0 {
			r.Skip(r.end)
		} else if r.Append(b) != nil { // the cleaner has been faster
			return nil
		}
	}
	return r.Commit()
}
