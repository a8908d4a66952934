package segment

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment/compact"
	"github.com/chronik-go/chronik/internal/storage/segment/files"
	"github.com/chronik-go/chronik/internal/storage/segment/index"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
	"github.com/chronik-go/chronik/internal/testutil/leaktest"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

const (
	dir = "/log"
	t0  = int64(1_700_000_000_000)
	all = math.MaxInt64
)

// With these sizes a block has two batches, and a segment three blocks.
var (
	tiny  = index.Geometry{BlockBytes: 130, PageEntries: 2}
	small = Config{SegmentBytes: 560}
)

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

// history returns n batches from offset 0 on. They have repeated keys, tombstones, timestamps out
// of order, several leader epochs, and aborted transactions that overlap.
func history(n, valueBytes int) (batches [][]byte) {
	var offset int64
	for i := range int64(n) {
		ts := t0 + 10*i - i%4*13
		b := record.NewBuilder().Add(ts, fmt.Append(nil, i%5), make([]byte, valueBytes))
		if i%3 == 0 {
			b.Add(ts+1, fmt.Append(nil, "k", i), nil)
		} else {
			b.Add(ts-1, []byte("x"), []byte{1})
		}
		if i%9 == 4 || i%9 == 5 {
			b.Transactional, b.ProducerID, b.ProducerEpoch, b.BaseSequence = true, i, 0, 0
		}
		batch := must(b.Build())
		switch i % 9 {
		case 6:
			batch = must((&record.Marker{ProducerID: i - 1, First: offset - 2, Stable: offset - 4}).Batch(ts))
		case 8:
			batch = must((&record.Marker{ProducerID: i - 4, First: offset - 7, Stable: offset + 1}).Batch(ts))
		}
		record.SetOffset(batch, offset, int32(1+i/7*2))
		batches, offset = append(batches, batch), endOf(batch)
	}
	return batches
}

func header(b []byte) record.Header { return must(record.ParseHeader(b)) }
func endOf(b []byte) int64          { return header(b).LastOffset() + 1 }

// disk is a simulated disk with bytes that can't be read until their file is removed.
type disk struct {
	*vfs.Mem
	unreadable sync.Map     // of a path to a run
	read       atomic.Int64 // bytes
}

type diskFile struct {
	vfs.File
	d *disk
}

func (d *disk) OpenReadWrite(name string) (vfs.File, error) {
	f, err := d.Mem.OpenReadWrite(name)
	return diskFile{f, d}, err
}

func (d *disk) Open(name string) (vfs.File, error) {
	f, err := d.Mem.Open(name)
	return diskFile{f, d}, err
}

func (d *disk) Remove(name string) error {
	d.unreadable.Delete(name)
	return d.Mem.Remove(name)
}

func (f diskFile) ReadAt(b []byte, off int64) (int, error) {
	if bad, ok := f.d.unreadable.Load(f.Name()); ok && off < bad.(run).to && bad.(run).from < off+int64(len(b)) {
		return 0, syscall.EIO
	}
	f.d.read.Add(int64(len(b)))
	return f.File.ReadAt(b, off)
}

// WriteAt fails within an unreadable sector, which the kernel would have to read first.
func (f diskFile) WriteAt(b []byte, off int64) (int, error) {
	if bad, ok := f.d.unreadable.Load(f.Name()); ok && bad.(run).from < off && off < bad.(run).to {
		return 0, syscall.EIO
	}
	return f.File.WriteAt(b, off)
}

// put gives a file other bytes, also for those who have it open.
func (d *disk) put(path string, b []byte) {
	f := must(d.Create(path))
	must(f.WriteAt(b, 0))
	check(f.Close())
}

func (d *disk) get(path string) []byte { return must(vfs.ReadFile(d.Mem, path, 1<<30)) }

// replica plays the partition and the write-ahead log of one Log.
type replica struct {
	*Log
	disk    *disk
	saved   []byte // the durable manifest
	changed atomic.Bool
	pool    *extent.Pool // of the last extent
	clock   *clock.Sim   // begins at t0 with each start

	// If these are set, they take the place of disk, dir and small.
	fs     vfs.FS
	path   string
	config Config
	buffer *Buffer // nil: every append is written
}

var ids atomic.Uint64

func newReplica(g index.Geometry, start int64) *replica {
	m := manifest.New(0, start)
	m.Geometry = g
	return open(vfs.NewMem(1), m.Append(nil))
}

// inMemory returns an empty log with a server's geometry. Its files show the simulated page cache,
// which a diskFile hides.
func inMemory(cfg Config) *replica {
	mem := vfs.NewMem(1)
	return (&replica{disk: &disk{Mem: mem}, saved: manifest.New(0, 0).Append(nil), fs: mem, config: cfg.WithDefaults()}).restart()
}

// onDisk is inMemory for the operating system's files. Close the log before a restart.
func onDisk(t testing.TB, cfg Config) *replica {
	r := inMemory(cfg)
	r.fs, r.path = vfs.OS{}, t.TempDir()
	t.Cleanup(func() { r.Close() })
	return r.restart()
}

