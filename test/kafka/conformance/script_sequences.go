package conformance

import (
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"
)

// These cases play the reactions of clients after a lost answer, a time-out or a broken connection:
// they send a request again, or go on with an epoch that the coordinator has raised meanwhile.

// timedOut returns a producer whose transaction was aborted by its timeout.
func (s *scene) timedOut(name, topic string) *transactor {
	t := s.transactor(name)
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis, req.ProducerID, req.ProducerEpoch = &t.id, 500, -1, -1
	resp := s.settle("", t.node, 4, req).(*kmsg.InitProducerIDResponse)
	t.pid, t.epoch, t.seq = resp.ProducerID, resp.ProducerEpoch, 0
	t.write(topic, "a")
	s.stable(topic)
	return t
}

// timedOutCases are cases of InitProducerId, AddPartitionsToTxn, EndTxn and Produce after the
// timeout of a transaction.
func timedOutCases(ask func(s *scene, t *transactor, topic string)) []testCase {
	return []testCase{{name: "after a timeout", play: func(s *scene) {
		topic := s.name("t")
		s.topic(topic, 1)
		ask(s, s.timedOut("id", topic), topic)
	}}}
}

func endAfterTimeout(s *scene, t *transactor, topic string) {
	s.settle("commits", t.node, s.v, t.ending(true))
	resp := s.settle("aborts", t.node, s.v, t.ending(false)).(*kmsg.EndTxnResponse)
	if s.v >= 5 && resp.ErrorCode == 0 {
		t.pid, t.epoch = resp.ProducerID, resp.ProducerEpoch
		s.settle("goes on", t.node, 3, t.adding(topic, 0))
		s.settle("and commits", t.node, s.v, t.ending(true))
	}
}

func initAfterTimeout(s *scene, t *transactor, topic string) {
	if s.v < 3 {
		return
	}
	pid, epoch := t.pid, t.epoch
	t.init("goes on", s.v, pid, epoch)
	t.init("asks again", s.v, pid, epoch)
	t.init("a new instance", s.v, -1, -1)
	t.init("the old one is fenced", s.v, pid, epoch)
}

func produceAfterTimeout(s *scene, t *transactor, topic string) {
	leader, _ := s.leader(topic, 0)
	s.settle("produces", leader, s.v, t.producing(topic, "b"))
}

// repeatedInitCases are cases of InitProducerId: its answer is lost while a transaction is open.
func repeatedInitCases() []testCase {
	return []testCase{{name: "repeated", from: 3, play: func(s *scene) {
		topic := s.name("t")
		s.topic(topic, 1)
		t := s.transactor("id")
		t.write(topic, "a")
		pid, epoch := t.pid, t.epoch
		t.init("during a transaction", s.v, pid, epoch)
		t.init("again", s.v, pid, epoch)
		t.init("and again", s.v, pid, epoch)
		t.write(topic, "b")
		t.end(true, topic)
		t.init("after another transaction", s.v, pid, epoch)
	}}}
}

// markersOfNothingCases are cases of WriteTxnMarkers.
func markersOfNothingCases() []testCase {
	return []testCase{{name: "nothing open", play: func(s *scene) {
		topic := s.name("t")
		s.topic(topic, 1)
		t := s.transactor("id")
		leader, _ := s.leader(topic, 0)
		mark := func(step string, pid int64, epoch int16) {
			req := kmsg.NewPtrWriteTxnMarkersRequest()
			req.Markers = []kmsg.WriteTxnMarkersRequestMarker{{ProducerID: pid, ProducerEpoch: epoch, CoordinatorEpoch: 0,
				Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: topic, Partitions: []int32{0}}}}}
			s.ask(step, leader, req)
		}
		mark("an unknown producer", t.pid, t.epoch)
		t.write(topic, "a")
		t.end(true, topic)
		mark("after a commit", t.pid, t.epoch)
		mark("again", t.pid, t.epoch)
	}}}
}

// completed waits until the coordinator has noted that the transaction is committed. It returns the
// request that shows it.
func (t *transactor) completed() *kmsg.DescribeTransactionsRequest {
	req := kmsg.NewPtrDescribeTransactionsRequest()
	req.TransactionalIDs = []string{t.id}
	until(func() bool {
		r := t.s.must(t.node, req).(*kmsg.DescribeTransactionsResponse)
		return r.TransactionStates[0].State == "CompleteCommit"
	})
	return req
}

// endedTransactionCases are cases of DescribeTransactions.
func endedTransactionCases() []testCase {
	return []testCase{{name: "ended", play: func(s *scene) {
		topic := s.name("t")
		s.topic(topic, 1)
		t := s.transactor("id")
		t.write(topic, "a")
		t.end(true, topic)
		req := t.completed()
		resp := s.must(t.node, req).(*kmsg.DescribeTransactionsResponse)
		s.record("has a start time", fmt.Sprint(resp.TransactionStates[0].StartTimestamp > 0))
		s.ask("is complete", t.node, req)
	}}}
}

