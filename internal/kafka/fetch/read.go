package fetch

import (
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// read reads the records for the response. If there is no memory for its first batch, it waits for that.
func (op *fetchOp) read(ctx context.Context) {
	var deadline time.Time
	for {
		if op.remote != nil {
			op.remote.collectDropped(ctx)
		}
		op.readOnce(ctx)
		op.memory.Trim()

		if op.lacksMemory == nil {
			return
		}
		op.awaitMemory(ctx, &deadline)
	}
}

// readOnce makes one pass over the partitions. It reads the local ones, and trims the records that other nodes have sent
// to the response's size limit. The fetch must hold no local records.
func (op *fetchOp) readOnce(ctx context.Context) {
	op.reauthorize(ctx)
	op.bytes = 0
	op.more = false
	op.lacksMemory = nil

	began := op.rc.Quota.Begin()
	var confirmBy time.Time
	for i := range op.reads {
		r := &op.reads[i]
		if r.excluded || op.idle(r) {
			continue
		}

		if r.local != nil {
			op.readLocal(r)
			op.confirmRange(ctx, r, &confirmBy)
		} else {
			op.fitRemote(r)
		}

		// Later partitions must not take the place of this one, or it could starve.
		if op.bytes == 0 && r.lacksMemory > 0 && !op.memoryTimedOut {
			op.lacksMemory = r
			break
		}
		op.more = op.more || r.result.More
		op.bytes += r.size()
	}
	op.rc.Quota.Work(began)

	op.classifyRead()
}

// idle says whether the client was found at the end of a local partition, and nothing has changed since.
func (op *fetchOp) idle(r *fetchRead) bool {
	return op.caughtUpWith(r) && r.local.Watchers().Version() == r.version
}

// readLocal reads one partition. The first batch of a response is complete even if it exceeds the
// limits (KIP-74), so that every client makes progress. No later batch exceeds the limit of its
// partition or of the response. If the next batch of a partition would, only that partition is left
// out.
func (op *fetchOp) readLocal(r *fetchRead) {
	r.lacksMemory = 0
	req := op.beginLook(r)
	end := r.local.Readable(op.committed)
	hasRecords := end > r.part.offset

	responseFull := req.Exact && req.MaxBytes < record.BatchOverhead
	withoutRecords := op.overQuota || r.redirected() || responseFull
	if !withoutRecords && hasRecords {
		result, err := op.fetchRecords(r, req)
		op.setResult(r, &req, &result, err)
		return
	}

	// From a measurement at the end, the client still learns of the high watermark and of errors.
	if withoutRecords {
		req.Offset = max(end, r.local.LogStart())
		req.LastFetchedEpoch = noEpoch
		r.unchecked = true
	} else {
		r.caughtUp = true
	}
	req.Measure = &r.position

	result, err := r.local.Fetch(req)
	if !withoutRecords && (result.Available > 0 || result.More) {
		result, err = op.fetchRecords(r, op.localRequest(r)) // Records have arrived meanwhile.
	} else {
		result.Available = 0
		result.More = hasRecords && !r.redirected()
	}
	op.setResult(r, &req, &result, err)
}

// fetchRecords reads a partition's records. Where possible, the records stay in their file.
func (op *fetchOp) fetchRecords(r *fetchRead, req partition.FetchRequest) (partition.FetchResult, error) {
	if !op.rc.FromPeer { // The transport between nodes needs a response in one piece.
		inFile := req
		inFile.Buf, inFile.SpanFrom = op.copySpace()
		inFile.CountDiskReads = op.countDiskReads
		inFile.VerifySpan = op.rc.Mode.Private() // The HTTP servers hold memory of their own while they copy a span.

		result, err := op.fetchCounted(r, &inFile)
		if !errors.Is(err, partition.ErrNoSpan) {
			op.copied += len(result.Records)
			return result, err
		}
	}

	req.MaxBytes = op.memory.Offer(req.MaxBytes)
	req.Reserve = func(bytes int) bool {
		reserved := op.memory.Reserve(bytes)
		if !reserved {
			r.lacksMemory = bytes
		}
		return reserved
	}

	result, err := op.fetchCounted(r, &req)
	op.hold(r, len(result.Records))
	return result, err
}

// setResult stores what a local replica has answered to a request.
func (op *fetchOp) setResult(r *fetchRead, req *partition.FetchRequest, result *partition.FetchResult, err error) {
	r.err = nil
	r.leader = proxy.NoLeader
	r.current = true
	r.followed = req.Follower

	if download, ok := errors.AsType[*objformat.Pending](err); ok {
		op.watchDownload(download)
		err = nil
	}
	if err != nil {
		op.failed(r, err)
		return
	}

	if !req.Follower {
		r.confirmed = true // The fetch may continue here if this replica loses the leadership.
	}
	r.result = *result
	r.result.Records = readableBy(op.req.Version, result.Records)
}

// beginLook notes the version of a local replica that is about to be read or measured, and returns the request for it.
func (op *fetchOp) beginLook(r *fetchRead) partition.FetchRequest {
	r.version = r.local.Watchers().Version()
	r.unchecked = false
	return op.localRequest(r)
}

// localRequest returns the request to a local replica, for the space that is left in the response.
func (op *fetchOp) localRequest(r *fetchRead) partition.FetchRequest {
	lacksConfirmation := op.standsIn() && !r.confirmed
	follower := op.mayFollow(r.raftGroup) && !lacksConfirmation
	space := min(int(r.part.maxBytes), op.wanted-op.bytes)

	return partition.FetchRequest{
		Offset:             r.part.offset,
		CurrentLeaderEpoch: r.part.currentEpoch,
		LastFetchedEpoch:   r.part.lastFetchedEpoch,
		MaxBytes:           max(space, 0),
		Exact:              op.bytes > 0,
		Follower:           follower,
		Committed:          op.committed,
	}
}

// watchDownload makes the end of a download from object storage wake the long poll.
func (op *fetchOp) watchDownload(download *objformat.Pending) {
	if op.downloaded == nil {
		op.downloaded = make(chan struct{}, 1)
	}
	download.Notify(op.downloaded)
}

// fetchCounted fetches from a partition, and counts the disk reads for the client. That takes two
// system calls, so it is left out for records that have only just been written.
func (op *fetchOp) fetchCounted(r *fetchRead, req *partition.FetchRequest) (res partition.FetchResult, err error) {
	newInSession := r.part.highWatermark > 0 && r.part.offset >= r.part.highWatermark
	if r.caughtUp || newInSession {
		return r.local.Fetch(*req)
	}

	op.countDiskReads(func() { res, err = r.local.Fetch(*req) })
	return res, err
}

func (op *fetchOp) countDiskReads(read func()) { op.env.CountDiskReads(op.rc, read) }

// confirmRange makes sure that this replica leads before a client gets OFFSET_OUT_OF_RANGE for an offset beyond the end
// of the log, because consumers reset their position then. An isolated replica may still believe that it leads, and
// lack the new leader's records. For an offset below the log start, leadership is confirmed only if the log may belong
// to a deleted topic. The partitions share one deadline, which the first confirmation sets.
func (op *fetchOp) confirmRange(ctx context.Context, r *fetchRead, deadline *time.Time) {
	if r.err != kerr.OffsetOutOfRange {
		return
	}
	belowStart := r.part.offset < r.local.LogStart()
	if belowStart && !op.rc.MayReachDeleted() {
		return
	}

	now := op.env.Clock.Now()
	if deadline.IsZero() {
		*deadline = now.Add(request.ConfirmTimeout)
	}
	ctx, cancel := clock.WithTimeout(ctx, op.env.Clock, deadline.Sub(now))
	defer cancel()

	err := r.local.Confirm(ctx)
	if err != nil {
		r.err = kerr.NotLeaderForPartition
		r.leader = op.engine.currentLeader(op.rc.Mode, r.raftGroup)
		return
	}

	op.readLocal(r) // The log may have grown during the confirmation.
}

// failed records why a partition could not be read.
func (op *fetchOp) failed(r *fetchRead, err error) {
	op.drop(r)
	r.result = noResult()
	r.preferred = proxy.NoNode

	// The partitions of a deleted topic are closed before they are removed.
	if _, kerror := request.FindTopic(op.env.Cluster.Image(), op.byID(), r.part.Topic, r.part.ID); kerror != nil {
		r.err = kerror
		return
	}

	r.err = request.FetchError(err)
	if r.err == kerr.NotLeaderForPartition || r.err == kerr.FencedLeaderEpoch {
		r.leader = op.engine.currentLeader(op.rc.Mode, r.raftGroup)
	}
}

// readableBy hides the empty filler batch at the end of a log from clients of the oldest Fetch version.
// kafka-python 2.0 fails on a response whose only batch is empty.
func readableBy(version int16, records []byte) []byte {
	if version <= oldestVersion && len(records) == record.BatchOverhead {
		if h, _ := record.ParseHeader(records); h.IsFiller() {
			return nil
		}
	}
	return records
}
