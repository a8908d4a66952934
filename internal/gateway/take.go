package gateway

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"math/rand/v2"
	"net/http"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/kafka/sharefetch"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// job is a locked record.
type job struct {
	shown
	Attempt int16  `json:"attempt"`
	Receipt string `json:"receipt"`
}

// takeRequest is the state of a take request, which acquires jobs from a share group.
type takeRequest struct {
	exchange     *exchange
	group, topic string
	worker       worker
	// jobs collects the response. It may exceed pageBytes, because the broker acquires up to pageBytes of batches that
	// may be compressed.
	jobs       page
	collected  map[holder][]int64 // the offsets in jobs, in ascending order
	maxJobs    int
	schemas    *decoder // of the present fetch; may be nil
	lockMillis int32
	again      bool // the last fetch has no jobs, but does not prove that none are ready
}

func serveTake(x *exchange) error {
	most, err := parseMax(x.query, 1, maxItems)
	if err != nil {
		return err
	}
	body, err := x.body()
	if err != nil {
		return err
	}
	if len(bytes.Trim(body, "{} \r\n")) > 0 || x.query.Get("topic") == "" {
		return malformed("take needs the parameter topic, and has no body: POST /groups/GROUP/take?topic=TOPIC")
	}
	t := &takeRequest{
		exchange: x, group: x.r.PathValue("group"), topic: x.query.Get("topic"), worker: newWorker(),
		jobs: page{opening: `{"jobs":[`}, maxJobs: most, collected: map[holder][]int64{},
	}
	return x.polling(t.run)
}

func (t *takeRequest) run(until time.Time) error {
	for late := time.Now().Add(retryTimeout); ; {
		err := t.exchange.retrying(func() error {
			if err := t.fetch(until); t.jobs.count == 0 {
				return err
			}
			return nil // The jobs are locked, so they must reach the client.
		})
		if err != nil {
			return err
		}
		if now := time.Now(); t.jobs.count > 0 || !now.Before(until) && (!t.again || now.After(late)) {
			break
		}
	}

	workerHasLeft := t.exchange.r.Context().Err() != nil
	if workerHasLeft && t.jobs.count > 0 {
		for by, offsets := range t.collected {
			t.withdraw(by, offsets)
		}
		return errStopping
	}

	t.jobs.finish(map[string]int32{"lock_ms": t.lockMillis})
	t.schemas = nil
	body := t.jobs.text
	t.jobs = page{}
	t.exchange.answer(http.StatusOK, body)
	return nil
}

// fetch asks the broker for jobs once.
func (t *takeRequest) fetch(until time.Time) error {
	x := t.exchange
	t.schemas = x.newDecoder()
	x.workMemory.set(0)
	if err := x.awaitQuota(max(time.Until(until), retryTimeout)); err != nil {
		return err
	}
	from, err := x.topic(t.topic, false)
	if err != nil {
		return err
	}
	// No other worker gets an acquired job while there is no memory to return it. So the request waits for memory
	// first, but holds none while it waits for jobs. It also queues behind its client's other requests, so that a client
	// whose jobs wait for memory locks no more of them.
	if err := x.workMemory.ensure(x.ctx, max(pageBytes, x.workMemory.pool.largestClaim(x.workMemory.client))); err != nil {
		return err
	}
	x.workMemory.set(0)
	resp, err := ask[*kmsg.ShareFetchResponse](x.ctx, x, t.request(from, until))
	if err != nil {
		return err
	}
	if err := fromKafka(resp.ErrorCode, resp.ErrorMessage); err != nil {
		return err
	}
	t.lockMillis = resp.AcquisitionLockTimeoutMillis
	t.again = resp.ThrottleMillis > 0
	lacksState := false
	for i := range resp.Topics[0].Partitions {
		got := &resp.Topics[0].Partitions[i]
		lacksState = lacksState || got.ErrorCode == kerr.UnknownTopicOrPartition.Code
		err = cmp.Or(err, fromPartition(got.Partition, got.ErrorCode), t.collect(holder{t.worker, from.ID, got.Partition}, got))
	}
	if lacksState {
		return cmp.Or(t.prepareGroup(), Refuse(http.StatusServiceUnavailable, "the group is not ready in all partitions yet: try again"))
	}
	return err
}

