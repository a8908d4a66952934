package sim

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/sim/checks"
)

// lostDisks is a cluster with one record in topic t.
type lostDisks struct{ mover }

func newLostDisks(t *testing.T, nodes int, on ...int32) lostDisks {
	s := newScript(nodes, 1, func(*settings) {})
	t.Cleanup(s.Close)
	m := lostDisks{mover{trial{s, t}}}
	m.must(m.Topic("t", 1, int16(len(on)), "", on...))
	m.put(on[0], "kept")
	return m
}

// empty starts a node with an empty disk, and returns the old one.
func (m lostDisks) empty(node int32) *vfs.Mem {
	old := m.w.Nodes[node-1].Wipe()
	m.must(m.Start(node))
	return old
}

// waits checks that nothing is retired, and that the cluster knows why a node waits.
func (m lostDisks) waits(node int32, why string) {
	m.t.Helper()
	m.must(m.Run(15 * time.Second))
	var claims []adminapi.Claim
	for _, n := range m.w.Members {
		if n.Up() && n.Process.Core != nil {
			claims = append(claims, n.Process.Core.Controller().Directories.Claims()...)
		}
	}
	known := slices.ContainsFunc(claims, func(c adminapi.Claim) bool { return c.Node == node && strings.Contains(c.Why, why) })
	if retired := m.w.LatestImage().Retired; !known || len(retired) > 0 || m.w.Nodes[node-1].Process.Core != nil {
		m.t.Fatalf("node %d does not wait for %q: claims %v, retired %v", node, why, claims, retired)
	}
}

// healed waits until all Raft groups have their members, and reads the record on a node.
func (m lostDisks) healed(node int32) {
	m.t.Helper()
	m.await("equal replicas", m.w.ReplicasEqual)
	m.w.CheckQuorums()
	m.await("the record", func() bool {
		got, _ := m.Read(node, "t", "")
		return strings.Contains(got, "kept")
	})
}

func TestEveryDiskIsLostInTurn(t *testing.T) {
	m := newLostDisks(t, 3, 1, 2, 3)
	for _, node := range []int32{1, 2, 3, 1} {
		before := m.w.LatestImage().Nodes[node].MetadataReplica
		m.empty(node)
		m.healed(node)
		if img := m.w.LatestImage(); img.Nodes[node].MetadataReplica == before || checks.CountVoters(img) != 3 || img.MinVersion == 0 {
			t.Fatalf("node %d is %+v, and the oldest version %d", node, img.Nodes[node], img.MinVersion)
		}
	}
}

func TestADiskThatIsNeededIsNotRetired(t *testing.T) {
	for _, on := range [][]int32{{3}, {1, 3}} {
		t.Run(fmt.Sprint(on), func(t *testing.T) {
			m := newLostDisks(t, 3, on...)
			old := m.empty(3)
			m.waits(3, "1 of its partitions")
			m.w.Nodes[2].Remount(old)
			m.must(m.Start(3))
			m.healed(3)
		})
	}
}

func TestARetiredDiskIsRefused(t *testing.T) {
	m := newLostDisks(t, 3, 1, 2, 3)
	old := m.empty(3)
	m.healed(3)
	m.w.Nodes[2].Remount(old)
	m.must(m.Start(3))
	m.must(m.AwaitCount("remounted disks refused", 1))
	m.healed(3)
}

func TestAMajorityOfEmptyDisksWaits(t *testing.T) {
	m := newLostDisks(t, 3, 1, 2, 3)
	old := m.empty(2)
	m.empty(3)
	m.waits(2, "no leader")
	m.waits(3, "no leader")
	m.w.Nodes[1].Remount(old)
	m.must(m.Start(2))
	m.healed(3)
}

func TestTwoOfFiveDisksAreLostAtOnce(t *testing.T) {
	m := newLostDisks(t, 5, 1, 2, 3, 4, 5)
	m.empty(1)
	m.empty(2)
	m.healed(1)
}

func TestTwoFoundersShrinkToOne(t *testing.T) {
	for _, leaves := range []int32{1, 2} {
		t.Run(fmt.Sprint(leaves), func(t *testing.T) {
			m, stays := newLostDisks(t, 2, leaves), 3-leaves
			m.drain(leaves)
			m.must(m.Moved("t", stays))
			_, err := m.Quorum(stays)
			m.must(err)
			m.Kill(leaves)
			if answer, err := m.Remove(leaves); answer != "removed" {
				t.Fatal(answer, err)
			}
			m.healed(stays)
		})
	}
}

// Whoever may describe the cluster gets the claims, and no disk shows this topic any more.
func TestAClaimNamesNoTopic(t *testing.T) {
	m := newLostDisks(t, 3, 3)
	m.lead(1, metadata.MetadataTopic)
	m.empty(3)
	m.waits(3, "no majority")
	claims := m.w.Nodes[0].Process.Core.Controller().Directories.Claims()
	if len(claims) != 1 || strings.Contains(fmt.Sprint(claims), "t-0") {
		t.Errorf("the claims are %v", claims)
	}
}
