package fetch

import (
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/cluster/gossip"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
)

// resolve makes the reads of some partitions, and finds their replicas.
func (op *fetchOp) resolve(parts []*fetchPart) {
	op.reads = make([]fetchRead, 0, len(parts)+1) // One partition joins most fetches that wait.
	for _, part := range parts {
		op.resolveRead(op.addRead(part))
	}
}

// addRead appends the read of a partition. It invalidates pointers to the other reads.
func (op *fetchOp) addRead(part *fetchPart) *fetchRead {
	part.read = int32(len(op.reads))
	op.reads = append(op.reads, fetchRead{part: part, leader: proxy.NoLeader, preferred: proxy.NoNode})
	return &op.reads[part.read]
}

// findPartition authorizes a read, and returns its partition's metadata. It returns nil if the read has got an error.
func (op *fetchOp) findPartition(r *fetchRead) *metadata.Partition {
	topic, kerror := request.FindTopic(op.image, op.byID(), r.part.Topic, r.part.ID)
	r.topic = topic

	op.authorize(r)
	if r.excluded {
		return nil
	}

	var p *metadata.Partition
	if kerror == nil {
		p, kerror = request.FindPartition(topic, r.part.Index)
	}
	if kerror != nil {
		r.err = kerror
		r.gone = true
		r.topic = nil
		return nil
	}

	r.raftGroup = p.Group
	return p
}

// resolveRead gives a read either its local replica or an error.
func (op *fetchOp) resolveRead(r *fetchRead) {
	p := op.findPartition(r)
	if p == nil {
		return
	}

	local, ok := op.env.Partitions.Replica(p.Group)
	if ok && op.mayReadLocally(p, local, r.part.offset) {
		r.local = local
		return
	}

	// This stays the result unless the read is forwarded.
	r.err = kerr.NotLeaderForPartition
	r.leader = op.env.OtherLeader(op.image, op.rc.Mode, p.Group)
}

// mayReadLocally reports whether this node's replica is a candidate for a read.
func (op *fetchOp) mayReadLocally(p *metadata.Partition, local request.Partition, offset int64) bool {
	if leader, _ := op.env.ForwardTarget(op.rc, p.Group); !proxy.IsNode(leader) {
		return true
	}
	return !op.needsLeader() && op.engine.serves(p, local, offset)
}

// needsLeader says whether a follower must not answer. A read over HTTP that does not wait must find
// the records that its client has just written.
func (op *fetchOp) needsLeader() bool {
	return op.rc.Mode.Name == request.HTTPListener && op.req.MaxWaitMillis == 0
}

// forwardRest assigns the reads that this node can't serve to their leaders, in proxy mode.
func (op *fetchOp) forwardRest() {
	for i := range op.reads {
		r := &op.reads[i]
		if r.gone {
			continue
		}

		leader, _ := op.env.ForwardTarget(op.rc, r.raftGroup)
		if !proxy.IsNode(leader) || op.followerSuffices(r) {
			continue
		}

		if op.remote == nil {
			op.remote = &remoteFetch{op: op}
		}
		op.remote.add(leader, i)
		r.local = nil
		r.err = nil
	}
}

// mayFollow says whether the replica on this node answers although it does not lead. A replica that
// does not keep up sends the consumers of its rack back to the leader: they would get nothing here.
func (op *fetchOp) mayFollow(raftGroup uint64) bool {
	cluster := op.env.Cluster
	node, epoch := cluster.Leader(raftGroup)
	if !proxy.IsNode(node) || node == cluster.NodeID() {
		return false
	}

	switch {
	case op.rc.Mode.ProxyMode:
		return true
	case fallsBehind(cluster, raftGroup):
		return false
	case op.locality == sameRack && keepsUp(cluster, raftGroup):
		return true
	}

	// Other clients are served until they have had the time to learn of the new leader. The first call of Old starts
	// that time.
	return !op.env.LeaderChanges.Old(raftGroup, epoch)
}

// currentLeader is like request.Env.OtherLeader, but also returns this node if it is the leader. A client that gets
// FENCED_LEADER_EPOCH from this node then learns the new epoch without a metadata request.
func (e *Engine) currentLeader(mode request.ListenerConfig, raftGroup uint64) proxy.Leader {
	img := e.env.Cluster.Image()
	node, epoch := gossip.LeaderOf(e.env.Cluster, img, raftGroup)
	ledHere := node == e.env.Cluster.NodeID() && epoch >= 0
	if ledHere && !mode.ProxyMode {
		return proxy.Leader{Node: node, Epoch: epoch}
	}
	return e.env.OtherLeader(img, mode, raftGroup)
}

// serves says whether this node's replica, a follower, can answer a fetch from an offset instead of
// the leader.
func (e *Engine) serves(p *metadata.Partition, local request.Partition, offset int64) bool {
	intact := canServe(local) // This comes first, because it also tells the replica that it has a reader.
	if !intact {
		return false
	}

	inRange := offset >= local.LogStart() && offset <= local.HighWatermark()
	adding, _ := p.Moves()
	beingAdded := slices.Contains(adding, e.env.Cluster.NodeID())
	return inRange && !beingAdded && keepsUp(e.env.Cluster, p.Group)
}

// canServe says whether a replica can serve consumers as a follower: it is not corrupt, and knows a
// leader. The check reads no records.
func canServe(p request.Partition) bool {
	_, err := p.Fetch(partition.FetchRequest{
		Offset:             max(p.HighWatermark(), p.LogStart()),
		CurrentLeaderEpoch: noEpoch,
		LastFetchedEpoch:   noEpoch,
		Follower:           true,
	})
	return err == nil
}

// keepsUp says whether this node's replica, a follower, gets new records without delay. A replica that is being
// reassigned to another node may already have left its Raft group. Such a replica gets no new records, but is not
// reported as lagging.
func keepsUp(cluster request.Cluster, raftGroup uint64) bool {
	self := cluster.NodeID()
	p := cluster.Image().Groups.At(raftGroup).Partition
	here := func(r metadata.Replica) bool { return r.Node == self }
	return p != nil && slices.ContainsFunc(p.Target(), here) && !fallsBehind(cluster, raftGroup)
}

// fallsBehind says whether this node's replica, a follower, lags behind the leader, or soon will because the node is
// unhealthy.
func fallsBehind(cluster request.Cluster, raftGroup uint64) bool {
	return cluster.Lags(raftGroup, cluster.NodeID()) || cluster.Health().Unhealthy()
}
