package partition

import (
	"context"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment"
	"github.com/chronik-go/chronik/internal/vfs"
)

// TestRandomRestoresOfFiles loses, cuts and changes the files of an only replica, and restores them
// from a backup as docs/damage.md says. Meanwhile a consumer gets errors, but no wrong answer.
// Afterwards it finds everything.
func TestRandomRestoresOfFiles(t *testing.T) { runSeeds(t, runRestores) }

// restoreRun is a partition with one replica, and the backups of its damaged files.
type restoreRun struct {
	*compactedRun
	nd      *node
	backups []fileBackup
}

type fileBackup struct {
	name      string
	base, end int64
	content   []byte
}

func runRestores(t *testing.T, seed uint64) {
	h := &restoreRun{compactedRun: newCompactedRun(t, seed)}
	h.keepOneReplica()
	steps := []func(){h.compactSome, h.compactSome, h.wait, h.wait, h.damage, h.restore, h.reboot, h.deleteRecords, h.consume}
	for range 300 {
		if n := h.rng.IntN(len(steps) + 18); n < len(steps) {
			steps[n]()
		} else {
			h.produceSome()
		}
	}
	for len(h.backups) > 0 {
		h.restore()
	}
}

func (h *restoreRun) produceSome() {
	[]func(){h.write, h.write, h.writeInTransaction, h.endTransaction}[h.rng.IntN(4)]()
}

// keepOneReplica removes the other replicas. The last one may have fetched compacted records.
func (h *restoreRun) keepOneReplica() {
	c := h.c
	c.drop, h.nd = nil, c.nodes[0]
	if h.rng.IntN(2) == 0 {
		for range 40 {
			h.produceSome()
		}
		for id := int64(200); id < 203; id++ {
			h.end(id, false)
		}
		h.nd = c.nodes[1]
		snap, r := c.stage(1, 0)
		for range h.rng.IntN(2) * 20 { // the gaps may then reach beyond the snapshot's end
			h.write()
		}
		c.nodes[0].flush()
		h.pass(c.nodes[0], 1<<20)
		c.fetched(r)
		if err := h.nd.install(snap); err != nil {
			h.t.Fatal(err)
		}
	}
	c.depose(true)
	for _, nd := range c.nodes {
		if nd != h.nd {
			nd.stop()
		}
	}
	c.nodes = []*node{h.nd}
	c.elect(0, true)
	if h.nd.id > 0 {
		h.write()
		h.damage()
	}
}

// compactSome drops the backups of the files that it compacts. Their damage has been mended.
func (h *restoreRun) compactSome() {
	if _, ok := h.nd.p.CleanState(h.c.clk.Now()); !ok {
		return
	}
	read := func(b fileBackup) string {
		content, _ := vfs.ReadFile(h.nd.fs, b.name, 1<<20) // it may be lost
		return string(content)
	}
	before := map[string]string{}
	for _, b := range h.backups {
		before[b.name] = read(b)
	}
	h.pass(h.nd, 1+h.rng.IntN(60))
	h.backups = slices.DeleteFunc(h.backups, func(b fileBackup) bool { return read(b) != before[b.name] })
}

// stopped changes files while the node is stopped.
func (h *restoreRun) stopped(kill bool, change func() error) {
	h.passes[h.nd.id] = nil
	h.nd.down(h.rng.Uint64(), kill)
	if err := change(); err != nil {
		h.t.Fatal(err)
	}
	h.nd.open()
	h.c.elect(0, true)
}

func (h *restoreRun) reboot() {
	kill := h.rng.IntN(2) == 0
	h.stopped(kill, func() error { return nil })
	h.note("restarted, killed: %v, files %v", kill, h.nd.p.current().Bases(0, 1<<40))
}

