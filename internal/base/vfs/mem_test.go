package vfs

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"runtime"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/testutil/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// durableFile returns an open file whose name and content are durable.
func durableFile(t *testing.T, m *Mem, name string, content []byte) File {
	t.Helper()
	f := must(m.Create(name))
	_, err := f.WriteAt(content, 0)
	check(t, err)
	check(t, f.Sync())
	check(t, m.SyncDir("/"))
	return f
}

// content reads all of name.
func content(t *testing.T, m *Mem, name string) []byte {
	t.Helper()
	b, err := ReadFile(m, name, 1<<30)
	check(t, err)
	return b
}

func sectors(fill ...byte) []byte {
	var b []byte
	for _, f := range fill {
		b = append(b, bytes.Repeat([]byte{f}, sectorSize)...)
	}
	return b
}

func TestPowerCutKeepsWhatWasSynced(t *testing.T) {
	m := NewMem(1)
	want := sectors(1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11)
	durableFile(t, m, "f", want)
	for seed := range uint64(200) {
		if got := content(t, m.CrashClone(seed), "f"); !bytes.Equal(got, want) {
			t.Fatalf("seed %d: a synced file changed", seed)
		}
	}
	if rep := m.Crash(3); rep != (CutReport{}) {
		t.Errorf("a power cut with nothing unsynced reports %+v", rep)
	}
	if got := content(t, m, "f"); !bytes.Equal(got, want) {
		t.Error("a synced file changed in Crash")
	}
}

// Of an unsynced overwrite, any of the sectors may survive, in every combination, but never half a
// sector.
func TestPowerCutTearsUnsyncedWritesBySector(t *testing.T) {
	m := NewMem(1)
	f := durableFile(t, m, "f", sectors(1, 1, 1, 1))
	_, err := f.WriteAt(sectors(2, 2), sectorSize)
	check(t, err)
	seen := map[string]int{}
	for seed := range uint64(300) {
		got := content(t, m.CrashClone(seed), "f")
		if len(got) != 4*sectorSize {
			t.Fatalf("seed %d: %d bytes", seed, len(got))
		}
		var s []byte
		for i := 0; i < len(got); i += sectorSize {
			if !bytes.Equal(got[i:i+sectorSize], bytes.Repeat(got[i:i+1], sectorSize)) {
				t.Fatalf("seed %d: a sector was torn", seed)
			}
			s = append(s, '0'+got[i])
		}
		seen[string(s)]++
	}
	for _, want := range []string{"1111", "1221", "1211", "1121"} {
		if seen[want] == 0 {
			t.Errorf("300 power cuts never left %s; they left %v", want, seen)
		}
	}
	if len(seen) != 4 {
		t.Errorf("impossible outcomes among %v", seen)
	}
	if got := content(t, m.CrashCloneWith(LoseUnsynced()), "f"); !bytes.Equal(got, sectors(1, 1, 1, 1)) {
		t.Error("LoseUnsynced kept something")
	}
	c := m.CrashCloneWith(KeepUnsynced())
	if got := content(t, c, "f"); !bytes.Equal(got, sectors(1, 2, 2, 1)) {
		t.Error("KeepUnsynced lost something")
	}
	if cut := c.Stats().Cut; cut.SectorsKept != 2 || cut.SectorsLost != 0 {
		t.Errorf("report %+v, want 2 sectors kept", cut)
	}
}

// A file that has grown may have the old length, the new one, or one between them. Bytes that are
// not on the disk read as zeros.
func TestPowerCutLeavesAnyLengthOfAGrownFile(t *testing.T) {
	m := NewMem(1)
	f := durableFile(t, m, "f", sectors(1))
	_, err := f.WriteAt(sectors(2, 2, 2), sectorSize)
	check(t, err)
	seen := map[string]bool{}
	for seed := range uint64(500) {
		got := content(t, m.CrashClone(seed), "f")
		if !bytes.Equal(got[:sectorSize], sectors(1)) {
			t.Fatal("the synced part changed")
		}
		var s []byte
		for i := 0; i < len(got); i += sectorSize {
			s = append(s, '0'+got[i])
		}
		seen[string(s)] = true
	}
	for _, want := range []string{"1", "12", "122", "1222", "1000", "1002", "1020", "10"} {
		if !seen[want] {
			t.Errorf("no power cut left %s", want)
		}
	}
	if n := m.CrashCloneWith(LoseUnsynced()).Stats().Cut.LengthsLost; n != 1 {
		t.Errorf("the report counts %d lost lengths, want 1", n)
	}
	check(t, f.SyncData())
	if got := content(t, m.CrashCloneWith(LoseUnsynced()), "f"); !bytes.Equal(got, sectors(1, 2, 2, 2)) {
		t.Error("SyncData did not make the length durable")
	}
}

