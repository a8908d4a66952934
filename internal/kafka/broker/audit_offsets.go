package broker

import (
	"cmp"
	"maps"
	"slices"
	"strconv"
	"strings"
	"uuid"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// This file has the audit entries of the requests that name partitions.

// partitionResults collects the results of a request's partitions. Those with the same topic and error code share an
// entry of the audit log.
type partitionResults map[topicResult]map[int32]audit.Offset

type topicResult struct {
	topic string
	code  int16
}

// add adds a partition's result. If a request repeats the partition, the last mention counts.
func (r partitionResults) add(topic string, code int16, o audit.Offset) {
	k := topicResult{topic, code}
	if r[k] == nil {
		r[k] = map[int32]audit.Offset{}
	}
	r[k][o.Partition] = o
}

// each calls f for each entry, in the order of the topics. The offsets are in the order of their partitions.
func (r partitionResults) each(f func(topic string, err error, offsets []audit.Offset)) {
	byTopic := func(a, b topicResult) int { return cmp.Or(cmp.Compare(a.topic, b.topic), cmp.Compare(a.code, b.code)) }
	byPartition := func(a, b audit.Offset) int { return cmp.Compare(a.Partition, b.Partition) }
	for _, k := range slices.SortedFunc(maps.Keys(r), byTopic) {
		f(k.topic, kerr.ErrorForCode(k.code), slices.SortedFunc(maps.Values(r[k]), byPartition))
	}
}

// partitionsPerLine keeps a list of partitions below the length at which the audit log would cut it.
const partitionsPerLine = 80

// partitions logs a change that sets no offsets, with the fields "topic" and "partitions" after the given ones.
func (l *changeLog) partitions(results partitionResults, event audit.Event, fields ...any) {
	results.each(func(topic string, err error, offsets []audit.Offset) {
		for some := range slices.Chunk(offsets, partitionsPerLine) {
			var list []string
			for _, o := range some {
				list = append(list, strconv.Itoa(int(o.Partition)))
			}
			l.result(err, event, slices.Concat(fields, []any{"topic", topic, "partitions", strings.Join(list, ",")})...)
		}
	})
}

// commitEffects returns the collector for a commit, or nil if a member of the group sends it. The coordinator verifies
// the membership of whoever names a generation or member epoch.
func commitEffects(generation int32) *effects {
	if generation >= 0 {
		return nil
	}
	return &effects{}
}

// replacedFunc returns the callback by which a coordinator reports to e, or nil if e is nil.
func (e *effects) replacedFunc() group.ReplacedFunc {
	if e == nil {
		return nil
	}
	return e.noteReplaced
}

// announceCommit announces a commit, unless did is nil, which stands for a member's.
func (b *Broker) announceCommit(rc *request.Context, did *effects, groupID string) *changeLog {
	if did == nil {
		return nil
	}

	log := b.changesOf(rc, "group", groupID)
	log.routine = true
	log.announce()
	return log
}

// commits logs the offsets that a client has committed for a group of which it is not a member, and ends the log.
// Consumers that assign their own partitions do that all day, and can't be told from an administrator. So entries are
// merged, but only those that advance existing offsets.
func (l *changeLog) commits(results partitionResults, did *effects, fields ...any) {
	defer l.end()
	results.each(func(topic string, err error, offsets []audit.Offset) {
		routine := !l.skip
		for i := range offsets {
			o := &offsets[i]
			old, known := did.replaced(topic, o.Partition)
			if known && old != -1 {
				o.Old = old
				o.HasOld = true
			}
			routine = routine && known && (o.HasOld || o.New == -1)
		}

		fields := slices.Concat(fields, []any{"topic", topic})
		l.record(err, audit.Entry{Event: audit.OffsetsSet, Fields: fields, Offsets: offsets, Routine: routine})
	})
}

// loggedTopic returns the name of a topic that a request gives by name or by id, or the id if img lacks it.
func loggedTopic(img *metadata.Image, byID bool, name string, id [16]byte) string {
	name, known := nameOf(img, byID, name, id)
	if !known {
		return uuid.UUID(id).String()
	}
	return name
}
