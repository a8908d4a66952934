package node

import (
	"bytes"
	"path/filepath"
	"testing"
	"time"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/storage/extent"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

type oneExtent struct{}

func (oneExtent) Times([]byte) extent.Times { return extent.Times{} }

func (oneExtent) Place([]byte, extent.Times, int64) wal.Placement { return wal.ThisFile }

// A node is killed with a busy group's entries in an extent. The disk has more free space than the
// ballast takes, but the copies of the entries need both.
func TestAStartUsesTheBallastToCopyEntries(t *testing.T) {
	t.Parallel()
	const group, entries, ballast = 1 << 40, 12, 8 << 20
	disk := vfs.NewMem(1)
	n := newTestNode(t, 1)
	n.fs = disk
	n.start()
	n.stop()
	if err := vfs.WriteFileAtomic(disk, filepath.Join(n.cfg.DataDir, "reserve"), bytes.Repeat([]byte{1}, ballast)); err != nil {
		t.Fatal(err)
	}
	l, err := wal.Open(wal.Options{FS: disk, Dir: filepath.Join(n.cfg.DataDir, walName), Clock: clock.NewSim(time.Unix(1e9, 0)), ExtentBytes: 1})
	if err != nil {
		t.Fatal(err)
	}
	g, err := l.Create(group, wal.Checkpoint{Index: 1, Term: 1}, nil)
	if err != nil {
		t.Fatal(err)
	}
	g.SetPlacer(oneExtent{})
	for i := range uint64(entries) {
		l.Append(wal.Write{Group: group, Entries: []*raftpb.Entry{{Index: new(i + 2), Term: new(uint64(1)), Data: make([]byte, 1<<20)}}, Sync: true})
		l.Step()
	}
	disk.Kill()

	disk.SetCapacity(disk.Used() + ballast + 1<<20)
	if err := n.open(); err != nil {
		t.Fatal(err)
	}
	disk.SetCapacity(0)
	n.awaitReady()
}
