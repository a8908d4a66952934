package segment

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// fixture is an intact, stopped replica.
type fixture struct {
	*replica
	model  *model
	blocks []block
}

type block struct {
	log, indexFile string
	bytes, offsets run
}

func newFixture(fill func(*replica) *model) *fixture {
	f := &fixture{replica: newReplica(tiny, 0)}
	f.model = fill(f.replica)
	for _, s := range f.checkpoint().segs {
		for r := newReader(f.Log, s); !r.done(); {
			from := r.at
			must(r.read(nil, oneBlock, all))
			f.blocks = append(f.blocks, block{s.log.Path(), s.indexFile.Path(), run{from.Pos, r.at.Pos}, run{from.Offset, r.at.Offset}})
		}
	}
	return f
}

func eachFixture(t *testing.T, test func(*testing.T, *fixture)) {
	long.OneThread(t)
	h := history(30, 1)
	for name, fill := range map[string]func(r *replica) *model{
		"plain":     func(r *replica) *model { r.append(h[:18]...); return newModel(0, h[:18]) },
		"trimmed":   func(r *replica) *model { r.append(h[:18]...).SetStart(5); return newModel(5, h[:18]) },
		"extent":    func(r *replica) *model { r.append(h[:12]...).extent(h[12:20], 5); return newModel(0, h[:17]) },
		"compacted": func(r *replica) *model { check(finish(r.append(h...).pass(all))); return modelOf(r) },
	} {
		t.Run(name, func(t *testing.T) { test(t, newFixture(fill)) })
	}
}

type fault struct {
	name string
	do   func(d *disk)
}

func flip(path string, pos int64) fault {
	// The file may be missing, if this is the second of two faults.
	return fault{fmt.Sprint("byte ", pos, " of ", path), func(d *disk) { _ = d.FlipBit(path, pos, uint(pos%8)) }}
}

func remove(path string) fault {
	return fault{"removed " + path, func(d *disk) { check(d.Remove(path)) }}
}

// sectorBytes is small, like the blocks.
const sectorBytes = 64

// singleFaults returns the faults of every byte, length, sector and file.
func (f *fixture) singleFaults() (list []fault) {
	twin := newReplica(tiny, 0).append(history(18, 2)...).checkpoint() // another partition with the same offsets
	for _, path := range f.paths() {
		b := f.disk.get(path)
		add := func(name string, do func(d *disk)) { list = append(list, fault{path + ": " + name, do}) }
		put := func(name string, parts ...[]byte) { add(name, func(d *disk) { d.put(path, slices.Concat(parts...)) }) }
		list = append(list, remove(path))
		put("grown", b, b)
		others := [][]byte{make([]byte, len(b))} // an outdated sector has zeros, or bytes of a reused file
		for _, other := range twin.paths() {
			others = append(others, twin.disk.get(other))
			put("replaced by another log's "+other, twin.disk.get(other))
		}
		for _, other := range f.paths() {
			others = append(others, f.disk.get(other))
			add("exchanged with "+other, func(d *disk) { d.put(path, f.disk.get(other)); d.put(other, b) })
		}
		for pos := range b {
			list = append(list, flip(path, int64(pos)))
			put(fmt.Sprint("cut at ", pos), b[:pos])
			end := min(pos-pos%sectorBytes+sectorBytes, len(b))
			put(fmt.Sprint("the sector as it was at length ", pos), b[:pos], make([]byte, end-pos), b[end:])
			if pos%sectorBytes > 0 {
				continue
			}
			add(fmt.Sprint("unreadable at ", pos), func(d *disk) { d.unreadable.Store(path, run{int64(pos), int64(end)}) })
			for i, other := range others {
				if len(other) >= end {
					put(fmt.Sprint("sector at ", pos, " from file ", i), b[:pos], other[pos:end], b[end:])
				}
			}
		}
	}
	return list
}

// unitFaults returns a fault for each file and page, and two for each block.
func (f *fixture) unitFaults() (list []fault) {
	for _, b := range f.blocks {
		list = append(list, flip(b.log, b.bytes.from+7), flip(b.log, b.bytes.to-1))
	}
	for _, path := range f.paths() {
		list = append(list, remove(path))
		for pos := int64(0); strings.HasSuffix(path, manifest.Seal) && pos < int64(len(f.disk.get(path))); pos += tiny.PageBytes() {
			list = append(list, flip(path, pos+50))
		}
	}
	return list
}

