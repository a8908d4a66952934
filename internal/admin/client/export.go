package client

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/config"
)

// An export reads a topic up to its end. This file decides where that end is, for the CLI and the console.

const (
	// A producer learns of its commit before the markers are written, so an export waits for each open transaction for
	// markerWait. It asks again after each stablePause.
	markerWait  = 2 * time.Second
	stablePause = 50 * time.Millisecond
	// maxPasses bounds how often an export of a compacted topic moves its end.
	maxPasses = 20
)

// ErrHidden means that committed records can't be read, because an earlier transaction is still open.
var ErrHidden = errors.New("an open transaction hides committed records")

// StableEnds returns the last stable offsets of partitions, once no open transaction hides a committed record in their
// wanted ranges. If one still does after patience, it returns the offsets together with ErrHidden.
func (s *Cluster) StableEnds(ctx context.Context, topic string, wanted map[int32]Extent,
	patience time.Duration) (map[int32]int64, error) {
	began := time.Now()
	stable, open, err := s.awaitStable(ctx, topic, wanted, began.Add(min(markerWait, patience)))
	if err != nil {
		return nil, err
	}

	hiding := map[int32]Extent{}
	for _, p := range open {
		hides, err := s.hasCommitted(ctx, topic, p, Extent{Start: max(wanted[p].Start, stable[p]), End: wanted[p].End})
		if err != nil {
			return nil, err
		}
		if hides {
			hiding[p] = wanted[p]
		}
	}

	later, open, err := s.awaitStable(ctx, topic, hiding, began.Add(patience))
	if err != nil {
		return nil, err
	}
	maps.Copy(stable, later)
	if len(open) == 0 {
		return stable, nil
	}
	return stable, fmt.Errorf("%s: %w from offset %d on\nTry again once it has ended: chronik txn list shows it",
		PartitionName(topic, open[0]), ErrHidden, stable[open[0]])
}

// awaitStable waits until the wanted ranges have no open transaction, or until the deadline. It returns the last stable
// offsets, and the sorted partitions that still have such a transaction.
func (s *Cluster) awaitStable(ctx context.Context, topic string, wanted map[int32]Extent,
	deadline time.Time) (stable map[int32]int64, open []int32, err error) {
	stable = map[int32]int64{}
	open = slices.Sorted(maps.Keys(wanted))
	for len(open) > 0 {
		listed, err := s.stableOffsets(ctx, topic, open)
		if err != nil {
			return nil, nil, err
		}
		maps.Copy(stable, listed)

		open = slices.DeleteFunc(open, func(p int32) bool {
			return max(stable[p], wanted[p].Start) >= wanted[p].End
		})
		if len(open) == 0 || time.Now().After(deadline) {
			break
		}
		if err := clock.Sleep(ctx, clock.System{}, stablePause); err != nil {
			return nil, nil, err
		}
	}
	return stable, open, nil
}

// stableOffsets returns the last stable offset of each of the partitions.
func (s *Cluster) stableOffsets(ctx context.Context, topic string, partitions []int32) (map[int32]int64, error) {
	listed, err := StableOffsets(ctx, s.Admin, topic, partitions)
	if err = cmp.Or(err, listed.Error()); err != nil {
		return nil, fmt.Errorf("topic %s: %w", topic, err)
	}

	offsets := map[int32]int64{}
	for _, p := range partitions {
		o, found := listed.Lookup(topic, p)
		if !found {
			return nil, fmt.Errorf("%s has no partition %d", topic, p)
		}
		offsets[p] = o.Offset
	}
	return offsets, nil
}

// hasCommitted reports whether a range behind the last stable offset has a record that is committed. Otherwise it has
// only open and aborted transactions, and an export need not wait for them.
func (s *Cluster) hasCommitted(ctx context.Context, topic string, partition int32, in Extent) (bool, error) {
	id, tails, unread, err := s.tails(ctx, Newest{Topic: topic, Partitions: []int32{partition}})
	if err = cmp.Or(err, unread.Err()); err != nil || len(tails) == 0 {
		return false, err
	}

	t := tails[0]
	t.start = max(t.start, in.Start)
	t.markers = true
	undecided := map[int64]bool{} // the producers with records in the range
	for t.start < t.next {
		records, err := s.advance(ctx, topic, id, t)
		if err != nil {
			return false, err
		}

		for _, r := range records {
			switch {
			case r.Attrs.IsControl() && undecided[r.ProducerID] && commits(r):
				return true, nil
			case r.Attrs.IsControl():
				delete(undecided, r.ProducerID)
			case r.Offset >= in.End:
			case r.Attrs.IsTransactional():
				undecided[r.ProducerID] = true
			default:
				return true, nil
			}
		}
	}
	return false, nil
}

// commits reports whether a control record is a commit marker. Its key has a version and a type, of two bytes each.
func commits(marker *kgo.Record) bool {
	return len(marker.Key) >= 4 && binary.BigEndian.Uint16(marker.Key[2:]) == uint16(kmsg.ControlRecordKeyTypeCommit)
}

// LaterEnds returns the partitions that an export must read further, with their new ends. gapped has the ends of those
// in which its last pass has missed offsets, and passes counts its passes so far.
//
// Compaction removes a record in favour of a later one with the same key, which may lie behind the export's end. So the
// output has every key only after a pass without a gap, or one that has reached the last stable offset, at which
// compaction stops. The second pass usually has no gap, because it reads the active segment.
func (s *Cluster) LaterEnds(ctx context.Context, topic string, gapped map[int32]int64,
	passes int) (map[int32]int64, error) {
	if len(gapped) == 0 {
		return nil, nil
	}

	later, err := s.stableOffsets(ctx, topic, slices.Sorted(maps.Keys(gapped)))
	if err != nil {
		return nil, err
	}
	maps.DeleteFunc(later, func(p int32, end int64) bool { return end <= gapped[p] })
	if len(later) == 0 || !s.mayBeCompacted(ctx, topic) {
		return nil, nil
	}

	if passes >= maxPasses {
		return nil, fmt.Errorf("the output can lack keys, because %s is compacted faster than it is read\n"+
			"Read it faster, or raise its min.compaction.lag.ms meanwhile", topic)
	}
	return later, nil
}

// mayBeCompacted is true if the topic's configs can't be read, because reading further does no harm.
func (s *Cluster) mayBeCompacted(ctx context.Context, topic string) bool {
	policy, err := s.configValue(ctx, Owner{kmsg.ConfigResourceTypeTopic, topic, config.Topics}, "cleanup.policy")
	return err != nil || slices.Contains(config.SplitList(policy), "compact")
}