// damage loses, cuts or changes a file, of which it keeps a backup.
func (h *restoreRun) damage() {
	if h.rng.IntN(2) == 0 {
		h.reboot() // also ends a replacement of files
	}
	nd, l := h.nd, h.nd.p.current()
	bases := append(l.Bases(0, 1<<40), l.EndOffset())
	if len(bases) < 2 {
		return
	}
	i := min(h.rng.IntN(len(bases)+1), len(bases)-2)
	b := fileBackup{name: path.Join(l.Dir(), fmt.Sprintf("%020d.log", bases[i])), base: bases[i], end: bases[i+1]}
	if slices.ContainsFunc(h.backups, func(x fileBackup) bool { return x.name == b.name }) {
		return
	}
	if b.content = nd.backUp(b.name); len(b.content) == 0 {
		return
	}
	if h.rng.IntN(2) == 0 { // only summaries show what a compacted file lacks
		nd.scrub()
	}
	kind, at := h.rng.IntN(4), h.rng.IntN(len(b.content))
	noPoint := h.rng.IntN(4) == 0
	h.stopped(true, func() error {
		if noPoint {
			_ = nd.fs.Remove(path.Join(l.Dir(), "recovery-point")) // there may be none
		}
		switch kind {
		case 0:
			return errors.Join(nd.fs.Remove(b.name), nd.fs.SyncDir(l.Dir()))
		case 1:
			if h.rng.IntN(2) == 0 { // in front of the bytes that the CRC covers
				at = batchStart(b.content, at) + h.rng.IntN(21)
			}
			if (at-batchStart(b.content, at))/4 == 3 { // an only replica may believe a changed epoch
				at += 4
			}
			return nd.fs.FlipBit(b.name, int64(at), uint(h.rng.IntN(8)))
		case 2:
			at = batchStart(b.content, at)
		}
		return vfs.WriteFileAtomic(nd.fs, b.name, b.content[:at])
	})
	if kind == 1 { // only the scrubber finds a changed offset among gaps
		nd.scrub()
	}
	h.note("damage %d (point lost: %v) at byte %d of %d in [%d, %d), files %v, %+v: %+v", kind, noPoint, at, len(b.content), b.base, b.end, bases, l.CleanPoint(), nd.p.Damage())
	if h.needs(b) {
		h.backups = append(h.backups, b)
	}
	h.consume()
}

// batchStart returns where the batch begins that holds a byte.
func batchStart(file []byte, at int) (start int) {
	for {
		h, err := record.ParseHeader(file[start:])
		if err != nil || h.Size() < record.BatchOverhead || start+h.Size() > at {
			return start
		}
		start += h.Size()
	}
}

// needs says whether the node reports damage in a file, at the latest after it has been scrubbed.
func (h *restoreRun) needs(b fileBackup) bool {
	within := func(d integrity.Damage) bool { return max(d.From, b.base, h.nd.p.LogStart()) < min(d.To, b.end) }
	if !slices.ContainsFunc(h.nd.p.Damage(), within) {
		h.nd.scrub()
	}
	return slices.ContainsFunc(h.nd.p.Damage(), within)
}

// restore puts one backup in its place. After the last one nothing may be damaged.
func (h *restoreRun) restore() {
	if len(h.backups) == 0 {
		h.checkSound()
		return
	}
	nd, i := h.nd, h.rng.IntN(len(h.backups))
	b := h.backups[i]
	h.backups = slices.Delete(h.backups, i, i+1)
	// An earlier restore may have brought these records, in a file that has taken writes since. The
	// backup is then too old, and verify rightly rejects it.
	l := nd.p.current()
	outdated := l.SealedEnd() < b.base && b.end < l.EndOffset()
	if !outdated && h.needs(b) {
		if h.rng.IntN(2) == 0 {
			h.c.settle() // writes the mark
		}
		start := nd.p.LogStart()
		h.stopped(true, func() error {
			if now, _ := vfs.ReadFile(nd.fs, b.name, 1<<20); len(now) > len(b.content) { // written since
				b.content = append(b.content, now[len(b.content):]...)
			}
			last, bad := record.Check(b.content[batchStart(b.content, len(b.content)-1):])
			if h.rng.IntN(3) == 0 && bad == nil && last.LastOffset()+1 >= b.end { // no torn tail follows a gap
				b.content = append(b.content, make([]byte, 1+h.rng.IntN(100))...)
			}
			if err := vfs.WriteFileAtomic(nd.fs, b.name, b.content); err != nil || len(h.backups) > 0 {
				return err
			}
			return h.verify(path.Dir(b.name), start)
		})
		h.note("restored [%d, %d), files %v: %+v", b.base, b.end, nd.p.current().Bases(0, 1<<40), nd.p.Damage())
	} else if len(h.backups) == 0 && len(nd.p.Damage()) > 0 { // an earlier restore may need the epochs moved away
		start := nd.p.LogStart()
		h.stopped(true, func() error { return h.verify(path.Dir(b.name), start) })
	}
	if h.consume(); len(h.backups) == 0 {
		h.checkSound()
	}
}