// lost returns the offsets that the faults on d may cost: those of the changed blocks, and those of
// a segment of which both files have changed.
func (f *fixture) lost(d *disk) (lost []run) {
	differs := func(path string, x run) bool {
		want, _ := vfs.ReadFile(f.disk.Mem, path, 1<<20) // a missing file counts as empty
		got, _ := vfs.ReadFile(d.Mem, path, 1<<20)
		x.to = min(x.to, int64(len(want)))
		bad, ok := d.unreadable.Load(path)
		return ok && bad.(run).from < x.to && x.from < bad.(run).to || int64(len(got)) < x.to || !bytes.Equal(got[x.from:x.to], want[x.from:x.to])
	}
	for _, b := range f.blocks {
		if b.offsets.to > f.model.start && (differs(b.log, b.bytes) || differs(b.indexFile, run{0, all}) && differs(b.log, run{0, all})) {
			lost = append(lost, b.offsets)
		}
	}
	return lost
}

// damaged returns a copy of the fixture that has met faults, and the offsets that they may cost. A
// running replica has open files and cursors by then.
func (f *fixture) damaged(running bool, faults ...fault) (*replica, []run) {
	r := &replica{disk: &disk{Mem: f.disk.CrashCloneWith(vfs.LoseUnsynced())}, saved: f.saved}
	if running {
		check(f.model.compare(r.restart().Log))
	}
	for _, x := range faults {
		x.do(r.disk)
	}
	lost := f.lost(r.disk)
	if !running {
		r.restart()
	}
	return r, lost
}

// survives checks the promise: the answers are right, appends go on, and a repair makes all intact.
func (f *fixture) survives(r *replica, lost []run, peer *replica) error {
	if err := f.model.compare(r.Log, lost...); err != nil {
		return err
	}
	if err := r.heal(peer); err != nil {
		return fmt.Errorf("repair: %w", err)
	}
	next := history(1, 1)[0]
	record.SetOffset(next, f.model.end, 15)
	m := newModel(f.model.start, append(slices.Clip(f.model.batches), next))
	m.epochs = slices.Clip(f.model.epochs).Note(15, f.model.end)
	return m.sound(r.append(next).checkpoint().afterPowerCut())
}

// sampled says whether case i runs: one in oneOf does. With CHRONIK_EVERY_FAULT=1 all do, which takes ten minutes.
//
// oneOf only sets a test's duration. It should be a prime, because the cases repeat a short pattern, such as three kinds
// of fault for each byte. A stride that shares a factor with that period would keep picking the same kind.
func sampled(i, oneOf int) bool { return i%oneOf == 0 || os.Getenv("CHRONIK_EVERY_FAULT") != "" }

func TestEveryByteSectorAndFileMayBeDamaged(t *testing.T) {
	eachFixture(t, func(t *testing.T, f *fixture) {
		faults := f.singleFaults()
		for i := range 2 * len(faults) {
			if x, running := faults[i/2], i%2 == 1; sampled(i, 251) {
				r, lost := f.damaged(running, x)
				if err := f.survives(r, lost, f.replica); err != nil {
					t.Fatalf("%s, running %v: %v", x.name, running, err)
				}
			}
		}
		t.Log(2*len(faults), "cases in all")
	})
}

// The two faults hit one replica, or two replicas of which one repairs from the other.
func TestEveryPairOfBlocksPagesAndFilesMayBeDamaged(t *testing.T) {
	long.Test(t)
	eachFixture(t, func(t *testing.T, f *fixture) {
		faults := f.unitFaults()
		n := len(faults)
		for i := range 2 * n * n {
			a, b, running := faults[i/2/n], faults[i/2%n], i%2 == 1
			if !sampled(i, 89) || a.name == b.name {
				continue
			}
			r, lost := f.damaged(running, a, b)
			if err := f.survives(r, lost, f.replica); err != nil {
				t.Fatalf("%s and %s, running %v: %v", a.name, b.name, running, err)
			}
			r, lost = f.damaged(running, a)
			peer, lostThere := f.damaged(running, b)
			err := f.survives(r, lost, peer)
			if files.DamageOf(err) != nil && slices.ContainsFunc(lost, func(x run) bool { return slices.Contains(lostThere, x) }) {
				err = f.survives(r, lost, f.replica) // the failed repair has cost nothing
			}
			if err != nil {
				t.Fatalf("%s, and %s on the peer, running %v: %v", a.name, b.name, running, err)
			}
		}
		t.Log(4*n*(n-1), "cases in all")
	})
}

