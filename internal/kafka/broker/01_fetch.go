package broker

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/kafka/wire"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// Fetch (key 1), 4–18.
//
// v5   log start offset
// v7   sessions (KIP-227)
// v9   current leader epoch (KIP-320)
// v11  rack (KIP-392)
// v12  flexible, last fetched epoch (KIP-595)
// v13  topic ids (KIP-516)
// v15  replica state; v16 new leaders in errors (KIP-951); v17, v18 fields for followers
//
// A fetch takes no Raft step: a replica answers with records that it knows to be committed. A
// follower answers too, if the client has not had the time to learn of a leader change, if the
// client is in the follower's rack (nearest.go), and in one-address mode if its replica can serve
// the offset (nearest.go). Otherwise, in that mode, this node forwards the fetch to the leader.
//
// fetch_poll.go explains when a fetch is answered at once and when it waits.

func init() {
	serve(api{
		key: 1, min: 4, max: 18, handle: handleFetch,
		access:  []need{{auth.Read, auth.Topic}},
		request: wire.Parse("0-14 4 4 4 4 1 7+ 4 7+ 4 [ 0-12 s 13+ u [ 4 9+ 4 8 12+ 4 5+ 8 4 #0{ u } #1{ 8 } ] ] 7+ [ 0-12 s 13+ u ( 4 ) ] 11+ s #0{ s } #1{ 4 8 ~ }"),
		answer:  wire.Parse("1+ 4 7+ 2 7+ 4 [ 0-12 s 13+ u [ 4 2 8 4+ 8 5+ 8 4+ [ 8 8 ] 11+ 4 B #0{ 4 8 ~ } #1{ 4 4 ~ } #2{ 8 4 ~ } ] ] #0{ [ 4 s 4 s ] }"),
	})
}

// fetchRead is the result of reading one partition.
type fetchRead struct {
	part      *fetchPart
	local     request.Partition // nil if this node does not answer for the partition
	may       access.Permit     // the client may read it
	topic     *metadata.Topic
	raftGroup uint64
	gone      bool // the topic or the partition does not exist, or the client may not read it
	refused   bool // the client may not read it
	err       *kerr.Error
	leader    proxy.Leader // to name with err
	prefer    int32        // the node that the client should read from, -1 for this one
	res       partition.FetchResult
	buf       *[]byte // the pooled buffer that has res.Records
	held      int     // bytes held of Broker.fetchHeld
}

// fetchOp is one fetch in progress.
type fetchOp struct {
	b        *Broker
	rc       *request.Context
	req      *kmsg.FetchRequest
	plan     *plan
	reads    []fetchRead
	remote   *remoteFetch // the partitions that other nodes must read, in one-address mode; nil if there are none
	wanted   int          // the most bytes that the client and the configuration allow
	maxBytes int          // the same, or less if memory is short
	minBytes int
	nearby   bool // the client names this node's rack
	// committed: the client reads committed records only (isolation.level). It gets them up to the
	// last stable offset, with the list of aborted transactions, whose records it leaves out
	// itself.
	committed bool
	spent     bool // the client has used up its quota

	// Results of the last read.
	bytes   int
	buffers int  // taken from the pool
	starved bool // there was no memory for records
	more    bool // there are records that were left out
	urgent  bool // the client must be told something at once
	repeats bool // there are errors that the client has been told of before

	// downloaded receives when records have come from the bucket. It is nil until some are missed.
	downloaded chan struct{}
}

// fetchShare is the part of all memory that one fetch may hold: a quarter.
const fetchShare = 4

// readCommitted is the isolation level of clients that read committed records only.
const readCommitted = 1