// checkSound lets repairs end, also those of damage below the log start.
func (h *restoreRun) checkSound() {
	nd := h.nd
	for at := nd.p.LogStart(); at < nd.p.LogStart()+20; at += 1 + h.rng.Int64N(5) {
		_ = nd.fetchCommitted(at)
	}
	_ = h.lookUp()
	h.awaitRepairs()
	_ = nd.fetchCommitted(nd.p.LogStart()) // readers do not report damage while it is still listed
	_ = h.lookUp()
	h.awaitRepairs()
	h.check(nd, "restored")
	if err := h.lookUp(); err != nil {
		h.fail("a lookup by time: %v", err)
	}
	if h.rng.IntN(2) == 0 {
		h.reboot()
		h.pass(nd, 1<<20)
		h.c.settle()
		h.reboot()
	}
	// Until a checkpoint holds a trim, each start reports the damage that the trim has deleted.
	// Compaction reports that damage too, as rough.
	nd.scrub()
	if slices.ContainsFunc(nd.p.Damage(), func(d integrity.Damage) bool { return !d.Rough && d.To > nd.p.LogStart() }) {
		h.fail("damaged again")
	}
	h.awaitRepairs()
}

// lookUp looks an offset up by time. Where that would wait for background work, it runs the work.
func (h *restoreRun) lookUp() (err error) {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	for range 100 {
		if _, _, _, err = h.nd.p.ListOffset(ended, 0, -1, false); !errors.Is(err, context.Canceled) {
			break
		}
		h.c.settle()
	}
	return err
}

func (h *restoreRun) awaitRepairs() {
	for i := 0; len(h.nd.p.Damage()) > 0; i++ {
		if i == 20 {
			h.fail("still damaged")
		}
		h.c.clk.Advance(time.Minute)
		h.c.settle()
	}
}

// verify checks a stopped node's files, and moves away leader epochs that do not fit them.
func (h *restoreRun) verify(dir string, start int64) error {
	st, err := decodeState(h.nd.cp.State)
	if err != nil {
		return err
	}
	report, err := segment.VerifyDir(h.nd.fs, dir, max(start, st.start), st.end)
	if err == nil && strings.Contains(fmt.Sprint(report.Files), "leader epoch") {
		h.note("the leader epochs are moved away")
		if err = h.nd.fs.Remove(path.Join(dir, "leader-epoch-checkpoint")); err == nil {
			report, err = segment.VerifyDir(h.nd.fs, dir, max(start, st.start), st.end)
		}
	}
	if err == nil && !report.Sound() {
		report.Files = slices.DeleteFunc(report.Files, func(f segment.FileReport) bool { return len(f.Lost) == 0 })
		h.fail("verify: %+v, %+v", report.Missing, report.Files)
	}
	return err
}

// consume fetches at each offset. An answer has no aborted record, and skips no latest record.
func (h *restoreRun) consume() {
	nd := h.nd
	start, end := nd.p.LogStart(), nd.p.LastStable()
	committed, latest := map[written]bool{}, map[string]written{}
	for _, r := range h.records {
		if !r.aborted {
			committed[r], latest[r.key] = true, r
		}
	}
	for at := start; at < end; {
		res, err := nd.p.Fetch(FetchRequest{Offset: at, MaxBytes: 1, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1, Committed: true})
		if err != nil {
			at++
			continue
		}
		got := map[string]written{}
		next, err := h.read(&res, at, got)
		if err != nil {
			h.fail("at %d: %v", at, err)
		}
		if len(res.Records) == 0 {
			next = end
		}
		for _, r := range got {
			if !committed[r] {
				h.fail("a fetch at %d has %+v, which was not committed", at, r)
			}
		}
		for key, r := range latest {
			if r.value != "" && at <= r.offset && r.offset < next && got[key] != r {
				h.fail("a fetch at %d skips %+v", at, r)
			}
		}
		at = next
	}
}
