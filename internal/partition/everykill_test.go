package partition

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/vfs"
	"github.com/chronik-go/chronik/internal/wal"
)

// A process is killed before a random operation of the file system, also while it starts. The next
// process finds changes that are in the page cache only, and goes on. A later power cut must lose
// nothing.
func TestAProcessMayBeKilledAtAnyOperation(t *testing.T) {
	long.OneThread(t)
	seeds, kills := uint64(*cutSeeds)*100, 0
	if seeds == 0 {
		seeds = long.Or[uint64](10, 200)
	}
	for seed := *cutFrom; seed < *cutFrom+seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { kills += everyKill(t, seed, 50) })
	}
	if t.Logf("%d kills", kills); kills == 0 {
		t.Error("no process was killed")
	}
}

// everyKill runs steps, interrupts some of them, and returns the number of kills.
func everyKill(t *testing.T, seed uint64, length int) (kills int) {
	s, rng := randomSolo(t, seed)
	steps := s.steps(rng)
	var trail []string
	defer func() {
		if t.Failed() {
			t.Log(strings.Join(trail, "\n"))
		}
	}()
	restart := func() {
		s.open()
		s.matches("after a kill")
		s.commit(s.committed)
	}
	for step := range length {
		x := steps[rng.IntN(len(steps))]
		trail = append(trail, x.name)
		for do := x.do; ; do = restart {
			ops := -1
			if rng.IntN(3) == 0 {
				ops = rng.IntN(1 + rng.IntN(40))
			}
			at := s.killAfter(ops, do)
			if at == "" {
				break
			}
			kills++
			trail = append(trail, "  killed before "+at)
			s.freeReserve()
		}
		where := fmt.Sprintf("step %d (%s)", step, x.name)
		if rng.IntN(3) == 0 {
			s.syncLog()
			for _, c := range []vfs.PowerCut{vfs.LoseUnsynced(), vfs.RandomCut(rng.Uint64())} {
				s.checked = 0 // no starts on a full disk, which take long
				s.check(s.disk.CrashCloneWith(c), "power cut after "+where)
			}
		}
		if rng.IntN(4) == 0 {
			s.writeBack("recovery-point")
		}
		s.holds(where)
	}
	s.close()
	return kills
}

// killAfter calls do, and kills the process when it has changed the disk ops times; never if ops is
// negative. It returns the operation that did not happen any more, or "" if do has returned.
func (s *solo) killAfter(ops int, do func()) (at string) {
	type killed struct{}
	s.disk.SetHook(func(op vfs.Op, name string, _ time.Duration) {
		if op&vfs.OpChanges == 0 {
			return
		}
		if ops--; ops == -1 {
			at = fmt.Sprintf("operation %b of %s", op, name)
			s.disk.Kill()
		}
		if at != "" { // deferred calls of the killed process change nothing either
			panic(killed{})
		}
	})
	defer func() {
		s.disk.SetHook(nil)
		if r := recover(); r != nil && r != (killed{}) {
			panic(r)
		}
	}()
	do()
	return ""
}

// syncLog makes the log durable with a vote of the other group, and so the last checkpoint as well.
func (s *solo) syncLog() {
	s.votes[1]++
	s.log.Append(wal.Write{Group: otherLog, HardState: raftpb.HardState{Term: s.votes[1], Commit: 1}, Sync: true})
	for s.log.Step() {
	}
}

// writeBack plays the kernel, which writes a file of the partition to the disk unasked.
func (s *solo) writeBack(name string) {
	f, err := s.disk.OpenReadWrite(s.p.current().Dir() + "/" + name)
	if err != nil {
		return // the file does not exist yet
	}
	defer f.Close()
	if err := f.SyncData(); err != nil {
		s.t.Fatal(err)
	}
}