func handleFetch(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.FetchRequest)
	resp := &fetchResponse{FetchResponse: kmsg.NewPtrFetchResponse()}
	p, kerror := b.sessions.plan(req)
	if kerror != nil {
		b.env.CountRefusal(rc.Key, kerror)
		resp.ErrorCode = kerror.Code
		return resp, nil
	}
	op := &fetchOp{b: b, rc: rc, req: req, plan: p, committed: req.IsolationLevel == readCommitted}
	op.wanted = min(max(int(req.MaxBytes), 0), b.cfg.MaxFetchBytes, max(b.cfg.FetchHeldBytes/fetchShare, request.MinFetchBytes))
	op.wanted, op.spent = rc.Quota.FetchAllowance(op.wanted)
	op.maxBytes = op.wanted
	op.minBytes = min(int(req.MinBytes), op.maxBytes)
	op.nearby = b.inRack(req.Rack)
	op.run(ctx)
	rc.Quota.Spend(quota.FetchRate, float64(op.bytes))
	op.respond(resp)
	return resp, nil
}

// resolve finds the replicas of the partitions.
func (op *fetchOp) resolve() {
	img := op.b.env.Cluster.Image()
	op.reads = make([]fetchRead, len(op.plan.parts))
	for i := range op.reads {
		r := &op.reads[i]
		r.part = &op.plan.parts[i]
		r.leader, r.prefer = proxy.NoLeader, -1
		byID := op.req.Version >= 13
		t, kerror := request.FindTopic(img, byID, r.part.Topic, r.part.ID)
		r.topic = t
		if op.refuse(r); r.refused {
			continue
		}
		if kerror != nil {
			r.err, r.gone = kerror, true
			continue
		}
		p, kerror := request.FindPartition(t, r.part.Index)
		if kerror != nil {
			r.err, r.gone, r.topic = kerror, true, nil
			continue
		}
		r.raftGroup = p.Group
		local, ok := op.b.env.Partitions.Replica(p.Group)
		if node, _ := op.b.env.Elsewhere(op.rc, p.Group); node >= 0 && !(ok && op.b.serves(p, local, r.part.offset)) {
			if op.remote == nil {
				op.remote = &remoteFetch{op: op}
			}
			op.remote.add(node, i)
			continue
		}
		if ok {
			r.local = local
			continue
		}
		r.err, r.leader = kerr.NotLeaderForPartition, op.b.env.OtherLeader(img, op.rc.Mode, p.Group)
	}
}

// refuse withholds a partition that the client may not read. A topic that does not exist is refused
// by its name, as one that exists.
func (op *fetchOp) refuse(r *fetchRead) {
	name := r.part.Topic
	if r.topic != nil {
		name = r.topic.Name
	}
	if r.topic == nil && op.req.Version >= 13 {
		return // no topic has that id, and nothing is read
	}
	if r.may = op.b.guard.Permit(op.rc.Subject, auth.Read, auth.Topic, name); r.may.Given() {
		return
	}
	op.exclude(r, kerr.TopicAuthorizationFailed)
}

// exclude answers a partition with an error, and does not read it again.
func (op *fetchOp) exclude(r *fetchRead, why *kerr.Error) {
	op.drop(r)
	r.refused, r.gone, r.local = true, true, nil
	r.err, r.res = why, partition.FetchResult{HighWatermark: -1, LastStable: -1, LogStart: -1}
}

// checkAgain refuses the partitions that the client may not read any more, because its user was
// deleted or the ACLs have changed during the wait. If this node can't know that, it answers
// without records, and the client looks for the leaders again.
func (op *fetchOp) checkAgain(ctx context.Context) {
	if op.rc.FromPeer {
		return
	}
	excludeAll := func(why *kerr.Error) {
		for i := range op.reads {
			if r := &op.reads[i]; !r.gone {
				op.exclude(r, why)
			}
		}
	}
	switch {
	case (access.Enforced(op.b.guard.Policy()) || op.rc.Who != nil && op.rc.Who.HasAccount()) && op.b.guard.AwaitCurrent(ctx) != nil:
		excludeAll(kerr.NotLeaderForPartition)
		return
	case op.b.guard.LoggedOut(op.rc.Who):
		excludeAll(kerr.TopicAuthorizationFailed) // the next request ends the connection
		return
	}
	if p := op.b.guard.Policy(); p != op.rc.Policy {
		op.rc.Policy = p
		for i := range op.reads {
			if r := &op.reads[i]; !r.gone {
				op.refuse(r)
			}
		}
	}
}

