package partition

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/wal"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// A process is killed before a random operation of the file system, also while it starts. The next
// process finds changes that are in the page cache only, and goes on. A later power cut must lose
// nothing.
func TestAProcessMayBeKilledAtAnyOperation(t *testing.T) {
	long.OneThread(t)
	kills := 0
	for seed := range manySeeds(long.Or[uint64](6, 100)).All() {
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
	s.log.Append(wal.Write{Group: otherLog, HardState: &raftpb.HardState{Term: new(s.votes[1]), Commit: new(uint64(1))}, Sync: true})
	for s.log.Step() {
	}
}

// A random operation of the file system fails, also during a start. The process goes on or stops.
// A failed sync leaves bytes that the next process reads, and that no later sync writes. A later
// power cut must lose nothing.
func TestAnyOperationMayFail(t *testing.T) {
	long.OneThread(t)
	faults := 0
	for seed := range manySeeds(long.Or[uint64](5, 100)).All() {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { faults += everyError(t, seed, 50) })
	}
	if t.Logf("%d faults", faults); faults == 0 {
		t.Error("no operation has failed")
	}
}

// stopper stops the process at the first error after a fault. Other errors fail the test.
type stopper struct {
	testing.TB
	fault *vfs.Injected
}

type processStopped struct{}

func (s *stopper) Fatal(args ...any)                 { s.Fatalf("%s", fmt.Sprint(args...)) }
func (s *stopper) Errorf(format string, args ...any) { s.Fatalf(format, args...) }

func (s *stopper) Fatalf(format string, args ...any) {
	if s.fault != nil && s.fault.Fired() > 0 {
		panic(processStopped{})
	}
	s.TB.Fatalf(format, args...)
}

// run calls do with a fault in place, and says whether the process has stopped.
func (s *stopper) run(fault *vfs.Injected, do func()) (stopped bool) {
	s.fault = fault
	defer func() {
		fault.Remove()
		s.fault = nil
		r := recover()
		if stopped = r == (processStopped{}); r != nil && !stopped {
			panic(r)
		}
	}()
	do()
	return false
}

// everyError runs steps, lets operations of some of them fail, and returns the number of faults.
func everyError(t *testing.T, seed uint64, length int) (faults int) {
	s, rng := randomSolo(t, seed)
	process := &stopper{TB: t}
	s.t = process
	steps := s.steps(rng)
	var trail []string
	defer func() {
		if t.Failed() {
			t.Log(strings.Join(trail, "\n"))
		}
	}()
	restart := func() {
		s.open()
		s.matches("after a fault")
		s.commit(s.committed)
	}
	for step := range length {
		x := steps[rng.IntN(len(steps))]
		trail = append(trail, x.name)
		for do := x.do; ; do = restart {
			if rng.IntN(2) == 0 {
				do()
				break
			}
			f := vfs.Fault{Ops: vfs.OpChanges, Skip: rng.IntN(1 + rng.IntN(40))}
			if rng.IntN(2) == 0 {
				f = vfs.Fault{Ops: vfs.OpSync, Skip: rng.IntN(1 + rng.IntN(10))}
			}
			if rng.IntN(2) == 0 {
				f.Err, f.Count = syscall.ENOSPC, 1+rng.IntN(3)
			}
			fault := s.disk.Inject(f)
			stopped := process.run(fault, do) || s.p.role.Fault() != nil
			if fault.Fired() > 0 {
				faults++
				trail = append(trail, fmt.Sprintf("  %+v, stopped: %v", f, stopped))
				stopped = stopped || s.p.current().State().Failure != nil
			}
			if !stopped {
				break
			}
			s.disk.Kill()
			s.freeReserve()
			if rng.IntN(4) == 0 {
				s.disk.DropCaches()
			}
		}
		where := fmt.Sprintf("step %d (%s)", step, x.name)
		if rng.IntN(3) == 0 {
			s.syncLog()
			for _, c := range []vfs.PowerCut{vfs.LoseUnsynced(), vfs.RandomCut(rng.Uint64())} {
				s.checked = 0 // no starts on a full disk, which take long
				s.check(s.disk.CrashCloneWith(c), "power cut after "+where)
			}
		}
		s.holds(where)
	}
	s.close()
	return faults
}
