package recordcmd

import (
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// pass is one reading of a partition up to an end. A compacted topic may need several, see client.Cluster.LaterEnds.
type pass struct {
	end     int64
	missing int64 // the offsets before end of which no record or marker has come
}

// assign starts reading the partitions at --from.
func (r *reader) assign(ctx context.Context) error {
	defer r.s.Waits.Follow(func() string { return r.c.awaited(r.s.Waits) })

	r.ends = map[record.TopicPartition]int64{}
	r.next = map[record.TopicPartition]int64{}
	r.passes = map[record.TopicPartition]*pass{}
	ranges := map[string]map[int32]client.Extent{}
	for _, topic := range r.c.topics {
		wanted, err := r.lookUpRanges(ctx, topic)
		if err != nil {
			return err
		}
		ranges[topic] = wanted
	}

	if r.c.untilEnd {
		limited, cancel := context.WithTimeout(ctx, r.c.ResponseTimeout)
		defer cancel()
		topics, err := r.s.Admin.ListTopics(limited, r.c.topics...)
		if err = cmp.Or(err, topics.Error()); err != nil {
			return err
		}
		r.topics = topics
	}

	for topic, wanted := range ranges {
		if err := r.endAtStable(ctx, topic, wanted); err != nil {
			return err
		}
	}
	for topic, wanted := range ranges {
		r.begin(topic, wanted)
	}
	return nil
}

// lookUpRanges returns the offsets from --from to --until or the end, for each partition that is read.
func (r *reader) lookUpRanges(ctx context.Context, topic string) (map[int32]client.Extent, error) {
	ctx, cancel := context.WithTimeout(ctx, r.c.ResponseTimeout)
	defer cancel()

	r.s.Waits.Set("the partition leaders of " + topic)
	found, err := r.s.Lookup(ctx, topic, cmp.Or(r.c.from, "start"), r.c.partitions)
	if err != nil {
		return nil, err
	}

	// Reading deletes nothing, so it is enough if one partition has the position.
	anywhere := func(client.PartitionPosition) bool { return true }
	if err := cmp.Or(found.Check(anywhere), r.c.checkStart(found)); err != nil {
		return nil, err
	}

	stops, err := r.stops(ctx, found)
	if err != nil {
		return nil, err
	}

	wanted := map[int32]client.Extent{}
	for _, p := range found.All {
		end := p.Log.End
		if stop, ok := stops[p.Partition]; ok {
			end = min(end, stop)
		}
		wanted[p.Partition] = client.Extent{Start: p.At, End: end}
	}
	return wanted, nil
}

// endAtStable moves the ends of a reader of committed records to the last stable offsets.
func (r *reader) endAtStable(ctx context.Context, topic string, wanted map[int32]client.Extent) error {
	if !r.c.untilEnd || !r.c.committed() {
		return nil
	}

	// Besides the wait, this leaves time to read the records behind an open transaction.
	patience := r.c.ResponseTimeout
	ctx, cancel := context.WithTimeout(ctx, patience+time.Minute)
	defer cancel()

	r.s.Waits.Set("the open transactions of " + topic)
	stable, err := r.s.StableEnds(ctx, topic, wanted, patience)
	if errors.Is(err, client.ErrHidden) {
		r.lacks = cmp.Or(r.lacks, err)
	} else if err != nil {
		return err
	}

	for p, in := range wanted {
		if r.c.until == "" || stable[p] < in.End { // The earlier end may lie within a transaction.
			wanted[p] = client.Extent{Start: in.Start, End: stable[p]}
		}
	}
	return nil
}

// begin starts a pass over partitions that the client does not read yet.
func (r *reader) begin(topic string, wanted map[int32]client.Extent) {
	offsets := map[int32]kgo.Offset{}
	for p, in := range wanted {
		offsets[p] = kgo.NewOffset().At(in.Start)
		if in.Start >= in.End {
			continue
		}

		tp := record.TopicPartition{Topic: topic, Partition: p}
		r.next[tp] = in.Start
		r.ends[tp] = in.End
		r.passes[tp] = &pass{end: in.End, missing: in.End - in.Start}
	}
	r.source.AddConsumePartitions(map[string]map[int32]kgo.Offset{topic: offsets})
}

// advance moves a reader with --until-end past a record. It reports whether the record is new and before the end.
func (r *reader) advance(rec *kgo.Record) bool {
	tp := record.TopicPartition{Topic: rec.Topic, Partition: rec.Partition}
	end, open := r.ends[tp]
	if !open || rec.Offset < r.next[tp] { // A probe may have delivered the record.
		return false
	}

	if rec.Offset >= end-1 {
		delete(r.ends, tp)
	}
	if rec.Offset >= end {
		return false
	}

	r.next[tp] = rec.Offset + 1
	r.passes[tp].missing--
	return true
}

// readPasses prints records until the reader is finished. It fails if the output is incomplete.
func (r *reader) readPasses(ctx context.Context) error {
	for passes := 1; ; passes++ {
		if err := r.loop(ctx); err != nil {
			return err
		}

		// --until asks for a part of the log, which need not have every key.
		if !r.c.untilEnd || r.c.until != "" || r.counted() || r.lacks != nil {
			return r.lacks
		}
		if err := r.beginNextPass(ctx, passes); err != nil || r.finished() {
			return err
		}
	}
}

// beginNextPass continues in the partitions from which compaction may have removed keys.
func (r *reader) beginNextPass(ctx context.Context, passes int) error {
	gapped := map[string]map[int32]int64{}
	for tp, last := range r.passes {
		if last.missing == 0 {
			continue
		}
		if gapped[tp.Topic] == nil {
			gapped[tp.Topic] = map[int32]int64{}
		}
		gapped[tp.Topic][tp.Partition] = last.end
	}
	clear(r.passes)

	for topic, ends := range gapped {
		limited, cancel := context.WithTimeout(ctx, r.c.ResponseTimeout)
		later, err := r.s.LaterEnds(limited, topic, ends, passes)
		cancel()
		if err != nil {
			return err
		}
		if len(later) == 0 {
			continue
		}

		wanted := map[int32]client.Extent{}
		partitions := map[string][]int32{}
		for p, end := range later {
			wanted[p] = client.Extent{Start: ends[p], End: end}
			partitions[topic] = append(partitions[topic], p)
		}

		// The client has fetched beyond the old ends, and those records were discarded.
		r.source.RemoveConsumePartitions(partitions)
		r.source.ResumeFetchPartitions(partitions)
		r.begin(topic, wanted)
	}
	return nil
}