// read reads every local partition, again if it has read them before, and takes the answers of
// other nodes.
func (op *fetchOp) read(ctx context.Context) {
	op.free(false)
	op.checkAgain(ctx)
	op.bytes, op.buffers, op.more = 0, 0, false
	// This memory is reserved during the read only. The records that were read are counted by hold.
	defer op.b.fetchHeld.Release(op.reserve(ctx))
	began := op.rc.Quota.Begin()
	var confirmBy time.Time
	for i := range op.reads {
		r := &op.reads[i]
		if r.refused {
			continue
		}
		if r.local != nil {
			op.readLocal(r)
			op.confirmRange(ctx, r, &confirmBy)
		} else {
			op.fitRemote(r)
		}
		op.more = op.more || r.res.More
		op.bytes += r.size()
	}
	op.rc.Quota.Work(began)
	op.judge()
}

// reserve waits for memory, sets maxBytes or starved, and returns the bytes to release. A fetch
// that holds records of other nodes does not wait, because such fetches would wait for each other.
func (op *fetchOp) reserve(ctx context.Context) int64 {
	held := op.b.fetchHeld
	switch {
	case op.holdsRemote():
		held.Add(request.MinFetchBytes)
	case op.starved, op.spent, !held.Acquire(ctx, request.MinFetchBytes, request.FetchMemoryTimeout, op.b.env.Draining):
		op.starved = true
		return 0
	}
	extra := held.AcquireUpTo(min(int64(op.wanted), op.partsBytes()) - request.MinFetchBytes)
	op.maxBytes = min(op.wanted, request.MinFetchBytes+int(extra))
	return request.MinFetchBytes + extra
}

// partsBytes returns how much the client wants at most from all partitions together.
func (op *fetchOp) partsBytes() (n int64) {
	for i := range op.reads {
		n += int64(max(op.reads[i].part.maxBytes, 0))
	}
	return n
}

// readLocal reads one partition. The first batch of a response is complete even if it exceeds the
// limits (KIP-74), so that every client makes progress. No later batch exceeds the limit of its
// partition or of the response. If the next batch of a partition would, only that partition is left
// out.
func (op *fetchOp) readLocal(r *fetchRead) {
	r.err, r.leader = nil, proxy.NoLeader
	end := r.local.Readable(op.committed)
	req := partition.FetchRequest{
		Offset: r.part.offset, CurrentLeaderEpoch: r.part.currentEpoch, LastFetchedEpoch: r.part.lastFetchedEpoch,
		MaxBytes: max(min(int(r.part.maxBytes), op.maxBytes-op.bytes), 0), Exact: op.bytes > 0, Follower: op.mayFollow(r.raftGroup),
		Span: !op.rc.FromPeer, Committed: op.committed,
	}
	withoutRecords := op.starved || r.prefer >= 0 || req.Exact && req.MaxBytes < record.BatchOverhead
	switch {
	case withoutRecords:
		// The client still learns of the high watermark and of errors.
		req.Offset, req.LastFetchedEpoch, req.Span = max(end, r.local.LogStart()), -1, false
	case end > r.part.offset:
		r.buf = fetchBuffers.Get().(*[]byte)
		req.Buf = (*r.buf)[:0]
	}
	res, err := r.local.Fetch(req)
	if coming, ok := errors.AsType[*objformat.Coming](err); ok {
		if op.downloaded == nil {
			op.downloaded = make(chan struct{}, 1)
		}
		coming.Notify(op.downloaded)
		err = nil
	}
	if res.Span.File != nil {
		op.drop(r)
		r.res = res
		return
	}
	if withoutRecords {
		res.Records, res.More = nil, r.prefer < 0 && end > r.part.offset
	}
	res.Records = readableBy(op.req.Version, res.Records)
	res.Records = op.hold(r, res.Records)
	if len(res.Records) == 0 {
		op.drop(r)
	}
	if err != nil {
		op.failed(r, err)
		return
	}
	r.res = res
}

