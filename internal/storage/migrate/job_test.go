package migrate

import (
	"archive/zip"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// These tests compare an interrupted migration with an undisturbed one. Package segment compares the migrated log with
// a model, also after corruption: see its migrated_test.go, which describes testdata/releases.zip.

const dir = "/log"

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// replica is a directory and its checkpoint.
type replica struct {
	disk     *vfs.Mem
	end      int64  // the checkpoint's end offset
	saved    []byte // the durable manifest
	surveyed int64  // bytes
	onSave   func() // called after each save; may be nil
}

func eachRelease(t *testing.T, test func(*testing.T, *replica)) {
	archive := must(zip.OpenReader("testdata/releases.zip"))
	defer archive.Close()

	for _, name := range must(fs.Glob(archive, "*/*")) {
		r := &replica{disk: vfs.NewMem(1)}
		check(vfs.MkdirAllSync(r.disk, dir))
		for _, file := range must(fs.ReadDir(archive, name)) {
			r.put(file.Name(), must(fs.ReadFile(archive, name+"/"+file.Name())))
		}

		r.end = decodePoint(r.files()[pointFile]).end
		t.Run(name, func(t *testing.T) { test(t, r.after(vfs.KeepUnsynced())) })
	}
}

func (r *replica) put(name string, content []byte) {
	f := must(r.disk.Create(dir + "/" + name))
	must(f.WriteAt(content, 0))
	check(f.Close())
}

func (r *replica) files() map[string][]byte {
	all := map[string][]byte{}
	for _, name := range must(r.disk.List(dir)) {
		all[name] = must(vfs.ReadFile(r.disk, dir+"/"+name, 1<<20))
	}
	return all
}

// after returns a copy of the replica after a power cut.
func (r *replica) after(cut vfs.PowerCut) *replica {
	return &replica{disk: r.disk.CrashCloneWith(cut), end: r.end, saved: r.saved}
}

func (r *replica) plan() (*Plan, error) {
	if r.saved != nil {
		return Resume(r.disk, dir, must(manifest.Decode(r.saved)))
	}

	m := manifest.New(0, 0)
	m.Geometry = index.Geometry{BlockBytes: 130, PageEntries: 2}
	return Read(r.disk, dir, m, r.end, false)
}

// start does what a starting node does. It saves after each segment, and gives all indexes the same id.
func (r *replica) start(ctx context.Context) error {
	plan, err := r.plan()
	if err != nil || (r.saved != nil && !Needed(plan.Manifest)) {
		return err
	}

	for i := range plan.Manifest.Rows {
		plan.Manifest.Rows[i].Written = 1 // The copies of a disk differ in their modification times.
	}

	job := Job{Plan: plan, Clock: clock.System{}, NewID: func() uint64 { return 7 }, Alone: true}
	job.Surveyed = func(bytes int64) { r.surveyed += bytes }
	job.Save = func(manifest []byte) error {
		r.saved = manifest
		if r.onSave != nil {
			r.onSave()
		}
		return nil
	}
	return job.Run(ctx)
}

// migrated returns a copy of the replica after an undisturbed start.
func (r *replica) migrated() *replica {
	r = r.after(vfs.KeepUnsynced())
	check(r.start(context.Background()))
	return r
}

// finishes starts the replica, and returns an error unless it then equals want, also after a power cut.
func (r *replica) finishes(want *replica) error {
	if err := r.start(context.Background()); err != nil {
		return err
	}
	if !bytes.Equal(r.saved, want.saved) {
		return fmt.Errorf("manifest %+v, want %+v", must(manifest.Decode(r.saved)), must(manifest.Decode(want.saved)))
	}

	got := r.after(vfs.LoseUnsynced()).files()
	if !maps.EqualFunc(got, want.files(), bytes.Equal) {
		return fmt.Errorf("files %v differ from %v", slices.Sorted(maps.Keys(got)), must(want.disk.List(dir)))
	}
	return nil
}

// interrupt leaves the second file as a compaction or repair that has yet to replace other files.
func (r *replica) interrupt(kind string) {
	rows := must(r.plan()).Manifest.Rows
	path := func(offset int64, ext string) string { return dir + "/" + files.Name(offset, ext) }
	base := rows[1].Base
	end := rows[1].End.Offset
	if kind == repairedExt {
		check(r.disk.Rename(path(end, ".log"), path(end, ".log.tmp")))
		end = rows[2].End.Offset
	}

	check(r.disk.Rename(path(base, ".log"), path(base, "-"+files.Name(end, kind))))
	for _, name := range []string{logName(base), logName(base + 1), logName(0) + ".cleaned"} {
		r.put(name, []byte("replaced"))
	}
}

func TestAMigrationLeavesOnlySegmentsWithIndexes(t *testing.T) {
	eachRelease(t, func(t *testing.T, old *replica) {
		r := old.migrated()
		m := must(manifest.Decode(r.saved))
		if Needed(m) || m.End() != old.end || len(m.Rows) < 3 {
			t.Fatalf("manifest %+v", m)
		}

		before := old.files()
		for name, content := range r.files() {
			changed := strings.HasSuffix(name, manifest.Log) && !bytes.Equal(content, before[name])
			if changed || !manifest.IsSegmentFile(name) {
				t.Errorf("%s was changed or left behind", name)
			}
		}
	})
}

func TestThePowerFailsAtEveryOperationOfAMigration(t *testing.T) {
	eachRelease(t, func(t *testing.T, old *replica) {
		sampled := strings.HasSuffix(t.Name(), "0.3.0/compacted") || strings.HasSuffix(t.Name(), "0.1.0/killed")
		if !long.Or(sampled, true) {
			t.Skip("a short run has two directories")
		}

		var cases uint64
		for _, kind := range []string{"plain", "corrupt", swapExt, repairedExt} {
			r := old.after(vfs.KeepUnsynced())
			want := r.migrated()
			switch kind {
			case "corrupt":
				check(r.disk.FlipBit(dir+"/"+logName(0), 70, 1))
				want = r.migrated()
			case swapExt, repairedExt:
				r.interrupt(kind)
				r = r.after(vfs.KeepUnsynced())
			}

			cutPower := func(where string) {
				cuts := []vfs.PowerCut{vfs.LoseUnsynced(), vfs.KeepUnsynced()}
				for range long.Or(1, 20) {
					cases++
					cuts = append(cuts, vfs.RandomCut(cases))
				}
				for i, cut := range cuts {
					if err := r.after(cut).finishes(want); err != nil {
						t.Fatalf("%s, cut %d %s, last seed %d: %v", kind, i, where, cases, err)
					}
				}
			}
			r.onSave = func() { cutPower("after a save") }
			r.disk.SetHook(func(op vfs.Op, name string, _ time.Duration) {
				if op&vfs.OpChanges != 0 {
					cutPower(fmt.Sprintf("before operation %b of %s", op, name))
				}
			})
			check(r.start(t.Context()))
		}
	})
}

func TestAFullDiskFailsAMigrationAndLosesNothing(t *testing.T) {
	eachRelease(t, func(t *testing.T, old *replica) {
		want := old.migrated()
		old.interrupt(swapExt)

		for skip := 0; ; skip++ {
			r := old.after(vfs.KeepUnsynced())
			ops := vfs.OpCreate | vfs.OpWrite | vfs.OpRename | vfs.OpRemove
			full := r.disk.Inject(vfs.Fault{Ops: ops, Skip: skip, Count: -1, Err: syscall.ENOSPC})
			err := r.start(t.Context())
			if err != nil && !files.DiskFull(err) {
				t.Fatalf("full after %d operations: %v", skip, err)
			}

			full.Remove()
			if err := r.finishes(want); err != nil {
				t.Fatalf("full after %d operations: %v", skip, err)
			}
			if err == nil {
				return
			}
		}
	})
}

func TestAStoppedMigrationContinuesWhereItWas(t *testing.T) {
	eachRelease(t, func(t *testing.T, r *replica) {
		want := r.migrated()
		ctx, stop := context.WithCancel(t.Context())
		defer stop()
		r.onSave = func() {
			if must(manifest.Decode(r.saved)).Rows[0].Unindexed == nil {
				stop()
			}
		}
		if err := r.start(ctx); !errors.Is(err, context.Canceled) {
			t.Fatalf("the stopped start has returned %v", err)
		}

		next := r.after(vfs.LoseUnsynced())
		check(next.finishes(want))
		if next.surveyed >= want.surveyed {
			t.Errorf("the next start has read %d bytes of %d", next.surveyed, want.surveyed)
		}
	})
}

// Too many open files, for example, say nothing about a file's content.
func TestAFailedReadIsNoCorruption(t *testing.T) {
	eachRelease(t, func(t *testing.T, old *replica) {
		want := old.migrated()
		for _, op := range []vfs.Op{vfs.OpOpen, vfs.OpRead} {
			r := old.after(vfs.KeepUnsynced())
			fault := r.disk.Inject(vfs.Fault{Ops: op, Match: dir + "/" + logName(0), Count: -1, Err: syscall.ENOMEM})
			if err := r.start(t.Context()); !errors.Is(err, syscall.ENOMEM) {
				t.Fatalf("operation %b: %v", op, err)
			}

			fault.Remove()
			check(r.finishes(want))
		}
	})
}
