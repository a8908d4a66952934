package conformance

import (
	"fmt"
	"slices"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// transactionAPIs tests the requests of transactional producers and of their administrators.
func transactionAPIs() []api {
	return []api{
		{key: 24, min: 0, max: 5, cases: addPartitionsCases()},
		{key: 25, min: 0, max: 4, cases: addOffsetsCases()},
		{key: 26, min: 0, max: 5, cases: slices.Concat(endTxnCases(), timedOutCases(endAfterTimeout))},
		{key: 27, min: 1, max: 2, cases: slices.Concat(writeMarkersCases(), markersOfNothingCases())},
		{key: 28, min: 0, max: 6, cases: txnOffsetCommitCases()},
		{key: 57, min: 0, max: 2, cases: updateFeaturesCases()},
	}
}

// transactor is a transactional producer.
type transactor struct {
	s     *scene
	id    string
	node  int32 // its coordinator
	pid   int64
	epoch int16
	seq   int32
}

// passing reports whether an answer says that the client should try again at once.
func passing(resp kmsg.Response) bool {
	busy := func(code int16) bool { return code == 14 || code == 15 || code == 16 || code == 51 }
	switch r := resp.(type) {
	case *kmsg.InitProducerIDResponse:
		return busy(r.ErrorCode)
	case *kmsg.AddPartitionsToTxnResponse:
		for _, x := range r.Transactions {
			for _, t := range x.Topics {
				for _, p := range t.Partitions {
					if busy(p.ErrorCode) {
						return true
					}
				}
			}
		}
		return slices.ContainsFunc(r.Topics, func(t kmsg.AddPartitionsToTxnResponseTopic) bool {
			return slices.ContainsFunc(t.Partitions, func(p kmsg.AddPartitionsToTxnResponseTopicPartition) bool { return busy(p.ErrorCode) })
		})
	case *kmsg.AddOffsetsToTxnResponse:
		return busy(r.ErrorCode)
	case *kmsg.EndTxnResponse:
		return busy(r.ErrorCode)
	case *kmsg.TxnOffsetCommitResponse:
		return slices.ContainsFunc(r.Topics, func(t kmsg.TxnOffsetCommitResponseTopic) bool {
			return slices.ContainsFunc(t.Partitions, func(p kmsg.TxnOffsetCommitResponseTopicPartition) bool { return busy(p.ErrorCode) })
		})
	case *kmsg.ProduceResponse:
		return r.Topics[0].Partitions[0].ErrorCode == 19 // the coordinator did not confirm the transaction in time
	}
	return false
}

// settle sends a request until the answer is not a passing one, and records that. An empty step
// records nothing.
func (s *scene) settle(step string, node int32, version int16, req kmsg.Request) kmsg.Response {
	req.SetVersion(version)
	for end := time.Now().Add(patience); ; pause() {
		resp := s.must(node, req)
		if passing(resp) && time.Now().Before(end) {
			continue
		}
		if step != "" {
			s.record(step, s.normalize(resp))
		}
		return resp
	}
}

// transactor returns a new transactional producer.
func (s *scene) transactor(name string) *transactor {
	t := &transactor{s: s, id: s.name(name)}
	for end := time.Now().Add(patience); t.node == 0; pause() {
		req := kmsg.NewPtrFindCoordinatorRequest()
		req.Version, req.CoordinatorKey, req.CoordinatorType = 3, t.id, 1
		if r := s.must(1, req).(*kmsg.FindCoordinatorResponse); r.ErrorCode == 0 {
			t.node = r.NodeID
		} else if time.Now().After(end) {
			panic(fmt.Errorf("preparing: no coordinator for transactional id %s: error %d", t.id, r.ErrorCode))
		}
	}
	t.init("", 4, -1, -1)
	return t
}

func (t *transactor) init(step string, version int16, pid int64, epoch int16) *kmsg.InitProducerIDResponse {
	req := kmsg.NewPtrInitProducerIDRequest()
	req.TransactionalID, req.TransactionTimeoutMillis, req.ProducerID, req.ProducerEpoch = &t.id, 60_000, pid, epoch
	resp := t.s.settle(step, t.node, version, req).(*kmsg.InitProducerIDResponse)
	if resp.ErrorCode == 0 {
		t.pid, t.epoch, t.seq = resp.ProducerID, resp.ProducerEpoch, 0
	}
	return resp
}

func (t *transactor) adding(topic string, partitions ...int32) *kmsg.AddPartitionsToTxnRequest {
	req := kmsg.NewPtrAddPartitionsToTxnRequest()
	req.Transactions = []kmsg.AddPartitionsToTxnRequestTransaction{{TransactionalID: t.id, ProducerID: t.pid, ProducerEpoch: t.epoch,
		Topics: []kmsg.AddPartitionsToTxnRequestTransactionTopic{{Topic: topic, Partitions: partitions}}}} // from version 4 on, which brokers use
	req.TransactionalID, req.ProducerID, req.ProducerEpoch = t.id, t.pid, t.epoch
	req.Topics = []kmsg.AddPartitionsToTxnRequestTopic{{Topic: topic, Partitions: partitions}}
	return req
}

func (t *transactor) ending(commit bool) *kmsg.EndTxnRequest {
	req := kmsg.NewPtrEndTxnRequest()
	req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Commit = t.id, t.pid, t.epoch, commit
	return req
}

// producing returns a request with a batch of the transaction for partition 0 of a topic.
func (t *transactor) producing(topic string, values ...string) *kmsg.ProduceRequest {
	req := t.s.produceTo(topic, 0, -1, batch(func(b *record.Builder) {
		b.ProducerID, b.ProducerEpoch, b.BaseSequence, b.Transactional = t.pid, t.epoch, t.seq, true
	}, values...))
	req.TransactionID = &t.id
	return req
}

// write writes records in a transaction that the client has begun.
func (t *transactor) write(topic string, values ...string) {
	t.s.settle("", t.node, 3, t.adding(topic, 0))
	leader, _ := t.s.leader(topic, 0)
	resp := t.s.settle("", leader, 9, t.producing(topic, values...)).(*kmsg.ProduceResponse)
	if code := resp.Topics[0].Partitions[0].ErrorCode; code != 0 {
		panic(fmt.Errorf("preparing: producing to %s in a transaction: error %d", topic, code))
	}
	t.seq += int32(len(values))
}

// end ends the transaction as a client of version 1, and waits until every partition knows.
func (t *transactor) end(commit bool, topic string) {
	t.s.settle("", t.node, 3, t.ending(commit))
	t.s.stable(topic)
}

// stable waits until partition 0 of a topic has no open transaction.
func (s *scene) stable(topic string) {
	leader, _ := s.leader(topic, 0)
	for end := time.Now().Add(patience); ; pause() {
		var ends [2]int64
		for i := range ends {
			req := s.listOf(topic, 0, -1)
			req.Version, req.IsolationLevel = 2, int8(i)
			ends[i] = s.must(leader, req).(*kmsg.ListOffsetsResponse).Topics[0].Partitions[0].Offset
		}
		if ends[0] == ends[1] {
			return
		}
		if time.Now().After(end) {
			panic(fmt.Errorf("preparing: a transaction in %s does not end", topic))
		}
	}
}

func addPartitionsCases() []testCase {
	return []testCase{{name: "partitions of a transaction", play: func(s *scene) {
		topic := s.name("t")
		s.topic(topic, 2)
		t := s.transactor("id")
		s.settle("both", t.node, s.v, t.adding(topic, 0, 1))
		s.settle("again", t.node, s.v, t.adding(topic, 1))
		s.settle("one that does not exist", t.node, s.v, t.adding(topic, 0, 9))
		s.settle("a topic that does not exist", t.node, s.v, t.adding(s.name("none"), 0))
		s.settle("none", t.node, s.v, t.adding(topic))
		other := t.adding(topic, 0)
		other.ProducerID += 1000
		other.Transactions[0].ProducerID += 1000
		s.settle("another producer id", t.node, s.v, other)
		if s.v >= 4 {
			verify := t.adding(topic, 0)
			verify.Transactions[0].VerifyOnly = true
			s.settle("verified", t.node, s.v, verify)
		}
		old := t.adding(topic, 0)
		t.init("", 4, -1, -1)
		s.settle("a fenced producer", t.node, s.v, old)
		unknown := t.adding(topic, 0)
		unknown.TransactionalID, unknown.Transactions[0].TransactionalID = "", ""
		s.settle("no transactional id", t.node, s.v, unknown)
	}}}
}

func addOffsetsCases() []testCase {
	return []testCase{{name: "groups", play: func(s *scene) {
		t := s.transactor("id")
		req := kmsg.NewPtrAddOffsetsToTxnRequest()
		req.TransactionalID, req.ProducerID, req.ProducerEpoch, req.Group = t.id, t.pid, t.epoch, s.name("g")
		s.settle("one", t.node, s.v, req)
		s.settle("again", t.node, s.v, req)
		req.ProducerID += 1000
		s.settle("another producer id", t.node, s.v, req)
		req.ProducerID -= 1000
		t.init("", 4, -1, -1)
		s.settle("a fenced producer", t.node, s.v, req)
		req.TransactionalID = ""
		s.settle("no transactional id", t.node, s.v, req)
	}}}
}

func endTxnCases() []testCase {
	return []testCase{
		{name: "commit and abort", play: func(s *scene) {
			topic := s.name("t")
			s.topic(topic, 1)
			for _, commit := range []bool{true, false} {
				t := s.transactor(fmt.Sprint("id-", commit))
				t.write(topic, "a")
				s.settle(fmt.Sprintf("%v", commit), t.node, s.v, t.ending(commit))
				s.settle(fmt.Sprintf("%v again", commit), t.node, s.v, t.ending(commit))
				s.settle(fmt.Sprintf("%v and then the other", commit), t.node, s.v, t.ending(!commit))
			}
		}},
		{name: "nothing to end", play: func(s *scene) {
			t := s.transactor("id")
			s.settle("commit", t.node, s.v, t.ending(true))
			s.settle("abort", t.node, s.v, t.ending(false))
		}},
		{name: "others", play: func(s *scene) {
			t := s.transactor("id")
			other := t.ending(true)
			other.ProducerID += 1000
			s.settle("another producer id", t.node, s.v, other)
			future := t.ending(true)
			future.ProducerEpoch += 5
			s.settle("an epoch to come", t.node, s.v, future)
			old := t.ending(false)
			t.init("", 4, -1, -1)
			t.init("", 4, -1, -1)
			s.settle("a fenced producer", t.node, s.v, old)
			old.TransactionalID = ""
			s.settle("no transactional id", t.node, s.v, old)
		}},
	}
}

func writeMarkersCases() []testCase {
	return []testCase{{name: "by hand", play: func(s *scene) {
		topic := s.name("t")
		s.topic(topic, 1)
		t := s.transactor("id")
		t.write(topic, "a")
		leader, _ := s.leader(topic, 0)
		marker := func(topic string, partition int32) *kmsg.WriteTxnMarkersRequest {
			req := kmsg.NewPtrWriteTxnMarkersRequest()
			req.Markers = []kmsg.WriteTxnMarkersRequestMarker{{ProducerID: t.pid, ProducerEpoch: t.epoch, CoordinatorEpoch: 0,
				Topics: []kmsg.WriteTxnMarkersRequestMarkerTopic{{Topic: topic, Partitions: []int32{partition}}}}}
			return req
		}
		s.ask("no such partition", leader, marker(topic, 7))
		s.ask("no such topic", leader, marker(s.name("none"), 0))
		s.ask("elsewhere", leader%3+1, marker(topic, 0))
		s.ask("the open transaction", leader, marker(topic, 0))
		s.stable(topic)
		s.settle("", t.node, 3, t.ending(false))
	}}}
}

func txnOffsetCommitCases() []testCase {
	return []testCase{{name: "offsets", play: func(s *scene) {
		topic, group := s.name("t"), s.name("g")
		s.topic(topic, 1)
		t := s.transactor("id")
		add := kmsg.NewPtrAddOffsetsToTxnRequest()
		add.TransactionalID, add.ProducerID, add.ProducerEpoch, add.Group = t.id, t.pid, t.epoch, group
		s.settle("", t.node, 3, add)
		node := s.coordinator(group)
		commit := func(topic string, partition int32) *kmsg.TxnOffsetCommitRequest {
			req := kmsg.NewPtrTxnOffsetCommitRequest()
			req.TransactionalID, req.Group, req.ProducerID, req.ProducerEpoch = t.id, group, t.pid, t.epoch
			req.Generation = -1
			req.Topics = []kmsg.TxnOffsetCommitRequestTopic{{Topic: topic, TopicID: s.topics[topic], Partitions: []kmsg.TxnOffsetCommitRequestTopicPartition{
				{Partition: partition, Offset: 5, LeaderEpoch: -1, Metadata: ptr("m")}}}}
			return req
		}
		s.settle("one", node, s.v, commit(topic, 0))
		s.settle("no such partition", node, s.v, commit(topic, 7))
		s.settle("no such topic", node, s.v, commit(s.name("none"), 0))
		if s.v >= 3 {
			member := commit(topic, 0)
			member.MemberID, member.Generation = "nobody", 3
			s.settle("an unknown member", node, s.v, member)
		}
		fetch := func(step string, stable bool) {
			req := kmsg.NewPtrOffsetFetchRequest()
			req.Version, req.Group, req.RequireStable = 7, group, stable
			req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{0}}}
			s.record(step, s.normalize(s.must(node, req)))
		}
		fetch("pending", false)
		fetch("pending, but stable wanted", true)
		s.settle("", t.node, 3, t.ending(true))
		for end := time.Now().Add(patience); time.Now().Before(end); pause() {
			req := kmsg.NewPtrOffsetFetchRequest()
			req.Version, req.Group, req.RequireStable = 7, group, true
			req.Topics = []kmsg.OffsetFetchRequestTopic{{Topic: topic, Partitions: []int32{0}}}
			if s.must(node, req).(*kmsg.OffsetFetchResponse).Topics[0].Partitions[0].ErrorCode == 0 {
				break
			}
		}
		fetch("committed", true)
	}}}
}

