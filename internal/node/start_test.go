package node

import (
	"context"
	"log/slog"
	"sync/atomic"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/raft/transport"
	"github.com/chronik-go/chronik/internal/storage/wal"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// dyingPeer is node 2. It dies just after the core has found it connected.
type dyingPeer struct {
	*transport.Client // has no peers
	core              *Core
	dead              atomic.Bool
}

func (p *dyingPeer) Peers() []int32 { return []int32{2} }

func (p *dyingPeer) Connected(node int32) bool {
	if p.dead.Swap(true) {
		return false
	}
	p.core.HandlePeerDown(node)
	return true
}

// A dead node that counts as live would get new replicas, and could not be removed.
func TestAPeerThatDiesDuringTheStartIsNotLive(t *testing.T) {
	t.Parallel()
	n := newTestNode(t, 1)
	n.start()
	id := n.formation.Identity()
	peer := &dyingPeer{Client: n.client}
	n.stop()
	logger := slog.New(slog.DiscardHandler)
	log, err := wal.Open(wal.Options{FS: n.fs, Dir: n.cfg.DataDir + "/" + walName, Clock: clock.System{}, Logger: logger,
		FileBytes: n.cfg.Limits.WALFileBytes, MaxBytes: n.cfg.Limits.WALMaxBytes})
	if err != nil {
		t.Fatal(err)
	}
	defer log.Close()
	peer.core, err = OpenCore(testContext(t), CoreConfig{Config: n.cfg, Identity: id, FS: n.fs, Clock: clock.System{}, WAL: log,
		Peers: peer, Logger: logger, Fail: func(err error) { t.Error(err) }, Tune: &Tuning{Ballast: 1 << 20}})
	if err != nil {
		t.Fatal(err)
	}
	log.Start()
	peer.core.Start()
	defer peer.core.Close()
	if peer.core.view.Live(2) {
		t.Error("the dead node counts as live")
	}
}

// A node is killed after it has renamed its identity, and before it has synced the directory. The
// next start must make the identity durable before a peer can learn it.
func TestAnIdentityThatIsFoundIsMadeDurable(t *testing.T) {
	t.Parallel()
	n := newTestCluster(t, 2)[0] // The cluster does not form, so the identity is not written again.
	disk, dir := n.fs.(*vfs.Mem), n.cfg.DataDir
	hasIdentity := func(disk vfs.FS) bool {
		_, err := bootstrap.ReadIdentity(disk, dir)
		return err == nil
	}
	durable := func() bool { return hasIdentity(disk.CrashCloneWith(vfs.LoseUnsynced())) }
	disk.Inject(vfs.Fault{Ops: vfs.OpSyncDir, Match: dir})
	if err := n.open(); err == nil || durable() || !hasIdentity(disk) {
		t.Fatalf("the first start has left no unsynced identity: %v", err)
	}
	if err := n.open(); err != nil {
		t.Fatal(err)
	}
	if !durable() {
		t.Error("a power cut takes back the identity that the node announces")
	}
}

// While a member is down, a stopping node names the successors itself. One of them is ineligible.
func TestHandOverTriesEachSuccessor(t *testing.T) {
	long.TestOrRace(t)
	t.Parallel()
	nodes := newTestCluster(t, 4, steady)
	startAll(nodes)
	nodes[1].core.Load().balancer.DiskFull(true)
	for _, topic := range []string{"a", "b", "c"} {
		createOn(t, nodes, topic, 1, 2, 3, 4)
	}
	c := nodes[0].core.Load()
	nodes[3].stop()
	poll.Until(t, bound, "node 4 is gone", func() bool { return !c.view.Live(4) })
	if left := c.balancer.TransferLeaderships(testContext(t), 200*time.Millisecond); left > 0 {
		t.Errorf("%d leaderships are left", left)
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel() // The nodes stop without waiting for successors.
	for _, n := range nodes[:3] {
		if err := n.Close(ended); err != nil {
			t.Error(err)
		}
	}
}
