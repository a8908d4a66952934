package group

import (
	"cmp"
	"errors"
	"slices"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/coord/group/share"
	delivery "github.com/chronik-go/chronik/internal/partition/share"
)

// CopiedStarts are a share group's start offsets in one topic, as read from a link's source.
type CopiedStarts struct {
	Topic   string
	TopicID consumer.TopicID
	// Version is as in Copied.
	Version int64
	// Changes are of the kind Reset.
	Changes []ShareChange
	// Older is the share.Topic.Older for the partitions that get no start offset.
	Older int32
}

// Set adds a partition's start offset, and the finished records after it.
func (c *CopiedStarts) Set(index int32, start int64, finished delivery.Finished) {
	at := consumer.Partition{Topic: c.TopicID, Index: index}
	c.Changes = append(c.Changes, ShareChange{Partition: at, Kind: delivery.Reset, Start: start, Finished: finished})
}

// mirrorRound implements share.Env.Round.
func (c *Config) mirrorRound(topic string) int32 {
	if m := c.mirror(topic); m.ReadOnly() {
		return m.Round
	}
	return 0
}

// CopyStarts is Copy for a share group, which it creates if needed. If the id belongs to another kind of group here,
// nothing is copied, and done gets all topics in kept.
func CopyStarts(c *Coordinator, id string, topics []CopiedStarts, done func(kept []string, err error)) {
	if len(id) > delivery.MaxID {
		done(nil, ErrInvalidGroupID)
		return
	}

	answer := func(kept []string, err error) {
		if !errors.Is(err, errWrongType) {
			done(kept, err)
			return
		}
		for _, t := range topics {
			kept = append(kept, t.Topic)
		}
		done(kept, nil)
	}

	askShare(c, id, true, 0, answer, func(sg *shareGroup, done func([]string, error)) {
		var kept []string
		var changes []ShareChange
		failed := func(err error) { done(nil, err) }

		sg.changeAlone(func(ch *consumer.Change) (err error) {
			changes, kept, err = sg.follow(ch, topics)
			return err
		}, func() {
			sg.call(changes, func(each []error) {
				sg.shard.Reply(func() { done(kept, cmp.Or(each...)) })
				sg.runQueue()
			}, failed)
		}, failed)
	})
}

// follow tracks the given mirror topics that the group does not use in this cluster, and returns the changes that set
// their start offsets. kept has the topics that the group does use, which keep their offsets.
func (sg *shareGroup) follow(ch *consumer.Change, topics []CopiedStarts) (changes []ShareChange, kept []string, err error) {
	env := sg.env()
	for _, copied := range topics {
		t := env.Topics.WithID(copied.TopicID)
		m := sg.shard.coordinator.cfg.mirror(copied.Topic)
		deleting := slices.ContainsFunc(sg.state.Topics(), func(tracked share.Topic) bool {
			return tracked.Deleting && tracked.ID == copied.TopicID
		})
		if t == nil || m == nil || m.Version != copied.Version || deleting {
			return nil, nil, ErrNotAvailable
		}

		if sg.state.Uses(env, t.Name) {
			kept = append(kept, t.Name)
			continue
		}

		sg.adminChanges++
		if err := sg.state.Follow(ch, env, *t, copied.Older); err != nil {
			return nil, nil, err
		}
		changes = append(changes, copied.Changes...)
	}
	return changes, kept, nil
}