func updateFeaturesCases() []testCase {
	return []testCase{{name: "features", play: func(s *scene) {
		ask := func(step, name string, level int16, kind int8) {
			req := kmsg.NewPtrUpdateFeaturesRequest()
			req.TimeoutMillis, req.ValidateOnly = 15_000, s.v > 0
			u := kmsg.NewUpdateFeaturesRequestFeatureUpdate()
			u.Feature, u.MaxVersionLevel, u.UpgradeType = name, level, kind
			req.FeatureUpdates = append(req.FeatureUpdates, u)
			s.ask(step, s.controller(), req)
		}
		ask("the present version", "transaction.version", 2, 1)
		ask("one that no broker has", "transaction.version", 77, 1)
		ask("an unknown feature", "unheard.of", 1, 1)
	}}}
}

// transactionalProduceCases are cases of Produce.
func transactionalProduceCases() []testCase {
	return []testCase{{name: "in a transaction", play: func(s *scene) {
		topic := s.name("t")
		s.topic(topic, 1)
		leader, _ := s.leader(topic, 0)
		t := s.transactor("id")
		if s.v < 12 { // later versions add the partition themselves
			s.settle("a partition that was not added", leader, s.v, t.producing(topic, "a"))
			s.settle("", t.node, 3, t.adding(topic, 0))
		}
		s.settle("the first batch", leader, s.v, t.producing(topic, "a", "b"))
		s.settle("again", leader, s.v, t.producing(topic, "a", "b"))
		t.seq = 7
		s.settle("a gap", leader, s.v, t.producing(topic, "c"))
		nameless := t.producing(topic, "c")
		nameless.TransactionID = nil
		s.settle("without a transactional id", leader, s.v, nameless)
		old := *t
		t.init("", 4, -1, -1) // it aborts the open transaction
		s.stable(topic)
		s.settle("a fenced producer", leader, s.v, old.producing(topic, "d"))
	}}}
}

