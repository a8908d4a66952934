package client

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
)

// PartitionPosition is a position in one partition.
type PartitionPosition struct {
	Partition int32
	Log       Extent
	At        int64
	Inside    bool // false if the log ends before the position; At is then the end of the log
}

// Safe reports whether a command can delete or skip everything before the resolved offset without doing
// harm if the position was a mistake.
func (p PartitionPosition) Safe() bool { return p.Inside || p.Log.Start == p.Log.End }

// TopicPosition is one position in all partitions of a topic, in order.
type TopicPosition struct {
	Topic, Text string
	Pos         Position
	All         []PartitionPosition
}

// Resolve looks up a position in the given partitions of a topic, or in all of them. It returns an
// error if a log that has records ends before the position, or has skipped it: a command that deletes
// or skips records must not mistake a wrong number for "all records".
func (s *Cluster) Resolve(ctx context.Context, topic, text string, partitions []int32) (TopicPosition, error) {
	found, err := s.Lookup(ctx, topic, text, partitions)
	if err != nil {
		return TopicPosition{}, err
	}
	if err := found.Check(PartitionPosition.Safe); err != nil {
		return found, err
	}
	return found, s.checkGaps(ctx, found)
}

// Lookup is Resolve without the check for positions beyond the end of a log. An offset that can't be looked up is an
// error.
func (s *Cluster) Lookup(ctx context.Context, topic, text string, partitions []int32) (TopicPosition, error) {
	now := s.now()
	pos, err := ParsePosition(text, now)
	if err != nil {
		return TopicPosition{}, err
	}
	if s.Zone == nil {
		s.Note(pos.ZoneNote())
	}
	starts, err := offsets(ctx, topic, only(partitions, s.Admin.ListStartOffsets))
	if err != nil {
		return TopicPosition{}, err
	}
	// Look up the ends before the offsets by time: a record that is written in between then lies beyond the end, and is
	// left alone.
	ends, err := offsets(ctx, topic, only(partitions, s.Admin.ListEndOffsets))
	if err != nil {
		return TopicPosition{}, err
	}
	later := ends
	if pos.IsTime() {
		later, err = offsets(ctx, topic, only(partitions, func(ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
			return s.Admin.ListOffsetsAfterMilli(ctx, pos.Milli(), topics...)
		}))
		if err != nil {
			return TopicPosition{}, err
		}
	}
	if len(partitions) == 0 {
		partitions = slices.Collect(maps.Keys(starts))
	}
	partitions = slices.Compact(slices.Sorted(slices.Values(partitions)))
	out := TopicPosition{Topic: topic, Text: text, Pos: pos}
	var errs []error
	for _, p := range partitions {
		start, ok := starts[p]
		if !ok {
			errs = append(errs, fmt.Errorf("%s has no partition %d", topic, p))
			continue
		}
		end, ended := ends[p]
		after, timed := later[p]
		err := errors.Join(start.Err, end.Err)
		if err == nil {
			err = after.Err
		}
		if err == nil && !(ended && timed) {
			err = errors.New("no answer")
		}
		if err != nil {
			errs = append(errs, fmt.Errorf("%s-%d: its offsets can't be looked up now: %w", topic, p, err))
			continue
		}
		if after.Timestamp < 0 { // no record is that late; the client returns the end of the log then
			after.Offset = -1
		}
		found := PartitionPosition{Partition: p, Log: Extent{Start: start.Offset, End: end.Offset}}
		found.At, found.Inside = pos.In(found.Log, after.Offset, now)
		out.All = append(out.All, found)
	}
	if len(errs) > 0 {
		return out, errors.Join(errs...)
	}

	if out.timeAdvice() != "" {
		if err := s.checkGaps(ctx, out); err != nil {
			return out, err
		}
	}
	return out, s.countRecords(ctx, out)
}

// lister looks up one kind of offset in all partitions of topics.
type lister func(ctx context.Context, topics ...string) (kadm.ListedOffsets, error)

// only restricts a lookup in one topic to some partitions, so that the failures of the others do not count. An empty
// list selects all partitions.
func only(partitions []int32, list lister) lister {
	if len(partitions) == 0 {
		return list
	}
	return func(ctx context.Context, topics ...string) (kadm.ListedOffsets, error) {
		listed, err := list(ctx, topics...)
		named := map[int32]kadm.ListedOffset{}
		for _, p := range partitions {
			o, ok := listed.Lookup(topics[0], p)
			if !ok {
				return listed, err
			}
			named[p] = o
		}
		return kadm.ListedOffsets{topics[0]: named}, nil
	}
}

// offsets returns the offsets of a topic's partitions that list looks up.
func offsets(ctx context.Context, topic string, list lister) (map[int32]kadm.ListedOffset, error) {
	listed, err := settled(ctx, leaderWait, func() (kadm.ListedOffsets, error) { return list(ctx, topic) })
	if err != nil {
		return nil, err
	}
	if o, ok := listed.Lookup(topic, -1); ok && o.Err != nil {
		return nil, fmt.Errorf("%s: %w", topic, o.Err)
	}
	return listed[topic], nil
}

// StableOffsets returns the last stable offsets of the given partitions of a topic, or of all. It
// waits for elections, as Lookup does.
func StableOffsets(ctx context.Context, admin *kadm.Client, topic string, partitions []int32) (kadm.ListedOffsets, error) {
	list := only(partitions, admin.ListCommittedOffsets)
	return settled(ctx, leaderWait, func() (kadm.ListedOffsets, error) { return list(ctx, topic) })
}

// maxNamed is how many partitions an error names at most.
const maxNamed = 5

// Check returns an error unless every partition is fine and at least one contains the position. The
// error suggests the position that the user probably meant.
func (f TopicPosition) Check(fine func(PartitionPosition) bool) error {
	var ends, having []string
	bad, early := false, len(f.All) > 0
	for _, p := range f.All {
		bad = bad || !fine(p)
		early = early && p.At == p.Log.Start
		if p.Inside {
			having = append(having, strconv.Itoa(int(p.Partition)))
		} else {
			ends = append(ends, fmt.Sprintf("partition %d ends at %d", p.Partition, p.Log.End))
		}
	}
	_, isTime := f.Pos.TimeMeant()
	advice := f.timeAdvice()
	switch {
	case advice != "":
	case len(having) > 0 && len(having) <= maxNamed:
		advice = "Name the partitions that have it (--partition " + strings.Join(having, ",") + "), or write end for all records up to now"
	default:
		advice = "For all records up to now write end"
	}
	switch {
	case bad || len(having) == 0 && len(ends) > 0:
		if more := len(ends) - maxNamed; more > 0 {
			ends = append(ends[:maxNamed], fmt.Sprintf("%d more end before it", more))
		}
		return fmt.Errorf("%s lies beyond the records of %s (%s). %s", f.Text, f.Topic, strings.Join(ends, ", "), advice)
	case f.Pos.IsTime() && isTime && early:
		return fmt.Errorf("%s is a time in %d, before all records of %s. %s", f.Text, time.UnixMilli(f.Pos.Milli()).UTC().Year(), f.Topic, advice)
	}
	return nil
}

// timeAdvice says how to write the time or day that the position looks like. It is empty for other positions.
func (f TopicPosition) timeAdvice() string {
	if meant, ok := f.Pos.TimeMeant(); ok {
		return fmt.Sprintf("For the time %s write @%d", time.UnixMilli(meant).UTC().Format(time.RFC3339), meant)
	}
	if day := f.Pos.DayMeant(); day != "" {
		return "For that day write " + day
	}
	return ""
}