// An unsynced truncation may survive or not. If it has not, nothing that was written beyond it
// afterwards has survived. If it has, none of the old bytes beyond it are left.
func TestPowerCutOrdersTruncationBeforeWhatFollows(t *testing.T) {
	m := NewMem(1)
	f := durableFile(t, m, "f", sectors(1, 1, 1))
	check(t, f.Truncate(sectorSize))
	_, err := f.WriteAt(sectors(2, 2, 2), 2*sectorSize)
	check(t, err)
	seen := map[string]bool{}
	for seed := range uint64(500) {
		var s []byte
		for got := content(t, m.CrashClone(seed), "f"); len(got) > 0; got = got[sectorSize:] {
			s = append(s, '0'+got[0])
		}
		seen[string(s)] = true
	}
	for s := range seen {
		switch s {
		case "111", "1", "10", "100", "102", "1000", "1002", "1020", "1022", "10000", "10002", "10020", "10022", "10200", "10202", "10220", "10222":
		default:
			t.Errorf("impossible outcome %s", s)
		}
	}
	for _, want := range []string{"111", "1", "10222"} {
		if !seen[want] {
			t.Errorf("no power cut left %s; seen %v", want, seen)
		}
	}
}

// When a truncated file grows again, the new part reads as zeros, also after a power cut.
func TestTruncateWithinASector(t *testing.T) {
	m := NewMem(1)
	f := durableFile(t, m, "f", sectors(1, 1))
	check(t, f.Truncate(100))
	check(t, f.Truncate(2*sectorSize))
	want := append(bytes.Repeat([]byte{1}, 100), make([]byte, 2*sectorSize-100)...)
	if got := content(t, m, "f"); !bytes.Equal(got, want) {
		t.Fatal("old bytes came back")
	}
	check(t, f.Sync())
	if got := content(t, m.CrashCloneWith(LoseUnsynced()), "f"); !bytes.Equal(got, want) {
		t.Fatal("old bytes came back after a power cut")
	}
}

func TestKillKeepsWhatThePageCacheHolds(t *testing.T) {
	m := NewMem(1)
	f := durableFile(t, m, "f", sectors(1))
	l := must(m.Lock("LOCK"))
	_, err := f.WriteAt(sectors(2), 0)
	check(t, err)
	must(m.Create("unsynced name")).Close()
	m.Kill()
	if got := content(t, m, "f"); !bytes.Equal(got, sectors(2)) {
		t.Fatal("kill -9 lost a write")
	}
	if names := must(m.List("/")); !slices.Equal(names, []string{"LOCK", "f", "unsynced name"}) {
		t.Fatalf("after kill -9: %v", names)
	}
	if _, err := f.ReadAt(make([]byte, 1), 0); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("a handle survived its process: %v", err)
	}
	if err := l.Close(); !errors.Is(err, fs.ErrClosed) {
		t.Errorf("a lock survived its process: %v", err)
	}
	must(m.Lock("LOCK"))
	m.CrashWith(LoseUnsynced())
	if got := content(t, m, "f"); !bytes.Equal(got, sectors(1)) {
		t.Error("kill -9 made an unsynced write durable")
	}
	if names := must(m.List("/")); !slices.Equal(names, []string{"f"}) {
		t.Errorf("after the power cut: %v", names)
	}
}

func TestCrashKillsHandlesAndReleasesLocks(t *testing.T) {
	m := NewMem(1)
	f := durableFile(t, m, "f", sectors(1))
	l := must(m.Lock("f"))
	m.Crash(1)
	_, rerr := f.ReadAt(make([]byte, 1), 0)
	_, werr := f.WriteAt(sectors(9), 0)
	_, verr := f.WriteVecAt([][]byte{sectors(9)}, 0)
	for i, err := range []error{rerr, werr, verr, f.Sync(), f.SyncData(), f.Truncate(0), f.StartWriteback(0, 1), f.Close(), l.Close()} {
		if !errors.Is(err, fs.ErrClosed) {
			t.Errorf("operation %d after the crash: %v, want fs.ErrClosed", i, err)
		}
	}
	if got := content(t, m, "f"); !bytes.Equal(got, sectors(1)) {
		t.Error("a dead handle wrote")
	}
	must(m.Lock("f"))
}

func TestCrashCloneLeavesTheOriginalAlone(t *testing.T) {
	m := NewMem(1)
	f := durableFile(t, m, "f", sectors(1, 1))
	_, err := f.WriteAt(sectors(2), 0)
	check(t, err)
	c := m.CrashCloneWith(KeepUnsynced())
	_, err = f.WriteAt(sectors(3, 3), 0)
	check(t, err)
	cf := must(c.OpenReadWrite("f"))
	_, err = cf.WriteAt(sectors(4), sectorSize)
	check(t, err)
	if got := content(t, m, "f"); !bytes.Equal(got, sectors(3, 3)) {
		t.Error("the clone's write reached the original")
	}
	if got := content(t, c, "f"); !bytes.Equal(got, sectors(2, 4)) {
		t.Error("the original's write reached the clone")
	}
}

