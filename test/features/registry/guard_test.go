package registry

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	batches "github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

var values = config.Guards[1]

// guardedTopic creates a topic whose only replica is on the node with an index.
func (s site) guardedTopic(name, strategy string, node int) kmsg.ProduceRequestTopic {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Topics = []kmsg.CreateTopicsRequestTopic{{
		Topic: name, NumPartitions: -1, ReplicationFactor: -1,
		ReplicaAssignment: []kmsg.CreateTopicsRequestTopicReplicaAssignment{{Replicas: []int32{int32(node + 1)}}},
		Configs:           []kmsg.CreateTopicsRequestTopicConfig{{Name: values.Validation, Value: new("true")}, {Name: values.Strategy, Value: &strategy}},
	}}
	resp, err := req.RequestWith(s.t.Context(), s.Client)
	s.must(err)
	s.must(kerr.ErrorForCode(resp.Topics[0].ErrorCode))
	s.must(s.Client.ProduceSync(s.t.Context(), &kgo.Record{Topic: name}).FirstErr())
	return kmsg.ProduceRequestTopic{Topic: name, TopicID: resp.Topics[0].TopicID}
}

func (s site) turnGuard(topic, value string) {
	_, err := s.Admin.AlterTopicConfigs(s.t.Context(), []kadm.AlterConfig{{Name: values.Validation, Value: &value}}, topic)
	s.must(err)
}

func withID(id int) []byte { return binary.BigEndian.AppendUint32([]byte{0}, uint32(id)) }

func batchOf(values ...[]byte) *batches.Builder {
	b := batches.NewBuilder()
	for _, value := range values {
		b.Add(1, nil, value)
	}
	return b
}

// through returns a site whose batches go to the node with an index.
func (s site) through(node int, opts ...kgo.Opt) site {
	cl, err := kgo.NewClient(append(opts, kgo.SeedBrokers(s.nodes[node].KafkaAddr()))...)
	s.must(err)
	s.t.Cleanup(cl.Close)
	s.Cluster = new(*s.Cluster)
	s.Client = cl
	return s
}

// send sends a batch once.
func (s site) send(to kmsg.ProduceRequestTopic, b *batches.Builder) kmsg.ProduceResponseTopicPartition {
	s.t.Helper()
	batch, err := b.Build()
	s.must(err)
	return s.sendBuilt(to, batch)
}

func (s site) sendBuilt(to kmsg.ProduceRequestTopic, batch []byte) kmsg.ProduceResponseTopicPartition {
	s.t.Helper()
	to.Partitions = []kmsg.ProduceRequestTopicPartition{{Records: batch}}
	req := &kmsg.ProduceRequest{Acks: -1, TimeoutMillis: int32(s.Timeout.Milliseconds()), Topics: []kmsg.ProduceRequestTopic{to}}
	resp, err := req.RequestWith(s.t.Context(), s.Client.SeedBrokers()[0])
	s.must(err)
	return resp.Topics[0].Partitions[0]
}

func (s site) wantOutcome(to kmsg.ProduceRequestTopic, b *batches.Builder, want error) kmsg.ProduceResponseTopicPartition {
	s.t.Helper()
	got := s.send(to, b)
	if err := kerr.ErrorForCode(got.ErrorCode); !errors.Is(err, want) {
		s.t.Fatalf("%s: got %v, want %v", to.Topic, err, want)
	}
	return got
}

func TestAGuardedTopicRefusesWholeBatchesOnEveryNode(t *testing.T) {
	// Only proxy mode always forwards. Otherwise a node redirects the client, for example just after its start.
	s := start(t, 3, func(c *config.Node) { c.ProxyMode = true })
	for node := range 3 { // Two of them forward the batches.
		to := s.guardedTopic(fmt.Sprint("t", node), config.TopicNameStrategy, 0)
		s := s.through(node)
		id := withID(node + 1)
		got := s.send(to, batchOf(nil, id, []byte("text")))
		for kerr.IsRetriable(kerr.ErrorForCode(got.ErrorCode)) && got.ErrorCode != kerr.NotLeaderForPartition.Code {
			got = s.send(to, batchOf(nil, id, []byte("text"))) // The node has not heard of the topic yet.
		}
		if bad := got.ErrorRecords; got.ErrorCode != kerr.InvalidRecord.Code || len(bad) != 2 ||
			bad[0].RelativeOffset != 1 || !strings.Contains(*bad[0].ErrorMessage, to.Topic+"-value") {
			t.Fatalf("node %d: %+v", node, got)
		}
		answer := s.at(node+1).want("POST /subjects/"+to.Topic+"-value/versions", posted(record(node, "int")), "200 ")
		guid := uuid.MustParse(field(answer, "guid"))
		if got := s.through(0).wantOutcome(to, batchOf(id, append([]byte{1}, guid[:]...)), nil); got.BaseOffset != 1 {
			t.Errorf("a refused batch has left %d records", got.BaseOffset-1)
		}
	}
}

