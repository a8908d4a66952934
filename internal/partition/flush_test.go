package partition

import (
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/multiraft"
	"github.com/chronik-go/chronik/internal/partition/catchup"
	"github.com/chronik-go/chronik/internal/transport"
	"github.com/chronik-go/chronik/internal/vfs"
)

// The records that a checkpoint covers must be found after a power cut, so that the names of all
// directories above them must be durable. Directories are made without a sync, which is left to the
// first flush. The simulated disk, like a journalling file system, makes these names durable
// together with a rename, which is not guaranteed. So the test looks at what is synced.
func TestFirstFlushMakesTheDirectoriesDurable(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	nd := c.leader
	c.send(batchSpec{records: 3})
	c.flow()
	synced := map[string]bool{}
	nd.fs.SetHook(func(op vfs.Op, name string, _ time.Duration) {
		if op == vfs.OpSyncDir && nd.lastCP == 0 {
			synced[name] = true
		}
	})
	nd.m.Pinned(testGroup, 0)
	c.settle()
	nd.fs.SetHook(nil)
	if nd.cp.Index != nd.applied {
		t.Fatalf("checkpoint at %d, applied %d", nd.cp.Index, nd.applied)
	}
	for dir := nd.p.current().Dir(); dir != "/"; dir = filepath.Dir(dir) {
		if !synced[dir] {
			t.Errorf("%s is not synced before the checkpoint: %v", dir, synced)
		}
	}
	for seed := range uint64(20) {
		nd.crash(seed, false)
		if hw, end := nd.p.HighWatermark(), nd.p.current().EndOffset(); hw != 3 || end != 3 {
			t.Fatalf("seed %d: after the power cut the log ends at %d, the high watermark is %d", seed, end, hw)
		}
	}
}

// A flush that fails because the disk is full loses nothing. The node goes on, writes no checkpoint
// for what is not durable, and flushes once there is space.
func TestFlushWithoutRoomIsTriedAgain(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	nd := c.leader
	c.send(batchSpec{records: 3})
	c.flow()
	before := nd.cp.Index
	full := nd.fs.Inject(vfs.Fault{Ops: vfs.OpCreate | vfs.OpRename, Count: -1, Err: syscall.ENOSPC})
	nd.m.Pinned(testGroup, 0)
	c.settle()
	if full.Fired() == 0 {
		t.Fatal("the flush met no full disk")
	}
	if nd.fatal != nil || nd.cp.Index != before {
		t.Fatalf("fatal %v, checkpoint at %d, it was at %d", nd.fatal, nd.cp.Index, before)
	}
	if res, err := nd.p.Fetch(ask(0)); err != nil || len(res.Records) == 0 {
		t.Fatalf("reads with a full disk: %v", err)
	}
	full.Remove()
	c.advance(2*nd.m.cfg.Limits.FlushInterval + time.Second)
	c.settle()
	if nd.fatal != nil || nd.cp.Index != nd.applied {
		t.Fatalf("fatal %v, checkpoint at %d, applied %d", nd.fatal, nd.cp.Index, nd.applied)
	}
}

// answers counts the messages that each node is sent.
type answers map[int32]int

func (a answers) Send(to int32, _ transport.Envelope) { a[to]++ }

// A partition keeps the requests of a limited number of followers, and one of each.
func TestDeltaRequestsAreBounded(t *testing.T) {
	c := newCluster(t, 1, nil)
	c.elect(0, false)
	c.send(batchSpec{records: 3})
	c.flow()
	const bound = 16
	served := answers{}
	for i := range uint64(3 * bound) {
		for range 2 {
			r := catchup.Request{Chunks: 1, Session: i + 1, From: 0, To: 3}
			c.leader.p.Receive(transport.Envelope{Kind: transport.KindDeltaRequest, Body: r.Encode()}, multiraft.NewPeer(int32(i), testGroup, 100, 1000+i, served))
		}
	}
	c.settle()
	if len(served) != bound {
		t.Errorf("%d requests were kept, at most %d should be", len(served), bound)
	}
	for to, n := range served {
		if n != 1 {
			t.Errorf("node %d asked for one chunk, and got %d", to, n)
		}
	}
}
