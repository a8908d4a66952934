package sim

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/sim/engine"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

func TestLostMajoritiesAreRecovered(t *testing.T) {
	for seed := range long.Or[uint64](1, 4) {
		if r := Run(Options{Seed: seed + 1, Recover: true}); r.Violation != "" {
			t.Errorf("chronik sim --scenario recovery --seed %d: %s", r.Seed, r.Violation)
		}
	}
}

// wreck is a cluster with the topic t on all its nodes, most of which are about to be lost.
type wreck struct{ lostDisks }

func newWreck(t *testing.T, nodes ...int32) wreck {
	m := wreck{newLostDisks(t, len(nodes), nodes...)}
	m.must(m.Equal("t"))
	return m
}

// lose cuts the power of all nodes. The checks of a cluster with a majority end.
func (m wreck) lose() {
	for _, n := range m.w.Nodes {
		n.PowerCutWith(vfs.LoseUnsynced())
	}
	m.w.lostMajority = true
}

// holds waits until a node has recovered everything, and checks its records of a topic.
func (m wreck) holds(node int32, topic, want string) {
	m.t.Helper()
	n := m.w.Nodes[node-1]
	m.must(m.until("the recovery", func() bool {
		st, _ := m.status(n, topic)
		return st.Ready && n.Process.Registered && n.Image().PendingRecoveries == 0
	}))
	if got, err := m.Read(node, topic, ""); got != want {
		m.t.Fatalf("%s has %q (%v), want %q", topic, got, err, want)
	}
}

// The power fails at each operation of the disk: in the command, which is then repeated, and from
// the node's start to the end of the recovery.
func TestARecoveryMayBeInterruptedAtEveryOperation(t *testing.T) {
	long.Test(t)
	m := newWreck(t, 1, 2, 3)
	m.lose()
	n := m.w.Nodes[0]
	cuts := func(i int) []vfs.PowerCut {
		return []vfs.PowerCut{vfs.LoseUnsynced(), vfs.KeepUnsynced(), vfs.RandomCut(uint64(i))}
	}
	var disks []*vfs.Mem
	watch := func(vfs.Op, string, time.Duration) {
		for _, cut := range cuts(len(disks)) {
			disks = append(disks, n.FS.CrashCloneWith(cut))
		}
	}
	n.FS.SetHook(watch)
	m.must(n.Recover(nil))
	inCommand := len(disks)
	m.must(m.Start(1))
	n.FS.SetHook(watch)
	m.holds(1, "t", "0:kept")
	if inCommand < 15 || len(disks) < inCommand+60 {
		t.Fatalf("only %d interruptions, %d of them in the command", len(disks), inCommand)
	}
	for i, disk := range disks {
		n.Kill()
		if n.FS = disk; i < inCommand || i%2 == 0 {
			m.must(n.Recover(nil))
		}
		m.must(m.Start(1))
		m.holds(1, "t", "0:kept")
		m.put(1, "new")
	}
}

func TestARecoveryTakesTheBestLogsAndMetadataOfTheSurvivors(t *testing.T) {
	m := newWreck(t, 1, 2, 3, 4, 5)
	m.must(m.Transfer("t", 2))
	m.Kill(1)
	m.must(m.Run(2 * time.Second))
	m.must(m.Topic("later", 1, 2, "", 2, 3))
	m.put(2, "missed")
	m.lose()
	m.must(m.w.Nodes[0].Recover([]int32{2}))
	m.must(m.Start(1))
	m.must(m.Run(5 * time.Second)) // it must wait for the other survivor
	m.must(m.Start(2))
	m.holds(2, "t", "0:kept 1:missed")
	m.holds(2, "later", "")
}

func TestARecoveryKeepsTheRecordsOfAnUnfinishedCatchUp(t *testing.T) {
	long.Test(t)
	s := newScript(3, 1, func(s *settings) { s.limits.DeltaBytesPerSecond, s.limits.DeltaChunkBytes = 32<<10, 8<<10 })
	t.Cleanup(s.Close)
	m := wreck{lostDisks{mover{trial{s, t}}}}
	m.must(m.Topic("t", 1, 3, ""))
	m.must(m.Transfer("t", 1))
	m.put(1, "kept")
	m.Isolate(1, true)
	_, err := m.Produce(1, "t", "never committed", -1, 0, 0)
	m.must(cmp.Or(err, m.Elected("t"), m.Transfer("t", 2)))
	for range 200 {
		m.put(2, strings.Repeat("x", 4000))
	}
	m.Isolate(1, false)
	p := m.replica(m.w.Nodes[0], "t")
	m.must(m.until("a part of the catch-up", func() bool { return p.Size() > 200_000 }))
	m.w.Nodes[0].Process.Core.Pinned(p.Group(), 0) // has it flushed
	m.must(m.Run(200 * ms))
	if p.HighWatermark() > 1 {
		t.Fatal("the catch-up has ended")
	}
	m.w.Nodes[0].PowerCutWith(vfs.KeepUnsynced())
	m.lose()
	m.must(m.w.Nodes[0].Recover(nil))
	m.must(m.Start(1))
	m.must(m.Run(5 * time.Second))
	if got, err := m.Produce(1, "t", "new", -1, 0, 0); err != nil || m.replica(m.w.Nodes[0], "t").HighWatermark() < 48 || !strings.HasPrefix(got, "offset") {
		t.Fatalf("%s (%v): %s", got, err, m.w.Describe())
	}
}

func TestASurvivorFollowsItsLastLeaderOnlyIfTheMajorityIsGone(t *testing.T) {
	for _, gone := range []bool{true, false} {
		t.Run(fmt.Sprint(gone), func(t *testing.T) {
			m := newWreck(t, 1, 2, 3, 4, 5)
			i := slices.IndexFunc(m.w.Nodes, func(n *engine.Node) bool { return n.Process.Core.Controller().Leads() })
			first, kept := m.w.Nodes[i], m.w.Nodes[(i+1)%5]
			for _, n := range m.w.Nodes {
				if n == first || gone && n != kept {
					n.Kill()
				}
			}
			m.must(cmp.Or(m.Run(2*time.Second), first.Recover([]int32{kept.ID}), m.Start(first.ID), m.Run(5*time.Second)))
			if follows := kept.Image().Incarnation != 0; follows != gone {
				t.Fatalf("the survivor follows: %v", follows)
			}
		})
	}
}

// In this run a recovery commits the survivor's last list, whose pages a later leader has swept.
func TestASurvivorsUncommittedListHidesNoRecords(t *testing.T) {
	long.Test(t)
	if r := Run(Options{Seed: 666, Recover: true}); r.Violation != "" {
		t.Fatal(r.Violation)
	}
}
