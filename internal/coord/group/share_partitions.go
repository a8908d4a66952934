package group

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/coord/group/consumer"
	"github.com/chronik-go/chronik/internal/coord/group/share"
	delivery "github.com/chronik-go/chronik/internal/partition/share"
)

// ShareCall asks the leaders of partitions to change their state of a share group.
type ShareCall struct {
	Group string
	// Term and Sequence rise from call to call, so that partitions can reject a delayed call.
	Term, Sequence uint64
	Changes        []ShareChange
	// Clients has the client ids of the group's members.
	Clients []string
}

// ShareChange is the part of a ShareCall for one partition.
type ShareChange struct {
	consumer.Partition
	Kind delivery.Kind
	// Start is the start offset. If it is negative, share.auto.offset.reset decides.
	Start int64
	// Finished has the records after Start that a Reset marks as already finished.
	Finished delivery.Finished `json:",omitempty"`
}

// leaderCall is a ShareCall that is under way.
type leaderCall struct {
	dropped func(error) // is called without the lock if the shard is unloaded first
}

// callBackoff is the pause after a failed call.
var callBackoff = clock.Backoff{Min: 100 * time.Millisecond, Max: 5 * time.Second}

// call sends changes to the leaders of their partitions. The callback then gets the outcome of each change, with the
// shard's lock held. If the shard is unloaded first, dropped is called instead.
func (sg *shareGroup) call(changes []ShareChange, then func([]error), dropped func(error)) {
	s := sg.shard
	c := &leaderCall{dropped}
	sg.calls = append(sg.calls, c)
	call := ShareCall{Group: sg.group.id, Term: s.Term(), Sequence: s.coordinator.shareCalls.Add(1), Changes: changes}
	for _, member := range sg.state.Members() {
		call.Clients = append(call.Clients, sg.state.Identity(member).ClientID)
	}

	var results []error
	ended := s.Callback(func() {
		sg.calls = slices.DeleteFunc(sg.calls, func(x *leaderCall) bool { return x == c })
		then(results)
	})
	s.Reply(func() {
		s.coordinator.cfg.ChangeShares(call, func(each []error) {
			results = each
			ended()
		})
	})
}

// creation returns the change that creates a group's state in a partition. See share.Topic.Older.
func creation(t share.Topic, index int32) ShareChange {
	c := ShareChange{Partition: consumer.Partition{Topic: t.ID, Index: index}, Kind: delivery.Create}
	if index < t.Older {
		c.Start = -1
	}
	return c
}

// prepare creates or removes the group's state in the partitions of pending topics. It then records in the log which
// topics are finished. The others are retried after a backoff. done is called without the lock.
func (sg *shareGroup) prepare(topics []share.Topic, done func(error)) {
	var changes []ShareChange
	for _, t := range topics {
		for p := t.Ready; p < t.Partitions; p++ {
			c := creation(t, p)
			if t.Deleting {
				c = ShareChange{Partition: c.Partition, Kind: delivery.Delete}
			}
			changes = append(changes, c)
		}
	}

	s := sg.shard
	adminChanges := sg.adminChanges
	sg.call(changes, func(each []error) {
		finished, failure := finishedTopics(topics, each)

		// A failure is logged only once, when the backoff reaches its maximum.
		next := callBackoff.Next(sg.backoff)
		if failure != nil && next == callBackoff.Max && sg.backoff < next {
			s.log.Warn("failed to create or remove share group state; retrying", "group", sg.group.id, "error", failure)
		}

		// The timer is set even after a successful call, because the write may fail too.
		sg.backoff = next
		s.SetTimer(&sg.retry, s.coordinator.Now()+sg.backoff)

		sg.enqueue(operation{
			run: func(ch *consumer.Change) error {
				if sg.adminChanges != adminChanges {
					return ErrNotAvailable
				}
				sg.state.Finish(ch, finished)
				return failure
			},
			then: func() {
				sg.backoff = 0
				s.StopTimer(&sg.retry)
			},
			done: done,
		})
	}, done)
}

