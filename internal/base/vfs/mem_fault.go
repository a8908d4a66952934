package vfs

import (
	"path"
	"strings"
	"syscall"
	"time"
)

// Op is a kind of operation on a disk, or with | several of them.
type Op uint16

// The kinds of operation.
const (
	OpRead      Op = 1 << iota // ReadAt
	OpWrite                    // WriteAt, WriteVecAt
	OpSync                     // Sync, SyncData
	OpSyncDir                  // SyncDir
	OpCreate                   // Create
	OpOpen                     // Open, OpenReadWrite
	OpRemove                   // Remove, RemoveAll
	OpRename                   // Rename
	OpMkdir                    // MkdirAll
	OpTruncate                 // Truncate
	OpStat                     // Stat, List, Size, FreeSpace, TotalSpace
	OpLock                     // Lock
	OpWriteback                // StartWriteback
	OpLink                     // Link

	OpAny     Op = 1<<iota - 1
	OpChanges    = OpWrite | OpSync | OpSyncDir | OpCreate | OpRemove | OpRename | OpMkdir | OpTruncate | OpLink
)

// Fault makes operations fail, stall, or both.
type Fault struct {
	Ops Op // which operations; 0 is OpAny
	// Match is a pattern for path.Match. It is compared with the whole path if it contains a slash, otherwise with the
	// last name. An empty one matches everything. An open file is matched by the name under which it was opened, and a
	// rename by the old name.
	Match string
	Skip  int // how many matching operations succeed first
	Count int // how many operations fail after that; 0 means one, and a negative number means all
	// Err is the error that they return, in a *fs.PathError. nil is syscall.EIO, or no error if
	// there is a Delay. A failing write may write any part of its bytes. A failing sync loses dirty
	// sectors permanently. Any other failing operation does nothing.
	Err   error
	Delay time.Duration // how much longer the operation takes: see TakeStall
}

// Injected is an active fault.
type Injected struct {
	m     *Mem
	fault Fault
	skip  int
	left  int // how many more operations the fault affects; negative means unlimited
	fired uint64
}

// Inject adds a fault. If several faults match an operation, the first one decides the error, all
// of them count it, and their delays are added.
func (m *Mem) Inject(f Fault) *Injected {
	if _, err := path.Match(f.Match, ""); err != nil {
		panic("vfs: bad pattern " + f.Match)
	}
	if f.Ops == 0 {
		f.Ops = OpAny
	}
	if f.Count == 0 {
		f.Count = 1
	}
	if f.Err == nil && f.Delay == 0 {
		f.Err = syscall.EIO
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	i := &Injected{m: m, fault: f, skip: f.Skip, left: f.Count}
	m.faults = append(m.faults, i)
	return i
}

// Fired returns how many operations the fault has affected. A test should check that it is not 0.
func (i *Injected) Fired() uint64 {
	i.m.mu.Lock()
	defer i.m.mu.Unlock()
	return i.fired
}

// Remove removes the fault. Crash and Kill leave it in place.
func (i *Injected) Remove() {
	i.m.mu.Lock()
	defer i.m.mu.Unlock()
	i.left = 0
	i.m.dropSpent()
}

func (m *Mem) dropSpent() {
	kept := m.faults[:0]
	for _, i := range m.faults {
		if i.left != 0 {
			kept = append(kept, i)
		}
	}
	clear(m.faults[len(kept):])
	m.faults = kept
}

// hits reports whether the fault affects an operation. It counts the matching ones that Fault.Skip
// leaves out.
func (i *Injected) hits(op Op, name string) bool {
	if i.fault.Ops&op == 0 {
		return false
	}
	if i.fault.Match != "" {
		if !strings.Contains(i.fault.Match, "/") {
			name = path.Base(name)
		}
		if ok, _ := path.Match(i.fault.Match, name); !ok {
			return false
		}
	}
	if i.skip > 0 {
		i.skip--
		return false
	}
	return true
}

// Hook is called at the beginning of every operation on an open file or a name, before the
// operation has any effect. No lock is held: the hook may clone the disk, or block until a test
// lets the operation continue. delay is how much longer faults make the operation.
type Hook func(op Op, name string, delay time.Duration)

// SetHook sets the hook; nil removes it.
func (m *Mem) SetHook(h Hook) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.hook = h
}

