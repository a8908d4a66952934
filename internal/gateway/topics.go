package gateway

import (
	"cmp"
	"context"
	"net/http"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/partition"
)

// topic is a topic that the client may describe.
type topic struct {
	*metadata.Topic
	writable bool   // the client may write to it
	index    uint64 // the metadata index for which these fields are valid
}

// topic finds a topic for the client. With create, a missing one is created as for other producers.
func (x *exchange) topic(name string, create bool) (topic, error) {
	known := &x.conn.topic
	index := x.g.cfg.Cluster.Image().Index
	if known.Topic != nil && known.Name == name && known.index == index {
		return *known, nil
	}
	err := x.retrying(func() error {
		described, err := x.describe(name, create)
		if err != nil {
			return err
		}
		*known = topic{
			Topic:    x.g.cfg.Cluster.Image().TopicsByID.At(described.TopicID),
			writable: described.AuthorizedOperations&(1<<kmsg.ACLOperationWrite) != 0,
			index:    index,
		}
		if known.Topic == nil {
			return noTopic(name)
		}
		return nil
	})
	return *known, err
}

// topicWith looks up a topic and validates it with check, for example that a partition exists. The client may have
// newer information from another node, so check's error is returned only after the metadata has been refreshed.
func (x *exchange) topicWith(name string, create bool, check func(topic) error) (topic, error) {
	t, err := x.topic(name, create)
	if err != nil || check(t) == nil {
		return t, err
	}
	if err := x.catchUp(); err != nil {
		return t, err
	}
	if t, err = x.topic(name, create); err != nil {
		return t, err
	}
	return t, check(t)
}

// has returns an error unless the topic has a partition.
func (t topic) has(index int32) error {
	if int(index) >= len(t.Partitions) {
		return Refuse(codeNoPartition, "the topic %s has no partition %d, but only 0 to %d", t.Name, index, len(t.Partitions)-1)
	}
	return nil
}

func noTopic(name string) error {
	return Refuse(codeNoTopic, "the topic %s does not exist: chronik topic create makes it", name)
}

// describe asks the broker for a topic's metadata. It reports that the topic does not exist only after this node has
// caught up with the latest metadata.
func (x *exchange) describe(name string, create bool) (*kmsg.MetadataResponseTopic, error) {
	req := &kmsg.MetadataRequest{
		Version: 12, Topics: []kmsg.MetadataRequestTopic{{Topic: &name}},
		AllowAutoTopicCreation: create, IncludeTopicAuthorizedOperations: true,
	}
	for latest := false; ; latest = true {
		resp, err := ask[*kmsg.MetadataResponse](x.ctx, x, req)
		if err != nil {
			return nil, err
		}
		t := &resp.Topics[0]
		if t.ErrorCode == kerr.PolicyViolation.Code {
			return t, fromKafka(t.ErrorCode, x.whyNotCreated(name))
		}
		if t.ErrorCode != kerr.UnknownTopicOrPartition.Code {
			return t, fromKafka(t.ErrorCode, nil)
		}
		if latest {
			return nil, noTopic(name)
		}
		if err := x.catchUp(); err != nil {
			return nil, err
		}
	}
}

// whyNotCreated returns the message with which the cluster rejects a topic's automatic creation, or nil. A Metadata
// response has no message, so it takes a dry run.
func (x *exchange) whyNotCreated(name string) *string {
	req := &kmsg.CreateTopicsRequest{
		Version: 7, ValidateOnly: true, Topics: []kmsg.CreateTopicsRequestTopic{{Topic: name, NumPartitions: -1, ReplicationFactor: -1}},
	}
	resp, err := ask[*kmsg.CreateTopicsResponse](x.ctx, x, req)
	if err != nil {
		return nil
	}
	return resp.Topics[0].ErrorMessage
}

// catchUp waits until this node has the latest metadata.
func (x *exchange) catchUp() error {
	ctx, cancel := context.WithTimeout(x.ctx, retryTimeout)
	defer cancel()
	if _, err := x.g.cfg.LatestImage(ctx); err != nil {
		return Refuse(http.StatusServiceUnavailable, "this node can't find out whether the topic has changed: %v", err)
	}
	return nil
}

type listedOffset = kmsg.ListOffsetsResponseTopicPartition

// listOffsets looks up a time, or one of the special timestamps, in distinct partitions. The result is in the order
// of partitions. The lookup is read_committed, so a partition ends at its last stable offset.
func (x *exchange) listOffsets(name string, partitions []int32, timestamp int64) (listed []listedOffset, err error) {
	asked := kmsg.ListOffsetsRequestTopic{Topic: name}
	for _, p := range partitions {
		asked.Partitions = append(asked.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p, CurrentLeaderEpoch: -1, Timestamp: timestamp})
	}
	req := &kmsg.ListOffsetsRequest{
		Version: 10, ReplicaID: -1, IsolationLevel: request.ReadCommitted, TimeoutMillis: int32(2 * retryTimeout.Milliseconds()),
		Topics: []kmsg.ListOffsetsRequestTopic{asked},
	}
	err = x.retrying(func() error {
		resp, err := ask[*kmsg.ListOffsetsResponse](x.ctx, x, req)
		if err != nil {
			return err
		}
		listed = resp.Topics[0].Partitions
		for _, p := range listed {
			err = cmp.Or(err, fromPartition(p.Partition, p.ErrorCode))
		}
		return err
	})
	return listed, err
}

// fromPartition is fromKafka for the error of a partition that is read.
func fromPartition(index int32, code int16) error {
	err := fromKafka(code, nil)
	if retriable(statusOf(err)) {
		return Refuse(statusOf(err), "partition %d can't be read now (%s): try again", index, kerr.TypedErrorForCode(code).Message)
	}
	return err
}

// extents looks up the starts and the ends of partitions.
func (x *exchange) extents(name string, partitions []int32) (starts, ends []listedOffset, err error) {
	if starts, err = x.listOffsets(name, partitions, partition.TimestampEarliest); err == nil {
		ends, err = x.listOffsets(name, partitions, partition.TimestampLatest)
	}
	return starts, ends, err
}
