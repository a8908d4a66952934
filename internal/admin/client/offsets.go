package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
)

type Seek struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	From      int64  `json:"from"` // -1: none was committed
	To        int64  `json:"to"`
	Start     int64  `json:"-"` // of the log
}

// CommittedOffset is a group's offset in a partition.
type CommittedOffset struct {
	Topic     string `json:"topic"`
	Partition int32  `json:"partition"`
	Offset    int64  `json:"offset"`
	Epoch     int32  `json:"leader_epoch"`
	Metadata  string `json:"metadata"`
}

// CommittedOffsetOf converts an offset of the client library.
func CommittedOffsetOf(o kadm.Offset) CommittedOffset {
	return CommittedOffset{o.Topic, o.Partition, o.At, o.LeaderEpoch, o.Metadata}
}

const stopMembers = "the offsets of a group can't be moved while it has members: stop them first, and wait for the sessions of killed ones to time out"

// GroupOffsets returns the committed offsets of a group, or the start offsets of a share group.
func (s *Cluster) GroupOffsets(ctx context.Context, group string) (_ kadm.OffsetResponses, shared bool, _ error) {
	all, err := s.Admin.FetchOffsets(ctx, group)
	if len(all) == 0 && (err == nil || errors.Is(err, kerr.GroupIDNotFound)) {
		if g, ok := s.shareGroups(ctx, group)[group]; ok && g.ErrorCode == 0 {
			all, err = s.shareOffsets(ctx, group)
			return all, true, err
		}
	}
	return all, false, err
}

// Seeker is a group whose offsets are about to be moved.
type Seeker struct {
	Group   string
	Shared  bool                 // it is a share group, or becomes one
	Offsets kadm.OffsetResponses // as GroupOffsets returns them
}

// Seeker looks up a group for a seek. A seek creates a group that does not exist, and workers can't
// join a group of another type. So the new group is a share group if share is set, or if its name
// has configs of share groups.
func (s *Cluster) Seeker(ctx context.Context, group string, share bool) (g Seeker, err error) {
	g.Group = group
	if g.Offsets, g.Shared, err = s.GroupOffsets(ctx, group); err != nil {
		return g, err
	}
	switch {
	case g.Shared:
		s.Note("a share group receives all records from its new offsets on, including those that it has already finished")
	case len(g.Offsets) == 0 && !s.mayExist(ctx, group):
		if g.Shared = share; !share {
			if g.Shared, err = s.hasShareConfigs(ctx, group); err != nil {
				return g, err
			}
		}
		if g.Shared {
			s.Note(fmt.Sprintf("group %s is new, and becomes a share group", group))
		} else {
			s.Note(fmt.Sprintf("group %s is new, and becomes a consumer group: for a share group, add --share", group))
		}
	case share:
		return g, fmt.Errorf("%s is a group of another type: choose another name, leave out --share, or remove it with chronik group delete", group)
	}
	return g, nil
}

// mayExist reports whether a group exists, or can't be described now.
func (s *Cluster) mayExist(ctx context.Context, group string) bool {
	found, err := s.DescribeGroups(ctx, []string{group})
	if len(found) > 0 {
		return found[0].State != "Dead" // Older versions of Kafka describe an unknown group so.
	}
	return !errors.Is(err, kerr.GroupIDNotFound)
}

// hasShareConfigs reports whether a group has a config set that applies only to share groups. It reports false if the
// cluster does not support group configs, or hides them from this user.
func (s *Cluster) hasShareConfigs(ctx context.Context, group string) (bool, error) {
	set, err := s.Configs(ctx, Owner{kmsg.ConfigResourceTypeGroupConfig, group, config.Groups}, nil, false)
	if refusal, ok := errors.AsType[*kerr.Error](err); ok && !refusal.Retriable {
		return false, nil
	}
	return slices.ContainsFunc(set, func(c OwnedConfig) bool {
		ofShares := strings.HasPrefix(c.Name, "share.") || strings.HasPrefix(c.Name, "errors.deadletterqueue.")
		return ofShares && c.Source == kmsg.ConfigSourceGroupConfig.String()
	}), err
}