// confirmRange makes sure that this replica leads before a client gets OFFSET_OUT_OF_RANGE for an
// offset beyond the end of the log, because consumers reset their position then. An isolated
// replica may still believe that it leads, and lack the new leader's records. An offset before
// the log start is confirmed if the log may be a deleted topic's. The first wait sets deadline.
func (op *fetchOp) confirmRange(ctx context.Context, r *fetchRead, deadline *time.Time) {
	if r.err != kerr.OffsetOutOfRange || r.part.offset < r.local.LogStart() && !op.rc.MayReachDeleted() {
		return
	}
	now := op.b.env.Clock.Now()
	if deadline.IsZero() {
		*deadline = now.Add(request.ConfirmTimeout)
	}
	ctx, cancel := clock.WithTimeout(ctx, op.b.env.Clock, deadline.Sub(now))
	defer cancel()
	if r.local.Confirm(ctx) != nil {
		r.err, r.leader = kerr.NotLeaderForPartition, op.b.currentLeader(op.rc.Mode, r.raftGroup)
		return
	}
	op.readLocal(r)
}

// failed records why a partition could not be read.
func (op *fetchOp) failed(r *fetchRead, err error) {
	r.res, r.prefer = partition.FetchResult{HighWatermark: -1, LastStable: -1, LogStart: -1}, -1
	// The partitions of a deleted topic are closed before they are removed.
	if _, kerror := request.FindTopic(op.b.env.Cluster.Image(), op.req.Version >= 13, r.part.Topic, r.part.ID); kerror != nil {
		r.err = kerror
		return
	}
	r.err = request.FetchError(err)
	if r.err == kerr.NotLeaderForPartition || r.err == kerr.FencedLeaderEpoch {
		r.leader = op.b.currentLeader(op.rc.Mode, r.raftGroup)
	}
}

// mayFollow says whether the replica on this node answers although it does not lead. A replica that
// does not keep up sends the consumers of its rack back to the leader: they would get nothing here.
func (op *fetchOp) mayFollow(raftGroup uint64) bool {
	cluster := op.b.env.Cluster
	node, epoch := cluster.Leader(raftGroup)
	if node < 0 || node == cluster.NodeID() {
		return false
	}
	return op.rc.Mode.OneAddress || op.nearby && keepsUp(cluster, raftGroup) || !op.b.env.LeaderChanges.Old(raftGroup, epoch)
}

// currentLeader is otherLeader, but also names this node: a client that gets FENCED_LEADER_EPOCH
// from it need not ask for metadata then.
func (b *Broker) currentLeader(mode request.ListenerConfig, raftGroup uint64) proxy.Leader {
	img := b.env.Cluster.Image()
	if node, epoch := b.liveLeader(img, raftGroup); !mode.OneAddress && node == b.env.Cluster.NodeID() && epoch >= 0 {
		return proxy.Leader{Node: node, Epoch: epoch}
	}
	return b.env.OtherLeader(img, mode, raftGroup)
}