func TestCompactionNeverMakesDamageLookSound(t *testing.T) {
	eachFixture(t, func(t *testing.T, f *fixture) {
		want, limit := f.afterPowerCut(), f.State().ClosedEnd
		check(finish(want.pass(limit)))
		for i, x := range f.unitFaults() {
			for steps := range 16 {
				if !sampled(16*i+steps, 13) {
					continue
				}
				r := f.afterPowerCut()
				p, done := r.pass(limit), false
				for n := 0; n < steps && !done; n++ {
					done = must(p.Step(1))
				}
				if x.do(r.disk); !done && finish(p) != nil && len(r.Damage()) == 0 {
					t.Fatalf("%s after %d steps: the pass fails, and flags nothing", x.name, steps)
				}
				check(r.heal(f.replica))
				check(finish(r.pass(limit)))
				if got := modelOf(r).records; !slices.Equal(got, modelOf(want).records) {
					t.Fatalf("%s after %d steps: %v are left", x.name, steps, got)
				}
			}
		}
	})
}

func TestAFlagStaysUntilTheFileIsRestoredOrTrimmed(t *testing.T) {
	h := history(7, 1)
	for _, trim := range []bool{false, true} {
		r := newReplica(tiny, 0).append(h[:4]...).checkpoint()
		path, m := r.paths()[0], newModel(0, h)
		r.disk.put("/backup", r.disk.get(path))
		flip(path, 70).do(r.disk)
		if r.scrub(); !r.changed.Load() {
			t.Fatal("damage asks for no checkpoint")
		}
		r = r.append(h[4:]...).checkpoint().restart()
		if d := r.Damage(); len(d) != 1 || d[0].To != 8 {
			t.Fatalf("flagged after a start: %v, want the first four batches", d)
		}
		check(m.compare(r.Log, run{0, 4}))
		if trim {
			r.SetStart(4)
			m = newModel(4, h)
		} else {
			check(r.disk.Rename("/backup", path))
		}
		r.scrub()
		check(m.sound(r.checkpoint().afterPowerCut()))
	}
}

func TestALackOfDescriptorsIsNoDamage(t *testing.T) {
	for _, name := range []string{"*.log", "*.seal"} {
		r := newReplica(tiny, 0).append(history(9, 1)...).checkpoint().restart()
		r.disk.Inject(vfs.Fault{Ops: vfs.OpOpen, Match: name, Count: -1, Err: syscall.EMFILE})
		if _, _, err := r.Read(Request{Limit: all}); !errors.Is(err, syscall.EMFILE) || r.changed.Load() {
			t.Errorf("%s: %v, damage %v", name, err, r.Damage())
		}
	}
}

func TestWritingGoesOnAfterTheLossOfFiles(t *testing.T) {
	h := history(12, 1)
	peer := newReplica(tiny, 0).append(h...)
	for _, path := range append(peer.checkpoint().paths()[:2], dir) {
		r := newReplica(tiny, 0).append(h[:4]...).checkpoint().restart()
		check(r.disk.RemoveAll(path))
		if path == dir {
			if err := r.Append(h[4], extent.Location{}, false); files.DamageOf(err) == nil || r.State().Failure != nil {
				t.Fatalf("without a directory: %v", err)
			}
			r.restart()
		}
		check(r.append(h[4:]...).checkpoint().heal(peer))
		check(newModel(0, h).sound(r.checkpoint().afterPowerCut()))
	}
}

// Otherwise the replay after each start would fail at the same sector.
func TestWritingGoesOnBehindAnUnreadableSector(t *testing.T) {
	h := history(12, 1)
	for i := range 2 {
		r := newReplica(tiny, 0).append(h[:4]...).checkpoint().restart()
		path := r.paths()[i]
		size := int64(len(r.disk.get(path)))
		r.disk.unreadable.Store(path, run{size - 9, size + 9})
		check(r.append(h[4:]...).checkpoint().heal(newReplica(tiny, 0).append(h...)))
		check(newModel(0, h).sound(r.checkpoint().afterPowerCut()))
	}
}

func TestUnlistedFilesStayWhileAFileIsMissing(t *testing.T) {
	h := history(12, 1)
	r := newReplica(tiny, 0).append(h...).checkpoint()
	moved := dir + "/" + files.Name(0, ".1.log")
	check(r.disk.Rename(r.paths()[0], moved))
	if !slices.Contains(r.restart().checkpoint().paths(), moved) {
		t.Fatal("the only copy is deleted")
	}
	check(r.heal(newReplica(tiny, 0).append(h...)))
	check(errors.Join(r.checkpoint().tidy(), newModel(0, h).sound(r.afterPowerCut())))
}
