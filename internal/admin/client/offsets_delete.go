package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// TopicOffsets has the committed offsets of a group in one topic, or the start offsets of a share group.
type TopicOffsets struct {
	Group, Topic string
	Shared       bool
	Offsets      []kadm.Offset // by partition
}

// ErrNoOffsets matches the error for a topic in which a group has no offsets.
var ErrNoOffsets = errors.New("no offsets")

// TopicOffsets looks up the offsets that DeleteOffsets would delete. It returns ErrNoOffsets if there are none.
func (s *Cluster) TopicOffsets(ctx context.Context, group, topic string) (TopicOffsets, error) {
	all, shared, err := s.GroupOffsets(ctx, group)
	found := TopicOffsets{Group: group, Topic: topic, Shared: shared}
	for _, o := range all.Sorted() {
		if o.Topic == topic {
			err = cmp.Or(err, o.Err)
			found.Offsets = append(found.Offsets, o.Offset)
		}
	}
	switch {
	case err != nil:
		return found, fmt.Errorf("group %q: %w", group, err)
	case len(found.Offsets) == 0:
		return found, fmt.Errorf("group %q has %w in topic %q: chronik group offsets lists them", group, ErrNoOffsets, topic)
	}
	return found, nil
}

// DeleteOffsets deletes a group's offsets in one topic. The coordinator rejects that while a member subscribes to the
// topic, and for a share group while it has any member.
func (s *Cluster) DeleteOffsets(ctx context.Context, of TopicOffsets) error {
	switch err := s.deleteOffsets(ctx, of); {
	case errors.Is(err, kerr.GroupSubscribedToTopic):
		return Refusal(err, fmt.Sprintf("group %q still subscribes to %s: stop the members that read it first", of.Group, of.Topic))
	case errors.Is(err, kerr.NonEmptyGroup):
		return Refusal(err, fmt.Sprintf("group %q is not empty: stop the members first", of.Group))
	default:
		return err
	}
}

func (s *Cluster) deleteOffsets(ctx context.Context, of TopicOffsets) error {
	if of.Shared {
		each, err := s.Admin.DeleteShareGroupOffsets(ctx, of.Group, of.Topic)
		return cmp.Or(err, each.Error())
	}
	partitions := kadm.TopicsSet{}
	for _, o := range of.Offsets {
		partitions.Add(o.Topic, o.Partition)
	}
	each, err := s.Admin.DeleteOffsets(ctx, of.Group, partitions)
	return cmp.Or(err, each.Error())
}