// respond fills the response: with every partition, or in an incremental fetch with those that have
// changed.
func (op *fetchOp) respond(resp *fetchResponse) {
	resp.op = op
	if op.plan.session != nil {
		resp.SessionID = op.plan.session.id
	}
	nodes := request.NodeSet{Image: op.b.env.Cluster.Image(), Mode: op.rc.Mode}
	topics := map[request.PartKey]int{}
	fetched := 0
	for i := range op.reads {
		r := &op.reads[i]
		if op.plan.incremental && !r.changed() {
			continue
		}
		k := r.part.PartKey
		k.Index = 0
		at, ok := topics[k]
		if !ok {
			at = len(resp.Topics)
			topics[k] = at
			t := kmsg.NewFetchResponseTopic()
			t.Topic, t.TopicID = k.Topic, k.ID
			resp.Topics = append(resp.Topics, t)
		}
		out := kmsg.NewFetchResponseTopicPartition()
		op.fill(&out, r, &nodes)
		if r.res.Span.File != nil {
			resp.spans = append(resp.spans, spanAt{at, len(resp.Topics[at].Partitions), &r.res.Span})
		}
		if n := r.size(); n > 0 {
			fetched += n
			if r.local != nil { // else the node that has read it counts it
				r.local.NoteFetched(n)
			}
		}
		resp.Topics[at].Partitions = append(resp.Topics[at].Partitions, out)
		resp.bytes += len(out.RecordBatches) + abortedBytes*len(out.AbortedTransactions)
		resp.parts++
	}
	for _, n := range nodes.Nodes {
		b, at := kmsg.NewFetchResponseBroker(), nodes.At(n)
		b.NodeID, b.Host, b.Port, b.Rack = n.ID, at.Host, at.Port, request.RackOf(n)
		resp.Brokers = append(resp.Brokers, b)
	}
	if op.plan.session != nil {
		op.plan.session.answered(op.reads)
	}
	op.b.metrics.fetched.Add(float64(fetched))
}

// abortedBytes is the size of an aborted transaction in an answer.
const abortedBytes = 17

// size returns the bytes of the records that were read.
func (r *fetchRead) size() int { return len(r.res.Records) + int(r.res.Span.Size) }

// changed says whether an incremental response must include the partition.
func (r *fetchRead) changed() bool {
	return r.err != nil || r.size() > 0 || r.res.Diverging != nil || r.prefer >= 0 ||
		r.res.HighWatermark != r.part.hw || r.res.LogStart != r.part.logStart
}

func (op *fetchOp) fill(out *kmsg.FetchResponseTopicPartition, r *fetchRead, nodes *request.NodeSet) {
	out.Partition = r.part.Index
	out.RecordBatches = []byte{} // null is allowed, but some clients fail on it
	if op.committed || r.err != nil && (r.topic == nil || r.refused) {
		out.AbortedTransactions = []kmsg.FetchResponseTopicPartitionAbortedTransaction{}
	}
	if r.err != nil {
		op.b.env.CountRefusal(op.rc.Key, r.err)
		out.ErrorCode = request.KnownError(r.err, op.rc).Code
		out.HighWatermark, out.LastStableOffset, out.LogStartOffset = -1, -1, -1
		if op.rc.Version >= 16 && nodes.Add(r.leader.Node) {
			out.CurrentLeader.LeaderID, out.CurrentLeader.LeaderEpoch = r.leader.Node, r.leader.Epoch
		}
		out.PreferredReadReplica = op.wayBack(r)
		return
	}
	out.HighWatermark, out.LastStableOffset, out.LogStartOffset = r.res.HighWatermark, r.res.LastStable, r.res.LogStart
	out.PreferredReadReplica = r.prefer
	for _, a := range r.res.Aborted {
		out.AbortedTransactions = append(out.AbortedTransactions, kmsg.FetchResponseTopicPartitionAbortedTransaction{ProducerID: a.ProducerID, FirstOffset: a.First})
	}
	switch {
	case r.res.Span.File != nil:
		out.RecordBatches = spliceMark
	case len(r.res.Records) > 0:
		out.RecordBatches = r.res.Records
	}
	if d := r.res.Diverging; d != nil {
		out.DivergingEpoch.Epoch, out.DivergingEpoch.EndOffset = d.Epoch, d.EndOffset
	}
}
