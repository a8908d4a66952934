package link

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"uuid"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// sourceMetadata is the source's response to a Metadata request.
type sourceMetadata struct {
	brokers []string // addresses, sorted
	topics  map[string]*sourceTopic
}

type sourceTopic struct {
	id         uuid.UUID
	internal   bool
	err        error
	partitions []leader // by index
}

// isSourceOf reports whether t has the topic id that a mirror expects of its source. A mirror that was created before
// the source had topic ids matches any topic.
func (t *sourceTopic) isSourceOf(m *metadata.Mirror) bool {
	return m.Topic == uuid.Nil() || t.id == m.Topic
}

// leader is a partition at the source, with the address and epoch of its leader. addr is empty while it has no leader.
type leader struct {
	record.TopicPartition
	addr  string
	epoch int32
}

var (
	errGone     = errors.New("the topic was deleted at the source")
	errNoLeader = errors.New("it has no leader at the source")
)

// describe returns the metadata of some topics, or of all for nil. It never triggers automatic topic creation.
func (c *source) describe(ctx context.Context, names []string) (*sourceMetadata, error) {
	req := &kmsg.MetadataRequest{}
	if names != nil {
		req.Topics = make([]kmsg.MetadataRequestTopic, len(names))
	}
	for i := range names {
		req.Topics[i].Topic = &names[i]
	}
	resp, err := ask[*kmsg.MetadataResponse](ctx, c, "", req)
	if err != nil {
		return nil, err
	}
	return readMetadata(resp)
}

func readMetadata(resp *kmsg.MetadataResponse) (*sourceMetadata, error) {
	addrs := map[int32]string{}
	for _, b := range resp.Brokers {
		addrs[b.NodeID] = address(b.Host, b.Port)
	}
	md := &sourceMetadata{brokers: slices.Sorted(maps.Values(addrs)), topics: map[string]*sourceTopic{}}
	for _, rt := range resp.Topics {
		name := text(rt.Topic)
		t := &sourceTopic{
			id:         rt.TopicID,
			internal:   rt.IsInternal,
			err:        kerr.ErrorForCode(rt.ErrorCode),
			partitions: make([]leader, len(rt.Partitions)),
		}
		for _, p := range rt.Partitions {
			if p.Partition < 0 || int(p.Partition) >= len(t.partitions) {
				return nil, fmt.Errorf("the source describes only some partitions of %s", name)
			}
			t.partitions[p.Partition] = leader{
				TopicPartition: record.TopicPartition{Topic: name, Partition: p.Partition},
				addr:           addrs[p.Leader],
				epoch:          p.LeaderEpoch,
			}
		}
		md.topics[name] = t
	}
	return md, nil
}

// topic returns the source of a mirror. The error matches errGone if it was deleted.
func (md *sourceMetadata) topic(name string, m *metadata.Mirror) (*sourceTopic, error) {
	t := md.topics[name]
	switch {
	case t == nil || errors.Is(t.err, kerr.UnknownTopicOrPartition):
		return nil, errGone
	case t.err != nil:
		return nil, fmt.Errorf("the source answers %w", t.err)
	case !t.isSourceOf(m):
		return nil, fmt.Errorf("%w, and created again", errGone)
	}
	return t, nil
}

// leader returns the source of a mirror's partition.
func (md *sourceMetadata) leader(name string, m *metadata.Mirror, index int32) (leader, error) {
	t, err := md.topic(name, m)
	if err != nil {
		return leader{}, err
	}
	if int(index) >= len(t.partitions) || t.partitions[index].addr == "" {
		return leader{}, errNoLeader
	}
	return t.partitions[index], nil
}

// leaders returns the source's partitions of some mirrors, as far as they exist.
func (md *sourceMetadata) leaders(topics ...*metadata.Topic) []leader {
	var all []leader
	for _, t := range topics {
		if from, err := md.topic(t.Name, t.Mirror); err == nil {
			all = append(all, from.partitions...)
		}
	}
	return all
}
