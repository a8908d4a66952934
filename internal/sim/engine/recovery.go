package engine

import (
	"context"

	"go.etcd.io/raft/v3/raftpb"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/service/recovery"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/wal"
)

// Recover runs `chronik recover --execute` on the disk of a stopped node.
func (n *Node) Recover(keep []int32) error {
	plan, err := recovery.Read(n.FS, dataDir, keep)
	if err != nil {
		return err
	}
	n.w.Log("node %d is to recover the cluster, with the nodes %v", n.ID, keep)
	return plan.Schedule()
}

// CancelRecovery runs `chronik recover --cancel` on the disk of a stopped node.
func (n *Node) CancelRecovery() error {
	plan, err := recovery.Read(n.FS, dataDir, nil)
	if err != nil {
		return err
	}
	return plan.Cancel()
}

// invite implements node.CoreConfig.Invite, with the steps of internal/node/recovery.go.
func (p *Process) invite(ctx context.Context, n *metadata.Node) error {
	_, err := p.call(ctx, n.ID, 0, func(dest *Process, reply func([]byte, error)) {
		if dest.Core != nil && dest.Core.Recovery.MayFollow(p.Node.ID) {
			if next, ok := dest.identity.Following(*p.identity); ok && next.Save(dest.fs, dataDir) == nil {
				dest.identity = &next
			}
		}
		reply(nil, nil)
	})
	return err
}

// estranged says whether two processes belong to different incarnations, and refuse each other.
func estranged(a, b *Process) bool {
	return a.identity != nil && b.identity != nil && a.identity.Incarnation != b.identity.Incarnation
}

// DurableLogs calls visit for each partition log of the topics that a power cut would leave on the node's disk. It
// passes the log's checkpoint and the entries after that checkpoint.
func (n *Node) DurableLogs(topics []string, visit func(record.TopicPartition, wal.Checkpoint, []*raftpb.Entry)) error {
	disk, names := n.FS.CrashCloneWith(vfs.LoseUnsynced()), map[uint64]record.TopicPartition{}
	for _, topic := range topics {
		dirs, _ := disk.List(dataDir + "/topics/" + topic) // the node may have none of its replicas
		for _, dir := range dirs {
			if index, log, ok := partition.ParseDirName(dir); ok {
				names[log] = record.TopicPartition{Topic: topic, Partition: index}
			}
		}
	}
	_, err := wal.Walk(disk, dataDir+"/wal", func(g *wal.GroupReport, read func() ([]*raftpb.Entry, error)) error {
		entries, err := read()
		if tp, ok := names[g.Group]; ok {
			visit(tp, g.Checkpoint, entries)
		}
		return err
	})
	return err
}
