package multiraft

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// The tests of this file run three services that are connected by the real transport on loopback
// sockets. The logs are on disks in memory, and each worker has its goroutine.

const patience = 100 * time.Second // for one condition; it must be shorter than the time that test/faults/mutants gives a test

func TestThreeNodeElectionOverNetwork(t *testing.T) {
	t.Parallel()
	c := startNet(t, 3)
	poll.Until(t, patience, "every node knows the same leader, of the same term", func() bool {
		l := c.leader() // on a busy machine it may have changed
		term := c.nodes[l].replica().Term()
		for _, n := range c.nodes {
			if st := n.replica().Status(); st.Term != term || st.LeaderNode != l {
				return false
			}
		}
		return true
	})
}

func TestLogReplicationAcrossNodes(t *testing.T) {
	t.Parallel()
	c := startNet(t, 3)
	l := c.leader()
	var want []string
	for i := range 100 {
		want = append(want, fmt.Sprintf("%d-%s", i, strings.Repeat("x", i*100)))
		c.propose(l, want[i])
	}
	for id, n := range c.nodes {
		poll.Until(t, patience, fmt.Sprintf("node %d has applied everything in order", id), func() bool { return slices.Equal(n.sm.list(), want) })
	}
}

func TestLeaderFailover(t *testing.T) {
	t.Parallel()
	c := startNet(t, 3)
	old := c.leader()
	c.propose(old, "before")
	c.stop(old)
	next := c.leader()
	if next == old {
		t.Fatal("a stopped node leads")
	}
	c.propose(next, "after")
	c.start(old)
	for id, n := range c.nodes {
		poll.Until(t, patience, fmt.Sprintf("node %d has both", id), func() bool { return slices.Equal(n.sm.list(), []string{"before", "after"}) })
	}
}

func TestNetworkPartitionMinorityNeverAcks(t *testing.T) {
	t.Parallel()
	c := startNet(t, 3)
	old := c.leader()
	c.propose(old, "before")
	c.isolate(old, true)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	var minority error
	wg.Go(func() { minority = proposeAndWait(ctx, c.nodes[old].replica(), []byte("minority")) })
	var next int32
	poll.Until(t, patience, "the majority elects another leader", func() bool {
		for id, n := range c.nodes {
			if id != old && n.replica().Status().Ready {
				next = id
				return true
			}
		}
		return false
	})
	c.propose(next, "majority")
	poll.Until(t, patience, "the isolated leader steps down", func() bool { return !c.nodes[old].replica().IsLeader() })
	c.isolate(old, false)
	for id, n := range c.nodes {
		poll.Until(t, patience, fmt.Sprintf("node %d has what the majority acknowledged and nothing else", id),
			func() bool { return slices.Equal(n.sm.list(), []string{"before", "majority"}) })
	}
	cancel()
	wg.Wait()
	if minority == nil {
		t.Fatal("a minority acknowledged")
	}
	if errors.Is(minority, context.DeadlineExceeded) {
		t.Fatalf("unexpected: %v", minority)
	}
}

// Rule 11: a leader whose disk hangs hands its leadership over. The Raft group can commit without
// that disk, but callers at the old leader would wait for it.
func TestStalledDiskHandsLeadershipOver(t *testing.T) {
	t.Parallel()
	c := startNet(t, 3)
	c.propose(c.leader(), "before")
	gate := make(chan struct{})
	release := sync.OnceFunc(func() { close(gate) })
	t.Cleanup(release) // also if the test fails, because the log can't be closed before
	var old int32
	done := make(chan error, 1)
	for hung := false; !hung; {
		old = c.leader()
		stalled := make(chan struct{})
		var once sync.Once
		c.nodes[old].disk.SetHook(func(op vfs.Op, _ string, _ time.Duration) {
			if op == vfs.OpSync {
				once.Do(func() { close(stalled) })
				<-gate
			}
		})
		go func() {
			ctx, cancel := context.WithTimeout(context.Background(), 3*patience)
			defer cancel()
			done <- proposeAndWait(ctx, c.nodes[old].replica(), []byte("during"))
		}()
		select {
		case <-stalled:
			hung = true
		case err := <-done: // it did not lead any more, so it has nothing to write: try with the disk of the new leader
			if c.nodes[old].disk.SetHook(nil); !errors.Is(err, ErrNotLeader) {
				t.Fatalf("a proposal without a stall: %v", err)
			}
		case <-time.After(patience):
			t.Fatal("a proposal is neither written nor answered")
		}
	}
	c.nodes[old].svc.Load().SetNodeHealth(nil, nil, []int32{old%3 + 1, (old+1)%3 + 1})
	var next int32
	poll.Until(t, patience, "another node leads while the disk hangs", func() bool {
		for id, n := range c.nodes {
			if id != old && n.replica().Status().Ready {
				next = id
				return true
			}
		}
		return false
	})
	c.propose(next, "after")
	release()
	// The outcome is unknown if the disk still hangs a few ticks after the hand-over (rule 27).
	if err := <-done; errors.Is(err, context.DeadlineExceeded) || err != nil && !errors.Is(err, ErrNotLeader) && !errors.Is(err, ErrUnknownOutcome) {
		t.Fatalf("the proposal that met the stall: %v", err)
	}
	for id, n := range c.nodes {
		poll.Until(t, patience, fmt.Sprintf("node %d catches up", id), func() bool {
			l := n.sm.list()
			return len(l) > 0 && l[len(l)-1] == "after"
		})
	}
}