// TakeStall returns by how much faults have delayed operations since the last call. Nothing here sleeps. The simulator
// calls TakeStall after each step of an actor, and does not step that actor again until that much simulated time has
// passed. A test with goroutines can block in the hook instead.
func (m *Mem) TakeStall() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	d := m.stalled
	m.stalled = 0
	return d
}

// enter begins an operation. It returns the error of a fault, if one matches. In any case m.mu is
// locked afterwards, and the caller must unlock it.
func (m *Mem) enter(op Op, name string) (err error) {
	m.mu.Lock()
	return m.begin(op, name)
}

// begin is enter for a caller that holds m.mu. It unlocks m.mu while the hook runs.
func (m *Mem) begin(op Op, name string) (err error) {
	m.stats.count(op)
	var delay time.Duration
	if len(m.faults) > 0 {
		spent, clean := false, cleanPath(name)
		for _, i := range m.faults {
			if !i.hits(op, clean) {
				continue
			}
			i.fired++
			if i.left > 0 {
				i.left--
			}
			spent = spent || i.left == 0
			delay += i.fault.Delay
			if i.fault.Delay > 0 {
				m.stats.Stalls++
			}
			if err == nil && i.fault.Err != nil {
				err = i.fault.Err
				m.stats.failed(op)
			}
		}
		if spent {
			m.dropSpent()
		}
	}
	m.stalled += delay
	if h := m.hook; h != nil {
		m.mu.Unlock()
		h(op, name, delay)
		m.mu.Lock()
	}
	return err
}

// MemStats counts the operations on a disk, and the faults. Crashes do not reset it.
type MemStats struct {
	Reads, Writes, Syncs, DirSyncs                     uint64
	BytesWritten                                       uint64
	FailedReads, FailedWrites, FailedSyncs, FailedElse uint64 // by injected faults; a failed SyncDir is among FailedSyncs
	NoSpace                                            uint64 // writes that failed because the disk was full
	SentSpoiled                                        uint64 // writes and truncations of bytes that the kernel was still sending to a slow client
	Stalls, BitFlips                                   uint64
	Crashes, Kills                                     uint64
	Cut                                                CutReport // of all power cuts together
}

func (s *MemStats) count(op Op) {
	switch op {
	case OpRead:
		s.Reads++
	case OpWrite:
		s.Writes++
	case OpSync:
		s.Syncs++
	case OpSyncDir:
		s.DirSyncs++
	}
}

func (s *MemStats) failed(op Op) {
	switch op {
	case OpRead:
		s.FailedReads++
	case OpWrite:
		s.FailedWrites++
	case OpSync, OpSyncDir:
		s.FailedSyncs++
	default:
		s.FailedElse++
	}
}

// Stats returns the counts so far.
func (m *Mem) Stats() MemStats {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.stats
}

// FlipBit inverts one bit (0 to 7) of the byte at off, both on the disk and for readers. No
// operation returns an error because of it.
func (m *Mem) FlipBit(name string, off int64, bit uint) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	ino, err := m.find(name)
	if err == nil && (ino.isDir() || off < 0 || off >= ino.data.size) {
		err = syscall.EINVAL
	}
	if err != nil {
		return pathErr("flip", name, err)
	}
	ino.data.flip(off, bit)
	m.stats.BitFlips++
	return nil
}

// DropCaches makes readers see the disk's content instead of the sectors that a failed sync has
// lost. That happens when the kernel evicts the pages some time later.
func (m *Mem) DropCaches() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.root.eachFile(func(d *fileData) { d.dropCache() })
}
