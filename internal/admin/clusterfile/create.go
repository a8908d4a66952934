package clusterfile

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/change"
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

// creation describes a new topic. configs includes the defaults of its policy.
func (t topic) creation(configs map[string]string) Change {
	var details []string
	if t.partitions > 0 {
		details = append(details, fmt.Sprint("partitions ", t.partitions))
	}
	if t.replicas > 0 {
		details = append(details, fmt.Sprint("replicas ", t.replicas))
	}
	for _, name := range slices.Sorted(maps.Keys(configs)) {
		details = append(details, name+" "+topicOwner.typed(name, configs[name]))
	}
	return Change{Action: add, Kind: "topic", Name: t.name, Detail: strings.Join(details, ", ")}
}

func (d *differ) createTopics(topics []topic) {
	for _, batch := range batches(topics) {
		var changes []Change
		var create change.CreateTopics
		locations := map[string]location{}
		for _, t := range batch {
			changes = append(changes, t.creation(d.policies.WithDefaults(t.name, t.configs)))
			create.Topics = append(create.Topics, t.asNew())
			locations[t.name] = t.at
		}

		d.add(step{inheriting, batch[0].at, changes, func(ctx context.Context, c *Cluster, dry bool) error {
			return located(making(create)(ctx, c, dry), locations)
		}})
	}
}

func (t topic) asNew() change.NewTopic {
	n := change.NewTopic{Name: t.name, Partitions: t.partitions, Replicas: t.replicas}
	for name, value := range t.configs {
		n.Configs = append(n.Configs, change.Edit{Name: name, Value: value})
	}
	return n
}

// located turns the refusals of single topics into rejections. It returns other errors unchanged.
func located(err error, locations map[string]location) error {
	refusals, only := change.Refusals(err)
	if err == nil || !only {
		return err
	}

	var rejected rejections
	for _, r := range refusals {
		rejected = append(rejected, locations[r.Name].errorf("topic %w", r))
	}
	return rejected
}
