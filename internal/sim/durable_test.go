package sim

import (
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/sim/engine"
)

// busyShard takes a while to get to the checkpoints of a replica.
type busyShard struct {
	s       trial
	process *engine.Process
	replica *multiraft.Replica
}

func (b busyShard) Checkpoint(index, term uint64, state []byte) {
	b.CheckpointSynced(index, term, state, nil)
}

func (b busyShard) CheckpointSynced(index, term uint64, state []byte, done func(error)) {
	b.s.w.After(100*ms, func() {
		if !b.process.Dead {
			b.replica.CheckpointSynced(index, term, state, done)
			b.s.w.Recheck(b.process)
		}
	})
}

// The only replica of a partition moves away, and its node loses power once it has deleted it. The
// write-ahead log forgets the removal later. If the node then started with metadata from before the
// move, it would found the partition again, and acknowledge records that the real one never gets.
func TestADeletedReplicaIsNotFoundedAgain(t *testing.T) {
	s := newTrial(t, 3)
	n := s.w.Nodes[0]
	s.must(s.Topic("busy", 1, 1, "", 1))
	s.must(s.Topic("t", 1, 1, "", 1))
	n.Process.Core.Metadata().CheckpointNow()
	s.w.Recheck(n.Process)
	s.must(s.Run(time.Second))
	n.Process.Core.Metadata().Bind(busyShard{s, n.Process, s.raft(1, metadata.MetadataTopic)})
	if got, err := s.BeginMove("t", 2); err != nil || got != "accepted" {
		t.Fatal(got, err)
	}
	s.await("the replica is deleted", func() bool {
		dirs, err := n.Process.Core.Partitions().Directories(metadata.Empty())
		return err == nil && len(dirs) == 1
	})
	n.PowerCutWith(vfs.LoseUnsynced())
	s.must(s.Start(1))
	s.serves(1)
	s.lead(1, "busy")
	for range 200 {
		_, err := s.Put(1, "busy", strings.Repeat("x", 4000))
		s.must(err)
	}
	s.Kill(1)
	s.Kill(2)
	s.must(s.Start(1))
	s.serves(1)
	s.must(s.Run(time.Second))
	if s.raft(1, "t") != nil {
		answer, err := s.Put(1, "t", "lost")
		t.Errorf("node 1 has a replica again, and answers a write with %q, %v", answer, err)
	}
}
