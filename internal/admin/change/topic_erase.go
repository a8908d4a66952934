package change

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/records/serde"
)

const (
	// erasurePoll is the pause between two queries about an erasure.
	erasurePoll = 300 * time.Millisecond
	// beginWithin bounds the wait for followers to get the tombstones, if nobody waits for the end.
	beginWithin = 5 * time.Second
)

// EraseKey removes the records with a key from a compacted topic, and from the files of its replicas. No report has the key.
type EraseKey struct {
	Topic string
	Key   []byte
	// HasSchema says that Key begins with the id of its schema.
	HasSchema bool
	// Wait is how long to wait until no replica has the records. With 0 the erasure only begins.
	Wait time.Duration
}

// ParseEraseKey encodes a key in a format, which may be the zero value.
func ParseEraseKey(topic, key string, format serde.Format) (EraseKey, error) {
	e := EraseKey{Topic: topic, Key: []byte(key)}
	if key == "" {
		return e, errors.New("the key is missing")
	}
	if !format.Chosen() {
		return e, nil
	}

	var err error
	e.Key, err = format.Encode(e.Key)
	if err != nil {
		return e, fmt.Errorf("the key does not have the format %s: %w", format, err)
	}
	return e, nil
}

// erased is the report of an erasure for programs.
type erased struct {
	Partitions []erasedPartition `json:"partitions"`
	// Done says that no replica of these partitions has the records.
	Done    bool                      `json:"done"`
	Pending []adminapi.PendingErasure `json:"pending"`
	Copies  copies                    `json:"copies"`
}

type erasedPartition struct {
	Partition int32 `json:"partition"`
	Records   int64 `json:"records"`
	Last      int64 `json:"last_offset"`
}

// erasing is an erasure that has been planned.
type erasing struct {
	EraseKey
	c       *client.Cluster
	query   adminapi.ErasureQuery
	cleanup adminapi.Cleanup
	found   []client.KeyHistory
	foundAt time.Time
	copies  copies
}

// Plan implements Change. It reads the whole topic.
func (e EraseKey) Plan(ctx context.Context, c *client.Cluster) (*Plan, error) {
	topic, err := c.Topic(ctx, e.Topic)
	if err != nil {
		return nil, err
	}

	op := &erasing{EraseKey: e, c: c, query: adminapi.ErasureQuery{Topic: topic.Name, TopicID: topic.ID}}
	status, err := c.Erasure(ctx, op.query)
	if err != nil {
		return nil, Refusal{e.Topic, client.Needing(err, client.OnTopic(auth.Delete, e.Topic))}
	}
	op.cleanup = status.Cleanup

	found, unsure, err := c.FindKey(ctx, e.Topic, e.Key, e.HasSchema)
	if err != nil {
		return nil, client.Needing(err, client.OnTopic(auth.Read, e.Topic))
	}
	op.found = found
	op.foundAt = time.Now()
	op.query.Tombstones = map[int32]int64{}
	op.copies = findCopies(ctx, c, topic)

	p := &Plan{Report: op.report(false, nil), Basis: identities([]client.Topic{topic})}
	p.Warnings = op.copies.warnings(op.cleanup)
	for _, id := range unsure {
		p.Warnings = append(p.Warnings, fmt.Sprintf("the same key with the schema id %d is kept, because %s can't be read "+
			"to tell whether it has the same subject", id, client.SchemasTopic))
	}

	switch {
	case len(found) == 0 && op.cleanup.Compacted && e.Wait > 0:
		op.query.LogStarts, err = c.LogStarts(ctx, e.Topic)
		if err != nil {
			return nil, err
		}
		op.planPurge(p, topic)
	case len(found) == 0:
		p.say("No partition of %s has a record with this key. Deleted records leave the nodes' files within ten minutes.", e.Topic)
	case !op.cleanup.Compacted:
		op.planRetention(p)
	default:
		op.planTombstones(ctx, p)
	}
	return p, nil
}

// planPurge completes the plan for a compacted topic without the key. Any partition's files may still have its records, if
// they were deleted recently.
func (op *erasing) planPurge(p *Plan, topic client.Topic) {
	for index := range int32(topic.Partitions) {
		op.query.Tombstones[index] = adminapi.NoTombstone
	}

	p.Warnings = append(p.Warnings, fmt.Sprintf("no partition of %s has a record with this key", op.Topic))
	p.say("That removes the records that %s has deleted already from the files of all replicas.", op.Topic)
	p.execute = op.execute
	p.Command = op.command()
}

