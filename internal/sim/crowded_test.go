package sim

import (
	"syscall"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/vfs"
)

// A node without memory for another replica may get one in place of a replica that is moving away.
// The new one must wait also after a restart: the old one can only leave while it is open.
func TestANewReplicaDoesNotTakeTheMemoryOfOneThatHasRun(t *testing.T) {
	m := mover{trial{t: t, Script: newScript(3, 1, nil)}}
	defer m.Close()
	accepted := func(answer string, err error) {
		t.Helper()
		if err != nil || answer != "accepted" {
			t.Fatalf("%s %v", answer, err)
		}
	}
	restart := func(node int32) {
		m.Kill(node)
		m.must(m.Start(node))
		m.serves(node)
	}
	configure := m.w.Config.Configure
	m.w.Config.Configure = func(c *config.Node) {
		configure(c)
		for c.Limits.MemoryLimit = 1; c.MostReplicas() < 2; {
			c.Limits.MemoryLimit += 4 << 10
		}
	}
	for _, n := range m.w.Nodes {
		restart(n.ID)
	}
	m.must(m.Topic("a", 1, 1, "", 2))
	m.must(m.Topic("s", 1, 1, "", 1))
	m.must(m.Topic("t", 1, 1, "", 1))
	m.put(1, "first")

	full := m.w.Nodes[2].FS.Inject(vfs.Fault{Ops: vfs.OpMkdir, Match: "/data/topics/t/*/*", Count: -1, Err: syscall.ENOSPC})
	accepted(m.BeginMove("t", 3))
	accepted(m.BeginMove("a", 1))
	m.follows(1, 2)
	m.w.Nodes[0].Process.Core.Metadata().CheckpointNow() // as a node does when it stops
	m.put(1, "second")

	restart(1)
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
