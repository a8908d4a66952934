package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
)

// RequeuedSuffix is appended to a group's name to name its bookmark. The bookmark is a share group without
// members, whose start offsets record how far the dead-letter queue has been requeued. Unlike committed
// offsets, they never expire.
const RequeuedSuffix = adminapi.RequeuedSuffix

const (
	// bookmarkEvery is the number of offsets between saves of the bookmark. If a run is killed, the next run requeues
	// at most this many jobs a second time.
	bookmarkEvery = 100
	// maxSeenDeadLetters limits how many dead-letter records are remembered to detect duplicates.
	maxSeenDeadLetters = 100_000
)

// Requeued is the result of Requeue. It counts a group's dead letters that no earlier run has requeued.
type Requeued struct {
	Letters string           `json:"letters"` // the dead-letter topic
	Jobs    map[string]int64 `json:"jobs"`    // the number of requeued jobs, by topic
	// Gone counts the dead letters that can't be requeued: either the job was deleted and the dead letter holds no copy
	// of it, or the group does not read the job's topic.
	Gone int64 `json:"gone"`
	// Ends has the offsets in the dead-letter topic at which the run has stopped.
	Ends map[int32]int64 `json:"-"`
}

// RequeueOptions returns the options for the producer of Requeue.
func RequeueOptions() []kgo.Opt {
	return []kgo.Opt{kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ProducerLinger(0), kgo.ProducerBatchMaxBytes(config.MaxBatchBytes)}
}

// requeuing is a run of Requeue.
type requeuing struct {
	*Cluster
	Requeued
	group    GroupDetail
	producer *kgo.Client
	seen     map[deadLetterOrigin]bool
}

// Requeue writes the jobs of a share group's new dead letters to the partitions that they came from,
// and moves the bookmark. Without a producer it only counts them. The counts are valid after an error too.
// before, unless it is nil, limits the dead letters to those before an offset of each partition.
func (s *Cluster) Requeue(ctx context.Context, group string, before map[int32]int64, producer *kgo.Client) (Requeued, error) {
	r := requeuing{Cluster: s, Requeued: Requeued{Jobs: map[string]int64{}}, producer: producer, seen: map[deadLetterOrigin]bool{}}
	// Jobs that fail again during the run are dead-lettered after these end offsets.
	ends, err := r.prepare(ctx, group)
	if err == nil && producer != nil {
		err = r.beginBookmark(ctx, ends)
	}
	r.Ends = map[int32]int64{}
	for _, end := range ends.All {
		if before != nil {
			end.Log.End = min(end.Log.End, before[end.Partition])
		}
		r.Ends[end.Partition] = end.Log.End
		if err == nil {
			err = r.partition(ctx, end.Partition, end.Log)
		}
	}
	if lacksPermission(err) {
		err = fmt.Errorf("%w\nThe user needs read on %s, and read and write on the topics of the jobs", err, r.Letters)
	}
	return r.Requeued, Needing(err, r.needs()...)
}

// needs returns the permissions of a run, as far as prepare has found their resources.
func (r *requeuing) needs() []Need {
	if r.Letters == "" {
		return nil
	}

	needs := []Need{OnTopic(auth.Read, r.Letters), OnGroup(auth.Read, r.group.Group+RequeuedSuffix)}
	for _, t := range LagOf(r.group).Topics {
		needs = append(needs, OnTopic(auth.Read, t.Topic), OnTopic(auth.Write, t.Topic))
	}
	return needs
}

// lacksPermission reports whether an error is a topic authorization failure. A producer that may not write
// to any topic gets a cluster authorization failure instead.
func lacksPermission(err error) bool {
	return errors.Is(err, kerr.TopicAuthorizationFailed) || errors.Is(err, kerr.ClusterAuthorizationFailed)
}

// prepare looks up the group and the end offsets of its dead-letter topic.
func (r *requeuing) prepare(ctx context.Context, group string) (TopicPosition, error) {
	ctx, cancel := context.WithTimeout(ctx, r.Timeout)
	defer cancel()
	found, err := r.DescribeGroups(ctx, []string{group})
	if err != nil {
		return TopicPosition{}, err
	}
	if len(found) == 0 || found[0].Type != ShareGroup {
		return TopicPosition{}, fmt.Errorf("%s is not a share group: chronik group list --type share shows them", group)
	}
	r.group = found[0]
	if r.Letters, err = r.GroupConfig(ctx, group, config.DeadLetterTopic); err != nil {
		return TopicPosition{}, err
	}
	if r.Letters == "" {
		return TopicPosition{}, fmt.Errorf("%s has no dead letters, because its %s is not set", group, config.DeadLetterTopic)
	}
	return r.Lookup(ctx, r.Letters, "end", nil)
}

// GroupConfig returns the value of a group's config.
func (s *Cluster) GroupConfig(ctx context.Context, group, name string) (string, error) {
	return s.configValue(ctx, Owner{kmsg.ConfigResourceTypeGroupConfig, group, config.Groups}, name)
}

