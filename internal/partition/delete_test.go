package partition

import (
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"testing"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/storage/wal"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// leavingHost is a Host whose replicas take some time to stop.
type leavingHost struct {
	idleHost
	known   map[uint64]bool
	stopped func() // of the replica that is stopping
	removed []uint64
}

func (h *leavingHost) Checkpoint(group uint64) (wal.Checkpoint, bool, error) {
	return wal.Checkpoint{Index: 1, Term: 1}, h.known[group], nil
}

func (h *leavingHost) Unregister(_ string, _ int32, done func()) error {
	h.stopped = done
	return nil
}

func (h *leavingHost) Remove(group uint64, done func(error)) {
	h.removed = append(h.removed, group)
	done(nil)
}

// A partition that is being deleted is not flushed first, because other groups wait for the applier
// that closes it.
func TestWhatIsDeletedIsNotFlushed(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	c.fillAll(60)
	nd := c.nodes[0]
	before := nd.fs.Stats()
	if err := nd.m.Delete(testGroup); err != nil {
		t.Fatal(err)
	}
	if after := nd.fs.Stats(); after.Syncs != before.Syncs || after.DirSyncs != before.DirSyncs {
		t.Errorf("%d syncs, %d of directories", after.Syncs-before.Syncs, after.DirSyncs-before.DirSyncs)
	}
	c.settle()
	if names, err := nd.fs.List(nd.m.cfg.Dir); err != nil || len(names) != 0 {
		t.Errorf("left: %v (%v)", names, err)
	}
}

// A replica's log is removed only after the replica has stopped, even if DeleteLogs is called
// before that because no topic names the log any more.
func TestALogStaysUntilItsReplicaHasStopped(t *testing.T) {
	m, _, _ := idleManager(t, 0)
	h := &leavingHost{known: map[uint64]bool{}}
	m.cfg.Host = h
	r := metadata.Replica{ID: 1, Dir: uuid.UUID{1}}
	p := &metadata.Partition{Group: 7, Replicas: []metadata.Replica{r}}
	if err := m.Open(&metadata.Topic{Name: "t"}, p, r); err != nil {
		t.Fatal(err)
	}
	h.known[7] = true
	if m.DeleteLogs([]uint64{7}, nil); len(h.removed) > 0 {
		t.Fatalf("removed %v under the replica that uses it", h.removed)
	}
	if err := m.Delete(7); err != nil {
		t.Fatal(err)
	}
	m.DeleteLogs([]uint64{7}, nil)
	if len(h.removed) > 0 {
		t.Fatalf("groups %v were removed while the replica runs", h.removed)
	}
	h.stopped()
	if !slices.Equal(h.removed, []uint64{7}) {
		t.Fatalf("groups %v were removed after the replica stopped", h.removed)
	}
	// Later the log is removed like any that has no replica.
	if m.DeleteLogs([]uint64{7}, nil); len(h.removed) != 2 {
		t.Errorf("groups %v were removed", h.removed)
	}
}

// A topic is created again while the directory of the deleted one is removed. The new one's
// directory must exist after that.
func TestATopicIsMadeAgainWhileItsDirectoryGoes(t *testing.T) {
	long.TestOrRace(t)
	m := &Manager{cfg: ManagerConfig{FS: vfs.OS{}, Logger: slog.New(slog.DiscardHandler)}}
	topic := filepath.Join(t.TempDir(), "t")
	dir := func(i int) string { return filepath.Join(topic, fmt.Sprintf("0.%d", i)) }
	if err := m.makeDir(filepath.Join(dir(0), "0")); err != nil {
		t.Fatal(err)
	}
	for i := range 3000 {
		var both sync.WaitGroup
		both.Go(func() {
			if err := m.cfg.FS.RemoveAll(dir(i)); err != nil {
				t.Error(err)
			}
			m.removeIfEmpty(filepath.Dir(dir(i)))
		})
		err := m.makeDir(filepath.Join(dir(i+1), "0"))
		both.Wait()
		if err != nil {
			t.Fatalf("round %d: %v", i, err)
		}
	}
}
