package cli

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

func TestApplyKeepsPinnedReplicasWhenItAddsOthers(t *testing.T) {
	long.Test(t)
	beside(t)
	three(t)
	applied(t, "topics: [{name: t, partitions: 3, replicas: 1, configs: {replicas.pinned: true}}]", "--execute", 0, "+ topic t")
	for partition := range 3 {
		must(t, "", "reassign", "start", "--topic", "t", "--partition", fmt.Sprint(partition), "--replicas", "1", "--wait")
	}

	applied(t, "topics: [{name: t, replicas: 2}]", "--execute", 0, "replicas 1 -> 2")

	var topics []client.TopicDetail
	if err := json.Unmarshal([]byte(must(t, "", "topic", "describe", "t", "-o", "json")), &topics); err != nil {
		t.Fatal(err)
	}
	for _, p := range topics[0].Partitions {
		if p.Replicas[0] != 1 {
			t.Errorf("partition %d was pinned to node 1, and is on the nodes %v", p.Partition, p.Replicas)
		}
	}
}
