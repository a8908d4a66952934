package sim

import (
	"syscall"
	"testing"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/config"
)

// crowded is a cluster of three nodes, each with memory for two replicas.
type crowded struct{ mover }

func newCrowded(t *testing.T) crowded {
	unbuffered := func(s *settings) { s.limits.BufferBytes = 1 } // A start then has files to cut back.
	m := crowded{mover{trial{t: t, Script: newScript(3, 1, unbuffered)}}}
	configure := m.w.Config.Configure
	m.w.Config.Configure = func(c *config.Node) {
		configure(c)
		for c.Limits.MemoryLimit = 1; c.MostReplicas() < 2; {
			c.Limits.MemoryLimit += 4 << 10
		}
	}
	for _, n := range m.w.Nodes {
		m.restart(n.ID)
	}
	return m
}

func (m crowded) restart(node int32) {
	m.Kill(node)
	m.must(m.Start(node))
	m.serves(node)
}

func (m crowded) accepted(answer string, err error) {
	m.t.Helper()
	if err != nil || answer != "accepted" {
		m.t.Fatalf("%s %v", answer, err)
	}
}

// addInternalTopic creates the topic of consumer groups, which takes every node beyond its limit.
func (m crowded) addInternalTopic() {
	m.t.Helper()
	_, err := m.Keep("g", "t", 0)
	m.must(err)
}

// restartWithFullDisk restarts node 1 without space for the files of topic t, which stays closed.
func (m crowded) restartWithFullDisk() *vfs.Injected {
	m.t.Helper()
	m.w.Nodes[0].Process.Core.Metadata().CheckpointNow()
	m.put(1, "first")
	m.Kill(1)
	full := m.w.Nodes[0].FS.Inject(vfs.Fault{Ops: vfs.OpChanges, Match: "/data/topics/t/*/*/*", Count: -1, Err: syscall.ENOSPC})
	m.must(m.Start(1))
	m.serves(1)
	if m.replica(m.w.Nodes[0], "t") != nil {
		m.t.Fatal("the replica is open")
	}
	return full
}

// A node without memory for another replica may get one in place of a replica that is moving away.
// The new one must wait also after a restart: the old one can only leave while it is open.
func TestANewReplicaDoesNotTakeTheMemoryOfOneThatHasRun(t *testing.T) {
	m := newCrowded(t)
	defer m.Close()
	m.must(m.Topic("a", 1, 1, "", 2))
	m.must(m.Topic("s", 1, 1, "", 1))
	m.must(m.Topic("t", 1, 1, "", 1))
	m.put(1, "first")

	full := m.w.Nodes[2].FS.Inject(vfs.Fault{Ops: vfs.OpMkdir, Match: "/data/topics/t/*/*", Count: -1, Err: syscall.ENOSPC})
	m.accepted(m.BeginMove("t", 3))
	m.accepted(m.BeginMove("a", 1))
	m.follows(1, 2)
	m.w.Nodes[0].Process.Core.Metadata().CheckpointNow() // as a node does when it stops
	m.put(1, "second")

	m.restart(1)
	if _, _, err := m.Leader("t"); err != nil {
		t.Errorf("%v: %q", err, m.Status("t"))
	}
	full.Remove()
	m.must(m.Moved("t", 3))
	m.must(m.Moved("a", 1))
	if got, err := m.Read(3, "t", ""); err != nil || got != "0:first 1:second" {
		t.Errorf("read %q, %v", got, err)
	}
}

// A replica that lacks disk space at a start opens once there is space, even if the node has
// opened other replicas meanwhile.
func TestAReplicaKeepsItsMemoryWhileTheDiskIsFull(t *testing.T) {
	for _, other := range []string{"internal topic", "new replica"} {
		t.Run(other, func(t *testing.T) {
			m := newCrowded(t)
			defer m.Close()
			m.must(m.Topic("a", 1, 1, "", 2))
			m.must(m.Topic("s", 1, 1, "", 1))
			m.must(m.Topic("t", 1, 1, "", 1))
			if other == "internal topic" {
				m.addInternalTopic()
			}
			full := m.restartWithFullDisk()
			if other == "new replica" {
				m.accepted(m.BeginMove("t", 3))
				m.accepted(m.BeginMove("a", 1))
				m.follows(1, 2)
			}
			full.Remove()
			m.must(m.Elected("t"))
			holder := int32(1)
			if other == "new replica" {
				m.must(m.Moved("t", 3))
				m.must(m.Moved("a", 1))
				holder = 3
			}
			if got, err := m.Read(holder, "t", ""); err != nil || got != "0:first" {
				t.Errorf("read %q, %v", got, err)
			}
		})
	}
}

// A replacement needs no more memory than the damaged replica had.
func TestADamagedReplicaIsReplacedOnANodeBeyondItsLimit(t *testing.T) {
	m := newCrowded(t)
	defer m.Close()
	m.must(m.Topic("s", 1, 3, "", 1, 2, 3))
	m.must(m.Topic("t", 1, 3, "", 1, 2, 3))
	m.addInternalTopic()
	m.put(1, "first")
	damaged := m.image(1).Replicas[2]
	m.strike(damaged.Node, "fenced")
	m.await("the replica is replaced", func() bool {
		_, there := m.image(1).Replica(damaged.ID)
		return !there
	})
	m.Kill(1)
	m.must(m.Elected("t"))
	m.put(2, "second")
}