func (s *Cluster) configValue(ctx context.Context, of Owner, name string) (string, error) {
	set, err := s.Configs(ctx, of, []string{name}, false)
	if err != nil || len(set) == 0 || set[0].Value == nil {
		return "", err
	}
	return strings.TrimSpace(*set[0].Value), nil
}

var errLastDeadLetter = errors.New("later dead-letter records are left for the next run")

// partition requeues the dead-letter records of one partition. The jobs are written one by one, so that
// the bookmark is exact after any rejected write.
func (r *requeuing) partition(ctx context.Context, partition int32, log Extent) error {
	marks, err := r.bookmark(ctx)
	saved := max(marks[partition], log.Start)
	next := saved
	if err != nil || next >= log.End {
		return err
	}
	save := func() error {
		err := r.moveBookmark(ctx, partition, saved, next)
		if err == nil {
			saved = next
		}
		return err
	}
	if err := save(); err != nil { // Check that the user may move the bookmark before any job is written.
		return err
	}
	err = r.Scan(ctx, Newest{Topic: r.Letters, Partitions: []int32{partition}, Before: map[int32]int64{partition: next},
		Forward: true}, func(deadLetter *kgo.Record) error {
		if deadLetter.Offset >= log.End {
			return errLastDeadLetter
		}
		if err := ctx.Err(); err != nil || deadLetter.Offset < next {
			return err
		}
		if err := r.deadLetter(ctx, deadLetter); lacksPermission(err) {
			return fmt.Errorf("the dead-letter record at offset %d of %s: %w", deadLetter.Offset, PartitionName(r.Letters, partition), err)
		} else if err != nil {
			return fmt.Errorf("the dead-letter record at offset %d of %s: %w\nTo skip it, run: chronik group seek %s "+
				"--topic %s --partition %d --to %d --execute",
				deadLetter.Offset, PartitionName(r.Letters, partition), err, Quoted(r.bookmarkName()), r.Letters, partition, deadLetter.Offset+1)
		}
		if next = deadLetter.Offset + 1; next-saved >= bookmarkEvery {
			return save()
		}
		return nil
	})
	if errors.Is(err, errLastDeadLetter) {
		err = nil
	}
	return cmp.Or(save(), err)
}

func (r *requeuing) bookmarkName() string { return r.group.Group + RequeuedSuffix }

// steady returns a context that ignores cancellation, so that Ctrl-C can't leave the outcome of a step unknown.
func (r *requeuing) steady(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.WithoutCancel(ctx), r.Timeout)
}

// bookmark returns the offset of the first dead-letter record that was not requeued, for the partitions
// that have one.
func (r *requeuing) bookmark(ctx context.Context) (map[int32]int64, error) {
	ctx, cancel := r.steady(ctx)
	defer cancel()
	starts, err := r.shareOffsets(ctx, r.bookmarkName())
	if err = cmp.Or(err, starts.Error()); err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return nil, r.aboutBookmark(err)
	}
	marks := map[int32]int64{}
	for partition, start := range starts[r.Letters] {
		if start.At >= 0 {
			marks[partition] = start.At
		}
	}
	return marks, nil
}

// beginBookmark initializes all missing partitions of the bookmark at once. The coordinator would start
// any omitted partition at its end offset.
func (r *requeuing) beginBookmark(ctx context.Context, all TopicPosition) error {
	marks, err := r.bookmark(ctx)
	starts := kadm.Offsets{}
	for _, p := range all.All {
		if _, known := marks[p.Partition]; !known {
			starts.AddOffset(r.Letters, p.Partition, p.Log.Start, -1)
		}
	}
	if err != nil || len(starts) == 0 {
		return err
	}
	return r.setBookmark(ctx, starts)
}

// moveBookmark moves the bookmark on, unless another run has moved it.
func (r *requeuing) moveBookmark(ctx context.Context, partition int32, from, to int64) error {
	if r.producer == nil {
		return nil
	}
	marks, err := r.bookmark(ctx)
	if err != nil {
		return err
	}
	if marks[partition] > from {
		return errors.New("another run is requeuing the same records, or the oldest were just deleted: run the command again later")
	}
	starts := kadm.Offsets{}
	starts.AddOffset(r.Letters, partition, to, -1)
	return r.setBookmark(ctx, starts)
}

func (r *requeuing) setBookmark(ctx context.Context, starts kadm.Offsets) error {
	ctx, cancel := r.steady(ctx)
	defer cancel()
	outcomes, err := r.setStarts(ctx, r.bookmarkName(), starts)
	if err = cmp.Or(err, outcomes.Error()); err != nil {
		return r.aboutBookmark(err)
	}
	return nil
}

func (r *requeuing) aboutBookmark(err error) error {
	return fmt.Errorf("group %s, which tracks the requeued records: %w", r.bookmarkName(), err)
}

