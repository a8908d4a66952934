package sharefetch

import (
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/partition/share"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// deadLetters writes the dead-letter records (KIP-1191) of the partitions that this node leads. A record is dead once
// it is rejected or reaches the delivery limit, and keeps that state until its dead-letter record is committed. So
// dead-letter records are written at least once. Groups without a dead-letter queue (DLQ) use that state too, because a
// leader may not know yet that a DLQ was enabled.
type deadLetters struct {
	*Engine
	written, dropped atomic.Int64

	jobsMu  sync.Mutex
	ready   []deadLetterJob
	listed  map[deadLetterJob]bool           // ready, running or backing off; true if new dead records appeared meanwhile
	refused map[deadLetterJob]dlqConfigError // the jobs whose last attempt failed on configs or ACLs
	logged  loggedFailures
	writers int
}

// dlqConfigError is an error that persists until configs or ACLs change.
type dlqConfigError struct{ error }

// maxDeadLetterReasons bounds the reasons that RefusedDeadLetters returns for a partition.
const maxDeadLetterReasons = 10

// RefusedDeadLetters returns, by Raft group, the sorted reasons why a partition's dead-letter records are blocked until
// configs or ACLs change.
func (e *Engine) RefusedDeadLetters() map[uint64][]string {
	l := &e.dlq
	l.jobsMu.Lock()
	defer l.jobsMu.Unlock()
	all := map[uint64][]string{}
	for job, err := range l.refused {
		reasons := all[job.from.Group()]
		if at, known := slices.BinarySearch(reasons, err.Error()); !known {
			reasons = slices.Insert(reasons, at, err.Error())
			all[job.from.Group()] = reasons[:min(len(reasons), maxDeadLetterReasons)]
		}
	}
	return all
}

// deadLetterJob is the task of writing the dead-letter records of one group in one partition.
type deadLetterJob struct {
	from  *partition.Partition
	group string
}

const (
	maxDeadLetterWriters = 8
	deadLettersPerBatch  = 1000
	deadLetterBatchBytes = 1 << 20
	deadLetterBackoff    = time.Second // after a failure
	downloadPause        = 10 * time.Millisecond
)

// DeadLettersWritten returns how many dead-letter records this node has written.
func (e *Engine) DeadLettersWritten() int64 { return e.dlq.written.Load() }

// Dropped returns how many dead records this node has dropped because their group has no DLQ.
func (e *Engine) Dropped() int64 { return e.dlq.dropped.Load() }

// DeadRecords implements partition.ManagerConfig.DeadRecords. It schedules the writing of a group's dead-letter records
// for partition p.
func (e *Engine) DeadRecords(p *partition.Partition, group string) {
	l := &e.dlq
	job := deadLetterJob{p, group}
	l.jobsMu.Lock()
	_, known := l.listed[job]
	l.listed[job] = true
	l.jobsMu.Unlock()
	if !known {
		l.schedule(job)
	}
}

func (l *deadLetters) schedule(job deadLetterJob) {
	l.jobsMu.Lock()
	defer l.jobsMu.Unlock()

	l.ready = append(l.ready, job)
	if l.writers < maxDeadLetterWriters && l.tasks.Start(l.work) {
		l.writers++
	}
}

// scheduleAfter schedules a job again once a download from object storage has ended. It polls with a timer, so that the
// wait does not occupy a writer goroutine that other jobs may need.
func (l *deadLetters) scheduleAfter(download *objformat.Pending, job deadLetterJob) {
	l.env.Clock.AfterFunc(downloadPause, func() {
		if download.Ended() {
			l.schedule(job)
		} else if l.tasks.Context().Err() == nil {
			l.scheduleAfter(download, job)
		}
	})
}

func (l *deadLetters) work() {
	l.jobsMu.Lock()
	for len(l.ready) > 0 && l.tasks.Context().Err() == nil {
		job := l.ready[0]
		l.ready = slices.Delete(l.ready, 0, 1)
		l.listed[job] = false
		l.jobsMu.Unlock()

		more, err := l.step(job)

		l.jobsMu.Lock()
		delete(l.refused, job)
		if wrong, ok := errors.AsType[dlqConfigError](err); ok {
			l.refused[job] = wrong
		}

		download, _ := errors.AsType[*objformat.Pending](err)
		switch {
		case l.tasks.Context().Err() != nil:
		// The node is stopping, so the job is not scheduled again.
		case download != nil:
			l.scheduleAfter(download, job)
		case err != nil:
			l.logFailure(job, err)
			l.env.Clock.AfterFunc(deadLetterBackoff, func() { l.schedule(job) })
		case more || l.listed[job]:
			l.ready = append(l.ready, job)
		default:
			delete(l.listed, job)
		}
	}

	l.writers--
	l.jobsMu.Unlock()
}

// step writes one batch of dead-letter records, and marks the originals as done.
func (l *deadLetters) step(job deadLetterJob) (more bool, err error) {
	var op share.Op
	job.from.Shares().Read(func(st *share.State, _ uint64) { op = st.Dead(job.group, deadLettersPerBatch) })
	if len(op.Marks) == 0 || job.from.Leading() == 0 {
		return false, nil
	}

	ctx, cancel := clock.WithTimeout(l.tasks.Context(), l.env.Clock, l.env.RequestTimeout)
	defer cancel()
	img, err := l.env.Controller.Read(ctx) // An old image could say that the group has no DLQ, or have old ACLs.
	if err != nil {
		return false, err
	}

	var dropped int64
	if route := l.deadLetterRouteOf(img, job.group, job.from.Topic()); route.dlqTopic == "" {
		for _, m := range op.Marks {
			dropped += m.End - m.First
		}
	} else {
		to, err := l.topic(ctx, img, route)
		if err != nil {
			return false, err
		}

		configs := l.cfg.ConfigLayers(img).Topic(to.Configs)
		batch := deadLetterBatch{
			deadLetterJob: job,
			Builder:       record.NewBuilder(),
			now:           l.env.Clock.Now().UnixMilli(),
			limit:         int(configs.Int("max.message.bytes")) - record.BatchOverhead,
			mayPack:       configs.String("compression.type") == "producer",
		}
		op.Marks, err = batch.fill(op.Marks, route.copies)
		if err != nil {
			return false, err
		}

		if err := l.send(ctx, to.Partitions[int(job.from.Index())%len(to.Partitions)].Group, batch.Builder); err != nil {
			return false, fmt.Errorf("writing to %s: %w", to.Name, err)
		}
		l.written.Add(int64(batch.Len()))
	}

	for i := range op.Marks {
		op.Marks[i].RecordState = share.RecordState{Status: share.Done}
	}
	if err = l.commit(ctx, job.from, op); err == nil && dropped > 0 {
		l.reportDrops(job, dropped, op.Marks[0].First)
	}
	return true, err
}

// topic returns the route's dead-letter topic, if writing to it is allowed. It may create the topic.
func (l *deadLetters) topic(ctx context.Context, img *metadata.Image, route deadLetterRoute) (*metadata.Topic, error) {
	if err := route.refusal(img, l.cfg.ConfigLayers(img), l.env.Guard.Policy(), l.env.Guard.May); err != nil {
		return nil, dlqConfigError{err}
	}
	if t := img.Topics.At(route.dlqTopic); t != nil {
		return t, nil
	}
	ask := controller.NewTopic{Name: route.dlqTopic, Partitions: -1, ReplicationFactor: -1, Configs: map[string]string{config.DeadLetterEnable: "true"}}
	created, err := request.ResultAt(l.env.Controller.CreateTopics(ctx, []controller.NewTopic{ask}, false), 0)
	if errors.Is(err, controller.ErrPolicy) {
		return nil, dlqConfigError{err}
	}
	if err != nil {
		return nil, err
	}
	img, _ = l.env.LatestImage(ctx)
	if t := img.TopicsByID.At(created.ID); t != nil {
		return t, nil
	}
	return nil, fmt.Errorf("topic %q was created, but is not known here yet", route.dlqTopic)
}

func (l *deadLetters) send(ctx context.Context, raftGroup uint64, letters *record.Builder) error {
	records, err := letters.Build()
	if err != nil {
		return err
	}
	var v pendingResult
	done := func(o proxy.Outcome) {
		if o.Err != nil {
			v.done(request.Coded(o.Err, o.Message))
		} else {
			v.done(nil)
		}
	}
	if err := l.cfg.Produce(raftGroup, records, done); err != nil {
		return err
	}
	return v.wait(ctx, l.env)
}

// deadLetterBatch is a batch of dead-letter records that is being built.
type deadLetterBatch struct {
	deadLetterJob
	*record.Builder
	now         int64 // ms since 1970
	size, limit int   // in bytes
	// left has the dead records that are not in the batch yet, and added the dead records that are. Each mark covers
	// one offset.
	left, added []share.Mark
	full        bool
	mayPack     bool // the batch may be compressed, because the topic has compression.type=producer
}

// fill adds dead-letter records for as many of the dead records as fit, in order, and returns the marks of the records
// that it covered. With copies, each dead-letter record includes the original's content.
func (b *deadLetterBatch) fill(dead []share.Mark, copies bool) ([]share.Mark, error) {
	for _, m := range dead {
		for at := m.First; at < m.End; at++ {
			b.left = append(b.left, share.Mark{First: at, End: at + 1, RecordState: m.RecordState})
		}
	}
	for b.wants(math.MaxInt64) {
		at := b.left[0].First
		if copies {
			res, err := b.from.Fetch(partition.FetchRequest{Offset: at, CurrentLeaderEpoch: -1, LastFetchedEpoch: -1})
			if _, coming := errors.AsType[*objformat.Pending](err); coming && len(b.added) > 0 {
				break // The next batch continues at this offset.
			}
			if err != nil && !errors.Is(err, partition.ErrOffsetOutOfRange) {
				return nil, err
			}
			b.copyFrom(res.Records)
		}
		if b.wants(at) { // The record is gone, or is not to be copied.
			b.add(record.Record{})
		}
	}
	return b.added, nil
}

// wants says whether the next dead-letter record is for a record at or below an offset.
func (b *deadLetterBatch) wants(offset int64) bool {
	return !b.full && len(b.left) > 0 && b.left[0].First <= offset
}

// copyFrom adds the dead-letter records of the dead records in a batch. Records that can't be decoded
// are treated as gone: that may be why they were rejected.
func (b *deadLetterBatch) copyFrom(batch []byte) {
	h, err := record.ParseHeader(batch)
	if err != nil {
		return
	}
	_ = record.Records(batch[:h.Size()], record.MaxInflated, func(r record.Record) error {
		at := h.BaseOffset + int64(r.OffsetDelta)
		for b.wants(at - 1) {
			b.add(record.Record{})
		}
		if b.wants(at) {
			b.add(r)
		}
		return nil
	})
}

// add adds the next dead-letter record with a copy of r. If the record does not fit, add sets b.full instead.
func (b *deadLetterBatch) add(r record.Record) {
	m := b.left[0]
	why := "Offset rejected by client."
	if m.Status == share.Exhausted {
		why = "Offset delivery count exceeded the threshold."
	}

	header := func(name string, value any) record.RecordHeader {
		return record.RecordHeader{Key: []byte("__dlq.errors." + name), Value: fmt.Append(nil, value)}
	}
	own := []record.RecordHeader{header("topic", b.from.Topic()), header("partition", b.from.Index()), header("offset", m.First),
		header("group", b.group), header("delivery.count", m.Count), header("message", why)}
	r.Headers = slices.Concat(r.Headers, own)

	if deadLetterBytes(&r) > b.limit && b.Len() == 0 { // Otherwise it begins the next batch.
		if b.fitsPacked(&r) {
			b.Codec = record.Gzip
		} else {
			r = record.Record{Headers: own}
		}
	}

	b.size += deadLetterBytes(&r)
	b.full = b.Len() > 0 && b.size > min(b.limit, deadLetterBatchBytes)
	if !b.full {
		b.Add(b.now, r.Key, r.Value, r.Headers...)
		b.left = b.left[1:]
		b.added = append(b.added, m)
	}
}

// fitsPacked reports whether a batch with only r fits the topic's size limit when it is compressed with gzip, which
// every client can read.
func (b *deadLetterBatch) fitsPacked(r *record.Record) bool {
	if !b.mayPack || deadLetterBytes(r) > 16*deadLetterBatchBytes {
		return false
	}
	alone := record.NewBuilder()
	alone.Codec = record.Gzip
	packed, err := alone.Add(b.now, r.Key, r.Value, r.Headers...).Build()
	return err == nil && len(packed) <= b.limit
}

// deadLetterBytes returns an upper bound for the encoded size of a record.
func deadLetterBytes(r *record.Record) int {
	n := 32 + len(r.Key) + len(r.Value)
	for _, h := range r.Headers {
		n += 8 + len(h.Key) + len(h.Value)
	}
	return n
}
