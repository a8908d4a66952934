package segment

import (
	"archive/zip"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/migrate"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// older is a directory of an earlier release. Its replica is not open, and its model has all
// batches of the files.
type older struct {
	fixture
	summed bool // the release has stored a sum for each file
}

const epochFile = dir + "/leader-epoch-checkpoint"

func loadOlder(from fs.FS) *older {
	o := &older{fixture: fixture{replica: &replica{disk: &disk{Mem: vfs.NewMem(1)}}}}
	check(o.disk.MkdirAll(dir))
	var batches [][]byte
	for _, e := range must(fs.ReadDir(from, ".")) {
		path, content := dir+"/"+e.Name(), must(fs.ReadFile(from, e.Name()))
		if o.disk.put(path, content); !strings.HasSuffix(path, manifest.Log) {
			continue
		}
		var pos int64
		for h, b := range batchesOf(content) {
			o.blocks = append(o.blocks, block{log: path, bytes: run{pos, pos + int64(len(b))}, offsets: run{h.BaseOffset, endOf(b)}})
			batches, pos = append(batches, b), pos+int64(len(b))
		}
	}
	o.model = newModel(0, batches)
	return o
}

// eachOlder iterates over package migrate's releases.zip, which has directories that this package of each release
// has written. Each got 27 batches with repeated keys, tombstones, four leader epochs and, since 0.2.0,
// aborted transactions:
//
//   - stopped was closed.
//   - compacted was closed after two passes, of which the second has removed tombstones.
//   - killed was flushed after 20 batches, and never closed.
func eachOlder(t *testing.T, kinds string, test func(*testing.T, *older)) {
	long.OneThread(t)
	archive := must(zip.OpenReader("../migrate/testdata/releases.zip"))
	defer archive.Close()
	for _, release := range []string{"0.1.0", "0.2.0", "0.3.0"} {
		for kind := range strings.FieldsSeq(kinds) {
			o := loadOlder(must(fs.Sub(archive, release+"/"+kind)))
			if kind == "killed" { // in the next flush, before its recovery point
				o.disk.put(epochFile, must(fs.ReadFile(archive, release+"/stopped/leader-epoch-checkpoint")))
			}
			o.model.epochs = loadOlder(must(fs.Sub(archive, release+"/stopped"))).model.epochs
			o.summed = release == "0.3.0" && kind != "killed"
			t.Run(release+"/"+kind, func(t *testing.T) { test(t, o) })
		}
	}
}

func (o *older) copy() *disk { return &disk{Mem: o.disk.CrashCloneWith(vfs.KeepUnsynced())} }

// plan reads an older directory whose checkpoint has the model's offsets.
func plan(d *disk, m *model) *migrate.Plan {
	empty := manifest.New(0, m.start)
	empty.Geometry = tiny
	return must(migrate.Read(d, dir, empty, m.end, false))
}

// migrated carries out a plan, and opens the log. alone says that it is the only replica.
func migrated(d *disk, p *migrate.Plan, alone bool) *replica {
	r := &replica{disk: d}
	job := migrate.Job{Plan: p, Clock: clock.System{}, Alone: alone, Surveyed: func(int64) {}}
	job.NewID = func() uint64 { return ids.Add(1) }
	job.Save = func(manifest []byte) error {
		r.saved = manifest
		return nil
	}
	check(job.Run(context.Background()))
	return r.restartWith(p.Manifest)
}

func firstStart(d *disk, m *model) *replica { return migrated(d, plan(d, m), false) }

// nextStart is restart for a replica that may have salvaged segments.
func (r *replica) nextStart(alone bool) *replica {
	return migrated(r.disk, must(migrate.Resume(r.disk, dir, must(manifest.Decode(r.saved)))), alone)
}

// upgraded checks that the migration is durable, and has left no side file.
func (m *model) upgraded(r *replica) error {
	r.checkpoint()
	return errors.Join(r.tidy(), m.sound(r.afterPowerCut()))
}

// After a crash the checkpoint may lie before or behind what the side files say.
func TestEveryReleaseOpensAtEveryCheckpoint(t *testing.T) {
	eachOlder(t, "stopped killed", func(t *testing.T, o *older) {
		h := o.model.batches
		for n := 1; n <= len(h); n += long.Or(6, 1) {
			for _, start := range []int64{0, endOf(h[n/2]) - 1} {
				m := newModel(start, h[:n])
				r := firstStart(o.copy(), m)
				if err := errors.Join(m.compare(r.Log), newModel(start, h).upgraded(r.append(h[n:]...))); err != nil {
					t.Fatalf("offsets %d to %d: %v", start, m.end, err)
				}
			}
		}
	})
}

func TestEveryStoppedReleaseOpensWhole(t *testing.T) {
	eachOlder(t, "stopped compacted", func(t *testing.T, o *older) {
		for _, row := range plan(o.disk, o.model).Manifest.Rows {
			if row.Unindexed.Summed != o.summed {
				t.Errorf("segment %d has a sum: %v", row.Base, row.Unindexed.Summed)
			}
		}
		check(o.model.upgraded(firstStart(o.copy(), o.model)))
	})
}

// The promise covers the older files that have sums. With its indexes, the log needs no side file.
func TestEveryByteSectorAndFileOfAnOlderReleaseMayBeDamaged(t *testing.T) {
	eachOlder(t, "stopped compacted", func(t *testing.T, o *older) {
		if !o.summed {
			return
		}

		// There are three faults for each byte of each file, and each needs a whole upgrade, so only a sample runs. The
		// stride is a prime, so that the sample has every kind of fault: see sampled.
		const stride = 307
		peer, faults := firstStart(o.copy(), o.model), o.singleFaults()
		for i, x := range faults {
			if !sampled(i, stride) {
				continue
			}
			d, f := o.copy(), o.fixture
			x.do(d)
			var lost []run
			if len(o.lost(d)) > 0 {
				lost = []run{{0, all}}
			}
			r := firstStart(d, o.model)
			if strings.Contains(x.name, epochFile) { // the batches supply the epochs, as in a copy of a log
				if check(r.heal(peer)); !slices.Equal(r.head.Epochs, o.model.epochs) {
					f.model = newModel(0, o.model.batches)
				}
			}
			if err := f.survives(r, lost, peer); err != nil {
				t.Errorf("%s: %v", x.name, err)
			}
		}
		t.Log(len(faults), "cases in all")
	})
}

// One corrupt batch costs an only replica that batch, until the file is restored.
func TestAnOnlyReplicaKeepsTheRestOfAnOlderFile(t *testing.T) {
	eachOlder(t, "stopped", func(t *testing.T, o *older) {
		cases := 0
		for _, b := range o.blocks {
			for pos := b.bytes.from; pos < b.bytes.to; pos++ {
				if cases++; !sampled(cases, 67) {
					continue
				}
				d := o.copy()
				flip(b.log, pos).do(d)
				r := migrated(d, plan(d, o.model), true).checkpoint().nextStart(true)
				err := o.model.compare(r.Log, b.offsets)
				if err != nil || len(r.Damage()) != 1 {
					t.Fatalf("byte %d of %s: %v; flagged: %v", pos, b.log, err, r.Damage())
				}
				d.put(b.log, o.disk.get(b.log))
				r = r.nextStart(true)
				r.scrub()
				check(o.model.upgraded(r))
			}
		}
		t.Log(cases, "cases")
	})
}

func TestAnOlderFileThatIsLostIsDamage(t *testing.T) {
	eachOlder(t, "stopped", func(t *testing.T, o *older) {
		peer := firstStart(o.copy(), o.model)
		for _, s := range peer.segs {
			d := o.copy()
			check(d.Remove(s.log.Path()))
			lost := o.lost(d)
			if err := o.survives(firstStart(d, o.model), lost, peer); err != nil {
				t.Errorf("%s: %v", s.log.Path(), err)
			}
		}
	})
}

// Without its mark, a cut file of a compacted log without sums would look like a gap.
func TestDamageThatAnOlderReleaseHasMarkedStaysDamage(t *testing.T) {
	eachOlder(t, "compacted", func(t *testing.T, o *older) {
		i := slices.IndexFunc(o.blocks, func(b block) bool { return b.log != o.blocks[0].log }) - 1
		d, b := o.copy(), o.blocks[i]
		d.put(b.log, d.get(b.log)[:b.bytes.from])
		mark := fmt.Appendf(nil, `{"version":1,"damage":[{"from":%d,"to":%d}]}`, b.offsets.from, b.offsets.to)
		d.put(dir+"/damage.mark", fmt.Appendf(mark, "\n%08x", crc32.Checksum(mark, crc32.MakeTable(crc32.Castagnoli))))
		r := migrated(d, plan(d, o.model), true).checkpoint().nextStart(true)
		if len(r.Damage()) != 1 {
			t.Fatalf("flagged: %v", r.Damage())
		}
		check(o.survives(r, []run{{0, r.Damage()[0].To}}, firstStart(o.copy(), o.model)))
	})
}

// testdata/older-release is a directory of a server of 0.1.0. One record is two days old and one a
// day. The others come from sarama 1.43.3, which sets a batch's largest timestamp to -1.
func TestOlderBatchesCountByTheTimesOfTheirRecords(t *testing.T) {
	o := loadOlder(os.DirFS("testdata/older-release"))
	check(o.model.compare(firstStart(o.copy(), o.model).Log))
	r, now := firstStart(o.copy(), o.model), time.UnixMilli(o.model.records[len(o.model.records)-1].Timestamp)
	cfg := Config{RetentionBytes: -1, RetentionAge: 12 * time.Hour}
	starts := []int64{r.RetentionStart(now, cfg), r.RetentionStart(now.Add(13*time.Hour), cfg)}
	if !slices.Equal(starts, []int64{0, 182}) {
		t.Errorf("retention asks for %v: now, and 13 hours later", starts)
	}
}

func TestADamagedListOfEpochsIsMadeFromTheBatches(t *testing.T) {
	eachOlder(t, "stopped", func(t *testing.T, o *older) {
		for bit := range 8 * len(o.disk.get(epochFile)) {
			d := o.copy()
			check(d.FlipBit(epochFile, int64(bit/8), uint(bit%8)))
			if got := plan(d, o.model).Manifest.Epochs; !slices.Equal(got, o.model.epochs) {
				t.Fatalf("bit %d: epochs %v, want %v", bit, got, o.model.epochs)
			}
		}
		d := o.copy()
		check(d.RemoveAll(dir))
		r := firstStart(d, o.model)
		check(errors.Join(r.heal(firstStart(o.copy(), o.model)), o.model.upgraded(r)))
	})
}

// A shorter file looks like a cut one, whose first batches are intact.
func TestAnotherPartitionsOlderFileIsNotServed(t *testing.T) {
	eachOlder(t, "stopped", func(t *testing.T, o *older) {
		for n := 1; o.summed && n < 9; n++ {
			d := o.copy()
			d.put(o.blocks[0].log, slices.Concat(history(n, 3)...))
			if b, _, err := firstStart(d, o.model).Read(Request{Limit: all}); files.DamageOf(err) == nil {
				t.Errorf("of %d batches, %d bytes are served (%v)", n, len(b), err)
			}
		}
	})
}

// Once the corrupt offsets are deleted, the salvaged index is as good as any other.
func TestASalvagedSegmentBecomesIntactWhenItsCorruptionIsDeleted(t *testing.T) {
	eachOlder(t, "stopped", func(t *testing.T, o *older) {
		d := o.copy()
		first := o.blocks[0]
		flip(first.log, first.bytes.to-1).do(d)
		r := migrated(d, plan(d, o.model), true)

		r.SetStart(first.offsets.to)
		r.scrub()
		check(newModel(first.offsets.to, o.model.batches).upgraded(r))
		if migrate.Needed(must(manifest.Decode(r.saved))) {
			t.Error("the next start would survey the segment again")
		}
	})
}