func open(mem *vfs.Mem, saved []byte) *replica {
	return (&replica{disk: &disk{Mem: mem}, saved: saved}).restart()
}

// restart opens the log as after kill -9.
func (r *replica) restart() *replica { return r.restartWith(must(manifest.Decode(r.saved))) }

func (r *replica) restartWith(m *manifest.Manifest) *replica {
	r.disk.Kill()
	r.clock = clock.NewSim(time.UnixMilli(t0))
	env := Env{
		Files: files.NewCache(cmp.Or[vfs.FS](r.fs, r.disk), 16), Clock: r.clock, Logger: slog.New(slog.DiscardHandler),
		NewID: func() uint64 { return ids.Add(1) }, Changed: func() { r.changed.Store(true) },
		Buffer: r.buffer,
	}
	r.Log = must(Open(env, cmp.Or(r.path, dir), cmp.Or(r.config, small), m))
	return r
}

func (r *replica) afterPowerCut() *replica {
	return open(r.disk.CrashCloneWith(vfs.LoseUnsynced()), r.saved)
}

func (r *replica) append(batches ...[]byte) *replica {
	for _, b := range batches {
		check(r.Append(b, extent.Location{}, false))
	}
	return r
}

func (r *replica) checkpoint() *replica {
	r.changed.Store(false)
	c := must(r.Flush())
	r.saved = c.Append(nil)
	check(r.Durable(c))
	return r
}

// oldFile is written over by the next extent, if it exists.
const oldFile = "/old"

// extent writes batches to a new extent, and appends the first committed ones.
func (r *replica) extent(batches [][]byte, committed int) *extent.File {
	check(r.disk.MkdirAll("/wal"))
	r.pool = extent.NewPool(extent.Config{
		FS: r.disk.Mem, Dir: "/wal", Clock: r.env.Clock, Number: func() uint32 { return uint32(ids.Add(1)) }, TidyAfter: func(time.Duration) {},
		MostReuse: 1 << 20,
	})
	if _, err := r.disk.Stat(oldFile); err == nil {
		must(r.pool.Take()) // an idle pool wants no files
		r.pool.Reuse(oldFile, time.Time{})
	}
	x := must(r.pool.Take())
	x.Stage(slices.Concat(batches...))
	must(x.Write(extent.Buffered))
	at := extent.Location{File: x}
	for _, b := range batches[:committed] {
		check(r.Append(b, at, false))
		at.Off += int64(len(b))
	}
	return x
}

func (r *replica) pass(limit int64) *compact.Pass {
	return r.Clean(compact.Options{Limit: limit, Now: time.UnixMilli(t0), DeleteRetention: time.Hour, Map: compact.NewOffsetMap(1 << 16), MaxInflated: 1 << 20})
}

func finish(p *compact.Pass) (err error) {
	defer p.Abort()
	for done := false; !done && err == nil; {
		done, err = p.Step(200)
	}
	return err
}

func (r *replica) scrub() (sum uint64) {
	for s := r.Scrub(0, all); ; {
		out := must(s.Step(400))
		if sum += out.Sum; out.Done {
			return sum
		}
	}
}

// complete drives a repair as package integrity is to. It asks the peers in turn.
func complete(x *Repair, peers ...*replica) error {
	defer x.Abort()
	for !x.Done() {
		from, to, err := x.Copy(400)
		for i := 0; from < to && i < len(peers) && (i == 0 || err != nil); i++ {
			b, next, failed := peers[i].Read(Request{Offset: from, Limit: to, MaxBytes: 200})
			if err = failed; err == nil {
				err = x.Append(b, next, peers[i].State().Cleaning)
			}
		}
		if err != nil {
			return err
		}
	}
	return x.Commit()
}

func (r *replica) heal(peers ...*replica) (err error) {
	r.scrub()
	for _, d := range r.Damage() {
		err = errors.Join(err, complete(must(r.Repair(d.From)), peers...))
	}
	return err
}

func (r *replica) paths() (paths []string) {
	for _, name := range must(r.disk.List(dir)) {
		paths = append(paths, dir+"/"+name)
	}
	return paths
}

// tidy returns an error if the directory has other files or sizes than the manifest says.
func (r *replica) tidy() error {
	var want []string
	for _, row := range must(manifest.Decode(r.saved)).Rows {
		log := dir + "/" + files.Name(row.Base, row.Ext(manifest.Log))
		if want = append(want, log); row.Tail.Number > 0 {
			want = append(want, dir+"/"+files.Name(row.Base, row.Ext(manifest.Seal)))
		}
		if n := must(r.disk.Stat(log)).Size; n != row.End.Pos {
			return fmt.Errorf("%s has %d bytes, want %d", log, n, row.End.Pos)
		}
	}
	if !slices.Equal(r.paths(), want) {
		return fmt.Errorf("files %v, want %v", r.paths(), want)
	}
	return nil
}