// committedFetchCases are cases of Fetch and ListOffsets.
func committedFetchCases() []testCase {
	return []testCase{{name: "committed records", play: func(s *scene) {
		topic := s.name("t")
		s.topic(topic, 1)
		leader, _ := s.leader(topic, 0)
		t, u := s.transactor("id"), s.transactor("other")
		t.write(topic, "aborted", "too")
		u.write(topic, "committed")
		t.end2(false)
		u.end(true, topic)
		t.init("", 4, -1, -1)
		t.write(topic, "open")
		for _, isolation := range []int8{0, 1} {
			for _, offset := range []int64{0, 2, 5} {
				req := s.fetchOf(topic, 0, offset)
				req.IsolationLevel = isolation
				s.ask(fmt.Sprintf("isolation %d from %d", isolation, offset), leader, req)
			}
		}
		t.end(true, topic)
	}}}
}

// end2 is end without a wait, because others have open transactions.
func (t *transactor) end2(commit bool) {
	t.s.settle("", t.node, 3, t.ending(commit))
	t.init("", 4, -1, -1)
}

// transactionalIDCases are cases of InitProducerId.
func transactionalIDCases() []testCase {
	return []testCase{{name: "transactional", play: func(s *scene) {
		t := s.transactor("id")
		t.init("a new instance", s.v, -1, -1)
		if s.v >= 3 {
			pid, epoch := t.pid, t.epoch
			t.init("the same instance", s.v, pid, epoch)
			t.init("the same once more", s.v, pid, epoch)
			t.init("an old epoch", s.v, pid, 0)
			t.init("another producer id", s.v, pid+1000, epoch)
		}
		for _, ms := range []int32{0, -5, 900_001} {
			req := kmsg.NewPtrInitProducerIDRequest()
			req.TransactionalID, req.TransactionTimeoutMillis, req.ProducerID, req.ProducerEpoch = &t.id, ms, -1, -1
			s.settle(fmt.Sprintf("a timeout of %d ms", ms), t.node, s.v, req)
		}
		req := kmsg.NewPtrInitProducerIDRequest()
		req.TransactionalID, req.TransactionTimeoutMillis, req.ProducerID, req.ProducerEpoch = ptr(""), 60_000, -1, -1
		s.settle("an empty id", t.node, s.v, req)
	}}}
}

