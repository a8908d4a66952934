package partition

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/chronik-go/chronik/internal/long"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A random operation of the file system fails, also during a start. The process goes on or stops.
// A failed sync leaves bytes that the next process reads, and that no later sync writes. A later
// power cut must lose nothing.
func TestAnyOperationMayFail(t *testing.T) {
	long.OneThread(t)
	seeds, faults := uint64(*cutSeeds)*100, 0
	if seeds == 0 {
		seeds = long.Or[uint64](5, 200)
	}
	for seed := *cutFrom; seed < *cutFrom+seeds; seed++ {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { faults += everyFault(t, seed, 50) })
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

// everyFault runs steps, lets operations of some of them fail, and returns the number of faults.
func everyFault(t *testing.T, seed uint64, length int) (faults int) {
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
			stopped := process.run(fault, do) || s.p.fault.Load() != nil
			if fault.Fired() > 0 {
				faults++
				trail = append(trail, fmt.Sprintf("  %+v, stopped: %v", f, stopped))
				stopped = stopped || s.p.current().Settle() != nil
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
		if rng.IntN(4) == 0 {
			s.writeBack("recovery-point")
		}
		s.holds(where)
	}
	s.close()
	return faults
}
