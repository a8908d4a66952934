package source

import (
	"context"
	"errors"
	"uuid"

	"github.com/twmb/franz-go/pkg/kadm"
)

// State is a topic's state, as far as it concerns one position.
type State struct {
	TopicID    uuid.UUID
	Partitions []Partition
}

// Partition is the state of one partition.
type Partition struct {
	// Start is the log start offset, Stable the last stable offset, and End the high watermark.
	Start, Stable, End int64

	epoch    int32 // the current leader epoch
	epochEnd int64 // where the cursor's epoch ends: End if the cursor has none, and -1 if the leader does not know it
	last     comparison
}

// cursorAt returns a cursor for an offset that was not reached by reading.
func (p Partition) cursorAt(offset int64) Cursor {
	if offset == 0 {
		return beginning
	}
	return Cursor{Offset: offset, Epoch: p.epoch}
}

// Start returns the position of the oldest records that the topic still has.
func (s *State) Start() Position {
	start := Position{TopicID: s.TopicID}
	for _, p := range s.Partitions {
		start.Cursors = append(start.Cursors, p.cursorAt(p.Start))
	}
	return start
}

// Inspect compares a position, which may be the zero value, with the topic. It fails unless all partitions have a leader.
func (t Topic) Inspect(ctx context.Context, at Position) (*State, error) {
	l, err := t.describe(ctx)
	if err != nil {
		return nil, err
	}
	s := &State{TopicID: l.id, Partitions: make([]Partition, len(l.leaders))}
	if err := t.listOffsets(ctx, s); err != nil {
		return nil, err
	}
	if err := t.listEpochEnds(ctx, s, at); err != nil {
		return nil, err
	}
	for i := range s.Partitions {
		p := &s.Partitions[i]
		if c := at.Cursor(i); p.Start < c.Offset && c.Offset <= p.End {
			if p.last, err = t.compare(ctx, l, i, c); err != nil {
				return nil, t.partitionError(i, err)
			}
		}
	}
	return s, t.confirm(ctx, l)
}

var errOutdated = errors.New("the topic is being changed, or a node's metadata is out of date")

// confirm asks a leader whether a layout still holds. The layout may come from an isolated node. Besides, offsets are
// requested by the topic's name, which another topic may have taken meanwhile.
func (t Topic) confirm(ctx context.Context, l layout) error {
	if len(l.leaders) == 0 || l.leaders[0] < 0 {
		return errOutdated
	}
	now, err := t.requestMetadata(ctx, t.Cluster.Client.Broker(int(l.leaders[0])))
	if err == nil && (now.id != l.id || len(now.leaders) != len(l.leaders)) {
		return errOutdated
	}
	return err
}

// listOffsets asks in an order that keeps Start <= Stable <= End.
func (t Topic) listOffsets(ctx context.Context, s *State) error {
	admin := t.Cluster.Admin
	for _, kind := range []struct {
		list  func(context.Context, ...string) (kadm.ListedOffsets, error)
		store func(*Partition, kadm.ListedOffset)
	}{
		{admin.ListStartOffsets, func(p *Partition, o kadm.ListedOffset) { p.Start = o.Offset }},
		{admin.ListCommittedOffsets, func(p *Partition, o kadm.ListedOffset) { p.Stable = max(o.Offset, p.Start) }},
		{admin.ListEndOffsets, func(p *Partition, o kadm.ListedOffset) { p.End, p.epoch = o.Offset, o.LeaderEpoch }},
	} {
		listed, err := kind.list(ctx, t.Name)
		if err != nil {
			return err
		}
		if len(listed[t.Name]) > len(s.Partitions) {
			return errOutdated
		}
		for i := range s.Partitions {
			o, ok := listed.Lookup(t.Name, int32(i))
			if !ok {
				o.Err = errIncomplete
			}
			if o.Err != nil {
				return t.partitionError(i, o.Err)
			}
			kind.store(&s.Partitions[i], o)
		}
	}
	return nil
}

func (t Topic) listEpochEnds(ctx context.Context, s *State, at Position) error {
	var req kadm.OffsetForLeaderEpochRequest
	for i := range s.Partitions {
		s.Partitions[i].epochEnd = s.Partitions[i].End
		if epoch := at.Cursor(i).Epoch; epoch >= 0 {
			req.Add(t.Name, int32(i), epoch)
		}
	}
	if len(req) == 0 {
		return nil
	}
	ends, err := t.Cluster.Admin.OffsetForLeaderEpoch(ctx, req)
	if err != nil {
		return err
	}
	for i := range req[t.Name] {
		end, ok := ends[t.Name][i]
		if !ok {
			end.Err = errIncomplete
		}
		if end.Err != nil {
			return t.partitionError(int(i), end.Err)
		}
		s.Partitions[i].epochEnd = end.EndOffset
	}
	return nil
}
