package broker

import (
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
	"github.com/chronik-go/chronik/internal/coord/group/streams"
)

func TestInternalTopicsCountAgainstTheQuotaThroughEveryNode(t *testing.T) {
	f := newGroupFleet(t, 3)
	f.topic("in", 1, 2)
	f.loadGroups(t)
	listenerConns := f.connectToListeners(t)
	f.editImage(func(img *metadata.Image) {
		img.Quotas = img.Quotas.With(quota.Change{Entity: quota.Entity{Client: quota.Default}, Kind: quota.MutationRate, Value: 0.01})
	})
	created := 0
	for i, d := range listenerConns {
		if d.mode != "PLAINTEXT at one address" {
			continue
		}
		name := fmt.Sprint("changelog-", i)
		body, _ := d.ask(1, streamsJoin("g", streams.Subtopology{SourceTopics: []string{"in"}, StateChangelogTopics: []kmsg.TopicInfo{{Topic: name}}}))
		resp := kmsg.StreamsGroupHeartbeatResponse{Version: 1}
		if err := resp.ReadFrom(body[1:]); err != nil || resp.ErrorCode != 0 {
			t.Fatal(err, resp)
		}
		if d.node.b.env.Cluster.Image().Topics.At(name) != nil {
			created++
		}
	}
	if created != 1 {
		t.Errorf("%d topics were created, and the first one uses up the quota", created)
	}
}