// PlanSeek computes the offsets to commit: those of the position to or, if that is empty, those shifted by by.
func (s *Cluster) PlanSeek(ctx context.Context, g Seeker, topics []string, partitions []int32, to string, by int64) ([]Seek, error) {
	relative := to == ""
	group, committed := g.Group, g.Offsets
	if len(topics) == 0 {
		for _, t := range committed.Sorted() {
			if len(topics) == 0 || topics[len(topics)-1] != t.Topic {
				topics = append(topics, t.Topic)
			}
		}
		if len(topics) == 0 {
			return nil, fmt.Errorf("group %s has not committed any offsets: name the topics with --topic", group)
		}
	}
	rows := []Seek{}
	for _, topic := range topics {
		text := to
		if relative {
			text = "end"
		}
		found, err := s.Resolve(ctx, topic, text, partitions)
		if err != nil {
			return nil, Needing(err, OnTopic(auth.Read, topic))
		}
		for _, p := range found.All {
			row := Seek{Topic: topic, Partition: p.Partition, From: -1, To: p.At, Start: p.Log.Start}
			if c, ok := committed.Lookup(topic, p.Partition); ok {
				if c.Err != nil {
					return nil, fmt.Errorf("%s-%d: the committed offset of group %s can't be looked up now: %w", topic, p.Partition, group, c.Err)
				}
				row.From = c.At
			}
			if relative {
				if row.From < 0 {
					continue // there is no offset to move
				}
				var inside bool
				if row.To, inside, err = s.moveBy(ctx, topic, p, row.From, by); err != nil {
					return nil, err
				}
				if !inside {
					return nil, fmt.Errorf("%s-%d: %d records after offset %d is beyond the end, which is %d. To skip all records up to now, use --to end",
						topic, p.Partition, by, row.From, p.Log.End)
				}
			}
			rows = append(rows, row)
		}
	}
	return rows, nil
}

// Seek commits the offsets of a plan for a group.
func (s *Cluster) Seek(ctx context.Context, g Seeker, rows []Seek) error {
	offsets := kadm.Offsets{}
	for _, r := range rows {
		offsets.AddOffset(r.Topic, r.Partition, r.To, -1)
	}
	commit := s.Admin.CommitOffsets
	if g.Shared {
		commit = func(ctx context.Context, group string, to kadm.Offsets) (kadm.OffsetResponses, error) {
			return s.setStarts(ctx, group, to)
		}
	}
	var needs []Need
	for _, topic := range offsets.TopicsSet().Sorted() {
		needs = append(needs, OnTopic(auth.Read, topic.Topic))
	}

	all, err := commit(ctx, g.Group, offsets)
	if err != nil {
		return Needing(err, needs...)
	}
	var errs []error
	for _, r := range all.Sorted() {
		if r.Err != nil {
			errs = append(errs, fmt.Errorf("%s-%d: %w", r.Topic, r.Partition, r.Err))
		}
	}
	err = errors.Join(errs...)
	if err != nil && !g.Shared && !kerr.IsRetriable(err) && !Denied(err) {
		return fmt.Errorf("%w\n%s", err, stopMembers)
	}
	return Needing(err, needs...)
}

// PlanSeekTo is PlanSeek for explicit offsets, optionally filtered by topic and partition. An offset
// beyond the log end is an error.
func (s *Cluster) PlanSeekTo(ctx context.Context, g Seeker, topics []string, partitions []int32, to kadm.Offsets) ([]Seek, error) {
	for _, topic := range topics {
		if len(to[topic]) == 0 {
			return nil, fmt.Errorf("there are no offsets of %s to take", topic)
		}
	}
	var rows []Seek
	for _, t := range to.TopicsSet().Sorted() {
		wanted := slices.DeleteFunc(t.Partitions, func(p int32) bool {
			return to[t.Topic][p].At < 0 || len(partitions) > 0 && !slices.Contains(partitions, p)
		})
		if len(wanted) == 0 || len(topics) > 0 && !slices.Contains(topics, t.Topic) {
			continue
		}
		planned, err := s.PlanSeek(ctx, g, []string{t.Topic}, wanted, "start", 0)
		if err != nil {
			return nil, err
		}
		ends, err := s.Lookup(ctx, t.Topic, "end", wanted)
		if err != nil {
			return nil, err
		}
		for i, row := range planned {
			at := to[t.Topic][row.Partition].At
			if end := ends.All[i].At; at > end {
				return nil, fmt.Errorf("%s-%d: offset %d is beyond the end, which is %d. Offsets of another cluster "+
					"don't fit: use --to with a time", t.Topic, row.Partition, at, end)
			}
			if at < row.To {
				s.Note(fmt.Sprintf("%s-%d: offset %d is deleted, so the group moves to the start, %d", t.Topic, row.Partition, at, row.To))
			}
			row.To = max(row.To, at)
			rows = append(rows, row)
		}
	}
	if len(rows) == 0 {
		return nil, errors.New("there are no offsets to take")
	}
	return rows, nil
}