// durationCases are cases of ListTransactions.
func durationCases() []testCase {
	return []testCase{{name: "by duration", from: 1, play: func(s *scene) {
		topic := s.name("t")
		s.topic(topic, 1)
		for _, state := range []string{"Empty", "CompleteCommit", "Ongoing"} {
			t := s.transactor(state)
			if state != "Empty" {
				t.write(topic, "a")
			}
			if state == "CompleteCommit" {
				t.end(true, topic)
				t.completed()
			}
			time.Sleep(s.waits.propagation)
			for _, ms := range []int64{-1, 0, 1, 3_600_000} {
				req := kmsg.NewPtrListTransactionsRequest()
				req.ProducerIDFilters, req.DurationFilterMillis = []int64{t.pid}, ms
				s.ask(fmt.Sprintf("%s for %d ms", state, ms), t.node, req)
			}
			if state == "Ongoing" {
				t.end(true, topic)
			}
		}
	}}}
}

// returningMemberCases are cases of ConsumerGroupHeartbeat: members that join again without having
// left.
func returningMemberCases() []testCase {
	return []testCase{
		{name: "joins again", play: func(s *scene) {
			topic, g := s.name("t"), s.name("g")
			s.topic(topic, 2)
			c := s.enter(g, "one", topic)
			d := s.accompany(&c, "two", topic)
			s.ask("with epoch 0", c.node, enterOf(c, topic))
			s.ask("once more", c.node, enterOf(c, topic))
			s.ask("the other leaves", c.node, beatOf(consumer{g, c.node, d.id, -1}))
		}},
		{name: "a static member", play: func(s *scene) {
			topic, g := s.name("t"), s.name("g")
			s.topic(topic, 1)
			c := consumer{group: g, node: s.coordinator(g), id: "one"}
			s.heard(c.node, topic)
			join := func(id string) *kmsg.ConsumerGroupHeartbeatRequest {
				req := enterOf(consumer{group: g, id: id}, topic)
				req.InstanceID = ptr("i")
				return req
			}
			s.ask("joins", c.node, join("one"))
			s.ask("joins again, because the answer was lost", c.node, join("one"))
			s.ask("its next process joins", c.node, join("two"))
			leave := beatOf(consumer{g, c.node, "one", -2})
			leave.InstanceID = ptr("i")
			s.ask("leaves for a while", c.node, leave)
			s.ask("leaves again", c.node, leave)
			s.ask("the next process joins", c.node, join("two"))
			s.ask("joins again", c.node, join("two"))
		}},
	}
}

// accompany adds another member to the group of c. It returns the member once each of the two has
// one partition of a topic with two. By then c has at least its third epoch.
func (s *scene) accompany(c *consumer, id, topic string) consumer {
	d := consumer{group: c.group, node: c.node, id: id}
	s.beat(&d, enterOf(d, topic))
	s.spaced()
	first, stays := c.epoch, int32(0)
	until(func() bool {
		if resp := s.beat(c, s.owning(beatOf(*c), topic, stays)); resp.Assignment != nil &&
			len(resp.Assignment.Topics) == 1 && len(resp.Assignment.Topics[0].Partitions) == 1 {
			stays = resp.Assignment.Topics[0].Partitions[0]
		}
		s.beat(&d, beatOf(d))
		return c.epoch > first && d.epoch == c.epoch
	})
	return d
}

// leftAloneCases are cases of Heartbeat: the last consumer leaves a group that has a classic member
// too.
func leftAloneCases() []testCase {
	return []testCase{{name: "the last consumer leaves", from: 3, play: func(s *scene) {
		topic := s.name("t")
		s.topic(topic, 2)
		c, m := s.joinConsumers(s.name("g"), topic)
		s.must(m.node, at(syncOf(m), 5))
		s.beat(&c, s.owning(beatOf(c), topic, 0))
		s.must(c.node, at(beatOf(consumer{c.group, c.node, c.id, -1}), 1))
		beat := kmsg.NewPtrHeartbeatRequest()
		beat.Group, beat.MemberID, beat.Generation = m.group, m.id, m.generation
		s.ask("a heartbeat", m.node, beat)
		commit := kmsg.NewPtrOffsetCommitRequest()
		commit.Group, commit.Generation, commit.MemberID = m.group, m.generation, m.id
		commit.Topics = []kmsg.OffsetCommitRequestTopic{{Topic: topic, Partitions: []kmsg.OffsetCommitRequestTopicPartition{{Offset: 1, LeaderEpoch: -1}}}}
		s.record("a commit", s.normalize(s.must(m.node, at(commit, 7))))
		s.record("a sync", s.normalize(s.must(m.node, at(syncOf(m), 5))))
	}}}
}
