package node

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/service/recovery"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func (n *testNode) scheduleRecovery(keep ...int32) {
	n.t.Helper()
	plan, err := recovery.Read(n.fs, n.cfg.DataDir, keep)
	if err == nil {
		err = plan.Schedule()
	}
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *testNode) awaitLogLine(text string) {
	n.t.Helper()
	poll.NoError(n.t, bound, func() error {
		if !strings.Contains(n.log.String(), text) {
			return fmt.Errorf("node %d has not logged %q", n.cfg.ID(), text)
		}
		return nil
	})
}

// awaitFence waits until a running node is fenced, and closes it.
func (n *testNode) awaitFence() {
	n.t.Helper()
	poll.NoError(n.t, bound, func() error {
		if !errors.Is(n.Err(), bootstrap.ErrFenced) {
			return fmt.Errorf("node %d is not fenced, and its error is %v", n.cfg.ID(), n.Err())
		}
		return nil
	})
	n.stop()
}

// startFenced starts nodes that must be fenced before they serve.
func startFenced(t *testing.T, nodes ...*testNode) {
	t.Helper()
	for _, n := range nodes {
		if err := n.open(); err != nil {
			t.Fatal(err)
		}
	}
	for _, n := range nodes {
		ready := n.Ready()
		n.awaitFence()
		select {
		case <-ready:
			t.Fatalf("node %d has served clients", n.cfg.ID())
		default:
		}
	}
}

func TestExcludedNodesStayFencedUntilAnOperatorUndoesIt(t *testing.T) {
	long.Test(t)
	t.Parallel()
	nodes := newTestCluster(t, 3)
	survivor, old := nodes[0], nodes[1:]
	startAll(nodes)
	c := client(t, old)
	createTopics(t, c, 1, 3, "orders")
	survivor.stop()
	produce(t, c, "orders", 0, "only on the old nodes")
	stopAll(old)
	survivor.scheduleRecovery()
	survivor.start()
	startFenced(t, old...)
	survivor.awaitLogLine("a node that the recovery has excluded")

	survivor.stop()
	for _, n := range old {
		if err := n.open(); !errors.Is(err, bootstrap.ErrFenced) {
			t.Fatalf("a restart without the witness: %v", err)
		}
		if _, err := recovery.Read(n.fs, n.cfg.DataDir, nil); !errors.Is(err, bootstrap.ErrFenced) {
			t.Fatalf("another recovery: %v", err)
		}
		if err := recovery.Unfence(n.fs, n.cfg.DataDir); err != nil {
			t.Fatal(err)
		}
	}
	startAll(old)
	if got := consume(t, old, "orders", 0, 1); got[0] != "only on the old nodes" {
		t.Fatalf("the old nodes have %q", got)
	}

	survivor.start() // Nodes that serve already are fenced too.
	for _, n := range old {
		n.awaitFence()
	}
}

// The witness has joined with an empty disk, and has taken part in none of the recoveries.
func TestAnyMemberFencesANodeThatHasMissedTwoRecoveries(t *testing.T) {
	long.Test(t)
	t.Parallel()
	nodes := newTestCluster(t, 3)
	startAll(nodes)
	recoverFirst := func(joining ...*testNode) {
		stopAll(nodes)
		nodes[0].scheduleRecovery()
		nodes[0].start()
		for _, n := range joining {
			n.fs = vfs.NewMem(1)
			n.start()
		}
	}
	recoverFirst(nodes[1], nodes[2])
	recoverFirst()
	recoverFirst(nodes[1])
	nodes[0].stop()
	startFenced(t, nodes[2])
}

func TestARecoveryDrillDoesNotStopProduction(t *testing.T) {
	long.Test(t)
	t.Parallel()
	for _, keep := range []bool{false, true} {
		t.Run(fmt.Sprint("keep=", keep), func(t *testing.T) {
			nodes := newTestCluster(t, 3)
			startAll(nodes)
			c := client(t, nodes)
			createTopics(t, c, 1, 3, "orders")
			// Other nodes would follow the leader most readily.
			i := max(slices.IndexFunc(nodes, func(n *testNode) bool { return n.core.Load().controller.Leads() }), 0)
			original, other := nodes[i], nodes[(i+1)%3]
			drill := newTestNode(t, original.cfg.ID(), func(c *config.Node) {
				c.RaftAddr = freePeers(t, 1)[0].Addr
				c.Peers = slices.Clone(original.cfg.Peers)
				c.Peers[i].Addr = c.RaftAddr
			})
			drill.fs = original.fs.(*vfs.Mem).CrashCloneWith(vfs.KeepUnsynced())
			if keep {
				drill.scheduleRecovery(other.cfg.ID())
				if err := drill.open(); err != nil {
					t.Fatal(err)
				}
				other.awaitLogLine("a copy of a running member")
			} else {
				drill.scheduleRecovery()
				drill.start()
			}
			for _, n := range nodes {
				n.stop()
				produce(t, c, "orders", 0, "during the drill")
				n.start()
			}
			stopAll(nodes)
			startAll(slices.Delete(slices.Clone(nodes), i, i+1))
			original.start()
			produce(t, c, "orders", 0, "after a full restart")
			for _, n := range nodes {
				if id := n.formation.Identity(); n.Err() != nil || id.Incarnation != 0 {
					t.Errorf("node %d has incarnation %x, and the error %v", id.Node, id.Incarnation, n.Err())
				}
			}
		})
	}
}

// The excluded node never stops running, so its connection to the kept node is from before the recovery.
func TestANodeThatIsStillConnectedToASurvivorIsFenced(t *testing.T) {
	long.Test(t)
	t.Parallel()
	nodes := newTestCluster(t, 4)
	founder, excluded, kept := nodes[0], nodes[2], nodes[3]
	startAll(nodes)
	createTopics(t, client(t, nodes), 1, 4, "orders")
	poll.NoError(t, bound, func() error { return allLed(nodes, "orders") })
	stopAll(nodes[:2])
	founder.scheduleRecovery(kept.cfg.ID())
	founder.start()
	excluded.awaitFence()
}

// The operator has run the command on two nodes, and the second one starts later.
func TestAnExcludedNodeDoesNotRecoverTheClusterAgain(t *testing.T) {
	long.Test(t)
	t.Parallel()
	nodes := newTestCluster(t, 3)
	startAll(nodes)
	stopAll(nodes)
	nodes[0].scheduleRecovery()
	nodes[1].scheduleRecovery()
	nodes[0].start()
	startFenced(t, nodes[1])

	if err := recovery.Unfence(nodes[1].fs, nodes[1].cfg.DataDir); err != nil {
		t.Fatal(err)
	}
	if plan, err := recovery.Read(nodes[1].fs, nodes[1].cfg.DataDir, nil); err != nil || !plan.Scheduled {
		t.Fatalf("its recovery can't be cancelled: %+v, %v", plan, err)
	}
}
