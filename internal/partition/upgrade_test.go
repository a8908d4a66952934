package partition

import (
	"encoding/gob"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/partition/store"
	"github.com/chronik-go/chronik/internal/storage/migrate"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
	"github.com/chronik-go/chronik/internal/storage/wal"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/testenv"
)

// writeDisks names a fixture to write. testdata/disks-COMMIT.zst has the disks of a release's servers that
// were killed, or lost power, at random moments of the histories that everyCut plays. -partition.writedisks
// writes such a file with this release, for the tests of later ones.
var writeDisks = flag.String("partition.writedisks", "", "a file to which TestWriteDisks writes")

// savedDisk is the content of a disk, with the history of the log on it.
type savedDisk struct {
	Where     string
	Dirs      []string
	Files     []savedFile
	States    []savedState
	Acked     int
	Committed uint64
	Votes     [2]uint64
}

type savedFile struct {
	Name string
	Data []byte
	Same int // the number, from 1, of the file to which this name is a hard link; 0: none
}

type savedState struct {
	Term, Vote uint64
	Entries    []*raftpb.Entry
}

// load returns the disk, with everything on it synced, and its history.
func (d *savedDisk) load(t testing.TB, seed uint64) (*vfs.Mem, history) {
	t.Helper()
	disk := vfs.NewMem(seed)
	must := func(errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	for _, dir := range d.Dirs {
		must(disk.MkdirAll(dir))
	}
	for _, f := range d.Files {
		if f.Same > 0 {
			must(disk.Link(d.Files[f.Same-1].Name, f.Name))
			continue
		}
		file, err := disk.Create(f.Name)
		must(err)
		_, err = file.WriteAt(f.Data, 0)
		must(err, file.Sync(), file.Close())
	}
	for _, dir := range append(d.Dirs, "/") {
		must(disk.SyncDir(dir))
	}
	h := history{acked: d.Acked, committed: d.Committed, votes: d.Votes}
	for _, st := range d.States {
		h.states = append(h.states, logged{st.Term, st.Vote, st.Entries})
	}
	return disk, h
}

// save returns what is on a disk, and its history.
func save(t testing.TB, disk *vfs.Mem, h history) (d savedDisk) {
	t.Helper()
	read := func(name string) []byte {
		f, err := disk.Open(name)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		b, err := io.ReadAll(io.NewSectionReader(f, 0, 1<<30))
		if err != nil {
			t.Fatal(err)
		}
		return b
	}
	for dirs := []string{"/"}; len(dirs) > 0; dirs = dirs[1:] {
		names, err := disk.List(dirs[0])
		if err != nil {
			t.Fatal(err)
		}
		for _, name := range names {
			name = path.Join(dirs[0], name)
			if _, err := disk.List(name); err == nil {
				d.Dirs, dirs = append(d.Dirs, name), append(dirs, name)
			} else {
				d.Files = append(d.Files, savedFile{Name: name, Data: read(name)})
			}
		}
	}
	for i := range d.Files { // Names are hard links to one file if a bit flipped through one is seen through the other.
		a := &d.Files[i]
		if len(a.Data) == 0 || a.Same > 0 || disk.FlipBit(a.Name, 0, 0) != nil {
			continue
		}
		for j := i + 1; j < len(d.Files); j++ {
			if b := &d.Files[j]; len(b.Data) == len(a.Data) && read(b.Name)[0] != b.Data[0] {
				b.Same, b.Data = i+1, nil
			}
		}
		if err := disk.FlipBit(a.Name, 0, 0); err != nil {
			t.Fatal(err)
		}
	}
	for _, st := range h.states {
		d.States = append(d.States, savedState{st.term, st.vote, st.entries})
	}
	d.Acked, d.Committed, d.Votes = h.acked, h.committed, h.votes
	return d
}

// planOf returns the plan with the manifest that a start would use.
func (s *solo) planOf(cp wal.Checkpoint) *migrate.Plan {
	files := store.New(store.Config{FS: s.disk, Dir: fmt.Sprint("/topics/t/0.", soloLog)})
	if len(cp.Local) > 0 {
		m, err := manifest.Decode(cp.Local)
		must(s.t, err)
		plan, err := migrate.Resume(s.disk, files.Path(m.Generation), m)
		must(s.t, err)
		return plan
	}
	at, err := Summarize(cp.State)
	must(s.t, err)
	numbers, err := files.Numbers()
	must(s.t, err)
	number, copied, _ := at.Directory(s.self, numbers)
	plan, err := migrate.Read(s.disk, files.Path(number), manifest.New(number, at.Start), at.End, copied)
	must(s.t, err)
	return plan
}

// A server of an earlier release was killed or lost its power. This build starts on its data
// directory, and the power fails before each operation of the file system of this first start.
func TestTheFirstStartAfterAnUpgradeMayFailAnywhere(t *testing.T) {
	long.OneThread(t)
	for _, release := range []string{"d31a3a6", "e197422", "ca231d9d", "e2732a96", "74af6e0f", "4836abab", "3d978c7c", "1ae45391"} {
		t.Run(release, func(t *testing.T) {
			in, err := os.Open("testdata/disks-" + release + ".zst")
			if err != nil {
				t.Fatal(err)
			}
			defer in.Close()
			r, err := zstd.NewReader(in)
			if err != nil {
				t.Fatal(err)
			}
			defer r.Close()
			total, disks := 0, gob.NewDecoder(r)
			for n := uint64(0); ; n++ {
				var d savedDisk
				if err := disks.Decode(&d); errors.Is(err, io.EOF) {
					break
				} else if err != nil {
					t.Fatal(err)
				}
				total += firstStart(t, &d, n)
			}
			if t.Logf("%d power cuts", total); total < long.Or(25, 500) {
				t.Errorf("only %d power cuts", total)
			}
		})
	}
}

func firstStart(t *testing.T, d *savedDisk, seed uint64) (total int) {
	disk, h := d.load(t, seed)
	s, rng := &solo{t: t, disk: disk, self: 100, history: h}, rand.New(rand.NewPCG(seed, 3))
	sampled := !testenv.Seeds(0, 1).Chosen
	some := long.Or(144, 12) // of so many operations one is tried
	disk.SetHook(func(op vfs.Op, name string, _ time.Duration) {
		if op&vfs.OpChanges == 0 || sampled && rng.IntN(some) > 0 {
			return
		}
		total += s.tryCuts(rng, fmt.Sprintf("%s, then before operation %b of %s", d.Where, op, name))
	})
	s.open()
	s.matches(d.Where)
	s.commit(s.committed)
	s.holds(d.Where)
	s.flush()
	s.holds(d.Where)
	disk.SetHook(nil)
	s.close()
	return total
}

// TestWriteDisks writes disks of this release for the tests of later ones.
func TestWriteDisks(t *testing.T) {
	if *writeDisks == "" {
		return
	}
	out, err := os.Create(*writeDisks)
	if err != nil {
		t.Fatal(err)
	}
	defer out.Close()
	w, err := zstd.NewWriter(out, zstd.WithEncoderLevel(zstd.SpeedBestCompression), zstd.WithWindowSize(64<<20))
	if err != nil {
		t.Fatal(err)
	}
	disks := gob.NewEncoder(w)
	for seed := range uint64(60) {
		written := false
		everyCut(t, seed, 40, func(s *solo, rng *rand.Rand, where string) int {
			if written || rng.IntN(200) > 0 {
				return 0
			}
			written = true
			d := save(t, s.disk.CrashCloneWith(vfs.RandomCut(rng.Uint64())), s.history)
			d.Where = where
			if err := disks.Encode(&d); err != nil {
				t.Fatal(err)
			}
			return 1
		})
	}
	if err := w.Close(); err != nil {
		t.Fatal(err)
	}
}
