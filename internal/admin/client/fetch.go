package client

import (
	"context"
	"regexp"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// LeaderFetch is one Fetch request, outside of a fetch session, for partitions of a topic that have the same leader.
type LeaderFetch struct {
	Leader     int32
	Topic      string
	TopicID    kadm.TopicID
	Partitions []kmsg.FetchRequestTopicPartition
	// Committed selects the isolation level read_committed.
	Committed bool
	// Markers makes Records return transaction markers too.
	Markers bool
	// MaxBytes bounds the response, unless its first batch is larger.
	MaxBytes int32
	// MaxWait is how long the broker may wait for object storage. The request has no MinBytes, so the broker does not
	// wait for new records.
	MaxWait time.Duration
	// Retry lets the Kafka client send the request again if the connection breaks.
	Retry bool
}

// FetchFrom returns an element of LeaderFetch.Partitions.
func FetchFrom(partition int32, offset int64, maxBytes int32) kmsg.FetchRequestTopicPartition {
	p := kmsg.NewFetchRequestTopicPartition()
	p.Partition = partition
	p.FetchOffset = offset
	p.PartitionMaxBytes = maxBytes
	return p
}

// Fetch sends the request, and returns the partitions of the response. Each has an error code of its own. Partitions
// may be missing without an error, because Kafka leaves them out while the client is over its quota.
func (s *Cluster) Fetch(ctx context.Context, f LeaderFetch) ([]kmsg.FetchResponseTopicPartition, error) {
	req := kmsg.NewPtrFetchRequest()
	req.SessionEpoch = -1
	req.MaxBytes = f.MaxBytes
	req.MaxWaitMillis = int32(f.MaxWait.Milliseconds())
	req.Topics = []kmsg.FetchRequestTopic{{Topic: f.Topic, TopicID: f.TopicID, Partitions: f.Partitions}}
	if f.Committed {
		req.IsolationLevel = 1
	}

	leader := s.Client.Broker(int(f.Leader))
	send := leader.Request
	if f.Retry {
		send = leader.RetriableRequest
	}
	resp, err := send(ctx, req)
	if err != nil {
		return nil, err
	}

	fetched := resp.(*kmsg.FetchResponse)
	var partitions []kmsg.FetchResponseTopicPartition
	for _, topic := range fetched.Topics {
		partitions = append(partitions, topic.Partitions...)
	}
	return partitions, kerr.ErrorForCode(fetched.ErrorCode)
}

// Records decodes the response to a request for one partition. It returns the records from the requested offset on,
// and the next offset to fetch.
func (f LeaderFetch) Records(response *kmsg.FetchResponseTopicPartition) (_ kgo.FetchPartition, next int64) {
	opts := kgo.ProcessFetchPartitionOpts{
		Topic:          f.Topic,
		Partition:      f.Partitions[0].Partition,
		Offset:         f.Partitions[0].FetchOffset,
		IsolationLevel: kgo.ReadUncommitted(),

		KeepControlRecords: f.Markers,
	}
	if f.Committed {
		opts.IsolationLevel = kgo.ReadCommitted()
	}
	return kgo.ProcessFetchPartition(opts, response, kgo.DefaultDecompressor(), nil)
}

var undecodedOffset = regexp.MustCompile(`unable to consume offset (\d+):`)

// UnparsedAt reports whether a fetch has failed at a batch that the Kafka client can't parse, and the offset of that
// batch. The client does not get past it. Its error has no public type, so the text is matched.
func UnparsedAt(err error) (offset int64, ok bool) {
	found := undecodedOffset.FindStringSubmatch(err.Error())
	if found == nil {
		return 0, false
	}

	offset, err = strconv.ParseInt(found[1], 10, 64)
	return offset, err == nil
}
