package partition

import (
	"fmt"
	"maps"
	"path"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/vfs"
)

// eachInterruptedMerge stops a pass that joins compacted files at each of its changes to the disk,
// in several ways. test gets the stopped node, its directory, and its values by key.
func eachInterruptedMerge(t *testing.T, test func(nd *node, dir string, keys map[string]string)) {
	for _, refusal := range []error{syscall.EIO, syscall.ENOSPC} {
		for _, kill := range []bool{false, true} {
			t.Run(fmt.Sprint(refusal, ", kill ", kill), func(t *testing.T) {
				eachFault(t, func(t *testing.T, skip int) *vfs.Injected {
					c, nd := onlyReplicaWithPages(t)
					c.writeLarge("ab-c-----------" + "de-------------" + "fg-------------" + "h")
					nd.clean()
					c.writeLarge("aijklmnopqrstuvw")
					c.leap(time.Minute)
					dir, keys := nd.p.current().Dir(), nd.committedByKey()
					stop := nd.fs.Inject(vfs.Fault{Ops: vfs.OpChanges, Skip: skip, Count: -1, Err: refusal})
					nd.tryToClean()
					stop.Remove()
					nd.down(uint64(skip), kill)
					test(nd, dir, keys)
					return stop
				})
			})
		}
	}
}

func TestAnOffsetThatChangesAfterAnInterruptedMergeIsMended(t *testing.T) {
	long.OneThread(t)
	eachInterruptedMerge(t, func(nd *node, _ string, _ map[string]string) {
		nd.open()
		nd.c.elect(0, false)
		before := nd.values()
		nd.flipOffset(0)
		nd.scrub()
		nd.wantRepaired(before)
	})
}

func TestAFileLostAfterAnInterruptedMergeIsNoticed(t *testing.T) {
	long.OneThread(t)
	for lost := range 2 {
		eachInterruptedMerge(t, func(nd *node, dir string, keys map[string]string) {
			names, err := nd.fs.List(dir)
			names = slices.DeleteFunc(names, func(name string) bool { return path.Ext(name) != ".log" && path.Ext(name) != ".swap" })
			if err == nil {
				err = nd.fs.Remove(path.Join(dir, names[lost]))
			}
			if err != nil {
				nd.c.t.Fatal(err)
			}
			nd.open()
			nd.c.elect(0, false)
			if nd.scrub(); len(nd.p.Damage()) == 0 && !maps.Equal(nd.committedByKey(), keys) {
				nd.c.t.Errorf("keys are missing unnoticed without %s of %v", names[lost], names)
			}
		})
	}
}

// A killed process has given a compacted file its final name, without a sync of the directory. The
// power fails while the next process compacts another file, and undoes only that rename.
func TestAnEarlierSwapDoesNotTakeTheSummariesOfTheNext(t *testing.T) {
	long.OneThread(t)
	eachFault(t, func(t *testing.T, skip int) *vfs.Injected {
		c, nd := onlyReplicaWithPages(t)
		c.writeLarge("abcdefghijklmno" + "ABCDEFGHIJKLMNO" + "aApqrstuvwxyz01" + "2")
		c.leap(time.Minute)
		keys := nd.committedByKey()
		stop := nd.fs.Inject(vfs.Fault{Ops: vfs.OpChanges, Skip: skip, Count: -1})
		nd.tryToClean()
		stop.Remove()
		nd.crash(0, true)
		c.elect(0, false)
		c.leap(time.Minute)
		disk := nd.fs
		nd.fs.SetHook(func(op vfs.Op, name string, _ time.Duration) {
			if disk == nd.fs && op == vfs.OpSync && path.Base(name) == "segment-summaries.next.tmp" {
				disk = nd.fs.CrashCloneWith(vfs.Choose(^uint64(1)))
			}
		})
		nd.tryToClean()
		nd.down(0, true)
		nd.fs = disk
		nd.open()
		c.elect(0, false)
		nd.scrub()
		if c.leap(time.Minute); len(nd.p.Damage()) > 0 || !maps.Equal(nd.committedByKey(), keys) {
			t.Errorf("offsets %v can't be read: %+v", nd.unreadable(), nd.p.Damage())
		}
		return stop
	})
}
