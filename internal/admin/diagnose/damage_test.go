package diagnose

import (
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/storage/record"
)

func TestTheLastSoundReplicaStaysForTheRepair(t *testing.T) {
	type replica struct{ damaged, removed, adding bool }
	healthy, damaged := replica{}, replica{damaged: true}
	for name, c := range map[string]struct {
		replicas []replica // on nodes 0, 1 ...
		wait     []int32
	}{
		"one is sound":                   {[]replica{damaged, healthy, damaged}, []int32{-1, 1}},
		"two are sound":                  {[]replica{damaged, healthy, healthy}, nil},
		"none is sound":                  {[]replica{damaged, damaged, damaged}, nil},
		"the sound one is being added":   {[]replica{damaged, {adding: true}}, nil},
		"the sound one has been removed": {[]replica{damaged, {removed: true}}, nil},
		"only a removed one is damaged":  {[]replica{healthy, {damaged: true, removed: true}}, nil},
	} {
		of := record.TopicPartition{Topic: "orders"}
		o := &Overview{bytes: map[record.TopicPartition]int64{}, changing: map[record.TopicPartition][]int32{}}
		var p kmsg.MetadataResponseTopicPartition
		var answers []kgo.ResponseShard
		for i, r := range c.replicas {
			id := int32(i)
			o.nodes = append(o.nodes, &Node{ID: id, Up: true})
			if r.adding {
				p.Replicas, o.changing[of] = append(p.Replicas, id), []int32{id}
			} else if !r.removed {
				p.Replicas, p.ISR = append(p.Replicas, id), append(p.ISR, id)
			}
			held := make([]kmsg.DescribeLogDirsResponseDirTopicPartition, 1)
			if r.damaged {
				held[0].UnknownTags.Set(adminapi.DamagedTag, nil)
			}
			resp := &kmsg.DescribeLogDirsResponse{Dirs: []kmsg.DescribeLogDirsResponseDir{{
				Topics: []kmsg.DescribeLogDirsResponseDirTopic{{Topic: of.Topic, Partitions: held}}}}}
			answers = append(answers, kgo.ResponseShard{Meta: kgo.BrokerMetadata{NodeID: id}, Resp: resp})
		}
		o.topics = []kmsg.MetadataResponseTopic{{Topic: &of.Topic, Partitions: []kmsg.MetadataResponseTopicPartition{p}}}
		o.addDisks(answers)
		for node := int32(-1); int(node) < len(c.replicas); node++ {
			if reason, _, err := o.Stoppable(node); err != nil || (reason != "") != slices.Contains(c.wait, node) {
				t.Errorf("%s: node %d: reason %q, error %v", name, node, reason, err)
			}
		}
	}
}