// planTombstones completes the plan for a compacted topic that has the key.
func (op *erasing) planTombstones(ctx context.Context, p *Plan) {
	p.say("That removes the key's records from %s on all replicas, and can't be undone.", op.Topic)
	p.say("%s", op.tombstoneNote())
	p.execute = op.execute
	p.Command = op.command()

	if lag := op.cleanup.MinCompactionLagMs; lag > 0 {
		p.Warnings = append(p.Warnings, fmt.Sprintf("min.compaction.lag.ms keeps the records for %s after the tombstone", span(lag)))
	}

	needsTombstone := slices.ContainsFunc(op.found, func(h client.KeyHistory) bool { return !h.Deleted })
	switch {
	case needsTombstone && op.cleanup.Mirror:
		p.block(fmt.Errorf("%s is a read-only mirror: erase the key at its source, and then here", op.Topic))
	case needsTombstone:
		p.block(op.c.Require(ctx, client.OnTopic(auth.Write, op.Topic)))
	}
}

func (op *erasing) tombstoneNote() string {
	return fmt.Sprintf("The tombstone keeps the key itself for delete.retention.ms, which is %s.", span(op.cleanup.DeleteRetentionMs))
}

// command returns Plan.Command, unless the key occurs with several schema ids.
func (op *erasing) command() []string {
	if slices.ContainsFunc(op.found, func(h client.KeyHistory) bool { return !bytes.Equal(h.Key, op.Key) }) {
		return nil
	}

	key := []string{"--key=" + string(op.Key)}
	if !utf8.Valid(op.Key) || strings.ContainsFunc(string(op.Key), func(r rune) bool { return !unicode.IsPrint(r) }) {
		key = []string{"--key-format", "bytes", "--key", hex.EncodeToString(op.Key)}
	}
	return commandOn("topic erase", []string{op.Topic}, append(key, "--wait")...)
}

// planRetention says when a topic without compaction loses the records, and refuses the erasure.
func (op *erasing) planRetention(p *Plan) {
	var newest time.Time
	ends := map[int32]int64{}
	for _, h := range op.found {
		ends[h.Partition] = max(ends[h.Partition], h.Last+1)
		if h.Newest.After(newest) {
			newest = h.Newest
		}
	}

	refusal := fmt.Sprintf("nothing was erased, because %s is not compacted. %s", op.Topic, retentionOf(op.cleanup, newest))
	if !op.cleanup.Mirror {
		refusal += fmt.Sprintf(". To delete the records now, with all older ones: chronik topic trim %s --before %s",
			op.Topic, formatOffsets(ends))
	}
	p.say("%s has records with this key.", op.Topic)
	p.refuse(errors.New(refusal))
}

// retentionOf says when retention removes a key's records, the last of which has the timestamp newest.
func retentionOf(c adminapi.Cleanup, newest time.Time) string {
	after := func(ms int64) string { return time.UnixMilli(newest.UnixMilli() + ms).UTC().Format(time.RFC3339) }
	switch {
	case c.RetentionMs >= 0 && c.SegmentMs > longestSpan.Milliseconds():
		return fmt.Sprintf("Retention removes the key's last record with its segment, at %s at the earliest", after(c.RetentionMs))
	case c.RetentionMs >= 0: // A segment expires with its newest record.
		return fmt.Sprintf("Retention removes the key's last record between %s and %s", after(c.RetentionMs), after(c.RetentionMs+c.SegmentMs))
	case c.RetentionBytes >= 0:
		return fmt.Sprintf("Retention removes the key's records once %s have followed them in their partition", client.Size(c.RetentionBytes))
	}
	return "Retention never removes the key's records, because the topic has no limit"
}

