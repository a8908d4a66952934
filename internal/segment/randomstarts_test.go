package segment

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A replica appends, flushes, trims and stops at any moment, also within a start. One file at a
// time is removed, shortened or changed, and then restored or rebuilt. Only that file's batches
// below the checkpoint may be lost, and only until then. CHRONIK_COMPACT_SEEDS runs more histories.
func TestRandomStartsBehindDamage(t *testing.T) {
	long.OneThread(t)
	for seed := range 35 * compactSeeds() {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			h := &startHistory{gapped: gapped{t: t, disk: vfs.NewMem(seed)}, rng: rand.New(rand.NewPCG(seed, 1)), epoch: 1}
			h.run()
		})
	}
}

// startHistory uses a log as a partition does, and knows which batches it must have.
type startHistory struct {
	gapped
	rng     *rand.Rand
	config  Config
	limits  Limits
	batches []storedBatch
	epoch   int32
	holes   int64 // as in CleanPoint

	first, saved, next int64 // the log start, the checkpoint's end, and the log's end

	mark     []Lost // the damage that has been reported
	from, to int64  // the offsets that may be lost
	name     string // the damaged file
	backup   []byte // its content, if it may be restored
}

type storedBatch struct {
	base, end int64
	data      []byte
}

func (h *startHistory) oneIn(n int) bool { return h.rng.IntN(n) == 0 }

func (h *startHistory) run() {
	h.config = Config{SegmentBytes: []int64{600, 1200, 1 << 20}[h.rng.IntN(3)], IndexIntervalBytes: []int32{1, 300, 4096}[h.rng.IntN(3)]}
	if h.oneIn(2) {
		h.limits = Limits{SpillEntries: 2, IndexSyncBytes: 500, ScanChunk: 200}
	}
	h.startOnce()
	if h.oneIn(2) {
		h.catchUp(25)
		h.save()
	}
	for range 6 {
		h.work()
		segs := h.segments()
		h.stop()
		if h.from == h.to && len(segs) > 0 && h.oneIn(2) {
			h.spoil(segs[max(0, len(segs)-1-h.rng.IntN(3))])
		} else if h.backup != nil && h.oneIn(3) {
			h.restore()
		}
		h.restart()
		if h.oneIn(3) {
			h.compare()
			if h.from < h.to && len(h.mark) > 0 && h.oneIn(2) {
				h.repair()
			}
		}
	}
	h.save()
	h.compare()
	if h.backup != nil {
		closeLog(h.t, h.Log)
		h.restore()
		h.restart()
		h.compare()
	}
	if h.from < h.to {
		return
	}
	h.write(8)
	h.save()
	if report, err := VerifyDir(h.disk, h.dir, h.first, h.saved); err != nil || !report.Sound() {
		h.t.Fatalf("verify: %+v, %v", report, err)
	}
	for _, s := range h.segs { // other bytes would stop compaction
		_, _, err := h.indexed(s, false, s.base)
		h.must(err)
	}
}

// write appends n batches, with gaps below h.holes.
func (h *startHistory) write(n int) {
	for range n {
		base, records := h.next, 1+h.rng.IntN(2)
		if base < h.holes {
			base = min(base+h.rng.Int64N(3), h.holes-1)
			records = min(records, int(h.holes-base))
		}
		b := batchAt(h.t, base, h.epoch, records, []int{60, 100, 250}[h.rng.IntN(3)], record.None)
		h.must(h.Append(b))
		h.next = base + int64(records)
		h.batches = append(h.batches, storedBatch{base, h.next, b})
	}
}

// catchUp appends a part of a compacted log, which may end in a gap.
func (h *startHistory) catchUp(most int64) {
	h.holes = h.next + 3 + h.rng.Int64N(most)
	h.t.Log("gaps below", h.holes)
	h.must(h.AllowHoles(h.holes, 0))
	for h.next < h.holes {
		if h.write(1); h.next >= h.holes-2 && h.oneIn(4) {
			h.must(h.Advance(h.holes))
			h.next = h.holes
		}
	}
}

