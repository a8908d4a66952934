package partition

import (
	"fmt"
	"path"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/transport"
	"github.com/chronik-go/chronik/internal/vfs"
)

// TestRandomOffsetsWithinBatches is TestRandomChangesBetweenChunks with long batches and wide gaps.
// Consumers begin within them, and so does the log. One replica never leads and gets all the
// damage. Readers and its own repairs meet that damage before its scrubber does.
func TestRandomOffsetsWithinBatches(t *testing.T) { runSeeds(t, runWithinBatches) }

// withinRun is slowFetches with one replica that may have unnoticed damage.
type withinRun struct {
	slowFetches
	nd *node
}

func runWithinBatches(t *testing.T, seed uint64) {
	s := &withinRun{slowFetches: slowFetches{compactedRun: newCompactedRun(t, seed)}}
	s.nd, s.c.drop = s.c.nodes[2], s.hold
	s.c.cfg.Compaction.Only = false
	s.c.cfg.Segment.SegmentBytes <<= 2 * (seed % 2)
	steps := []func(){
		s.writeLong, s.writeLong, s.writeLong, s.write, s.writeInTransaction, s.endTransaction, s.compactFar, s.wait,
		s.applySome, s.fetchSome, s.release, s.release,
	}
	rare := []func(){
		s.damageFile, s.damageFile, s.damageFile, s.damageFile, s.repair, s.trimWithin, s.copyWhole, s.swapLeaders,
		func() { s.restart(s.nd, s.rng.IntN(2) == 0, func() {}) },
	}
	for range 600 {
		s.install(s.nd)
		if s.rng.IntN(6) == 0 {
			rare[s.rng.IntN(len(rare))]()
		} else {
			steps[s.rng.IntN(len(steps))]()
		}
	}
	s.finish()
}

// writeLong writes a batch of many records. Compaction leaves one of them, or none.
func (s *withinRun) writeLong() {
	keys := slices.Repeat([]string{"k0"}, 2+s.rng.IntN(10))
	if s.rng.IntN(2) == 0 {
		keys[s.rng.IntN(len(keys))] = fmt.Sprint("u", s.rng.IntN(300))
	}
	s.produce(0, false, keys...)
}

// compactFar runs a whole pass. One of the sources does that seldom, and so keeps more batches.
func (s *withinRun) compactFar() {
	nd := s.c.nodes[s.rng.IntN(3)]
	if _, ok := nd.p.CleanState(s.c.clk.Now()); ok && (nd.id != 1 || s.rng.IntN(10) == 0) {
		s.pass(nd, 1<<20)
	}
}

func (s *withinRun) swapLeaders() { s.c.elect(1-s.c.leader.id, true) }

func (s *withinRun) trimWithin() {
	l := s.c.leader.p
	to := l.LogStart() + s.rng.Int64N((l.HighWatermark()-l.LogStart())/2+1)
	l.DeleteRecords(to, func(int64, error) {})
	s.commit()
	s.note("records below %d are deleted", to)
}

// copyWhole moves the log start behind the replica's end, and has the replica copy a compacted log.
func (s *withinRun) copyWhole() {
	if s.copies[s.nd.id] != nil {
		return
	}
	s.writeLong()
	to := s.c.leader.p.HighWatermark() - 1
	for range 12 {
		s.writeLong()
	}
	s.c.leader.p.DeleteRecords(to, func(int64, error) {})
	s.commit()
	s.c.advance(10 * time.Second)
	s.pass(s.c.leader, 1<<20)
	snap, r := s.c.stage(s.nd.id, s.c.leader.id)
	s.copies[s.nd.id] = &copying{snap, r}
	s.note("records below %d are deleted, and %d fetches a snapshot", to, s.nd.id)
}

// damageFile damages one of the first files. Often a repair then begins and waits, and the file
// gets damaged again. Consumers may meet that damage first.
func (s *withinRun) damageFile() {
	l := s.nd.p.current()
	bases := l.Bases(0, 1<<40)
	if s.copies[s.nd.id] != nil || len(bases) < 2 {
		return
	}
	if _, err := l.Flush(); err != nil {
		s.t.Fatal(err)
	}
	i := s.rng.IntN(min(3, len(bases)-1))
	name := path.Join(l.Dir(), fmt.Sprintf("%020d.log", bases[i]))
	b, err := vfs.ReadFile(s.nd.fs, name, 1<<20)
	if err != nil || len(b) == 0 {
		return
	}
	first := s.rng.IntN(len(b)) / (1 + s.rng.IntN(4))
	s.flip(name, first)
	if s.rng.IntN(6) == 0 {
		return
	}
	s.nd.scrub()
	s.c.settle()
	at := first + s.rng.IntN(len(b)-first)
	h, _ := record.ParseHeader(b[batchStart(b, at):])
	if s.rng.IntN(2) == 0 {
		at = batchStart(b, at) + 7 // its offset
	}
	s.flip(name, at)
	switch s.rng.IntN(4) {
	case 0:
		s.fetchWithin(bases[i], bases[i+1])
	case 1, 2:
		s.fetchWithin(h.BaseOffset-2, h.BaseOffset)
	}
	if s.rng.IntN(6) > 0 {
		s.repair()
	}
}

// flip changes a bit, unless a repair or a trim has shortened or removed the file.
func (s *withinRun) flip(name string, at int) {
	bit := uint(s.rng.IntN(4))
	err := s.nd.fs.FlipBit(name, int64(at), bit)
	s.note("%d is damaged in %s at byte %d, bit %d: %v", s.nd.id, path.Base(name), at, bit, err)
}

// fetchWithin has consumers resume at about half of the offsets in a range.
func (s *withinRun) fetchWithin(from, to int64) {
	for offset := from; offset < to; offset++ {
		if s.rng.IntN(2) == 0 {
			req := ask(offset)
			req.MaxBytes, req.Follower, req.Committed = 1, true, s.rng.IntN(2) == 0
			_, _ = s.nd.p.Fetch(req)
		}
	}
}

func (s *withinRun) fetchSome() { s.fetchWithin(s.nd.p.LogStart(), s.nd.p.LogStart()+50) }

// repair lets the known damage be repaired, often from one source alone. It then reads the replica,
// if that has no other damage.
func (s *withinRun) repair() {
	silent := s.rng.IntN(3) // may be the replica itself
	s.c.drop = func(env transport.Envelope) (copies int) {
		if s.checkList(); env.Kind == transport.KindDeltaChunk && int(env.From-100) == silent {
			return 0
		}
		return 1
	}
	s.c.nodes[1-s.c.leader.id].apply()
	for i := 0; len(s.nd.p.Damage()) > 0; i++ {
		if s.install(s.nd); s.copies[s.nd.id] == nil {
			s.nd.apply()
		}
		if i == 600 {
			s.fail("still damaged after ten minutes")
		}
		s.c.advance(time.Second)
	}
	s.c.drop = s.hold
	if s.nd.scrub(); len(s.nd.p.Damage()) == 0 {
		s.readAndCheck(s.nd)
	}
}

// checkList fails if a repair goes through a gap offset by offset.
func (s *withinRun) checkList() {
	single := func(d integrity.Damage) bool { return d.To == d.From+1 && !d.Rough }
	run, next := 0, int64(-1)
	for _, d := range s.nd.p.Damage() {
		if !single(d) || d.From != next {
			run = 0
		}
		if run, next = run+1, d.To; run > 10 {
			s.fail("the damage below offset %d is listed offset by offset", next)
		}
	}
}