func TestTheStrategiesChooseTheSubject(t *testing.T) {
	s := start(t, 1)
	byTopic := s.guardedTopic("a", config.TopicNameStrategy, 0)
	byRecord := s.guardedTopic("b", "io.confluent.kafka.serializers.subject.RecordNameStrategy", 0)
	byBoth := s.guardedTopic("c", config.TopicRecordNameStrategy, 0)
	for i, test := range []struct{ subject, body, topic string }{
		{"a-value", posted(record(1, "int")), "a"},
		{"a-key", posted(record(2, "int")), ""},
		{"R", posted(record(3, "int")), "b"},
		{"other.R", posted(record(4, "int")), ""},
		{"c-R", posted(record(5, "int")), "c"},
		{"c-d-R", posted(record(6, "int")), ""},
		{"p.B", posted("package p; message A {} message B {}", asProtobuf), "b"},
		{"c-Order", posted(`{"title":"Order"}`, asJSON), "c"},
	} {
		s.want("POST /subjects/"+test.subject+"/versions", test.body, "200 ")
		for _, to := range []kmsg.ProduceRequestTopic{byTopic, byRecord, byBoth} {
			if got := s.send(to, batchOf(withID(i+1))); (got.ErrorCode == 0) != (to.Topic == test.topic) {
				t.Errorf("a version of %s in the topic %s: error %d", test.subject, to.Topic, got.ErrorCode)
			}
		}
	}
	s.refused("VERIFY /claims", "[]", 405)
}

func TestTheRetryOfAStoredBatchPassesTheGuard(t *testing.T) {
	s := start(t, 1)
	to := s.guardedTopic("t", config.TopicNameStrategy, 0)
	b := batchOf([]byte("text"))
	b.ProducerID, b.ProducerEpoch, b.BaseSequence = 77, 0, 0
	s.turnGuard("t", "false")
	s.wantOutcome(to, b, nil)
	s.turnGuard("t", "true")
	if got := s.wantOutcome(to, b, nil); got.BaseOffset != 1 {
		t.Errorf("the retry has the offset %d", got.BaseOffset)
	}
	b.BaseSequence++
	s.wantOutcome(to, b, kerr.InvalidRecord)
}

func TestAProducerWithoutRetriesRegistersAndWritesInOrder(t *testing.T) {
	s := start(t, 3)
	s.guardedTopic("t", config.TopicNameStrategy, 0)
	s = s.through(0, kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(5), kgo.RecordRetries(0), kgo.ProducerLinger(0))
	for i := range 20 {
		s.at(i).want("POST /subjects/t-value/versions", posted(record(i, "int")), "200 ")
		for j, id := range []int{i + 1, 1} {
			s.Client.Produce(t.Context(), &kgo.Record{Topic: "t", Value: withID(id)}, func(r *kgo.Record, err error) {
				if want := int64(1 + 2*i + j); err != nil || r.Offset != want {
					t.Errorf("record %d: offset %d, %v", want, r.Offset, err)
				}
			})
		}
	}
	s.must(s.Client.Flush(t.Context()))
}

func TestWithoutARegistryKnownIDsPassAndNoneIsRefused(t *testing.T) {
	s := start(t, 3)
	s.want("POST /subjects/t-value/versions", posted(`"int"`), `"id":1,`)
	leader := s.leader()
	to := s.guardedTopic("t", config.TopicNameStrategy, leader)
	s = s.through(leader)
	s.wantOutcome(to, batchOf(withID(1)), nil)
	over, cancel := context.WithCancel(t.Context())
	cancel()
	for i := range 2 {
		s.must(s.nodes[(leader+1+i)%3].Close(over))
	}
	hasty := s.through(leader)
	hasty.Timeout = 300 * time.Millisecond
	hasty.wantOutcome(to, batchOf(withID(2)), kerr.RequestTimedOut)
	s.wantOutcome(to, batchOf(withID(1)), nil)
}

func TestTheGuardForgetsAVersionThatIsDeletedPermanently(t *testing.T) {
	long.Test(t)
	s := start(t, 1)
	to := s.guardedTopic("t", config.TopicNameStrategy, 0)
	s.want("POST /subjects/t-value/versions", posted(`"int"`), `"id":1,`)
	s.want("DELETE /subjects/t-value", "", "200 ")
	s.wantOutcome(to, batchOf(withID(1)), nil)
	s.want("DELETE /subjects/t-value?permanent=true", "", "200 ")
	for began := time.Now(); s.send(to, batchOf(withID(1))).ErrorCode != kerr.InvalidRecord.Code; time.Sleep(time.Second) {
		if time.Since(began) > 2*time.Minute {
			t.Fatal("the id still passes")
		}
	}
}
