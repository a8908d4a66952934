package clusterfile

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
)

// Each metadata change costs a node time in proportion to its partitions, so topics are created in batches. These limits
// let all partitions of a batch elect their leaders within one timeout.
const (
	batchTopics     = 200
	batchPartitions = 1000
)

// batches splits topics into requests. A topic with more than batchPartitions is alone in its request.
func batches(topics []topic) (all [][]topic) {
	for len(topics) > 0 {
		count := 1
		partitions := topics[0].partitions
		for count < min(len(topics), batchTopics) && partitions+topics[count].partitions <= batchPartitions {
			partitions += topics[count].partitions
			count++
		}
		all = append(all, topics[:count])
		topics = topics[count:]
	}
	return all
}

func (t topic) creation() Change {
	var details []string
	if t.partitions > 0 {
		details = append(details, fmt.Sprint("partitions ", t.partitions))
	}
	if t.replicas > 0 {
		details = append(details, fmt.Sprint("replicas ", t.replicas))
	}
	for _, name := range slices.Sorted(maps.Keys(t.configs)) {
		details = append(details, name+" "+topicOwner.typed(name, t.configs[name]))
	}
	return Change{Action: add, Kind: "topic", Name: t.name, Detail: strings.Join(details, ", ")}
}

func (t topic) request() kmsg.CreateTopicsRequestTopic {
	req := kmsg.CreateTopicsRequestTopic{
		Topic: t.name, NumPartitions: int32(cmp.Or(t.partitions, -1)), ReplicationFactor: int16(cmp.Or(t.replicas, -1)),
	}
	for name, value := range t.configs {
		req.Configs = append(req.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: name, Value: &value})
	}
	return req
}

func (d *differ) createTopics(topics []topic) {
	for _, batch := range batches(topics) {
		var changes []Change
		for _, t := range batch {
			changes = append(changes, t.creation())
		}
		d.add(step{inheriting, batch[0].at, changes, func(ctx context.Context, c *Cluster, dry bool) error {
			return c.createTopics(ctx, batch, dry)
		}})
	}
}

// createTopics sends one request. If the cluster rejects single topics, the error is of the type rejections.
func (c *Cluster) createTopics(ctx context.Context, topics []topic, dry bool) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.ValidateOnly = dry
	req.TimeoutMillis = int32(min(c.Timeout.Milliseconds(), math.MaxInt32))
	locations := map[string]location{}
	for _, t := range topics {
		req.Topics = append(req.Topics, t.request())
		locations[t.name] = t.at
	}
	resp, err := req.RequestWith(ctx, c.Client)
	if err != nil {
		return err
	}
	c.throttledUntil = time.Now().Add(time.Duration(resp.ThrottleMillis) * time.Millisecond)
	var rejected rejections
	for _, t := range resp.Topics {
		switch err := client.ResponseError(t.ErrorCode, t.ErrorMessage); {
		case errors.Is(err, kerr.ThrottlingQuotaExceeded) && resp.ThrottleMillis > 0:
			return errThrottled // A node checks the quota once for the whole request.
		case err != nil:
			err = client.Needing(err, client.OnTopic(auth.Create, t.Topic))
			rejected = append(rejected, locations[t.Topic].errorf("topic %s: %w", t.Topic, err))
		}
	}
	if len(rejected) > 0 {
		return rejected
	}
	return nil
}
