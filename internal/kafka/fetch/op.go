package fetch

import (
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/capacity"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/segment"
)

// The oldest version of Fetch, and the first versions with a feature.
const (
	oldestVersion        = 4
	sessionVersion       = 7  // KIP-227
	topicIDVersion       = 13 // KIP-516
	currentLeaderVersion = 16 // errors name the leader and its address (KIP-951)
)

// The protocol's values for an offset and a leader epoch that are not known.
const (
	noOffset = -1
	noEpoch  = -1
)

// fetchOp is one fetch in progress. It has no lock, and belongs to the goroutine of Engine.Fetch. The goroutines of
// askLeader and askReadable each write only the reads that they were given, while the fetch waits for them.
type fetchOp struct {
	// These fields do not change.
	engine      *Engine
	env         *request.Env
	rc          *request.Context
	req         *kmsg.FetchRequest
	image       *metadata.Image // as of the fetch's start
	session     *session        // nil if there is none; no other request can use it until the fetch is answered
	incremental bool            // the response has only the partitions that have changed
	wanted      int             // the most bytes that the client, its quota and the configuration allow
	minBytes    int             // at most wanted
	locality    locality
	// committed is true if the client's isolation.level is read_committed. Such a client gets the records up to the
	// last stable offset and the list of aborted transactions, and filters out the aborted records itself.
	committed bool
	overQuota bool // the client has used up its quota, and gets no records

	reads  []fetchRead       // one for each partition that is not parked; fetchOp.join appends to it
	waiter *partition.Waiter // the session's; without a session it is nil until the fetch waits
	remote *remoteFetch      // the partitions that other nodes must read, in proxy mode; nil if there are none

	rechecked bool // see recheckFollowers

	// The memory of the records (memory.go).
	memory         *capacity.Lease
	copies         *[copyBytes]byte // nil unless the fetch has read records
	copied         int              // the used part of copies
	lacksMemory    *fetchRead       // the read with the response's first batch, if there was no memory for that
	memoryTimedOut bool             // the fetch has given up waiting for that; never cleared

	// Results of the last read or measurement.
	more    bool // there are records that were left out
	urgent  bool // the client must be told something at once
	repeats bool // there are errors that the client has been told of before
	bytes   int

	// downloaded receives when records have come from object storage. It is nil until a read needs a
	// download.
	downloaded chan struct{}
}

func (e *Engine) newOp(rc *request.Context, req *kmsg.FetchRequest, p *plan) *fetchOp {
	clientLimit := max(int(req.MaxBytes), 0)
	wanted, overQuota := rc.Quota.FetchAllowance(min(clientLimit, e.cfg.MaxBytes))

	op := &fetchOp{
		engine:      e,
		env:         e.env,
		rc:          rc,
		req:         req,
		image:       e.env.Cluster.Image(),
		session:     p.session,
		incremental: p.incremental,
		wanted:      wanted,
		minBytes:    min(int(req.MinBytes), wanted),
		locality:    e.locate(req.Rack),
		committed:   req.IsolationLevel == request.ReadCommitted,
		overQuota:   overQuota,
		memory:      rc.LeaseRecords(e.cfg.Memory),
	}
	if p.session != nil {
		op.waiter = p.session.waiter
	}
	return op
}

// byID reports whether the request names its topics by id.
func (op *fetchOp) byID() bool { return op.req.Version >= topicIDVersion }

// fetchRead is the state and result of one partition within a fetch.
type fetchRead struct {
	// These fields say what is read, and where.
	part      *fetchPart
	topic     *metadata.Topic // nil if the topic or the partition was not found
	raftGroup uint64
	local     request.Partition // nil if this node does not answer for the partition
	permit    access.Permit     // the client's permission to read the partition
	gone      bool              // the partition does not exist, or is excluded; implies that local is nil
	excluded  bool              // err is final (see exclude); implies gone
	preferred int32             // the node that the client should read from, proxy.NoNode for this one

	// These fields have the latest result, and its memory, which drop releases.
	err    *kerr.Error
	leader proxy.Leader // the current leader, which the response reports with err
	result partition.FetchResult
	held   int // bytes of fetchOp.memory
	// lacksMemory is the size of the first batch, if the result has no records because there was no memory for it.
	lacksMemory int

	// These fields let a waiting fetch look only at the partitions that have changed.
	current   bool   // the result is that of a read or measurement, and no change has been reported since
	watched   bool   // the part's watch will report the next change
	followed  bool   // a follower was allowed to give the result
	unchecked bool   // the result has only the offsets, and the client's position was not validated
	version   uint64 // of the replica's watchers, from before the result
	position  segment.Position

	// confirmed says that the leader's high watermark was seen during this fetch. leaderEnd has it if another node led.
	confirmed bool
	leaderEnd proxy.LeaderEnd

	// caughtUp says that a read of this fetch has found the client at the end of the partition.
	caughtUp bool
}

// size returns the bytes of the records that were read.
func (r *fetchRead) size() int {
	if r.result.Span != nil {
		return r.result.Span.Len()
	}
	return len(r.result.Records)
}

// redirected reports whether the client is sent to a replica in its rack.
func (r *fetchRead) redirected() bool { return proxy.IsNode(r.preferred) }

// noResult is the result of a read with an error.
func noResult() partition.FetchResult {
	return partition.FetchResult{HighWatermark: noOffset, LastStable: noOffset, LogStart: noOffset}
}