// After StartWriteback and a power cut, a sector may hold any version since the last sync.
func TestPowerCutMayLeaveAnIntermediateVersion(t *testing.T) {
	seen := map[byte]bool{}
	for seed := range uint64(200) {
		m := NewMem(seed)
		f := durableFile(t, m, "f", sectors(1))
		for v := byte(2); v <= 4; v++ {
			_, err := f.WriteAt(sectors(v), 0)
			check(t, err)
			check(t, f.StartWriteback(0, sectorSize))
		}
		seen[content(t, m.CrashClone(seed), "f")[0]] = true
	}
	for v := byte(1); v <= 4; v++ {
		if !seen[v] {
			t.Errorf("version %d never survived", v)
		}
	}
}

// The same is true without StartWriteback, because the kernel may write dirty pages at any time.
func TestKernelWritesBackUnasked(t *testing.T) {
	seen := map[byte]bool{}
	for seed := range uint64(300) {
		m := NewMem(seed)
		f := durableFile(t, m, "f", sectors(1))
		for v := byte(2); v <= 4; v++ {
			_, err := f.WriteAt(sectors(v), 0)
			check(t, err)
		}
		seen[content(t, m.CrashClone(seed), "f")[0]] = true
	}
	if !seen[1] || !seen[4] || !seen[2] && !seen[3] {
		t.Errorf("versions that survived: %v; want the first, the last and one between", seen)
	}
}

// A sector that a failed sync has lost becomes dirty when it is written again. DropCaches then
// leaves it alone, and the next sync makes it durable. That is also true of zeros, written where a
// truncation was lost.
func TestALostSectorIsDurableOnceWrittenAgain(t *testing.T) {
	m := NewMem(1)
	f := durableFile(t, m, "f", bytes.Repeat([]byte{1}, 4*pageSize))
	fail := func() {
		t.Helper()
		m.Inject(Fault{Ops: OpSync})
		if err := f.Sync(); err == nil {
			t.Fatal("the fault did not fire")
		}
	}
	two := bytes.Repeat([]byte{2}, pageSize)
	_, err := f.WriteAt(two, 0)
	check(t, err)
	fail()
	_, err = f.WriteAt(two, 0)
	check(t, err)
	m.DropCaches()
	if !bytes.Equal(content(t, m, "f")[:pageSize], two) {
		t.Error("eviction took a dirty page")
	}
	check(t, f.Sync())
	if !bytes.Equal(content(t, m.CrashCloneWith(LoseUnsynced()), "f")[:pageSize], two) {
		t.Error("what was written again is not durable")
	}
	check(t, f.Truncate(0))
	fail()
	_, err = f.WriteAt(make([]byte, 4*pageSize), 0)
	check(t, err)
	check(t, f.Sync())
	if !bytes.Equal(content(t, m.CrashCloneWith(LoseUnsynced()), "f"), make([]byte, 4*pageSize)) {
		t.Error("zeros written over a lost truncation are not durable")
	}
}

// A file of 64 MiB that was filled with zeros takes little memory, and so does each small write and
// sync of it.
func TestPreallocatedFilesAreCheap(t *testing.T) {
	m := NewMem(1)
	f := durableFile(t, m, "wal", nil)
	zeros := make([]byte, 1<<20)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for i := range int64(64) {
		_, err := f.WriteAt(zeros, i<<20)
		check(t, err)
	}
	check(t, f.Sync())
	if m.Used() != 64<<20 {
		t.Errorf("%d bytes used, want 64 MiB", m.Used())
	}
	for i := range int64(1000) {
		_, err := f.WriteAt(sectors(byte(i+1)), i*sectorSize)
		check(t, err)
		check(t, f.SyncData())
	}
	for seed := range uint64(10) {
		m.CrashClone(seed)
	}
	runtime.ReadMemStats(&after)
	if got := after.TotalAlloc - before.TotalAlloc; got > 16<<20 {
		t.Errorf("%d bytes allocated", got)
	}
}