// openProducerCases are cases of DescribeProducers.
func openProducerCases() []testCase {
	return []testCase{{name: "an open transaction", play: func(s *scene) {
		topic := s.name("t")
		s.topic(topic, 1)
		leader, _ := s.leader(topic, 0)
		t := s.transactor("id")
		req := kmsg.NewPtrDescribeProducersRequest()
		req.Topics = []kmsg.DescribeProducersRequestTopic{{Topic: topic, Partitions: []int32{0}}}
		t.write(topic, "a")
		s.ask("open", leader, req)
	}}}
}

// knownTransactionCases are cases of DescribeTransactions, listedTransactionCases of
// ListTransactions.
func knownTransactionCases() []testCase {
	return []testCase{{name: "states", play: func(s *scene) {
		topic := s.name("t")
		s.topic(topic, 2)
		t := s.transactor("id")
		req := kmsg.NewPtrDescribeTransactionsRequest()
		req.TransactionalIDs = []string{t.id}
		s.ask("empty", t.node, req)
		s.settle("", t.node, 3, t.adding(topic, 0, 1))
		s.ask("ongoing", t.node, req)
		t.end(true, topic)
	}}}
}

func listedTransactionCases() []testCase {
	return []testCase{{name: "found", play: func(s *scene) {
		t := s.transactor("id")
		ask := func(step string, edit func(*kmsg.ListTransactionsRequest)) {
			req := kmsg.NewPtrListTransactionsRequest()
			req.ProducerIDFilters, req.DurationFilterMillis = []int64{t.pid}, -1
			edit(req)
			s.ask(step, t.node, req)
		}
		ask("by producer", func(*kmsg.ListTransactionsRequest) {})
		ask("by state", func(r *kmsg.ListTransactionsRequest) { r.StateFilters = []string{"Empty"} })
		ask("in another state", func(r *kmsg.ListTransactionsRequest) { r.StateFilters = []string{"Ongoing"} })
		if s.v >= 2 {
			ask("by a pattern", func(r *kmsg.ListTransactionsRequest) { r.TransactionalIDPattern = ptr(".*id") })
			ask("by a part of the id", func(r *kmsg.ListTransactionsRequest) { r.TransactionalIDPattern = ptr("id") })
		}
	}}}
}