// finishedTopics returns the topics whose changes have all succeeded, and the error of the last topic that has failed.
// each has the outcome for every partition that was not ready, in the order of topics.
func finishedTopics(topics []share.Topic, each []error) (finished []share.Topic, failure error) {
	for _, t := range topics {
		n := t.Partitions - t.Ready
		if err := cmp.Or(each[:n]...); err != nil {
			failure = fmt.Errorf("%w: topic %s: %v", ErrNotAvailable, t.Name, err)
		} else {
			finished = append(finished, t)
		}
		each = each[n:]
	}
	return finished, failure
}

// administer is changeAlone for a change that needs a group without members.
func (sg *shareGroup) administer(change func(*consumer.Change) error, then func(), failed func(error)) {
	sg.changeAlone(func(ch *consumer.Change) error {
		if sg.size() > 0 {
			return consumer.Errorf(ErrNonEmptyGroup, "The group is not empty.")
		}
		sg.adminChanges++
		return change(ch)
	}, then, failed)
}

// changeAlone runs change without batching later operations with it. Once the change is committed, the callback then is
// called with the shard's lock held, and must answer the request. Otherwise failed is called without the lock.
func (sg *shareGroup) changeAlone(change func(*consumer.Change) error, then func(), failed func(error)) {
	called := false
	sg.enqueue(operation{
		alone: true,
		run:   change,
		then: func() {
			called = true
			then()
		},
		done: func(err error) {
			if !called {
				failed(cmp.Or(err, ErrNotCoordinator))
			}
		},
	})
}

// dropTopics removes the state in some of the group's topics, and passes these topics to done.
func (sg *shareGroup) dropTopics(which func(share.Topic) bool, done func([]share.Topic, error)) {
	var marked []share.Topic
	answer := func(err error) { done(marked, err) }
	sg.administer(func(ch *consumer.Change) error {
		marked = sg.state.Delete(ch, which)
		return nil
	}, func() { sg.prepare(marked, answer) }, answer)
}

// delete is the first step of Coordinator.Delete for a group that is not deletable yet. It removes the group's state
// from all partitions, and then calls Coordinator.Delete again.
func (sg *shareGroup) delete(done func(error)) {
	onlyBusy := sg.size() == 0 && len(sg.state.Topics()) == 0 // Only a write or a call in flight prevents the deletion.
	if sg.queueFull() || onlyBusy {
		sg.shard.Reply(func() { done(ErrNotAvailable) })
		return
	}

	sg.dropTopics(func(share.Topic) bool { return true }, func(_ []share.Topic, err error) {
		if err != nil {
			done(err)
			return
		}
		sg.shard.coordinator.Delete(sg.group.id, done)
	})
}

// DeleteShareOffsets removes the state of a share group without members in the named topics. done gets the topics in
// which the group had state.
func (c *Coordinator) DeleteShareOffsets(id string, names map[string]bool, done func([]share.Topic, error)) {
	askShare(c, id, false, 0, done, func(sg *shareGroup, done func([]share.Topic, error)) {
		sg.dropTopics(func(t share.Topic) bool { return names[t.Name] }, done)
	})
}

// AlterShareOffsets carries out changes of the kind Reset for a share group without members, which
// it creates if needed. done gets the outcome of each.
func (c *Coordinator) AlterShareOffsets(id string, changes []ShareChange, done func([]error, error)) {
	askShare(c, id, true, 0, done, func(sg *shareGroup, done func([]error, error)) {
		failed := func(err error) { done(nil, err) }
		sg.administer(func(ch *consumer.Change) error {
			env := sg.env()
			names := map[string]bool{}
			for _, c := range changes {
				if t := env.Topics.WithID(c.Topic); t != nil {
					names[t.Name] = true
				}
			}

			isBeingDeleted := func(t share.Topic) bool { return t.Deleting && names[t.Name] }
			if slices.ContainsFunc(sg.state.Topics(), isBeingDeleted) {
				return ErrNotAvailable
			}
			return sg.state.Alter(ch, env, slices.Sorted(maps.Keys(names)))
		}, func() {
			sg.call(changes, func(each []error) {
				sg.shard.Reply(func() { done(each, nil) })
				sg.runQueue()
			}, failed)
		}, failed)
	})
}