// The same calls with the same seed leave the same disk, also with power cuts and faults.
func TestMemRepeatsExactly(t *testing.T) {
	run := func() string {
		m := NewMem(5)
		r := rand.New(rand.NewPCG(6, 6))
		check(t, m.MkdirAll("d"))
		m.Inject(Fault{Ops: OpWrite | OpSync, Skip: 20, Count: 10})
		var out string
		for round := range uint64(5) {
			for range 100 {
				name := fmt.Sprintf("d/%d", r.IntN(8))
				f, err := m.OpenReadWrite(name)
				if err != nil {
					f = must(m.Create(name))
				}
				b := bytes.Repeat([]byte{byte(r.Uint32())}, r.IntN(3000))
				n, err := f.WriteAt(b, int64(r.IntN(5000)))
				out += fmt.Sprint(n, err)
				if r.IntN(3) == 0 {
					out += fmt.Sprint(f.Sync())
				}
				check(t, f.Close())
				if r.IntN(10) == 0 {
					check(t, m.Rename(name, fmt.Sprintf("d/%d", r.IntN(8))))
				}
			}
			out += fmt.Sprint(m.Crash(round))
			check(t, m.MkdirAll("d"))
			out += tree(t, m, "/")
		}
		return out
	}
	first := run()
	for range 3 {
		if run() != first {
			t.Fatal("two runs from one seed differ")
		}
	}
}

func TestMemConcurrentUse(t *testing.T) {
	m := NewMem(1)
	f := durableFile(t, m, "shared", bytes.Repeat([]byte{0}, 8*pageSize))
	var wg sync.WaitGroup
	for w := range 4 {
		wg.Go(func() {
			own := must(m.Create(fmt.Sprint("own", w)))
			for i := range 200 {
				b := bytes.Repeat([]byte{byte(w + 1)}, pageSize)
				if _, err := f.WriteAt(b, int64(w)*pageSize); err != nil {
					t.Error(err)
				}
				if _, err := f.ReadAt(b, int64(w)*pageSize); err != nil || b[0] != byte(w+1) || b[pageSize-1] != byte(w+1) {
					t.Errorf("read %v, %v", b[0], err)
				}
				if i%20 == 0 {
					if err := errors.Join(f.SyncData(), own.Sync(), m.SyncDir("/")); err != nil {
						t.Error(err)
					}
					c := m.CrashClone(uint64(i))
					if _, err := c.Stat("shared"); err != nil {
						t.Error(err)
					}
				}
			}
			if err := own.Close(); err != nil {
				t.Error(err)
			}
		})
	}
	wg.Wait()
	if _, err := f.ReadAt(make([]byte, 1), 8*pageSize); !errors.Is(err, io.EOF) {
		t.Errorf("the file grew: %v", err)
	}
}

// The kernel sends parts of files from the page cache. A slow client may get them minutes later.
func TestWritesOverWhatIsBeingSentAreCounted(t *testing.T) {
	for _, c := range []struct {
		name string
		do   func(m *Mem, now *time.Time)
		want uint64
	}{
		{"other bytes", func(*Mem, *time.Time) {}, 1},
		{"after a restart of the process", func(m *Mem, _ *time.Time) { m.Kill() }, 1},
		{"after a power cut", func(m *Mem, _ *time.Time) { m.CrashWith(KeepUnsynced()) }, 0},
		{"long after", func(_ *Mem, now *time.Time) { *now = now.Add(kernelKeeps + 1) }, 0},
	} {
		m, now := NewMem(1), time.Unix(1e9, 0)
		m.SetNow(func() time.Time { return now })
		f := durableFile(t, m, "/a", sectors('a', 'b'))
		if !Cached(f, 0, sectorSize) {
			t.Fatal("not cached")
		}
		c.do(m, &now)
		f = must(m.OpenReadWrite("/a"))
		for _, w := range []struct {
			b   byte
			off int64
		}{{'a', 0}, {'x', sectorSize}, {'x', 0}} { // the same bytes, others that were not sent, those that were
			if _, err := f.WriteAt([]byte{w.b}, w.off); err != nil {
				t.Fatal(err)
			}
		}
		if got := m.Stats().SentSpoiled; got != c.want {
			t.Errorf("%s: %d writes, want %d", c.name, got, c.want)
		}
	}
}

// Only TruncateSent spares a slow client, and only the bytes that it cuts off may be written again.
func TestTruncationsOfWhatIsBeingSentAreCounted(t *testing.T) {
	m := NewMem(1)
	f := durableFile(t, m, "/a", sectors('a', 'b', 'c'))
	if !Cached(f, 0, 3*sectorSize) {
		t.Fatal("not cached")
	}
	counted := func(err error, want uint64) {
		t.Helper()
		if got := m.Stats().SentSpoiled; err != nil || got != want {
			t.Fatalf("%d changes, want %d: %v", got, want, err)
		}
	}
	counted(f.Truncate(2*sectorSize), 1)
	counted(TruncateSent(f, sectorSize), 1)
	_, err := f.WriteAt([]byte{'x'}, sectorSize)
	counted(err, 1)
	_, err = f.WriteAt([]byte{'x'}, sectorSize-1)
	counted(err, 2)
}
