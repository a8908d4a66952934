package engine

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
)

// This file is about how a node with an empty disk joins the cluster. It asks its --peers for their
// identity, adopts the id of their cluster, and registers. The cluster refuses directories
// that it has retired.

// How long a node pauses between the rounds in which it asks its peers, and how long it waits for
// an answer.
const (
	helloPause   = 50 * time.Millisecond
	helloTimeout = 2 * time.Second
)

// joinCluster waits until the node belongs to the cluster of its peers. It works like
// Formation.Run, but asks the peers one after the other, and not on a goroutine each.
func (p *Process) joinCluster(id *bootstrap.Identity, logger *slog.Logger) (*bootstrap.Identity, error) {
	clk := machineClock{p}
	var peers []bootstrap.Peer
	for _, node := range p.Node.peers() {
		peers = append(peers, bootstrap.Peer{Node: node, Addr: raftAddr(node)})
	}
	f, err := bootstrap.New(bootstrap.Options{FS: p.fs, Dir: dataDir, Identity: id, Peers: peers, Clock: clk, Logger: logger})
	if err != nil {
		return nil, err
	}
	for {
		member, err := f.Decide()
		if err != nil {
			return nil, err
		}
		if member {
			id := f.Identity()
			return &id, nil
		}
		for _, peer := range peers {
			info, err := p.askIdentity(peer.Node)
			if err != nil {
				continue // The next round asks this peer again.
			}
			if err := f.Observe(peer, info); err != nil {
				return nil, err
			}
		}
		if err := clock.Sleep(context.Background(), clk, helloPause); err != nil {
			return nil, err
		}
	}
}

// askIdentity asks a peer for its identity.
func (p *Process) askIdentity(to int32) (info bootstrap.Info, err error) {
	ctx, cancel := clock.WithTimeout(context.Background(), machineClock{p}, helloTimeout)
	defer cancel()
	body, err := p.call(ctx, to, 0, func(dest *Process, reply func([]byte, error)) {
		id := dest.identity
		if id == nil {
			reply(nil, errStarting)
			return
		}
		reply(json.Marshal(bootstrap.Info{Node: id.Node, Dir: id.Dir, ClusterID: id.ClusterID, Incarnation: id.Incarnation, Set: id.Founders}))
	})
	if err == nil {
		err = json.Unmarshal(body, &info)
	}
	return info, err
}

// peers returns the --peers of a node. A founder that still has its first disk lists the founders. Any other node lists
// the other current members.
func (n *Node) peers() (ids []int32) {
	if n.ID <= int32(len(n.w.Founders)) && n.disks == 1 {
		for _, f := range n.w.Founders {
			ids = append(ids, f.Node)
		}
		return ids
	}
	for _, o := range n.w.Members {
		if o != n {
			ids = append(ids, o.ID)
		}
	}
	return ids
}

// newUUID is the source of random numbers for the UUID of a new data directory. Each disk gets a different UUID.
func (n *Node) newUUID() io.Reader {
	return bytes.NewReader([]byte{2, byte(n.ID), byte(n.disks), 15: 0})
}

// joining reports whether a process runs on a replacement disk that the cluster has not admitted yet.
// It accepts no connections then (transport.Config.Joining).
func (p *Process) joining() bool { return p.Core == nil && p.Node.disks > 1 }

// retires reports whether the process's metadata lists the peer's data directory as retired (transport.Config.Removed).
func (p *Process) retires(peer *Process) bool {
	return p.Core != nil && peer.identity != nil && slices.Contains(p.Core.Metadata().Image().Retired, peer.identity.Dir)
}

// Wipe kills the node and replaces its disk by an empty one. It returns the old disk.
func (n *Node) Wipe() (old *vfs.Mem) {
	n.Kill()
	if n.SyncFault != nil {
		n.SyncFault.Remove()
	}
	old = n.FS
	old.SetCapacity(0)
	n.newDisk()
	n.Unrecoverable, n.Full, n.SyncFault, n.remounted = false, false, nil, false
	n.w.Log("node %d: its disk is emptied", n.ID)
	return old
}

// Remount kills the node and puts back the disk that Wipe returned. If the cluster has retired that disk, it rejects the
// node, and the disk is then wiped again.
func (n *Node) Remount(old *vfs.Mem) {
	n.Kill()
	n.FS, n.Full, n.SyncFault, n.remounted = old, false, nil, true
	n.w.Log("node %d: its old disk is mounted again", n.ID)
}

// isRefusal returns whether an error means that the cluster does not accept a node.
func isRefusal(err error) bool {
	return errors.Is(err, controller.ErrNodeIdentity) || errors.Is(err, bootstrap.ErrOldCopy)
}

// isRefused ends a process whose node the cluster has refused.
func (n *Node) isRefused(err error) {
	w := n.w
	w.Log("node %d is refused: %v", n.ID, err)
	if n.remounted && n.Standing == Member { // Wipe the disk, as the error tells an operator to do.
		w.Counts["remounted disks refused"]++
		n.Refused++
		n.Wipe()
		n.RestartIn(helloPause)
		return
	}
	switch n.Standing {
	case Restored:
		w.Counts["old copies refused"]++
	case Removed:
		w.Counts["removed nodes refused"]++
	default:
		w.Fail("the cluster refuses its own node %d: %v", n.ID, err)
	}
	n.Refused++
	n.endProcess()
	n.FS.Kill()
}