// request builds the ShareFetch request. Its partition list starts at a random partition, so that a busy partition
// can't starve the others.
func (t *takeRequest) request(from topic, until time.Time) *kmsg.ShareFetchRequest {
	count := len(from.Partitions)
	first := rand.IntN(count)
	parts := make([]kmsg.ShareFetchRequestTopicPartition, count)
	for i := range parts {
		parts[i].Partition = int32((first + i) % count)
	}
	const recordLimit = 1 // KIP-1206
	return &kmsg.ShareFetchRequest{
		Version: 2, GroupID: &t.group, MemberID: new(t.worker.member()), ShareSessionEpoch: sharefetch.NoSession,
		MaxWaitMillis: millisUntil(until), MaxBytes: pageBytes, MaxRecords: int32(t.maxJobs), ShareAcquireMode: recordLimit,
		Topics: []kmsg.ShareFetchRequestTopic{{TopicID: from.ID, Partitions: parts}},
	}
}

// collect adds the locked records of a partition to the answer. The fetched batches may have other records too, and
// may lack locked offsets after a compaction. collect acknowledges those missing offsets as gaps. After an error it
// gives back the remaining offsets instead.
func (t *takeRequest) collect(by holder, got *kmsg.ShareFetchResponseTopicPartition) error {
	if len(got.AcquiredRecords) == 0 {
		return nil
	}
	attempts := map[int64]int16{} // of the locked offsets that are not in the answer yet
	for _, a := range got.AcquiredRecords {
		for offset := a.FirstOffset; offset <= a.LastOffset; offset++ {
			attempts[offset] = a.DeliveryCount
		}
	}
	err := t.eachLockedBatch(by, got, func(h record.Header, batch []byte) error {
		return t.exchange.eachRecord(h, batch, got.AcquiredRecords[0].FirstOffset, func(offset int64, r record.Record) error {
			if len(attempts) == 0 {
				return errFull
			}
			attempt, locked := attempts[offset]
			if !locked {
				return nil
			}
			err := t.add(receipt{by, offset}, attempt, r)
			if err == nil {
				delete(attempts, offset)
			}
			return err
		})
	})
	if len(attempts) == 0 {
		return nil
	}

	t.again = true
	rest := slices.Sorted(maps.Keys(attempts))
	if err != nil {
		t.giveBack(by, rest, err)
		return err
	}
	return t.endLocks(share.Gap, by, rest)
}

// add adds a job to the answer, or returns errFull. While the schema registry is unavailable, the job is delivered
// undecoded, so that the queue does not stop.
func (t *takeRequest) add(lock receipt, attempt int16, r record.Record) error {
	s, err := t.exchange.show(t.schemas, t.topic, lock.Holder.Partition, lock.Offset, r)
	if err != nil {
		return err
	}
	it := newItem(&job{s, attempt, lock.String()}, s.large)
	if t.jobs.count == t.maxJobs || t.jobs.count > 0 && len(t.jobs.text)+it.size > maxBody {
		return errFull
	}
	if err := t.exchange.workMemory.add(t.exchange.ctx, it.size); err != nil {
		return err
	}
	t.jobs.add(it)
	t.collected[lock.Holder] = append(t.collected[lock.Holder], lock.Offset)
	return nil
}

// prepareGroup joins the group and leaves it, so that the coordinator initializes the group's state in the
// partitions.
func (t *takeRequest) prepareGroup() error {
	// The heartbeats continue even if the client disconnects. A member that never leaves would keep partitions from
	// the other members until its session expires.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(t.exchange.ctx), 2*retryTimeout)
	defer cancel()
	// FindCoordinator creates __consumer_offsets in a new cluster. Error codes in its response are ignored, because
	// the heartbeat would report the same errors.
	find := &kmsg.FindCoordinatorRequest{Version: 4, CoordinatorKeys: []string{t.group}}
	if _, err := ask[*kmsg.FindCoordinatorResponse](t.exchange.ctx, t.exchange, find); err != nil {
		return err
	}
	heartbeat := func(epoch int32, topics ...string) error {
		resp, err := ask[*kmsg.ShareGroupHeartbeatResponse](ctx, t.exchange, &kmsg.ShareGroupHeartbeatRequest{
			Version: 1, GroupID: t.group, MemberID: t.worker.member(), MemberEpoch: epoch, SubscribedTopicNames: topics,
		})
		if err != nil {
			return err
		}
		return fromKafka(resp.ErrorCode, resp.ErrorMessage)
	}
	joined := heartbeat(0, t.topic)
	left := heartbeat(-1) // A join may take effect despite its error.
	return cmp.Or(joined, left)
}