func (h *startHistory) save() { h.saved = flush(h.t, h.Log); h.t.Log("checkpoint at", h.saved) }

func (h *startHistory) work() {
	for range h.rng.IntN(4) {
		h.write(h.rng.IntN(5))
		if h.from == h.to && h.oneIn(10) {
			h.catchUp(5)
		}
		switch h.rng.IntN(12) {
		case 0, 1, 2:
			h.save()
		case 3, 4, 5, 6:
			h.t.Log("flush at", flush(h.t, h.Log))
		case 7:
			h.first += h.rng.Int64N(h.saved-h.first+1) / 2
			h.t.Log("trim to", h.first)
			h.SetStartOffset(h.first)
			h.must(h.RemoveOld())
			if h.first >= h.to {
				h.backup = nil
			}
		}
	}
	switch h.rng.IntN(4) {
	case 0:
		h.t.Log("close at", h.next)
		closeLog(h.t, h.Log)
	case 1:
		h.killed("flush", 15, func() { flush(h.t, h.Log) })
	}
}

// killed runs f, and kills the process after fewer than ops changes of the disk.
func (h *startHistory) killed(what string, ops int, f func()) {
	ops = h.rng.IntN(ops)
	h.t.Log(what, "with", ops, "operations; unfinished:", killAfter(h.disk, ops, f))
}

func (h *startHistory) stop() {
	how := []string{"power cut", "loss of all unsynced data", "kill", "kill"}[h.rng.IntN(4)]
	switch h.t.Log(how); how {
	case "kill":
		h.disk.Kill()
	case "power cut":
		h.disk.Crash(h.rng.Uint64())
	default:
		h.disk.CrashWith(vfs.LoseUnsynced())
	}
}

func (h *startHistory) marked(from, to int64) bool {
	return slices.ContainsFunc(h.mark, func(x Lost) bool { return x.From < to && from < x.To })
}

// report adds damage to the mark, as far as it lies in [h.first, end).
func (h *startHistory) report(all []Lost, end int64) {
	for _, x := range all {
		if x.From, x.To = max(x.From, h.first), min(x.To, end); x.From >= x.To {
			continue
		}
		if h.mark = append(h.mark, x); x.From < h.from || x.From >= h.to {
			h.t.Fatalf("lost %+v; only [%d, %d) may be", x, h.from, h.to)
		}
	}
}

func (h *startHistory) startOnce() {
	files := NewFiles(h.disk, 64)
	files.SetLimits(h.limits)
	l, err := Open(files, clock.System{}, "/data/t-0", h.config, h.first, h.saved, quiet)
	h.must(err)
	h.Log = l
	h.report(append(l.Lost(), Lost{From: h.first, To: l.StartOffset()}), h.saved)
	if l.StartOffset() > h.saved {
		h.must(l.Reset(h.saved))
	} else {
		h.must(l.CutTail(h.saved))
	}
	h.must(AdoptRestored(l, h.marked))
	if l.EndOffset() != h.saved {
		h.t.Fatalf("the log ends at %d, the checkpoint at %d", l.EndOffset(), h.saved)
	}
}

// restart starts, and applies the batches again that turn out to be committed.
func (h *startHistory) restart() {
	for h.oneIn(2) {
		h.killed("start", 40, h.startOnce)
		h.stop()
	}
	h.t.Log("start")
	h.startOnce()
	for h.next > max(h.saved, h.holes) && h.oneIn(2) {
		h.next, h.batches = h.batches[len(h.batches)-1].base, h.batches[:len(h.batches)-1]
		h.epoch++
	}
	for _, b := range h.batches {
		if b.base >= h.saved {
			h.must(errors.Join(h.AllowHoles(h.holes, 0), h.Append(b.data)))
		}
	}
	h.must(errors.Join(h.AllowHoles(h.holes, 0), h.Advance(h.next)))
}

