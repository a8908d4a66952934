package node

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/controller"
	"github.com/chronik-go/chronik/internal/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/vfs"
)

// refusedFor starts a node on a disk, and waits until the node has failed for a reason.
func (n *testNode) refusedFor(reason error, disk vfs.FS) {
	n.t.Helper()
	n.fs = disk
	if err := n.open(); err != nil {
		n.t.Fatal(err)
	}
	select {
	case <-n.Failed():
	case <-n.Ready():
	case <-time.After(bound):
	}
	if !errors.Is(n.Err(), reason) {
		n.t.Fatalf("node %d has the error %v, want %v", n.cfg.ID(), n.Err(), reason)
	}
	n.stop()
}

// A node that has joined loses its disk. It starts with an empty one and is refused. Then a backup
// is put back. The marks of the refused directory must not have replaced those of the real one.
func TestAnOldCopyIsRefusedAfterAnEmptyDirectory(t *testing.T) {
	t.Parallel()
	founder := newTestCluster(t, 1)[0]
	founder.start()
	addr := freePeers(t, 1)[0].Addr
	n := newTestNode(t, 2, func(cfg *config.Node) {
		cfg.Peers, cfg.RaftAddr = slices.Clone(founder.cfg.Peers), addr
	})
	n.start()
	n.stop()
	backup := n.fs.(*vfs.Mem).CrashCloneWith(vfs.LoseUnsynced())
	n.start()
	n.stop()
	n.refusedFor(controller.ErrNodeIdentity, vfs.NewMem(99))
	founder.stop() // a leader of the same term would notice entries that the copy lacks
	founder.start()
	n.refusedFor(bootstrap.ErrOldCopy, backup)
}