func (op *erasing) execute(ctx context.Context) (Report, error) {
	if err := op.c.WriteTombstones(ctx, op.Topic, op.found); err != nil {
		return Report{}, client.Needing(err, client.OnTopic(auth.Write, op.Topic))
	}

	for _, h := range op.found {
		op.query.Tombstones[h.Partition] = max(op.query.Tombstones[h.Partition], h.Last)
	}

	pending, err := op.await(ctx)
	if err != nil {
		return Report{}, fmt.Errorf("the erasure has begun, but the replicas could not be asked, so repeat it: %w", err)
	}

	done := op.report(len(pending) == 0, pending)
	switch {
	case len(pending) == 0:
		done.say("No replica of %s has the key's records any more.", op.Topic)
	case op.Wait > 0 || hasStage(pending, adminapi.ErasureBehind, adminapi.ErasureNotBegun, adminapi.ErasureUnreached):
		err = op.unfinished(pending)
	default:
		done.say("The tombstones are written, and all replicas remove the records. --wait returns when they are done.")
		for _, replicas := range pending {
			op.noteObstacle(replicas)
		}
	}
	if len(op.found) > 0 {
		done.say("%s", op.tombstoneNote())
	}
	return done, err
}

// await has the replicas begin, and asks them until they are done, the wait is over, or waiting is of no use. It returns
// their last answer.
func (op *erasing) await(ctx context.Context) (pending []adminapi.PendingErasure, err error) {
	wait := op.Wait
	if wait == 0 {
		wait = beginWithin
	}
	waiting, cancel := context.WithTimeout(ctx, wait)
	defer cancel()

	op.query.Begin = true
	for answered := false; ; {
		op.query.AgeMs = time.Since(op.foundAt).Milliseconds()
		asking, stop := context.WithTimeout(ctx, op.c.Timeout)
		status, err := op.c.Erasure(asking, op.query)
		stop()
		if err != nil && (!answered || client.Denied(err)) {
			return nil, err
		}

		if err == nil { // Otherwise the node that was asked may be restarting, and the last answer stands.
			answered = true
			pending = status.Pending
			op.query.Begin = hasStage(pending, adminapi.ErasureNotBegun)
			if op.settled(pending) {
				return pending, nil
			}
		}

		for _, replicas := range pending {
			op.noteObstacle(replicas)
		}
		if clock.Sleep(waiting, clock.System{}, erasurePoll) != nil {
			return pending, nil
		}
	}
}

// settled reports whether there is no reason to ask the replicas again.
func (op *erasing) settled(pending []adminapi.PendingErasure) bool {
	if hasStage(pending, adminapi.ErasureBehind, adminapi.ErasureNotBegun) {
		return false
	}
	return op.Wait == 0 || len(pending) == 0 || hasStage(pending, adminapi.ErasureBlocked)
}

// noteObstacle tells the user about replicas that wait for something other than their own work.
func (op *erasing) noteObstacle(replicas adminapi.PendingErasure) {
	if hasStage([]adminapi.PendingErasure{replicas}, adminapi.ErasureHeld, adminapi.ErasureBlocked, adminapi.ErasureUnreached) {
		op.c.Note(op.describe(replicas))
	}
}

func (op *erasing) describe(replicas adminapi.PendingErasure) string {
	var names client.Named
	for _, index := range replicas.Partitions {
		names = append(names, client.PartitionName(op.Topic, index))
	}
	return fmt.Sprintf("node %d may still have the records in %s: %s", replicas.Node, names, replicas.Reason)
}

func (op *erasing) unfinished(pending []adminapi.PendingErasure) error {
	errs := []error{errors.New("the erasure has begun, but is not finished: repeat it to finish it")}
	for _, replicas := range pending {
		errs = append(errs, errors.New(op.describe(replicas)))
	}
	return errors.Join(errs...)
}

// report returns the table of the partitions with the key.
func (op *erasing) report(done bool, pending []adminapi.PendingErasure) (r Report) {
	data := erased{Partitions: []erasedPartition{}, Done: done, Copies: op.copies}
	data.Pending = append([]adminapi.PendingErasure{}, pending...)

	r.Head = []string{"Partition#", "Records#", "Last offset#"}
	for _, h := range op.found {
		data.Partitions = append(data.Partitions, erasedPartition{h.Partition, h.Records, h.Last})
		r.row(h.Partition, h.Records, h.Last)
	}
	r.Data = data
	return r
}

func hasStage(pending []adminapi.PendingErasure, stages ...adminapi.ErasureStage) bool {
	return slices.ContainsFunc(pending, func(p adminapi.PendingErasure) bool { return slices.Contains(stages, p.Stage) })
}

// longestSpan is the duration from which a config counts as unlimited.
const longestSpan = 100 * 365 * 24 * time.Hour

// span words the value of a config in milliseconds.
func span(ms int64) string {
	if ms > longestSpan.Milliseconds() {
		return "forever"
	}
	return (time.Duration(ms) * time.Millisecond).String()
}