// spoil damages the file of s. It changes no leader epoch, which a start may believe.
func (h *startHistory) spoil(s *segment) {
	if s.base < h.holes && s.summed && s.summary.batches < 0 && s.summary.bytes < s.size {
		return // nothing knows the size of a restored file with gaps until it is scrubbed
	}
	name := s.log.Path()
	content, err := vfs.ReadFile(h.disk, name, 1<<20)
	if err != nil || len(content) == 0 {
		return // it has not survived the power cut
	}
	pos := h.rng.Int64N(int64(len(content)))
	var batch, own int64 // the position of the batch at pos, and the bytes below the checkpoint
	from, to, size := s.base, min(s.end, h.saved), int64(0)
	for _, b := range h.batches {
		if b.base < s.base {
			from = b.end // with the gap in front of the file
		} else if b.base < s.end {
			if size <= pos {
				batch = size
			}
			if size += int64(len(b.data)); b.base < to {
				own = size
			}
		}
	}
	how := []string{"removal", "cut between batches", "cut", "flip", "flip"}[h.rng.IntN(5)]
	switch how {
	case "removal":
		pos = 0
		h.must(h.disk.Remove(name))
		h.must(h.disk.SyncDir(h.dir))
	case "cut between batches":
		pos = batch
		fallthrough
	case "cut":
		h.must(vfs.WriteFileAtomic(h.disk, name, content[:pos]))
	default:
		if pos-batch >= 12 && pos-batch < 16 {
			pos = batch
		}
		h.must(h.disk.FlipBit(name, pos, uint(h.rng.IntN(8))))
		if s.end >= h.saved { // a start may mend the header, and append to the file
			content = nil
		}
	}
	if pos < own {
		h.name, h.backup, h.from, h.to = name, content, from, to
	}
	h.t.Logf("%s of %s at byte %d; [%d, %d) may be lost", how, name, pos, h.from, h.to)
}

func (h *startHistory) restore() {
	h.t.Log("restore")
	h.must(vfs.WriteFileAtomic(h.disk, h.name, h.backup))
	if h.epoch > 1 { // the step of docs/damage.md
		_ = h.disk.Remove(h.file(epochFile))
		h.must(h.disk.SyncDir(h.dir))
	}
	h.from, h.to, h.backup = 0, 0, nil
}

func (h *startHistory) repair() {
	if h.oneIn(2) {
		h.killed("repair", 40, h.rebuildMarked)
		h.stop()
		h.restart()
	}
	h.t.Log("repair")
	h.rebuildMarked()
	h.mark, h.from, h.to, h.backup = nil, 0, 0, nil
	if h.oneIn(2) {
		h.stop()
		h.restart()
	}
	h.compare()
}

func (h *startHistory) rebuildMarked() {
	for _, x := range joinLost(slices.Clone(h.mark)) {
		end := min(max(x.To, h.first+1), h.EndOffset()) // damage below the log start counts too
		for next := max(x.From, h.first); next < end; {
			r, err := h.Rebuild(next, next+1)
			h.must(err)
			from, to := r.Range()
			for _, b := range h.batches {
				if b.end > from && b.base < to {
					h.must(r.Append(b.data))
				}
			}
			r.Skip(to)
			h.must(r.Commit())
			next = to
		}
	}
}

// compare scrubs the log, and reads every batch.
func (h *startHistory) compare() {
	h.t.Log("scrub")
	h.report(scrub(h.t, h.Log).Lost, h.next)
	for _, b := range h.batches {
		if b.end <= h.first {
			continue
		}
		got, err := h.ReadRetained(max(b.base, h.first), h.next, 1, nil)
		known := b.base >= h.from && b.base < h.to && (err != nil || h.marked(b.base, b.end))
		if !known && !bytes.Equal(got, b.data) {
			h.t.Fatalf("the batch at %d: %v; only [%d, %d) may be lost", b.base, err, h.from, h.to)
		}
	}
}