// deadLetter requeues the job in a dead-letter record, if the record belongs to the group.
func (r *requeuing) deadLetter(ctx context.Context, deadLetter *kgo.Record) error {
	from, headers, ok := readDeadLetter(deadLetter)
	if !ok || from.group != r.group.Group || r.seen[from] {
		return nil
	}
	if len(r.seen) >= maxSeenDeadLetters {
		clear(r.seen)
	}
	r.seen[from] = true
	ctx, cancel := r.steady(ctx)
	defer cancel()
	// Whoever may write to the dead-letter topic must not reach other topics through this user.
	if !slices.ContainsFunc(r.group.Partitions, func(p PartitionLag) bool { return p.Topic == from.topic && p.Partition == from.partition }) {
		return r.leaveOut(ctx, from.topic)
	}
	job := &kgo.Record{Key: deadLetter.Key, Value: deadLetter.Value, Headers: headers}
	if job.Key == nil && job.Value == nil && len(headers) == 0 {
		var err error
		if job, err = r.original(ctx, from, deadLetter.Timestamp); err != nil {
			return err
		}
	}
	if job == nil {
		r.Gone++
		return nil
	}
	if r.producer != nil {
		again := &kgo.Record{Topic: from.topic, Partition: from.partition, Key: job.Key, Value: job.Value, Headers: job.Headers, Timestamp: r.now()}
		if err := r.producer.ProduceSync(ctx, again).FirstErr(); err != nil {
			return fmt.Errorf("writing to %s: %w", from.topic, err)
		}
	}
	r.Jobs[from.topic]++
	return nil
}

// leaveOut counts a dead-letter record whose topic is missing from the group's description. It fails if
// the user may not see that topic, because the bookmark would skip a record that another user can requeue.
func (r *requeuing) leaveOut(ctx context.Context, topic string) error {
	_, err := r.Topic(ctx, topic)
	if err != nil && !errors.Is(err, kerr.UnknownTopicOrPartition) && !errors.Is(err, kerr.InvalidTopicException) {
		return err
	}
	r.Gone++
	return nil
}

var errFirstRecord = errors.New("one record is enough")

// original fetches the job of a dead-letter record that holds no copy. It returns nil if the job is
// deleted.
func (r *requeuing) original(ctx context.Context, from deadLetterOrigin, died time.Time) (job *kgo.Record, err error) {
	at := Newest{Topic: from.topic, Partitions: []int32{from.partition}, Before: map[int32]int64{from.partition: from.offset}, Forward: true}
	err = r.Scan(ctx, at, func(rec *kgo.Record) error {
		if rec.Offset == from.offset {
			job = rec
		}
		return errFirstRecord
	})
	if errors.Is(err, errFirstRecord) {
		err = nil
	}
	if err != nil || job == nil {
		return nil, err
	}
	if later, err := r.writtenAfter(ctx, job, died); later || err != nil {
		return nil, err // It belongs to a later topic of the same name.
	}
	return job, nil
}

// writtenAfter reports whether a record was certainly written after a time. Its timestamp may lie as far
// ahead as its topic allows, and the nodes' clocks may differ by a minute.
func (r *requeuing) writtenAfter(ctx context.Context, rec *kgo.Record, at time.Time) (bool, error) {
	ahead := rec.Timestamp.Sub(at.Add(time.Minute))
	if ahead <= 0 {
		return false, nil
	}
	value, err := r.configValue(ctx, Owner{kmsg.ConfigResourceTypeTopic, rec.Topic, config.Topics}, "message.timestamp.after.max.ms")
	if err != nil {
		return false, fmt.Errorf("reading the configs of %s: %w", rec.Topic, err)
	}
	allowed, err := strconv.ParseInt(value, 10, 64)
	return ahead.Milliseconds() > allowed, err
}

// deadLetterPrefix begins the names of the headers that say where a dead letter came from.
const deadLetterPrefix = "__dlq.errors."

// deadLetterOrigin names the job of a dead letter.
type deadLetterOrigin struct {
	group, topic string
	partition    int32
	offset       int64
}

// readDeadLetter returns a dead-letter record's origin, and the job's own headers. The cluster's headers
// come last, so they override the job's.
func readDeadLetter(deadLetter *kgo.Record) (from deadLetterOrigin, own []kgo.RecordHeader, ok bool) {
	says := map[string]string{}
	for _, h := range deadLetter.Headers {
		if name, ok := strings.CutPrefix(h.Key, deadLetterPrefix); ok {
			says[name] = string(h.Value)
		} else {
			own = append(own, h)
		}
	}
	partition, noPartition := strconv.ParseInt(says["partition"], 10, 32)
	offset, noOffset := strconv.ParseInt(says["offset"], 10, 64)
	return deadLetterOrigin{says["group"], says["topic"], int32(partition), offset}, own, noPartition == nil && noOffset == nil
}
